"""Presents chains to a member, as a client or as a server, and reports the member's verdict."""
import contextlib
import ctypes
import json
import socket
import ssl
import struct

from support import http2
from support.messages import SCHEMA, encode
from support.variants.keys import OPENSSL, parse

ACCEPTED, REJECTED = "accepted", "rejected"
TLS12, TLS13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
TIMEOUT_SECONDS = 20
HANDSHAKE_RECORD, CERTIFICATE_MESSAGE = 22, 11
SSL_CTRL_CHAIN_CERT = 89


class Presenter:
    """One side of TLS connections that presents a chain, however weak it is, and accepts every certificate of the other side."""

    def __init__(self, chain, is_server=False):
        self.chain, self.messages = chain, {}
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname, self.context.verify_mode = False, ssl.CERT_NONE
        self.context.set_ciphers("DEFAULT:@SECLEVEL=0")
        self.context._msg_callback = self.observe  # pylint: disable=protected-access  # no public interface shows the messages
        self.load_chain()

    def load_chain(self):
        """Passes the chain directly to OpenSSL, because `load_cert_chain` fails for a certificate with invalid extensions."""
        context = ctypes.c_void_p.from_address(id(self.context) + object.__basicsize__)  # SSL_CTX is the first field of CPython's object
        first, *others = self.chain.presented
        assert OPENSSL.SSL_CTX_use_certificate_ASN1(context, len(first.der), first.der) == 1
        assert OPENSSL.SSL_CTX_use_PrivateKey(context, first.key.handle) == 1
        for certificate in others:
            assert OPENSSL.SSL_CTX_ctrl(context, SSL_CTRL_CHAIN_CERT, ctypes.c_long(0), parse(OPENSSL.d2i_X509, certificate.der)) == 1
        OPENSSL.ERR_clear_error()

    def observe(self, _connection, direction, _version, record, kind, data):
        if (record, kind) == (HANDSHAKE_RECORD, CERTIFICATE_MESSAGE):
            self.messages[direction] = data

    def has_presented(self):
        """Returns whether the last handshake contained the exact bytes of the chain. OpenSSL silently omits a certificate that it finds unsuitable."""
        return all(certificate.der in self.messages.get("write", b"") for certificate in self.chain.presented)

    def received_count(self):
        """Returns the number of certificates that the other side presented in the last handshake, which used TLS 1.2."""
        rest, count = self.messages["read"][7:], 0
        while rest:
            rest, count = rest[3 + int.from_bytes(rest[:3], "big"):], count + 1
        return count

    def verdict(self, exchange):
        """Returns the result of an exchange. A failure is a rejection only if the member has received the chain, and then ended the connection."""
        self.messages.clear()
        try:
            return exchange()
        except TimeoutError:
            return "timeout"
        except (ssl.SSLError, ConnectionError, EOFError) as error:
            reason = getattr(error, "reason", None) or "EOF"
            is_remote = "ALERT" in reason or "EOF" in reason
            return REJECTED if self.chain.is_negotiable or is_remote and self.has_presented() else f"not presented ({reason})"


class Dialer(Presenter):
    """A client or a peer that connects to a member."""

    def wrap(self, connection, protocol, version):
        self.context.minimum_version = self.context.maximum_version = version
        self.context.set_alpn_protocols([protocol])
        return self.context.wrap_socket(connection)

    def https(self, port, version=TLS13, source="127.0.0.1"):
        """Returns the verdict of a client or peer port on an HTTP request."""
        def exchange():
            with self.wrap(plain, "http/1.1", version) as connection, connection.makefile("rb") as reader:
                connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
                status = read_exactly(reader, 12)[9:].decode()
                return ACCEPTED if status == "200" else f"status {status}"

        with connect(port, source) as plain:
            return self.verdict(exchange)

    def grpc(self, port, version, users):
        """Returns the verdict on gRPC calls, with the user. Each of `users` may read only the key with its own name."""
        def exchange():
            with self.wrap(plain, "h2", version) as connection, connection.makefile("rb") as reader:
                connection.sendall(http2.PREFACE + http2.frame(http2.SETTINGS, 0, 0))
                for position, user in enumerate(users):
                    if can_read(connection, reader, 2 * position + 1, user.encode()):
                        return f"user {json.dumps(user[:12])}"
                return "no user"

        with connect(port) as plain:
            return self.verdict(exchange)

    def alert(self, port, protocol, version):
        """Returns the local address of a connection and the alert that ends it. Sends no request, which could cause a reset before the alert is read."""
        with connect(port) as plain:
            address = "{}:{}".format(*plain.getsockname())
            try:
                with self.wrap(plain, protocol, version) as connection:
                    connection.settimeout(5)
                    return address, "data" if connection.recv(1) else "no alert"
            except OSError as error:
                return address, getattr(error, "reason", None) or repr(error)


class FakePeer(Presenter):
    """A server that a member dials."""

    def __init__(self, chain, port):
        super().__init__(chain, is_server=True)
        self.listener = socket.create_server(("127.0.0.1", port))
        self.listener.settimeout(TIMEOUT_SECONDS)

    def serve(self):
        """Returns the verdict of the first connection: the member has accepted the chain if a request arrives."""
        def exchange():
            with self.listener:
                plain, _ = self.listener.accept()
            plain.settimeout(TIMEOUT_SECONDS)
            with plain, self.context.wrap_socket(plain, server_side=True) as connection, connection.makefile("rb") as reader:
                read_exactly(reader, 1)
                return ACCEPTED

        return self.verdict(exchange)


@contextlib.contextmanager
def connect(port, source="127.0.0.1"):
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS, (source, 0)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield connection


def read_exactly(reader, size):
    data = reader.read(size)
    if len(data) < size:
        raise EOFError
    return data


def can_read(connection, reader, stream, key):
    """Calls Range, and returns whether it succeeds. grpcio cannot present most variants. Only a successful call has a message, so no header is decoded."""
    request = encode(SCHEMA.methods[http2.REQUEST[":path"]][0], {"key": key, "serializable": True})
    connection.sendall(http2.frame(http2.HEADERS, http2.END_HEADERS, stream, http2.headers(http2.REQUEST | {":scheme": "https"}))
                       + http2.frame(http2.DATA, http2.END_STREAM, stream, http2.message(request)))
    has_message = False
    while True:
        length, kind, flags, number = struct.unpack(">3sBBI", read_exactly(reader, 9))
        payload = read_exactly(reader, int.from_bytes(length, "big"))
        if number == stream:
            has_message = has_message or kind == http2.DATA and bool(payload)
            if kind == http2.RST_STREAM or kind in (http2.DATA, http2.HEADERS) and flags & http2.END_STREAM:
                return has_message
