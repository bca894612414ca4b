"""Speaks TLS as members do (src/os/net/tls.h), for tests that connect to a peer port or stand in for one."""

import functools
import socket
import ssl
import tempfile

from support import cluster as e2e

PROTOCOL = "coracle-peer"


@functools.cache
def _certificates():
    directory = tempfile.TemporaryDirectory()
    done = e2e.coracle("cert", "init", "anybody", f"--cert-dir={directory.name}")
    assert done.returncode == 0, done.stderr
    return directory


def context(server=False, protocols=(PROTOCOL,), certificate=True):
    """Returns a context that doesn't verify its peer, with a certificate that no node trusts."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    if protocols:
        tls.set_alpn_protocols(protocols)
    if certificate:
        tls.load_cert_chain(f"{_certificates().name}/anybody.crt", f"{_certificates().name}/anybody.key")
    return tls


def connect(node, tls=None):
    """Returns a socket that has finished the TLS handshake with the node's peer port."""
    return (tls or context()).wrap_socket(socket.create_connection((node.rpc_host, node.rpc_port), e2e.WAIT_S))
