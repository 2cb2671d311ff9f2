"""Tests how clients share the budget for responses (docs/overload.md)."""
import concurrent.futures
import contextlib
import time

import pytest

from support.capacity import WITH_LITTLE_MEMORY, wait_until_idle
from support.http2 import PREFACE, SETTINGS, frame
from support.messages import encode
from support.servers import wait_until
from test_response_budget import ALL_KEYS, MB, USED, filled, unread

# The default window of 64 KiB stops a response, which the buffers of its socket could otherwise take as a whole.
SMALL_WINDOW = PREFACE + frame(SETTINGS, 0, 0, b"")
CLOSED_WINDOW = PREFACE + frame(SETTINGS, 0, 0, b"\x00\x04\x00\x00\x00\x00")


@contextlib.contextmanager
def unread_observers(server):
    """Observes the election `e` from many addresses, because one client cannot use up the budget."""
    with contextlib.ExitStack() as stack:
        for number in range(2, 202):
            stack.enter_context(unread(server, "/v3electionpb.Election/Observe", "v3electionpb.LeaderRequest", {"name": b"e"}, 1, f"127.0.0.{number}", SMALL_WINDOW))
        yield


def test_a_list_overtakes_those_of_a_client_that_does_not_read():
    """About five of the unread lists start every five seconds."""
    with filled(1000, WITH_LITTLE_MEMORY) as (server, client, _), unread(server, "/etcdserverpb.KV/Range", "etcdserverpb.RangeRequest", ALL_KEYS, 30, "127.0.0.2"):
        assert wait_until(lambda: server.metric("martlet_waiting_ranges") >= 20)
        code, _, _ = client.unary("/etcdserverpb.KV/Range", encode("etcdserverpb.RangeRequest", {**ALL_KEYS, "limit": 2000}), 60)
        assert code == 0 and server.metric("martlet_waiting_ranges") >= 10


@pytest.mark.parametrize("path, request_type, fields", [
    ("/etcdserverpb.KV/Range", "etcdserverpb.RangeRequest", {"key": b"e/1"}),
    ("/etcdserverpb.Watch/Watch", "etcdserverpb.WatchRequest", {"create_request": {"key": b"e/1", "start_revision": 1}}),
    ("/v3electionpb.Election/Observe", "v3electionpb.LeaderRequest", {"name": b"e"}),
], ids=["ranges", "events", "leaders"])
def test_a_client_that_does_not_read_leaves_room_for_others(path, request_type, fields):
    """Its responses would need more than twice the budget."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _):
        client.call("KV/Put", key=b"e/1", value=bytes(MB))
        with contextlib.ExitStack() as stack:
            for _ in range(300):
                stack.enter_context(unread(server, path, request_type, fields, source="127.0.0.2", start=SMALL_WINDOW))
            assert wait_until(lambda: server.metric(USED) > 60 * MB)
            end = time.monotonic() + 2
            while time.monotonic() < end:
                assert client.call("KV/Range", key=b"k000000")["count"] == 1
                assert client.call("KV/Put", key=b"k000000", ignore_value=True, prev_kv=True)["prev_kv"]
                time.sleep(0.1)


def test_observers_wait_for_memory():
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, _):
        client.call("KV/Put", key=b"e/1", value=bytes(MB))
        with unread_observers(server):
            assert wait_until(lambda: server.metric(USED) >= 128 * MB)
            stream = client.channel.unary_stream("/v3electionpb.Election/Observe")(encode("v3electionpb.LeaderRequest", {"name": b"e"}), timeout=60)
            assert len(next(stream)) > MB
            client.call("KV/Put", key=b"e/1", value=b"second")
            assert next(stream).endswith(b"second")
            stream.cancel()


def test_many_observers_read_a_new_leader_with_little_memory():
    """Its value would need 1,000 MB."""
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, growth):
        client.call("KV/Put", key=b"e/1")
        client.call("KV/Put", key=b"e/2", value=bytes(MB))
        with unread(server, "/v3electionpb.Election/Observe", "v3electionpb.LeaderRequest", {"name": b"e"}, count=1000):
            assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 1000)
            range_count = server.metric("etcd_mvcc_range_total")
            client.call("KV/DeleteRange", key=b"e/1")
            assert wait_until(lambda: server.metric("etcd_mvcc_range_total") >= range_count + 1000, 60)
            assert growth() < 240


@pytest.mark.parametrize("path, request_type, fields", [
    ("/v3electionpb.Election/Observe", "v3electionpb.LeaderRequest", {"name": b"e"}),
    ("/v3lockpb.Lock/Lock", "v3lockpb.LockRequest", {"name": b"e", "lease": 9}),
], ids=["observers", "locks"])
def test_calls_share_the_long_key_that_they_watch(path, request_type, fields):
    """Two copies for each call would need 600 MB."""
    with filled(8000, WITH_LITTLE_MEMORY) as (server, client, growth):
        client.call("Lease/LeaseGrant", ID=9, TTL=600)
        client.call("KV/Put", key=b"e/" + bytes(MB))
        calls = [client.channel.unary_stream(path)(encode(request_type, fields), timeout=120) for _ in range(300)]
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            for call in calls:
                pool.submit(next, call)
            are_watching = wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == len(calls), 60)
            for call in calls:
                call.cancel()
        assert are_watching and growth() < 240


def test_a_short_range_stream_does_not_fail_because_of_the_budget():
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _):
        client.call("KV/Put", key=b"e/1", value=bytes(MB))
        client.call("KV/Put", key=b"short", value=b"value")
        with unread_observers(server):
            assert wait_until(lambda: server.metric(USED) >= 128 * MB)
            stream = client.channel.unary_stream("/etcdserverpb.KV/RangeStream")(encode("etcdserverpb.RangeRequest", {"key": b"short"}), timeout=60)
            assert b"value" in next(stream)


@pytest.mark.parametrize("value_size, next_key, connection_count", [(1590, b"a20", 200), (1, b"a09" + bytes(MB), 10)], ids=["two chunks", "a long next key"])
def test_unread_range_streams_with_short_chunks(value_size, next_key, connection_count):
    """The budget does not count chunks below 16 KiB. The first one has ten records."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        for number in range(20):
            client.call("KV/Put", key=b"a%02d" % number, value=bytes(value_size))
        client.call("KV/Put", key=next_key)
        for _ in range(connection_count):
            stack.enter_context(unread(server, "/etcdserverpb.KV/RangeStream", "etcdserverpb.RangeRequest", {"key": b"a", "range_end": b"b"}, 100, "127.0.0.2", CLOSED_WINDOW))
        wait_until_idle(server)
        assert server.memory("VmHWM") < 450 * MB, server.memory("VmHWM") // MB


def test_range_streams_that_wait_for_their_next_slice():
    """A job reads nine further records for each of 13,000 streams."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        for number in range(10):
            client.call("KV/Put", key=b"a%d" % number, value=bytes(1_400_000))
        for _ in range(130):
            stack.enter_context(unread(server, "/etcdserverpb.KV/RangeStream", "etcdserverpb.RangeRequest", {"key": b"a", "range_end": b"b"}, 100, "127.0.0.2", SMALL_WINDOW))
        wait_until_idle(server)
        assert server.memory("VmHWM") < 450 * MB, server.memory("VmHWM") // MB


def test_unread_range_streams_that_are_complete():
    """Each stream reads its second and last chunk ahead, and that chunk starts at a long key."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        for number in range(10):
            client.call("KV/Put", key=b"a%d" % number, value=bytes(2000))
        client.call("KV/Put", key=b"a9" + bytes(MB))
        client.call("KV/DeleteRange", key=b"a9" + bytes(MB))
        for _ in range(12):
            stack.enter_context(unread(server, "/etcdserverpb.KV/RangeStream", "etcdserverpb.RangeRequest", {"key": b"a", "range_end": b"b"}, 50, "127.0.0.2", CLOSED_WINDOW))
            wait_until_idle(server)
        assert server.memory("VmHWM") < 450 * MB, server.memory("VmHWM") // MB


@pytest.mark.parametrize("method, value_sizes", [("Range", [1900] * 200), ("Txn", [1900] * 200), ("RangeStream", [2000] * 10 + [16_000] * 20)], ids=["ranges", "transactions", "streams"])
def test_unread_responses_that_are_shorter_than_their_first_records_suggest(method, value_sizes):
    """Memory that a response reserves and does not use is resident if an earlier list has written to it."""
    with filled(1000, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        sizes = value_sizes + [0] * 2000
        puts = [{"request_put": {"key": b"a%04d" % number, "value": bytes(size)}} for number, size in enumerate(sizes)]
        for start in range(0, len(puts), 100):
            client.call("KV/Txn", success=puts[start:start + 100])
        request = {"key": b"a", "range_end": b"b"}
        request_type, fields = ("TxnRequest", {"success": [{"request_range": request}]}) if method == "Txn" else ("RangeRequest", request)
        for _ in range(200):
            client.unary("/etcdserverpb.KV/Range", encode("etcdserverpb.RangeRequest", {**ALL_KEYS, "limit": 3500}), 60)
            stack.enter_context(unread(server, f"/etcdserverpb.KV/{method}", f"etcdserverpb.{request_type}", fields, 1, "127.0.0.2", CLOSED_WINDOW))
            time.sleep(0.01)
        assert server.memory("VmHWM") < 300 * MB, server.memory("VmHWM") // MB


@pytest.mark.parametrize("method", ["Range", "Txn"])
def test_unread_responses_keep_no_other_recent_writes(method):
    """Each response has lent records, and its view begins behind 6 MB of uncommitted writes."""
    with filled(MB, WITH_LITTLE_MEMORY) as (server, client, _), contextlib.ExitStack() as stack:
        client.call("KV/Txn", success=[{"request_put": {"key": b"a%02d" % number, "value": bytes(30_000)}} for number in range(20)])
        request = {"key": b"a", "range_end": b"b", "serializable": True}
        request_type, fields = ("TxnRequest", {"success": [{"request_range": request}]}) if method == "Txn" else ("RangeRequest", request)
        for _ in range(60):
            client.call("KV/Txn", success=[{"request_put": {"key": b"k%06d" % number, "ignore_value": True}} for number in range(2, 8)])
            stack.enter_context(unread(server, f"/etcdserverpb.KV/{method}", f"etcdserverpb.{request_type}", fields, 1, "127.0.0.2", CLOSED_WINDOW))
        assert server.memory() < 300 * MB, server.memory() // MB
