"""Tests the security properties in SECURITY.md that clients, operators and other users of the machine can observe."""
import contextlib
import http.client
import os
import re
import socket
import stat
import tempfile
import time

import pytest

from support.certificates import Authority, client_hello, credentials
from support.checks import check
from support.servers import ETCD, SERVER, Server, log_records


def modes(binary):
    """Returns the permissions of the files in a data directory by kind."""
    os.umask(0o022)
    with Server(binary, ["--snapshot-count", "10"]) as server, server.client() as client:
        for _ in range(30):
            client.call("KV/Put", key=b"k")
        server.stop()  # snapshots are written in the background
        found = {}
        for folder, folders, files in os.walk(server.data):
            for name in folders + files:
                path = os.path.join(folder, name)
                kind = re.sub(r"[0-9a-f]{16}", "*", os.path.relpath(path, server.data))
                found[kind] = oct(stat.S_IMODE(os.stat(path).st_mode))
        found["."] = oct(stat.S_IMODE(os.stat(server.data).st_mode))
        return found


def test_file_modes():
    expected, got = modes(ETCD), modes(SERVER)
    different = {name: (mode, got[name]) for name, mode in expected.items() if name in got and got[name] != mode}
    check(f"{len(set(expected) & set(got))} kinds of files have etcd's permissions", not different and len(set(expected) & set(got)) > 4, f"{different} {got}")
    more = {name: mode for name, mode in got.items() if name not in expected and int(mode, 8) & 0o077}
    check("no other users can read Martlet's own files", not more, more)


@pytest.mark.parametrize("use", ["clients", "peers", "tokens"])
def test_readable_keys(use):
    with tempfile.TemporaryDirectory(prefix="martlet-keys-", dir="/tmp") as folder:
        certificate, key = Authority(folder).issue("server")
        flags = {"clients": ["--cert-file", certificate, "--key-file", key], "peers": ["--peer-cert-file", certificate, "--peer-key-file", key],
                 "tokens": ["--auth-token", f"jwt,sign-method=HS256,priv-key={key}"]}[use]

        def outcome(folder_mode, key_mode):
            """Returns whether the server starts, and whether it reports the key."""
            os.chmod(folder, folder_mode)
            os.chmod(key, key_mode)
            with contextlib.closing(Server(flags=flags)) as server:
                with contextlib.suppress(RuntimeError):
                    server.start()
                return server.alive(), "all users of the system can read" in str(log_records(server.log))

        check("a key that all users can read causes a warning", outcome(0o755, 0o644) == (True, True))
        check("its group may read a key", outcome(0o755, 0o640) == (True, False))
        check("its directory may protect a key", outcome(0o750, 0o644) == (True, False))


def request(server, method, path, body=None, **headers):
    connection = http.client.HTTPConnection(server.endpoint, timeout=10)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode("utf-8", "replace")
    finally:
        connection.close()


PATHS = ["/v3/kv/put?key=aw==&value=dg==", "/v3/kv/deleterange?key=aw==", "/v3/auth/disable", "/v3/maintenance/defragment", "/v3/cluster/member/remove?ID=1",
         "/v2/keys/k?value=v", "/v2/members", "/v2/stats/self", "/members", "/version", "/health", "/livez", "/readyz", "/metrics", "/debug/vars", "/config/local/log",
         "/debug/requests", "/debug/events", "/debug/pprof/heap", "/"]


def test_http_requests_change_nothing(server):
    """A web page can send such requests from the browser of an operator (CVE-2018-1098)."""
    with server.client() as client:
        client.call("KV/Put", key=b"k", value=b"v")

        def state():
            return [client.call(method) for method in ("Maintenance/HashKV", "Cluster/MemberList", "Auth/AuthStatus")]
        before, accepted = state(), []
        for path in PATHS:
            for method in ("GET", "PUT", "DELETE", "PATCH", "HEAD", *(["POST"] if not path.startswith("/v3/") else [])):
                status = request(server, method, path, None if method in ("GET", "HEAD") else b'{"key":"aw==","value":"dg=="}', **{"Content-Type": "text/plain"})[0]
                # As in etcd, /metrics ignores the method. POST requests to /v3/ are calls of the JSON gateway.
                if method not in ("GET", "HEAD") and status < 400 and path != "/metrics":
                    accepted.append(f"{method} {path}: {status}")
        check("HTTP requests change no data, members or users", state() == before)
        check("HTTP requests with other methods than GET are rejected", not accepted, accepted)


@pytest.mark.parametrize("tokens", ["simple", "jwt"])
def test_secrets(tokens, tmp_path):
    """Passwords and tokens must appear neither in the log, nor in files, nor in debugging endpoints (CVE-2021-28235)."""
    key = tmp_path / "secret"
    key.write_bytes(b"key of the tokens")
    flags = ["--auth-token", f"jwt,sign-method=HS256,priv-key={key}" if tokens == "jwt" else "simple", "--log-level", "debug", "--bcrypt-cost", "4"]
    with Server(flags=flags) as server, server.client() as client:
        secrets = [b"first-password", b"second-password", b"wrong-password", b"invalid-token"]
        client.call("Auth/UserAdd", name=b"root", password=secrets[0])
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        token = client.call("Auth/Authenticate", name=b"root", password=secrets[0])["token"]
        client.rejection("Auth/Authenticate", name=b"root", password=secrets[2])
        client.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", metadata=(("token", secrets[3].decode()),))
        client.unary("/etcdserverpb.Auth/UserChangePassword", b"\x0a\x04root\x12\x0f" + secrets[1], metadata=(("token", token.decode()),))
        secrets += [token, token.split(b".")[-1] if tokens == "jwt" else token.split(b".")[0], key.read_bytes()]
        texts = {path: request(server, "GET", path)[1].encode() for path in PATHS}
        server.stop()
        for folder, _, files in os.walk(server.folder):
            for name in files:
                with open(os.path.join(folder, name), "rb") as file:
                    # A simple token is a part of its log entry, and invalid after a restart.
                    texts[name] = file.read().replace(secrets[5], b"") if tokens == "simple" and name.endswith(".wal") else file.read()
        found = [f"{secret!r} in {name}" for name, text in texts.items() for secret in secrets if secret in text]
        check(f"{tokens}: passwords and tokens are in no log, file or debugging endpoint", not found and len(log_records(server.log)) > 10, found)


@pytest.mark.parametrize("flags", [["--discovery-password", "hunter2"], ["-discovery-password=hunter2"]], ids=["two words", "one word"])
def test_passwords_in_the_configuration(flags):
    server = Server(flags=flags)
    server.command = ["env", "ETCD_ROOT_PASSWORD=hunter2", *server.command]
    with server:
        log = str(log_records(server.log))
        assert "hunter2" not in log and "discovery-password" in log and "ETCD_ROOT_PASSWORD" in log


def test_unfinished_handshakes(tmp_path):
    """A server without a limit keeps such connections forever (CVE-2026-73500)."""
    authority = Authority(str(tmp_path))
    certificate, key = authority.issue("server")
    with Server(flags=["--cert-file", certificate, "--key-file", key], credentials=credentials(authority.certificate)) as server:
        host, port = server.endpoint.split(":")
        hello, opened = client_hello("h2"), time.monotonic()
        starts = {"nothing": b"", "a part of the first message": hello[:50], "the first message of gRPC": hello, "the first message of HTTP": client_hello("http/1.1")}
        connections = {}
        for name, data in starts.items():
            connections[name] = socket.create_connection((host, int(port)))
            connections[name].sendall(data)
        late = []
        for name, connection in connections.items():
            connection.settimeout(max(0.1, opened + 45 - time.monotonic()))
            try:
                while connection.recv(65536):
                    pass
            except ConnectionError:
                pass
            except TimeoutError:
                late.append(name)
            connection.close()
        check(f"unfinished TLS handshakes are closed after {time.monotonic() - opened:.0f} s", not late, late)
