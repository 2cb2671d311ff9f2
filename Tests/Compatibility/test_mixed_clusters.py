"""Runs Martlet and each real etcd release in one cluster, with 3.5.1 in every combination of three. Each member leads in turn under a recorded load, members of
both kinds are added and removed, and each kind sends snapshots to the other. At the end, all members must have the same data.

A real etcd 3.5.1 is stopped with SIGTERM, because it loses entries when it is killed (etcd issue 13766). If hashes differ, the log is applied again to
find the incorrect member."""
import os
import time

import pytest

from support.checks import check
from support.cluster import Cluster, Settings, each, kinds
from support.http_client import HTTPClient
from support.load import Load
from support.servers import OLDEST, RELEASES, is_since, wait_until

SEED, ROUNDS = os.environ.get("SEED", "1"), int(os.environ.get("ROUNDS", "1"))
NOSPACE = 1


def programs(letters: str, release: str) -> list:
    """Returns the programs of members: M is Martlet, and E the etcd release."""
    return [kinds(1)[0] if letter == "M" else release for letter in letters]


@pytest.mark.parametrize("combination, release", [("MMM", OLDEST), ("MME", OLDEST), *(("MEE", release) for release in RELEASES)])
def test_each_member_leads(combination: str, release: str) -> None:
    with Cluster(programs(combination, release), Settings(snapshot_count=1000, catchup=500)) as cluster:
        load, stuck = Load(cluster, f"{SEED}/mixed/{combination}").start(), []
        for leader in list(cluster.members) * ROUNDS:
            cluster.move_leader(leader)
            if not load.advance(100):
                stuck.append(f"while {leader.name} ({leader.program}) led")
            for follower in [member for member in cluster.members if member is not leader]:
                follower.end()
                if not load.advance(40):
                    stuck.append(f"while {leader.name} ({leader.program}) led and {follower.name} was stopped")
                follower.start()
            leader.end()
            if not load.advance(40):
                stuck.append(f"after {leader.name} ({leader.program}) stopped while leading")
            leader.start()
        check(f"{combination}: writes continue with each leader, and while any member is stopped", not stuck, "; ".join(stuck) + str(load.problems))
        load.finish(combination)
        leases(combination, cluster)
        alarms(combination, cluster)
        problem = cluster.inconsistency()
        check(f"{combination}: all members have the same hash at the end", not problem, problem)


def leases(combination: str, cluster: Cluster) -> None:
    """Grants leases at each member and reads them at the others. A lease without renewals must expire at all members."""
    errors, short = [], cluster.call("Lease/LeaseGrant", TTL=2)["ID"]
    cluster.call("KV/Put", key=b"short", lease=short)
    for member, client in each(cluster.members):
        lease = client.call("Lease/LeaseGrant", TTL=60)["ID"]
        client.call("KV/Put", key=b"long/%d" % lease, lease=lease)
        for other, its in each(cluster.members):
            left = its.call("Lease/LeaseTimeToLive", ID=lease, keys=True)
            if left.get("keys") != [b"long/%d" % lease] or not 50 < left.get("TTL", 0) <= 60:
                errors.append(f"of {member.name}, at {other.name}: {left}")
    wait_until(lambda: not cluster.call("KV/Range", key=b"short").get("kvs"), 15, 0.2)
    for member, client in each(cluster.members):
        if client.call("Lease/LeaseTimeToLive", ID=short).get("TTL") != -1 or client.call("KV/Range", key=b"short").get("kvs"):
            errors.append(f"{member.name} has an expired lease")
    check(f"{combination}: leases are the same at each member", not errors, "; ".join(errors[:4]))


def alarms(combination: str, cluster: Cluster) -> None:
    """Activates and deactivates an alarm at each member. All members must then reject and accept writes."""
    errors = []
    for member, client in each(cluster.members):
        client.call("Maintenance/Alarm", action=1, memberID=member.id, alarm=NOSPACE)
        time.sleep(0.3)
        seen = [its.call("Maintenance/Alarm").get("alarms") for _, its in each(cluster.members)]
        rejected = []
        for _, its in each(cluster.members):
            rejected.append(its.unary("/etcdserverpb.KV/Put", b"\x0a\x01a")[1])
        client.call("Maintenance/Alarm", action=2, memberID=member.id, alarm=NOSPACE)
        if seen != [[{"memberID": member.id, "alarm": NOSPACE}]] * len(seen) or set(rejected) != {"etcdserver: mvcc: database space exceeded"}:
            errors.append(f"during an alarm of {member.name}: {seen} {rejected}")
        errors += [f"after an alarm of {member.name}, at {other.name}: {error}" for other, its in each(cluster.members) if (error := its.rejection("KV/Put", key=b"a"))]
    check(f"{combination}: alarms block writes at all members until they are deactivated", not errors, "; ".join(errors))


@pytest.mark.parametrize("leading, stopped", [("M", "E"), ("E", "M")])
@pytest.mark.parametrize("release", RELEASES)
def test_snapshots(leading: str, stopped: str, release: str) -> None:
    """Stops a member until the log entries that it needs are compacted. A leader of the other kind must then send it a snapshot."""
    with Cluster(programs(leading + leading + stopped, release), Settings(snapshot_count=300, catchup=100)) as cluster:
        load = Load(cluster, f"{SEED}/snapshots/{leading}", callers=4).start()
        cluster.move_leader(cluster.members[0])
        load.advance(100)
        late = cluster.members[2]
        late.end()
        load.fill(6000 if leading == "E" else 1500, b"fill/")
        late.start()
        check(f"{stopped} receives a snapshot from {leading}", late.received_snapshot(), late.log_tail(600))
        load.advance(100)
        cluster.move_leader(late)
        check(f"{stopped} can lead afterwards", load.advance(100), load.problems)
        load.finish(f"a snapshot from {leading} to {stopped}", 100)


@pytest.mark.parametrize("leading", ["M", "E"])
@pytest.mark.parametrize("release", RELEASES)
def test_authentication(leading: str, release: str) -> None:
    """Enables authentication in a mixed cluster. All members know the same users, tokens and permissions."""
    with Cluster(programs("MEE", release)) as cluster:
        cluster.move_leader(cluster.members[leading == "E"])
        members = list(cluster.members)
        with members[0].client() as ours, members[1].client() as other:
            ours.call("KV/Put", key=b"secret", value=b"value")
            ours.call("Auth/UserAdd", name=b"root", password=b"pw")
            other.call("Auth/UserAdd", name=b"alice", password=b"pw")
            ours.call("Auth/UserGrantRole", user=b"root", role=b"root")
            other.call("Auth/AuthEnable")
            codes, promotions = [], []
            for issuer in (ours, other):
                for user, expected in ((b"root", 0), (b"alice", 7)):
                    token = issuer.call("Auth/Authenticate", name=user, password=b"pw")["token"].decode()
                    other.rejection("KV/Range", key=b"secret")  # applies the token's entry; since 3.5.3, etcd waits only for the one before
                    for client in (ours, other):
                        for path, request in (("Range", b"\x0a\x06secret"), ("Put", b"\x0a\x06secret")):
                            code = client.unary(f"/etcdserverpb.KV/{path}", request, metadata=(("token", token),))[0]
                            codes.append(code == expected)
                    if release != OLDEST:  # which ignores the token
                        promotions.append([promotion_status(member, {"Authorization": token}) for member in members[:2]])
            anonymous = [client.unary("/etcdserverpb.KV/Range", b"\x0a\x06secret")[0] for client in (ours, other)]
        check(f"{leading} leads: every member accepts the tokens and enforces the permissions of all members", all(codes) and anonymous == [3, 3],
              f"{codes} {anonymous}")
        check(f"{leading} leads: the peer port rejects a promotion without a token", [promotion_status(member, {}) for member in members[:2]] == [500, 500])
        if release != OLDEST:
            check(f"{leading} leads: it accepts only the tokens of root", promotions == [[404, 404], [500, 500]] * 2, promotions)


def promotion_status(member, fields: dict) -> int:
    """Returns the HTTP status of the promotion of an unknown member at the peer port."""
    with HTTPClient(member.location.peer) as client:
        return client.request("POST", "/members/promote/17", headers=fields)[0]


def downgrade(cluster: Cluster) -> None:
    """Downgrades a cluster of Martlet members from version 3.6 to 3.5, so that etcd 3.5 can join it."""
    cluster.call("Maintenance/Downgrade", action=1, version=b"3.5")
    downgraded = wait_until(lambda: all(member.status().get("storageVersion") == b"3.5.0" for member in cluster.members), interval=0.2)
    check("the cluster is downgraded to 3.5", downgraded)


@pytest.mark.parametrize("first, joins", [("E", "M"), ("M", "E")])
@pytest.mark.parametrize("release", RELEASES)
def test_members(first: str, joins: str, release: str) -> None:
    """Adds a learner of the other kind, promotes it and transfers the leadership to it. One of the first three members is removed."""
    old, new = programs(first + joins, release)
    needs_downgrade = old == "martlet" and not is_since(release, "3.6")
    with Cluster([old] * 3) as cluster:
        time.sleep(5)  # membership changes are rejected until all members have been connected for 5 s
        if needs_downgrade:
            downgrade(cluster)
        load = Load(cluster, f"{SEED}/members/{joins}", callers=4).start()
        load.advance(100)
        added = cluster.add(new, learner=True)
        load.advance(50)
        cluster.promote(added)
        cluster.remove(cluster.followers()[0])
        cluster.move_leader(added)
        check(f"{joins} joins {first} as a learner, is promoted and leads", load.advance(100), load.problems)
        if needs_downgrade:
            # An etcd 3.5 cannot join if a member of version 3.5 still reports a downgrade.
            cluster.call("Maintenance/Downgrade", action=2)
        voter = cluster.add(new)
        check(f"{joins} joins as a voter", load.advance(100), load.problems)
        cluster.remove(added)
        load.finish(f"{joins} joins {first}", 100)
        listed = [[member.get("name") for member in client.call("Cluster/MemberList")["members"]] for _, client in each(cluster.members)]
        check(f"{joins} joins {first}: all members have the same member list", all(names == listed[0] for names in listed) and voter.name.encode() in listed[0], listed)


@pytest.mark.parametrize("release", [release for release in RELEASES if release != OLDEST])
def test_snapshot_of_a_killed_etcd(release: str) -> None:
    """etcd has not synced its last commit index, so its snapshot announces an earlier entry than its file contains. It needs Martlet to commit again."""
    with Cluster([release, release, "martlet"], Settings(election=1000, snapshot_count=100)) as cluster:
        leader, other, ours = cluster.members
        cluster.move_leader(leader)
        ours.stop()
        cluster.fill(300, b"k")
        cluster.call("Cluster/MemberUpdate", ID=other.id, peerURLs=[b"http://127.0.0.1:1"])
        time.sleep(1)  # etcd commits its backend
        for member in (other, leader):
            member.kill()
        for member in (leader, ours):
            member.launch()
        cluster.call("KV/Put", key=b"new")
        check("Martlet has installed a snapshot, and has the same keys", ours.received_snapshot() and not cluster.inconsistency(), cluster.tails())
        with ours.client() as client:
            urls = [url for member in client.call("Cluster/MemberList")["members"] for url in member["peerURLs"]]
        check("Martlet knows the change in the last entry", b"http://127.0.0.1:1" in urls, urls)


def test_snapshot_of_a_killed_etcd_with_outdated_members() -> None:
    """As above, but etcd 3.5.1 does not update the members in its file."""
    with Cluster([OLDEST, OLDEST, "martlet"], Settings(election=1000, snapshot_count=100)) as cluster:
        leader, other, ours = cluster.members
        cluster.move_leader(leader)
        cluster.call("Cluster/MemberUpdate", ID=other.id, peerURLs=[other.peer_url.encode(), other.peer_url.encode().replace(b"127.0.0.1", b"localhost")])
        ours.stop()
        cluster.fill(5300, b"k")
        expected = cluster.call("Cluster/MemberList", linearizable=True)["members"]
        cluster.call("KV/Put", key=b"last")
        time.sleep(1)  # etcd commits its backend
        for member in (other, leader):
            member.kill()
        for member in (leader, ours):
            member.launch()
        cluster.call("KV/Put", key=b"new")
        for moment in ("the snapshot", "a restart"):
            with ours.client() as client:
                members = client.call("Cluster/MemberList")["members"]
            check(f"Martlet has the current members after {moment}", ours.received_snapshot() and members == expected, members)
            ours.stop()
            ours.start()


@pytest.mark.parametrize("release", [release for release in RELEASES if release != OLDEST])
def test_update_of_a_learner(release: str) -> None:
    """Older releases take the role from the update. They would then reject the promotion, and count other voters than Martlet."""
    with Cluster([release, "martlet"], Settings(flags=["--strict-reconfig-check=false"])) as cluster, cluster.members[1].client() as ours:
        learner = ours.call("Cluster/MemberAdd", peerURLs=[b"http://127.0.0.1:1"], isLearner=True)["member"]["ID"]
        ours.call("Cluster/MemberUpdate", ID=learner, peerURLs=[b"http://127.0.0.1:2"])
        with cluster.members[0].client() as etcd:
            listed = next(member for member in etcd.call("Cluster/MemberList", linearizable=True)["members"] if member["ID"] == learner)
        check("etcd still lists a learner", listed.get("isLearner") and listed["peerURLs"] == [b"http://127.0.0.1:2"], listed)
