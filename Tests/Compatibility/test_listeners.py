"""Tests the listeners and outgoing connections of a member: reserved capacity, addresses, paths, host names and shutdown.

The expected behaviour is that of etcd 3.6.14, unless a test states otherwise. `--server` with etcd's path verifies it."""
import contextlib
import http.client
import itertools
import os
import resource
import select
import socket
import ssl
import struct
import time
from pathlib import Path
from typing import Dict, Iterator, Optional, Sequence

import pytest

from support.certificates import Authority, openssl
from support.checks import check, note
from support.cluster import Cluster, Location, Member, Settings, command_line
from support.http2 import DATA, END_HEADERS, END_STREAM, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS, WINDOW_UPDATE, field, frame, headers
from support.http2_client import HTTP2Client
from support.http_client import HTTPClient
from support.names import name_server, system_file
from support.ports import Certificates, SecureServer, free_endpoint, set_flag
from support.servers import Client, Server, free_port, wait_until

PATIENCE = 5  # seconds for a response; less than the 10 s after which Martlet closes silent connections, which ends their flood
OPENINGS = {"HTTP": b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n", "gRPC": PREFACE + frame(SETTINGS, 0, 0), "silent": b""}
FEW_DESCRIPTORS = 512
WITH_FEW_DESCRIPTORS = ("prlimit", f"--nofile={FEW_DESCRIPTORS}")
# The server sees the limit of a container with 512 MiB.
WITH_LITTLE_MEMORY = ("unshare", "--mount", "sh", "-c", f'mount -t tmpfs none /sys/fs/cgroup && echo {512 << 20} > /sys/fs/cgroup/memory.max && exec "$@"', "sh")


class PlainServer(Server):
    """A server with a separate metrics port. `ports` contains the endpoints by name."""

    def __init__(self, prefix: Sequence[str] = ()) -> None:
        """`prefix` is the command that starts the server."""
        metrics, peer = free_endpoint(), free_endpoint()
        super().__init__(flags=["--listen-metrics-urls", f"http://{metrics}"])
        set_flag(self, "--listen-peer-urls", f"http://{peer}")
        self.command[:0] = prefix
        self.ports = {"client": self.endpoint, "metrics": metrics, "peer": peer}


def failure(endpoint: str, path: str, tls: Optional[ssl.SSLContext] = None, source: str = "") -> str:
    """Sends a GET request on a new connection, from the address `source`. Returns the reason of its failure, or an empty string."""
    with HTTPClient(endpoint, PATIENCE, tls) as client:
        client.connection.source_address = (source, 0) if source else None
        try:
            status, _, text = client.request("GET", path)
            return "" if status == 200 else f"{status} {text}"
        except (OSError, http.client.HTTPException) as error:
            return repr(error)


def put_failure(endpoint: str) -> str:
    """Sends a put on a new connection. Returns the reason of its failure, or an empty string."""
    with Client(endpoint) as client:
        return client.rejection("KV/Put", timeout=PATIENCE, key=b"k")


# Reserved capacity

@contextlib.contextmanager
def idle_connections(server: Server, endpoint: str, count: int, opening: bytes) -> Iterator[None]:
    """Opens connections that send `opening` and then stay idle. The server may close them or leave them in its backlog."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    host, port = endpoint.split(":")
    with contextlib.ExitStack() as stack:
        for number in range(count):
            connection = stack.enter_context(socket.socket())
            connection.setblocking(False)
            connection.connect_ex((host, int(port)))
            with contextlib.suppress(OSError):
                connection.send(opening)
            if number % 100 == 99:
                time.sleep(0.01)  # a burst would overflow the backlog before the server is at its limit
        previous = -1
        while (descriptors := len(os.listdir(f"/proc/{server.process.pid}/fd"))) > previous:  # until the server accepts no more
            previous = descriptors
            time.sleep(0.2)
        note(f"{count} connections: the server has {descriptors} descriptors")
        yield


def test_flood_of_the_client_port() -> None:
    with PlainServer() as server, idle_connections(server, server.endpoint, 4200, OPENINGS["HTTP"]):
        for port, path in (("metrics", "/livez"), ("peer", "/version")):
            problem = failure(server.ports[port], path)
            check(f"the {port} port serves {path} beside 4,200 idle clients", not problem, problem)


@pytest.mark.parametrize("kind", OPENINGS)
def test_clients_exhaust_the_descriptors(kind: str) -> None:
    """etcd reserves 150 descriptors for other purposes than clients (server/embed/etcd.go)."""
    with PlainServer(WITH_FEW_DESCRIPTORS) as server, server.client() as established:
        established.call("KV/Put", key=b"k")
        with idle_connections(server, server.endpoint, 2 * FEW_DESCRIPTORS, OPENINGS[kind]):
            for port, path in (("metrics", "/livez"), ("peer", "/version")):
                problem = failure(server.ports[port], path)
                check(f"{kind} connections: the {port} port serves {path}", not problem, problem)
            problem = established.rejection("KV/Put", key=b"k")
            check(f"{kind} connections: an established client continues", not problem, problem)
        problem = wait_until(lambda: len(os.listdir(f"/proc/{server.process.pid}/fd")) < 100, PATIENCE) and put_failure(server.endpoint)
        check(f"{kind} connections: clients can connect after the flood", problem == "", problem or "the descriptors are still open")


def test_peer_restarts_while_clients_exhaust_the_descriptors() -> None:
    """In a cluster of two, a put requires new connections to and from the flooded member."""
    with contextlib.closing(Cluster(["martlet"] * 2)) as cluster:
        flooded, other = cluster.members
        flooded.location = flooded.location._replace(prefix=WITH_FEW_DESCRIPTORS)
        cluster.start()
        other.kill()
        with idle_connections(flooded, flooded.endpoint, 2 * FEW_DESCRIPTORS, OPENINGS["silent"]):
            other.start(PATIENCE)
            problem = put_failure(other.endpoint)
            check("the restarted member commits a put", not problem, problem)


@pytest.mark.parametrize("port", ["metrics", "peer"])
@pytest.mark.parametrize("has_few_descriptors", [False, True], ids=["many descriptors", "few descriptors"])
def test_flood_of_another_port(port: str, has_few_descriptors: bool) -> None:
    """etcd limits only the client port, so it fails this test with few descriptors."""
    prefix, count = (WITH_FEW_DESCRIPTORS, 2 * FEW_DESCRIPTORS) if has_few_descriptors else ((), 4200)
    with PlainServer(prefix) as server, idle_connections(server, server.ports[port], count, OPENINGS["HTTP"]):
        for kind, problem in {"gRPC": put_failure(server.endpoint), "HTTP": failure(server.endpoint, "/health")}.items():
            check(f"a new {kind} client is served beside {count:,} connections to the {port} port", not problem, problem)


def test_idle_http2_connections_to_the_metrics_port() -> None:
    with PlainServer(WITH_FEW_DESCRIPTORS) as server, idle_connections(server, server.ports["metrics"], FEW_DESCRIPTORS, OPENINGS["gRPC"]):
        problem = failure(server.ports["metrics"], "/livez")
        check("a probe replaces an idle connection with HTTP/2", not problem, problem)


def test_unread_metrics() -> None:
    """Each response has more than 100 kB, and the clients grant no window."""
    with PlainServer() as server, contextlib.ExitStack() as stack:
        for _ in range(20):
            client = stack.enter_context(HTTP2Client(server.ports["metrics"], window=0))
            streams = [client.start_request("GET", "/metrics") for _ in range(250)]
        problem = failure(server.ports["metrics"], "/livez")
        check("a probe succeeds beside 5,000 requests for the metrics", not problem, problem)
        assert client.wait(lambda: all(stream.blocks or stream.is_closed for stream in streams)), client
        is_served = wait_until(lambda: not failure(server.ports["metrics"], "/metrics"))
        megabytes = server.memory("RssAnon") >> 20
        check("the metrics are served again, and the server needs at most 128 MB", is_served and megabytes <= 128, f"{megabytes} MB")


def test_partly_read_metrics() -> None:
    with PlainServer() as server, contextlib.ExitStack() as stack:
        with HTTPClient(server.ports["metrics"], PATIENCE) as client:
            window = len(client.request("GET", "/metrics")[2]) - 20_000
        for _ in range(15):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", int(server.ports["metrics"].split(":")[1])), PATIENCE))
            connection.sendall(PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, window)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
            connection.sendall(b"".join(frame(HEADERS, END_HEADERS | END_STREAM, 2 * number + 1, headers({":method": "GET", ":path": "/metrics"})) for number in range(60)))
            assert len(connection.makefile("rb").read(60 * window)) == 60 * window
        megabytes = server.memory("RssAnon") >> 20
        check("the last 20 kB of 900 responses need at most 80 MB", megabytes <= 80, f"{megabytes} MB")


def test_requests_for_metrics_leave_slots_for_probes() -> None:
    with PlainServer(WITH_FEW_DESCRIPTORS) as server, HTTP2Client(server.ports["metrics"]) as client:
        streams = [client.new_stream() for _ in range(40)]
        client.send(b"".join(frame(HEADERS, END_HEADERS | END_STREAM, stream.number, headers({":method": "HEAD", ":path": "/metrics"})) for stream in streams))
        statuses = [client.finish(stream).status for stream in streams]
        check("of 40 requests for the metrics, not all wait in the 48 slots", set(statuses) == {200, 503}, statuses)


def test_long_header_fields_take_turns() -> None:
    """Each request has 15 references to a value of 3,900 bytes, so that 40 kB of input contain 53 MB."""
    block = headers({":method": "GET", ":path": "/livez"})
    value = b"\x40\x01a\x7f\xbd\x1d" + b"\xff" * 3900
    with PlainServer() as server, HTTP2Client(server.ports["metrics"]) as hostile, HTTP2Client(server.ports["metrics"]) as client:
        frames = (frame(HEADERS, END_HEADERS, number, block + value * (number == 1) + b"\xbe" * 15) + frame(RST_STREAM, 0, number, bytes(4)) for number in range(1, 1800, 2))
        hostile.numbers = itertools.count(1801, 2)
        hostile.send(b"".join(frames))
        last, count = hostile.start_request("GET", "/livez"), 0
        while not hostile.wait(lambda: last.is_closed, 0.001) and not hostile.is_closed and client.request("GET", "/livez").status == 200:
            count += 1
        check("at least 100 probes succeed one after another beside 900 such requests", count >= 100 and last.status == 200, (count, last))


@pytest.mark.parametrize("kind", ["messages", "header fields"])
def test_memory_of_websockets(kind: str) -> None:
    """Each long message is followed by the start of a frame."""
    message = b'{"create_request":{"key":"aw=="}}'.ljust(2_000_000 if kind == "messages" else 0)
    cookie = "a" * 60_000 if kind == "header fields" else ""
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for _ in range(150 if kind == "messages" else 3500):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", int(server.endpoint.split(":")[1])), PATIENCE))
            connection.sendall(("GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                                f"Sec-WebSocket-Key: a\r\nCookie: token={cookie}\r\n\r\n").encode())
            if b" 101 " in connection.recv(4096):
                connection.sendall(b"\x81\xff" + struct.pack(">QI", len(message), 0) + message + b"\x81\xfe\x00")
                assert b"created" in connection.recv(4096)
        megabytes = server.memory("RssAnon") >> 20
        check(f"{kind} of WebSocket connections need at most 160 MB of 512", megabytes <= 160, f"{megabytes} MB")


def test_new_responses_do_not_replace_those_being_read(tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    server = SecureServer(certificates)
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, server.client() as other, HTTP2Client(server.endpoint, certificates.context("h2"), window=0) as client:
        for number in range(20):
            other.call("KV/Put", key=b"k%d" % number, value=bytes(1 << 20))
        streams = []
        for _ in range(7):
            streams.append(client.start_request("POST", "/v3/kv/range", b'{"key":"aw==","range_end":"bA=="}'))
            assert client.wait(lambda: streams[-1].blocks), client
        assert client.ping()
        states = [(stream.status, stream.is_closed) for stream in streams]
        check("four responses of 28 MB fit into a quarter of 512 MiB, and further ones are refused", states == [(200, False)] * 4 + [(503, False)] * 3, states)


def test_connections_that_do_not_read() -> None:
    """The responses to PING fill each socket, so that the server cannot send the reset of the last stream."""
    block = headers({":method": "GET", ":scheme": "http", ":path": "/livez"})
    with PlainServer(WITH_FEW_DESCRIPTORS) as server, contextlib.ExitStack() as stack:
        for _ in range(FEW_DESCRIPTORS // 8):
            connection = stack.enter_context(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 256)
            connection.connect(("127.0.0.1", int(server.ports["metrics"].split(":")[1])))
            connection.settimeout(0.05)
            with contextlib.suppress(OSError):
                connection.sendall(OPENINGS["gRPC"] + frame(HEADERS, END_HEADERS, 1, block))
                for number in range(3, 120, 2):
                    connection.sendall(frame(PING, 0, 0, bytes(8)) * 450 + frame(RST_STREAM, 0, number - 2, bytes(4)) + frame(HEADERS, END_HEADERS, number, block))
                    time.sleep(0.001)  # the library closes a connection with 1,000 unsent acknowledgements
        problem = failure(server.ports["metrics"], "/livez")
        check("a probe replaces a connection that does not read", not problem, problem)


def test_probes_beside_watches_of_the_gateway(tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    with SecureServer(certificates) as server, HTTP2Client(server.endpoint, certificates.context("h2")) as client:
        streams = [client.start_request("POST", "/v3/watch", b'{"create_request":{"key":"aw=="}}') for _ in range(4200)]
        assert client.wait(lambda: streams[-1].blocks or streams[-1].is_closed), client
        problem = failure(server.plain, "/health")
        check("a probe succeeds beside 4,200 watches of the gateway", not problem, problem)


def test_signed_tokens_of_the_gateway_take_turns(tmp_path: Path) -> None:
    """All requests end in one packet, and each signature takes more than a millisecond."""
    certificates = Certificates(str(tmp_path))
    openssl("ecparam", "-name", "secp521r1", "-genkey", "-noout", "-out", "tokens.key", cwd=str(tmp_path))
    with SecureServer(certificates, ["--auth-token", f"jwt,priv-key={tmp_path}/tokens.key,sign-method=ES512"]) as server, \
            HTTP2Client(server.endpoint, certificates.context("h2")) as client:
        client.call("Auth/UserAdd", name=b"root", password=b"p")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        token = client.call("Auth/Authenticate", name=b"root", password=b"p").messages("Auth/Authenticate")[0]["token"].decode()
        fields = {":method": "POST", ":path": "/v3/kv/range", **client.fields}
        streams = [client.open(headers({**fields, "authorization": f"{token[:-20]}{number:04}{token[-16:]}"}), b'{"key":"aw=="}') for number in range(2000)]
        client.send(b"".join(frame(DATA, END_STREAM, stream.number) for stream in streams))
        assert client.finish(streams[0]).status == 401, client
        count = 0
        while not streams[-1].is_closed and client.call("Auth/AuthStatus").is_closed:
            count += 1
        check("at least 100 gRPC calls succeed one after another between 2,000 requests with forged tokens", count >= 100, count)


@pytest.mark.parametrize("kind", ["unread ranges", "unread events", "header fields", "bodies"])
def test_memory_of_the_gateway(kind: str, tmp_path: Path) -> None:
    """Each kind would use more than 300 MB without a limit."""
    certificates = Certificates(str(tmp_path))
    server = SecureServer(certificates)
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, server.client() as other, HTTP2Client(server.endpoint, certificates.context("h2"), window=0) as client:
        other.call("KV/Put", key=b"k", value=bytes(1 << 20))
        block = headers({":method": "POST", ":path": "/v3/kv/put", **client.fields})
        for number in range(4000 if kind == "header fields" else 300):
            if kind == "header fields":
                client.open(block + field("a", "b", form=0x40) + bytes([0x80 | 62]) * 1800)
            elif kind == "bodies":
                client.open(block, bytes(1 << 20))
            else:
                path, body = ("kv/range", b'{"key":"aw=="}') if kind == "unread ranges" else ("watch", b'{"create_request":{"key":"aw==","start_revision":1}}')
                stream = client.start_request("POST", "/v3/" + path, body)
                assert client.wait(lambda: stream.blocks or stream.is_closed), (number, client)  # pylint: disable=cell-var-from-loop
        # This response follows the previous requests through the same threads.
        last = client.start_request("GET", "/health")
        assert client.wait(lambda: last.blocks or last.is_closed), client
        megabytes = server.memory("RssAnon") >> 20
        check(f"{kind} need at most 240 MB of 512, and probes succeed", megabytes <= 240 and last.status == 200, f"{megabytes} MB, {last}")


@pytest.mark.parametrize("port", ["metrics", "client"])
def test_ignored_frames_use_no_memory(port: str, tmp_path: Path) -> None:
    """The response cannot be sent, and every read of the server ends within a frame."""
    certificates = Certificates(str(tmp_path))
    with SecureServer(certificates) as server, HTTP2Client(server.metrics if port == "metrics" else server.endpoint, certificates.context("h2"), window=0) as client:
        stream = client.new_stream()
        client.send(frame(HEADERS, END_HEADERS, stream.number, headers({":method": "GET", ":path": "/metrics", **client.fields, "expect": "100-continue"})))
        frames = (frame(DATA, 0, stream.number, b"x") + frame(0x55, 0, 0, bytes(100))) * 10_000
        client.send(frames[:5])
        for _ in range(60):
            client.send(frames[5:] + frames[:5])
        megabytes = server.memory("RssAnon") >> 20
        check(f"{port} port: 70 MB of short frames need at most 40 MB", megabytes <= 40, f"{megabytes} MB")


# Addresses

@pytest.mark.parametrize("wildcard", ["0.0.0.0", "[::]"])
def test_wildcard_addresses(wildcard: str) -> None:
    """Go listens on both IP versions for either wildcard address (net/ipsock_posix.go)."""
    ports = {name: free_port() for name in ("client-http", "metrics", "peer")}
    server = Server(flags=[word for name in ("client-http", "metrics") for word in (f"--listen-{name}-urls", f"http://{wildcard}:{ports[name]}")])
    grpc_port = server.endpoint.split(":")[1]
    set_flag(server, "--listen-client-urls", f"http://{wildcard}:{grpc_port}")
    set_flag(server, "--listen-peer-urls", f"http://{wildcard}:{ports['peer']}")
    with server:
        for host in ("127.0.0.1", "[::1]"):
            problems = {name: failure(f"{host}:{port}", "/version" if name == "peer" else "/health") for name, port in ports.items()}
            for name, problem in {"client": put_failure(f"{host}:{grpc_port}"), **problems}.items():
                check(f"the {name} port on {wildcard} accepts connections to {host}", not problem, problem)


OWN_ADDRESS, OTHER_ADDRESS = "10.78.0.1", "10.78.0.2"
LOCAL_ADDRESS_GATE = "--feature-gates=SetMemberLocalAddr=true"


@pytest.fixture(name="addresses")
def local_addresses() -> Iterator[None]:
    """Adds two addresses. By default, a connection to a local address has the same address as its source."""
    for address in (OWN_ADDRESS, OTHER_ADDRESS):
        command_line("ip", "address", "add", f"{address}/32", "dev", "lo")
    yield
    for address in (OWN_ADDRESS, OTHER_ADDRESS):
        command_line("ip", "address", "delete", f"{address}/32", "dev", "lo")


@pytest.mark.usefixtures("addresses")
@pytest.mark.parametrize(("advertised", "is_enabled", "source"), [
    (OWN_ADDRESS, True, OWN_ADDRESS), (OWN_ADDRESS, False, OTHER_ADDRESS), ("127.0.0.5", True, OTHER_ADDRESS), (f"127.0.0.5,{OWN_ADDRESS}", True, OWN_ADDRESS)])
def test_source_address(advertised: str, is_enabled: bool, source: str) -> None:
    """The feature gate selects the first advertised peer address that is not a loopback address (server/embed/config.go, `InferLocalAddr`)."""
    urls = [f"http://{host}:{free_port()}" for host in advertised.split(",")]
    with socket.create_server((OTHER_ADDRESS, 0)) as peer, contextlib.closing(
            Server(flags=[LOCAL_ADDRESS_GATE] if is_enabled else [], peer_url=",".join(urls))) as server:
        set_flag(server, "--initial-cluster", ",".join([*(f"m1={url}" for url in urls), f"m2=http://{OTHER_ADDRESS}:{peer.getsockname()[1]}"]))
        server.launch()
        peer.settimeout(2 * PATIENCE)
        sources = set()
        for _ in range(4):  # requests, streams and probes
            connection, (host, _) = peer.accept()
            connection.close()
            sources.add(host)
        check(f"connections to a peer have the source {source}", sources == {source}, sources)


class Hosts:
    """Assigns peer addresses to the members of a cluster."""

    def __init__(self, listening: Sequence[str], advertised: Optional[Sequence[str]] = None) -> None:
        self.listening, self.advertised = listening, advertised or listening

    def location(self, number: int) -> Location:
        port = free_port()
        return Location(free_endpoint(), f"{self.listening[number - 1]}:{port}", f"{self.advertised[number - 1]}:{port}")


def peer_flags(authority: Authority, name: str, hosts: str) -> Sequence[str]:
    certificate, key = authority.issue(name, hosts=hosts)
    return ["--peer-cert-file", certificate, "--peer-key-file", key, "--peer-client-cert-auth", "--peer-trusted-ca-file", authority.certificate]


def formation_failure(network: Hosts, names: Sequence[str], folder: Path, flags: Sequence[str] = ()) -> str:
    """Starts members with peer TLS, whose certificates have the given alternative names. Returns a log unless they elect a leader."""
    authority = Authority(str(folder))
    with contextlib.closing(Cluster(["martlet"] * len(names), Settings(scheme="https", flags=flags), network)) as cluster:
        for member, hosts in zip(cluster.members, names):
            member.extra = peer_flags(authority, member.name, hosts)
        for member in cluster.members:
            member.launch()
        try:
            for member in cluster.members:
                member.wait(2 * PATIENCE)
            return ""
        except RuntimeError as error:
            return str(error)


@pytest.mark.usefixtures("addresses")
def test_cluster_with_source_addresses(tmp_path: Path) -> None:
    """A member accepts a peer only from an address in the peer's certificate."""
    hosts = [OWN_ADDRESS, OTHER_ADDRESS]
    problem = formation_failure(Hosts(hosts), [f"IP:{host}" for host in hosts], tmp_path, [LOCAL_ADDRESS_GATE])
    check("members with several addresses form a cluster", not problem, problem)


# Host names

@pytest.mark.parametrize(("host", "pattern"), [("member.cluster.test.", "member.cluster.test"), ("a.etcd", "*.etcd")])
def test_names_in_peer_urls(host: str, pattern: str, tmp_path: Path) -> None:
    with name_server(["--address=/cluster.test/etcd/127.0.0.1", "--local=/cluster.test/etcd/"]):
        problem = formation_failure(Hosts(["127.0.0.1"] * 2, [host] * 2), [f"DNS:{pattern}, IP:127.0.0.1"] * 2, tmp_path)
        check(f"members at {host} with certificates for {pattern} form a cluster", not problem, problem)


def test_names_of_a_source_address(tmp_path: Path) -> None:
    """A wildcard must match one of the names from the reverse lookup of the peer's address (client/pkg/transport/listener_tls.go)."""
    certificates = Certificates(str(tmp_path))
    records = [f"--ptr-record=7.0.0.127.in-addr.arpa,peer.{domain}.test" for domain in ("first", "second")]
    hosts = "127.0.0.1 localhost\n127.0.0.8 peer.canonical.test peer.alias.test\n127.0.0.8 peer.line.test\n"
    peers = {("127.0.0.7", "*.first.test"): True, ("127.0.0.7", "*.second.test"): True, ("127.0.0.7", "*.alias.test"): False,
             ("127.0.0.8", "*.canonical.test"): True, ("127.0.0.8", "*.alias.test"): True, ("127.0.0.8", "*.line.test"): True,
             ("127.0.0.8", "*.first.test"): False}
    flags = ["--peer-client-cert-auth", "--peer-trusted-ca-file", certificates.authority.certificate]
    with name_server(records), system_file("/etc/hosts", hosts), SecureServer(certificates, flags) as server:
        for (address, pattern), is_accepted in peers.items():
            tls = certificates.context(pair=certificates.authority.issue("peer", hosts=f"DNS:{pattern}"))
            problem = failure(server.peer, "/version", tls=tls, source=address)
            check(f"a peer at {address} with a certificate for {pattern} is {'accepted' if is_accepted else 'rejected'}", (not problem) == is_accepted, problem)


# Paths

# Targets and their redirections by ServeMux (Go 1.26.3, net/http/server.go, `findHandler`).
REDIRECTIONS: Dict[str, str] = {
    "//health": "/health", "/a/../health": "/health", "/./version": "/version", "/../version": "/version", "/health/.": "/health", "/a//b/": "/a/b/",
    "/v3//kv/range": "/v3/kv/range", "//health?serializable=true&exclude=NOSPACE": "/health?serializable=true&exclude=NOSPACE"}


def test_path_cleaning() -> None:
    with PlainServer() as server:
        for port, endpoint in server.ports.items():
            with HTTPClient(endpoint) as client:
                def response(method: str, target: str) -> tuple:
                    status, fields, text = client.request(method, target)  # pylint: disable=cell-var-from-loop
                    return status, fields["Location"], fields["Content-Type"], text

                html = "text/html; charset=utf-8"
                expected = {("GET", target): (307, location, html, f'<a href="{location.replace("&", "&amp;")}">Temporary Redirect</a>.\n\n')
                            for target, location in REDIRECTIONS.items()}
                expected |= {("HEAD", "//health"): (307, "/health", html, ""), ("POST", "//health"): (307, "/health", None, "")}
                expected |= {("GET", target): (404, None, "text/plain; charset=utf-8", "404 page not found\n") for target in ("/health/", "/%2e/version", "/%2Fhealth")}
                for request, wanted in expected.items():
                    found = response(*request)
                    check(f"{port} port: {' '.join(request)} has the status {wanted[0]}", found == wanted, found)


# Start and shutdown

def test_start_beside_silent_peers(tmp_path: Path) -> None:
    """A new member waits a second for each peer that might know it. A TLS handshake without a response must not prolong this."""
    flags = peer_flags(Authority(str(tmp_path)), "member", "IP:127.0.0.1")
    with contextlib.closing(Cluster(["martlet"] * 3, Settings(scheme="https", flags=flags), Hosts(["127.0.0.1"] * 3))) as cluster, contextlib.ExitStack() as stack:
        first, *others = cluster.members
        silent = [stack.enter_context(socket.create_server(("127.0.0.1", int(other.peer_url.rsplit(":", 1)[1])))) for other in others]
        first.launch()
        assert (connected := select.select(silent, [], [], 30)[0]), first.log_tail()
        remaining = [listener for listener in silent if listener not in connected]
        check("the member tries the next peer within 4 s", not remaining or select.select(remaining, [], [], 4)[0], first.log_tail())


def test_shutdown_completes_a_slow_response() -> None:
    """The system's buffer has accepted the whole response. A close would make the client's next window update reset the connection. etcd fails this test."""
    with PlainServer() as server, HTTP2Client(server.endpoint, window=16 << 20, receive_buffer=1 << 16) as client:
        client.call("KV/Put", key=b"k", value=bytes(1_400_000))
        call = client.start_call("KV/Range", ends=True, key=b"k")
        assert client.wait(lambda: call.blocks), client
        server.process.terminate()
        start = time.monotonic()
        while not call.is_closed and not client.is_closed:
            time.sleep(max(0.0, start + len(call.body) / 400_000 - time.monotonic()))
            client.receive()
            client.flush()
        check("a response that takes 3.5 s is complete", call.grpc_status == (0, ""), (call, client))


def test_shutdown_with_peer_tls(tmp_path: Path) -> None:
    """A member must not wait until its peers close their connections."""
    flags = peer_flags(Authority(str(tmp_path)), "member", "IP:127.0.0.1")
    with Cluster(["martlet"] * 3, Settings(scheme="https", flags=flags), Hosts(["127.0.0.1"] * 3)) as cluster:
        def check_shutdown(name: str, member: Member) -> None:
            start = time.monotonic()
            member.stop()
            seconds = time.monotonic() - start
            note(f"{name} stops in {seconds:.2f} s")
            check(f"SIGTERM stops {name} within 3 s", seconds < 3, f"{seconds:.1f} s")

        stopped, unresponsive = cluster.followers()
        unresponsive.pause()
        check_shutdown("a follower with an unresponsive peer", stopped)
        unresponsive.resume()
        stopped.start()
        cluster.settle()
        check_shutdown("the leader", cluster.leader())
