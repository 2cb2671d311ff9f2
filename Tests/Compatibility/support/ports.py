"""Starts servers with several ports, with and without TLS."""
import ssl
from typing import Optional, Sequence, Tuple

from support.certificates import Authority, credentials
from support.servers import Server, free_port


def free_endpoint() -> str:
    return f"127.0.0.1:{free_port()}"


def set_flag(server: Server, flag: str, value: str) -> None:
    """Replaces the value of a flag that every `Server` has."""
    server.command[server.command.index(flag) + 1] = value


class Certificates:
    """An authority and the certificate of a server."""

    def __init__(self, folder: str) -> None:
        self.authority = Authority(folder)
        self.certificate, self.key = self.authority.issue("server")

    def context(self, *protocols: str, pair: Optional[Tuple[str, str]] = None) -> ssl.SSLContext:
        """Returns the context of a client that offers protocols with ALPN. `pair` is the client's certificate and key."""
        context = ssl.create_default_context(cafile=self.authority.certificate)
        if protocols:
            context.set_alpn_protocols(protocols)
        if pair:
            context.load_cert_chain(*pair)
        return context


class SecureServer(Server):
    """A server with TLS on its client port (`endpoint`), `metrics` and `peer`. `plain` is a second client port without TLS."""

    def __init__(self, certificates: Certificates, flags: Sequence[str] = (), pair: Sequence[str] = ()) -> None:
        """`pair` is the certificate and key with which `client` connects."""
        self.plain, self.metrics, self.peer = free_endpoint(), free_endpoint(), free_endpoint()
        super().__init__(
            flags=["--cert-file", certificates.certificate, "--key-file", certificates.key, "--peer-cert-file", certificates.certificate,
                   "--peer-key-file", certificates.key, "--listen-metrics-urls", f"https://{self.metrics}", *flags],
            credentials=credentials(certificates.authority.certificate, *pair))
        set_flag(self, "--listen-client-urls", f"https://{self.endpoint},http://{self.plain}")
        set_flag(self, "--listen-peer-urls", f"https://{self.peer}")
