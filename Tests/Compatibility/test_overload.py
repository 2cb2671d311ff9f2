"""Clients send more than the member can serve, or more than they are permitted to."""
import os
import time

import grpc
import pytest

from support.cluster import Cluster, Settings
from support.http2 import DATA, RST_STREAM, frame, headers, message
from support.http2_client import HTTP2Client
from support.messages import encode
from support.servers import Server, log_records, wait_until

RANGE = "/etcdserverpb.KV/Range"
LIST = encode("etcdserverpb.RangeRequest", {"key": b"k", "range_end": b"l", "keys_only": True, "sort_target": 4, "sort_order": 1, "limit": 1})


@pytest.mark.parametrize("front_ends", ["1", "3"])
def test_other_users_keep_their_share(front_ends, monkeypatch):
    monkeypatch.setenv("MARTLET_FRONT_ENDS", front_ends)
    with Server(flags=["--overload-capacity-bytes", str(4 << 20), "--bcrypt-cost", "4"]) as server, server.client() as greedy, server.client() as client:
        for start in range(0, 20_000, 100):
            client.call("KV/Txn", success=[{"request_put": {"key": b"k%d" % number, "value": bytes(1000)}} for number in range(start, start + 100)])
        for name in (b"root", b"greedy"):
            client.call("Auth/UserAdd", name=name, password=name)
            client.call("Auth/UserGrantRole", user=name, role=b"root")
        client.call("Auth/AuthEnable")
        tokens = {name: [("token", client.call("Auth/Authenticate", name=name, password=name)["token"].decode())] for name in (b"root", b"greedy")}
        flood = [greedy.channel.unary_unary(RANGE).future(LIST, metadata=tokens[b"greedy"]) for _ in range(1000)]
        assert wait_until(lambda: server.metric("martlet_overload_rejected_total"))
        for path, request in ((RANGE, LIST), ("/etcdserverpb.Lease/LeaseGrant", b"\x08\x3c"), ("/etcdserverpb.KV/Put", b"\x0a\x01z")):
            assert client.unary(path, request, metadata=tokens[b"root"])[0] == 0
        # In the order of arrival, the queue would be empty by now.
        assert server.metric("martlet_overload_waiting_requests") > 100
        rejected = wait_until(lambda: next((call for call in flood if call.done() and call.code() != grpc.StatusCode.OK), None))
        assert (rejected.code(), rejected.details()) == (grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
        assert dict(rejected.trailing_metadata())["grpc-retry-pushback-ms"] == "1000"
        assert {record["client"] for record in log_records(server.log) if "overload" in record["msg"]} == {"user greedy"}
        greedy.close()
        assert wait_until(lambda: server.metric("martlet_overload_waiting_requests") + server.metric("martlet_overload_running_bytes") == 0)
        server.kill()
        server.launch()
        with server.client() as reader:
            assert wait_until(lambda: "user name is empty" in reader.rejection("KV/Range", key=b"z"))
            token = reader.call("Auth/Authenticate", name=b"root", password=b"root")["token"].decode()
            assert b"\x0a\x01z" in reader.unary(RANGE, b"\x0a\x01z", metadata=[("token", token)])[2]


def test_denied_requests_that_are_large_or_anonymous_do_not_reach_the_log():
    with Server(flags=["--bcrypt-cost", "4"]) as server, server.client() as client:
        client.call("Auth/UserAdd", name=b"root", password=b"r")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/UserAdd", name=b"guest", password=b"g")
        client.call("Auth/AuthEnable")
        guest = [("token", client.call("Auth/Authenticate", name=b"guest", password=b"g")["token"].decode())]
        before = server.metric("etcd_server_proposals_committed_total")
        # The first field of each request is a key or a name.
        request = encode("etcdserverpb.PutRequest", {"key": b"k" * 20_000})
        for path in ("/v3lockpb.Lock/Unlock", "/etcdserverpb.KV/Put", "/etcdserverpb.Auth/RoleDelete"):
            assert "user name is empty" in client.unary(path, request)[1]
            assert "user name is empty" in client.unary(path, encode("etcdserverpb.PutRequest", {"key": b"k"}))[1]
            assert "permission denied" in client.unary(path, request, metadata=guest)[1]
        assert "user name is empty" in client.rejection("KV/Txn", success=[{"request_txn": {}}])
        assert server.metric("etcd_server_proposals_committed_total") == before


def test_denied_transactions_that_wait_for_a_quorum_count_with_their_decoded_size():
    with Cluster(["martlet"] * 2, Settings(election=5000, flags=["--bcrypt-cost=4", "--max-txn-ops=10001"])) as cluster, cluster.leader().client() as client:
        follower = cluster.followers()[0]
        for name in (b"root", b"guest"):
            client.call("Auth/UserAdd", name=name, password=name)
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        guest = [("token", client.call("Auth/Authenticate", name=b"guest", password=b"guest")["token"].decode())]
        # 70 kB, and about ten times as much once it is decoded.
        request = encode("etcdserverpb.TxnRequest", {"success": [{"request_put": {"key": b"k"}}], "failure": [{"request_range": {"key": b"k"}}] * 10_000})
        follower.pause()
        calls = [client.channel.unary_unary("/etcdserverpb.KV/Txn").future(request, 60, guest) for _ in range(50)]
        first = wait_until(lambda: next((call for call in calls if call.done()), None))
        follower.resume()
        assert first.details() == "etcdserver: too many requests"


def test_reads_that_wait_for_a_quorum_are_limited():
    """Each request begins with a name or a key. The requests of any single method of the stranger are below the limit."""
    reads = ["/etcdserverpb.Auth/UserGet", "/etcdserverpb.Auth/RoleGet", "/v3electionpb.Election/Leader"]
    with Cluster(["martlet"] * 2, Settings(election=10_000, flags=["--bcrypt-cost=4"])) as cluster, cluster.leader().client() as client:
        def flood(paths, count, size, metadata):
            """Returns the error of the first call that ends, and the calls, which wait as long as they exist."""
            request = encode("etcdserverpb.AuthUserGetRequest", {"name": bytes(size)})
            calls = [client.channel.unary_unary(path).future(request, 60, metadata) for path in paths for _ in range(count)]
            return wait_until(lambda: next((call for call in calls if call.done()), None), 60).details(), calls

        follower = cluster.followers()[0]
        client.call("Auth/UserAdd", name=b"root", password=b"root")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        root = [("token", client.call("Auth/Authenticate", name=b"root", password=b"root")["token"].decode())]
        follower.pause()
        results = [flood(reads, 200, 60_000, ()), flood(reads[:1], 40, 1 << 20, root)]
        follower.resume()
        assert [error for error, _ in results] == ["etcdserver: too many requests"] * 2


def test_audit_records_of_waiting_requests_need_little_memory(tmp_path):
    """Each transaction has less than 1 KiB, and its record has 128 keys."""
    def growth(flags):
        with Cluster(["martlet"] * 2, Settings(election=10_000, flags=flags)) as cluster, cluster.leader().client() as client:
            leader, follower = cluster.leader(), cluster.followers()[0]
            follower.pause()
            before = leader.memory()
            calls = [client.channel.unary_unary("/etcdserverpb.KV/Txn").future(request, 60) for _ in range(1000)]
            assert wait_until(lambda: leader.metric('grpc_server_started_total{grpc_method="Txn"') == len(calls))
            after = leader.memory()
            assert not any(call.done() for call in calls)
            follower.resume()
            return after - before

    request = encode("etcdserverpb.TxnRequest", {"compare": [{"key": bytes([128 + number])} for number in range(127)],
                                                 "success": [{"request_range": {"key": b"k"}}]})
    assert growth([f"--audit-log={tmp_path}/audit.log"]) < growth([]) + 15_000_000


def test_a_reset_stream_ends_without_its_buffered_messages():
    """No budget counts a stream that was reset, so it must not wait until its messages have been executed."""
    stream_count, message_count = 20, 2000
    with Server() as server, HTTP2Client(server.endpoint) as client:
        streams = [client.open(headers(client.grpc_fields("Watch/Watch"))) for _ in range(stream_count)]
        assert client.ping() and wait_until(lambda: server.metric("etcd_debugging_mvcc_watch_stream_total") == stream_count)
        burst = message(encode("etcdserverpb.WatchRequest", {"progress_request": {}})) * message_count
        client.send(b"".join(frame(DATA, 0, stream.number, burst) + frame(RST_STREAM, 0, stream.number, bytes([0, 0, 0, 8])) for stream in streams))
        assert client.ping() and wait_until(lambda: server.metric("etcd_debugging_mvcc_watch_stream_total") == 0)
        assert server.metric('grpc_server_msg_received_total{grpc_method="Watch"') < stream_count * message_count / 2


def test_requests_that_end_together_do_not_flood_the_log():
    """The requests wait for the entry of an invented token until their deadline. The text of each has 44 kB."""
    with Server(flags=["--bcrypt-cost=4"]) as server, server.client() as client:
        client.call("Auth/UserAdd", name=b"root", password=b"root")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        began = time.monotonic()
        calls = [client.channel.unary_unary(RANGE).future(b"\x68\x01" * 2048, 60, [("token", "invented.99999")]) for _ in range(1000)]
        assert {call.code() for call in calls} == {grpc.StatusCode.INVALID_ARGUMENT}
        assert wait_until(lambda: any(record["msg"] == "request stats" for record in log_records(server.log)))
        assert os.path.getsize(server.log) < 500_000 * (time.monotonic() - began)


def test_a_follower_that_is_behind_checks_current_permissions():
    """Each request waits in the follower's socket while the leader changes the state."""
    def call_behind(change, path, request, metadata=()):
        follower.pause()
        change()
        future = reader.channel.unary_unary(path).future(request, 30, metadata)
        follower.resume()
        return future.details() if future.exception() else future.result()

    def as_root(method, request):
        assert writer.unary("/etcdserverpb." + method, request, metadata=tokens[b"root"])[0] == 0

    with Cluster(["martlet"] * 3, Settings(election=3000, flags=["--bcrypt-cost=4"])) as cluster:
        follower = cluster.followers()[0]
        with cluster.leader().client() as writer, follower.client() as reader:
            for name in (b"root", b"guest"):
                writer.call("Auth/UserAdd", name=name, password=name)
            writer.call("Auth/UserGrantRole", user=b"root", role=b"root")
            writer.call("Lease/LeaseGrant", ID=1, TTL=600)
            writer.call("Auth/AuthEnable")
            tokens = {name: [("token", reader.call("Auth/Authenticate", name=name, password=name)["token"].decode())] for name in (b"root", b"guest")}
            put = encode("etcdserverpb.PutRequest", {"key": b"secret", "value": bytes(1 << 20), "lease": 1})
            keys = encode("etcdserverpb.LeaseTimeToLiveRequest", {"ID": 1, "keys": True})
            assert call_behind(lambda: as_root("KV/Put", put), "/etcdserverpb.Lease/LeaseTimeToLive", keys, tokens[b"guest"]) == "etcdserver: permission denied"
            response = call_behind(lambda: (as_root("KV/Put", put), as_root("Auth/AuthDisable", b"")), "/etcdserverpb.KV/Put", encode("etcdserverpb.PutRequest", {"key": bytes(20_000)}))
            assert isinstance(response, bytes), response


@pytest.mark.parametrize("path", ["/v3electionpb.Election/Leader", "/etcdserverpb.KV/RangeStream"])
def test_large_reads_without_admission_are_limited_while_they_wait_for_a_quorum(path):
    with Cluster(["martlet"] * 2, Settings(election=5000, flags=["--etcd-version=3.7"])) as cluster, cluster.leader().client() as client:
        follower = cluster.followers()[0]
        follower.pause()
        request = encode("etcdserverpb.RangeRequest", {"key": bytes(1 << 20)})
        calls = [client.channel.unary_unary(path).future(request, 60) for _ in range(70)]
        first = wait_until(lambda: next((call for call in calls if call.done()), None))
        follower.resume()
        assert (first.code(), first.details()) == (grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
