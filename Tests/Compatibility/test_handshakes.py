"""Tests unusual and hostile TLS handshakes, and the member's use of OpenSSL (docs/internals/grpc.md)."""
import contextlib
import os
import select
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Dict

import pytest

from support.capacity import OPENINGS, PATIENCE, WITH_FEW_DESCRIPTORS, WITH_LITTLE_MEMORY, failure, idle_connections
from support.certificates import client_hello, openssl
from support.checks import check
from support.ports import Certificates, SecureServer, free_endpoint, set_flag
from support.servers import Server, wait_until
from support.variants import der


def handshake_records(kind: int, body: bytes) -> bytes:
    message = bytes([kind]) + vector(body, 3)
    return b"".join(b"\x16\x03\x03" + vector(message[start:start + 16_384]) for start in range(0, len(message), 16_384))


def vector(content: bytes, width: int = 2) -> bytes:
    return len(content).to_bytes(width, "big") + content


def tls13_hello(further: Dict[int, bytes]) -> bytes:
    """Returns a ClientHello for X25519 and ECDSA, with further extensions."""
    extensions = {43: b"\x02\x03\x04", 10: vector(b"\0\x1d"), 13: vector(b"\4\3"), 51: vector(b"\0\x1d" + vector(os.urandom(32))), **further}
    block = b"".join(number.to_bytes(2, "big") + vector(content) for number, content in extensions.items())
    return handshake_records(1, b"\3\3" + bytes(33) + vector(b"\x13\1") + b"\1\0" + vector(block))


@pytest.mark.parametrize(("curve", "group", "width"), [("prime256v1", 23, 32), ("secp384r1", 24, 48), ("secp521r1", 25, 66)])
def test_key_shares_must_be_on_their_curve(curve: str, group: int, width: int, tmp_path: Path) -> None:
    """The checks of RFC 8446, 4.2.8.2, which must remain although the member omits OpenSSL's check of the subgroup."""
    openssl("ecparam", "-genkey", "-name", curve, "-out", "share.key", cwd=tmp_path)
    openssl("pkey", "-in", "share.key", "-pubout", "-outform", "DER", "-out", "share.der", cwd=tmp_path)
    valid, number = (tmp_path / "share.der").read_bytes()[-1 - 2 * width:], group.to_bytes(2, "big")
    points = {"a valid point": valid, "a point beside the curve": valid[:-1] + bytes([valid[-1] ^ 1]), "the point at infinity": b"\0",
              "the origin": b"\4" + bytes(2 * width), "coordinates outside the field": b"\4" + b"\xff" * 2 * width}
    with SecureServer(Certificates(str(tmp_path))) as server:
        for name, point in points.items():
            with socket.create_connection(server.endpoint.split(":"), PATIENCE) as connection:
                connection.sendall(tls13_hello({10: vector(number), 51: vector(number + vector(point))}))
                expected, kind = ("a ServerHello", b"\x16") if point == valid else ("an alert", b"\x15")
                response = connection.recv(7)
                check(f"{name} receives {expected}", response.startswith(kind), response)


def test_each_handshake_has_a_new_key_share(tmp_path: Path) -> None:
    """The member copies the curve P-256 from a template, which must not contain a key."""
    openssl("ecparam", "-genkey", "-name", "prime256v1", "-out", "share.key", cwd=tmp_path)
    openssl("pkey", "-in", "share.key", "-pubout", "-outform", "DER", "-out", "share.der", cwd=tmp_path)
    point, group = (tmp_path / "share.der").read_bytes()[-65:], b"\0\x17"
    shares = set()
    with SecureServer(Certificates(str(tmp_path))) as server:
        for _ in range(20):
            with socket.create_connection(server.endpoint.split(":"), PATIENCE) as connection:
                connection.sendall(tls13_hello({10: vector(group), 51: vector(group + vector(point))}))
                shares.add(connection.recv(4096).split(b"\0\x33\0\x45" + group + b"\0\x41")[1][:65])
    check("all shares differ", len(shares) == 20, len(shares))


def test_client_that_lists_only_ecdsa_certificates(tmp_path: Path) -> None:
    """Java sends signature_algorithms_cert, and can be restricted to the algorithm of its authority."""
    with SecureServer(Certificates(str(tmp_path))) as server, socket.create_connection(server.endpoint.split(":"), PATIENCE) as connection:
        connection.sendall(tls13_hello({50: vector(b"\4\3")}))
        response = connection.recv(7)
        check("the server continues the handshake", response[:1] == b"\x16", response)


@pytest.mark.parametrize(("kind", "length"), [("authorities", 16_000), ("responders", 10_000), ("authorities", 500)])
def test_memory_of_handshakes(kind: str, length: int, tmp_path: Path) -> None:
    """OpenSSL needs 200 bytes for each empty name in a ClientHello. The shorter list is permitted, and padding makes its handshake long."""
    extensions = {47: vector(b"\0\2\x30\0" * length)} if kind == "authorities" else {5: b"\1" + vector(b"\0\4\xa1\2\x30\0" * length) + vector(b"")}
    if length == 500:
        extensions[21] = bytes(20_000)
    hello = tls13_hello(extensions)
    server = SecureServer(Certificates(str(tmp_path)))
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, contextlib.ExitStack() as stack:
        for _ in range(900):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", int(server.endpoint.split(":")[1])), PATIENCE))
            connection.sendall(hello)
            assert connection.recv(1) == (b"\x16" if length == 500 else b"\x15")  # a handshake or an alert
        megabytes = server.memory("RssAnon") >> 20
        check(f"900 handshakes with {length} {kind} need at most 120 MB of 512", megabytes <= 120, f"{megabytes} MB")


@pytest.mark.parametrize("port", ["client", "peer"])
def test_handshakes_that_announce_long_messages(port: str, tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    server = SecureServer(certificates)
    server.command[:0] = WITH_LITTLE_MEMORY
    endpoint = server.endpoint if port == "client" else server.peer
    with server, idle_connections(server, endpoint, 2000, b"\x16\x03\x03" + vector(b"\1" + (131_000).to_bytes(3, "big"))):
        problem = failure(endpoint, "/version", certificates.context())
        megabytes = server.memory("RssAnon") >> 20
        check(f"2,000 of them on the {port} port need at most 120 MB of 512", megabytes <= 120 and not problem, f"{megabytes} MB {problem}")


def expensive_certificate(algorithm: str) -> bytes:
    """Returns a certificate with a compressed point. Its square root takes OpenSSL 0.4 s, because 2**640 divides the curve's prime minus one."""
    prime = next(number for factor in range(2**15 + 1, 2**16, 2) if pow(3, (number := factor * 2**640 + 1) - 1, number) == 1)
    point = b"\2" + next(x for x in range(2, 99) if pow(x**3 + x + 7, prime // 2, prime) == 1).to_bytes(82, "big")
    curve = der.sequence(der.integer(1), der.sequence(der.oid("1.2.840.10045.1.1"), der.integer(prime)), der.sequence(der.octet_string(b"\1"), der.octet_string(b"\7")),
                         der.octet_string(point), der.integer(101), der.integer(1))
    key, signature = der.sequence(der.sequence(der.oid(algorithm), curve), der.bit_string(point)), der.sequence(der.oid("1.2.840.10045.4.3.2"))
    validity = der.sequence(der.hours_from_now(-1), der.hours_from_now(1))
    return der.sequence(der.sequence(der.integer(1), signature, der.sequence(), validity, der.sequence(), key), signature, der.bit_string(b""))


CURVE_ALGORITHMS = {"EC": "1.2.840.10045.2.1", "SM2": "1.2.156.10197.1.301"}


def tls12_hello(certificates: Certificates) -> bytes:
    """Returns a ClientHello after which the client's certificates are not encrypted."""
    context, output = certificates.context(), ssl.MemoryBIO()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), output, server_hostname="localhost").do_handshake()
    return output.read()


def test_unknown_key_algorithm(tmp_path: Path) -> None:
    """OpenSSL 3.2 and later would keep memory for each algorithm that they parse."""
    certificates = Certificates(str(tmp_path))
    message = handshake_records(11, vector(vector(expensive_certificate("1.2.3.4"), 3), 3))
    with SecureServer(certificates, ["--peer-trusted-ca-file", certificates.authority.certificate]) as server, \
            socket.create_connection(("127.0.0.1", int(server.peer.split(":")[1])), PATIENCE) as connection:
        connection.sendall(tls12_hello(certificates) + message)
        response = connection.makefile("rb").read()
        is_logged = wait_until(lambda: "unsupported type of public key" in server.log_tail(), PATIENCE)
        check("OpenSSL finds no certificate, and the log has the reason", response.endswith(b"\2\x32") and is_logged, (response[-7:], server.log_tail()))


@pytest.mark.parametrize("algorithm", CURVE_ALGORITHMS)
def test_expensive_curves_with_tls12(algorithm: str, tmp_path: Path) -> None:
    certificates = Certificates(str(tmp_path))
    message = handshake_records(11, vector(50 * vector(expensive_certificate(CURVE_ALGORITHMS[algorithm]), 3), 3))
    with SecureServer(certificates, ["--peer-trusted-ca-file", certificates.authority.certificate]) as server:
        start = server.cpu_seconds()
        with socket.create_connection(("127.0.0.1", int(server.peer.split(":")[1])), 60) as connection:
            connection.sendall(tls12_hello(certificates) + message)
            response = connection.makefile("rb").read()
        seconds = server.cpu_seconds() - start
        check("the alert bad certificate needs at most 0.5 s of CPU time", response.endswith(b"\2\x2a") and seconds <= 0.5, f"{seconds:.2f} s {response[-7:]}")


def test_expensive_curves_with_tls13(tmp_path: Path) -> None:
    """The client decodes the certificates too, so it sends few."""
    certificates = Certificates(str(tmp_path))
    pair, chain = certificates.authority.issue("client"), tmp_path / "chain.crt"
    chain.write_text(Path(pair[0]).read_text(encoding="ascii") + 5 * ssl.DER_cert_to_PEM_cert(expensive_certificate(CURVE_ALGORITHMS["EC"])), encoding="ascii")
    context = certificates.context()
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(chain, pair[1])
    with SecureServer(certificates, ["--trusted-ca-file", certificates.authority.certificate], pair) as server:
        start = server.cpu_seconds()
        problem = failure(server.endpoint, "/version", context)
        seconds = server.cpu_seconds() - start
        check("the alert bad certificate needs at most 0.3 s of CPU time", "BAD_CERTIFICATE" in problem and seconds <= 0.3, f"{seconds:.2f} s {problem}")


def junk_handshake(certificates: Certificates, folder: Path) -> bytes:
    """Returns a handshake whose chain needs 100 signature checks."""
    for name in ("junk", "impostor"):
        openssl("req", "-config", "/dev/null", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384", "-nodes", "-subj", "/CN=junk", "-outform", "DER",
                "-addext", "basicConstraints=CA:true", "-addext", f"subjectAltName=DNS:{name}", "-keyout", "key", "-out", name, cwd=str(folder))
    chain = vector((folder / "junk").read_bytes(), 3) + 100 * vector((folder / "impostor").read_bytes(), 3)
    return tls12_hello(certificates) + handshake_records(11, vector(chain, 3))


@pytest.mark.parametrize("empty_count", [0, 3500])
def test_strangers_do_not_delay_a_known_peer(empty_count: int, tmp_path: Path) -> None:
    """Each of 60 addresses sends three expensive handshakes. Empty connections then wait in the listener's backlog."""
    certificates = Certificates(str(tmp_path))
    peer, attack = certificates.context(pair=(certificates.certificate, certificates.key)), junk_handshake(certificates, tmp_path)
    with SecureServer(certificates, ["--peer-trusted-ca-file", certificates.authority.certificate]) as server, contextlib.ExitStack() as stack:
        assert not failure(server.peer, "/version", peer)
        poll, address = select.poll(), ("127.0.0.1", int(server.peer.split(":")[1]))
        for number in range(180):
            connection = stack.enter_context(socket.create_connection(address, PATIENCE, (f"127.0.1.{number % 60}", 0)))
            connection.sendall(attack)
            poll.register(connection, select.POLLRDHUP)
        for _ in range(empty_count):
            socket.create_connection(address, PATIENCE, ("127.0.0.2", 0)).close()
        before = len(poll.poll(0))
        problem = failure(server.peer, "/version", peer)
        count = len(poll.poll(0)) - before
        check("fewer than 30 of them precede the handshake of a known peer", not problem and before < 120 and count < 30, (problem, before, count))


def test_expensive_extension_of_a_server(tmp_path: Path) -> None:
    """OpenSSL 3.0 would copy the long issuer for each distribution point. The policy skips their tag, which has a long form."""
    attribute = der.sequence(der.oid("1.2"), b"\x0c\1a")
    points = der.sequence(*[der.sequence(b"\xbf\0" + vector(b"\xa1" + vector(attribute, 1), 1))] * 2000)
    extensions = der.sequence(der.sequence(der.oid("2.5.29.31"), der.octet_string(points)))
    key = subprocess.run(["openssl", "pkey", "-in", Certificates(str(tmp_path)).key, "-pubout", "-outform", "DER"], capture_output=True, check=True).stdout
    signature, validity = der.sequence(der.oid("1.2.840.10045.4.3.2")), der.sequence(der.hours_from_now(-1), der.hours_from_now(1))
    signed = der.sequence(b"\xa0\3\2\1\2", der.integer(1), signature, der.sequence(*[b"\x31" + vector(attribute, 1)] * 500), validity, der.sequence(), key,
                          b"\xa3\x82" + vector(extensions))
    response = handshake_records(2, b"\3\3" + bytes(33) + b"\xc0\x2b\0" + vector(b"\xff\1\0\1\0")) \
        + handshake_records(11, vector(vector(der.sequence(signed, signature, der.bit_string(b"")), 3), 3)) + handshake_records(0xEE, b"")
    with socket.create_server(("127.0.0.1", 0)) as peer, contextlib.closing(Server(flags=["--peer-auto-tls"], peer_url=f"https://{free_endpoint()}")) as server:
        own = server.command[server.command.index("--initial-cluster") + 1]
        set_flag(server, "--initial-cluster", f"{own},other=https://127.0.0.1:{peer.getsockname()[1]}")
        server.launch()
        peer.settimeout(2 * PATIENCE)
        with peer.accept()[0] as connection:
            connection.settimeout(60)
            connection.sendall(response)
            alert = connection.makefile("rb").read()[-2:]
        megabytes = server.memory("VmHWM") >> 20
        check("the certificate is accepted within 100 MB, and the next message is not", alert == b"\2\x0a" and megabytes <= 100, (alert, megabytes))


def test_configuration_of_openssl_is_ignored(tmp_path: Path) -> None:
    """No algorithm has the required property."""
    certificates, path = Certificates(str(tmp_path)), tmp_path / "openssl.cnf"
    path.write_text("openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n", encoding="ascii")
    server = SecureServer(certificates, ["--trusted-ca-file", certificates.authority.certificate], (certificates.certificate, certificates.key))
    server.command[:0] = ["env", f"OPENSSL_CONF={path}"]
    with server, server.client() as client:
        problem = client.rejection("KV/Put", key=b"k")
        check("a member serves TLS although openssl.cnf requires FIPS", not problem, problem)


def test_crowd_of_handshakes(tmp_path: Path) -> None:
    """All handshakes are in progress at the same time."""
    server = SecureServer(Certificates(str(tmp_path)))
    server.command[:0] = WITH_LITTLE_MEMORY
    with server, contextlib.ExitStack() as stack:
        hello = client_hello("h2", "prime256v1")
        connections = [stack.enter_context(socket.create_connection(("127.0.0.1", int(server.endpoint.split(":")[1])), PATIENCE)) for _ in range(600)]
        for connection in connections:
            connection.sendall(hello)
        assert all(connection.recv(1 << 16) for connection in connections)
        poll = select.poll()
        for connection in connections:
            poll.register(connection, select.POLLRDHUP)
        check("600 ordinary handshakes fit into a container with 512 MiB", not poll.poll(0), len(poll.poll(0)))


@pytest.mark.parametrize("opening", [b"\x16", b"\x16\x03\x03" + vector(b"\1" + (131_000).to_bytes(3, "big")), b""], ids=["short", "long", "silent"])
def test_flood_does_not_evict_a_handshake_of_another_address(opening: bytes, tmp_path: Path) -> None:
    """The flood exceeds the memory for handshakes, or the descriptors if it is silent."""
    certificates = Certificates(str(tmp_path))
    server = SecureServer(certificates)
    server.command[:0] = WITH_LITTLE_MEMORY if opening else WITH_FEW_DESCRIPTORS
    with server, socket.create_connection(("127.0.0.1", int(server.peer.split(":")[1])), PATIENCE, ("127.0.0.2", 0)) as connection:
        received, output = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = certificates.context().wrap_bio(received, output, server_hostname="localhost")

        def complete(operation):
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    connection.sendall(output.read())
                    assert received.write(connection.recv(1 << 16)), "the server has closed the connection"

        complete(session.do_handshake)  # the client's last message stays in `output`
        with idle_connections(server, server.peer, 2500, opening):
            session.write(OPENINGS["HTTP"])
            assert complete(session.read).startswith(b"HTTP/1.1 200")


def test_library_that_uses_openssl_first(tmp_path: Path) -> None:
    """Martlet cannot count the memory of handshakes then. etcd has no such limit."""
    source, library = tmp_path / "early.c", tmp_path / "early.so"
    source.write_text("#include <openssl/crypto.h>\n__attribute__((constructor)) static void use(void) { OPENSSL_malloc(1); }\n")
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, source, "-lcrypto"], check=True)
    with contextlib.closing(SecureServer(Certificates(str(tmp_path)))) as server:
        server.command[:0] = ["env", f"LD_PRELOAD={library}"]
        server.launch()
        assert server.process.wait(20) == 1 and "a preloaded library has used OpenSSL" in server.log_tail()
