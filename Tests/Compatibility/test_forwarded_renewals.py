"""Tests the connections on which a follower forwards the renewals of leases to its leader."""
import contextlib
import os
import selectors
import socket
import threading
import time
from typing import Callable, Iterator

from support.capacity import FEW_DESCRIPTORS, OPENINGS, WITH_FEW_DESCRIPTORS, idle_connections, raise_descriptor_limit
from support.checks import check
from support.cluster import Cluster, Location, Loopback, Member, Settings
from support.http2 import headers, message
from support.http2_client import HTTP2Client
from support.proxy import Proxied
from support.servers import Server, wait_until


def renew(leader: Member, client: HTTP2Client, stream_count: int, count: int, meanwhile: Callable[[], None] = lambda: None) -> None:
    """Renews a lease `count` times on each stream. The leader is paused until all streams are sent, and `meanwhile` has returned."""
    block, body = headers(client.grpc_fields("Lease/LeaseKeepAlive")), message(b"\x08\x01") * count
    leader.pause()
    streams = [client.open(block, body, ends=True) for _ in range(stream_count)]
    meanwhile()
    leader.resume()
    check(f"all renewals through {leader.name} have a response", all(len(client.finish(stream).messages("Lease/LeaseKeepAlive")) == count for stream in streams))


class DroppingProxies(Loopback):
    """Proxies before the members' peer ports, which can drop requests for leases and keep their connections open."""

    def __init__(self) -> None:
        super().__init__()
        raise_descriptor_limit()
        self.drops, self.is_running = False, True
        self.dropped: set = set()  # the open connections whose request was dropped
        self.selector = selectors.DefaultSelector()
        self.thread = threading.Thread(target=self.run)

    def location(self, number: int) -> Location:
        direct, advertised = super().location(number), super().location(number).peer
        listener = socket.create_server((self.host, int(advertised.split(":")[1])), backlog=4096)
        self.selector.register(listener, selectors.EVENT_READ, (self.host, int(direct.peer.split(":")[1])))
        return direct._replace(advertised=advertised)

    def run(self) -> None:
        while self.is_running:
            for key, _ in self.selector.select(0.05):
                if isinstance(key.data, tuple):
                    self.accept(key.fileobj, key.data)
                elif key.fileobj.fileno() >= 0:
                    self.relay(key.fileobj, key.data)

    def accept(self, listener: socket.socket, target: tuple) -> None:
        connection = listener.accept()[0]
        try:
            upstream = socket.create_connection(target)
        except ConnectionRefusedError:
            connection.close()
            return
        self.selector.register(connection, selectors.EVENT_READ, upstream)
        self.selector.register(upstream, selectors.EVENT_READ, connection)

    def relay(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(ConnectionError):
            if data := source.recv(1 << 16):
                if self.drops and data.startswith(b"POST /leases"):
                    self.dropped.add(source)
                if source not in self.dropped:
                    target.sendall(data)
                return
        for end in (source, target):
            self.dropped.discard(end)
            self.selector.unregister(end)
            end.close()

    def __enter__(self) -> "DroppingProxies":
        return self

    def __exit__(self, *_) -> None:
        self.is_running = False
        self.thread.join()
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()


def descriptor_count(member: Member) -> int:
    return len(os.listdir(f"/proc/{member.process.pid}/fd"))


def connection_count(member: Member) -> int:
    """Returns the number of established connections to a peer port, including those in its backlog."""
    port = int(member.peer_url.rsplit(":", 1)[1])
    with open("/proc/net/tcp", encoding="ascii") as table:
        return sum(row[2].endswith(f":{port:04X}") and row[3] == "01" for row in map(str.split, table))


def test_a_follower_forwards_overlapping_renewals_on_few_connections() -> None:
    """Handshakes would delay the renewals. Idle connections stay open. etcd has one per stream."""
    with Cluster(["martlet"] * 2) as cluster, HTTP2Client(cluster.members[1].endpoint) as client:
        cluster.move_leader(cluster.members[0])
        before = descriptor_count(cluster.members[1])
        renew(cluster.members[0], client, 20, 40)
        count = descriptor_count(cluster.members[1]) - before
        # Probes and files can need a few descriptors meanwhile.
        check("20 streams need four connections each, and share 32 further ones", count <= 4 * 20 + 32 + 5, count)


def test_each_busy_stream_overlaps_its_renewals_at_a_distant_leader() -> None:
    """With one renewal at a time, a stream would have a third of etcd's throughput, and its leases would expire."""
    with Proxied() as network, contextlib.closing(Cluster(["martlet"] * 2, Settings(heartbeat=200, election=3000), network)) as cluster:
        network.conditions(0)
        leader, follower = cluster.start().members
        cluster.move_leader(leader)
        network.conditions(150)
        with HTTP2Client(follower.endpoint) as client:
            before = descriptor_count(follower)
            renew(leader, client, 60, 14)
            count = descriptor_count(follower) - before
        check("60 streams use about four connections each", count > 3 * 60, count)


def test_a_follower_forwards_a_short_burst_on_one_connection() -> None:
    """A proxy between the members can limit their connections."""
    with Cluster(["martlet"] * 2) as cluster, HTTP2Client(cluster.members[1].endpoint) as client:
        cluster.move_leader(cluster.members[0])
        before = descriptor_count(cluster.members[1])
        renew(cluster.members[0], client, 1, 20)
        count = descriptor_count(cluster.members[1]) - before
        check("one stream needs one connection, as in etcd", count <= 1 + 5, count)


def test_a_leader_with_many_peer_urls() -> None:
    """A follower that parses all URLs for each renewal stalls, and the leader loses its quorum."""
    with Cluster(["martlet"] * 2, Settings(heartbeat=200, election=3000)) as cluster:
        leader, follower = cluster.members
        cluster.move_leader(leader)
        urls = [leader.peer_url, *(f"http://127.0.0.2:{port}" for port in range(10_000, 30_000))]
        cluster.call("Cluster/MemberUpdate", ID=leader.status()["header"]["member_id"], peerURLs=[url.encode() for url in urls])
        cluster.call("Lease/LeaseGrant", ID=1, TTL=600)
        with follower.client() as client:
            responses = list(client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter([b"\x08\x01"] * 4000), timeout=60))
        check("the follower has forwarded all renewals", len(responses) == 4000 and cluster.leader() is leader, len(responses))


def test_a_stop_during_a_dial_to_a_member_with_many_peer_urls() -> None:
    """After the stop, each remaining URL fails at once, which must not overflow the stack."""
    with Server() as server, server.client() as client, socket.create_server(("", 0), backlog=0) as silent, \
            socket.create_connection(("127.0.0.1", port := silent.getsockname()[1])):  # fills the backlog
        urls = [f"http://127.1.{number // 250}.{number % 250 + 1}:{port}".encode() for number in range(20_000)]
        client.call("Cluster/MemberAdd", timeout=60, peerURLs=urls, isLearner=True)
        time.sleep(6)  # the leader asks for the versions every 4 s
        server.process.terminate()
        assert server.process.wait(60) == 0, server.log_tail()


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
                before = connection_count(leader)
                # After their responses, the follower closes idle connections for each dial that has found no descriptor.
                renew(leader, client, 100, 2, lambda: check(
                    "the follower opens further connections to the leader", wait_until(lambda: connection_count(leader) >= before + 15, 2), connection_count(leader) - before))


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


def start_calls(client: HTTP2Client, method: str, count: int) -> list:
    """Starts calls for the lease 1, and returns their streams."""
    streams = [client.start_call(method, ends=True, ID=1) for _ in range(count)]
    client.flush()
    return streams


@contextlib.contextmanager
def dropped_requests(count: int, method: str) -> Iterator[tuple]:
    """Starts up to 768 calls for a lease at a follower. A proxy drops their requests, and forwards all later ones."""
    with DroppingProxies() as proxies, contextlib.closing(Cluster(["martlet"] * 2, Settings(heartbeat=100, election=1000), proxies)) as cluster:
        proxies.thread.start()
        cluster.start().move_leader(cluster.members[0])
        cluster.call("Lease/LeaseGrant", ID=1, TTL=600)
        with HTTP2Client(cluster.members[1].endpoint) as client:
            proxies.drops = True
            streams = start_calls(client, method, count)
            assert client.wait(lambda: len(proxies.dropped) >= count)
            proxies.drops = False
            yield proxies, client, streams


def test_dropped_requests_do_not_block_the_others() -> None:
    """The dropped requests fill the follower's window. etcd has no limit of forwarded requests. Calls time out after 7 s."""
    with dropped_requests(768, "Lease/LeaseTimeToLive") as (_, client, dropped):
        count = sum(client.finish(stream).grpc_status == (0, "") for stream in start_calls(client, "Lease/LeaseTimeToLive", 232))
        check("the later calls succeed", count == 232, count)
        failures = {stream.grpc_status for stream in dropped} - {None, (0, "")}
        check("they do not wait for the timeouts of the dropped requests", not failures, failures)
        check("the first request is repeated", client.finish(dropped[0]).grpc_status == (0, ""), dropped[0])


def test_a_dropped_renewal_is_repeated_before_its_call_times_out() -> None:
    with dropped_requests(1, "Lease/LeaseKeepAlive") as (_, client, streams):
        responses = client.finish(streams[0]).messages("Lease/LeaseKeepAlive")
        check("the lease is renewed", [response.get("TTL") for response in responses] == [600], streams[0])


def test_dropped_requests_end_with_their_client() -> None:
    """Only a renewal has a timeout below 10 s."""
    with dropped_requests(100, "Lease/LeaseTimeToLive") as (proxies, client, _):
        client.close()
        check("the follower closes their connections", wait_until(lambda: not proxies.dropped, 8), len(proxies.dropped))
