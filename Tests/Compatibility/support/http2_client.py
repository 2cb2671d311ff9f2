"""An HTTP/2 client that sends arbitrary frames, records all responses and verifies that the server respects flow control."""
import collections
import itertools
import select
import socket
import ssl
import struct
import time
import urllib.parse
from typing import Callable, Dict, List, Optional, Tuple

from support.hpack import Decoder
from support.http2 import (ACK, CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADER_TABLE_SIZE, HEADERS, INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS,
                           PING, PREFACE, REQUEST, RST_STREAM, SETTINGS, WINDOW_UPDATE, frame, headers, message)
from support.messages import SCHEMA, decode, encode

DEFAULT_WINDOW, FRAME_SIZE = 65_535, 16_384
PATIENCE = 10.0  # seconds for a response, on a busy machine


def request_message(method: str, **fields) -> bytes:
    """Returns a request with its prefix, for example of `request_message("KV/Put", key=b"k")`."""
    return message(encode(SCHEMA.methods["/etcdserverpb." + method][0], fields))


class Stream:
    """A request and the received part of its response."""

    def __init__(self, number: int, send_window: int, receive_window: int) -> None:
        self.number, self.send_window, self.receive_window = number, send_window, receive_window
        self.blocks: List[Dict[str, str]] = []  # headers and trailers
        self.body = bytearray()
        self.position = 0  # DATA bytes of the connection before the latest DATA frame of this stream
        self.is_ended = False
        self.reset: Optional[int] = None  # error code of RST_STREAM

    @property
    def is_closed(self) -> bool:
        return self.is_ended or self.reset is not None

    @property
    def status(self) -> int:
        """HTTP status; 0 without a response."""
        return int(self.blocks[0][":status"]) if self.blocks else 0

    @property
    def grpc_status(self) -> Optional[Tuple[int, str]]:
        last = self.blocks[-1] if self.blocks else {}
        return (int(last["grpc-status"]), urllib.parse.unquote(last.get("grpc-message", ""))) if "grpc-status" in last else None

    def messages(self, method: str) -> List[dict]:
        """Returns the complete gRPC messages of the response."""
        found, start = [], 0
        while (end := start + 5 + int.from_bytes(self.body[start + 1:start + 5], "big")) <= len(self.body):
            found.append(decode(SCHEMA.methods["/etcdserverpb." + method][1], bytes(self.body[start + 5:end])))
            start = end
        return found

    def __repr__(self) -> str:
        return f"<stream {self.number}: {self.blocks}, {len(self.body)} bytes {bytes(self.body[:200])}, ended: {self.is_ended}, reset: {self.reset}>"


class HTTP2Client:
    """One connection. It reads only while a method sends or waits."""

    def __init__(self, endpoint: str, tls: Optional[ssl.SSLContext] = None, window: int = DEFAULT_WINDOW, table_size: Optional[int] = None,
                 receive_buffer: int = 0, source: str = "") -> None:
        """`window` applies to each stream and, above the default, to the connection. `receive_buffer` is SO_RCVBUF, and `source` the own address."""
        host, port = endpoint.split(":")
        self.socket = socket.socket()
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if receive_buffer:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        if source:
            self.socket.bind((source, 0))
        self.socket.settimeout(PATIENCE)
        self.socket.connect((host, int(port)))
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.protocol = self.socket.selected_alpn_protocol() if tls else None
        self.socket.setblocking(False)
        self.fields = {":scheme": "https" if tls else "http", ":authority": endpoint}
        self.window, self.table_size, self.decoder = window, table_size, Decoder()
        self.server_window = self.send_window = DEFAULT_WINDOW
        self.max_stream_count = 1 << 31  # only recorded
        self.streams: Dict[int, Stream] = {}
        self.numbers = itertools.count(1, 2)
        self.input, self.output, self.block = bytearray(), bytearray(), b""
        self.is_last_block, self.is_closed = False, False
        self.data_bytes = 0  # of all received DATA frames
        self.acknowledgements: Dict[int, int] = collections.Counter()  # by frame type
        self.goaway: Optional[Tuple[int, bytes]] = None  # error code and debug data
        settings = {INITIAL_WINDOW_SIZE: window, **({} if table_size is None else {HEADER_TABLE_SIZE: table_size})}
        self.send(PREFACE + frame(SETTINGS, 0, 0, b"".join(struct.pack(">HI", *pair) for pair in settings.items()))
                  + (frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", window - DEFAULT_WINDOW)) if window > DEFAULT_WINDOW else b""))
        self.wait(lambda: self.acknowledgements[SETTINGS])

    # Requests

    def new_stream(self) -> Stream:
        """Returns the next stream without sending a frame."""
        stream = Stream(next(self.numbers), self.server_window, self.window)
        self.streams[stream.number] = stream
        return stream

    def grpc_fields(self, method: str) -> Dict[str, str]:
        return {**REQUEST, **self.fields, ":path": "/etcdserverpb." + method}

    def open(self, block: bytes, body: bytes = b"", ends: bool = False) -> Stream:
        """Starts a request."""
        stream = self.new_stream()
        self.send(frame(HEADERS, END_HEADERS | (END_STREAM if ends and not body else 0), stream.number, block))
        self.write(stream, body, ends)
        return stream

    def write(self, stream: Stream, data: bytes, ends: bool = False) -> None:
        """Sends data within the server's windows, until the server closes the stream."""
        start = 0
        while start < len(data) and self.wait(lambda: stream.is_closed or min(self.send_window, stream.send_window) > 0) and not stream.is_closed:
            chunk = data[start:start + min(FRAME_SIZE, self.send_window, stream.send_window)]
            start += len(chunk)
            self.send_window -= len(chunk)
            stream.send_window -= len(chunk)
            self.send(frame(DATA, END_STREAM if ends and start == len(data) else 0, stream.number, chunk))

    def finish(self, stream: Stream) -> Stream:
        """Waits for the end of a response."""
        self.wait(lambda: stream.is_closed)
        return stream

    def start_call(self, method: str, ends: bool = False, **fields) -> Stream:
        """Starts a gRPC call with one message."""
        return self.open(headers(self.grpc_fields(method)), request_message(method, **fields), ends)

    def call(self, method: str, **fields) -> Stream:
        return self.finish(self.start_call(method, ends=True, **fields))

    def start_request(self, method: str, path: str, body: bytes = b"") -> Stream:
        """Starts an HTTP request."""
        return self.open(headers({":method": method, ":path": path, **self.fields}), body, ends=True)

    def request(self, method: str, path: str, body: bytes = b"") -> Stream:
        return self.finish(self.start_request(method, path, body))

    def ping(self) -> bool:
        """Returns whether the server acknowledges a PING."""
        before = self.acknowledgements[PING]
        self.send(frame(PING, 0, 0, struct.pack(">Q", before)))
        return self.wait(lambda: self.acknowledgements[PING] > before)

    # Transport

    def send(self, data: bytes) -> None:
        """Sends bytes. Reads only if the socket does not accept all of them."""
        self.output += data
        self.flush()
        self.wait(lambda: not self.output)

    def wait(self, condition: Callable[[], object], seconds: float = PATIENCE) -> bool:
        """Processes frames until a condition is true, the connection is closed or the time is over. Returns the condition."""
        end = time.monotonic() + seconds
        while not condition() and not self.is_closed and time.monotonic() < end:
            if not self.receive():
                poll = select.poll()
                poll.register(self.socket, select.POLLIN | (select.POLLOUT if self.output else 0))
                poll.poll(50)
            self.flush()
        return bool(condition())

    def flush(self) -> None:
        try:
            while self.output:
                del self.output[:self.socket.send(self.output[:1 << 16])]
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            pass
        except OSError:
            self.output.clear()  # the server's last frames may still be readable

    def receive(self) -> bool:
        """Processes the available frames. Returns false if a read would block."""
        try:
            data = self.socket.recv(1 << 16)
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return False
        except OSError:
            data = b""
        self.is_closed = not data
        self.input += data
        while len(self.input) >= (end := 9 + int.from_bytes(self.input[:3], "big")):
            kind, flags, number = struct.unpack(">BBI", self.input[3:9])
            payload = bytes(self.input[9:end])
            del self.input[:end]
            if number:
                self.handle_stream_frame(kind, flags, self.streams[number], payload)
            else:
                self.handle_connection_frame(kind, flags, payload)
        return True

    def handle_connection_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind in (SETTINGS, PING) and flags & ACK:
            self.acknowledgements[kind] += 1
            if kind == SETTINGS and self.table_size is not None:
                self.decoder.limit_table(self.table_size)
        elif kind == SETTINGS:
            settings = dict(struct.iter_unpack(">HI", payload))
            window = settings.get(INITIAL_WINDOW_SIZE, self.server_window)
            self.max_stream_count = settings.get(MAX_CONCURRENT_STREAMS, self.max_stream_count)
            for stream in self.streams.values():
                stream.send_window += window - self.server_window
            self.server_window = window
            self.output += frame(SETTINGS, ACK, 0)
        elif kind == PING:
            self.output += frame(PING, ACK, 0, payload)
        elif kind == WINDOW_UPDATE:
            self.send_window += int.from_bytes(payload, "big")
        elif kind == GOAWAY:
            self.goaway = int.from_bytes(payload[4:8], "big"), payload[8:]

    def handle_stream_frame(self, kind: int, flags: int, stream: Stream, payload: bytes) -> None:
        assert len(payload) <= FRAME_SIZE, f"a frame has {len(payload)} bytes"
        if kind == DATA:
            self.handle_data(stream, payload, bool(flags & END_STREAM))
        elif kind in (HEADERS, CONTINUATION):
            self.block += payload
            self.is_last_block = bool(flags & END_STREAM) if kind == HEADERS else self.is_last_block
            if flags & END_HEADERS:
                stream.blocks.append(dict(self.decoder.decode(self.block)))
                self.block, stream.is_ended = b"", self.is_last_block
        elif kind == WINDOW_UPDATE:
            stream.send_window += int.from_bytes(payload, "big")
        elif kind == RST_STREAM and stream.reset is None:
            stream.reset = int.from_bytes(payload, "big")

    def handle_data(self, stream: Stream, payload: bytes, ends: bool) -> None:
        """Renews the window of a stream only after half of it is used, so that an excess is visible."""
        stream.body += payload
        stream.position, stream.is_ended = self.data_bytes, ends
        stream.receive_window -= len(payload)
        assert stream.receive_window >= 0, f"the server exceeds the window of stream {stream.number} by {-stream.receive_window} bytes"
        self.data_bytes += len(payload)
        if payload:
            self.output += frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", len(payload)))
        if not ends and stream.receive_window <= self.window // 2:
            self.output += frame(WINDOW_UPDATE, 0, stream.number, struct.pack(">I", self.window - stream.receive_window))
            stream.receive_window = self.window

    def close(self) -> None:
        self.socket.close()
        self.decoder.close()

    def __repr__(self) -> str:
        return f"<connection: ALPN {self.protocol}, GOAWAY {self.goaway}, closed: {self.is_closed}>"

    def __enter__(self) -> "HTTP2Client":
        return self

    def __exit__(self, *_) -> None:
        self.close()
