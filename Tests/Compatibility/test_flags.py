"""Starts a real etcd 3.5.1 and Martlet with the same command lines, variables and configuration files. Exit codes and the kind of message must be equal.
Where etcd 3.6 differs from 3.5.1, or Martlet differs on purpose, a comment explains it."""
import contextlib
import gzip
import http.client
import json
import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import tempfile

from support.checks import check
from support.servers import ETCD, SERVER, Server, environment, free_port, log_records, wait_until

USAGE = "Usage:"


def startup_error(out):
    """Returns the first error of a program that did not start, from its log or another output."""
    found = []
    for line in out.splitlines():
        try:
            record = json.loads(line)
        except ValueError:
            found.append(line)
            continue
        if record["msg"] == "failed to get cluster response":
            continue  # logged for each member; the resulting error follows
        if record["level"] in ("warn", "fatal") and ("error" in record or record["level"] == "fatal"):
            found.append(record.get("error") or record["msg"])
    text = next((line for line in found if line.strip()), "")
    # Quotes differ between etcd 3.5 and 3.6, and ports between runs.
    return re.sub(r"127\.0\.0\.1:\d{4,5}\b", "127.0.0.1:PORT", re.sub(r"['`]", '"', text))


def is_serving(port):
    """Returns whether an HTTP server responds at a port."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=2)
    try:
        connection.request("GET", "/version")
        return bool(connection.getresponse().status)
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def outcome(binary, arguments, variables, folder, port, seconds=20):
    """Runs a program until it exits or serves. Returns (exit code or None, error, whether it printed the usage)."""
    out = os.path.join(folder, "out")
    with open(out, "wb") as file:
        process = subprocess.Popen([binary, *arguments], stdout=file, stderr=file, cwd=folder, env={**environment(), **variables})
    is_decided = wait_until(lambda: process.poll() is not None or is_serving(port), seconds)
    code = process.poll()
    process.kill()
    process.wait()
    with open(out, encoding="utf-8", errors="replace") as file:
        text = file.read()
    if not is_decided:
        raise RuntimeError(f"{binary} {arguments} neither exits nor serves within {seconds} s: {text[-1500:]}")
    return code, "" if code is None else startup_error(text), USAGE in text


def both(arguments, variables=None, files=None):
    """Returns the outcomes of etcd and of Martlet."""
    results = []
    for binary in (ETCD, SERVER):
        with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
            for name, text in (files or {}).items():
                with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
                    file.write(text)
            port = free_port()
            results.append(outcome(binary, with_ports(arguments, port), variables or {}, folder, port))
    return results


def with_ports(arguments, client=None):
    """Replaces CLIENT and PEER in a command line by free ports."""
    client, peer = str(client or free_port()), str(free_port())
    return [argument.replace("CLIENT", client).replace("PEER", peer) for argument in arguments]


# Free ports for servers that start.
URLS = ["--listen-client-urls=http://127.0.0.1:CLIENT", "--advertise-client-urls=http://127.0.0.1:CLIENT",
        "--listen-peer-urls=http://127.0.0.1:PEER", "--initial-advertise-peer-urls=http://127.0.0.1:PEER",
        "--initial-cluster=default=http://127.0.0.1:PEER"]

# Errors of Go's flag parser: exit code 2 and the usage.
MALFORMED = [
    ["--no-such"], ["-no-such=1"], ["--name"], ["---x"], ["--=x"], ["--snapshot-count=abc"], ["--snapshot-count=-1"], ["--snapshot-count="],
    ["--snapshot-count=99999999999999999999999"], ["--max-wals", "1.5"], ["--backend-batch-limit", "99999999999999999999999"],
    ["--quota-backend-bytes", "1e5"], ["--quota-backend-bytes", "08"], ["--quota-backend-bytes", "1__0"], ["--max-request-bytes", "-1"],
    ["--pre-vote=maybe"], ["--strict-reconfig-check=yes"], ["--backend-batch-interval", "5"], ["--backend-batch-interval", "5x"],
    ["--grpc-keepalive-interval="], ["--grpc-keepalive-timeout", "1h 2m"], ["--initial-cluster-state", "foo"], ["--v2-deprecation", "foo"],
    ["--listen-client-urls", "127.0.0.1:2379"], ["--listen-client-urls", "localhost:2379"], ["--listen-client-urls", ":2379"],
    ["--listen-client-urls", "http://127.0.0.1"], ["--listen-client-urls", "http://127.0.0.1:x"], ["--listen-client-urls", "http://127.0.0.1:1/"],
    ["--listen-client-urls", "http://127.0.0.1:1/path"], ["--listen-client-urls", "http:a:1"], ["--listen-client-urls", "ftp://127.0.0.1:1"],
    ["--listen-client-urls", "http://a b:1"], ["--listen-client-urls", "http://[::1"], ["--listen-client-urls", "http://127.0.0.1:1,,http://127.0.0.1:2"],
    ["--listen-peer-urls", "x"], ["--listen-metrics-urls", "http://a"], ["--cors", "foo"], ["--cors", ""], ["--cors", "http://a:1,b"],
    ["--bcrypt-cost", "x"], ["--self-signed-cert-validity", "-1"],
]

# Errors of etcd's own checks: exit code 1.
INVALID = [
    ["stray"], ["-"], ["--pre-vote", "false"], ["--version", "extra"], ["--heartbeat-interval", "0"], ["--heartbeat-interval", "500"],
    ["--election-timeout", "0"], ["--election-timeout", "60000"], ["--listen-client-urls", "http://127.0.0.1:1"],
    ["--listen-client-urls", "http://example.com:1", "--advertise-client-urls", "http://a:1"],
    ["--listen-client-urls", "http://:1", "--advertise-client-urls", "http://a:1"], ["--listen-peer-urls", "http://example.com:1"],
    ["--listen-metrics-urls", "http://example.com:1"], ["--advertise-client-urls", "http://:1"], ["--auto-compaction-mode", "foo"],
    ["--logger", "capnslog"], ["--logger", "foo"], ["--log-outputs", "stderr,default"], ["--enable-log-rotation"],
    ["--enable-log-rotation", "--log-outputs", "a.log,b.log"], ["--discovery", "http://a", "--initial-cluster", "default=http://localhost:2380"],
    ["--discovery-srv", "a.test", "--initial-cluster", "default=http://localhost:2380"], ["--config-file", "missing.yaml"],
    ["--config", "3"], ["--auth-token", "foo", *URLS], ["--auto-compaction-retention=xyz", *URLS], ["--auto-compaction-retention=5x", *URLS], ["--initial-cluster=default=ftp://x:1"], ["--initial-cluster=default"],
    [*URLS[:4], "--initial-cluster=default=http://127.0.0.1:1"], [*URLS[:4], "--initial-cluster=other=http://127.0.0.1:PEER"],
    [*URLS[:4], "--initial-cluster=default=http://127.0.0.1:PEER,other=http://127.0.0.1:PEER"], [*URLS[:4], "--initial-cluster="],
    [*URLS[:3], "--initial-advertise-peer-urls=http://127.0.0.1:PEER,http://127.0.0.1:1", URLS[4]], [*URLS, "--initial-cluster-state=existing"],
    [*URLS[:4], "--initial-cluster=default=http://127.0.0.1:PEER,other=http://127.0.0.1:1", "--initial-cluster-state=existing"],
    [*URLS[:4], "--initial-cluster=default=http://127.0.0.1:PEER,default=http://127.0.0.1:1"],
    [*URLS[1:], "--listen-client-urls", "http://127.0.0.1:99999"], [*URLS[1:], "--listen-client-urls", "https://127.0.0.1:CLIENT"],
]

# Patterns for errors whose text differs from etcd's on purpose. The exit code is equal.
DIFFERENT_TEXTS = {
    "--discovery": r"multiple discovery or bootstrap flags are set", "--discovery-srv": r"multiple discovery",
    "=5x": r"error parsing CompactionRetention: time: ", "default=http://127.0.0.1:1": r"missing from --initial-advertise-peer-urls",
}

VALID = [
    [], ["--name", "m", "--name=default"], ["--pre-vote"], ["-pre-vote=F"], ["--quota-backend-bytes", "0x10000000"], ["--quota-backend-bytes", "1_000_000_000"],
    ["--quota-backend-bytes=-1"], ["--backend-batch-interval=-5s"], ["--bcrypt-cost", "99"], ["--bcrypt-cost=4"], ["--metrics", "extensive"],
    ["--host-whitelist", "a,a"], ["--cors=http://a:1"], ["--max-txn-ops=1000"], ["--max-request-bytes=33554432"], ["--v", "-vv", "--snapshot=5"],
    ["--backend-bbolt-freelist-type=array"], ["--initial-cluster-token=t"], ["--auto-compaction-retention=1h"], ["--log-level=debug"],
    ["--experimental-compaction-batch-limit=10"], ["--experimental-initial-corrupt-check"], ["--experimental-watch-progress-notify-interval=1s"],
    ["--experimental-memory-mlock=false"], ["--experimental-warning-apply-duration=1s"], ["--unsafe-no-fsync"], ["--enable-pprof"],
    ["--listen-metrics-urls=http://127.0.0.1:0"], ["--socket-reuse-port", "--socket-reuse-address"], ["--log-outputs=stdout"], ["--log-outputs=log.txt"],
    ["--enable-log-rotation", "--log-outputs=log.txt"], ["--initial-election-tick-advance=false"], ["--auth-token-ttl=5"], ["--force-new-cluster"],
]


def compare(name, lines, exit_code, usage, extra=()):
    """Runs both servers with each command line. `exit_code` is None if they must serve."""
    different = []
    for arguments in lines:
        (code, text, used), (ours, our_text, our_used) = both([*arguments, *extra])
        pattern = next((expected for word, expected in DIFFERENT_TEXTS.items() if word in " ".join(arguments)), None)
        is_equal = text == our_text if pattern is None else re.search(pattern, our_text)
        if code != ours or code != exit_code or used != our_used or used != usage or not is_equal:
            different.append(f"{arguments}: etcd {code} {text!r}, Martlet {ours} {our_text!r}")
    check(f"{len(lines) - len(different)} of {len(lines)} {name}", not different, "\n       ".join(different[:10]))


def test_malformed_command_lines():
    compare("malformed command lines have the same exit code, error and usage", MALFORMED, 2, True)


def test_invalid_command_lines():
    """An unknown log level makes etcd panic with code 2. Martlet rejects it with 1."""
    compare("invalid command lines have the same exit code and error", INVALID, 1, False)


def test_valid_command_lines():
    compare("command lines start both servers", VALID, None, False, URLS)


def test_variables_and_files():
    cases = [
        ({"ETCD_SNAPSHOT_COUNT": "abc"}, {}, []), ({"ETCD_INITIAL_CLUSTER_STATE": "foo"}, {}, []), ({"ETCD_HEARTBEAT_INTERVAL": "0"}, {}, []),
        ({"ETCD_VERSION": "3", "ETCD_HEARTBEAT_INTERVAL": "0"}, {}, []), ({"ETCD_PRE_VOTE": "maybe"}, {}, []),
        ({"ETCD_LISTEN_CLIENT_URLS": "ftp://a:1"}, {}, []), ({"ETCD_CONFIG_FILE": "c"}, {"c": "heartbeat-interval: 0"}, []),
        ({"ETCD_CONFIG_FILE": "c"}, {"c": "heartbeat-interval: 0"}, ["--name=y"]), ({"ETCD_HEARTBEAT_INTERVAL": "x"}, {"c": "election-timeout: 0"}, ["--config-file=c"]),
        ({}, {"c": "name: [a"}, ["--config-file", "c"]), ({}, {"c": "snapshot-count: abc"}, ["--config-file", "c"]),
        ({}, {"c": "grpc-keepalive-interval: 5s"}, ["--config-file", "c"]), ({}, {"c": '{"name":"j","heartbeat-interval":0}'}, ["--config-file", "c"]),
        ({}, {"c": 'pre-vote: "true"'}, ["--config-file", "c"]), ({}, {"c": "pre-vote: 1"}, ["--config-file", "c"]), ({}, {"c": "name: 5"}, ["--config-file", "c"]),
        ({}, {"c": "max-wals: -5"}, ["--config-file", "c"]), ({}, {"c": "max-wals: 1.5"}, ["--config-file", "c"]), ({}, {"c": "name: true"}, ["--config-file", "c"]),
        ({}, {"c": "name: [a]"}, ["--config-file", "c"]), ({}, {"c": "name: {a: b}"}, ["--config-file", "c"]),
        ({}, {"c": "initial-cluster-state: foo"}, ["--config-file", "c"]), ({}, {"c": "auto-compaction-mode: x"}, ["--config-file", "c"]),
        ({}, {"c": "listen-client-urls: ftp://a:1"}, ["--config-file", "c"]), ({}, {"c": "listen-metrics-urls: http://a"}, ["--config-file", "c"]),
        ({}, {"c": "log-outputs: [stderr, default]"}, ["--config-file", "c"]), ({}, {"c": "- a"}, ["--config-file", "c"]),
    ]
    # Errors of configuration files contain more details in 3.6 than in 3.5.1. Only their kind is compared.
    kind = re.compile(r"^(.*?(?:yaml|JSON|clusterState|unexpected error setting up [\w-]+|invalid value))")
    different = []
    for variables, files, arguments in cases:
        (code, text, _), (ours, our_text, _) = both(arguments, variables, files)
        found, our_found = kind.match(text), kind.match(our_text)
        is_equal = text == our_text or (found and our_found and found[1] == our_found[1])
        if code != ours or code != 1 or not is_equal:
            different.append(f"{variables} {files} {arguments}: etcd {code} {text!r}, Martlet {ours} {our_text!r}")
    check(f"{len(cases) - len(different)} of {len(cases)} variables and files are rejected with etcd's error", not different, "\n       ".join(different[:10]))


def test_v2_discovery():
    """A new member that ignored the flag would form a cluster of its own. Members of existing clusters often still have it."""
    flags = ["--discovery=http://a", "--discovery-proxy=http://a"]
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
        code, text, _ = outcome(SERVER, flags, {}, folder, free_port())
        check("a member without data rejects --discovery", code == 1 and "--discovery is not supported" in text, (code, text))
    with Server() as server:
        server.stop()
        server.command[server.command.index("--initial-cluster"):] = flags
        server.start()
        ignored = [record["flag"] for record in log_records(server.log) if record["msg"] == "a flag has no effect"]
        check("a member with data starts, and logs that the flags have no effect", ignored == ["discovery", "discovery-proxy"], ignored)


def test_feature_gates_without_effect():
    with Server(flags=["--feature-gates=LeaseCheckpoint=true,SetMemberLocalAddr=true,PriorityRequest=false", "--experimental-stop-grpc-service-on-defrag"]) as server:
        ignored = [record["feature-gate"] for record in log_records(server.log) if record["msg"] == "a feature gate has no effect"]
        assert ignored == ["StopGRPCServiceOnDefrag"]


@contextlib.contextmanager
def running(arguments, variables=None, files=None):
    """Runs Martlet in a temporary directory, with its log in log.err. Yields (process, directory)."""
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
        for name, text in (files or {}).items():
            with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
                file.write(text)
        with open(os.path.join(folder, "log.err"), "wb") as log:
            process = subprocess.Popen([SERVER, *arguments], stdout=log, stderr=log, cwd=folder, env={**environment(), **(variables or {})})
        try:
            yield process, folder
        finally:
            process.kill()
            process.wait()


def log_lines(path, expected):
    """Waits until a log contains the expected text. Returns its lines."""
    def read():
        with open(path, encoding="utf-8") as log:
            return log.read()
    wait_until(lambda: expected in read(), 10)
    return read().splitlines()


def test_settings_take_effect():
    client, peer = free_port(), free_port()
    yaml = f"""
name: from-file
data-dir: here
listen-client-urls: http://127.0.0.1:{client}
advertise-client-urls: http://127.0.0.1:{client}
initial-advertise-peer-urls: http://127.0.0.1:{peer}
initial-cluster: from-file=http://127.0.0.1:{peer}
grpc-keepalive-interval: 600000000000
socket-options: {{reuse-port: true}}
client-transport-security: {{cert-file: ""}}
log-outputs: [stderr, copy.log]
snapshot-count: 500
nonsense: 1
"""
    with running(["--config-file=c.yaml", "--name=ignored"], {"ETCD_NAME": "ignored too"}, {"c.yaml": yaml}) as (process, folder):
        lines = [json.loads(line) for line in log_lines(os.path.join(folder, "log.err"), "ready to serve")]
        start = next((line for line in lines if line["msg"] == "starting a Martlet server"), {})
        check("a configuration file replaces flags and variables", start.get("name") == "from-file" and os.path.isdir(os.path.join(folder, "here", "member")), lines[-2:])
        warned = [line.get("key") for line in lines if "unrecognized key" in line["msg"]]
        check("an unknown key is logged", warned == ["nonsense"], warned)
        check("a deprecated setting in a file is logged", any("--snapshot-count is deprecated in 3.6" in line["msg"] for line in lines))
        with open(os.path.join(folder, "copy.log"), encoding="utf-8") as log:
            copied = log.read().count("\n")
        check("the log is written to every output", copied >= len(lines), f"{copied} of {len(lines)}")
        process.send_signal(signal.SIGTERM)
        check("the server exits with 0 after SIGTERM", process.wait(20) == 0)
    with running([*with_ports(URLS), "--log-format=console", "--log-level=warn"]) as (process, folder):
        lines = log_lines(os.path.join(folder, "log.err"), "single port")
        check("the console format and the log level take effect", lines and all(line.split("\t")[1] == "warn" for line in lines), lines[:2])


def test_compressed_logs(tmp_path):
    """Starts with a full log, an old compressed file, and the two files of an interrupted compression."""
    full = b"".join(b"line %d\n" % number for number in range(300_000))
    files = {"m.log": full, "m-2020-01-01T00-00-00.000.log.gz": gzip.compress(b"oldest\n"),
             "m-2021-01-01T00-00-00.000.log": b"interrupted\n", "m-2021-01-01T00-00-00.000.log.gz": b"incomplete" * 100}
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    rotation = json.dumps({"maxsize": 1, "maxbackups": 2, "compress": True})
    with Server(flags=["--log-outputs", str(tmp_path / "m.log"), "--enable-log-rotation", "--log-rotation-config-json", rotation]):
        assert wait_until(lambda: [path.suffix for path in tmp_path.glob("m-*")] == [".gz", ".gz"]), os.listdir(tmp_path)
    rotated = sorted(tmp_path.glob("m-*"))
    check("the two newest rotated files are kept, with all their lines", [gzip.decompress(path.read_bytes()) for path in rotated] == [b"interrupted\n", full])
    check("compression preserves the mode", rotated[1].stat().st_mode == (tmp_path / "m.log").stat().st_mode)


def test_journal(tmp_path):
    """The server runs with its own /run, in which the test provides the journal's socket."""
    server = Server(flags=["--log-outputs", "systemd/journal"])
    server.command = ["unshare", "--mount", "sh", "-c", f'mount --bind {tmp_path} /run && exec "$@"', "sh", *server.command]
    with contextlib.closing(server):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
            os.makedirs(tmp_path / "systemd/journal")
            journal.bind(str(tmp_path / "systemd/journal/socket"))
            journal.settimeout(20)
            server.launch()
            line, priorities = {}, set()
            while line.get("msg") != "ready to serve client requests":
                priority, length, message = re.fullmatch(rb"PRIORITY=(\d)\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n(.{8})(.*)\n", journal.recv(65536), re.DOTALL).groups()
                assert int.from_bytes(length, "little") == len(message)
                line = json.loads(message)
                priorities.add((line["level"], int(priority)))
            check("only the journal receives the lines, with their priorities", priorities == {("info", 6), ("warn", 4)} and not server.log_tail(), priorities)
        server.stop()
        check("without the journal, lines are written to standard error", "shutting down" in server.log_tail(), server.log_tail())


def test_memory_lock():
    """The memory can only be locked with permission; otherwise, the server explains the problem."""
    with running([*with_ports(URLS), "--memory-mlock"]) as (process, folder):
        log_lines(os.path.join(folder, "log.err"), "ready to serve")
        with open(f"/proc/{process.pid}/status", encoding="utf-8") as status:
            locked = next(int(line.split()[1]) for line in status if line.startswith("VmLck:"))
        check("--memory-mlock locks the memory", locked > 1000, f"{locked} kB")
    command = ["setpriv", "--inh-caps=-all", "--bounding-set=-ipc_lock", "prlimit", "--memlock=65536", SERVER, "--memory-mlock", *with_ports(URLS)]
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=20, check=False)
    check("the server does not start without permission to lock its memory", result.returncode == 1 and "IPC_LOCK" in result.stderr, result.stderr)


def test_terminal():
    """On a terminal, the log is readable and ends with a command that works."""
    controller, terminal = pty.openpty()
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
        port = free_port()
        with subprocess.Popen([SERVER, *with_ports(URLS, port)], cwd=folder, stderr=terminal, env=environment()) as process:
            output = ""
            while "Ctrl-C" not in output:
                output += os.read(controller, 10000).decode()
            process.terminate()
        check("lines on a terminal are text", re.search(r"^\d\d:\d\d:\d\d ready to serve client requests\r$", output, re.MULTILINE) and "{" not in output, output)
        check("the log ends with an example", f"etcdctl --endpoints http://127.0.0.1:{port} put greeting hello\r\n" in output, output)


def test_terminal_of_a_link(tmp_path):
    """`docker run -t` gives a terminal to a program whose log is parsed."""
    controller, terminal = pty.openpty()
    (tmp_path / "etcd").symlink_to(SERVER)
    with subprocess.Popen([tmp_path / "etcd", *with_ports(URLS)], cwd=tmp_path, stderr=terminal, env=environment()) as process:
        output = ""
        while "ready to serve client requests" not in output:
            output += os.read(controller, 10000).decode()
        process.terminate()
    assert all(json.loads(line)["msg"] for line in output.split("\r\n")[:-1])


def test_link_and_systemd():
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        link = os.path.join(folder, "etcd")
        os.symlink(SERVER, link)
        supervisor.bind(os.path.join(folder, "notify"))
        supervisor.settimeout(20)
        process = subprocess.Popen([link, *with_ports(URLS)], cwd=folder, stderr=subprocess.DEVNULL, env={**environment(), "NOTIFY_SOCKET": supervisor.getsockname()})
        message = supervisor.recv(100)
        process.terminate()
        check("a link named etcd starts the server, which notifies systemd when it is ready", message == b"READY=1" and process.wait(20) == 0, message)


def test_a_full_queue_of_systemd_delays_only_the_notification(monkeypatch):
    name = f"martlet-notify-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
        supervisor.bind("\0" + name)
        supervisor.settimeout(20)
        with contextlib.suppress(BlockingIOError):
            while True:
                other.sendto(b"x", socket.MSG_DONTWAIT, supervisor.getsockname())
        monkeypatch.setenv("NOTIFY_SOCKET", "@" + name)
        with Server() as server:
            assert server.stop() == 0
            with server.start().client() as client:
                client.call("KV/Put", key=b"key")
            while (message := supervisor.recv(100)) == b"x":
                pass
            assert message == b"READY=1"


def test_preloaded_library():
    """Preloads a library that changes the environment. Swift's runtime finds the command line next to the environment, and must still find it."""
    compiler = shutil.which("clang", path=os.pathsep.join([os.path.dirname(os.path.realpath(shutil.which("swift") or "")), os.environ["PATH"]]))
    with tempfile.TemporaryDirectory(prefix="martlet-flags-") as folder:
        source, library = os.path.join(folder, "preloaded.c"), os.path.join(folder, "preloaded.so")
        with open(source, "w", encoding="utf-8") as file:
            file.write('#include <stdlib.h>\n__attribute__((constructor)) static void change(void) { setenv("PRELOADED", "1", 1); }\n')
        subprocess.run([compiler, "-shared", "-fPIC", "-o", library, source], check=True)
        done = subprocess.run([SERVER, "--no-such-flag"], env={**environment(), "LD_PRELOAD": library}, capture_output=True, text=True, timeout=20, check=False)
        check("a preloaded library that changes the environment does not hide the arguments", done.returncode == 2 and "no-such-flag" in done.stderr, (done.returncode, done.stderr[-200:]))
