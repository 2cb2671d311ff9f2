"""Compares connections and calls with etcd 3.5.1 where the gRPC core and grpc-go differ by default."""
import gzip
import os
import re
import socket
import struct
import time
import urllib.request
from typing import Iterator, Tuple

import grpc
import pytest

from support.checks import check
from support.http2 import DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, REQUEST, RST_STREAM, SETTINGS, WINDOW_UPDATE, frame, headers, message
from support.messages import encode
from support.servers import ETCD, SERVER, Server, wait_until
from support.watch_recorder import WATCH

RANGE, PUT = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put"
MEGABYTE = 1 << 20
CONNECTIONS, CLOSING_SECONDS = 3000, 4
WINDOW = 4 * MEGABYTE  # initial flow control window of a stream


@pytest.fixture(scope="module", params=["etcd", "Martlet"])
def name(request) -> str:
    return request.param


@pytest.fixture(scope="module")
def server(name: str) -> Iterator[Server]:  # pylint: disable=redefined-outer-name
    with Server(ETCD if name == "etcd" else SERVER) as started:
        yield started


def test_long_metadata(name: str, server: Server) -> None:
    """Large tokens and service meshes send long headers."""
    with server.client() as client:
        for kind, pairs in {"200 kB in one value": (("x-token", "x" * 200_000),),
                            "200 kB in 1,000 values": tuple((f"key-{number}", "x" * 190) for number in range(1000))}.items():
            code, text, _ = client.unary(RANGE, encode("etcdserverpb.RangeRequest", {"key": b"k"}), metadata=pairs)
            check(f"{name}: metadata of {kind} is accepted", code == 0, f"code {code}: {text}")


def read_slowly(server: Server, pause: float, timeout: str) -> Tuple[int, int, bool]:
    """Sends a range with a deadline and starts to read the response after a pause. Returns (announced length, received length, whether trailers came)."""
    request = encode("etcdserverpb.RangeRequest", {"key": b"long", "range_end": b"lonh"})
    host, port = server.endpoint.split(":")
    with socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
        connection.connect((host, int(port)))
        connection.sendall(
            PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 0x7FFF_0000))
            + frame(HEADERS, END_HEADERS, 1, headers({**REQUEST, "grpc-timeout": timeout})) + frame(DATA, END_STREAM, 1, message(request)))
        time.sleep(pause)
        connection.sendall(frame(WINDOW_UPDATE, 0, 1, struct.pack(">I", 0x7000_0000)))
        connection.settimeout(10)
        stream, start, received = connection.makefile("rb"), b"", 0
        while len(head := stream.read(9)) == 9:
            kind, flags, payload = head[3], head[4], stream.read(int.from_bytes(head[:3], "big"))
            if int.from_bytes(head[5:], "big") != 1:
                continue
            if kind == DATA:
                start, received = start or payload[:5], received + len(payload)
            elif flags & END_STREAM or kind == RST_STREAM:
                return int.from_bytes(start[1:], "big"), received - 5, kind == HEADERS
        return int.from_bytes(start[1:], "big"), received - 5, False


def test_deadline_while_sending(name: str, server: Server) -> None:
    with server.client() as client:
        for number in range(16):
            client.call("KV/Put", key=b"long%d" % number, value=bytes(MEGABYTE))
    announced, received, has_trailers = read_slowly(server, pause=2, timeout="1S")
    check(f"{name}: a response whose deadline passes while it is sent is completed", announced == received > 16 * MEGABYTE and has_trailers,
          f"{received} of {announced} bytes, trailers: {has_trailers}")


def handled(server: Server, method: str, code: str) -> int:
    with urllib.request.urlopen(f"http://{server.endpoint}/metrics", timeout=5) as response:
        found = re.search(rf'grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}".*}} (\d+)', response.read().decode())
    return int(found[1]) if found else 0


def watches_until_the_deadline(name: str, server: Server) -> None:
    """The stock alert rule treats `DeadlineExceeded` as an error. etcd 3.6.14 usually counts such a watch as Canceled; 3.5.1 counts some as Unknown."""
    request, count = encode("etcdserverpb.WatchRequest", {"create_request": {"key": b"k"}}), 20
    with server.client() as client:
        client.call("KV/Range", key=b"k")  # a watch that expires before the client has connected is not counted
        calls = [client.channel.stream_stream(WATCH)(iter([request]), timeout=0.3 + number / 100) for number in range(count)]
        for call in calls:
            try:
                list(call)
            except grpc.RpcError:
                pass
    wait_until(lambda: handled(server, "Watch", "Canceled") >= count, 10)
    cancelled, late = (handled(server, "Watch", code) for code in ("Canceled", "DeadlineExceeded"))
    check(f"{name}: all watches that end by their deadline count as Canceled", cancelled == count, f"{cancelled} Canceled, {late} DeadlineExceeded")


def test_dead_clients(name: str, server: Server) -> None:
    """The system probes whether an idle client still exists. /proc/net/tcp shows when it will do so, in hundredths of a second."""
    port = int(server.endpoint.split(":")[1])
    with server.client() as client, open("/proc/net/tcp", encoding="ascii") as table:
        client.unary(RANGE, b"\x0a\x01k")
        time.sleep(0.3)  # until no acknowledgement is outstanding
        sockets = [line.split() for line in table.readlines()[1:]]
    timers = [found[5].split(":") for found in sockets if found[1].endswith(f":{port:04X}") and found[3] == "01"]
    seconds = [int(when, 16) / 100 for kind, when in timers if kind == "02"]
    check(f"{name}: an idle connection is probed within 30 s", seconds and max(seconds) <= 30, f"timers {timers}")


def descriptors(server: Server) -> int:
    return len(os.listdir(f"/proc/{server.process.pid}/fd"))


def test_short_connections(name: str, server: Server) -> None:
    """Checks that closed connections release their file descriptors, with or without a call."""
    call = frame(HEADERS, END_HEADERS, 1, headers(REQUEST)) + frame(DATA, END_STREAM, 1, message(b"\x0a\x01k"))
    bomb = frame(HEADERS, END_HEADERS, 1, headers({**REQUEST, "grpc-encoding": "gzip"})) + frame(
        DATA, END_STREAM, 1, message(gzip.compress(bytes(10 * MEGABYTE)), flag=1))
    opening = PREFACE + frame(SETTINGS, 0, 0)
    host, port = server.endpoint.split(":")
    before = descriptors(server)
    for kind, inputs in {"short connections": [PREFACE, opening, opening + call], "requests of 10 MB compressed to 10 kB": [opening + bomb]}.items():
        for number in range(CONNECTIONS):
            with socket.create_connection((host, int(port))) as connection:
                connection.sendall(inputs[number % len(inputs)])
        wait_until(lambda: descriptors(server) <= before, CLOSING_SECONDS)
        left = descriptors(server) - before
        check(f"{name}: {CLOSING_SECONDS} s after {CONNECTIONS:,} {kind} their descriptors are closed", left <= 0, f"{left} are open")


def test_watches_until_the_deadline() -> None:
    with Server() as ours:
        watches_until_the_deadline("Martlet", ours)


def test_servers_are_alive(name: str, server: Server) -> None:
    check(f"{name} is alive", server.alive(), server.log_tail())
