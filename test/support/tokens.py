"""Gets, forges and tries the auth tokens of root, whose password is "secret"."""

import hashlib
import hmac
import re
import struct
import time

from support import cluster as e2e

ROOT_ID = 2  # the auth revision that added root


def log_in(node):
    def token():
        response = node.request("POST", "/v3/auth/authenticate", {"name": "root", "password": "secret"})
        return response.status == 200 and response.json()["token"]

    return e2e.wait_until(token, f"a login at {node.name}")


def is_root(node, token):
    def decision():
        with e2e.Client(node.api_host, node.api_port) as client:
            response = client.request("POST", "/v3/auth/user/list", {}, {"Authorization": token})
        assert response.status != 401 or b"etcdserver: invalid auth token" in response.body, "etcd's clients log in again after this error"
        return response.status in (200, 401) and response

    return e2e.wait_until(decision, f"{node.name} checks a token").status == 200


def forge_tokens(node, cluster_id):
    """Returns tokens, with and without a nonce, for each secret in the node's log (users_change_encode in src/kv/users.c)."""
    files = b"".join(path.read_bytes()[: 2**20] for path in node.data.rglob("*") if path.is_file())
    found = re.findall(rb"\0{6}(?:\x20\0\0\0(.{32})|\x24\0\0\0(.{36}))\0{8}", files, re.DOTALL)

    def sign(claim, secret):
        return claim + "." + hmac.new(secret, struct.pack("<Q", cluster_id) + f"token {claim}".encode(), hashlib.sha256).hexdigest()[:32]

    return {sign(f"{ROOT_ID:x}.{int(time.time()):x}.12345", short or long) for short, long in found}
