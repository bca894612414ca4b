"""HTTP/2 frames."""

import struct

# HTTP/2: types and flags of frames (RFC 9113, section 6)
DATA, HEADERS, SETTINGS, WINDOW_UPDATE = 0, 1, 4, 8
END_STREAM, END_HEADERS = 1, 4


def frame(kind, flags, stream, payload):
    return struct.pack(">I", len(payload))[1:] + bytes((kind, flags)) + struct.pack(">I", stream) + payload


def field(name, value):
    """A header field as HPACK, without compression."""
    return bytes((0, len(name))) + name.encode() + bytes((len(value),)) + value.encode()
