"""Tests the budget for responses (docs/overload.md). etcd has no such limit."""
import base64
import concurrent.futures
import contextlib
import json
import os
import socket
import time
import urllib.error
import urllib.request

import grpc
import pytest

from support.attacks import REQUEST, START, call
from support.capacity import WITH_LITTLE_MEMORY
from support.cluster import Cluster, Settings
from support.http2 import PREFACE, SETTINGS, frame, headers, message
from support.http_client import HTTPClient
from support.messages import decode, encode
from support.servers import Server, wait_until

MB = 1 << 20
ALL_KEYS = {"key": b"k", "range_end": b"l"}
MARK = {"request_put": {"key": b"mark", "value": b"1"}}
USED = "martlet_response_budget_used_bytes"


def memory_growth(server):
    """Returns a function that returns the growth of the peak memory since now, in MB."""
    with open(f"/proc/{server.process.pid}/clear_refs", "w", encoding="ascii") as file:
        file.write("5")  # resets VmHWM
    before = server.memory("VmHWM")
    return lambda: (server.memory("VmHWM") - before) // MB


@contextlib.contextmanager
def filled(value_size, prefix=()):
    """Yields a server with 8 MB of values, its client, and a function that returns the growth of its peak memory in MB."""
    server = Server()
    server.command[:0] = prefix
    with server, server.client() as client:
        puts = [{"request_put": {"key": b"k%06d" % number, "value": bytes(value_size)}} for number in range(8 * MB // value_size)]
        step = max(1, min(100, MB // value_size))
        for start in range(0, len(puts), step):
            client.call("KV/Txn", success=puts[start:start + step])
        client.call("KV/Range", **ALL_KEYS)
        yield server, client, memory_growth(server)
        assert wait_until(lambda: server.metric(USED) == 0), server.metric(USED)


def ranges(count, **fields):
    return [{"request_range": {**ALL_KEYS, **fields}}] * count


def test_a_transaction_lends_long_records():
    with filled(8000) as (_, client, growth):
        responses = client.call("KV/Txn", success=ranges(40), timeout=120)["responses"]
        assert [len(response["response_range"]["kvs"]) for response in responses] == [8 * MB // 8000] * 40
        assert growth() < 60


def test_a_transaction_that_repeats_short_records_is_limited():
    with filled(1000) as (_, client, growth):
        assert len(client.call("KV/Txn", success=ranges(10), timeout=120)["responses"]) == 10
        assert growth() < 120
        assert "code 8: etcdserver: response is too large" in client.rejection("KV/Txn", success=ranges(128), timeout=120)
        assert growth() < 330


def test_a_write_with_a_huge_response_is_not_executed():
    with filled(8000) as (_, client, growth):
        assert "code 8: etcdserver: response is too large" in client.rejection("KV/Txn", success=[MARK] + ranges(100), timeout=120)
        assert not client.call("KV/Range", key=b"mark").get("kvs") and growth() < 30
        assert len(client.call("KV/DeleteRange", prev_kv=True, **ALL_KEYS)["prev_kvs"]) == 8 * MB // 8000


@pytest.mark.parametrize("kind", ["filters", "single keys"])
def test_a_write_whose_response_cannot_be_estimated_reports_its_execution(kind):
    single = [{"request_txn": {"success": [{"request_range": {"key": b"k000000"}}] * 30}}] * 30
    with filled(MB) as (_, client, growth):
        reads = ranges(100, min_mod_revision=1) if kind == "filters" else single
        assert "code 8: etcdserver: request was executed" in client.rejection("KV/Txn", success=[MARK] + reads, timeout=120)
        assert client.call("KV/Range", key=b"mark")["count"] == 1 and growth() < 330


def test_the_sorts_of_a_write_do_not_count_as_its_response():
    """Each range sorts all values, and returns the smallest."""
    with filled(8000) as (_, client, growth):
        responses = client.call("KV/Txn", success=[MARK] + ranges(40, limit=1, sort_order=1, sort_target=4), timeout=120)["responses"]
        assert [len(response["response_range"]["kvs"]) for response in responses[1:]] == [1] * 40 and growth() < 60


def test_deleted_records_do_not_count_as_a_response():
    with filled(8000) as (_, client, _):
        responses = client.call("KV/Txn", success=[{"request_delete_range": ALL_KEYS}] + ranges(100))["responses"]
        assert not any(response["response_range"].get("kvs") for response in responses[1:])


@pytest.mark.parametrize("operations", [
    ranges(100, limit=1, sort_order=2),
    [{"request_delete_range": {**ALL_KEYS, "prev_kv": True}}] * 100,
    [{"request_put": {"key": b"k%06d" % number}} for number in range(8)] + ranges(100),
], ids=["a limit", "repeated deletions", "replaced values"])
def test_a_write_is_not_rejected_for_records_that_it_does_not_return(operations):
    with filled(MB, WITH_LITTLE_MEMORY) as (_, client, _):
        client.call("KV/Put", key=b"kz")
        assert len(client.call("KV/Txn", success=[MARK] + operations)["responses"]) == 1 + len(operations)


@pytest.mark.parametrize("fields", [{"limit": 8}, {"limit": 7, "sort_order": 2}, {"limit": 7, "sort_target": 3}], ids=str)
def test_a_write_with_limited_ranges_is_rejected_before_it_deletes_them(fields):
    with filled(MB, WITH_LITTLE_MEMORY) as (_, client, _):
        assert "etcdserver: response is too large" in client.rejection("KV/Txn", success=[MARK] + ranges(20, **fields) + [{"request_delete_range": ALL_KEYS}])
        assert client.call("KV/Range", count_only=True, **ALL_KEYS)["count"] == 8


@pytest.mark.parametrize("kind", ["sort", "deletion"])
def test_one_write_of_many_keys_with_little_memory(kind):
    server = Server(flags=["--max-txn-ops", "10000"])
    server.command[:0] = WITH_LITTLE_MEMORY
    puts = encode("etcdserverpb.TxnRequest", {"success": [{"request_put": {"key": b"kXX%030d" % number}} for number in range(10_000)]})
    with server, server.client() as client:
        for number in range(70):
            assert client.unary("/etcdserverpb.KV/Txn", puts.replace(b"XX", b"%02d" % number), timeout=60)[0] == 0
        if kind == "deletion":
            assert "code 8: etcdserver: request deletes too many keys" in client.rejection("KV/DeleteRange", timeout=60, **ALL_KEYS)
            assert client.call("KV/DeleteRange", key=b"k", range_end=b"k10", timeout=60)["deleted"] == 100_000
            return
        client.call("KV/Txn", compare=[{"target": 3, **ALL_KEYS}], timeout=60)  # reads all values, whose pages count as memory
        growth = memory_growth(server)
        for fields, key in ({"sort_order": 2}, b"k69%030d" % 9999), ({"sort_order": 1, "sort_target": 4}, b"k00%030d" % 0):
            responses = client.call("KV/Txn", success=[MARK] + ranges(1, limit=1, keys_only=True, **fields), timeout=60)["responses"]
            assert responses[1]["response_range"]["kvs"][0]["key"] == key
        assert growth() < 40


def test_the_limit_of_deletions_reveals_only_readable_keys():
    with filled(MB, WITH_LITTLE_MEMORY) as (_, client, _):
        for number in range(60):
            client.call("KV/Put", key=b"k%02d" % number + bytes(MB))
        for name, permission in ("root", 2), ("owner", 2), ("writer", 1):
            client.call("Auth/UserAdd", name=name, password="secret")
            client.call("Auth/RoleAdd", name=name)
            client.call("Auth/RoleGrantPermission", name=name, perm={"permType": permission, "key": b"k", "range_end": b"n"})
            client.call("Auth/UserGrantRole", user=name, role=name)
        client.call("Auth/AuthEnable")
        probe = encode("etcdserverpb.TxnRequest", {"success": [{"request_delete_range": ALL_KEYS}, {"request_put": {"key": b"mark", "lease": 1}}]})
        for name, error in ("owner", "deletes too many keys"), ("writer", "lease not found"):
            token = client.call("Auth/Authenticate", name=name, password="secret")["token"]
            assert error in str(client.unary("/etcdserverpb.KV/Txn", probe, metadata=[("token", token)]))


def peak_memory(server, action):
    """Returns the highest anonymous memory of a server during an action, in MB."""
    peak = 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        future = pool.submit(action)
        while concurrent.futures.wait([future], timeout=0.005).not_done:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a server that starts has no process yet
                peak = max(peak, server.memory())
        future.result()
    return peak // MB


def test_a_start_does_not_copy_the_key_of_every_revision():
    puts = [{"request_put": {"key": b"%04000d" % number}} for number in range(100)]
    with Server() as server:
        with server.client() as client:
            for _ in range(600):
                client.call("KV/Txn", success=puts, timeout=60)
        server.stop()
        os.remove(server.path("snap", "db.index"))  # it exists, although there are few keys and revisions
        assert 0 < peak_memory(server, server.start) < 200
        with server.client() as client:
            assert client.call("KV/Range", key=b"%04000d" % 7, revision=300)["kvs"][0]["version"] == 299


@pytest.mark.parametrize("part_count, lease, has_watcher", [(130, 0, False), (100, 7, False), (100, 0, True)], ids=["keys", "a lease", "a watcher"])
def test_deleting_in_the_largest_parts_fits_beside_a_large_index(part_count, lease, has_watcher):
    server = Server(flags=["--max-txn-ops", "10000"])
    server.command[:0] = WITH_LITTLE_MEMORY
    puts = encode("etcdserverpb.TxnRequest", {"success": [{"request_put": {"key": b"kNNN%076d" % number, "value": bytes(60), "lease": lease}} for number in range(10_000)]})

    def delete():
        """Tries smaller and smaller parts, as the error advises."""
        deleted = 0
        while deleted < part_count:
            deleted = next(end for end in range(part_count, deleted, -1) if not client.rejection("KV/DeleteRange", key=b"k", range_end=b"k%03d" % end, prev_kv=has_watcher, timeout=60))
        client.call("Maintenance/Hash", timeout=60)  # the last commit needs memory, too

    with server, server.client() as client:
        client.call("Lease/LeaseGrant", ID=7, TTL=3600)
        for number in range(part_count):
            assert client.unary("/etcdserverpb.KV/Txn", puts.replace(b"NNN", b"%03d" % number), timeout=60)[0] == 0
        watch = {"create_request": {**ALL_KEYS, "prev_kv": True}}
        with unread(server, "/etcdserverpb.Watch/Watch", "etcdserverpb.WatchRequest", watch, count=int(has_watcher)):
            assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == has_watcher)
            assert peak_memory(server, delete) < 420  # other clients need memory, too


def test_a_transaction_through_the_gateway_is_limited():
    def post(server, count):
        read = {"request_range": {name: base64.b64encode(value).decode() for name, value in ALL_KEYS.items()}}
        with urllib.request.urlopen(f"http://{server.endpoint}/v3/kv/txn", json.dumps({"success": [read] * count}).encode(), timeout=120) as response:
            return json.load(response)

    with filled(8000) as (server, _, growth):
        assert len(post(server, 3)["responses"]) == 3
        with pytest.raises(urllib.error.HTTPError) as error:
            post(server, 40)
        assert error.value.code == 429 and growth() < 330


def test_short_records_through_the_gateway_are_complete_or_rejected():
    """The JSON is five times as long as the records, and three such responses exceed the budget."""
    def status(_):
        with HTTPClient(server.endpoint, 120) as reader:
            code, _, text = reader.request("POST", "/v3/kv/range", b'{"key":"aw==","range_end":"bA=="}')
            assert code == 429 or text.endswith('"count":"500000"}')
            return code

    server = Server(flags=["--max-txn-ops=10000"])
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, server.client() as client, concurrent.futures.ThreadPoolExecutor(5) as pool:
        for start in range(0, 500_000, 10_000):
            client.call("KV/Txn", success=[{"request_put": {"key": b"k%06d" % number}} for number in range(start, start + 10_000)])
        assert 200 in list(pool.map(status, range(5)))


def unread(server, path, request_type, request, count=1, source="", start=START):
    """Returns a connection with calls, from which nothing is read."""
    host, port = server.endpoint.split(":")
    connection = socket.create_connection((host, int(port)), timeout=60, source_address=(source, 0))
    if path == "/v3/kv/range":
        connection.sendall(b"POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (path.encode(), len(request), request))
    else:
        block, body = headers({**REQUEST, ":path": path}), message(encode(request_type, request))
        connection.sendall(start + b"".join(call(2 * number + 1, block, body) for number in range(count)))
    return connection


@pytest.mark.parametrize("path, request_type, request_fields", [
    ("/etcdserverpb.KV/Range", "etcdserverpb.RangeRequest", ALL_KEYS),
    ("/etcdserverpb.KV/Txn", "etcdserverpb.TxnRequest", {"success": ranges(1)}),
    ("/etcdserverpb.Watch/Watch", "etcdserverpb.WatchRequest", {"create_request": {**ALL_KEYS, "prev_kv": True}}),
    ("/v3/kv/range", None, b'{"key":"aw==","range_end":"bA=="}'),
], ids=["ranges", "transactions", "events", "gateway"])
def test_unread_responses_share_a_quarter_of_the_memory(path, request_type, request_fields):
    """The responses would need at least 480 MB of 512. They give way to a client that reads."""
    with filled(1000, WITH_LITTLE_MEMORY) as (server, client, growth), contextlib.ExitStack() as stack:
        for _ in range(60):
            stack.enter_context(unread(server, path, request_type, request_fields))
        if "Watch" in path:
            assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 60)
            client.call("KV/DeleteRange", key=b"k000100", range_end=b"l")
        assert wait_until(lambda: server.metric(USED) > 24 * MB)
        end = time.monotonic() + 7
        while time.monotonic() < end:
            assert server.metric(USED) < (128 + 10) * MB and growth() < 240
            assert client.call("KV/Range", key=b"k000000")["count"] == 1
            time.sleep(0.1)
        assert wait_until(lambda: not client.rejection("KV/Range", key=b"k000000", range_end=b"k000100"), 60)


def test_watches_of_scattered_events_in_one_revision_need_little_memory():
    """Each of 1,000 watches wants every second one of 40,000 events."""
    server = Server(flags=["--max-txn-ops", "40000"])
    server.command[:0] = WITH_LITTLE_MEMORY
    watch = encode("etcdserverpb.WatchRequest", {"create_request": {**ALL_KEYS, "start_revision": 2}})
    block = headers({**REQUEST, ":path": "/etcdserverpb.Watch/Watch"})
    with server, server.client() as client, contextlib.ExitStack() as stack:
        client.call("KV/Txn", success=[{"request_put": {"key": b"%c%05d" % (b"km"[number % 2], number)}} for number in range(40_000)], timeout=60)
        growth = memory_growth(server)
        # Flow control stops each stream within its first events. On a shared connection, these could block the later streams.
        for _ in range(100):
            connection = stack.enter_context(socket.create_connection(tuple(server.endpoint.split(":")), timeout=60))
            connection.sendall(PREFACE + frame(SETTINGS, 0, 0, b"") + call(1, block, message(watch) * 10))
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_events_total") >= 100 * 20_000, 120)
        assert server.metric("etcd_debugging_mvcc_watcher_total") == 1000 and growth() < 200


def test_the_memory_of_unread_responses_returns_to_the_system():
    """Otherwise it would add to that of later responses, which other threads allocate."""
    with filled(1000, WITH_LITTLE_MEMORY) as (server, _, _), contextlib.ExitStack() as lasting:
        before = server.memory()
        with contextlib.ExitStack() as stack:
            for _ in range(20):
                stack.enter_context(unread(server, "/etcdserverpb.KV/Range", "etcdserverpb.RangeRequest", {"key": b"k", "range_end": b"k005000"}))
            assert wait_until(lambda: server.metric(USED) > 70 * MB, 30)
            # The C library's allocator would return only the end of a heap. The memory of these connections lies there.
            for _ in range(50):
                lasting.enter_context(unread_watch(server))
        assert wait_until(lambda: server.memory() < before + 25 * MB), (server.memory() - before) // MB


@pytest.mark.parametrize("value_size", [200_000, 1_400_000])
@pytest.mark.parametrize("path, request_type, fields", [
    ("/v3electionpb.Election/Observe", "v3electionpb.LeaderRequest", {"name": b"e"}),
    ("/v3electionpb.Election/Leader", "v3electionpb.LeaderRequest", {"name": b"e"}),
    ("/v3electionpb.Election/Campaign", "v3electionpb.CampaignRequest", {"name": b"e", "lease": 1}),
    ("/v3lockpb.Lock/Lock", "v3lockpb.LockRequest", {"name": b"e", "lease": 1}),
    ("/etcdserverpb.Maintenance/Snapshot", "etcdserverpb.SnapshotRequest", {}),
], ids=["observe", "leader", "campaign", "lock", "snapshot"])
def test_small_requests_for_stored_bytes_share_the_budget(path, request_type, fields, value_size):
    """The calls would need more than 400 MB of 512."""
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, growth):
        client.call("Lease/LeaseGrant", ID=1, TTL=600)
        client.call("KV/Put", key=b"e/1", value=bytes(value_size), lease=1)
        with unread(server, path, request_type, fields, count=2000):
            method = path.rpartition("/")[2]
            assert wait_until(lambda: server.metric(f'grpc_server_started_total{{grpc_method="{method}"') >= 2000)
            end = time.monotonic() + 2
            while time.monotonic() < end:
                client.call("KV/Put", key=b"mark")
                time.sleep(0.1)
            assert growth() < 240


def test_unread_short_responses_of_evicted_connections_make_room_for_new_ones():
    """The budget does not count these responses. Together they would need 1.6 GB."""
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, growth), contextlib.ExitStack() as stack:
        client.call("KV/Put", key=b"short", value=bytes(16_000))
        for _ in range(20):
            with contextlib.suppress(ConnectionError):
                stack.enter_context(unread(server, "/etcdserverpb.KV/Range", "etcdserverpb.RangeRequest", {"key": b"short"}, 5000))
        assert wait_until(lambda: server.log_tail(20000).count("use too much memory") >= 17, 60)
        assert client.call("KV/Range", key=b"short")["count"] == 1 and growth() < 400


def test_short_events_for_many_streams_evict_no_connection():
    """The client has had no time to read them yet."""
    watch = {"create_request": {"key": b"wide"}}
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, _), unread(server, "/etcdserverpb.Watch/Watch", "etcdserverpb.WatchRequest", watch, 5500):
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 5500)
        client.call("KV/Put", key=b"wide", value=bytes(15_000))
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_events_total") >= 5500)
        client.call("KV/Put", key=b"mark")
        assert server.metric("etcd_debugging_mvcc_watcher_total") == 5500 and "too much memory" not in server.log_tail()


def test_the_keys_of_a_lease_do_not_pass_through_the_leader():
    with Cluster(["martlet"] * 2, Settings(election=2000)) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        keys = [b"%02d" % number + bytes(200_000) for number in range(50)]
        with leader.client() as writer, follower.client() as reader:
            writer.call("Lease/LeaseGrant", ID=1, TTL=600)
            for key in keys:
                writer.call("KV/Put", key=key, lease=1)
            response = reader.call("Lease/LeaseTimeToLive", ID=1, keys=True)
            assert response["keys"] == keys and 500 < response["TTL"] <= 600
            before = leader.memory("VmHWM")
            with unread(follower, "/etcdserverpb.Lease/LeaseTimeToLive", "etcdserverpb.LeaseTimeToLiveRequest", {"ID": 1, "keys": True}, count=40):
                assert wait_until(lambda: follower.metric(USED) > 350 * MB)
            assert leader.memory("VmHWM") - before < 50 * MB


def unread_watch(server, **fields):
    return unread(server, "/etcdserverpb.Watch/Watch", "etcdserverpb.WatchRequest", {"create_request": {**ALL_KEYS, **fields}})


def open_watch(client, **fields):
    request = encode("etcdserverpb.WatchRequest", {"create_request": {**ALL_KEYS, **fields}})
    return client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=60)


def test_fragments_are_charged():
    with filled(100_000, WITH_LITTLE_MEMORY) as (server, client, growth), contextlib.ExitStack() as stack:
        revision = client.call("KV/DeleteRange", **ALL_KEYS)["header"]["revision"]
        for _ in range(80):
            stack.enter_context(unread_watch(server, prev_kv=True, fragment=True, start_revision=revision))
        assert wait_until(lambda: server.metric(USED) > 100 * MB or growth() > 240)
        time.sleep(1)
        assert growth() < 240


def test_large_revisions_from_history_wait_in_the_database():
    """Each watch starts at another value, and the values together need 400 MB."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        revisions = [client.call("KV/Put", key=b"k", value=bytes(MB))["header"]["revision"] for _ in range(400)]
        before = server.memory("RssAnon")
        for revision in revisions:
            stack.enter_context(unread_watch(server, start_revision=revision))
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 400 and server.metric(USED) > 100 * MB)
        time.sleep(1)
        assert server.memory("RssAnon") - before < 240 * MB
        stream = open_watch(client, start_revision=revisions[-3])
        stack.callback(stream.cancel)
        events = (event for response in stream for event in decode("etcdserverpb.WatchResponse", response).get("events", []))
        assert [next(events)["kv"]["mod_revision"] for _ in range(3)] == revisions[-3:]


def test_idle_watches_keep_no_memory_of_a_large_revision():
    """Each watch needs 5 MB for the revision."""
    with Server(flags=["--max-txn-ops=10000"]) as server, server.client() as client, contextlib.ExitStack() as stack:
        for start in range(0, 50_000, 10_000):
            client.call("KV/Txn", success=[{"request_put": {"key": b"k%06d" % number}} for number in range(start, start + 10_000)])
        revision = client.call("KV/DeleteRange", **ALL_KEYS)["header"]["revision"]
        before = server.memory("RssAnon")
        for _ in range(60):
            stream = open_watch(client, start_revision=revision)
            stack.callback(stream.cancel)
            assert len(next(stream)) < 100 and len(next(stream)) > 500_000
        assert server.memory("RssAnon") - before < 80 * MB


def test_short_puts_of_stored_values_wait_for_the_backend():
    """The new records together need 840 MB."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _):
        client.call("KV/Put", key=b"k", value=bytes(1_400_000))
        put = client.channel.unary_unary("/etcdserverpb.KV/Put")
        calls = [put.future(encode("etcdserverpb.PutRequest", {"key": b"k", "ignore_value": True}), timeout=60) for _ in range(600)]
        while not all(call.done() for call in calls):
            assert server.memory("RssAnon") < 400 * MB
            time.sleep(0.01)
        assert any(call.code() == grpc.StatusCode.OK for call in calls)
        assert wait_until(lambda: not client.rejection("KV/Put", key=b"mark"), 60)


def test_a_transaction_cannot_rewrite_more_than_an_eighth_of_the_memory():
    with filled(MB, WITH_LITTLE_MEMORY) as (_, client, _):
        for number in range(8, 80):
            client.call("KV/Put", key=b"k%06d" % number, value=bytes(1_400_000))
        puts = [{"request_put": {"key": b"k%06d" % number, "ignore_value": True}} for number in range(80)]
        assert "etcdserver: request is too large" in client.rejection("KV/Txn", success=puts)
        assert len(client.call("KV/Txn", success=puts[:40], failure=puts[40:], timeout=60)["responses"]) == 40


def test_a_revision_that_exceeds_the_budget_ends_only_the_watches_that_need_its_records():
    with filled(MB, WITH_LITTLE_MEMORY) as (_, client, _), contextlib.ExitStack() as stack:
        for number in range(8, 200):
            client.call("KV/Put", key=b"k%06d" % number, value=bytes(MB))
        watches = [open_watch(client, prev_kv=has_records) for has_records in (True, False)]
        for stream in watches:
            stack.callback(stream.cancel)
            next(stream)
        client.call("KV/DeleteRange", **ALL_KEYS)
        with pytest.raises(grpc.RpcError, match="response is too large"):
            next(watches[0])
        assert len(decode("etcdserverpb.WatchResponse", next(watches[1]))["events"]) == 200


def test_watchers_share_the_charge_of_an_event():
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        for _ in range(200):
            stack.enter_context(unread_watch(server))
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 200)
        client.call("KV/Put", key=b"k", value=bytes(MB))
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_events_total") == 200, 4)
        assert server.metric(USED) < 3 * MB
