"""Runs nodes in memory cgroups of their own, where the kernel kills them if they use too much. If the test may not create cgroups, the
nodes get --memory-limit-bytes instead, which can change only at a start."""

import contextlib
import os
import pathlib
import re
import unittest

from support import cluster as e2e

MIB = 1024 * 1024


def create_cgroup():
    """Returns the limit file of a new cgroup below that of this process, or None if it can't be created."""
    membership = pathlib.Path("/proc/self/cgroup").read_text()
    version_1 = re.search(r"^\d+:memory:/(.*)", membership, re.MULTILINE)
    own = version_1 or re.search(r"^0::/(.*)", membership, re.MULTILINE)
    if own is None:
        return None
    group = pathlib.Path("/sys/fs/cgroup", "memory" if version_1 else "", own[1], f"coracle-{os.urandom(8).hex()}")
    try:
        group.mkdir()
    except OSError:
        return None
    limit_file = group / ("memory.limit_in_bytes" if version_1 else "memory.max")
    if limit_file.exists():
        return limit_file
    group.rmdir()
    return None


def anonymous_bytes(node):
    return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) * 1024


@unittest.skipIf(e2e.SANITIZED, "sanitizers multiply the resident memory")
class TestCase(e2e.TestCase):
    def started(self, limits, settings=None):
        """Starts a cluster with one limit, or None, for each node. node.prefix runs a command in that node's cgroup."""
        cluster = self.cluster(len(limits), {"api-timeout": 60000, **(settings or {})})
        for node, limit_bytes in zip(cluster.nodes, limits):
            node.limit_file = create_cgroup()
            if node.limit_file is not None:
                node.prefix = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(node.limit_file.parent)]
                self.addCleanup(node.limit_file.parent.rmdir)
                self.addCleanup(node.end)
            self.limit(node, limit_bytes)
        cluster.start().wait_until_writable()
        return cluster

    def limit(self, node, limit_bytes):
        """Sets the limit, or removes it if it is None. Without a cgroup, this restarts a running node."""
        if node.limit_file is not None:
            node.limit_file.write_text(str(limit_bytes or (-1 if "in_bytes" in node.limit_file.name else "max")))
            return
        node.flags = [flag for flag in node.flags if not flag.startswith("--memory-limit-bytes")] + [f"--memory-limit-bytes={limit_bytes or 0}"]
        if node.running():
            node.kill()
            node.start()

    def retried(self, node, method, path, body=None):
        """Repeats a request while the node starts or has no leader, and returns the response. The node must stay alive."""

        def respond():
            node.assert_alive()
            with contextlib.suppress(e2e.Unavailable):
                response = node.request(method, path, body)
                return response if response.status not in (429, 503, 504) or b"memory is full" in response.body else None
            return None

        return e2e.wait_until(respond, f"a response to {method} {path[:60]}")
