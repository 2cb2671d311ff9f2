"""HTTP/2 frames and header blocks, written by hand (RFC 9113, RFC 7541), for requests that no client library would send."""
import struct
from typing import Dict, Optional

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 2, 3, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS, PADDED, HAS_PRIORITY = 1, 1, 4, 8, 0x20
HEADER_TABLE_SIZE, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 1, 3, 4  # settings
REQUEST = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.KV/Range", ":authority": "localhost", "te": "trailers",
           "content-type": "application/grpc"}


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def padded(payload: bytes, count: int) -> bytes:
    """The payload of a frame with the flag PADDED."""
    return bytes([count]) + payload + bytes(count)


def string(text: bytes) -> bytes:
    if len(text) < 127:
        return bytes([len(text)]) + text
    rest, out = len(text) - 127, bytearray([127])
    while rest > 127:
        out.append(rest & 127 | 128)
        rest >>= 7
    return bytes(out) + bytes([rest]) + text


def field(name: str, value: str, form: int = 0) -> bytes:
    """A literal header field; the form 0x40 also adds it to the dynamic table."""
    return bytes([form]) + string(name.encode("latin-1")) + string(value.encode("latin-1"))


def headers(fields: Dict[str, Optional[str]], form: int = 0) -> bytes:
    """A header block; fields without a value are left out."""
    return b"".join(field(name, value, form) for name, value in fields.items() if value is not None)


def header_frames(stream: int, block: bytes) -> bytes:
    """The frames of a header block of any length."""
    starts = range(0, len(block), 16_384)
    return b"".join(frame(CONTINUATION if start else HEADERS, END_HEADERS if start == starts[-1] else 0, stream, block[start:start + 16_384])
                    for start in starts)


def message(data: bytes, flag: int = 0, length: int = -1) -> bytes:
    return bytes([flag]) + struct.pack(">I", len(data) if length < 0 else length) + data
