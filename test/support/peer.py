"""An independent implementation of the peer handshake (src/replog/peers/handshake.h), so that tests can attack real nodes.

Python's ssl module has no TLS exporter and no Ed25519, so this calls OpenSSL through ctypes.
"""

import ctypes
import hashlib
import os
import select
import socket
import struct

from support import cluster as e2e
from support.protobuf import field, fields, fixed

PROTOCOL_VERSION = 4
ALPN = b"coracle-peer"
VERSION = b"99.0.0"  # never too old
KINDS = {1: "authenticate", 2: "hello", 3: "members", 4: "last_seen", 6: "status", 7: "reject", 8: "located"}
PURPOSES = {3: b"member key", 4: b"cluster secret", 5: b"join token"}  # by their field in Authenticate

# ---- OpenSSL ----

_library = ctypes.CDLL("libssl.so.3")
_POINTER, _SIZE = ctypes.c_void_p, ctypes.c_size_t
_FILETYPE_PEM, _ED25519 = 1, 1087


def _call(name, *arguments, result=ctypes.c_int):
    function = _library[name]
    function.restype = result
    value = function(*arguments)
    return _POINTER(value) if result is _POINTER else value


@ctypes.CFUNCTYPE(ctypes.c_int, _POINTER, ctypes.POINTER(_POINTER), ctypes.POINTER(ctypes.c_ubyte), _POINTER, ctypes.c_uint, _POINTER)
def _select_first_protocol(_ssl, selected, selected_size, offered, _offered_size, _argument):
    selected[0], selected_size[0] = offered + 1, ctypes.string_at(offered, 1)[0]
    return 0


class Key:
    """An Ed25519 key pair."""

    def __init__(self, seed=None):
        self._pair = _call("EVP_PKEY_new_raw_private_key", _ED25519, None, seed or os.urandom(32), _SIZE(32), result=_POINTER)
        public = ctypes.create_string_buffer(32)
        assert _call("EVP_PKEY_get_raw_public_key", self._pair, public, ctypes.byref(_SIZE(32))) == 1
        self.public = public.raw

    @classmethod
    def of_secret(cls, secret):
        return cls(hashlib.pbkdf2_hmac("sha256", secret.encode(), b"coracle\0", 100_000))

    def sign(self, content):
        context, signature = _call("EVP_MD_CTX_new", result=_POINTER), ctypes.create_string_buffer(64)
        assert _call("EVP_DigestSignInit", context, None, None, None, self._pair) == 1
        assert _call("EVP_DigestSign", context, signature, ctypes.byref(_SIZE(64)), content, _SIZE(len(content))) == 1
        _call("EVP_MD_CTX_free", context)
        return signature.raw


# ---- frames ----


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def frame(message, kind=1):
    checked = struct.pack("<II", len(message), kind) + message
    return struct.pack("<II", len(message), crc32c(checked)) + checked


def handshake(kind, body):
    return frame(field(next(number for number, name in KINDS.items() if name == kind), body))


def hello(member, name, port, cluster_id=None, version=VERSION):
    """Returns the Hello and the Located of a member of this cluster, or of a node that asks to join as a learner."""
    cluster_state = field(8, field(1, 1)) if cluster_id is None else field(9, fixed(3, cluster_id) + field(4, 2**40))
    url = field(1, b"127.0.0.1") + field(2, port)
    body = fixed(1, member) + field(2, name.encode()) + field(3, 1) + field(4, version) + field(5, url) + cluster_state
    return handshake("hello", body) + handshake("located", b"")


# ---- connections ----


class Link:
    """One TLS connection with a node. `received` has the kind and the content of all frames that were read."""

    def __init__(self, context, plain, is_client):
        self.socket, self.is_client, self.received, self._input = plain, is_client, [], b""
        plain.setblocking(True)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", e2e.WAIT_S, 0))
        self._ssl = _call("SSL_new", context, result=_POINTER)
        _call("SSL_set_fd", self._ssl, plain.fileno())
        if _call("SSL_connect" if is_client else "SSL_accept", self._ssl) != 1:
            self.close()
            raise ConnectionError("the TLS handshake failed")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        _call("SSL_free", self._ssl)
        _call("ERR_clear_error")
        self._ssl = None
        self.socket.close()

    def send(self, *frames):
        """Ignores errors: the node may have closed the connection."""
        data = b"".join(frames)
        _call("SSL_write", self._ssl, data, len(data))

    def authenticate(self, key, secret=None):
        """Returns the Authenticate frame that proves possession of these keys on this connection."""
        exporter, label = ctypes.create_string_buffer(32), b"EXPORTER-Channel-Binding"
        assert _call("SSL_export_keying_material", self._ssl, exporter, _SIZE(32), label, _SIZE(len(label)), b"", _SIZE(0), 1) == 1
        body = field(1, PROTOCOL_VERSION) + field(2, PROTOCOL_VERSION)
        for number, pair in ((3, key), (4, secret)):
            if pair is not None:
                context = b"Coracle peer, %s, %s\0" % (b"client" if self.is_client else b"server", PURPOSES[number])
                body += field(number, field(1, pair.public) + field(2, pair.sign(b" " * 64 + context + exporter.raw)))
        return handshake("authenticate", body)

    def receive(self):
        """Returns the kind and the content of the next frame, or None if the connection is closed."""
        while len(self._input) < 16 or len(self._input) < 16 + struct.unpack_from("<I", self._input)[0]:
            data = ctypes.create_string_buffer(65536)
            size = _call("SSL_read", self._ssl, data, len(data))
            if size <= 0:
                return None
            self._input += data.raw[:size]
        size, _, _, frame_kind = struct.unpack_from("<IIII", self._input)
        content, self._input = self._input[16 : 16 + size], self._input[16 + size :]
        if frame_kind == 1:
            ((number, body),) = fields(content).items()
            self.received.append((KINDS[number], body))
        else:
            self.received.append(("raft", content))
        return self.received[-1]

    def receive_until(self, kind=None):
        """Reads until a frame of this kind arrives or the connection closes. Returns the kinds of all frames so far."""
        while (received := self.receive()) is not None and received[0] != kind:
            pass
        return [received_kind for received_kind, _ in self.received]


class Attacker:
    """Has a key and a certificate of its own, and nothing else."""

    def __init__(self, directory):
        e2e.run(e2e.BINARY, "cert", "init", "mallory=127.0.0.1", f"--cert-dir={directory}")
        self.key = Key()
        self._context = _call("SSL_CTX_new", _call("TLS_method", result=_POINTER), result=_POINTER)
        assert _call("SSL_CTX_use_certificate_file", self._context, bytes(directory / "mallory.crt"), _FILETYPE_PEM) == 1
        assert _call("SSL_CTX_use_PrivateKey_file", self._context, bytes(directory / "mallory.key"), _FILETYPE_PEM) == 1
        assert _call("SSL_CTX_set_alpn_protos", self._context, bytes([len(ALPN)]) + ALPN, len(ALPN) + 1) == 0
        _call("SSL_CTX_set_alpn_select_cb", self._context, _select_first_protocol, None)

    def dial(self, node):
        return Link(self._context, socket.create_connection((node.rpc_host, node.rpc_port)), is_client=True)

    def accept(self, listener):
        """Returns the next connection on which a node has sent its Authenticate."""
        while True:
            assert select.select([listener], [], [], e2e.WAIT_S)[0], "no node dials this address"
            try:
                link = Link(self._context, listener.accept()[0], is_client=False)
            except ConnectionError:
                continue
            if link.receive() is not None:
                return link
            link.close()
