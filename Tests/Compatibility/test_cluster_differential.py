"""Sends the same requests about members, leases and leadership to three members of each real etcd release and to three Martlet members: to the leader, to followers and to
a learner, with all members running, with one stopped and with two stopped. Every field of every response must be equal.

CHAPTERS="members leases" runs only these chapters. IDs and addresses are compared by the names of their members."""
import concurrent.futures
import os
import re
import time
from typing import Callable, Dict, List, Sequence, Tuple

import pytest

from clusters import joining, peer_port
from support.checks import check, note
from support.cluster import Cluster, Member, Settings
from support.messages import SCHEMA, comparable, decode, encode, same_text
from support.servers import RELEASES, flags_like, wait_until
from traffic.comparison import Allowed, walk
from traffic.runner import MEMBER_CHANGES, finish_member_change

HERE = os.path.dirname(os.path.abspath(__file__))
BAD, UNUSED = b"http://127.0.0.1", b"http://127.0.0.1:1"
HASLEADER = (("hasleader", "true"),)
Response = Tuple[int, str, object]


class RecordedCluster:
    """A cluster, its responses by case, and names for values that differ between clusters."""

    def __init__(self, program: str, flags: Sequence[str]) -> None:
        self.cluster, self.responses = Cluster([program] * 3, Settings(flags=flags)), {}  # type: Cluster, Dict[str, Response]
        self.names: Dict[object, str] = {}
        self.number = self.removed = 0  # the IDs of the cluster and of a removed member

    def start(self) -> "RecordedCluster":
        self.cluster.start()
        for member in self.cluster.members:
            self.add_names(member.name, member.id, member)
        self.cluster.move_leader(self.cluster.members[0])
        self.number = self.cluster.members[0].status()["header"]["cluster_id"]
        return self

    def add_names(self, name: str, number: int, member: Member) -> None:
        self.names[number] = f"<{name}>"
        self.names[member.peer_url.encode()] = f"<peer URL of {name}>"
        self.names[b"http://" + member.endpoint.encode()] = f"<client URL of {name}>"

    def finish_member_change(self) -> None:
        with self.cluster.members[0].client() as client:
            finish_member_change(client)

    def call(self, case: str, member: Member, method: str, metadata=(), timeout: float = 12, **fields) -> dict:
        """Calls a member and records the response. Returns it, or an empty message after an error."""
        path = "/etcdserverpb." + method
        request, response, streams, _ = SCHEMA.methods[path]
        if method in MEMBER_CHANGES and not case.startswith("alone: "):
            self.finish_member_change()
        with member.client() as client:
            if streams:
                code, text, responses = client.stream(path, [encode(request, fields)], timeout)
                data = responses[0] if responses else b""
                code, text = (0, "") if responses else (code, text)
            else:
                code, text, data = client.unary(path, encode(request, fields), timeout, metadata)
        if case in self.responses:
            raise ValueError(f"two cases have the name {case}")
        self.responses[case] = (code, text, self.named(comparable(response, decode(response, data))) if not code else None)
        return decode(response, data) if not code else {}

    def named_text(self, text: str) -> str:
        """Replaces IDs and addresses in a text by names."""
        for value, name in [(self.number, "<cluster>"), *self.names.items()]:
            for form in [f"{value:x}", str(value)] if isinstance(value, int) else [value.decode()]:
                text = text.replace(form, name)
        return re.sub(r'"Now":"[^"]*"', '"Now":"<now>"', text)

    def named(self, value: object) -> object:
        if isinstance(value, dict):
            return {key: self.named(item) for key, item in value.items()}
        if isinstance(value, list):
            named = [self.named(item) for item in value]
            return sorted(named, key=str) if named and isinstance(named[0], dict) and "peerURLs" in named[0] else named
        return self.names.get(value, value) if isinstance(value, (int, bytes)) and not isinstance(value, bool) else value


def members(it: RecordedCluster) -> None:
    """Membership requests that must fail, and lists of members."""
    leader, follower, other = it.cluster.members
    for where, member in (("leader", leader), ("follower", follower)):
        it.call(f"members, at the {where}", member, "Cluster/MemberList", linearizable=True)
        it.call(f"members, serializable, at the {where}", member, "Cluster/MemberList")
        it.call(f"status, at the {where}", member, "Maintenance/Status")
        it.call(f"add, no URL, at the {where}", member, "Cluster/MemberAdd")
        it.call(f"add, a URL without a port, at the {where}", member, "Cluster/MemberAdd", peerURLs=[BAD])
        it.call(f"add, no URL at all, at the {where}", member, "Cluster/MemberAdd", peerURLs=[b"zz"])
        it.call(f"add, an existing URL, at the {where}", member, "Cluster/MemberAdd", peerURLs=[other.peer_url])
        it.call(f"add, one existing and one unknown URL, at the {where}", member, "Cluster/MemberAdd", peerURLs=[UNUSED, other.peer_url])
        it.call(f"add a learner, an existing URL, at the {where}", member, "Cluster/MemberAdd", peerURLs=[other.peer_url], isLearner=True)
        it.call(f"remove, unknown, at the {where}", member, "Cluster/MemberRemove", ID=77)
        it.call(f"remove, zero, at the {where}", member, "Cluster/MemberRemove")
        it.call(f"update, unknown, at the {where}", member, "Cluster/MemberUpdate", ID=77, peerURLs=[UNUSED])
        it.call(f"update, the URL of another member, at the {where}", member, "Cluster/MemberUpdate", ID=follower.id, peerURLs=[other.peer_url])
        it.call(f"update, no URL, at the {where}", member, "Cluster/MemberUpdate", ID=77)
        it.call(f"promote, unknown, at the {where}", member, "Cluster/MemberPromote", ID=77)
        it.call(f"promote, a voter, at the {where}", member, "Cluster/MemberPromote", ID=other.id)


def learner(it: RecordedCluster) -> None:
    leader, follower, _ = it.cluster.members
    added = it.call("add a learner, at the follower", follower, "Cluster/MemberAdd", peerURLs=[UNUSED], isLearner=True)
    number = added.get("member", {}).get("ID", 0)
    it.names[number] = "<learner>"
    time.sleep(1.2)  # a member ID depends on the URL and the current second
    for where, member in (("leader", leader), ("follower", follower)):
        it.call(f"promote, a learner that never ran, at the {where}", member, "Cluster/MemberPromote", ID=number)
        it.call(f"add a second learner, at the {where}", member, "Cluster/MemberAdd", peerURLs=[b"http://127.0.0.1:2"], isLearner=True)
        it.call(f"add a voter, a learner's URL, at the {where}", member, "Cluster/MemberAdd", peerURLs=[UNUSED])
        it.call(f"move leadership to a learner, at the {where}", member, "Maintenance/MoveLeader", targetID=number)
        it.call(f"members, with a learner, at the {where}", member, "Cluster/MemberList", linearizable=True)
    it.removed = number
    it.call("update a learner, at the leader", leader, "Cluster/MemberUpdate", ID=number, peerURLs=[b"http://127.0.0.1:3"])
    it.call("remove a learner, at the follower", follower, "Cluster/MemberRemove", ID=number)
    it.call("remove a learner again, at the leader", leader, "Cluster/MemberRemove", ID=number)
    it.call("promote a removed learner, at the leader", leader, "Cluster/MemberPromote", ID=number)
    it.call("update a removed learner, at the follower", follower, "Cluster/MemberUpdate", ID=number, peerURLs=[UNUSED])


def a_running_learner(it: RecordedCluster) -> None:
    """Calls each service of a learner."""
    member = it.cluster.add(it.cluster.members[0].program, learner=True)
    it.add_names("learner", member.id, member)
    for method, fields in LEARNERS.items():
        it.call(f"learner: {method}", member, method, **fields)
    it.call("learner: KV/Range, serializable", member, "KV/Range", key=b"k", serializable=True)
    it.call("status, of a learner", member, "Maintenance/Status")
    it.cluster.remove(member)


LEARNERS: Dict[str, dict] = {
    "KV/Range": {"key": b"k"}, "KV/Put": {"key": b"k"}, "KV/DeleteRange": {"key": b"k"}, "KV/Txn": {}, "KV/Compact": {"revision": 1},
    "Lease/LeaseGrant": {"TTL": 5}, "Lease/LeaseRevoke": {"ID": 1}, "Lease/LeaseTimeToLive": {"ID": 1}, "Lease/LeaseLeases": {},
    "Lease/LeaseKeepAlive": {"ID": 1}, "Watch/Watch": {"create_request": {"key": b"k"}}, "Cluster/MemberList": {}, "Cluster/MemberAdd": {"peerURLs": [UNUSED]},
    "Cluster/MemberRemove": {"ID": 1}, "Cluster/MemberUpdate": {"ID": 1}, "Cluster/MemberPromote": {"ID": 1}, "Maintenance/Alarm": {},
    "Maintenance/HashKV": {}, "Maintenance/Hash": {}, "Maintenance/Defragment": {}, "Maintenance/MoveLeader": {"targetID": 1},
    "Auth/AuthStatus": {}}


def leases(it: RecordedCluster) -> None:
    leader, follower, _ = it.cluster.members
    it.call("grant, at the follower", follower, "Lease/LeaseGrant", ID=5, TTL=100)
    it.call("put with a lease, at the leader", leader, "KV/Put", key=b"leased", lease=5)
    for where, member in (("leader", leader), ("follower", follower)):
        it.call(f"grant, an existing ID, at the {where}", member, "Lease/LeaseGrant", ID=5, TTL=100)
        it.call(f"grant, too long, at the {where}", member, "Lease/LeaseGrant", TTL=9_000_000_001)
        it.call(f"grant, shortest, at the {where}", member, "Lease/LeaseGrant", ID=6 if member is leader else 7, TTL=1)
        it.call(f"keepalive, at the {where}", member, "Lease/LeaseKeepAlive", ID=5)
        it.call(f"keepalive, unknown, at the {where}", member, "Lease/LeaseKeepAlive", ID=55)
        it.call(f"keepalive, zero, at the {where}", member, "Lease/LeaseKeepAlive")
        it.call(f"time to live, at the {where}", member, "Lease/LeaseTimeToLive", ID=5)
        it.call(f"time to live with keys, at the {where}", member, "Lease/LeaseTimeToLive", ID=5, keys=True)
        it.call(f"time to live, unknown, at the {where}", member, "Lease/LeaseTimeToLive", ID=55, keys=True)
        it.call(f"revoke, unknown, at the {where}", member, "Lease/LeaseRevoke", ID=55)
    it.call("revoke, at the follower", follower, "Lease/LeaseRevoke", ID=5)
    it.call("keepalive, revoked, at the follower", follower, "Lease/LeaseKeepAlive", ID=5)
    it.call("time to live, revoked, at the follower", follower, "Lease/LeaseTimeToLive", ID=5)


def leadership(it: RecordedCluster) -> None:
    leader, follower, other = it.cluster.members
    for where, member in (("leader", leader), ("follower", follower)):
        it.call(f"move leadership, unknown, at the {where}", member, "Maintenance/MoveLeader", targetID=77)
        it.call(f"move leadership, zero, at the {where}", member, "Maintenance/MoveLeader")
    it.call("move leadership, to itself, at the leader", leader, "Maintenance/MoveLeader", targetID=leader.id)
    it.call("move leadership, to another, at a follower", follower, "Maintenance/MoveLeader", targetID=other.id)
    it.call("move leadership, at the leader", leader, "Maintenance/MoveLeader", targetID=follower.id)
    it.call("move leadership, at the former leader", leader, "Maintenance/MoveLeader", targetID=other.id)
    it.call("move leadership, back", follower, "Maintenance/MoveLeader", targetID=leader.id)
    it.cluster.move_leader(leader)
    it.call("a call with hasleader", follower, "KV/Put", HASLEADER, key=b"k")


def peers(it: RecordedCluster) -> None:
    """Requests to the peer port."""
    leader, follower, other = it.cluster.members
    for where, member in (("leader", leader), ("follower", follower)):
        for request in peer_port.requests(it.number, member.id, other.id, it.removed):
            if "promote" in request[0]:
                it.finish_member_change()
            it.responses[f"peer port of the {where}: {request[0]}"] = (0, "", peer_port.call(member, request, it.named_text))


def joiners(it: RecordedCluster) -> None:
    """Members with an incorrect configuration, which cannot join."""
    for case, found in joining.outcomes(it.cluster).items():
        it.responses[f"joining: {case}"] = (0, "", {**found, "reason": it.named_text(found["reason"])})


def one_stopped(it: RecordedCluster) -> None:
    leader, follower, stopped = it.cluster.members
    stopped.stop()
    time.sleep(1)
    for where, member in (("leader", leader), ("follower", follower)):
        it.call(f"one stopped: add a voter, at the {where}", member, "Cluster/MemberAdd", peerURLs=[UNUSED])
        it.call(f"one stopped: add a learner, at the {where}", member, "Cluster/MemberAdd", peerURLs=[UNUSED], isLearner=True)
        it.call(f"one stopped: members, at the {where}", member, "Cluster/MemberList", linearizable=True)
    it.call("one stopped: remove the other running member, at the leader", leader, "Cluster/MemberRemove", ID=follower.id)
    it.call("one stopped: a put", follower, "KV/Put", key=b"k")
    stopped.start()


ALONE: List[Tuple[str, str, dict]] = [
    ("a put", "KV/Put", {"key": b"k"}), ("a put with hasleader", "KV/Put", {"key": b"k"}), ("a range", "KV/Range", {"key": b"k"}),
    ("a serializable range", "KV/Range", {"key": b"k", "serializable": True}), ("a transaction", "KV/Txn", {"success": [{"request_put": {"key": b"k"}}]}),
    ("a transaction that reads", "KV/Txn", {"success": [{"request_range": {"key": b"k"}}]}), ("a deletion", "KV/DeleteRange", {"key": b"k"}),
    ("a compaction", "KV/Compact", {"revision": 1}), ("a grant", "Lease/LeaseGrant", {"TTL": 60}), ("a revocation", "Lease/LeaseRevoke", {"ID": 1}),
    ("a time to live", "Lease/LeaseTimeToLive", {"ID": 8}), ("leases", "Lease/LeaseLeases", {}), ("a keepalive", "Lease/LeaseKeepAlive", {"ID": 8}),
    ("members", "Cluster/MemberList", {"linearizable": True}), ("members, serializable", "Cluster/MemberList", {}),
    ("add a voter", "Cluster/MemberAdd", {"peerURLs": [UNUSED]}), ("add a learner", "Cluster/MemberAdd", {"peerURLs": [UNUSED], "isLearner": True}),
    ("update", "Cluster/MemberUpdate", {"ID": 77, "peerURLs": [UNUSED]}), ("promote", "Cluster/MemberPromote", {"ID": 77}),
    ("remove", "Cluster/MemberRemove", {"ID": 77}), ("alarms", "Maintenance/Alarm", {}), ("raise an alarm", "Maintenance/Alarm", {"action": 1, "alarm": 1}),
    ("a hash", "Maintenance/HashKV", {}), ("move leadership", "Maintenance/MoveLeader", {"targetID": 77}),
    ("auth status", "Auth/AuthStatus", {})]


def two_stopped(it: RecordedCluster) -> None:
    """Calls a former leader that has no quorum. All calls run at the same time, because most of them end with a timeout of the server."""
    alone, *stopped = it.cluster.members
    it.call("a lease for the member without a quorum", alone, "Lease/LeaseGrant", ID=8, TTL=600)
    for member in stopped:
        member.stop()
    wait_until(lambda: not alone.status().get("leader"), 10, 0.1)
    it.call("status, without a quorum", alone, "Maintenance/Status")
    with concurrent.futures.ThreadPoolExecutor(len(ALONE)) as pool:
        for future in [pool.submit(it.call, f"alone: {name}", alone, method, HASLEADER if "hasleader" in name else (), 20, **fields)
                       for name, method, fields in ALONE]:
            future.result()


ONLY = os.environ.get("CHAPTERS", "").split()  # names of the chapters to run; all if empty
CHAPTERS: List[Callable] = [members, leases, leadership, learner, a_running_learner, peers, joiners, one_stopped, two_stopped]


def run(program: str, flags: Sequence[str] = ()) -> Dict[str, Response]:
    recorded = RecordedCluster(program, flags)
    try:
        recorded.start()
        time.sleep(5.5)  # membership changes are rejected until all members have been connected for 5 s
        for chapter in CHAPTERS:
            if not ONLY or chapter.__name__ in ONLY:
                chapter(recorded)
            note(f"{program}: {chapter.__name__}")
    except RuntimeError as error:
        check(f"{program}: all requests were sent", False, str(error)[:1500])
    finally:
        recorded.cluster.close()
    return recorded.responses


@pytest.mark.parametrize("release", RELEASES)
def test_responses_of_a_cluster(release: str) -> None:
    began, allowed = time.time(), Allowed(os.path.join(HERE, "clusters", "differences.txt"), release)
    other = os.environ.get("CLUSTER", "martlet")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        theirs, ours = (future.result() for future in [pool.submit(run, release), pool.submit(run, other, flags_like(release))])
    errors = 0
    for case, (code, text, message) in theirs.items():
        response = ours.get(case, (-1, "not called", None))
        if code != response[0] or not same_text(text, response[1]):
            found = [("status", f"{code} {text}".strip(), f"{response[0]} {response[1]}".strip())]
        else:
            found = list(walk(message, response[2], "", 3))
        found = [it for it in found if not allowed.allows(case, it)]
        errors += bool(found)
        for where, a, b in found:
            check(f"{case}: {where}", False, f"etcd {release} has {a}, {other} {b}")
    check(f"all {len(theirs)} responses of the clusters are equal, except for {sum(allowed.used.values())} listed differences", not errors, f"{errors} differ")
    if other == "martlet" and not ONLY:
        allowed.check_all_used()
    rejected = sum(code != 0 for code, _, _ in theirs.values())
    note(f"{rejected} responses are errors; {time.time() - began:.0f} s")
