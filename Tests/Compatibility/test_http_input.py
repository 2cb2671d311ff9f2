"""Tests the memory of HTTP/1 input that waits before or in the decoder (`RequestInput`), with a limit of 512 MiB."""
import contextlib
import os
import signal
import socket

import pytest

from support.capacity import OPENINGS, PATIENCE, WITH_LITTLE_MEMORY, PlainServer, failure, idle_connections, raise_descriptor_limit, wait_until_idle
from support.checks import check
from support.servers import wait_until


@pytest.mark.parametrize("start", [b"", b"Transfer-Encoding: chunked\r\n\r\n0\r\n"], ids=["head", "trailers"])
def test_incomplete_fields_with_little_memory(start: bytes) -> None:
    """The decoder replaces each of these bytes by three."""
    opening = b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\n" + start + b"X: " + b"\xff" * 65_000 + b"\r\nY: a\r\nZ"
    with PlainServer(WITH_LITTLE_MEMORY) as server:
        with idle_connections(server, server.endpoint, 1000, opening):
            # The connections take turns, so that all openings are read after a request for each of their chunks.
            problems = {failure(server.endpoint, "/livez") for _ in range(20)}
            megabytes = server.memory("VmHWM") >> 20
            check("1,000 incomplete requests need at most 220 MB", megabytes <= 220 and problems == {""}, f"{megabytes} MB {problems}")
        check("their memory is released", wait_until(lambda: not failure(server.endpoint, "/livez?" + "a" * 60_000), PATIENCE))


def test_incomplete_heads_behind_requests_on_the_peer_port() -> None:
    """This port decodes 64 KiB at a time, so that one chunk completes a request and contains the next head."""
    request = b"GET /version HTTP/1.1\r\nHost: a\r\n"
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for _ in range(900):
            connection = stack.enter_context(socket.create_connection(server.ports["peer"].split(":"), PATIENCE))
            with contextlib.suppress(ConnectionError):
                for rest in (b"", request + b"X: " + b"\xff" * 60_000 + b"\r\nY: a\r\nZ"):
                    connection.sendall(request + b"\r\n" + rest)
                    connection.recv(4096)
        megabytes = server.memory("VmHWM") >> 20
        check("900 incomplete heads need at most 220 MB", megabytes <= 220, f"{megabytes} MB")


@pytest.mark.parametrize("address_count", [1, 250])
def test_a_burst_of_incomplete_heads_on_the_peer_port(address_count: int) -> None:
    """All connections are read before the first rejected one is removed."""
    raise_descriptor_limit()
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection(server.ports["peer"].split(":"), PATIENCE, (f"127.0.1.{number % address_count + 1}", 0)))
                       for number in range(1500)]
        for connection in connections:
            connection.sendall(b"GET ")
        wait_until_idle(server)
        server.process.send_signal(signal.SIGSTOP)
        for connection in connections:
            connection.sendall(b"/version HTTP/1.1\r\nA: " + b"\xff" * 60_000 + b"\r\nB")
        server.process.send_signal(signal.SIGCONT)
        wait_until_idle(server)
        megabytes = server.memory("VmHWM") >> 20
        check("1,500 heads need at most 220 MB", megabytes <= 220, f"{megabytes} MB")


@pytest.mark.parametrize("rest", [b"GET / HTTP/1.1\r\n\r\n" * 200, b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n" + b"1\r\na\r\n" * 600],
                         ids=["requests", "chunks"])
def test_pipelined_input_is_not_decoded(rest: bytes) -> None:
    """The input waits behind a watch for ever. Decoded requests would need 200 kB for each connection."""
    request = b'{"create_request": {"key": "YQ=="}}'
    watch = b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(request) + request
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        before = server.memory("VmHWM")
        for number in range(800):
            connection = stack.enter_context(socket.create_connection(server.endpoint.split(":"), PATIENCE))
            connection.sendall(watch + rest * 10)
            assert b" 200 " in connection.recv(4096), number
        megabytes = server.memory("VmHWM") - before >> 20
        check("800 watches with further input need at most 24 MB", megabytes <= 24, f"{megabytes} MB")


@pytest.mark.parametrize("port", ["client", "metrics", "peer"])
def test_long_pipelines_are_served(port: str) -> None:
    """All input and its end arrive before the client reads. The heads end with LF, which Go accepts."""
    requests = b"GET /none HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n" + b"1\r\na\r\n" * 600 + b"0\r\n\r\n" + b"GET /none HTTP/1.1\nHost: a\n\n" * 9
    with PlainServer(WITH_LITTLE_MEMORY) as server, socket.create_connection(server.ports[port].split(":"), PATIENCE) as connection:
        connection.sendall(requests * 100)
        connection.shutdown(socket.SHUT_WR)
        count = connection.makefile("rb").read().count(b"HTTP/1.1 404")
        check("1,000 requests in 390 kB receive responses", count == 1000, count)


def test_unread_responses_on_the_peer_port() -> None:
    """Each redirection repeats its long path, so that the responses fill the socket, and the further requests wait."""
    request = b"GET //" + b"[" * 680 + b" HTTP/1.1\r\nHost: a\r\nContent-Length: 6000\r\n\r\n" + bytes(6000)
    raise_descriptor_limit()
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for _ in range(1500):
            connection = stack.enter_context(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 256)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
            connection.connect(("127.0.0.1", int(server.ports["peer"].split(":")[1])))
            with contextlib.suppress(OSError):
                connection.send(request * 60, socket.MSG_DONTWAIT)
        wait_until_idle(server)
        problem, megabytes = failure(server.ports["peer"], "/version"), server.memory("VmHWM") >> 20
        check("1,500 connections need at most 200 MB", not problem and megabytes <= 200, f"{megabytes} MB {problem}")


def test_peer_connections_with_little_memory() -> None:
    with PlainServer(WITH_LITTLE_MEMORY) as server, idle_connections(server, server.ports["peer"], 2400, OPENINGS["HTTP"]):
        is_limited = wait_until(lambda: 2048 <= len(os.listdir(f"/proc/{server.process.pid}/fd")) <= 2150, PATIENCE)
        check("512 MiB permit 2,048 of 2,400 idle connections", is_limited, len(os.listdir(f"/proc/{server.process.pid}/fd")))


def test_pipelined_chunks_on_the_peer_port() -> None:
    request = b"GET /version HTTP/1.1\r\nHost: a\r\n"
    chunked = request + b"Transfer-Encoding: chunked\r\n\r\n" + b"1\r\na\r\n" * 10_000 + b"0\r\n\r\n"
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for _ in range(300):
            connection = stack.enter_context(socket.create_connection(server.ports["peer"].split(":"), PATIENCE))
            with contextlib.suppress(ConnectionError):
                for rest in (b"", chunked, b""):
                    connection.sendall(request + b"\r\n" + rest)
                    connection.recv(4096)
        megabytes = server.memory("VmHWM") >> 20
        check("300 connections need at most 120 MB", megabytes <= 120, f"{megabytes} MB")


def test_completed_pipelines_keep_no_memory() -> None:
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for number in range(700):
            connection = stack.enter_context(socket.create_connection(server.endpoint.split(":"), PATIENCE))
            connection.sendall(b"GET /none HTTP/1.1\r\nHost:a\r\n\r\n" * 135)
            responses = b""
            while responses.count(b"HTTP/1.1 404") < 135:
                received = connection.recv(65_536)
                assert received, f"connection {number} was closed"
                responses += received
