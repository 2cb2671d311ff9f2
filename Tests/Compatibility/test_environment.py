"""Behaviour that etcd receives from Go's runtime and its `net` package."""
import contextlib
import os
import pathlib
import resource
import signal
import socket
import ssl
import subprocess
import threading

import pytest

from support.certificates import Authority, context
from support.checks import check
from support.cluster import Cluster, Location, Settings
from support.http_client import HTTPClient
from support.servers import MARTLETUTL, SERVER, Server, free_port, run, wait_until


def test_the_limit_of_open_files_is_raised():
    server = Server()
    server.command[:0] = ["sh", "-c", 'ulimit -S -n 300 && exec "$@"', "sh"]
    with server:
        soft, hard = resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE)
    check("the soft limit is the hard one", soft == hard, (soft, hard))


@pytest.mark.parametrize("kibibytes", [128, 1024, 1 << 30])
def test_stack_limits(kibibytes):
    server = Server()
    server.command[:0] = ["prlimit", f"--stack={kibibytes << 10}"]
    with server, HTTPClient(server.endpoint) as client:
        def status(depth: int) -> int:
            return client.request("POST", "/v3/kv/txn", '{"success":[{"request_txn":' * depth + '{"success":[{"request_put":{"key":"YQ=="}}]}' + "}]}" * depth)[0]

        statuses = [status(depth) for depth in range(1, 400)]
        check("no depth of a transaction overflows a stack", statuses[0] == 200 and statuses[-1] == 400, statuses)
        server.process.terminate()
        check("SIGTERM starts a shutdown", server.process.wait(30) == 0 and "received signal" in server.log_tail(20_000), server.log_tail())


def preloading(name, folder):
    """Builds a library from a C file in `support`. Returns the start of a command that loads it."""
    library = folder / f"{name}.so"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, os.path.join(os.path.dirname(__file__), "support", f"{name}.c")], check=True)
    return ["env", f"LD_PRELOAD={library}"]


def test_interrupted_file_operations_are_repeated(tmp_path):
    server = Server(flags=["--snapshot-count=2", "--max-snapshots=1"])
    server.command.append(f"--audit-log={server.folder}/audit.log")
    server.command[:0] = [*preloading("interrupt_calls", tmp_path), f"INTERRUPTED_PATH={server.folder}"]
    with server, server.client() as client:
        def snapshots():
            return {path.name for path in pathlib.Path(server.folder).rglob("*.snap")}

        assert wait_until(lambda: client.call("KV/Put", key=b"k") and snapshots())
        first = snapshots()
        check("old snapshots are removed", wait_until(lambda: client.call("KV/Put", key=b"k") and not first & snapshots()), server.log_tail())
        check("the member shuts down", server.stop() == 0, server.log_tail())


def test_the_limit_of_threads(tmp_path):
    limit, log = tmp_path / "limit", tmp_path / "member.log"
    preloaded = [*preloading("refuse_threads", tmp_path), f"REFUSE_THREADS={limit}"]
    pair, port = Authority(str(tmp_path)).issue("server"), free_port()
    server = Server(flags=["--cert-file", pair[0], "--key-file", pair[1], "--listen-metrics-urls", f"https://127.0.0.1:{port}", "--log-level=debug",
                           "--log-outputs", str(log), "--enable-log-rotation", "--log-rotation-config-json", '{"maxsize": 1, "compress": true}'])
    server.command[:0] = preloaded
    with server, server.client() as client:
        limit.touch()
        with socket.create_connection(("127.0.0.1", port), timeout=30) as stranger, contextlib.suppress(ConnectionResetError):
            stranger.sendall(b"not TLS")
            stranger.recv(1)
        check("the log is rotated", wait_until(lambda: client.call("KV/Put", key=b"k" * 1000) and list(tmp_path.glob("member-*.log")), interval=0))
        check("the member shuts down", server.stop() == 0, server.log_tail())
    result = subprocess.run([*preloaded, SERVER], cwd=tmp_path, capture_output=True, text=True, timeout=30, check=False)
    check("a failed start names its reason", result.returncode != 0 and "failed to create a thread" in result.stderr, result.stderr)


def test_signals_without_a_meaning_are_ignored():
    with Server() as server, server.client() as client:
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGPROF, signal.SIGXCPU, signal.SIGXFSZ, signal.SIGRTMAX):
            server.process.send_signal(number)
        check("the member continues", not client.rejection("KV/Put", key=b"k"))


def test_closed_standard_streams():
    with Server() as server:
        server.stop()
        subprocess.run(["sh", "-c", '"$@" >&- 2>&-', "sh", MARTLETUTL, "defrag", "--data-dir", server.data], check=True)
        files = [path for path in pathlib.Path(server.path("snap")).iterdir() if b"defragment" in path.read_bytes()]
    check("no file receives the log", not files, files)


def test_the_gateway_as_the_first_process():
    command = ["unshare", "--pid", "--fork", "--kill-child", SERVER, "gateway", "start", f"--listen-addr=127.0.0.1:{free_port()}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as parent:
        assert "ready to proxy" in parent.stderr.readline()
        os.kill(int(pathlib.Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text(encoding="ascii")), signal.SIGTERM)
        check("SIGTERM ends it", wait_until(lambda: parent.poll() is not None, 10))
        parent.kill()


def test_a_mapped_address_is_dialed_where_sockets_default_to_ipv6_only():
    prepare = 'ip link set lo up && echo 1 > /proc/sys/net/ipv6/bindv6only && exec "$@"'
    with contextlib.closing(Server()) as server:
        server.command[:0] = ["unshare", "--net", "sh", "-c", prepare, "sh"]
        server.launch()
        assert wait_until(lambda: "ready to serve client requests" in server.log_tail(100_000))
        endpoint = server.endpoint.replace("127.0.0.1", "[::ffff:127.0.0.1]")
        found = run("nsenter", f"--net=/proc/{server.process.pid}/ns/net", MARTLETUTL, "top", "--endpoints", endpoint)
        check("the client connects", found[0] == 0, found)


class NameServer:
    """Resolves every name to 127.0.0.1, except for the first labels in `silent` and `unknown`. Also chooses the addresses of members."""

    def __init__(self, connection):
        self.connection, self.silent, self.unknown, self.denial_count = connection, set(), set(), 0

    def location(self, number):
        port = free_port()
        return Location(f"127.0.0.1:{free_port()}", f"127.0.0.1:{port}", f"m{number}.etcd.test:{port}")

    def serve(self):
        """RFC 1035, section 4.1."""
        with contextlib.suppress(OSError):
            while (received := self.connection.recvfrom(512))[0]:
                query, client = received
                label, question = query[13:13 + query[12]], query[12:query.index(0, 12) + 5]
                is_known = label not in self.unknown
                answer = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4\x7f\0\0\1" if is_known and question[-3] == 1 else b""
                self.denial_count += not is_known
                if label not in self.silent:
                    header = query[:2] + bytes([0x85, 0x80 if is_known else 0x83, 0, 1, 0, bool(answer)]) + bytes(4)
                    self.connection.sendto(header + question + answer, client)


@pytest.fixture(name="names")
def names_fixture(tmp_path):
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30\n")
    subprocess.run(["mount", "--bind", tmp_path / "resolv.conf", "/etc/resolv.conf"], check=True)
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.bind(("127.0.0.1", 53))
        names = NameServer(connection)
        threading.Thread(target=names.serve, daemon=True).start()
        yield names
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)  # ends the thread's wait
    subprocess.run(["umount", "/etc/resolv.conf"], check=True)


def test_a_name_without_a_response(names):
    names.silent.add(b"m3")
    with contextlib.closing(Cluster(["martlet"] * 3, Settings(), names)) as cluster:
        for member in cluster.members[:2]:
            member.launch()
        with cluster.members[0].client() as client:
            check("the other two members form a quorum", wait_until(lambda: not client.rejection("KV/Put", timeout=1, key=b"k"), 25))


@pytest.fixture(name="waiting")
def waiting_fixture(names):
    """A new member that waits for its own name."""
    names.unknown.add(b"m1")
    with contextlib.closing(Cluster(["martlet"], Settings(), names)) as cluster:
        member = cluster.members[0]
        member.extra = ["--initial-advertise-peer-urls", "http://" + member.location.peer]
        member.launch()
        assert wait_until(lambda: names.denial_count >= 2)
        yield member


def test_a_name_that_appears_after_the_start(names, waiting):
    names.unknown.clear()
    with waiting.client() as client:
        check("the member starts", wait_until(lambda: not client.rejection("KV/Put", timeout=1, key=b"k"), 15), waiting.log_tail())


def test_a_shutdown_ends_the_wait_for_a_name(waiting):
    waiting.process.terminate()
    check("the process ends", wait_until(lambda: not waiting.alive(), 15))


def test_a_shutdown_ends_a_lookup(names, waiting):
    """The resolver would wait for a minute."""
    names.silent.add(b"m1")
    count = names.denial_count
    assert wait_until(lambda: names.denial_count >= count + 2)
    waiting.process.terminate()
    check("the process ends", wait_until(lambda: not waiting.alive(), 15))


def test_peers_whose_address_has_no_response(names, tmp_path):
    names.silent.add(b"77")
    authority, url = Authority(str(tmp_path)), f"https://127.0.0.1:{(port := free_port())}"
    pair = authority.issue("member")
    tls = context(authority.certificate, *pair)
    flags = ["--listen-peer-urls", url, "--peer-cert-file", pair[0], "--peer-key-file", pair[1], "--peer-trusted-ca-file", authority.certificate]
    with Server(flags=flags, peer_url=url) as server, contextlib.ExitStack() as stack:
        before = len(os.listdir(f"/proc/{server.process.pid}/task"))
        connections = []
        for _ in range(100):
            with contextlib.suppress(ssl.SSLError):
                plain = socket.create_connection(("127.0.0.1", port), 10, ("127.0.0.77", 0))
                connections.append(stack.enter_context(tls.wrap_socket(plain, server_hostname="localhost")))
        count = len(os.listdir(f"/proc/{server.process.pid}/task")) - before
        check("the connections share a thread", 0 < count < 10, count)
        before = server.memory("VmHWM")
        connections[0].settimeout(2)
        with contextlib.suppress(OSError):
            connections[0].sendall(bytes(100 << 20))
        growth = server.memory("VmHWM") - before >> 20
        check("input is not buffered during the lookup", growth < 20, f"{growth} MB")
