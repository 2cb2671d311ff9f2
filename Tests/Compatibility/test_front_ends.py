"""A server with several gRPC front ends, as on a machine with many cores. `make sanitizers` runs these and other tests under ThreadSanitizer."""
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.capacity import WITH_LITTLE_MEMORY
from support.messages import decode, encode
from support.servers import Server, wait_until

CLIENTS, WRITES = 8, 150


@pytest.fixture(autouse=True)
def three_front_ends(monkeypatch):
    monkeypatch.setenv("MARTLET_FRONT_ENDS", "3")


def test_all_connections_see_one_history():
    def write(number):
        with server.client() as writer, server.client() as reader:
            for count in range(WRITES):
                writer.call("KV/Put", key=b"k%d" % number, value=b"%d" % count)
                assert reader.call("KV/Range", key=b"k%d" % number)["kvs"][0]["value"] == b"%d" % count

    def watch(_):
        request = encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"k", "range_end": b"l", "start_revision": 1}})
        with server.client() as client:
            responses, revisions = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=120), []
            while len(revisions) < CLIENTS * WRITES:
                revisions += [event["kv"]["mod_revision"] for event in decode("etcdserverpb.WatchResponse", next(responses)).get("events", [])]
            assert revisions == list(range(2, 2 + CLIENTS * WRITES))

    with Server() as server, ThreadPoolExecutor(2 * CLIENTS) as pool:
        for done in [pool.submit(work, number) for number in range(CLIENTS) for work in (write, watch)]:
            done.result()
        assert server.metric("martlet_grpc_front_ends") == 3
        assert server.metric('grpc_server_started_total{grpc_method="Put"') == CLIENTS * WRITES
        assert 0 < server.metric("martlet_core_locked_seconds_total") < server.cpu_seconds()
        assert wait_until(lambda: server.metric("etcd_debugging_mvcc_watch_stream_total") == 0)
        assert server.stop() == 0


@pytest.mark.parametrize(("megabytes", "count"), [(10, 4), (30, 2)])
def test_each_front_end_has_memory_for_the_longest_request(megabytes, count, monkeypatch):
    monkeypatch.setenv("MARTLET_FRONT_ENDS", "16")
    server = Server(flags=[f"--max-request-bytes={megabytes << 20}"])
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, server.client() as client:
        client.call("KV/Put", key=b"k", value=bytes((megabytes << 20) - 1000))
        assert server.metric("martlet_grpc_front_ends") == count


@pytest.mark.parametrize("file", ["test_watch_guarantees.py", "test_common_names.py", "test_lock_election.py", "test_large_data.py"])
def test_other_file(file, tmp_path):
    done = subprocess.run([sys.executable, "-B", "-m", "pytest", "-q", "--lanes=0", f"--basetemp={tmp_path}", file], cwd=os.path.dirname(__file__), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-5000:]
