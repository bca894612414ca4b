"""HPACK (RFC 7541) for tests that inspect HTTP/2 frames. Uses nghttp2, as the binary does."""

import ctypes

NGHTTP2 = ctypes.CDLL("libnghttp2.so.14")
INFLATE_FINAL, INFLATE_EMIT = 1, 2


class Field(ctypes.Structure):
    """nghttp2_nv"""

    _fields_ = [("name", ctypes.c_char_p), ("value", ctypes.c_char_p), ("name_size", ctypes.c_size_t),
                ("value_size", ctypes.c_size_t), ("flags", ctypes.c_uint8)]


def encoded_path(path):
    """Returns the HPACK encoding that our client sends for this :path. nghttp2 uses Huffman coding for it, and never the dynamic table."""
    deflater, block = ctypes.c_void_p(), ctypes.create_string_buffer(1024)
    NGHTTP2.nghttp2_hd_deflate_new(ctypes.byref(deflater), ctypes.c_size_t(4096))
    field = Field(b":path", path.encode(), 5, len(path), 0)
    size = NGHTTP2.nghttp2_hd_deflate_hd(deflater, block, ctypes.c_size_t(len(block)), ctypes.byref(field), ctypes.c_size_t(1))
    NGHTTP2.nghttp2_hd_deflate_del(deflater)
    assert size > 0
    return block.raw[:size]


def decoded(block):
    """Returns "name: value" lines. The block must not refer to earlier ones, which holds for those of a connection's first call."""
    inflater, field, flags, lines = ctypes.c_void_p(), Field(), ctypes.c_int(), b""
    NGHTTP2.nghttp2_hd_inflate_new(ctypes.byref(inflater))
    while not flags.value & INFLATE_FINAL:
        size = NGHTTP2.nghttp2_hd_inflate_hd2(inflater, ctypes.byref(field), ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1)
        assert size >= 0, block
        if flags.value & INFLATE_EMIT:
            lines += field.name + b": " + field.value + b"\n"
        block = block[size:]
    NGHTTP2.nghttp2_hd_inflate_del(inflater)
    return lines
