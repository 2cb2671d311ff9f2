"""Tests the memory of HTTP/1 input that waits in or behind the decoder (`UndecodedInput`, `PipelineLimit`), with a limit of 512 MiB."""
import contextlib
import socket

import pytest

from support.capacity import PATIENCE, WITH_LITTLE_MEMORY, PlainServer, failure, idle_connections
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


@pytest.mark.parametrize("rest", [b"GET / HTTP/1.1\r\n\r\n" * 200, b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n" + b"1\r\na\r\n" * 600],
                         ids=["requests", "chunks"])
def test_pipelined_input_counts_towards_the_budget(rest: bytes) -> None:
    """The decoded input waits behind a watch for ever."""
    request = b'{"create_request": {"key": "YQ=="}}'
    watch = b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(request) + request
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        def is_served(data: bytes) -> bool:
            connection = stack.enter_context(socket.create_connection(server.endpoint.split(":"), PATIENCE))
            connection.sendall(data)
            return b" 200 " in connection.recv(4096)

        count = sum(is_served(watch + b"GET / HTTP/1.1\r\n\r\n" * 200) for _ in range(500))
        check("64 MiB hold the requests of 300 to 400 connections", 300 <= count <= 400, count)
        check("further pipelines are closed", not all(is_served(watch + rest) for _ in range(20)))
        check("a watch alone is served", is_served(watch))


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
    """The budget holds the requests of about 560 of these connections."""
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for number in range(700):
            connection = stack.enter_context(socket.create_connection(server.endpoint.split(":"), PATIENCE))
            connection.sendall(b"GET /none HTTP/1.1\r\nHost:a\r\n\r\n" * 135)
            responses = b""
            while responses.count(b"HTTP/1.1 404") < 135:
                received = connection.recv(65_536)
                assert received, f"connection {number} was closed"
                responses += received
