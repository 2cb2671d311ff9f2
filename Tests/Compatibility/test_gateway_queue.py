"""Tests the queue in which the gateway's requests wait for the loop (docs/internals/grpc.md). etcd has no such queue."""
import contextlib
import ctypes
import os
import socket
from pathlib import Path

import pytest

from support.capacity import PATIENCE
from support.certificates import openssl
from support.checks import check, note
from support.http2 import DATA, END_STREAM, frame, headers
from support.http2_client import HTTP2Client
from support.ports import Certificates, SecureServer
from support.servers import Server, wait_until


@contextlib.contextmanager
def queue_of_forged_tokens(folder: Path):
    """Yields a server, its client, and the client's 2,000 gateway requests. They end in one packet, and each signature takes up to a millisecond."""
    certificates = Certificates(str(folder))
    openssl("ecparam", "-name", "secp521r1", "-genkey", "-noout", "-out", "tokens.key", cwd=str(folder))
    with SecureServer(certificates, ["--auth-token", f"jwt,priv-key={folder}/tokens.key,sign-method=ES512"]) as server, \
            HTTP2Client(server.endpoint, certificates.context("h2")) as client:
        client.call("Auth/UserAdd", name=b"root", password=b"p")
        client.call("Auth/UserGrantRole", user=b"root", role=b"root")
        client.call("Auth/AuthEnable")
        token = client.call("Auth/Authenticate", name=b"root", password=b"p").messages("Auth/Authenticate")[0]["token"].decode()
        fields = {":method": "POST", ":path": "/v3/kv/range", **client.fields}
        streams = [client.open(headers({**fields, "authorization": f"{token[:-20]}{number:04}{token[-16:]}"}), b'{"key":"aw=="}') for number in range(2000)]
        client.send(b"".join(frame(DATA, END_STREAM, stream.number) for stream in streams))
        assert client.finish(streams[0]).status == 401, client
        yield server, client, streams


def abandon_requests(server, endpoint: str, count: int, path: str, field: str = "") -> int:
    """Sends requests to the gateway, and closes their connections. Returns the growth of the server's peak memory in MB."""
    before = server.memory("VmHWM")
    for _ in range(count // 10):
        with contextlib.ExitStack() as stack:
            # The response to the last request shows that the server has read the others.
            for target in [path] * 10 + [path + "/unknown"]:
                connection = stack.enter_context(socket.create_connection(endpoint.split(":"), PATIENCE))
                connection.sendall(f"POST {target} HTTP/1.1\r\nHost: x\r\nAuthorization: {field}\r\nContent-Length: 2\r\n\r\n{{}}".encode())
            assert connection.recv(100).startswith(b"HTTP/1.1 404")
    return server.memory("VmHWM") - before >> 20


def test_waiting_calls_keep_nothing_of_closed_connections(tmp_path: Path) -> None:
    with queue_of_forged_tokens(tmp_path) as (server, _, _):
        megabytes = abandon_requests(server, server.plain, 1000, path=f"http://{'a' * 60_000}/v3/kv/range")
        check("1,000 targets of 60 kB need less than 20 MB", megabytes < 20, megabytes)


def test_the_queue_is_limited_while_the_loop_is_blocked() -> None:
    """Like a debugger, the test stops only the main thread, which runs the loop."""
    seize, interrupt, detach = 0x4206, 0x4207, 17  # ptrace(2)
    ptrace = ctypes.CDLL(None).ptrace
    with Server() as server, server.client() as client:
        assert ptrace(seize, server.process.pid, None, None) == 0 and ptrace(interrupt, server.process.pid, None, None) == 0
        os.waitpid(server.process.pid, 0)
        try:
            assert client.unary("/etcdserverpb.KV/Range", b"\x0a\x01k", timeout=1)[1]
            megabytes = abandon_requests(server, server.endpoint, 3000, path="/v3/kv/range", field="a" * 60_000)
        finally:
            ptrace(detach, server.process.pid, None, None)
    check("3,000 requests of 60 kB need less than 100 MB", megabytes < 100, megabytes)


@pytest.mark.parametrize("protocol", ["gRPC", "gateway"])
def test_signed_tokens_of_the_gateway_take_turns(protocol: str, tmp_path: Path) -> None:
    with queue_of_forged_tokens(tmp_path) as (server, client, streams), HTTP2Client(server.plain, source="127.0.0.2") as other:
        count, start = 0, server.cpu_seconds()
        while not streams[-1].is_closed:
            assert client.call("Auth/AuthStatus").is_closed, client
            if protocol == "gateway":
                assert other.finish(other.start_request("POST", "/v3/auth/status", b"{}")).status, other
            count += 1
        seconds = server.cpu_seconds() - start  # a turn is limited by time, so a faster machine needs fewer turns
        note(f"{count} {protocol} calls during {seconds:.2f} s of work")
        check(f"a {protocol} call succeeds for each 20 ms of work on 2,000 requests with forged tokens", count >= max(20, seconds / 0.02), (count, seconds))
