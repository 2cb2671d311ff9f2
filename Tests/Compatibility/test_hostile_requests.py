"""Single requests that once stopped or exhausted a member."""
import contextlib
import json
import os
import queue
import signal
import socket
import struct
import threading
import time

import grpc
import pytest

from support.certificates import Authority, context, credentials
from support.checks import check
from support.cluster import Cluster, Settings
from support.http_client import HTTPClient, b64
from support.messages import decode, encode
from support.servers import Server, wait_until
from support.web_socket import WebSocket


def test_extreme_numbers(server):
    with HTTPClient(server.endpoint) as client:
        numbers = [f"{digits}e{exponent}" for digits in ("1", "-1.5") for exponent in (-1 << 63, (1 << 63) - 1, 1 << 63, -(1 << 63) + 1)]
        statuses = {client.request("POST", "/v3/kv/range", f'{{"key":"YQ==","limit":{number}}}')[0] for number in numbers}
    check("numbers with extreme exponents are rejected", statuses == {400}, statuses)


def test_array_in_a_quoted_number():
    """The escapes hide the values from their limit. White space is the measure."""
    def peak_megabytes(escape: str) -> int:
        with Server(flags=["--max-request-bytes", str(16 << 20)]) as server, HTTPClient(server.endpoint, timeout=60) as client:
            assert client.request("POST", "/v3/kv/range", '{"limit":"[' + f"0{escape}" * 4_000_000 + '0]"}')[0] == 400
            return server.memory("VmHWM") >> 20

    array, text = peak_megabytes("\\u002c"), peak_megabytes("\\u0020")
    check("the array needs no more memory than other text", array < text + 32, (array, text))


def test_combining_marks(server):
    """Each request would take an hour if the member compared its text as it arrived."""
    marks = "a" + "\u0301\u0323" * 300_000
    with HTTPClient(server.endpoint, timeout=60) as client:
        for name, body in (("a name", {marks: 1, "key": "aw=="}), ("an enumeration", {"sort_order": marks, "key": "aw=="})):
            with client.stream("/v3/kv/range", json.dumps(body, ensure_ascii=False).encode()) as response:
                check(f"{name} is ignored", response.status == 200, response.read()[:200])


def test_regional_indicators():
    """A search from the end of such a text once took seconds. Other symbols of the same length are the measure."""
    with Server(flags=["--host-whitelist", "localhost"]) as server:
        def cpu_seconds(symbol: str) -> float:
            start = server.cpu_seconds()
            for _ in range(20):
                with socket.create_connection(server.endpoint.split(":"), 60) as connection:
                    connection.sendall(f"GET /version HTTP/1.1\r\nHost: [{symbol * 12_000}\r\n\r\n".encode())
                    assert connection.makefile("rb").readline().startswith(b"HTTP/1.1 421")
            return server.cpu_seconds() - start

        indicators, faces = cpu_seconds("\U0001F1E6"), cpu_seconds("\U0001F600")
    check("a host of regional indicators costs about as much as others", indicators < 8 * faces, (indicators, faces))


@pytest.mark.parametrize("name", ["Connection", "Cookie"])
def test_long_fields_outside_ascii(server, name):
    """Swift normalizes each such character to compare it with a separator."""
    def cpu_seconds(text: str) -> float:
        start = server.cpu_seconds()
        for _ in range(20):
            with socket.create_connection(server.endpoint.split(":"), 60) as connection:
                connection.sendall(("GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\n"
                                    f"Sec-WebSocket-Key: a\r\n{name}: {text * 15_000}\r\n\r\n").encode())
                assert connection.makefile("rb").readline().startswith(b"HTTP/1.1 101")
        return server.cpu_seconds() - start

    other, ascii = cpu_seconds("\u0f73a"), cpu_seconds("aaaa")
    check("the field costs less than three times as much as in ASCII", other < 3 * ascii, (other, ascii))


def test_connection_that_is_reset_before_it_is_accepted():
    """Such a connection has no address. It would use the share of local clients, and appear as one in the audit log."""
    body = json.dumps({"key": b64(b"k")})
    with Server() as server, server.client() as client:
        server.process.send_signal(signal.SIGSTOP)
        try:
            assert os.WIFSTOPPED(os.waitpid(server.process.pid, os.WUNTRACED)[1])
            for _ in range(20):
                with socket.create_connection(server.endpoint.split(":"), 10) as connection:
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    connection.sendall(f"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        finally:
            server.process.send_signal(signal.SIGCONT)
        with HTTPClient(server.endpoint) as http:
            assert http.request("POST", "/v3/kv/put", body)[0] == 200
        versions = [record["version"] for record in client.call("KV/Range", key=b"k")["kvs"]]
    check("only the later put is executed", versions == [1], versions)


def test_request_after_an_upgrade(server):
    upgrade = "GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    for field, expected in (("", b"HTTP/1.1 501"), ("Connection: upgrade\r\n", b"")):
        with socket.create_connection(server.endpoint.split(":"), 10) as connection:
            connection.sendall(f"{upgrade}{field}\r\nGET /version HTTP/1.1\r\nHost: x\r\n\r\n".encode())
            response = connection.recv(12)
        with HTTPClient(server.endpoint) as client:
            check(f"a second request in the same write, with the fields {field!r}", response == expected and client.request("GET", "/version")[0] == 200, response)


def test_input_after_a_rejected_upgrade_over_tls(tmp_path):
    upgrade = b"GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: YQ==\r\n\r\n"
    authority = Authority(str(tmp_path))
    pair = authority.issue("server")
    tls = context(authority.certificate, *pair)
    with Server(flags=["--cert-file", pair[0], "--key-file", pair[1]], credentials=credentials(authority.certificate)) as server:
        with tls.wrap_socket(socket.create_connection(server.endpoint.split(":"), 10), server_hostname="localhost") as connection:
            connection.sendall(upgrade + b"x")
            check("the server closes the connection", connection.recv(1) == b"")
            with contextlib.suppress(OSError):
                connection.sendall(b"y")
            with HTTPClient(server.endpoint, tls=tls) as client:
                check("the member continues", client.request("GET", "/version")[0] == 200)


def test_input_after_the_close_of_tls(tmp_path):
    authority = Authority(str(tmp_path))
    pair = authority.issue("server")
    tls = context(authority.certificate, *pair)
    with Server(flags=["--cert-file", pair[0], "--key-file", pair[1]], credentials=credentials(authority.certificate)) as server:
        before = server.memory("VmHWM")
        with tls.wrap_socket(socket.create_connection(server.endpoint.split(":"), 10), server_hostname="localhost") as connection:
            connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            time.sleep(0.8)  # the server has closed its side completely
            with contextlib.suppress(OSError):
                while connection.recv(4096):
                    pass
                connection.unwrap().sendall(bytes(100 << 20))
        growth = server.memory("VmHWM") - before >> 20
        check("input after close_notify is not buffered", growth < 30, f"{growth} MB")


@pytest.mark.parametrize("stays_open", [True, False])
def test_large_responses_over_tls(tmp_path, stays_open):
    authority = Authority(str(tmp_path))
    pair = authority.issue("server")
    tls = context(authority.certificate, *pair)
    with Server(flags=["--cert-file", pair[0], "--key-file", pair[1]], credentials=credentials(authority.certificate)) as server, contextlib.ExitStack() as stack:
        values = [os.urandom(1_000_000) for _ in range(4)]
        for number, value in enumerate(values):
            stack.enter_context(server.client()).call("KV/Put", key=b"k%d" % number, value=value)
        before, expected = server.memory("VmHWM"), [b64(value) for value in values]
        for _ in range(40):
            client = stack.enter_context(HTTPClient(server.endpoint, tls=tls))
            assert [pair["value"] for pair in client.call("kv/range", key=b64("k"), range_end=b64("l"))["kvs"]] == expected
            if not stays_open:
                client.close()
        growth = server.memory("VmHWM") - before >> 20
        check("a connection keeps no memory for a response that it has sent", growth < 100, f"{growth} MB")


def test_a_failed_write_of_close_notify(tmp_path):
    """The client disappears without a FIN, so that the response causes a reset. The server then reads the remaining input."""
    authority = Authority(str(tmp_path))
    pair = authority.issue("server")
    with Server(flags=["--cert-file", pair[0], "--key-file", pair[1]], credentials=credentials(authority.certificate)) as server:
        with HTTPClient(server.endpoint, tls=context(authority.certificate, *pair)) as client:
            for _ in range(2):  # the server's receive buffer grows
                client.request("POST", "/v3/kv/range", '{"key":"YQ=="}'.rjust(1_000_000))
            client.call("lock/lock", name=b64(b"l"), lease=client.call("lease/grant", TTL=2)["ID"])
            body, connection = json.dumps({"name": b64(b"l")}), client.connection.sock
            connection.sendall(f"POST /v3/lock/lock HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            time.sleep(0.1)
            connection.sendall(bytes(250 << 10))
            time.sleep(0.3)
            connection.setsockopt(socket.IPPROTO_TCP, 19, 1)  # TCP_REPAIR
        check("the member continues", not wait_until(lambda: not server.alive(), 9), server.log_tail())


def test_reset_before_the_continue_response():
    """The server is paused, so that it reads each request after the reset, and its first write fails."""
    body = json.dumps({"create_request": {"key": b64(b"k")}})
    request = f"POST /v3/watch HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    with Server() as server:
        connections = [HTTPClient(server.endpoint) for _ in range(20)]
        for connection in connections:
            connection.request("GET", "/version")
        server.process.send_signal(signal.SIGSTOP)
        for connection in connections:
            connection.connection.sock.sendall(request)
            connection.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.close()
        server.process.send_signal(signal.SIGCONT)
        with HTTPClient(server.endpoint) as client:
            client.request("POST", "/v3/kv/put", json.dumps({"key": b64(b"other")}))
        check("no call remains", wait_until(lambda: server.metric("etcd_debugging_mvcc_watch_stream_total") == 0, 5))


def test_waiting_stream_loses_its_leader():
    with Cluster(["martlet"] * 2, Settings(flags=["--bcrypt-cost=4"])) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        with follower.client() as client:
            client.call("Auth/UserAdd", name=b"root", password=b"root")
            client.call("Auth/UserGrantRole", user=b"root", role=b"root")
            client.call("Auth/AuthEnable")
            metadata, requests = (("token", "aaaaaaaaaaaaaaaa.99999999"), ("hasleader", "true")), queue.Queue()
            requests.put(encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"k"}}))
            watch = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None), metadata=metadata, timeout=60)
            wait_until(lambda: follower.metric("etcd_debugging_mvcc_watch_stream_total") == 1)
            leader.kill()
            check("the stream ends without a leader", watch.code() == grpc.StatusCode.UNAVAILABLE, watch.details())
            requests.put(None)
            # This request waits for its token until after the deadline of the stream's message.
            result = client.unary("/etcdserverpb.KV/Range", encode("etcdserverpb.RangeRequest", {"key": b"k", "serializable": True}), 30, metadata[:1])
            check("the member continues", result[1] == "etcdserver: invalid auth token" and follower.alive(), follower.log_tail())


@pytest.mark.parametrize("path", ["/etcdserverpb.Auth/Authenticate", "/v3electionpb.Election/Observe"])
def test_cancelled_requests_without_a_quorum(path):
    with Cluster(["martlet"] * 2) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        leader.kill()
        wait_until(lambda: follower.metric("etcd_server_has_leader") == 0)
        with follower.client() as client:
            before, request = follower.memory("VmHWM"), encode("etcdserverpb.AuthenticateRequest", {"name": bytes(1_400_000)})  # both have a name
            for _ in range(200):
                client.unary(path, request, 0.03)
            growth = follower.memory("VmHWM") - before >> 20
            check("280 MB of cancelled requests need less than 120 MB", growth < 120, f"{growth} MB")
            check("small requests are still served", not client.rejection("KV/Range", key=b"k", serializable=True))


WAITING_READS = {
    "KV/Range": ("RangeRequest", {"key": bytes(1_400_000)}),
    "KV/Txn": ("TxnRequest", {"success": [{"request_range": {"key": bytes(1_400_000)}}]}),
    "KV/RangeStream": ("RangeRequest", {"key": bytes(1_400_000)}),
    "Auth/Authenticate": ("AuthenticateRequest", {"name": bytes(1_400_000)}),
    "Auth/UserGet": ("AuthUserGetRequest", {"name": bytes(1_400_000)}),
}


def test_cancelled_reads_beside_a_silent_leader():
    """The follower still has a leader, so that only the cancellation releases a read before its timeout."""
    with Cluster(["martlet"] * 2) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        follower.stop()
        follower.extra += ["--election-timeout=50000", "--initial-election-tick-advance=false"]
        follower.start()
        leader.kill()
        with follower.client() as client:
            for method, (kind, fields) in WAITING_READS.items():
                before, request = follower.memory("VmHWM"), encode(f"etcdserverpb.{kind}", fields)
                codes = {client.unary(f"/etcdserverpb.{method}", request, 0.03)[0] for _ in range(80)}
                growth = follower.memory("VmHWM") - before >> 20
                check(f"{method}: 112 MB of cancelled requests need less than 50 MB", growth < 50, f"{growth} MB, {codes}")
        check("the follower has not noticed the loss of its leader", follower.metric("etcd_server_has_leader") == 1)


@pytest.mark.parametrize("field", [b"\x0a\x00", b"\x12\x00"], ids=["a name", "a message"])
def test_a_million_occurrences_of_a_field(field):
    with Server() as server, server.client() as client:
        before = server.memory("VmHWM")
        text = client.unary("/etcdserverpb.Auth/RoleGrantPermission", field * 1_000_000)[1]
        growth = server.memory("VmHWM") - before >> 20
    check("2 MB are decoded with less than 16 MB", text.startswith("etcdserver:") and growth < 16, f"'{text}', {growth} MB")


def test_many_nested_deletions():
    """The check for duplicate keys would take minutes if each nested transaction copied the deletions before it."""
    nested = [{"request_txn": {"success": [{"request_delete_range": {"key": b"%05d" % number}}]}} for number in range(60_000)]
    with Server(flags=["--max-txn-ops=200000", "--bcrypt-cost=4"]) as server, server.client() as client:
        request = encode("etcdserverpb.TxnRequest", {"success": nested + [{"request_put": {"key": b"00007"}}]})
        check("the duplicate is found", "duplicate key" in (text := client.unary("/etcdserverpb.KV/Txn", request, 30)[1]), text)
        client.call("Auth/UserAdd", name=b"root", password=b"root")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        check("a stranger's request is not examined", "user name is empty" in (text := client.unary("/etcdserverpb.KV/Txn", request, 30)[1]), text)
        text = client.rejection("Cluster/MemberAdd", peerURLs=[b"\xff" * 1_000_000])
        check("nor are the URLs of a stranger's member", "user name is empty" in text, text[:200])


def test_denied_requests_for_a_large_lease():
    """The requests would take minutes if each one sorted the lease's keys."""
    with Server(flags=["--bcrypt-cost=4", "--max-txn-ops=10000"]) as server, server.client() as client:
        client.call("Lease/LeaseGrant", ID=7, TTL=1000)
        for batch in range(10):
            client.call("KV/Txn", success=[{"request_put": {"key": b"%d/%d" % (batch, number), "lease": 7}} for number in range(10_000)])
        for name in (b"root", b"guest"):
            client.call("Auth/UserAdd", name=name, password=name)
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        metadata = (("token", client.call("Auth/Authenticate", name=b"guest", password=b"guest")["token"].decode()),)
        revoke = client.channel.unary_unary("/etcdserverpb.Lease/LeaseRevoke")
        calls = [revoke.future(encode("etcdserverpb.LeaseRevokeRequest", {"ID": 7}), timeout=30, metadata=metadata) for _ in range(1000)]
        check("all are denied", (codes := {call.code() for call in calls}) == {grpc.StatusCode.PERMISSION_DENIED}, codes)


def test_many_empty_ranges():
    """The request would take minutes if each range built the tree of the permissions."""
    with Server(flags=["--bcrypt-cost=4", "--max-txn-ops=100000"]) as server, server.client() as client:
        client.call("Auth/RoleAdd", name=b"guest")
        for number in range(1000):
            client.call("Auth/RoleGrantPermission", name=b"guest", perm={"key": b"%03d/" % number, "range_end": b"%03d0" % number})
        for name in (b"root", b"guest"):
            client.call("Auth/UserAdd", name=name, password=name)
            client.call("Auth/UserGrantRole", user=name, role=name)
        client.call("Auth/AuthEnable")
        metadata = (("token", client.call("Auth/Authenticate", name=b"guest", password=b"guest")["token"].decode()),)
        request = encode("etcdserverpb.TxnRequest", {"success": [{"request_range": {"key": b"000/a", "range_end": b"000/a"}}] * 80_000})
        check("the transaction succeeds", not (text := client.unary("/etcdserverpb.KV/Txn", request, 30, metadata)[1]), text)


def test_a_long_read_only_transaction(server):
    """The transaction sorts a million values. If it blocked the loop, the other reads would complete before it starts or after it ends."""
    keys = {"key": b"k", "range_end": b"l"}
    with server.client() as client:
        for batch in range(100):
            client.call("KV/Txn", success=[{"request_put": {"key": b"k%d/%d" % (number, batch), "value": b"%d" % batch}} for number in range(100)])
        request = {"compare": [{**keys, "target": 3, "result": 3, "value": b"x"}] * 100,
                   "success": [{"request_range": {**keys, "limit": 1, "sort_order": 2, "sort_target": 4}}] * 100}
        call = client.channel.unary_unary("/etcdserverpb.KV/Txn").future(encode("etcdserverpb.TxnRequest", request), timeout=120)
        count = 0
        while not call.done():
            client.call("KV/Range", key=b"other")
            count += 1
        response = decode("etcdserverpb.TxnResponse", call.result())
    check("other requests complete meanwhile", count >= 20, count)
    check("each range finds the greatest value", [item["response_range"]["kvs"][0]["value"] for item in response["responses"]] == [b"99"] * 100)


def test_many_requests_that_a_follower_forwards():
    def opened_connections():
        with open("/proc/net/snmp", encoding="ascii") as file:
            names, values = (line.split() for line in file if line.startswith("Tcp:"))
        return int(values[names.index("ActiveOpens")])

    with Cluster(["martlet"] * 2, Settings(election=2000)) as cluster:
        follower = next(member for member in cluster.members if member is not cluster.leader())
        with follower.client() as client:
            client.call("Lease/LeaseGrant", ID=7, TTL=1000)
            before, ask = opened_connections(), client.channel.unary_unary("/etcdserverpb.Lease/LeaseTimeToLive")
            for _ in range(3):
                calls = [ask.future(encode("etcdserverpb.LeaseTimeToLiveRequest", {"ID": 7}), timeout=60) for _ in range(2000)]
                check("all succeed", (codes := {call.code() for call in calls}) == {grpc.StatusCode.OK}, codes)
            check("they share connections", (count := opened_connections() - before) < 1000, count)


def test_many_keys_of_a_lease_at_a_follower():
    with Cluster(["martlet"] * 2, Settings(election=2000)) as cluster:
        follower = next(member for member in cluster.members if member is not cluster.leader())
        with follower.client() as client:
            client.call("Lease/LeaseGrant", ID=7, TTL=1000)
            for batch in range(18):
                client.call("KV/Txn", success=[{"request_put": {"key": b"%d/%d/" % (batch, number) + bytes(10_000), "lease": 7}} for number in range(100)])
            check("the follower returns 18 MB of keys", len(client.call("Lease/LeaseTimeToLive", ID=7, keys=True)["keys"]) == 1800)


MANY_VALUES = "--max-txn-ops=10000"  # raises the limit on the JSON values of a request to 902,144


def test_many_messages_in_one_request():
    """With quadratic cost, each of the requests takes hours."""
    def create(**fields):
        return json.dumps({"create_request": {"key": b64("k"), **fields}})
    count = 30_000
    bodies = {"empty messages": ("{}" * 500_000, 0),
              "progress requests beside a watch that starts in the future": (create(start_revision=1 << 40) + create() * count + '{"progress_request":{}}' * 100_000, count + 1)}
    with Server(flags=[MANY_VALUES]) as server, HTTPClient(server.endpoint, timeout=120) as client:
        for name, (body, response_count) in bodies.items():
            with client.stream("/v3/watch", body + create(watch_id=-7)) as response:
                last = [response.readline() for _ in range(response_count + 1)][-1]
                response.connection.close()
            check(f"{name}: the last message is processed", json.loads(last)["result"]["watch_id"] == "-7", last)


def test_members_with_many_peer_urls():
    """With quadratic cost, the comparison of the two lists blocks the member for ten minutes."""
    first, second = ([f"http://127.0.0.{host}:{port}".encode() for host in hosts for port in range(10_000, 60_000)] for hosts in ((2, 3, 4, 5), (6, 7, 8, 9)))
    with Server(flags=["--max-request-bytes", str(16 << 20)]) as server, server.client() as client:
        client.call("Cluster/MemberAdd", timeout=120, peerURLs=first, isLearner=True)
        with pytest.raises(RuntimeError, match="too many learner members"):
            client.call("Cluster/MemberAdd", timeout=120, peerURLs=second, isLearner=True)


def test_many_web_socket_messages(server):
    """A client that sends faster than the member responds is slowed down, and not rejected."""
    count = 3000
    with WebSocket(server.endpoint, "/v3/lease/keepalive", timeout=60) as connection:
        sender = threading.Thread(target=lambda: [connection.send(json.dumps({"ID": number + 1})) for number in range(count)])
        sender.start()
        received = [json.loads(connection.receive() or "{}").get("result", {}).get("ID") for _ in range(count)]
        sender.join()
    check("each message has its response, in order", received == [str(number + 1) for number in range(count)], received[-3:])


def test_unread_pongs():
    with Server() as server, WebSocket(server.endpoint, "/v3/watch", timeout=120) as connection:
        before = server.memory("VmHWM")
        connection.socket.sendall((bytes([0x89, 0x80 | 125, 0, 0, 0, 0]) + bytes(125)) * 250_000)
        connection.send('{"create_request":{"key":"aw=="}}')
        wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 1, 120)
        growth = server.memory("VmHWM") - before >> 20
    check("32 MB of pings whose pongs are not read need less than 16 MB", growth < 16, f"{growth} MB")


def test_unread_responses_to_pipelined_requests():
    body = json.dumps({"key": b64(b"k")})
    request = f"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    with Server() as server, server.client() as client, socket.create_connection(("127.0.0.1", server.endpoint.split(":")[1]), 30) as connection:
        client.call("KV/Put", key=b"k", value=bytes(1_000_000))
        before = server.memory("VmHWM")
        # The long header fields make the server's buffer for a read grow.
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\nX: %s\r\n\r\n" % (b"x" * 60_000) * 3 + request * 100
                           + b"GET /version HTTP/1.0\r\n\r\n")
        wait_until(lambda: server.metric("etcd_mvcc_range_total") >= 100, 3)
        growth = server.memory("VmHWM") - before >> 20
        check("133 MB of unread responses need less than 40 MB", growth < 40, f"{growth} MB")
        count = connection.makefile("rb").read().count(b" 200 OK\r\n")
        check("all responses follow when the client reads", count == 104, count)


def test_pipelined_requests_behind_a_stream():
    """The FIN must not make the server decode the waiting requests."""
    body = json.dumps({"create_request": {"key": b64(b"k")}})
    watch = f"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    with Server() as server, contextlib.ExitStack() as stack:
        before = server.memory("VmHWM")
        for _ in range(100):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", server.endpoint.split(":")[1]), 30))
            connection.sendall(watch)
            connection.recv(4096)
            connection.sendall(b"GET / HTTP/1.1\r\n%s\r\n" % (b"a:\r\n" * 100) * 140)
            connection.shutdown(socket.SHUT_WR)
        assert server.metric("etcd_server_has_leader")
        growth = server.memory("VmHWM") - before >> 20
    check("6 MB of requests need less than 30 MB", growth < 30, f"{growth} MB")


@pytest.mark.parametrize("start", ["HTTP/1.0", "HTTP/1.1\r\nHost: a\r\nConnection: close"], ids=["HTTP/1.0", "Connection: close"])
def test_a_late_reader_of_the_last_response(start):
    body = json.dumps({"key": b64(b"\0"), "range_end": b64(b"\0")})
    with Server() as server, server.client() as client, socket.create_connection(("127.0.0.1", server.endpoint.split(":")[1]), 30) as connection:
        for number in range(12):
            client.call("KV/Put", key=b"%d" % number, value=bytes(1_000_000))
        connection.sendall(f"POST /v3/kv/range {start}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        connection.recv(1)
        time.sleep(1)
        response = connection.makefile("rb").read()
    check("the response is complete", response.endswith(b'"count":"12"}'), len(response))


def test_fragments_between_pongs():
    request, pongs = b'{"create_request":{"key":"aw=="}}'.ljust(1000), (bytes([0x8A, 0x80 | 125, 0, 0, 0, 0]) + bytes(125)) * 480
    with Server() as server, WebSocket(server.endpoint, "/v3/watch", timeout=120) as connection:
        before = server.memory("VmHWM")
        for position, byte in enumerate(request):
            connection.socket.sendall(bytes([0x80 * (position == 999) | (position == 0), 0x81, 0, 0, 0, 0, byte]) + pongs)
        check("the message is complete", "created" in (response := connection.receive()), response)
        growth = server.memory("VmHWM") - before >> 20
    check("1,000 fragments of a byte between 63 MB of pongs need less than 16 MB", growth < 16, f"{growth} MB")


def test_ranges_that_no_client_awaits():
    ranges = [{"request_range": {"key": b"big/", "range_end": b"big0"}}] * 20
    with Cluster(["martlet"] * 2, Settings(election=2000, flags=["--backend-batch-interval=1h"])) as cluster, contextlib.ExitStack() as stack:
        sender, other = cluster.members
        client = stack.enter_context(sender.client())
        for number in range(5):
            client.call("KV/Put", key=b"big/%d" % number, value=bytes(1 << 20))
        cluster.settle()
        before = other.memory("VmHWM")
        request = {"success": [{"request_put": {"key": b"k"}}, *ranges, {"request_txn": {"success": ranges}}]}
        code, text, response = client.unary("/etcdserverpb.KV/Txn", encode("etcdserverpb.TxnRequest", request), timeout=60)
        check("the client receives 200 MB", code == 0 and len(response) > 200 << 20, text)
        cluster.settle()
        growth = other.memory("VmHWM") - before >> 20
        check("the other member does not read the ranges", growth < 20, f"{growth} MB")
        sender.kill()
        sender.start()
        growth = sender.memory("VmHWM") - before >> 20
        check("a restart does not read them", growth < 40, f"{growth} MB")


def test_many_messages_with_an_expensive_token():
    """The requests would take hours if each message paid for the token."""
    with Server(flags=["--bcrypt-cost=4", MANY_VALUES]) as server, HTTPClient(server.endpoint, timeout=60) as client:
        client.call("auth/user/add", name="root", password="r")
        client.call("auth/user/grant", user="root", role="root")
        client.call("auth/enable")
        for name, token in (("a long token", "." * 60_000), ("a token whose entry never arrives", "a.99999999")):
            with client.stream("/v3/watch", "{}" * 500_000 + '{"create_request":{"key":"aw=="}}', {"Authorization": token}) as response:
                last = json.loads(response.readline())["result"]
                response.connection.close()
            check(f"{name}: the last message is rejected", "invalid auth token" in last["cancel_reason"], last)
