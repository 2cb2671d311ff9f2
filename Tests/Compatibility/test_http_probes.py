"""Tests the HTTP endpoints for operators: unknown paths, debug variables, listeners, and a shutdown with open connections. `test_json_gateway.py` compares the
responses of the probes with recorded ones."""
import http.client
import json
import os
import shutil
import signal
import socket
import tempfile
import time

from support.checks import check
from support.servers import ETCD, SERVER, Client, Server, free_port, run


def test_unknown_paths_and_methods():
    with Server() as server:
        connection = http.client.HTTPConnection(server.endpoint, timeout=10)
        connection.request("GET", "/nonsense")
        response = connection.getresponse()
        unknown = response.status, response.headers["X-Content-Type-Options"], response.headers["Content-Type"], response.read()
        connection.request("POST", "/version", b"{}")
        response = connection.getresponse()
        allowed = response.headers["Allow"], response.read()
        connection.close()
    check("an unknown path has the 404 response of Go's mux",
          unknown == (404, "nosniff", "text/plain; charset=utf-8", b"404 page not found\n"), unknown)
    check("the response to an incorrect method names the allowed one", allowed == ("GET", b"Method Not Allowed\n"), allowed)


def variables(binary):
    """Returns (/debug/vars, command line) of a server."""
    with Server(binary) as server:
        status, _, body = get(server.endpoint.split(":")[1], "/debug/vars")
        return (json.loads(body) if status == 200 else {"status": status}), server.command


def test_debug_variables():
    (etcd, _), (ours, command) = variables(ETCD), variables(SERVER)
    check("/debug/vars has etcd's variables", list(ours) == list(etcd), list(ours))
    check("/debug/vars has the command line and the limit of open files", (ours.get("cmdline"), ours.get("file_descriptor_limit")) == (command, etcd["file_descriptor_limit"]), ours)
    raft, wanted = ours.get("raft.status", {}), etcd["raft.status"]
    same = ["id", "vote", "lead", "raftState", "leadtransferee"]
    check("/debug/vars has the Raft status", list(raft) == list(wanted) and [raft[name] for name in same] == [wanted[name] for name in same]
          and raft["progress"][raft["id"]]["state"] == "StateReplicate", raft)
    memory = ours.get("memstats", {})
    check("/debug/vars has memory statistics", set(memory) <= set(etcd["memstats"]) and 0 < memory.get("HeapAlloc", 0) <= memory["HeapSys"], memory)


def test_memory_statistics_do_not_lock_the_heap():
    """`mallinfo2` and `malloc_trim` visit each free block while the loop cannot allocate. A stranger can leave millions, and depose a leader with /debug/vars."""
    imports = run("nm", "--dynamic", "--undefined-only", SERVER)[1]
    assert " malloc" in imports and "mallinfo" not in imports and "malloc_trim" not in imports


def test_profiles():
    with Server(flags=["--enable-pprof"]) as server:
        for path in ("/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/profile?seconds=1"):
            status, _, body = get(server.endpoint.split(":")[1], path)
            check(f"{path} explains that there are no profiles", status == 404 and "use perf" in body, (status, body))


def get(port, path, host="localhost", method="GET", **headers):
    """Returns (status, allowed origin or None, body)."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        connection.request(method, path, headers={"Host": host, **headers})
        response = connection.getresponse()
        return response.status, response.headers["Access-Control-Allow-Origin"], response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return type(error).__name__, None, ""
    finally:
        connection.close()


def over_socket_file(path):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        connection.connect(path)
        connection.sendall(b"GET /health HTTP/1.1\r\nHost: a.b\r\nConnection: close\r\n\r\n")
        text = b""
        while part := connection.recv(4096):
            text += part
    return text.split(b"\r\n")[0]


def listeners(binary):
    """Returns the responses of each kind of listener by name."""
    metrics, more, folder = free_port(), free_port(), tempfile.mkdtemp(prefix="martlet-listen-")
    # etcd 3.5 requires a port after the name of a socket.
    names = "a.b,localhost,127.0.0.1"
    sockets = os.path.join(folder, "client.sock:0") if binary != ETCD else "client.sock:0"
    with Server(binary) as server:
        port = int(server.endpoint.split(":")[1])
        server.stop()
        index = server.command.index("--listen-client-urls") + 1
        server.command[index] += f",http://127.0.0.1:{more},unix://{sockets}"
        server.command += ["--listen-metrics-urls", f"http://127.0.0.1:{metrics}", "--host-whitelist", names, "--cors", "http://x.test:1"]
        server.start()
        path = sockets if binary != ETCD else os.path.join(server.folder, sockets)
        found = {
            "every client URL": [get(where, "/health", "a.b:7")[0] for where in (port, more)],
            "a Unix socket": over_socket_file(path),
            "an unknown host": get(port, "/health", "evil.test"),
            "a URL with a user": get(port, "http://user@a.b/health", "evil.test")[0],
            "a known origin": get(port, "/health", "a.b", Origin="http://x.test:1")[:2],
            "an unknown origin": get(port, "/health", "a.b", Origin="http://y.test")[:2],
            "OPTIONS from an unknown origin": get(port, "/nonsense", "a.b", "OPTIONS", Origin="http://y.test"),
            "/health on the metrics port": get(metrics, "/health", "evil.test"),
            "/version on the metrics port": get(metrics, "/version"),
            "OPTIONS on the metrics port": get(metrics, "/health", method="OPTIONS"),
        }
        with Client(f"127.0.0.1:{metrics}") as client:
            found["gRPC on the metrics port"] = client.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=2)[0]
        with Client(f"127.0.0.1:{more}") as client:
            found["gRPC at the second URL"] = client.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=5)[0]
        server.stop()
        found["the socket file after shutdown"] = os.path.exists(path)
    shutil.rmtree(folder, ignore_errors=True)
    return found


def test_listeners():
    ours, etcds = listeners(Server().command[0]), listeners(ETCD)
    codes = (etcds.pop("gRPC on the metrics port"), ours["gRPC on the metrics port"])
    check("gRPC on a plain metrics port is unimplemented; it is unavailable in etcd, which has no HTTP/2 there", codes == (14, 12), codes)
    different = [f"{name}: etcd {etcds[name]}, Martlet {ours[name]}" for name in etcds if etcds[name] != ours[name]]
    check(f"{len(etcds)} requests to all kinds of listeners have the responses of a real etcd", not different, "\n       ".join(different))


def test_separate_http_port():
    port = free_port()
    with Server(flags=["--listen-client-http-urls", f"http://127.0.0.1:{port}"]) as server:
        client = int(server.endpoint.split(":")[1])
        with Client(f"127.0.0.1:{port}") as other:
            code = other.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=2)[0]
        check("HTTP and gRPC have separate ports", get(port, "/version")[0] == 200 and get(client, "/version")[0] != 200 and code != 0,
              (get(port, "/version"), get(client, "/version"), code))


def test_shutdown_with_open_connections():
    with Server() as server:
        host, port = server.endpoint.split(":")
        idle = [socket.create_connection((host, int(port))) for _ in range(20)]
        for number, connection in enumerate(idle):
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\n" + (b"\r\n" if number % 2 else b""))
        for connection in idle[1::2]:
            connection.settimeout(5)
            connection.recv(4096)
        began = time.time()
        server.process.send_signal(signal.SIGTERM)
        code = server.process.wait(20)
        took = time.time() - began
        check("the server stops at once with idle HTTP connections and incomplete requests", code == 0 and took < 3,
              f"exit code {code} after {took:.1f} s: {server.log_tail(400)}")
        ended = [connection.recv(4096) for connection in idle[1::2]]
        check("the connections of clients are closed", not any(ended), ended)
        for connection in idle:
            connection.close()
