"""Tests the connections on which a follower forwards the renewals of leases to its leader."""
import contextlib
import os

from support.capacity import FEW_DESCRIPTORS, OPENINGS, WITH_FEW_DESCRIPTORS, idle_connections
from support.checks import check
from support.cluster import Cluster, Member, Settings
from support.http2 import headers, message
from support.http2_client import HTTP2Client
from support.servers import wait_until


def renew(leader: Member, client: HTTP2Client, stream_count: int, count: int) -> None:
    """Renews a lease `count` times on each stream. The follower receives all streams before the first response of the leader."""
    block, body = headers(client.grpc_fields("Lease/LeaseKeepAlive")), message(b"\x08\x01") * count
    leader.pause()
    streams = [client.open(block, body, ends=True) for _ in range(stream_count)]
    leader.resume()
    check(f"all renewals through {leader.name} have a response", all(len(client.finish(stream).messages("Lease/LeaseKeepAlive")) == count for stream in streams))


def descriptor_count(member: Member) -> int:
    return len(os.listdir(f"/proc/{member.process.pid}/fd"))


def test_a_follower_forwards_overlapping_renewals_on_few_connections() -> None:
    """Handshakes would delay the renewals. Idle connections stay open. etcd has one per stream."""
    with Cluster(["martlet"] * 2) as cluster, HTTP2Client(cluster.members[1].endpoint) as client:
        cluster.move_leader(cluster.members[0])
        before = descriptor_count(cluster.members[1])
        renew(cluster.members[0], client, 20, 40)
        count = descriptor_count(cluster.members[1]) - before
        # Probes and files can need a few descriptors meanwhile.
        check("20 streams need two connections each, and share 32 further ones", count <= 2 * 20 + 32 + 5, count)


def test_followers_close_their_connections_to_a_former_leader() -> None:
    """The former leader needs the descriptors to forward requests. Idle connections otherwise close after 20 s."""
    with Cluster(["martlet"] * 2, Settings(heartbeat=200, election=3000)) as cluster, HTTP2Client(cluster.members[1].endpoint) as client:
        former, other = cluster.members
        cluster.move_leader(former)
        before = descriptor_count(former)
        renew(former, client, 100, 1)
        assert descriptor_count(former) > before + 20
        cluster.move_leader(other)
        check("the former leader's descriptors are free", wait_until(lambda: descriptor_count(former) < before + 10, 10), descriptor_count(former) - before)


def test_incoming_connections_leave_descriptors_for_forwarded_renewals() -> None:
    with contextlib.closing(Cluster(["martlet"] * 2, Settings(heartbeat=200, election=3000))) as cluster:
        leader, follower = cluster.members
        follower.location = follower.location._replace(prefix=WITH_FEW_DESCRIPTORS)
        cluster.start()
        cluster.move_leader(leader)
        with HTTP2Client(follower.endpoint) as client:
            renew(leader, client, 1, 1)
            with idle_connections(follower, follower.endpoint, FEW_DESCRIPTORS, OPENINGS["gRPC"]), \
                    idle_connections(follower, follower.peer_url.split("//")[1], 60, OPENINGS["HTTP"]):
                before = descriptor_count(leader)
                renew(leader, client, 100, 2)
                count = descriptor_count(leader) - before
        check("the follower opens further connections to the leader", count >= 15, count)


def test_forwarded_renewals_leave_descriptors_for_files() -> None:
    """The connections to the first leader are idle when those to the second leader are opened."""
    with contextlib.closing(Cluster(["martlet"] * 3, Settings(heartbeat=200, election=3000))) as cluster:
        follower = cluster.members[0]
        follower.location = follower.location._replace(prefix=WITH_FEW_DESCRIPTORS)
        cluster.start()
        with HTTP2Client(follower.endpoint) as client:
            for leader in cluster.members[1:]:
                cluster.move_leader(leader)
                renew(leader, client, 700, 2)
                count = descriptor_count(follower)
                check(f"with the leader {leader.name}, 100 descriptors remain", 100 < count <= FEW_DESCRIPTORS - 100, count)


def test_renewals_do_not_wait_for_a_frozen_leader() -> None:
    """They would keep the descriptors that the next leader's renewals need. In etcd, they end with the request timeout."""
    with contextlib.closing(Cluster(["martlet"] * 3)) as cluster:
        leader, *followers = cluster.members
        for follower in followers:
            follower.location = follower.location._replace(prefix=WITH_FEW_DESCRIPTORS)
        cluster.start()
        cluster.move_leader(leader)
        cluster.call("Lease/LeaseGrant", ID=1, TTL=600)
        with HTTP2Client(followers[0].endpoint) as first, HTTP2Client(followers[1].endpoint) as second:
            block, body = headers(first.grpc_fields("Lease/LeaseKeepAlive")), message(b"\x08\x01")
            leader.pause()
            streams = [(client, client.open(block, body, ends=True)) for client in (first, second) for _ in range(700)]
            for client in (first, second):
                client.flush()
            responses = [response for client, stream in streams for response in client.finish(stream).messages("Lease/LeaseKeepAlive")]
        check("the next leader serves all renewals", [response.get("TTL") for response in responses] == [600] * len(streams), len(responses))
