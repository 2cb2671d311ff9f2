"""Writes DER (X.690) and PEM (RFC 7468). Nothing is validated, so that tests can write encodings that no library would."""
import base64
import time

UTF8, NUMERIC, PRINTABLE, T61, IA5, UTC_TIME, GENERALIZED_TIME, UNIVERSAL, BMP = 12, 18, 19, 20, 22, 23, 24, 28, 30
NULL, TRUE, FALSE = b"\x05\x00", b"\x01\x01\xff", b"\x01\x01\x00"


def element(tag, *parts):
    content = b"".join(parts)
    if len(content) < 128:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(length)]) + length + content


def sequence(*parts):
    return element(0x30, *parts)


def set_of(*parts):
    return element(0x31, *parts)


def constructed(number, *parts):
    """Returns a constructed element with a context-specific tag."""
    return element(0xa0 | number, *parts)


def primitive(number, content):
    """Returns a primitive element with a context-specific tag."""
    return element(0x80 | number, content)


def integer(value):
    return element(2, value.to_bytes((value if value >= 0 else ~value).bit_length() // 8 + 1, "big", signed=True))


def bit_string(content, unused_bits=0):
    return element(3, bytes([unused_bits]), content)


def octet_string(content):
    return element(4, content)


def oid(dotted):
    first, second, *rest = map(int, dotted.split("."))
    content = bytearray()
    for arc in (first * 40 + second, *rest):
        content += bytes(0x80 | arc >> shift & 0x7f for shift in range((arc.bit_length() - 1) // 7 * 7, 0, -7)) + bytes([arc & 0x7f])
    return element(6, content)


def hours_from_now(hours, tag=UTC_TIME, form=None):
    """Returns a time. `form` is a format of strftime."""
    form = form or ("%y%m%d%H%M%SZ" if tag == UTC_TIME else "%Y%m%d%H%M%SZ")
    return element(tag, time.strftime(form, time.gmtime(time.time() + hours * 3600)).encode())


def pem(label, content, width=64, headers=""):
    text = base64.b64encode(content).decode()
    lines = "".join(text[start:start + width] + "\n" for start in range(0, len(text), width))
    return f"-----BEGIN {label}-----\n{headers}{lines}-----END {label}-----\n".encode()
