"""Tests the lookups for the certificates of peers, for listeners and for the TCP gateway. The expected behaviour is that of etcd 3.7.1."""
import contextlib
import socket
from pathlib import Path
from typing import Iterator, Tuple

from support.capacity import PATIENCE, failure
from support.checks import check
from support.names import name_server, system_file
from support.ports import Certificates, SecureServer, set_flag
from support.servers import Server, wait_until
from test_gateway import Gateway


def test_names_of_a_source_address(tmp_path: Path) -> None:
    """A wildcard must match one of the names from the reverse lookup of the peer's address (client/pkg/transport/listener_tls.go)."""
    certificates = Certificates(str(tmp_path))
    records = [f"--ptr-record=7.0.0.127.in-addr.arpa,peer.{domain}.test" for domain in ("first", "second")]
    hosts = "127.0.0.1 localhost\n127.0.0.8 peer.canonical.test peer.alias.test\n127.0.0.8 peer.line.test\n"
    peers = {("127.0.0.7", "*.first.test"): True, ("127.0.0.7", "*.second.test"): True, ("127.0.0.7", "*.alias.test"): False,
             ("127.0.0.8", "*.canonical.test"): True, ("127.0.0.8", "*.alias.test"): True, ("127.0.0.8", "*.line.test"): True,
             ("127.0.0.8", "*.first.test"): False}
    for number, (label, is_valid) in enumerate({"_a-1": True, "7": True, "-a": False, "a-": False, "a!b": False, "*": False}.items()):
        records.append(f"--ptr-record=9.0.0.127.in-addr.arpa,{label}.domain{number}.test")
        hosts += f"127.0.0.10 {label}.domain{number}.test\n"
        peers |= {(address, f"*.domain{number}.test"): is_valid for address in ("127.0.0.9", "127.0.0.10")}
    flags = ["--peer-client-cert-auth", "--peer-trusted-ca-file", certificates.authority.certificate]
    with name_server(records), system_file("/etc/hosts", hosts), SecureServer(certificates, flags) as server:
        for (address, pattern), is_accepted in peers.items():
            tls = certificates.context(pair=certificates.authority.issue("peer", hosts=f"DNS:{pattern}"))
            problem = failure(server.peer, "/version", tls=tls, source=address)
            check(f"a peer at {address} with a certificate for {pattern} is {'accepted' if is_accepted else 'rejected'}", (not problem) == is_accepted, problem)


@contextlib.contextmanager
def request_during_a_reverse_lookup(folder: Path, name: str, lookup_seconds: int) -> Iterator[Tuple[socket.socket, socket.socket]]:
    """Sends a request from 127.0.0.7 with a certificate for a name. Yields its connection, and the socket of the name server."""
    certificates = Certificates(str(folder))
    flags = ["--peer-client-cert-auth", "--peer-trusted-ca-file", certificates.authority.certificate]
    tls = certificates.context(pair=certificates.authority.issue("peer", hosts=f"DNS:{name}"))
    with system_file("/etc/resolv.conf", f"nameserver 127.0.0.9\noptions timeout:{lookup_seconds} attempts:1\n"), \
            socket.socket(type=socket.SOCK_DGRAM) as name_socket:
        name_socket.bind(("127.0.0.9", 53))
        name_socket.settimeout(20)
        with system_file("/etc/hosts", "127.0.0.1 localhost\n"), SecureServer(certificates, flags) as server:
            host, port = server.peer.split(":")
            with tls.wrap_socket(socket.create_connection((host, int(port)), 60, ("127.0.0.7", 0)), server_hostname=host) as peer:
                peer.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                yield peer, name_socket


def test_a_silent_name_server_only_delays_a_peer(tmp_path: Path) -> None:
    """The reverse lookup takes longer than a handshake may. /etc/hosts then confirms the name."""
    with request_during_a_reverse_lookup(tmp_path, "peer.test", 11) as (peer, name_socket):
        assert name_socket.recv(512), "no reverse lookup"
        with system_file("/etc/hosts", "127.0.0.7 peer.test\n"):
            assert b" 200 " in peer.recv(100)


def test_a_lost_query_is_repeated_before_its_timeout(tmp_path: Path) -> None:
    """All connections of a peer wait for the same lookup, so its forwarded renewals would be too late. In etcd, each has its own."""
    with request_during_a_reverse_lookup(tmp_path, "*.test", 30) as (peer, name_socket):
        query, source = name_socket.recvfrom(512)
        assert name_socket.recvfrom(512) == (query, source)
        question, name = query[12:query.index(0, 12) + 5], b"\4peer\4test\0"
        name_socket.sendto(query[:2] + b"\x81\x80\0\1\0\1\0\0\0\0" + question + question + bytes([0, 0, 0, 0, 0, len(name)]) + name, source)
        assert b" 200 " in peer.recv(100)


def test_a_long_list_of_hosts() -> None:
    """Block lists have 500,000 lines."""
    server = Server()
    set_flag(server, "--listen-client-urls", "http://" + server.endpoint.replace("127.0.0.1", "localhost"))
    with system_file("/etc/hosts", "127.0.0.7 localhost\n" + "0.0.0.0 advertisements.example.test\n" * 500_000), contextlib.closing(server):
        server.launch()
        assert wait_until(lambda: not failure(server.endpoint.replace("127.0.0.1", "127.0.0.7"), "/version"), 2 * PATIENCE), server.log_tail()


def test_the_gateway_waits_for_a_slow_lookup() -> None:
    """It takes longer than two attempts to connect may."""
    with system_file("/etc/resolv.conf", "nameserver 127.0.0.9\noptions timeout:21 attempts:1\n"), socket.socket(type=socket.SOCK_DGRAM) as name_socket, \
            socket.create_server(("127.0.0.7", 0)) as member, system_file("/etc/hosts", "127.0.0.7 member.test\n"):
        name_socket.bind(("127.0.0.9", 53))
        with Gateway(f"--endpoints=member.test:{member.getsockname()[1]}") as gateway, system_file("/etc/nsswitch.conf", "hosts: dns files\n"), \
                socket.create_connection(("127.0.0.1", gateway.port)) as client:
            client.sendall(b"request")
            member.settimeout(40)
            with member.accept()[0] as connection:
                assert connection.recv(100) == b"request"


def test_the_gateway_survives_thousands_of_unreachable_addresses() -> None:
    """TCP cannot connect to a multicast address."""
    with system_file("/etc/hosts", "".join(f"224.1.{number >> 8}.{number & 255} member.test\n" for number in range(30_000))), \
            Gateway("--endpoints=member.test:2379") as gateway, socket.create_connection(("127.0.0.1", gateway.port), 60) as client:
        assert client.recv(1) == b"" and gateway.wait("deactivated endpoint") and gateway.process.poll() is None
