"""An HTTP/2 client at the level of frames (RFC 9113).

It sends nothing by itself, and checks nothing. Tests send invalid headers, exceed the server's limits, and ignore pings, all of which a
library such as h2 is there to prevent.
"""

import collections
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8  # types of frames
END_STREAM, ACK, END_HEADERS = 1, 1, 4  # flags
SETTINGS_INITIAL_WINDOW_SIZE = 4
FRAME_HEADER_BYTES = 9
PAYLOAD_BYTES_MAX = 16384
DEFAULT_WINDOW_BYTES, WINDOW_BYTES_MAX = 65535, 2**31 - 1
HEADER_TEXT_BYTES_MAX = 126  # HPACK needs several bytes for a greater length
RECEIVE_BYTES = 65536

GRPC = {"content-type": "application/grpc"}


class Frame(collections.namedtuple("Frame", "kind flags stream payload")):
    def ends_stream(self):
        return self.kind in (DATA, HEADERS) and bool(self.flags & END_STREAM)


def frame(kind, flags, stream, payload):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def header_field(name, value):
    """Returns a literal without indexing or Huffman coding (RFC 7541 §6.2.2)."""
    assert max(len(name), len(value)) <= HEADER_TEXT_BYTES_MAX, name
    return f"\0{len(name):c}{name}{len(value):c}{value}".encode("ascii")


def grpc_message(content):
    return struct.pack(">BI", 0, len(content)) + content


class Connection:
    """Speaks HTTP/2 on a connected socket, which a `with` block closes. `window_bytes` replaces the default of how much the server may send."""

    def __init__(self, socket, window_bytes=None):
        self.socket = socket
        self.next_stream = 1
        self.received = bytearray()
        if window_bytes is None:
            self.unsent = PREFACE + frame(SETTINGS, 0, 0, b"")
        else:
            self.unsent = PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", SETTINGS_INITIAL_WINDOW_SIZE, window_bytes))
            self.unsent += frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", window_bytes - DEFAULT_WINDOW_BYTES))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def request(self, path, body=None, headers=None):
        """Returns the frames of a POST on the next stream, for send(). Without a body, the stream stays open."""
        stream = self.next_stream
        self.next_stream += 2
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost", **(headers or {})}
        head = frame(HEADERS, END_HEADERS, stream, b"".join(header_field(name, value) for name, value in fields.items()))
        return head if body is None else head + frame(DATA, END_STREAM, stream, body)

    def send(self, frames):
        """Sends the frames in one write. The first write also has the preface."""
        data, self.unsent = self.unsent + frames, b""
        self.socket.sendall(data)

    def send_call(self, path, message, metadata=None):
        """Sends a gRPC call with one message."""
        self.send(self.request(path, grpc_message(message), GRPC | (metadata or {})))

    def acknowledge(self, received):
        """Responds to the server's SETTINGS or PING frame."""
        if not received.flags & ACK:
            self.send(frame(received.kind, ACK, 0, received.payload if received.kind == PING else b""))

    def frames(self):
        """Yields the server's frames, until it closes the connection."""
        while self._fill(FRAME_HEADER_BYTES):
            end = FRAME_HEADER_BYTES + int.from_bytes(self.received[:3], "big")
            if not self._fill(end):
                raise ConnectionError("the server closed the connection within a frame")
            received = Frame(*struct.unpack_from(">BBI", self.received, 3), bytes(self.received[FRAME_HEADER_BYTES:end]))
            del self.received[:end]
            yield received

    def next_frame(self):
        received = next(self.frames(), None)
        if received is None:
            raise ConnectionError("the server closed the connection")
        return received

    def _fill(self, size):
        """Receives until `size` bytes are buffered. Returns False if the connection ends first."""
        while len(self.received) < size:
            more = self.socket.recv(RECEIVE_BYTES)
            if not more:
                return False
            self.received += more
        return True
