"""Adds, removes and replaces members under a recorded load, moves the leadership, sends requests to followers and learners, and turns a single remaining
member into a new cluster."""
import os
import threading
import time
from typing import Iterator

import grpc
import pytest

from support.checks import check
from support.cluster import Cluster, Member, Settings, each, kinds
from support.load import Load
from support.messages import decode, encode
from support.servers import ETCDCTLS, run, wait_until

SEED, ROUNDS = os.environ.get("SEED", "1"), int(os.environ.get("ROUNDS", "1"))
LEARNER = "rpc not supported for learner"
TTL = 10


@pytest.fixture(scope="module", autouse=True, params=range(ROUNDS))
def number(request) -> int:
    """Repeats all tests of this file."""
    return request.param


@pytest.fixture(scope="module")
def cluster(number: int) -> Iterator[Cluster]:  # pylint: disable=redefined-outer-name,unused-argument
    with Cluster(kinds(3)) as three:
        yield three


def test_replaced_members() -> None:
    """Replaces all three members of a cluster: by a promoted learner, after a kill, and while leading."""
    program = kinds(1)[0]
    with Cluster(kinds(3), Settings(snapshot_count=500, catchup=200)) as cluster:
        time.sleep(5)  # membership changes are rejected until all members have been connected for 5 s
        load = Load(cluster, f"{SEED}/members").start()
        load.advance(300)
        added = cluster.add(program, learner=True)
        load.advance(200)
        cluster.promote(added)
        old = cluster.followers()
        old = [member for member in old if member is not added]
        cluster.remove(old[0])
        check("a removed member stops by itself", stops(old[0]), old[0].log_tail(500))
        load.advance(200)
        old[1].end()
        load.advance(100)
        cluster.remove(old[1])
        old[1].wipe()
        time.sleep(1)
        cluster.add(program)
        check("a killed member is replaced by a new one", load.advance(200), load.problems)
        leader = cluster.leader()
        time.sleep(5)
        cluster.remove(leader)
        check("a removed leader stops by itself", stops(leader), leader.log_tail(500))
        cluster.add(program)
        check("a removed leader is replaced", load.advance(200), load.problems)
        load.finish("replaced members")
        listed = sorted(member["ID"] for member in cluster.call("Cluster/MemberList")["members"])
        check("the member list contains exactly the current members", listed == sorted(member.id for member in cluster.members), listed)


def test_single_member_left() -> None:
    """Loses two of three members. The remaining one becomes a cluster with the same data, and gets new members."""
    with Cluster(kinds(3)) as cluster:
        for number in range(200):
            cluster.call("KV/Put", key=b"kept/%03d" % number, value=b"%d" % number)
        lease = cluster.call("Lease/LeaseGrant", TTL=1000)["ID"]
        cluster.settle()
        left, *lost = cluster.members
        left.stop()  # not killed, because the flag discards entries whose commit index is not stored yet
        for member in lost:
            member.end()
            cluster.members.remove(member)
        left.extra = ["--force-new-cluster"]
        left.launch()
        left.wait()
        with left.client() as client:
            listed = client.call("Cluster/MemberList")["members"]
            check("force-new-cluster: the member list contains only this member", [member["ID"] for member in listed] == [left.id], listed)
            kvs = client.call("KV/Range", key=b"kept/", range_end=b"kept0")["kvs"]
            check("force-new-cluster: all keys exist", [kv["value"] for kv in kvs] == [b"%d" % number for number in range(200)], len(kvs))
            left_over = client.call("Lease/LeaseTimeToLive", ID=lease)
            check("force-new-cluster: the lease exists", left_over.get("grantedTTL") == 1000, left_over)
        left.end()
        left.extra = []
        left.launch()
        left.wait()
        for _ in range(2):
            cluster.add(kinds(1)[0])
        cluster.call("KV/Put", key=b"kept/again")
        problem = cluster.inconsistency()
        check("force-new-cluster: two new members join and have the same data", not problem and len(cluster.members) == 3, problem)


def stops(member: Member, seconds: float = 15) -> bool:
    return wait_until(lambda: member.process.poll() is not None, seconds)


def test_leadership_transfer(cluster: Cluster) -> None:
    load = Load(cluster, f"{SEED}/moves", callers=4, watchers=1).start()
    stuck = []
    for member in list(cluster.members) * 2:
        load.advance(30)
        cluster.move_leader(member)
        if not load.advance(30):
            stuck.append(member.name)
    check("writes continue while the leadership moves to each member in turn", not stuck, f"not with {stuck}: {load.problems}")
    leader, follower = cluster.leader(), cluster.followers()[0]
    endpoints = ",".join(member.endpoint for member in cluster.members)
    code, out, problem = run(ETCDCTLS["3.5"], "--endpoints", endpoints, "move-leader", f"{follower.id:x}")
    check("etcdctl move-leader", code == 0 and f"transferred from {leader.id:x} to {follower.id:x}" in out and cluster.leader() is follower, out + problem)
    leader = cluster.leader()
    leader.stop()
    check("writes continue when the leader is stopped", load.advance(30) and load.longest_gap() < 3, f"{load.longest_gap():.1f} s, {load.problems}")
    leader.start()
    load.finish("leadership transfer", 200)


def test_transfers_need_no_election_timeout() -> None:
    """The election timeout is long, so that an ordinary election cannot replace a transfer."""
    election_seconds = 5
    with Cluster(kinds(3), Settings(election=election_seconds * 1000)) as cluster:
        first = cluster.leader()
        for target in [*cluster.followers(), first]:
            cluster.settle()
            with cluster.leader().client() as client:
                error = client.rejection("Maintenance/MoveLeader", targetID=target.id)
            check("one call of MoveLeader transfers the leadership", not error and cluster.leader() is target, f"to {target.name}: {error}")
        cluster.settle()
        leader, followers, began = cluster.leader(), cluster.followers(), time.monotonic()
        leader.process.terminate()
        cluster.leader(among=followers)
        seconds = time.monotonic() - began
        check("a stopped leader transfers the leadership", seconds < election_seconds - 1, f"a new leader after {seconds:.1f} s")


def test_leases_at_followers(cluster: Cluster) -> None:
    errors = []
    for member, client in each(cluster.members):
        lease = client.call("Lease/LeaseGrant", TTL=TTL)["ID"]
        client.call("KV/Put", key=b"l/%d" % lease, lease=lease)
        time.sleep(1.5)
        for other, its in each(cluster.members):
            left = its.call("Lease/LeaseTimeToLive", ID=lease, keys=True)
            if left.get("keys") != [b"l/%d" % lease] or left.get("grantedTTL") != TTL or not 0 < left.get("TTL", 0) < TTL:
                errors.append(f"granted at {member.name}, read at {other.name}: {left}")
        code, text, responses = client.stream("/etcdserverpb.Lease/LeaseKeepAlive", [encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": lease})])
        renewed = decode("etcdserverpb.LeaseKeepAliveResponse", responses[0]) if responses else {}
        left = client.call("Lease/LeaseTimeToLive", ID=lease)
        if renewed.get("TTL") != TTL or left.get("TTL", 0) < TTL - 1:
            errors.append(f"renewed at {member.name}: {code} {text} {renewed}, then {left}")
        client.call("Lease/LeaseRevoke", ID=lease)
        for other, its in each(cluster.members):
            revoked = its.call("Lease/LeaseTimeToLive", ID=lease)
            if revoked.get("TTL") != -1 or its.call("KV/Range", key=b"l/%d" % lease).get("kvs"):
                errors.append(f"revoked at {member.name}, read at {other.name}: {revoked}")
    check("leases can be granted, read, renewed and revoked at each member", not errors, "; ".join(errors[:4]))


def test_reads_at_followers(cluster: Cluster) -> None:
    """Reads at each member the value that another member has just acknowledged."""
    errors, clients = [], [client for client in (member.client() for member in cluster.members)]
    for number in range(300):
        writer, reader = clients[number % 3], clients[(number // 3) % 3]
        writer.call("KV/Put", key=b"r", value=b"%d" % number)
        found = reader.call("KV/Range", key=b"r")["kvs"][0]["value"]
        if found != b"%d" % number:
            errors.append(f"{number}: {found!r}")
    for client in clients:
        client.close()
    check("a read at a follower returns the value that another member has acknowledged", not errors, "; ".join(errors[:5]))


def test_requests_to_learners(cluster: Cluster) -> None:
    time.sleep(5)
    learner = cluster.add(kinds(1)[0], learner=True)
    with learner.client() as client:
        wanted = {"KV/Put": {"key": b"k"}, "KV/Range": {"key": b"k"}, "KV/Txn": {}, "KV/DeleteRange": {"key": b"k"}, "KV/Compact": {"revision": 1},
                  "Lease/LeaseGrant": {"TTL": 5}, "Lease/LeaseTimeToLive": {"ID": 1}, "Lease/LeaseLeases": {}, "Cluster/MemberList": {},
                  "Maintenance/HashKV": {}, "Maintenance/Defragment": {}, "Maintenance/Alarm": {}, "Maintenance/MoveLeader": {"targetID": learner.id}}
        texts = {method: client.rejection(method, 5, **fields) for method, fields in wanted.items()}
        check(f"a learner rejects {len(wanted)} calls with etcd's error", all(LEARNER in text for text in texts.values()),
              {method: text for method, text in texts.items() if LEARNER not in text})
        check("a learner responds to Status", client.call("Maintenance/Status").get("isLearner"))
        check("a learner responds to serializable reads", wait_until(lambda: client.call("KV/Range", key=b"r", serializable=True).get("kvs"), 10))
        for path, name in (("/etcdserverpb.Watch/Watch", "watch"), ("/etcdserverpb.Lease/LeaseKeepAlive", "keepalive")):
            code, text, _ = client.stream(path, [b""])
            check(f"a learner rejects a {name}", LEARNER in text, f"{code} {text}")
        blobs = sum(len(data) for data in client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=10))
        check("a learner sends a snapshot", blobs > 20_000, blobs)
    with cluster.leader().client() as client:
        text = client.rejection( "Cluster/MemberAdd", peerURLs=[b"http://127.0.0.1:9"], isLearner=True)
        check("a second learner is rejected", "too many learner members" in text, text)
        text = client.rejection( "Maintenance/MoveLeader", targetID=learner.id)
        check("the leadership cannot be transferred to a learner", "bad leader transferee" in text, text)
    with cluster.followers()[0].client() as client:
        text = client.rejection( "Maintenance/MoveLeader", targetID=learner.id)
        check("a follower rejects leadership transfers", "not leader" in text, text)
        client.call("Cluster/MemberPromote", ID=learner.id)
        learner.learner = False
        learner.wait()
        check("a learner is promoted through a follower", True)
        text = client.rejection( "Cluster/MemberPromote", ID=learner.id)
        check("a voter cannot be promoted", "can only promote a learner" in text, text)
    cluster.remove(learner)
    check("a removed voter stops", stops(learner), learner.log_tail(400))


def test_requests_without_leader(cluster: Cluster) -> None:
    """Stops two of three members. Streams with the `hasleader` metadata must then end, and others continue."""
    left, *others = cluster.members
    with left.client() as client:
        create = encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"k"}})
        ended: dict = {}

        def stream(name: str, path: str, first: bytes, metadata: tuple) -> threading.Thread:
            def requests():
                yield first
                gate.wait()

            def read() -> None:
                try:
                    for _ in client.channel.stream_stream(path)(requests(), metadata=metadata, timeout=30):
                        pass
                    ended[name] = (0, "")
                except grpc.RpcError as error:
                    ended[name] = (error.code().value[0], error.details())
            thread = threading.Thread(target=read, daemon=True)
            thread.start()
            return thread

        gate, has_leader = threading.Event(), (("hasleader", "true"),)
        lease = client.call("Lease/LeaseGrant", TTL=60)["ID"]
        keep = encode("etcdserverpb.LeaseKeepAliveRequest", {"ID": lease})
        threads = [stream("watch", "/etcdserverpb.Watch/Watch", create, has_leader), stream("keepalive", "/etcdserverpb.Lease/LeaseKeepAlive", keep, has_leader)]
        stream("without hasleader", "/etcdserverpb.Watch/Watch", create, ())
        time.sleep(0.3)
        for member in others:
            member.end()
        for thread in threads:
            thread.join(15)
        check("streams with hasleader end with NoLeader", all(ended.get(name) == (14, "etcdserver: no leader") for name in ("watch", "keepalive")), ended)
        check("a stream without hasleader continues", "without hasleader" not in ended, ended)
        code, text, _ = client.unary("/etcdserverpb.KV/Put", encode("etcdserverpb.PutRequest", {"key": b"k"}), metadata=has_leader)
        check("a call with hasleader is rejected at once", (code, text) == (14, "etcdserver: no leader"), f"{code} {text}")
        response = client.call("KV/Range", key=b"r", serializable=True)
        check("serializable reads continue", "header" in response and response.get("kvs"), response)
        errors = client.call("Maintenance/Status").get("errors", [])
        check("Status reports that there is no leader", errors == [b"etcdserver: no leader"], errors)
        gate.set()
    for member in others:
        member.launch()
    for member in cluster.members:
        member.wait()
