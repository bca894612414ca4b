"""Slows down every fsync, fdatasync and synchronous write of real nodes."""

import os

from support import cluster as e2e


class SlowDisks:
    """Create it before the nodes start. Their disks are fast until set_sync_ms is called."""

    def __init__(self, directory, nodes):
        library, self.file = directory / "slow_sync.so", directory / "sync_ms"
        e2e.run("cc", "-shared", "-fPIC", "-o", library, e2e.REPOSITORY / "test/e2e/slow_sync.c", "-ldl")
        sanitizers = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
        for node in nodes:
            node.environment = {"LD_PRELOAD": str(library), "SLOW_SYNC_FILE": str(self.file), "ASAN_OPTIONS": sanitizers}

    def set_sync_ms(self, milliseconds):
        self.file.write_text(str(milliseconds))

    def hang_until_unavailable(self, node, leader):
        """Makes the syncs of the follower `node` hang, and writes until it gives up. Kill it afterward."""

        def write_until(condition, value):
            e2e.wait_until(lambda: leader.request("PUT", "/v1/data/load", value) and condition(), "the hanging disk is noticed")

        self.set_sync_ms(3_600_000)
        write_until(lambda: "cause=disk" in leader.log(), b"x")
        write_until(lambda: node.metrics()["coracle_unavailable"] == 1, os.urandom(1_000_000))
