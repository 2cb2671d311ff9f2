"""Workloads of `Scripts/bench --only growth`. Each increases one quantity on a new server, and yields (name, cost per unit) for the operations that depend on it.

`load` runs martlet-bench against the server and returns its results."""
import contextlib
import os
import time

from support.messages import decode, encode
from support.servers import ETCDCTLS, run

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
MANY = ["--connections", "2", "--clients", "512"]
TIMEOUT = 600  # seconds


def cost(server, work):
    """Returns the server's CPU time for some work, in microseconds."""
    time.sleep(0.3)  # earlier writes are committed
    before = server.cpu_seconds()
    work()
    return (server.cpu_seconds() - before) * 1e6


def call(server, method, **fields):
    with server.client() as client:
        return client.call(method, timeout=TIMEOUT, **fields)


def restart(server):
    """Returns the CPU time of a start, in microseconds."""
    server.stop()
    return server.start(TIMEOUT).cpu_seconds() * 1e6


def keys(server, load, count):
    empty, shape = server.memory(), ["--keys", count, "--value-size", 32, *MANY]
    yield "put, us", load("put", "--sequential", "--total", count, *shape)["serverMicrosecondsEach"]
    yield "get, us", load("range", "--no-preload", "--total", 20_000, *shape)["serverMicrosecondsEach"]
    yield "start, us per key", restart(server) / count
    yield "memory after a start, B per key", (server.memory() - empty) / count
    # Kubernetes reads all pages of a list at the revision of the first.
    past = call(server, "KV/Put", key=b"other")["header"]["revision"] - 1
    with server.client() as client:
        yield "page of 500 keys at a past revision, us", cost(server, lambda: [client.call("KV/Range", limit=500, revision=past, **ALL_KEYS) for _ in range(10)]) / 10
    yield "deletion of all keys, us per key", cost(server, lambda: call(server, "KV/DeleteRange", **ALL_KEYS)) / count


def revisions(server, load, count):
    def watch():
        request = encode("etcdserverpb.WatchRequest", {"create_request": {"start_revision": 1, **ALL_KEYS}})
        with server.client() as client:
            responses, received = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=TIMEOUT), 0
            while received < count:
                received += len(decode("etcdserverpb.WatchResponse", next(responses)).get("events", []))

    yield "put, us", load("put", "--keys", 1, "--total", count, *MANY)["serverMicrosecondsEach"]
    yield "watch from the first revision, us per event", cost(server, watch) / count
    yield "start, us per revision", restart(server) / count
    yield "compaction, us per revision", cost(server, lambda: call(server, "KV/Compact", revision=count, physical=True)) / count


def log_entries(server, load, count):
    server.command += ["--snapshot-count", str(10 * count)]
    restart(server)
    load("put", "--keys", 1, "--total", count, *MANY)
    revision = call(server, "KV/Range", key=b"k")["header"]["revision"]
    call(server, "KV/Compact", revision=revision, physical=True)
    yield "start, us per entry", restart(server) / count


def leases(server, load, count):
    yield "grant, us", load("lease", "--grant-only", "--total", count, *MANY)["serverMicrosecondsEach"]
    yield "list, us per lease", cost(server, lambda: call(server, "Lease/LeaseLeases")) / count
    yield "start, us per lease", restart(server) / count


def watchers(server, load, count):
    empty = server.memory()
    requests = [encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"idle/%d/" % number, "range_end": b"idle/%d0" % number}}) for number in range(count)]
    with server.client() as client:
        before = server.cpu_seconds()
        responses = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests), timeout=TIMEOUT)
        for _ in requests:
            next(responses)
        yield "creation, us", (server.cpu_seconds() - before) * 1e6 / count
        yield "memory, B per watcher", (server.memory() - empty) / count
        yield "put of another key, us", load("put", "--total", 20_000, *MANY)["serverMicrosecondsEach"]


def connections(server, load, count):
    empty = server.memory()
    with contextlib.ExitStack() as stack:
        yield "first request, us", cost(server, lambda: [stack.enter_context(server.client()).call("KV/Range", key=b"k") for _ in range(count)]) / count
        yield "memory, B per connection", (server.memory() - empty) / count
        yield "get on another connection, us", load("range", "--total", 20_000, *MANY)["serverMicrosecondsEach"]


def megabytes(server, load, count):
    def save():
        code, _, error = run(ETCDCTLS["3.5"], "--endpoints", server.endpoint, "snapshot", "save", os.path.join(server.folder, "copy"), seconds=TIMEOUT)
        assert code == 0, error

    result = load("put", "--sequential", "--keys", count * 20, "--total", count * 20, "--value-size", 50_000, "--clients", 16)
    yield "puts, us per MB", result["serverMicrosecondsEach"] * 20
    yield "hash, us per MB", cost(server, lambda: call(server, "Maintenance/HashKV")) / count
    yield "snapshot, us per MB", cost(server, save) / count
    yield "start, us per MB", restart(server) / count


# The workload of each quantity, and its smallest size.
QUANTITIES = {"keys": (keys, 10_000), "revisions of one key": (revisions, 1_000), "leases": (leases, 1_000), "idle watchers": (watchers, 1_000),
              "idle connections": (connections, 100), "MB in the database": (megabytes, 10), "entries in the log": (log_entries, 2_000)}
