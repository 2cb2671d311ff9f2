"""Replaces the revocation list or the authorities of a running server, which must close the connections that are no longer permitted.

etcd 3.6.14 checks a certificate only during the handshake."""
import contextlib
import json
import os
import re
import resource
import shutil
import socket
import ssl
import threading
import time
from pathlib import Path
from typing import Dict, Tuple, Union

import pytest

from support.capacity import failure
from support.certificates import Authority, replace
from support.checks import check
from support.http2_client import HTTP2Client
from support.http_client import HTTPClient, b64
from support.ports import Certificates, SecureServer, free_endpoint, set_flag
from support.servers import RELEASES, SERVER, Server, etcd_program, wait_until
from support.variants import der, x509
from support.variants.keys import shared_key

WATCH = "Watch/Watch"
CLOSING_SECONDS = 10


class Watch:
    """A gRPC connection with a watch."""

    def __init__(self, endpoint: str, tls: ssl.SSLContext) -> None:
        self.client = HTTP2Client(endpoint, tls)
        self.stream = self.client.start_call(WATCH, create_request={"key": b"k"})
        assert self.client.wait(lambda: self.stream.messages(WATCH)), (self.stream, self.client)

    def is_closed_within(self, seconds: float) -> bool:
        return self.client.wait(lambda: self.client.is_closed, seconds)

    def works(self) -> bool:
        self.client.call("KV/Put", key=b"k")
        return self.client.wait(lambda: len(self.stream.messages(WATCH)) == 2)

    def close(self) -> None:
        self.client.close()


class IdleConnection:
    """An HTTP/1.1 connection after its first request."""

    def __init__(self, endpoint: str, tls: ssl.SSLContext, path: str) -> None:
        self.client, self.path = HTTPClient(endpoint, tls=tls), path
        self.client.connection.connect()
        self.client.connection.auto_open = False  # a new connection would hide that the server has closed this one
        assert self.works()

    def is_closed_within(self, seconds: float) -> bool:
        self.client.connection.sock.settimeout(seconds)
        try:
            return not self.client.connection.sock.recv(1)
        except OSError as error:
            return not isinstance(error, TimeoutError)

    def works(self) -> bool:
        try:
            return self.client.request("GET", self.path)[0] == 200
        except OSError:
            return False

    def close(self) -> None:
        self.client.close()


def connect(server: SecureServer, certificates: Certificates, pair: Tuple[str, str], stack: contextlib.ExitStack) -> Dict[str, Union[Watch, IdleConnection]]:
    """Opens a connection of each kind with a certificate."""
    http = certificates.context("http/1.1", pair=pair)
    connections = {"a gRPC connection with a watch": Watch(server.endpoint, certificates.context("h2", pair=pair)),
                   "an idle connection to the client port": IdleConnection(server.endpoint, http, "/health"),
                   "an idle connection to the metrics port": IdleConnection(server.metrics, http, "/health"),
                   "an idle connection to the peer port": IdleConnection(server.peer, http, "/version")}
    for connection in connections.values():
        stack.callback(connection.close)
    return connections


@pytest.mark.parametrize("change", ["revocation", "revocation without the server's key", "removal of the authority"])
def test_established_connections(change: str, tmp_path: Path) -> None:
    """No client connects after the change, so the server must notice the new file by itself."""
    certificates, is_revocation = Certificates(str(tmp_path)), change.startswith("revocation")
    authority, other = certificates.authority, Authority(str(tmp_path), "other")
    permitted, excluded = authority.issue("permitted"), (authority if is_revocation else other).issue("excluded")
    authorities, revocations = tmp_path / "authorities.crt", str(tmp_path / "current.crl")
    authorities.write_bytes(Path(authority.certificate).read_bytes() + Path(other.certificate).read_bytes())
    flags = ["--client-cert-auth", "--trusted-ca-file", str(authorities), "--peer-client-cert-auth", "--peer-trusted-ca-file", str(authorities)]
    if is_revocation:
        replace(authority.revoke(), revocations)
        flags += ["--client-crl-file", revocations, "--peer-crl-file", revocations]
    with SecureServer(certificates, flags, permitted) as server, contextlib.ExitStack() as stack:
        remaining, closing = (connect(server, certificates, pair, stack) for pair in (permitted, excluded))
        if change.endswith("key"):
            Path(certificates.key).unlink()
        if is_revocation:
            replace(authority.revoke("excluded"), revocations)
        else:
            replace(authority.certificate, str(authorities))
        deadline = time.monotonic() + CLOSING_SECONDS
        for name, connection in closing.items():
            check(f"{change}: {name} is closed within {CLOSING_SECONDS} s", connection.is_closed_within(max(0.1, deadline - time.monotonic())), "it is open")
        for name, connection in remaining.items():
            check(f"{change}: {name} of another client continues", connection.works(), server.log_tail())


def test_padded_chains_do_not_delay_their_revocation(tmp_path: Path) -> None:
    """Each verification tries 97 false issuers. Two for each connection would take about a minute."""
    certificates, root = Certificates(str(tmp_path)), x509.authority()
    middle = x509.authority(root)
    leaf = x509.leaf(middle, serial=1 << 60)
    padding = [middle.but(key=shared_key("P-384"), subject_id=x509.subject_key_id(x509.key_id(middle.key))) for _ in range(97)]
    files = {"chain": b"".join(certificate.pem for certificate in [leaf, *padding, middle]), "key": leaf.key.pem, "revoked": x509.revocation_list(middle, []),
             "authorities": root.pem + Path(certificates.authority.certificate).read_bytes()}
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    flags = ["--client-cert-auth", "--trusted-ca-file", str(tmp_path / "authorities"), "--client-crl-file", str(tmp_path / "revoked")]
    tls = certificates.context("http/1.1", pair=(str(tmp_path / "chain"), str(tmp_path / "key")))
    with SecureServer(certificates, flags, certificates.authority.issue("permitted")) as server, contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(IdleConnection(server.endpoint, tls, "/version"))) for _ in range(500)]
        (tmp_path / "new").write_bytes(x509.revocation_list(middle, [leaf.serial]))
        replace(str(tmp_path / "new"), str(tmp_path / "revoked"))
        deadline = time.monotonic() + CLOSING_SECONDS
        open_count = sum(not connection.is_closed_within(max(0.001, deadline - time.monotonic())) for connection in connections)
        check(f"500 revoked connections are closed within {CLOSING_SECONDS} s", not open_count, f"{open_count} are open")


def test_a_stolen_authority_does_not_delay_its_removal(tmp_path: Path) -> None:
    """Each connection has its own leaf, and 97 false issuers that count only after the removal. Their verification would take minutes."""
    certificates, root, authorities = Certificates(str(tmp_path)), x509.authority(), tmp_path / "authorities"
    padding = b"".join(root.but(key=shared_key("P-384"), subject_id=x509.subject_key_id(x509.key_id(root.key)), signer=root.key).pem for _ in range(97))
    authorities.write_bytes(root.pem + Path(certificates.authority.certificate).read_bytes())
    permitted = certificates.authority.issue("permitted")
    with SecureServer(certificates, ["--client-cert-auth", "--trusted-ca-file", str(authorities)], permitted) as server, contextlib.ExitStack() as stack:
        def connect_with(pair: Tuple[str, str]) -> Watch:
            return stack.enter_context(contextlib.closing(Watch(server.endpoint, certificates.context("h2", pair=pair))))

        honest, stolen = connect_with(permitted), []
        for _ in range(600):
            leaf = x509.leaf(root)
            (tmp_path / "pair").write_bytes(leaf.pem + padding + leaf.key.pem)
            stolen.append(connect_with((str(tmp_path / "pair"),) * 2))
        replace(certificates.authority.certificate, str(authorities))
        deadline = time.monotonic() + CLOSING_SECONDS
        open_count = sum(not watch.is_closed_within(max(0.05, deadline - time.monotonic())) for watch in stolen)
        check(f"600 connections of the removed authority are closed within {CLOSING_SECONDS} s", not open_count, f"{open_count} are open")
        check("a connection with a short chain continues", honest.works(), server.log_tail())


def test_costly_constraints_below_a_renewed_authority_do_not_delay_a_revocation(tmp_path: Path) -> None:
    """Each check of these name constraints takes up to 0.3 s. Handshakes in the same second share one."""
    certificates, root = Certificates(str(tmp_path)), x509.authority()
    middle = x509.authority(root, more=x509.name_constraints(excluded=[f"DNS:{number}{'x' * 1990}" for number in range(24)]))
    leaf, own = x509.leaf(middle, names=x509.alternative_names(*["DNS:*.a"] * 10_000)), Path(certificates.authority.certificate).read_bytes()
    files = {"pair": leaf.pem + middle.pem + leaf.key.pem, "authorities": root.pem + own, "renewed": root.but().pem + own,
             "revoked": x509.revocation_list(root, []), "new": x509.revocation_list(root, [1 << 60])}
    victim = x509.leaf(root, serial=1 << 60)
    for name, content in (files | {"victim": victim.pem + victim.key.pem}).items():
        (tmp_path / name).write_bytes(content)
    flags = ["--client-cert-auth", "--trusted-ca-file", str(tmp_path / "authorities"), "--client-crl-file", str(tmp_path / "revoked")]
    with SecureServer(certificates, flags, certificates.authority.issue("permitted")) as server, contextlib.ExitStack() as stack:
        contexts = [certificates.context("h2", pair=(str(tmp_path / name),) * 2) for name in ("victim", "pair")]
        revoked, *costly = (stack.enter_context(contextlib.closing(Watch(server.endpoint, tls))) for tls in contexts[:1] + contexts[1:] * 500)
        replace(str(tmp_path / "renewed"), str(tmp_path / "authorities"))
        check("a connection continues with a renewed authority", not revoked.is_closed_within(3), server.log_tail())
        replace(str(tmp_path / "new"), str(tmp_path / "revoked"))
        check(f"a revoked connection is closed within {CLOSING_SECONDS} s", revoked.is_closed_within(CLOSING_SECONDS), "it is open")
        check("a connection with costly constraints continues", costly[0].works(), server.log_tail())


@pytest.mark.parametrize("together", [True, False], ids=["one record", "two records"])
def test_no_pipelined_request_follows_a_revocation(together: bool, tmp_path: Path) -> None:
    """The put waits behind a lock, in the server or in its socket, until the connection has been closed."""
    certificates = Certificates(str(tmp_path))
    authority, revocations = certificates.authority, str(tmp_path / "current.crl")
    permitted, excluded = authority.issue("permitted"), authority.issue("excluded")
    replace(authority.revoke(), revocations)
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.certificate, "--client-crl-file", revocations]
    with SecureServer(certificates, flags, permitted) as server, HTTPClient(server.endpoint, tls=certificates.context("http/1.1", pair=permitted)) as owner, \
            contextlib.closing(IdleConnection(server.endpoint, certificates.context("http/1.1", pair=excluded), "/health")) as revoked:
        def request(path: str, **fields: str) -> bytes:
            body = json.dumps(fields)
            return f"POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()

        def count(key: str) -> int:
            return int(owner.call("kv/range", key=b64(key), range_end=b64(key + "~")).get("count", 0))

        leases = [owner.call("lease/grant", TTL=600)["ID"] for _ in range(2)]
        held = owner.call("lock/lock", name=b64("lock"), lease=leases[0])["key"]
        lock, put = request("lock/lock", name=b64("lock"), lease=leases[1]), request("kv/put", key=b64("key"))
        revoked.client.connection.sock.sendall(lock + put * together)
        assert wait_until(lambda: count("lock") == 2)
        revoked.client.connection.sock.sendall(put)
        replace(authority.revoke("excluded"), revocations)
        assert revoked.is_closed_within(CLOSING_SECONDS)
        check("the waiting call is cancelled", wait_until(lambda: count("lock") == 1, 5))
        owner.call("lock/unlock", key=held)
        check("the put is not executed", not wait_until(lambda: count("key"), 1))


def test_revocation_while_the_list_keeps_changing(tmp_path: Path) -> None:
    certificates, revocations = Certificates(str(tmp_path)), str(tmp_path / "current.crl")
    authority = certificates.authority
    pair = authority.issue("excluded")
    replace(authority.revoke(), revocations)
    lists = [shutil.copy(authority.revoke("excluded"), tmp_path / "first.crl")]
    # With this period, the server's checks of each second see different lists.
    for name in "abcdef":
        authority.issue(name)
        lists.append(shutil.copy(authority.revoke(name), tmp_path / f"{name}.crl"))
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.certificate, "--client-crl-file", revocations]
    with SecureServer(certificates, flags, pair) as server, contextlib.closing(Watch(server.endpoint, certificates.context("h2", pair=pair))) as watch:
        for step in range(4 * CLOSING_SECONDS):
            replace(str(lists[step % len(lists)]), revocations)
            if is_closed := watch.is_closed_within(0.25):
                break
        check("the connection is closed while the changes continue", is_closed, server.log_tail())


def test_revocation_during_a_transient_failure(tmp_path: Path) -> None:
    """The server cannot open the new list at first, and the file does not change again."""
    certificates, revocations = Certificates(str(tmp_path)), str(tmp_path / "current.crl")
    authority = certificates.authority
    pair = authority.issue("excluded")
    replace(authority.revoke(), revocations)
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.certificate, "--client-crl-file", revocations]
    with SecureServer(certificates, flags, pair) as server, contextlib.closing(Watch(server.endpoint, certificates.context("h2", pair=pair))) as watch:
        def failure_count() -> int:
            return Path(server.log).read_text(encoding="utf-8").lower().count("current.crl: too many open files")

        limits = resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
        replace(authority.revoke("excluded"), revocations)
        assert wait_until(failure_count, CLOSING_SECONDS), server.log_tail()
        assert not watch.is_closed_within(2.5)
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, limits)
        check("the list applies once it is readable", watch.is_closed_within(CLOSING_SECONDS), "the connection is open")
        check("the failure is logged once", failure_count() == 1, server.log_tail())


@pytest.mark.parametrize("revoked", ["late", "other"])
def test_revocation_during_a_handshake(revoked: str, tmp_path: Path) -> None:
    """The client holds back the last byte of its handshake, so that the server has already verified its certificate."""
    certificates, revocations = Certificates(str(tmp_path)), str(tmp_path / "current.crl")
    authority = certificates.authority
    pair, _ = authority.issue("late"), authority.issue("other")
    replace(authority.revoke(), revocations)
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.certificate, "--client-crl-file", revocations]
    with SecureServer(certificates, flags, pair) as server, socket.create_connection(server.endpoint.split(":"), CLOSING_SECONDS) as connection:
        received, unsent = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = certificates.context("http/1.1", pair=pair).wrap_bio(received, unsent, server_hostname="localhost")
        while not session.version():
            try:
                session.do_handshake()
            except ssl.SSLWantReadError:
                connection.sendall(unsent.read())
                assert received.write(connection.recv(65_536))
        connection.sendall(unsent.read(unsent.pending - 1))
        replace(authority.revoke(revoked), revocations)
        session.write(b"GET /version HTTP/1.0\r\n\r\n")
        connection.sendall(unsent.read())
        received.write(connection.makefile("rb").read())
        response = b""
        with contextlib.suppress(ssl.SSLError):
            response = session.read(4096)
        check(f"the revocation of {revoked} applies at the end of the handshake", (b" 200 " in response) == (revoked == "other"), response)


def test_revocation_beside_a_certificate_that_openssl_rejects(tmp_path: Path) -> None:
    """Go's parser ignores a further field at the end of a certificate."""
    certificates, revocations = Certificates(str(tmp_path)), str(tmp_path / "current.crl")
    authority = certificates.authority
    permitted, excluded = authority.issue("permitted"), authority.issue("excluded")
    replace(authority.revoke(), revocations)
    flags = ["--client-cert-auth", "--trusted-ca-file", authority.certificate, "--client-crl-file", revocations]
    with SecureServer(certificates, flags, permitted) as server, contextlib.closing(Watch(server.endpoint, certificates.context("h2", pair=excluded))) as watch:
        path = Path(certificates.certificate)
        fields = ssl.PEM_cert_to_DER_cert(path.read_text(encoding="ascii"))[4:]
        path.write_bytes(ssl.DER_cert_to_PEM_cert(der.sequence(fields, b"\5\0")).encode())
        replace(authority.revoke("excluded"), revocations)
        check("the revoked client is closed", watch.is_closed_within(CLOSING_SECONDS), server.log_tail())
        problems = [failure(server.endpoint, "/version", certificates.context(pair=pair)) for pair in (permitted, excluded)]
        check("only the other client can connect, with the server's previous certificate", not problems[0] and problems[1], problems)


def test_probes_while_a_revocation_list_is_read(tmp_path: Path) -> None:
    """Reading a pipe blocks like reading a very long list. No client connects, so only the scrapes notice the files."""
    certificates, revocations, metrics = Certificates(str(tmp_path)), str(tmp_path / "current.crl"), free_endpoint()
    authority, pair = certificates.authority, certificates.authority.issue("permitted")
    replace(authority.revoke(), revocations)
    server = SecureServer(certificates, ["--trusted-ca-file", authority.certificate, "--client-crl-file", revocations], pair)
    set_flag(server, "--listen-metrics-urls", f"http://{metrics}")
    with server, HTTPClient(metrics, 5) as client:
        def remaining_seconds() -> float:
            return float(re.findall(r'martlet_certificate_expiration\S*"client"\S* (\S+)', client.request("GET", "/metrics")[2])[0]) - time.time()

        for new, path in zip(authority.issue("short", seconds=60), (certificates.certificate, certificates.key)):
            replace(new, path)
        check("the metric follows a new certificate", wait_until(lambda: remaining_seconds() <= 60))
        os.mkfifo(revocations + ".pipe")
        os.rename(revocations + ".pipe", revocations)
        problems = {failure(metrics, path) for path in ("/metrics", "/livez") * 3}
        check("scrapes and probes do not wait for the list", problems == {""}, problems)
        server.kill()


def test_a_pipe_is_read_only_once(tmp_path: Path) -> None:
    """A second read of the pipe would block all handshakes."""
    certificates, pipe = Certificates(str(tmp_path)), tmp_path / "pipe"
    os.mkfifo(pipe)
    threading.Thread(target=pipe.write_bytes, args=[Path(certificates.authority.certificate).read_bytes()], daemon=True).start()
    with SecureServer(certificates, ["--trusted-ca-file", str(pipe)], certificates.authority.issue("client")) as server:
        pipe.touch()
        with server.client() as client:
            client.call("KV/Put", key=b"k")


@pytest.mark.parametrize("binary", [SERVER, etcd_program(list(RELEASES)[-1])], ids=["martlet", "etcd"])
def test_a_peer_client_certificate_alone_is_never_read(binary: str) -> None:
    with Server(binary, ["--peer-client-cert-file=/missing", "--peer-client-key-file=/missing"]) as server, server.client() as client:
        client.call("KV/Put", key=b"k")
