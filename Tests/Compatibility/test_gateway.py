"""Tests `gateway start` in front of a cluster, with the stock etcdctl, members that stop and return, and etcd's command lines."""
import re
import resource
import select
import socket
import subprocess
import tempfile
import time

from support.checks import check
from support.discovery import DOMAIN
from support.names import name_server, system_file, without_ipv6
from support.servers import ETCD, ETCDCTLS, SERVER, Server, environment, free_port, log_records, run, wait_until


class Gateway:
    cpu_seconds = Server.cpu_seconds

    def __init__(self, *flags):
        self.port = free_port()
        self.log = tempfile.NamedTemporaryFile(prefix="martlet-gateway-")
        # As in a container, the process may not administer the network.
        self.process = subprocess.Popen(["setpriv", "--bounding-set=-net_admin", SERVER, "gateway", "start", f"--listen-addr=127.0.0.1:{self.port}", *flags],
                                        stderr=self.log, env=environment())

    def wait(self, message, seconds=10):
        """Waits for a message in the log. Returns its first record, or None."""
        return wait_until(lambda: next((record for record in log_records(self.log.name) if record["msg"].startswith(message)), None), seconds)

    def etcdctl(self, *words, stdin=""):
        return run(ETCDCTLS["3.5"], f"--endpoints=127.0.0.1:{self.port}", *words, stdin=stdin)

    def __enter__(self):
        self.wait("ready to proxy client requests")
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(10)
        self.log.close()


def test_forwarding():
    with Server() as first, Server() as second:
        stopped = f"127.0.0.1:{free_port()}"
        with Gateway(f"--endpoints=http://{first.endpoint},{stopped},{second.endpoint}", "--retry-delay=200ms") as gateway:
            large = "x" * 1_000_000
            put = gateway.etcdctl("put", "large", stdin=large)
            with first.client() as one, second.client() as two:
                counts = [len(client.call("KV/Range", key=b"large").get("kvs", [])) for client in (one, two)]
            check("etcdctl writes a megabyte to one of the endpoints", put[0] == 0 and sorted(counts) == [0, 1], (put, counts))
            reads = [gateway.etcdctl("get", "large", "--print-value-only")[1].strip() for _ in range(4)]
            check("connections are distributed over the endpoints", sorted(len(read) for read in reads) == [0, 0, len(large), len(large)], [len(read) for read in reads])
            deactivated = gateway.wait("deactivated endpoint")
            check("an unavailable endpoint is deactivated", deactivated and deactivated["address"] == stopped and deactivated["interval"] == "200ms", deactivated)
            check("a deactivated endpoint is tried again", gateway.wait("failed to activate endpoint (stay inactive for another interval)"))
            first.kill()
            check("requests of new clients succeed while a member is stopped", all(gateway.etcdctl("endpoint", "health")[0] == 0 for _ in range(3)))
            first.start()
            back = gateway.wait("activated")
            check("a restarted member receives connections again", back and back["address"] == first.endpoint, back)


def test_a_client_waits_while_the_gateway_has_no_descriptors():
    with Server() as server, Gateway(f"--endpoints={server.endpoint}") as gateway:
        limits = resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
        with socket.create_connection(("127.0.0.1", gateway.port), timeout=10) as client:
            client.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            before = gateway.cpu_seconds()
            time.sleep(2)
            assert gateway.cpu_seconds() - before < 0.2
            resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE, limits)
            assert client.recv(100).startswith(b"HTTP/1.1 200")


def test_ipv4_precedes_a_unique_local_address():
    """RFC 6724, 2.1"""
    subprocess.run(["ip", "address", "add", "fd00::5", "dev", "lo", "nodad"], check=True)
    try:
        with system_file("/etc/hosts", "fd00::5 both.test\n127.0.0.5 both.test\n"), \
                socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True) as member, \
                Gateway(f"--endpoints=both.test:{member.getsockname()[1]}") as gateway, socket.create_connection(("127.0.0.1", gateway.port)):
            member.settimeout(10)
            with member.accept()[0] as connection:
                assert connection.getsockname()[0] == "::ffff:127.0.0.5"
    finally:
        subprocess.run(["ip", "address", "delete", "fd00::5/128", "dev", "lo"], check=True)


def test_wildcard_endpoint_without_ipv6():
    """Go dials 0.0.0.0 if it cannot connect to [::]."""
    with without_ipv6(), socket.create_server(("127.0.0.1", 0)) as member, Gateway(f"--endpoints=[::]:{member.getsockname()[1]}") as gateway, \
            socket.create_connection(("127.0.0.1", gateway.port)):
        member.settimeout(10)
        member.accept()[0].close()


def test_discovery_with_tls():
    """Like etcd, uses the endpoints of SRV records that accept a connection. A paused member completes no handshake."""
    with socket.create_server(("127.0.0.1", 0)) as paused:
        ports = [paused.getsockname()[1], free_port()]
        records = [f"--srv-host=_etcd-client-ssl._tcp.{DOMAIN},m{port}.{DOMAIN},{port},1,1" for port in ports]
        with name_server([*records, f"--address=/{DOMAIN}/127.0.0.1"]), Gateway(f"--discovery-srv={DOMAIN}") as gateway:
            ready, rejected = gateway.wait("ready to proxy client requests"), gateway.wait("failed to validate discovered endpoints")
            check("an endpoint that accepts connections is used", ready["endpoints"] == [f"m{ports[0]}.{DOMAIN}.:{ports[0]}"], ready)
            check("a closed port is rejected", f"m{ports[1]}" in rejected["error"] and "refused" in rejected["error"], rejected)


def test_a_name_listens_on_its_ipv4_address(tmp_path):
    hosts, port = tmp_path / "hosts", free_port()
    hosts.write_text("::1 both.test\n127.0.0.1 both.test\n")
    command = ["unshare", "--mount", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh", SERVER, "gateway", "start", f"--listen-addr=both.test:{port}"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as gateway:
        listener = wait_until(lambda: run("ss", "-Hltn", f"sport = :{port}")[1])
        gateway.kill()
    assert f"127.0.0.1:{port}" in listener


def test_keepalive():
    """Probes both sides of an idle connection after 15 s, like etcd. The system's default is two hours."""
    with socket.create_server(("127.0.0.1", 0)) as member, Gateway(f"--endpoints=127.0.0.1:{member.getsockname()[1]}") as gateway:
        member.settimeout(10)
        with socket.create_connection(("127.0.0.1", gateway.port)), member.accept()[0]:
            sockets = run("ss", "-tno", f"sport = :{gateway.port} or dport = :{member.getsockname()[1]}")[1]
        check("both connections are probed within seconds", len(re.findall(r"keepalive,[\d.]+(?:sec|ms)", sockets)) == 2, sockets)


def test_watches():
    with Server() as server, Gateway(f"--endpoints={server.endpoint}") as gateway:
        watch = subprocess.Popen([ETCDCTLS["3.5"], f"--endpoints=127.0.0.1:{gateway.port}", "watch", "k"], stdout=subprocess.PIPE, text=True, env=environment())
        ready, end = [], time.time() + 10
        with server.client() as client:
            while not ready and time.time() < end:
                client.call("KV/Put", key=b"k", value=b"v")
                ready = select.select([watch.stdout], [], [], 0.1)[0]
        text = "".join(watch.stdout.readline() for _ in range(3)) if ready else ""
        watch.kill()
        watch.wait()
        check("a watch receives its events", text == "PUT\nk\nv\n", text)


def test_command_lines():
    cases = [["--listen-addr=foo"], ["--endpoints="], ["--foo"], ["--endpoints=127.0.0.1:24999", "--listen-addr=127.0.0.1:24999"],
             ["--endpoints=nowhere.invalid:1"], ["--listen-addr=nowhere.invalid:1"], ["--retry-delay=x"]]
    different = []
    for arguments in cases:
        etcd, ours = (run(binary, "gateway", "start", *arguments) for binary in (ETCD, SERVER))
        reason = [line for line in etcd[1].splitlines() if line][-1:] if "Usage" not in etcd[1] + etcd[2] else []
        if ours[0] != 1 or etcd[0] != 1 or any(re.sub(r"->.*", "", text) not in ours[2] for text in reason):
            different.append(f"{arguments}: etcd {etcd}, Martlet {ours}")
    check(f"{len(cases) - len(different)} of {len(cases)} command lines are rejected with etcd's reason", not different, "\n       ".join(different))
    code, _, text = run(SERVER, "grpc-proxy", "start")
    check("the error of grpc-proxy suggests the gateway", code == 1 and text.count("\n") == 1 and "gateway start" in text, text)
