"""Tests the tools of the cluster tests: they must detect incorrect histories and a store that differs from its log, and accept three real etcd 3.5.1."""
import os

from support.checks import check
from support.cluster import Cluster
from support.history import DELETE, PUT, RANGE, TXN, History, Operation, events
from support.history_file import check_history
from support.load import Load, with_actual_start
from support.replay import find_inconsistent_members
from support.servers import ETCD, Server
from support.watch_recorder import Interest, Recorder, Response, violations

SEED = os.environ.get("SEED", "1")
PREFIX = b"h/"


def kv(key: bytes, value: bytes, create: int, revision: int, version: int) -> dict:
    return {"key": key, "value": value, "create_revision": create, "mod_revision": revision, "version": version}


class SmallHistory:
    """A correct history of two clients, which the tests modify."""

    def __init__(self) -> None:
        self.operations = [
            self.call(1, PUT, {"key": b"h/a", "value": b"1"}, 10, 20, {"header": {"revision": 2}}),
            self.call(2, RANGE, {"key": b"h/a"}, 15, 30, {"header": {"revision": 2}, "kvs": [kv(b"h/a", b"1", 2, 2, 1)], "count": 1}),
            self.call(1, TXN, {"compare": [{"target": 2, "key": b"h/a", "mod_revision": 2}], "success": [{"request_put": {"key": b"h/a", "value": b"2"}}],
                               "failure": [{"request_range": {"key": b"h/a"}}]}, 35, 40,
                      {"header": {"revision": 3}, "succeeded": True, "responses": [{"response_put": {}}]}),
            self.call(2, PUT, {"key": b"h/b", "value": b"3"}, 41, 0, None),
            self.call(1, DELETE, {"key": b"h/a"}, 50, 60, {"header": {"revision": 5}, "deleted": 1}),
            self.call(1, RANGE, {"key": b"h/", "range_end": b"h0"}, 61, 70, {"header": {"revision": 5}, "kvs": [kv(b"h/b", b"3", 4, 4, 1)], "count": 1}),
            self.call(2, RANGE, {"key": b"h/a", "serializable": True}, 61, 70, {"header": {"revision": 3}, "kvs": [kv(b"h/a", b"2", 2, 3, 2)], "count": 1})]
        self.changes = {2: [(b"h/a", b"1")], 3: [(b"h/a", b"2")], 4: [(b"h/b", b"3")], 5: [(b"h/a", None)]}

    @staticmethod
    def call(client: int, method: str, request: dict, began: int, ended: int, response) -> Operation:
        operation = Operation(client, "m", method, request, began)
        operation.ended, operation.response = ended, response
        return operation

    def problems(self) -> list:
        return History(self.operations, self.changes, PREFIX).check()


def test_incorrect_histories() -> None:
    def lost(it: SmallHistory) -> None:
        it.changes[5] = [(b"h/a", b"2")]

    def lost_revision(it: SmallHistory) -> None:
        del it.changes[5]

    def stale(it: SmallHistory) -> None:
        it.operations[5].response.update({"header": {"revision": 3}, "kvs": [kv(b"h/a", b"2", 2, 3, 2)]})

    def wrong_value(it: SmallHistory) -> None:
        it.operations[1].response["kvs"][0]["value"] = b"x"

    def missing(it: SmallHistory) -> None:
        it.operations[5].response["kvs"] = []

    def twice(it: SmallHistory) -> None:
        it.changes[6] = [(b"h/b", b"3")]

    def from_nowhere(it: SmallHistory) -> None:
        it.changes[6] = [(b"h/c", b"?")]

    def unfulfilled(it: SmallHistory) -> None:
        it.operations[2].request["compare"][0]["mod_revision"] = 1

    def late(it: SmallHistory) -> None:
        it.operations[3].began = 65  # after the end of the deletion, which follows it in the order

    def backward(it: SmallHistory) -> None:
        it.operations[0].began, it.operations[0].ended = 45, 46

    def same_revision(it: SmallHistory) -> None:
        it.operations.append(it.call(3, PUT, {"key": b"h/a", "value": b"1"}, 10, 20, {"header": {"revision": 2}}))

    problems = SmallHistory().problems()
    check("a correct history is accepted", not problems, problems)
    for change in (lost, lost_revision, stale, wrong_value, missing, twice, from_nowhere, unfulfilled, late, backward, same_revision):
        history = SmallHistory()
        change(history)
        check(f"an incorrect history is rejected: {change.__name__.replace('_', ' ')}", history.problems())


def test_incorrect_watches() -> None:
    """Events that a watch of the small history must not receive."""
    expected = events(SmallHistory().changes)

    def found(*batches) -> list:
        recorder = Recorder.__new__(Recorder)
        recorder.interest, recorder.compacted, recorder.created = Interest(b"h/", b"h0", 2, True, (), False), 0, 1
        recorder.responses = [Response(batch[-1].revision if batch else 9, list(batch), not batch, False) for batch in batches]
        recorder.seen = max((event.revision for batch in batches for event in batch), default=0)
        return violations(recorder, expected, 0, 5)

    check("a correct watch is accepted", not found(expected[:2], expected[2:]), found(expected[:2], expected[2:]))
    incorrect = {"gap": (expected[:1], expected[2:]), "repetition": (expected, expected[3:]), "out of order": (expected[2:], expected[:2]), "incomplete": (expected[:3],),
                 "late start": (expected[1:],), "after a progress notification": (expected[:1], [], expected[1:]), "another value": (expected[:3], [expected[3]._replace(is_put=True)]),
                 "another previous value": (expected[:1], [expected[1]._replace(previous=(1, b""))], expected[2:]), "another version": ([expected[0]._replace(version=5)], expected[1:])}
    for name, batches in incorrect.items():
        check(f"an incorrect watch is rejected: {name}", found(*batches))


def test_early_start_of_etcd() -> None:
    """A watch of etcd without a start revision may begin at the revision of its creation. It may not begin later than the next one, or have a gap."""
    expected = events(SmallHistory().changes)

    def found(received: list, is_etcd: bool) -> list:
        recorder = Recorder.__new__(Recorder)
        recorder.interest, recorder.compacted, recorder.created, recorder.seen = Interest(b"h/", b"h0", 0, True, (), False), 0, 3, 5
        recorder.responses = [Response(5, received, False, False)]
        if is_etcd:
            with_actual_start(recorder)
        return violations(recorder, expected, 0, 5)

    check("an early start is accepted from etcd", not found(expected[1:], True), found(expected[1:], True))
    check("an early start is rejected from Martlet", found(expected[1:], False))
    check("a late start is rejected", found(expected[3:], True))
    check("a gap after an early start is rejected", found(expected[:1] + expected[2:], True))


def test_incorrect_store() -> None:
    """Checks that the replayed log equals the store of a real etcd, and that a modified store is detected."""
    with Server(binary=ETCD) as server:
        with server.client() as client:
            lease = client.call("Lease/LeaseGrant", TTL=100)["ID"]
            for number in range(60):
                key = b"k%d" % (number % 7)
                client.call("KV/Put", key=key, value=b"v%d" % number, lease=lease if number % 5 == 0 else 0)
                client.call("KV/Txn", compare=[{"target": 0, "result": 1, "key": key, "version": 3}],
                           success=[{"request_put": {"key": b"t", "value": key}}, {"request_delete_range": {"key": b"k1", "range_end": b"k3"}}],
                           failure=[{"request_put": {"key": key, "ignore_value": True}}])
            client.call("KV/Compact", revision=40, physical=True)
            client.call("Lease/LeaseRevoke", ID=lease)
            client.call("KV/Put", key=b"last", value=b"a value to be found")
        server.stop()
        found = find_inconsistent_members({"m1": server.data})
        check("the replayed log equals the store of a real etcd", not found, found)
        path = server.path("snap", "db")
        with open(path, "r+b") as file:
            data = file.read().replace(b"a value to be found", b"a value to be lost!")
            file.seek(0)
            file.write(data)
        found = find_inconsistent_members({"m1": server.data})
        check("a modified store is detected", len(found) == 1 and "a value to be lost!" in found[0], found)


def test_real_cluster() -> None:
    with Cluster(["etcd"] * 3) as cluster:
        load = Load(cluster, f"{SEED}/harness").start()
        load.advance(300)
        for member in (cluster.leader(), cluster.followers()[0]):
            member.stop()
            load.advance(100)
            member.start()
        cluster.move_leader(cluster.followers()[0])
        load.advance(100)
        load.finish("three real etcd 3.5.1", 400)
        without = [operation for operation in load.operations if operation is not next(it for it in load.operations if it.has_response and it.is_write())]
        is_consistent, output = check_history(os.path.join(cluster.folder, "incorrect.jsonl"), without, load.historian.recorders, [])
        check("three real etcd 3.5.1: martlet-sim check-history detects a missing write", not is_consistent and output, output)
        for member in cluster.members:
            member.stop()
        found = find_inconsistent_members({member.name: member.data for member in cluster.members})
        check("three real etcd 3.5.1: every store matches its log", not found, found)
