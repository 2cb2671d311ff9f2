"""Controls the resolution of host names. It requires separate network and mount namespaces (`lanes.py`)."""
import contextlib
import os
import pathlib
import subprocess
import tempfile
import time
from typing import Iterator, Sequence


@contextlib.contextmanager
def system_file(path: str, text: str) -> Iterator[None]:
    """Replaces a file such as /etc/hosts in this mount namespace."""
    with tempfile.NamedTemporaryFile("w", encoding="ascii", prefix="martlet-test-") as file:
        file.write(text)
        file.flush()
        subprocess.run(["mount", "--bind", file.name, path], check=True)
        try:
            yield
        finally:
            subprocess.run(["umount", "--lazy", path], check=True)


@contextlib.contextmanager
def without_system_authorities() -> Iterator[None]:
    """Hides the certificate authorities of the system and of the gRPC core in this mount namespace."""
    with contextlib.ExitStack() as stack:
        for folder in filter(os.path.isdir, ["/etc/ssl/certs", "/usr/share/grpc"]):
            subprocess.run(["mount", "--types", "tmpfs", "empty", folder], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", folder], check=True)
        yield


@contextlib.contextmanager
def name_server(records: Sequence[str], search: str = "") -> Iterator[None]:
    """Runs dnsmasq on the loopback interface, and selects it in the resolv.conf of this mount namespace."""
    with system_file("/etc/resolv.conf", f"nameserver 127.0.0.1\noptions timeout:1 attempts:2\nsearch {search}\n"), subprocess.Popen(
            ["dnsmasq", "--keep-in-foreground", "--no-resolv", "--no-hosts", "--conf-file=/dev/null", "--user=root", "--listen-address=127.0.0.1",
             "--bind-interfaces", "--no-daemon", *records], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            time.sleep(0.3)
            yield
        finally:
            process.terminate()


@contextlib.contextmanager
def without_ipv6():
    """Disables IPv6 on the loopback interface of the tests' network namespace."""
    setting = pathlib.Path("/proc/sys/net/ipv6/conf/lo/disable_ipv6")
    setting.write_text("1", encoding="ascii")
    try:
        yield
    finally:
        setting.write_text("0", encoding="ascii")
