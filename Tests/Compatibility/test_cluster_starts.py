"""Starts members of a cluster: together, with different cluster tokens, alone with the data of a former cluster, in place of a real etcd 3.5.1, and
after their data was lost, which must fail."""
import contextlib
import os

import pytest

from support.checks import check
from support.cluster import PATIENCE, Cluster, Settings, kinds
from support.servers import Client, wait_until


def members(member):
    with member.client() as client:
        found = client.call("Cluster/MemberList")["members"]
    return sorted((it.get("name", b"").decode(), it.get("isLearner", False)) for it in found)


def value(member, key):
    with member.client() as client:
        return [it["value"] for it in client.call("KV/Range", key=key)["kvs"]]


def failed_start(member):
    """Starts a member that must fail. Returns (exit code, end of its log)."""
    member.launch()
    return member.process.wait(PATIENCE), member.log_tail()


def test_different_cluster_tokens():
    """Starts three members, one of them with a different token and therefore a different cluster ID."""
    cluster = Cluster(kinds(3))
    cluster.members[2].token = "another"
    try:
        for member in cluster.members:
            member.launch()
        for member in cluster.members[:2]:
            member.wait(PATIENCE)
        mismatch = wait_until(lambda: cluster.members[2].has_logged("cluster ID mismatch"), PATIENCE, 0.1)
        check("a member with a different token logs the cluster ID mismatch", mismatch, cluster.members[2].log_tail())
        with Client(cluster.members[2].endpoint) as client:
            code = client.unary("/etcdserverpb.KV/Range", b"\x0a\x01r", timeout=1)[0]
        check("a member with a different token serves no reads", code != 0, code)
        with cluster.members[0].client() as client:
            served = [it for it in client.call("Cluster/MemberList")["members"] if it.get("clientURLs")]
        check("the other members form a cluster without it", len(served) == 2, served)
    finally:
        cluster.close()


def test_force_new_cluster():
    """Starts Martlet with --force-new-cluster on the data of a member of three, which Martlet or a real etcd wrote."""
    for program in ("martlet", "etcd"):
        with Cluster([program] * 3) as cluster:
            cluster.fill(50, b"k")
            cluster.settle()
            for member in cluster.members:
                member.stop()
            last = cluster.members[1]
            last.program, last.extra = "martlet", ["--force-new-cluster"]
            last.start()
            check(f"force-new-cluster with data of {program}: the only member", members(last) == [("m2", False)], members(last))
            check(f"force-new-cluster with data of {program}: all keys exist", value(last, b"k000049") == [b"k000049" * 3], value(last, b"k000049"))
            last.stop()
            last.extra = []
            last.start()
            with last.client() as client:
                client.call("KV/Put", key=b"alone", value=b"1")
            check(f"force-new-cluster with data of {program}: still the only member after a restart", members(last) == [("m2", False)], members(last))


def test_old_members_return_after_force_new_cluster():
    """Two of three are a quorum of the old cluster, which must not continue beside the new one."""
    with Cluster(["martlet"] * 3) as cluster:
        cluster.settle()
        reset, *old = cluster.members
        for member in cluster.members:
            member.kill()
        reset.extra = ["--force-new-cluster"]
        reset.start()
        for member in old:
            member.launch()
        check("the removed members stop", wait_until(lambda: not any(member.alive() for member in old))
              and all(member.has_logged("data-dir used by this member must be removed") for member in old), old[0].log_tail())


def test_force_new_cluster_by_etcd():
    """Opens a log that a real etcd has changed with --force-new-cluster. It replaces discarded entries by others with the same index and term."""
    with Cluster(["etcd"] * 3) as cluster:
        cluster.fill(50, b"k")
        cluster.settle()
        last = cluster.leader()
        others = [member for member in cluster.members if member is not last]
        with last.client() as client:
            client.call("KV/Put", key=b"connected", value=b"")
            for member in others:
                member.kill()  # immediately, so that the leader still appends entries
            for number in range(5):
                client.unary("/etcdserverpb.KV/Put", b"\x0a\x04lost\x12\x01%d" % number, timeout=0.05)
        last.stop()
        last.extra = ["--force-new-cluster"]
        last.start()
        with last.client() as client:
            client.call("KV/Put", key=b"alone", value=b"1")
        last.stop()
        last.program, last.extra = "martlet", []
        last.start()
        check("a log changed by a real etcd with --force-new-cluster is opened", value(last, b"alone") == [b"1"] and value(last, b"k000049") == [b"k000049" * 3], value(last, b"alone"))
        check("a log changed by a real etcd with --force-new-cluster has one member", members(last) == [(last.name, False)], members(last))


def test_data_of_etcd():
    """Replaces real members after the promotion of a learner. etcd 3.5.1 does not record the promotion in the bbolt file, only in the v2 store."""
    with Cluster(["etcd"]) as cluster:
        cluster.promote(cluster.add("etcd", learner=True))
        cluster.fill(50, b"k")
        cluster.settle()
        for member in cluster.members:
            member.stop()
            member.program = "martlet"
        for member in cluster.members:
            member.launch()
        for member in cluster.members:
            member.wait(PATIENCE)
        for member in cluster.members:
            check(f"{member.name} with the data of a real etcd has the correct member list", members(member) == [("m1", False), ("m2", False)], members(member))
        third = cluster.add("martlet", learner=True)
        check("the promoted member is not a learner, so a learner can be added", members(cluster.members[0])[2][1], members(cluster.members[0]))
        cluster.promote(third)
        different = cluster.inconsistency()
        check("all members have the same hash", not different, different)


def test_snapshot_of_etcd_35():
    """Like `test_data_of_etcd`, but Martlet joins and receives the data as a snapshot from a real etcd."""
    with Cluster(["etcd"], Settings(snapshot_count=100)) as cluster:
        cluster.promote(cluster.add("etcd", learner=True))
        cluster.fill(5400, b"k")  # etcd 3.5.1 keeps 5000 log entries after a snapshot
        new = cluster.add("martlet", learner=True)
        check("the new member receives a snapshot", wait_until(new.received_snapshot, PATIENCE, 0.1), new.log_tail())
        cluster.promote(new)
        check("the member list is that of the real etcd's v2 store", members(new) == [("m1", False), ("m2", False), ("m3", False)], members(new))
        new.stop()
        new.start()
        check("the member list is the same after a restart", members(new) == [("m1", False), ("m2", False), ("m3", False)], members(new))
        different = cluster.inconsistency()
        check("all members have the same hash", not different, different)


def test_removed_while_stopped():
    with Cluster(["martlet"] * 3) as cluster:
        stopped = cluster.followers()[0]
        stopped.kill()
        cluster.remove(stopped)
        stopped.launch()
        code = stopped.process.wait(PATIENCE)
        check("a member that was removed while stopped exits with 0", code == 0 and stopped.has_logged("the member has been permanently removed from the cluster"), (code, stopped.log_tail()))


def test_killed_while_joining():
    """Kills a joining member when its log is still empty. After the restart, it learns about the other members when they connect."""
    with Cluster(kinds(3)) as cluster:
        new = cluster.member("martlet")
        cluster.members.remove(new)
        response = cluster.call("Cluster/MemberAdd", peerURLs=[new.peer_url])
        new.state = "existing"
        new.initial = ",".join(f"{(it.get('name') or new.name.encode()).decode()}={it['peerURLs'][0].decode()}" for it in response["members"])
        new.launch()
        log = os.path.join(new.data, "member", "wal", "0000000000000000-0000000000000000.wal")
        wait_until(lambda: os.path.exists(log), PATIENCE, 0)
        new.kill()
        new.start()
        check("a member that was killed with an empty log joins after a restart", len(members(new)) == 4, members(new))
        new.stop()


def test_member_identities():
    """Checks the etcd version that a member emulates, which depends on --etcd-version and on its data."""
    with Cluster(["martlet"]) as cluster:
        member = cluster.members[0]

        def versions():
            status = member.status()
            return status["version"].decode(), status["storageVersion"].decode()

        check("a new cluster has version 3.6", versions() == ("3.6.14", "3.6.0"), versions())
        member.stop()
        member.extra = ["--etcd-version=3.7"]
        member.start()
        check("--etcd-version=3.7 sets the version", versions() == ("3.7.1", "3.7.0"), versions())
        with member.client() as client:
            lease = client.call("Lease/LeaseGrant", TTL=100)["ID"]
            client.call("KV/Put", key=b"k", lease=lease)
            found = client.call("KV/Range", key=b"k", keys_only=True)["kvs"][0]
        check("version 3.7 omits the lease with keys_only", not found.get("lease"), found)
        member.stop()
        member.extra = []
        member.start()
        check("the version is 3.7 after a restart without the flag", versions() == ("3.7.1", "3.7.0"), versions())
        joined = cluster.add("martlet")
        check("a joining member has version 3.7", joined.status()["version"] == b"3.7.1", joined.status())
        for each in cluster.members:
            each.stop()
        member.extra = ["--etcd-version=3.6"]
        code, log = failed_start(member)
        check("a member with version 3.6 does not start with data of 3.7", code == 1 and "server version is lower than determined cluster version" in log, log)


@pytest.mark.parametrize("program", ["etcd", "martlet"])
def test_a_late_founder_joins_the_existing_cluster(program):
    with contextlib.closing(Cluster([program] * 3)) as cluster:
        first, second, late = cluster.members
        first.launch()
        second.launch()
        first.wait(PATIENCE)
        with first.client() as client:
            client.call("KV/Put", key=b"k", value=b"v")
        assert wait_until(lambda: first.metric("etcd_cluster_version") == 1, PATIENCE)
        late.state = "existing"
        late.launch()
        late.wait(PATIENCE)
        assert value(late, b"k") == [b"v"]


def test_lost_data():
    with Cluster(["martlet"] * 3) as cluster:
        lost = cluster.followers()[0]
        lost.kill()
        lost.wipe()
        code, log = failed_start(lost)
        check("a member that has lost its data cannot start as a new one", code == 1 and "has already been bootstrapped" in log, log)
        lost.state = "existing"
        code, log = failed_start(lost)
        check("a member that has lost its data cannot join with its old ID", code == 1 and "has already been started in this cluster" in log, log)
        lost.initial = lost.initial.rsplit(",", 1)[0] if lost is not cluster.members[2] else lost.initial.split(",", 1)[1]
        code, log = failed_start(lost)
        check("--initial-cluster must contain all members", code == 1 and "member count is unequal" in log, log)
        cluster.remove(lost)
        new = cluster.add("martlet")
        check("a new member replaces the one that lost its data", len(members(new)) == 3, members(new))
        check("the data directory of the removed member is unused", not os.path.exists(os.path.join(lost.data, "member", "wal")))
