#!/usr/bin/env python3
"""Takes the data directories of 0.5 through one more release, for test/e2e/test_old_releases.py. So far, they went through 0.6 to 0.8. It needs
libfaketime, and the binary of that release:

    CORACLE_BINARY=PATH ./dev python test/e2e/data/make_upgraded.py

upgraded/NAME.tar.xz continues 0.5/NAME.tar.xz, and changes none of its keys. The snapshots and most entries are still those of 0.5.

    finished/node-1 … node-3   the data directories after `coracle upgrade finish`
    unfinished/node-1          a data directory before that command
"""

import os
import shutil

import make
from make import HERE
from support import cluster as e2e
from support.members import use_listed_ports


class Upgrader(make.Maker):
    def stop_and_copy(self, nodes, directory):
        for node in self.members.nodes:
            self.assertEqual(node.stop(), 0)
        for node in nodes:
            shutil.copytree(node.data_dir, directory / node.name)

    def make(self, name, is_protected):
        old, out = self.directory(), self.directory()
        e2e.run("tar", "--no-same-owner", "-xmf", HERE / f"0.5/{name}.tar.xz", "-C", old)
        e2e.run("tar", "--no-same-owner", "-xmf", HERE / f"upgraded/{name}.tar.xz", "-C", old)
        self.login = ["--user=root:root-password"] if is_protected else []
        self.members = self.cluster(3, {"cluster-secret-file": old / "secret"} if is_protected else {})
        nodes = self.members.nodes
        for node in nodes:
            shutil.move(old / "finished" / node.name, node.data_dir)
            node.user = "root:root-password" if is_protected else None
        use_listed_ports(self.members)

        def succeeds(*arguments):
            return e2e.coracle(*arguments, *self.login, f"--endpoints={self.members.endpoints()}").returncode == 0

        self.members.start()
        e2e.wait_until(lambda: succeeds("get", "changing"), "the cluster serves")
        self.stop_and_copy(nodes[:1], out / "unfinished")

        self.members.start()
        e2e.wait_until(lambda: succeeds("upgrade", "finish"), "the upgrade is finished")
        e2e.wait_until(lambda: all(node.cluster()["cluster_release"] == make.THIS_RELEASE for node in nodes), "all nodes know that")
        self.stop_and_copy(nodes, out / "finished")
        self.pack(out, HERE / f"upgraded/{name}.tar.xz")

    def test_make(self):
        os.environ.update(make.ENVIRONMENT, FAKETIME=f"{make.CLOCK_OFFSET_S + 1200:+d}")
        self.make("protected", True)
        self.make("open", False)


if __name__ == "__main__":
    e2e.main()
