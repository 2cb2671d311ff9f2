"""Runs a load on a cluster, records all calls and responses, and checks them afterwards.

Clients share a few keys and write unique values. The outcome of a call without a response is unknown, and the call is not repeated. The load
also includes a watch of all keys, watches with random parameters, leases and compactions."""
import os
import random
import threading
import time
from typing import Dict, List, Optional, Tuple

import grpc

from support.checks import check, note
from support.cluster import Cluster, Member, each
from support.historian import Historian, Watchers, stored_changes
from support.history import COMPACT, DELETE, PUT, RANGE, TXN, History, Operation, events
from support.history_file import check_history
from support.messages import decode, encode
from support.servers import wait_until
from support.watch_recorder import Recorder, violations

PREFIX, KEYS = b"h/", 12
BEHIND = 300  # revisions that a compaction keeps
WEIGHTS = {"put": 30, "compare_and_swap": 16, "pair": 6, "delete": 8, "get": 14, "list": 8, "stale": 8, "past": 3, "conditional_get": 7}


class Worker(threading.Thread):
    """A client that switches to another random member if it receives no response."""

    def __init__(self, load: "Load", number: int) -> None:
        super().__init__(daemon=True)
        self.load, self.number, self.random = load, number, random.Random(f"{load.seed}/{number}")
        self.member: Optional[Member] = None
        self.client = None
        self.operations: List[Operation] = []
        self.count, self.known = 0, {}  # type: int, Dict[bytes, tuple]

    def run(self) -> None:
        while self.load.running:
            try:
                self.step()
            except Exception as error:  # a bug in the test must not look like an idle client
                self.load.fail(f"client {self.number}: {error!r}")
                return
        self.disconnect()

    def step(self) -> None:
        if not self.member or not self.member.up() or self.random.random() < 0.005:
            self.switch_member()
        if self.member and not self.perform():
            self.switch_member()
            time.sleep(0.02)
        time.sleep(self.random.uniform(0, 2 * self.load.pause))

    def switch_member(self) -> None:
        self.disconnect()
        voters = self.load.cluster.voters()
        if voters:
            self.member = self.random.choice(voters)
            self.client = self.member.client()
        else:
            time.sleep(0.05)

    def disconnect(self) -> None:
        if self.client:
            self.client.close()
        self.client = self.member = None

    def perform(self) -> bool:
        """Performs one operation. Returns whether there was a response."""
        raise NotImplementedError

    def call(self, method: str, request: dict) -> Operation:
        """Calls the member, and records the request and the response."""
        operation = Operation(self.number, self.member.name, method, request, time.monotonic_ns())
        self.operations.append(operation)
        code, text, data = self.client.unary(operation.path, operation.encoded_request(), timeout=self.load.timeout)
        if code:
            operation.problem = f"{code} {text}"
            self.load.add_problem(text)
        else:
            operation.complete(data)
        return operation


class Caller(Worker):
    """Reads and writes the shared keys."""

    def perform(self) -> bool:
        key = PREFIX + b"%02d" % self.random.randrange(KEYS)
        kind = self.random.choices(list(WEIGHTS), WEIGHTS.values())[0]
        operation = self.call(*getattr(self, kind)(key))
        if operation.has_response:
            self.learn(operation)
        return operation.has_response or kind == "past"

    def learn(self, operation: Operation) -> None:
        self.load.head = max(self.load.head, operation.revision)
        for _, response in operation.reads():
            for kv in response.get("kvs", []):
                self.known[kv["key"]] = (kv["mod_revision"], kv["version"])
        if operation.is_write():
            self.load.acknowledged(operation.ended)
            for key, value in operation.changes(bool(operation.response.get("succeeded", True))):
                self.known[key] = (operation.revision if value is not None else 0, 0)

    # Requests

    def value(self) -> bytes:
        self.count += 1
        return b"%d/%d/" % (self.number, self.count) + b"x" * self.random.choice(self.load.sizes)

    def put(self, key: bytes) -> tuple:
        return PUT, {"key": key, "value": self.value()}

    def compare_and_swap(self, key: bytes) -> tuple:
        """Writes the key if it has not changed since this client last read it."""
        return TXN, {"compare": [{"target": 2, "key": key, "mod_revision": self.known.get(key, (0, 0))[0]}],
                     "success": [{"request_put": {"key": key, "value": self.value()}}], "failure": [{"request_range": {"key": key}}]}

    def pair(self, key: bytes) -> tuple:
        other = PREFIX + b"%02d" % ((int(key[-2:]) + 1) % KEYS)
        return TXN, {"success": [{"request_put": {"key": key, "value": self.value()}}, {"request_put": {"key": other, "value": self.value()}},
                                 {"request_range": {"key": PREFIX, "range_end": PREFIX + b"\xff"}}]}

    def delete(self, key: bytes) -> tuple:
        return DELETE, {"key": key}

    def get(self, key: bytes) -> tuple:
        return RANGE, {"key": key}

    def list(self, _: bytes) -> tuple:
        return RANGE, {"key": PREFIX, "range_end": PREFIX + b"\xff"}

    def stale(self, _: bytes) -> tuple:
        return RANGE, {"key": PREFIX, "range_end": PREFIX + b"\xff", "serializable": True}

    def past(self, key: bytes) -> tuple:
        return RANGE, {"key": key, "revision": max(1, self.load.head - self.random.randrange(100))}

    def conditional_get(self, key: bytes) -> tuple:
        return TXN, {"compare": [{"target": 0, "result": 3, "key": key, "version": 0}], "success": [{"request_range": {"key": key}}],
                     "failure": [{"request_range": {"key": PREFIX, "range_end": PREFIX + b"\xff"}}]}


class Lessee(Worker):
    """Holds leases with one key each, and renews them at random members. `held`: [lease, key, start of the last acknowledged renewal]; `granted`:
    (lease, start of the grant)."""
    TTL = 6

    def __init__(self, load: "Load", number: int) -> None:
        super().__init__(load, number)
        self.held: List[list] = []
        self.granted: List[Tuple[int, int]] = []

    def perform(self) -> bool:
        try:
            if len(self.held) < 5 or self.random.random() < 0.02:
                began = time.monotonic_ns()
                lease = self.client.call("Lease/LeaseGrant", timeout=self.load.timeout, TTL=self.TTL)["ID"]
                self.granted.append((lease, began))
                key = b"lease/%d" % lease
                if self.call(PUT, {"key": key, "lease": lease}).has_response:
                    self.held.append([lease, key, began])
            for item in self.held[-5:]:
                self.renew(item)
        except RuntimeError as error:
            self.load.add_problem(str(error))
            return False
        time.sleep(0.3)
        return True

    def renew(self, item: list) -> None:
        began = time.monotonic_ns()
        code, text, responses = self.client.stream("/etcdserverpb.Lease/LeaseKeepAlive", [encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": item[0]})], 3)
        if code and not responses:
            raise RuntimeError(f"keepalive: {code} {text}")
        if decode("etcdserverpb.LeaseKeepAliveResponse", responses[0]).get("TTL", 0) > 0:
            item[2] = began


class Compactor(Worker):
    """Compacts periodically at the revision of one of its own puts. Compacting at a deletion would lead to different hashes before and
    after etcd 3.5.16."""

    def __init__(self, load: "Load", number: int) -> None:
        super().__init__(load, number)
        self.marks: List[int] = []

    def perform(self) -> bool:
        time.sleep(1)
        if not self.call(PUT, {"key": b"mark", "value": b"%d" % len(self.operations)}).has_response:
            return False
        self.marks.append(self.operations[-1].revision)
        old = [mark for mark in self.marks if mark < self.load.historian.next - BEHIND]
        if old:
            self.marks = self.marks[len(old):]
            self.load.compact(old[-1])
            self.call(COMPACT, {"revision": old[-1]})
        return True


class Load:
    """A load that runs from `start` to `finish`, which checks the results."""

    def __init__(self, cluster: Cluster, seed: str, callers: int = 8, watchers: int = 3, lessees: int = 1, compact: bool = True,
                 pause: float = 0.005, timeout: float = 3, sizes=(0, 20, 300)) -> None:
        self.cluster, self.seed, self.pause, self.timeout, self.sizes = cluster, seed, pause, timeout, sizes
        self.running, self.head, self.compacted = True, 1, 0
        self.problems: Dict[str, int] = {}
        self.errors: List[str] = []
        self.last_write, self.gaps, self.writes = time.monotonic_ns(), [], 0  # type: int, List[tuple], int
        self.lock = threading.Lock()
        self.historian = Historian(cluster, f"{seed}/historian")
        self.callers = [Caller(self, number) for number in range(callers)]
        self.lessees = [Lessee(self, 100 + number) for number in range(lessees)]
        self.watchers = [Watchers(cluster, self.historian, f"{seed}/watchers/{number}", PREFIX) for number in range(watchers)]
        self.workers: List[Worker] = [*self.callers, *self.lessees, *([Compactor(self, 200)] if compact else [])]
        self.filled: List[Operation] = []

    def fail(self, text: str) -> None:
        self.errors.append(text)

    def acknowledged(self, at: int) -> None:
        with self.lock:
            if at - self.last_write > 500_000_000:
                self.gaps.append((self.last_write, (at - self.last_write) / 1e9))
            self.last_write, self.writes = max(at, self.last_write), self.writes + 1

    def start(self) -> "Load":
        self.last_write = time.monotonic_ns()
        for thread in [self.historian, *self.workers, *self.watchers]:
            thread.start()
        return self

    def compact(self, revision: int) -> None:
        """Records a compaction before it starts, because watches may lack the compacted revisions from then on."""
        self.compacted = revision
        for watcher in self.watchers:
            watcher.compacted = revision

    def add_problem(self, text: str) -> None:
        self.problems[text] = self.problems.get(text, 0) + 1

    def fill(self, entries: int, prefix: bytes, size: int = 0) -> None:
        """Writes a number of keys as fast as possible, in addition to the load."""
        leader, responses = self.cluster.leader(), {}  # type: Member, dict
        with leader.client() as client:
            for start in range(0, entries, 200):
                for number in range(start, min(start + 200, entries)):
                    key = prefix + b"%06d" % number
                    operation = Operation(0, leader.name, PUT, {"key": key, "value": key * 3 + b"x" * size}, time.monotonic_ns())
                    responses[operation] = client.channel.unary_unary(operation.path).future(operation.encoded_request(), timeout=30)
                    self.filled.append(operation)
                for operation, future in responses.items():
                    try:
                        operation.complete(future.result())
                    except grpc.RpcError as error:  # the outcome is unknown, for example because the leader has stopped
                        operation.problem = f"{error.code()}"
                responses = {}

    def advance(self, writes: int, seconds: float = 30) -> bool:
        """Waits for a number of additional acknowledged writes."""
        goal = self.writes + writes
        return wait_until(lambda: self.writes >= goal, seconds)

    def longest_gap(self) -> float:
        """Returns the longest time without an acknowledged write in seconds."""
        return max((seconds for _, seconds in self.gaps), default=0.5)

    @property
    def operations(self) -> List[Operation]:
        return [operation for worker in self.workers for operation in worker.operations] + self.filled

    def stop(self) -> None:
        self.running = False
        for thread in self.workers:
            thread.join(30)

    def finish(self, name: str, least: int = 500) -> int:
        """Stops the load, checks the results and returns the last revision."""
        self.stop()
        began, revision = time.monotonic(), self.cluster.settle()
        self.historian.wait(revision)
        for watcher in self.watchers:
            watcher.stop()
        self.historian.stop()
        operations = self.operations
        history = History(operations, self.historian.changes, PREFIX)
        errors = self.errors + self.historian.errors + history.check()
        check(f"{name}: all {self.writes} acknowledged writes exist, and all responses match one order of operations",
              not errors and self.writes >= least, "\n       ".join(text[:900] for text in errors[:5]) or f"fewer than {least} writes: {self.problems}")
        self.check_watches(name, errors)
        self.check_recording(name)
        self.check_leases(name)
        self.check_members(name, revision)
        unknown = sum(not operation.has_response for operation in operations)
        note(f"{name}: {len(operations)} calls, {unknown} without a response, longest time without a write {self.longest_gap():.1f} s, "
             f"{len(self.historian.recorders)} watches of all keys; checked in {time.monotonic() - began:.1f} s")
        return revision

    def check_watches(self, name: str, errors: List[str]) -> None:
        recorders = [recorder for watcher in self.watchers for recorder in watcher.finished]
        if errors:
            return  # the expected events are unknown
        history = events(self.historian.changes)
        for recorder in recorders:
            if recorder.program != "martlet":
                without_bookmarks(recorder)
                with_actual_start(recorder)
        found = [recorder.failure for recorder in recorders if recorder.failure]
        found += [f"{recorder.program}: {text}" for recorder in recorders for text in violations(recorder, history, self.compacted, 0)]
        received = sum(len(response.events) for recorder in recorders for response in recorder.responses)
        check(f"{name}: {len(recorders)} watches received {received} events according to the nine guarantees", not found and (received or not self.watchers),
              "\n       ".join(text[:600] for text in found[:4]) or "no events were received")

    def check_recording(self, name: str) -> None:
        """Checks the recorded history with another checker, which does not know the order of operations."""
        recorders = [*self.historian.recorders, *(recorder for watcher in self.watchers for recorder in watcher.finished)]
        leases = [granted for lessee in self.lessees for granted in lessee.granted]
        is_consistent, output = check_history(os.path.join(self.cluster.folder, "history.jsonl"), self.operations, recorders, leases)
        check(f"{name}: martlet-sim check-history finds no errors", is_consistent, output[-1500:])

    def check_leases(self, name: str) -> None:
        """Checks that no lease expired before its last acknowledged renewal ended."""
        if not self.lessees:
            return
        ended = {key: self.historian.watched.seen_at[revision] for revision, changes in self.historian.changes.items()
                 for key, value in changes if value is None and key.startswith(b"lease/")}
        held = [item for lessee in self.lessees for item in lessee.held]
        early = [f"lease {lease:x} expired {(ended[key] - renewed) / 1e9:.2f} s after the start of a renewal for {Lessee.TTL} s" for lease, key, renewed in held
                 if key in ended and ended[key] - renewed < Lessee.TTL * 1e9]
        check(f"{name}: none of {len(held)} leases expired too early ({len(ended)} expired)", not early and held, "; ".join(early[:3]) or "there were no leases")

    def check_members(self, name: str, revision: int) -> None:
        """Checks that all members have the same keys and the same history."""
        problem = self.cluster.inconsistency()
        if not check(f"{name}: all members have the same hash", not problem, problem):
            return  # `inconsistency` has stopped the members
        errors = []
        for member, client in each(self.cluster.voters()):
            compacted = client.call("Maintenance/HashKV", revision=revision).get("compact_revision", 0)
            stored = stored_changes(member, revision, max(compacted, 1) + 1)
            expected = {at: sorted(changes, key=str) for at, changes in self.historian.changes.items() if compacted < at <= revision}
            got = {at: sorted(changes, key=str) for at, changes in stored.items() if at <= revision}
            if got != expected:
                at = min((at for at in expected.keys() | got.keys() if expected.get(at) != got.get(at)), default=0)
                errors.append(f"{member.name} ({member.program}) has {got.get(at)} at revision {at} instead of {expected.get(at)}")
        check(f"{name}: the stored history of each member equals the watched one", not errors, "; ".join(text[:600] for text in errors))


def without_bookmarks(recorder: Recorder) -> None:
    """Removes progress notifications, which etcd before 3.5.8 can send too early (etcd issue 15220)."""
    recorder.responses = [response for response in recorder.responses if not response.progress]
    recorder.seen = max((event.revision for response in recorder.responses for event in response.events), default=0)


def with_actual_start(recorder: Recorder) -> None:
    """Sets the start of a watch that began before the revision in the header of its creation. etcd reads this revision only after it has registered
    the watch, so a concurrent write can be in both the header and the first event (v3.6 `server/etcdserver/api/v3rpc/watch.go`, `recvLoop`)."""
    first = next((response.events[0].revision for response in recorder.responses if response.events), None)
    if not recorder.interest.start and first is not None and first <= recorder.created:
        recorder.interest = recorder.interest._replace(start=first)
