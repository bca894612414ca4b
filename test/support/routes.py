"""The server's gRPC methods and HTTP routes, as its sources declare them."""

import re

from support import cluster as e2e


def sources(pattern):
    return "".join(path.read_text() for path in sorted(e2e.REPOSITORY.glob(pattern)))


def server_methods():
    """Returns the gateway's path, or None, for each path of gRPC."""
    text = sources("src/api/etcd/*.c")
    found = dict(re.findall(r'\.path = "(/[^"]+)",(?:\s+\.json_path = "([^"]+)")?', text))
    for package, method, path in re.findall(r'ETCD_METHOD\((\w+), "([^"]+)", "([^"]+)"', text):
        found[f"/{package}.{method}"] = f"/v3/{path}"
    for method, path in re.findall(r'MEMBER_METHOD\("(\w+)", "(\w+)"', text):
        found[f"/etcdserverpb.Cluster/{method}"] = f"/v3/cluster/member/{path}"
    for method, path in re.findall(r'(?:READ|CHANGE)\("(\w+)", "([^"]+)"', text):
        found[f"/etcdserverpb.Auth/{method}"] = f"/v3/auth/{path}"
    return found


def server_routes():
    """Returns (path, methods) in the order of the server's table."""
    table = re.search(r"routes\[\] = \{(.*?)\n\};", sources("src/api/routes.c"), re.DOTALL)[1]
    rows = re.findall(r'^    \{"([^"]+)",\s+([^,]+),', table, re.MULTILINE)
    assert len(rows) == len(re.findall(r"^    \{", table, re.MULTILINE)), "a route has a form that this test can't read"
    names = {"READS": ["GET"], "ANY_METHOD": ["GET", "PUT", "POST", "DELETE"]}
    return [(path, names.get(methods) or re.findall(r"HTTP1_(\w+)", methods)) for path, methods in rows]
