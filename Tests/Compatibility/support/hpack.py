"""Decodes header blocks (RFC 7541) with libnghttp2."""
import ctypes
from typing import List, Tuple

FINAL, EMIT = 1, 2  # nghttp2_hd_inflate_flag


class Field(ctypes.Structure):
    """nghttp2_nv."""
    _fields_ = [("name", ctypes.c_void_p), ("value", ctypes.c_void_p), ("name_length", ctypes.c_size_t), ("value_length", ctypes.c_size_t),
                ("flags", ctypes.c_uint8)]


LIBRARY = ctypes.CDLL("libnghttp2.so.14")
LIBRARY.nghttp2_hd_inflate_hd2.restype = ctypes.c_ssize_t


class Decoder:
    """The decoder of one connection."""

    def __init__(self) -> None:
        self.inflater = ctypes.c_void_p()
        LIBRARY.nghttp2_hd_inflate_new(ctypes.byref(self.inflater))

    def limit_table(self, size: int) -> None:
        """Applies SETTINGS_HEADER_TABLE_SIZE. After a reduction, the next block must start with a size update (RFC 7541, 4.2)."""
        LIBRARY.nghttp2_hd_inflate_change_table_size(self.inflater, ctypes.c_size_t(size))

    def decode(self, block: bytes) -> List[Tuple[str, str]]:
        fields, field, flags = [], Field(), ctypes.c_int()
        while not flags.value & FINAL:
            count = LIBRARY.nghttp2_hd_inflate_hd2(self.inflater, ctypes.byref(field), ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1)
            if count < 0:
                raise ValueError(f"invalid header block: nghttp2 error {count} at {block[:40].hex()}")
            if flags.value & EMIT:
                fields.append((ctypes.string_at(field.name, field.name_length).decode("latin-1"),
                               ctypes.string_at(field.value, field.value_length).decode("latin-1")))
            block = block[count:]
        LIBRARY.nghttp2_hd_inflate_end_headers(self.inflater)
        return fields

    def close(self) -> None:
        if self.inflater:
            LIBRARY.nghttp2_hd_inflate_del(self.inflater)
            self.inflater = ctypes.c_void_p()
