"""The memory that the gRPC core keeps for streams counts in the budget of the connections, which is 128 of 512 MiB here."""
import contextlib
import socket

from support.attacks import FRAME_SIZE, START
from support.capacity import WITH_LITTLE_MEMORY, PlainServer, idle_connections, put_failure
from support.checks import check, note
from support.http2 import DATA, END_HEADERS, HEADERS, REQUEST, frame, headers, message
from support.servers import Server, wait_until

WATCH = headers({**REQUEST, ":path": "/etcdserverpb.Watch/Watch"})


def check_memory(server: Server, megabytes: int) -> None:
    """Waits until the server is idle, and checks its peak of memory."""
    times = [-1.0]

    def is_idle() -> bool:
        times.append(server.cpu_seconds())
        return times[-1] - times[-2] < 0.01

    assert wait_until(is_idle, 120, 0.5)
    peak = server.memory("VmHWM") >> 20
    note(f"{peak} MiB")
    check(f"the server uses at most {megabytes} MiB", peak <= megabytes, peak)
    problem = put_failure(server.endpoint)
    check("another client can write", not problem, problem)


def test_waiting_messages_keep_no_calls_of_closed_connections() -> None:
    """The messages of a connection need many turns, and the budget closes it before."""
    streams = b"".join(frame(HEADERS, END_HEADERS, stream, WATCH) + frame(DATA, 0, stream, message(b"") * 20) for stream in range(1, 128, 2))
    with PlainServer(WITH_LITTLE_MEMORY) as server, idle_connections(server, server.endpoint, 2000, START + streams):
        check_memory(server, 320)


def test_calls_without_a_message_open_no_faster_than_they_are_released() -> None:
    """They wait in the filter. The budget closes the connections, whose streams are then reset in turns."""
    first = headers({**REQUEST, ":path": "/etcdserverpb.Watch/Watch"}, form=0x40)
    indexed = bytes(0x80 | index for index in reversed(range(62, 62 + len(REQUEST))))
    streams = b"".join(frame(HEADERS, END_HEADERS, stream, first if stream == 1 else indexed) for stream in range(1, 20_000, 2))
    with PlainServer(WITH_LITTLE_MEMORY) as server, idle_connections(server, server.endpoint, 1000, START + streams):
        check_memory(server, 320)


def test_frames_of_a_read_message_still_count() -> None:
    """The start of a further message keeps the core's list of 60,000 frames. Ignored frames move it to a separate chunk of input."""
    whole, ignored = message(b"\x78\x78" * 30_000), frame(0xff, 0, 0, bytes(FRAME_SIZE)) * 5  # unknown fields, and an unknown type of frame
    streams = b"".join(
        frame(HEADERS, END_HEADERS, stream, WATCH) + frame(DATA, 0, stream, whole[:5]) + frame(DATA, 0, stream, b"\x78") * (len(whole) - 6)
        + ignored + frame(DATA, 0, stream, b"\x78" + whole[:6]) + ignored for stream in range(1, 20, 2))
    with PlainServer(WITH_LITTLE_MEMORY) as server, contextlib.ExitStack() as stack:
        for _ in range(20):
            with contextlib.suppress(ConnectionError):  # the server may close the connection
                stack.enter_context(socket.create_connection(server.endpoint.split(":"), 120)).sendall(START + streams)
        check_memory(server, 256)
