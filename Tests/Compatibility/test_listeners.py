"""Tests the listeners and outgoing connections of a member: reserved capacity, addresses, paths, host names and shutdown.

The expected behaviour is that of etcd 3.6.14, unless a test states otherwise. `--server` with etcd's path verifies it."""
import contextlib
import http.server
import os
import select
import socket
import threading
import time
from pathlib import Path
from typing import Dict, Iterator, Optional, Sequence

import pytest

from support.capacity import FEW_DESCRIPTORS, OPENINGS, PATIENCE, WITH_FEW_DESCRIPTORS, PlainServer, failure, idle_connections, put_failure
from support.certificates import Authority
from support.checks import check, note
from support.cluster import Cluster, Location, Member, Settings, command_line
from support.http2 import WINDOW_UPDATE, frame
from support.http2_client import HTTP2Client
from support.http_client import HTTPClient
from support.names import name_server, system_file
from support.ports import Certificates, SecureServer, free_endpoint, set_flag
from support.servers import Server, free_port, wait_until


# Reserved capacity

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
            problem = failure(server.endpoint, "/version", source="127.0.0.2")
            check(f"{kind} connections: a client at another address can connect, unlike with etcd", not problem, problem)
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


def test_flood_does_not_evict_an_idle_connection_of_another_address() -> None:
    with PlainServer() as server, HTTPClient(server.ports["metrics"], PATIENCE) as client:
        client.connection.source_address = ("127.0.0.2", 0)
        assert client.request("GET", "/livez")[0] == 200
        with idle_connections(server, server.ports["metrics"], 1500, OPENINGS["HTTP"]):
            assert client.request("GET", "/livez")[0] == 200


def test_rejections_beside_a_stalled_log(tmp_path: Path) -> None:
    """Nobody reads the pipe, which has room for about 300 lines."""
    certificates = Certificates(str(tmp_path))
    with contextlib.closing(SecureServer(certificates)) as server:
        server.command[:0] = ["sh", "-c", 'mkfifo pipe && exec "$@" 2<>pipe', "sh"]
        server.start()
        for _ in range(2000):
            with socket.create_connection(("127.0.0.1", int(server.endpoint.split(":")[1])), PATIENCE) as connection:
                connection.sendall(OPENINGS["HTTP"])
                assert connection.recv(1) == b""
        assert failure(server.endpoint, "/health", certificates.context()) == ""
        server.kill()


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


def test_socket_file_with_the_name_of_a_port(tmp_path: Path) -> None:
    """etcd opens no TCP port for these URLs."""
    certificates = Certificates(str(tmp_path))
    server = SecureServer(certificates)
    set_flag(server, "--listen-client-urls", f"unix://{server.endpoint},https://{server.endpoint}")
    with server:
        check("a plain socket file does not open the TLS port to plain text", failure(server.endpoint, "/version"), "the request succeeded")


# Host names

@pytest.mark.parametrize(("host", "pattern"), [("member.cluster.test.", "member.cluster.test"), ("a.etcd", "*.etcd")])
def test_names_in_peer_urls(host: str, pattern: str, tmp_path: Path) -> None:
    with name_server(["--address=/cluster.test/etcd/127.0.0.1", "--local=/cluster.test/etcd/"]):
        problem = formation_failure(Hosts(["127.0.0.1"] * 2, [host] * 2), [f"DNS:{pattern}, IP:127.0.0.1"] * 2, tmp_path)
        check(f"members at {host} with certificates for {pattern} form a cluster", not problem, problem)


# A host in a peer's URL, /etc/hosts, the sources in nsswitch.conf, and the search list. The peer listens on 127.0.0.7.
LOOKUPS = {
    "a final dot in /etc/hosts": ("peer.listed.test", "127.0.0.7 peer.listed.test.", "files dns", ""),
    "a final dot in the URL": ("peer.listed.test.", "127.0.0.7 Peer.listed.test", "files dns", ""),
    "several lines in /etc/hosts": ("peer", "127.0.0.6 peer\n127.0.0.7 peer", "files dns", ""),
    "/etc/hosts before the name server": ("peer.stale.test", "127.0.0.7 peer.stale.test", "files dns", ""),
    "the name server before /etc/hosts": ("peer.cluster.test", "127.0.0.6 peer.cluster.test", "dns files", ""),
    "/etc/hosts after the name server": ("peer.listed.test", "127.0.0.7 peer.listed.test.", "dns files", ""),
    "a search domain that is refused": ("peer", "", "files dns", "refused.test cluster.test"),
    "a search domain that is silent": ("peer", "", "files dns", "silent.test cluster.test")}


@pytest.mark.parametrize("case", LOOKUPS)
def test_lookups(case: str) -> None:
    """dnsmasq refuses the names of other domains. Many container images have no /etc/host.conf."""
    host, hosts, sources, search = LOOKUPS[case]
    records = ["--address=/cluster.test/127.0.0.7", "--address=/stale.test/127.0.0.6", "--local=/cluster.test/stale.test/listed.test/",
               "--server=/silent.test/127.0.0.1#9"]
    with name_server(records, search), system_file("/etc/hosts", f"127.0.0.1 localhost\n{hosts}\n"), system_file("/etc/host.conf", ""), \
            system_file("/etc/nsswitch.conf", f"hosts: {sources}\n"), socket.create_server(("127.0.0.7", 0)) as peer, contextlib.closing(Server()) as server:
        own = server.command[server.command.index("--initial-cluster") + 1]
        set_flag(server, "--initial-cluster", f"{own},other=http://{host}:{peer.getsockname()[1]}")
        server.launch()
        check(f"a member finds its peer with {case}", select.select([peer], [], [], 4 * PATIENCE)[0], host)


@pytest.mark.usefixtures("addresses")
@pytest.mark.parametrize("first", ["::1", OWN_ADDRESS, "203.0.113.1", "0.0.0.0"])
def test_listener_for_localhost(first: str) -> None:
    """Another line precedes the usual one in /etc/hosts. Without `multi on`, the C library returns only that line."""
    server = Server()
    set_flag(server, "--listen-client-urls", "http://" + server.endpoint.replace("127.0.0.1", "localhost"))
    with system_file("/etc/hosts", f"{first} localhost\n127.0.0.1 localhost\n"), system_file("/etc/host.conf", ""), contextlib.closing(server):
        server.launch()
        check("a listener for localhost has the address 127.0.0.1", wait_until(lambda: not failure(server.endpoint, "/version"), 2 * PATIENCE), server.log_tail())
        check("it has no other address", failure(server.endpoint.replace("127.0.0.1", OWN_ADDRESS), "/version"), "the request succeeded")


# Paths

# Targets and their redirections by ServeMux (Go 1.26.3, net/http/server.go, `findHandler`).
REDIRECTIONS: Dict[str, str] = {
    "//health": "/health", "/a/../health": "/health", "/./version": "/version", "/../version": "/version", "/health/.": "/health", "/a//b/": "/a/b/",
    "/v3//kv/range": "/v3/kv/range", "//health?serializable=true&exclude=NOSPACE": "/health?serializable=true&exclude=NOSPACE"}


def test_path_cleaning() -> None:
    """The status is that of etcd 3.7.1, which is built with Go 1.26. Earlier versions of Go send 301."""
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


def test_shutdown_completes_a_slow_response_of_the_gateway() -> None:
    endpoint = free_endpoint()
    with Server(flags=["--listen-client-http-urls", f"http://{endpoint}"]) as server, server.client() as other, \
            HTTP2Client(endpoint, window=16 << 20, receive_buffer=1 << 16) as client:
        other.call("KV/Put", key=b"k", value=bytes(1_000_000))
        stream = client.start_request("POST", "/v3/kv/range", b'{"key":"aw=="}')
        assert client.wait(lambda: stream.blocks), client
        server.process.terminate()
        start = time.monotonic()
        while not stream.is_closed and not client.is_closed:
            time.sleep(max(0.0, start + len(stream.body) / 1_000_000 - time.monotonic()))
            client.receive()
            client.flush()
        check("a response that takes 1.3 s is complete", stream.is_ended, (stream, client))


def test_shutdown_waits_for_a_client_with_http1() -> None:
    """The response exceeds the system's buffers."""
    with Server() as server, server.client() as other, HTTPClient(server.endpoint) as client:
        for number in range(12):
            other.call("KV/Put", key=b"k%d" % number, value=bytes(1_000_000))
        client.connection.request("POST", "/v3/kv/range", '{"key":"aw==","range_end":"bA=="}')
        response = client.connection.getresponse()
        server.process.terminate()
        time.sleep(1)
        check("a client that reads after a second receives the whole response", len(response.read()) > 16_000_000, response.length)


def test_shutdown_completes_a_short_response_without_a_window(tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    with SecureServer(certificates) as server, HTTP2Client(server.endpoint, certificates.context("h2"), window=0) as client:
        stream = client.start_request("GET", "/version")
        assert client.wait(lambda: stream.blocks), client
        server.process.terminate()
        assert client.wait(lambda: client.goaway), client
        client.wait(lambda: stream.is_closed, 0.5)
        stream.receive_window = 1000
        client.send(frame(WINDOW_UPDATE, 0, stream.number, (1000).to_bytes(4, "big")))
        check("the body follows a late window", client.finish(stream).is_ended, stream)


def test_shutdown_completes_a_response_whose_end_waits_for_the_window(tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    with SecureServer(certificates) as server, HTTP2Client(server.endpoint, certificates.context("h2"), window=0) as client:
        stream = client.start_request("HEAD", "/version")
        assert client.wait(lambda: stream.blocks), client
        server.process.terminate()
        assert client.wait(lambda: client.goaway), client
        client.wait(lambda: stream.is_closed, 0.5)
        stream.receive_window = 1000
        client.send(frame(WINDOW_UPDATE, 0, stream.number, (1000).to_bytes(4, "big")))
        check("the stream ends without a reset", client.finish(stream).is_ended, stream)


def test_long_response_that_fills_the_window(tmp_path: Path) -> None:
    class SilentClient(HTTP2Client):
        def handle_data(self, stream, payload: bytes, ends: bool) -> None:
            stream.body += payload
            stream.is_ended = ends

    certificates, query = Certificates(str(tmp_path)), b'{"key":"aw=="}'
    with SecureServer(certificates) as server, HTTP2Client(server.endpoint, certificates.context("h2")) as other:
        assert other.request("POST", "/v3/kv/put", b'{"key":"aw==","value":"%s"}' % (b"A" * 40_000)).status == 200
        with SilentClient(server.endpoint, certificates.context("h2"), window=len(other.request("POST", "/v3/kv/range", query).body)) as client:
            stream = client.start_request("POST", "/v3/kv/range", query)
            check("the last frame ends the stream", client.wait(lambda: stream.is_ended, 5), stream)


def test_incomplete_request_does_not_truncate_the_previous_response(tmp_path: Path) -> None:
    """Some of these responses slightly exceed the buffer of a Unix socket, so that the server reads on before it has sent their end."""
    path, request = str(tmp_path / "s"), b'POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}'
    truncated = []
    with Server(flags=[f"--listen-client-http-urls=unix://{path}"]) as server, server.client() as other:
        for size in range(130_000, 260_000, 10_000):
            other.call("KV/Put", key=b"k", value=bytes(size))
            with socket.socket(socket.AF_UNIX) as client:
                client.settimeout(PATIENCE)
                client.connect(path)
                client.sendall(request + request[:-5])
                time.sleep(0.1)
                client.shutdown(socket.SHUT_WR)
                time.sleep(0.1)
                if b'"count"' not in b"".join(iter(lambda: client.recv(1 << 20), b"")):
                    truncated.append(size)
    check("all responses are complete", not truncated, truncated)


def test_shutdown_ends_a_late_watch(tmp_path: Path) -> None:
    """The request was sent before the client received GOAWAY."""
    certificates = Certificates(str(tmp_path))
    with SecureServer(certificates) as server, HTTP2Client(server.endpoint, certificates.context("h2")) as client:
        client.request("GET", "/version")
        server.process.terminate()
        assert wait_until(lambda: failure(server.plain, "/version"))
        stream = client.finish(client.start_request("POST", "/v3/watch", b'{"create_request":{"key":"aw=="}}'))
        check("the server refuses the watch or ends it with an error, not with its timeout", not stream.blocks or b"server stopped" in stream.body, stream)


def test_shutdown_with_peer_tls(tmp_path: Path) -> None:
    """A member must not wait until its peers close their connections."""
    flags = peer_flags(Authority(str(tmp_path)), "member", "IP:127.0.0.1")
    with Cluster(["martlet"] * 3, Settings(scheme="https", flags=flags), Hosts(["127.0.0.1"] * 3)) as cluster:
        def check_shutdown(name: str, member: Member) -> None:
            start = time.monotonic()
            code = member.stop()
            seconds = time.monotonic() - start
            note(f"{name} stops in {seconds:.2f} s")
            check(f"SIGTERM stops {name} within 3 s, with exit code 0", seconds < 3 and code == 0, f"{seconds:.1f} s, exit code {code}")

        stopped, unresponsive = cluster.followers()
        unresponsive.pause()
        check_shutdown("a follower with an unresponsive peer", stopped)
        unresponsive.resume()
        stopped.start()
        cluster.settle()
        check_shutdown("the leader", cluster.leader())


@pytest.mark.parametrize("method, status", [("GET", 410), ("POST", 403)])
def test_another_server_at_the_address_of_a_member(method: str, status: int) -> None:
    """From a member, these responses mean that the receiver was removed. etcd stops after any 403."""
    paths = []

    class Other(http.server.BaseHTTPRequestHandler):
        def respond(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_error(status if self.command == method else 404)
            if self.command == method and self.path != "/raft/probing" and self.path.startswith("/raft"):
                paths.append(self.path)

        do_GET = do_POST = respond

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Other) as other, Server() as server, server.client() as client:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        try:
            client.call("Cluster/MemberAdd", peerURLs=[b"http://127.0.0.1:%d" % other.server_port], isLearner=True)
            assert wait_until(lambda: len(paths) >= 10), server.log_tail()
            client.call("KV/Put", key=b"k")
        finally:
            other.shutdown()
