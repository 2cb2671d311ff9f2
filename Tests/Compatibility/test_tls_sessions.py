"""An earlier connection proves nothing about a later one. A resumed session would skip the checks of the client's certificate."""
import base64
import pathlib
import socket
import ssl
import tempfile

import pytest

from support.certificates import Authority, context as client_context, credentials
from support.checks import check
from support.http2 import PREFACE, SETTINGS, frame
from support.servers import Server, free_port

REQUESTS = {"h2": PREFACE + frame(SETTINGS, 0, 0), "http/1.1": b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"}
EACH_VERSION = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=lambda version: version.name)


def connect(context, endpoint, protocol, session=None):
    """Makes a request. Returns whether the session was resumed, and the session for a further connection."""
    with context.wrap_socket(socket.create_connection(endpoint.split(":"), 10), server_hostname="localhost", session=session) as connection:
        connection.sendall(REQUESTS[protocol])
        assert connection.recv(1)  # tickets of TLS 1.3 precede the response
        return connection.session_reused, connection.session


@EACH_VERSION
def test_sessions_are_not_resumed(version):
    with tempfile.TemporaryDirectory(prefix="martlet-sessions-") as folder:
        authority, peer, metrics = Authority(folder), f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        pair = authority.issue("member")
        flags = [f"--{prefix}{flag}" for prefix in ("", "peer-")
                 for flag in (f"cert-file={pair[0]}", f"key-file={pair[1]}", f"trusted-ca-file={authority.certificate}", "client-cert-auth")]
        flags += [f"--listen-peer-urls=https://{peer}", f"--listen-metrics-urls=https://{metrics}"]
        with Server(flags=flags, credentials=credentials(authority.certificate, *pair)) as server:
            for name, endpoint, protocol in (("gRPC", server.endpoint, "h2"), ("HTTP", server.endpoint, "http/1.1"), ("peers", peer, "http/1.1"),
                                             ("metrics", metrics, "http/1.1")):
                context = client_context(authority.certificate, *pair)
                context.minimum_version = context.maximum_version = version
                context.set_alpn_protocols([protocol])
                _, session = connect(context, endpoint, protocol)
                check(f"{name}: the second connection has a full handshake", not connect(context, endpoint, protocol, session)[0])


def forge(key):
    """Returns the path of a P-256 key with the same public point and another secret. OpenSSL compares only the point with a certificate."""
    lines, forged = pathlib.Path(key).read_text(encoding="ascii").splitlines(), pathlib.Path(key + ".forged")
    encoded = bytearray(base64.b64decode("".join(lines[1:-1])))
    encoded[encoded.index(bytes.fromhex("020101 0420")) + 20] ^= 1  # the version and the secret (RFC 5915, section 3)
    forged.write_text(f"{lines[0]}\n{base64.encodebytes(encoded).decode()}{lines[-1]}\n", encoding="ascii")
    return forged


@EACH_VERSION
def test_each_connection_proves_its_key(version, tmp_path):
    """Connections with the same certificate in the same second share its verdict and its parsed form."""
    authority = Authority(str(tmp_path))
    certificate, key = authority.issue("member")
    owner, thief = (client_context(authority.certificate, certificate, path) for path in (key, forge(key)))
    owner.maximum_version = thief.maximum_version = version
    flags = [f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={authority.certificate}", "--client-cert-auth"]
    with Server(flags=flags, credentials=credentials(authority.certificate, certificate, key)) as server:
        for _ in range(20):
            connect(owner, server.endpoint, "http/1.1")
            with pytest.raises(ssl.SSLError, match="DECRYPT_ERROR"):
                connect(thief, server.endpoint, "http/1.1")
