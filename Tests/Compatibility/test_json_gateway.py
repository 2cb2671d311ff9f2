"""Calls the JSON gateway: recorded requests of a real etcd 3.6.14, random requests that are also sent to a real etcd 3.5.1, streams, and clients that use the
gateway."""
import base64
import hashlib
import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from support.checks import check
from support.cluster import Cluster
from support.http_client import HTTPClient, b64, comparable, difference
from support.servers import ETCD, Client, Server, wait_until
from support.transcripts import lines
from support.web_socket import WebSocket


def recorded_call(client, line, tokens):
    """Sends a recorded request. Returns (status, content type, text)."""
    headers = dict(line.get("headers", {}))
    if "user" in line:
        headers["Authorization"] = tokens.get(line["user"], "none")
    body = None if line.get("body") is None else line["body"].encode()
    if line.get("lines"):
        with client.stream(line["path"], body, headers) as response:
            text = b"".join(response.readline() for _ in range(line["lines"])).decode()
            return response.status, response.headers.get("Content-Type") or "", text
    status, fields, text = client.request(line["method"], line["path"], body, headers)
    if line["path"] == "/v3/auth/authenticate" and status == 200:
        tokens[json.loads(line["body"])["name"]] = json.loads(text)["token"]
    return status, fields.get("Content-Type") or "", text


def test_recorded_requests():
    header, *calls = lines("http")
    compared, different, tokens = 0, [], {}
    with Server(flags=header["flags"]) as server, HTTPClient(server.endpoint) as client:
        for number, line in enumerate(calls, 2):
            if "sleep" in line:
                time.sleep(line["sleep"])
            if "path" not in line or line["path"].startswith(("/metrics", "/debug")):  # these have their own tests
                continue
            compared += 1
            found = difference((line["status"], line["type"], line["response"]), recorded_call(client, line, tokens), line.get("loose", ()))
            if found:
                different.append(f"line {number}: {line['method']} {line['path']} {line.get('body')}: {found}")
    check(f"{compared - len(different)} of {compared} responses equal those of {header['server']}", compared > 400 and not different,
          "\n       ".join(different[:8]))


def random_request(source):
    """Returns a random request (path, body) with the different forms of names and values that the gateway accepts."""
    def key():
        return b64(source.choice(["a", "b", "c/1", "c/2", "\0", "ä"]))

    def number(value):
        return source.choice([value, str(value)])

    def named(fields):
        def camel(name):
            first, *rest = name.split("_")
            return first + "".join(word.capitalize() for word in rest)
        chosen = {name: value for name, value in fields.items() if source.random() < 0.6 or name == "key"}
        return {camel(name) if source.random() < 0.5 else name: value for name, value in chosen.items()}

    def put():
        return named({"key": key(), "value": b64(source.randbytes(source.randrange(5))), "prev_kv": source.random() < 0.5, "unknown_field": [None]})

    def range_():
        return named({
            "key": key(), "range_end": source.choice([key(), "AA=="]), "limit": number(source.randrange(4)), "revision": number(source.randrange(30)),
            "sort_order": source.choice(["NONE", "ASCEND", "DESCEND", 1, 2]), "sort_target": source.choice(["KEY", "VERSION", "VALUE", 2, 3]),
            "serializable": source.random() < 0.5, "keys_only": source.random() < 0.3, "count_only": source.random() < 0.2,
            "min_mod_revision": number(source.randrange(20))})

    def delete():
        return named({"key": key(), "range_end": key(), "prev_kv": source.random() < 0.5})

    def operation():
        return source.choice([{"request_range": range_()}, {"requestRange": range_()}, {"request_delete_range": delete()}])

    def txn():
        compare = {"key": key(), "target": source.choice(["VERSION", 0]), "result": source.choice(["EQUAL", "GREATER", 2]), "version": number(source.randrange(3))}
        return {"compare": [compare], "success": [{"request_put": put()}], "failure": [operation(), operation()]}

    lease = source.randrange(1, 6)
    return source.choice([
        ("kv/put", put()), ("kv/put", put()), ("kv/range", range_()), ("kv/range", range_()), ("kv/deleterange", delete()), ("kv/txn", txn()), ("kv/txn", txn()),
        ("kv/put", {"key": key(), "lease": number(lease)}), ("lease/grant", {"ID": number(lease), "TTL": number(1000)}), ("lease/revoke", {"ID": number(lease)}),
        ("kv/lease/timetolive", {"ID": number(lease), "keys": True}), ("lease/keepalive", {"ID": number(lease)}), ("lease/leases", {}),
        ("cluster/member/list", {}), ("auth/role/add", {"name": source.choice("rst")}), ("auth/role/list", {}),
        ("auth/role/grant", {"name": "r", "perm": {"permType": source.choice(["WRITE", 2]), "key": key()}}), ("auth/role/get", {"role": "r"}),
        ("kv/range", {"key": 5}), ("kv/put", {"key": "*"}), ("election/leader", {"name": key()}), ("maintenance/alarm", {"action": source.choice(["GET", 0])})])


def outcome(client, path, body):
    status, fields, text = client.request("POST", "/v3/" + path, json.dumps(body))
    values = [json.loads(line) for line in text.splitlines()]
    for value in values:
        if "code" in value:  # etcd 3.5.1 also has the text in `error`
            value.pop("error", None)
            if "etcdserver" not in value["message"]:
                value["message"] = "text of a library"
        for part in (value, value.get("result", {})):
            part["leases"] = sorted(lease["ID"] for lease in part.pop("leases", []))
            part["keys"] = sorted(part.pop("keys", []))
            part["TTL"] = abs(int(part.get("TTL", 0))) > 990
    names = ["Content-Type", "Access-Control-Allow-Origin", "Access-Control-Allow-Methods", "Access-Control-Allow-Headers", "Grpc-Metadata-Content-Type"]
    return status, [fields[name] for name in names], comparable(values)


def test_random_requests(server, etcd):
    source, different, statuses, count = random.Random(1), [], set(), 1500
    with HTTPClient(server.endpoint) as ours, HTTPClient(etcd.endpoint) as theirs:
        for number in range(count):
            path, body = random_request(source)
            expected, actual = outcome(theirs, path, body), outcome(ours, path, body)
            statuses.add(expected[0])
            if expected != actual:
                different.append(f"request {number}: {path} {json.dumps(body)}: etcd {expected}, Martlet {actual}")
    check(f"{count - len(different)} of {count} random requests have the responses of a real etcd 3.5.1", not different and statuses >= {200, 400, 404},
          "\n       ".join(different[:5]))


def test_large_values(server):
    with HTTPClient(server.endpoint) as client:
        value = b64(b"v" * 1_400_000)
        for number in range(5):
            client.call("kv/put", key=b64(f"large/{number}"), value=value)
        kvs = client.call("kv/range", key=b64("large/"), range_end=b64("large0"))["kvs"]
        check("a response of 9 MB is complete", [kv["value"] == value for kv in kvs] == [True] * 5)
        error = client.call("kv/put", key=b64("k"), value=b64(b"v" * 1_600_000))
        check("a value over --max-request-bytes is rejected by the server", error == {"code": 3, "message": "etcdserver: request is too large"}, error)
        status, _, text = client.request("POST", "/v3/kv/put", json.dumps({"value": b64(b"v" * 2_200_000)}))
        check("a longer message is rejected as by grpc-go", status == 429 and "grpc: received message larger than max (2200005 vs. 2097152)" in text, text)
        client.call("kv/deleterange", key=b64("large/"), range_end=b64("large0"))


def test_watchers_do_not_block_requests(server):
    count = 400
    with HTTPClient(server.endpoint) as client:
        watches = [client.stream("/v3/watch", json.dumps({"create_request": {"key": b64("w"), "range_end": b64("x")}})) for _ in range(count)]
        created = [json.loads(watch.readline())["result"].get("created") for watch in watches]
        for number in range(100):
            client.call("kv/put", key=b64("other"), value=b64(str(number)))
        check(f"{count} watchers are created, and do not block 100 writes", created == [True] * count, created)
        client.call("kv/put", key=b64("w"), value=b64("new"))
        events = [json.loads(watch.readline())["result"]["events"][0]["kv"]["value"] for watch in watches]
        check("every watcher receives the event", events == [b64("new")] * count, set(events))
        for watch in watches:
            watch.connection.close()
            watch.close()
        gone = wait_until(lambda: "\netcd_debugging_mvcc_watcher_total 0\n" in client.request("GET", "/metrics")[2], 10)
        check("watches end with their connections", gone)


def test_streams(server):
    with HTTPClient(server.endpoint) as client, Client(server.endpoint) as other:
        chunks = [base64.b64decode(json.loads(line)["result"].get("blob", "")) for line in client.stream("/v3/maintenance/snapshot", "{}")]
        snapshot = b"".join(chunks)
        check("a snapshot is complete, with its digest, and ends", len(chunks) > 1 and hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:], len(snapshot))
        client.call("lease/grant", ID=9000, TTL=50)
        response = client.stream("/v3/lease/keepalive", '{"ID":9000} {"ID":"9000"}\n{"ID":12345}')
        renewed = [json.loads(line)["result"].get("TTL") for line in response]
        check("all requests in the body renew leases, and the stream ends", renewed == ["50", "50", None], renewed)
        held = client.call("lock/lock", name=b64("lock"), lease=9000)["key"]
        client.call("lease/grant", ID=9001, TTL=50)
        waiting = HTTPClient(server.endpoint)
        waiting.connection.request("POST", "/v3/lock/lock", json.dumps({"name": b64("lock"), "lease": 9001}))
        pending = wait_until(lambda: other.call("KV/Range", key=b"lock/", range_end=b"lock0", count_only=True).get("count") == 2, 10)
        waiting.connection.sock.close()
        waiting.close()
        check("a lock request ends with its connection", pending and wait_until(
            lambda: other.call("KV/Range", key=b"lock/", range_end=b"lock0", count_only=True).get("count") == 1, 10))
        client.call("lock/unlock", key=held)
        missing = client.stream("/v3/watch", '{"create_request":', {}).read()
        check("a stream with an invalid request has an error response", json.loads(missing)["code"] == 3, missing)


def web_socket_results(endpoint):
    """Returns the messages that WebSocket clients receive."""
    def created(count):
        return [f'{{"create_request":{{"key":"{b64(str(number))}"}}}}' for number in range(count)]
    found = {}
    for name, path, messages, count in [
            ("watches", "/v3/watch", [*created(3), '{"cancel_request":{"watch_id":1}}'], 4), ("renewals", "/v3/lease/keepalive", ['{"ID":98765}'] * 3, 3),
            ("the end after an invalid message", "/v3/lease/keepalive", ['{"ID":98765}', '{"ID":[]}'], 2)]:
        with WebSocket(endpoint, path) as connection:
            received = []
            for message in messages:
                connection.send(message)
                received += [connection.receive()] if len(received) < count else []
            found[name] = [comparable(json.loads(message or "null")) for message in received]
    with WebSocket(endpoint, "/version") as connection:
        found["another path"] = connection.header[0]
    return found


def test_web_sockets(server, etcd):
    ours, theirs = web_socket_results(server.endpoint), web_socket_results(etcd.endpoint)
    for results in (ours, theirs):
        for result in [it for name in ("watches", "renewals", "the end after an invalid message") for it in results[name] if it]:
            result["result"]["header"].pop("revision", None)
    check("WebSocket clients receive the messages of a real etcd", ours == theirs, (ours, theirs))
    with WebSocket(server.endpoint, "/v3/watch") as connection, HTTPClient(server.endpoint) as client:
        connection.send('{"create_request":{"key":"d3M="}}')
        connection.receive()
        client.call("kv/put", key="d3M=", value=b64(b"v" * 200_000))
        event = json.loads(connection.receive())["result"]["events"][0]["kv"]
        check("a long event is one message", event["value"] == b64(b"v" * 200_000))
        connection.send("ping", opcode=9)
        check("pings have responses", connection.receive() == "ping")
    with WebSocket(server.endpoint, "/v3/kv/range") as connection:
        connection.send('{"key":"bWlzc2luZw=="}')
        check("a call has one response and ends", "header" in json.loads(connection.receive()) and connection.receive() is None)
    rejected = [WebSocket(server.endpoint, path).accepted for path in ("/v3/nonsense", "/health")]
    check("other paths have no WebSocket connections", not any(rejected), rejected)


def test_web_socket_tokens():
    """Browsers send the token as a protocol or in a cookie."""
    with Server(flags=["--bcrypt-cost=4"]) as server, HTTPClient(server.endpoint) as client:
        client.call("auth/user/add", name="root", password="r")
        client.call("auth/user/grant", user="root", role="root")
        client.call("auth/enable")
        token = client.call("auth/authenticate", name="root", password="r")["token"]
        found = []
        for fields in ([f"Sec-WebSocket-Protocol: Bearer, {token}"], [f"Cookie: a=b; token={token}"], []):
            with WebSocket(server.endpoint, "/v3/watch", fields) as connection:
                connection.send('{"create_request":{"key":"YQ=="}}')
                found.append((json.loads(connection.receive())["result"].get("canceled", False), "Sec-WebSocket-Protocol: Bearer" in connection.header))
        check("tokens identify the user", found == [(False, True), (False, False), (True, False)], found)


def test_many_logins_at_once():
    def login(_):
        with HTTPClient(server.endpoint, timeout=60) as other:
            return other.request("POST", "/v3/auth/authenticate", '{"name":"root","password":"r"}')[0]
    with Server(flags=["--bcrypt-cost=8"]) as server, HTTPClient(server.endpoint) as client, ThreadPoolExecutor(200) as pool:
        client.call("auth/user/add", name="root", password="r")
        client.call("auth/user/grant", user="root", role="root")
        client.call("auth/enable")
        statuses = list(pool.map(login, range(200)))
    check("200 logins at once succeed", set(statuses) == {200}, f"{statuses.count(200)} succeeded")


def test_shutdown_with_streams():
    with Server() as server, HTTPClient(server.endpoint) as client:
        watch = client.stream("/v3/watch", '{"create_request":{"key":"YQ=="}}')
        watch.readline()
        stopping = threading.Thread(target=server.stop)
        began = time.time()
        stopping.start()
        last = json.loads(watch.readline())
        rest = watch.read()
        stopping.join()
        check("a watch ends with an error when the server stops", last == {"error": {"code": 14, "message": "etcdserver: server stopped"}} and not rest, last)
        check("the server stops at once", server.process.returncode == 0 and time.time() - began < 4, server.process.returncode)


def test_disabled_gateway():
    with Server(flags=["--enable-grpc-gateway=false"]) as server, HTTPClient(server.endpoint) as client:
        found = client.request("POST", "/v3/kv/range", '{"key":"YQ=="}')
        check("--enable-grpc-gateway=false disables the paths", found[0] == 404 and found[2] == "404 page not found\n", found)
        check("other paths remain", client.request("GET", "/version")[0] == 200)


def test_calls_are_counted():
    with Server() as server, HTTPClient(server.endpoint) as client:
        client.call("kv/put", key=b64("a"))
        client.call("kv/put", key="")
        metrics = client.request("GET", "/metrics")[2]
        labels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
        wanted = [f"grpc_server_started_total{{{labels} 2", f'grpc_server_handled_total{{grpc_code="OK",{labels} 1',
                  f'grpc_server_handled_total{{grpc_code="InvalidArgument",{labels} 1', 'etcd_server_client_requests_total{client_api_version="unknown",type="unary"}']
        check("calls of the gateway are in the metrics of gRPC calls", all(line in metrics for line in wanted), [line for line in wanted if line not in metrics])


def test_member_without_quorum():
    """Patroni continues with another member if a renewal fails with the status 503."""
    with Cluster(["martlet"] * 3) as cluster:
        member = cluster.followers()[0]
        with HTTPClient(member.endpoint) as client:
            client.call("lease/grant", ID=5, TTL=60)
        for other in cluster.members:
            if other is not member:
                other.end()
        found = []

        def call(path):
            with HTTPClient(member.endpoint) as client:
                began = time.time()
                status, _, text = client.request("POST", "/v3/lease/" + path, '{"ID":5}')
                found.append((path, status, text.strip(), time.time() - began))
        callers = [threading.Thread(target=call, args=[path]) for path in ("keepalive", "timetolive")]
        for caller in callers:
            caller.start()
        for caller in callers:
            caller.join()
    check("requests for leases fail within the request timeout on a member without quorum",
          len(found) == 2 and all(status == 503 and "etcdserver: no leader" in text and took < 9 for _, status, text, took in found), found)
