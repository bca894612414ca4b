"""Tests that a process that crashes dumps no core, which would contain its secrets, unless the operator asks for that."""

# suite: ci

import os
import resource
import signal
import subprocess
import unittest

from support import cluster as e2e

HARD_LIMIT = resource.getrlimit(resource.RLIMIT_CORE)[1]
INHERITED_BYTES = 2**20


def setUpModule():
    if e2e.SANITIZED or 0 <= HARD_LIMIT <= INHERITED_BYTES:
        raise unittest.SkipTest("sanitizers or a hard limit prevent core dumps")
    resource.setrlimit(resource.RLIMIT_CORE, (INHERITED_BYTES, HARD_LIMIT))


def core_limit(process):
    return resource.prlimit(process.pid, resource.RLIMIT_CORE)[0]


class CoreDumpsTest(e2e.TestCase):
    def started(self, settings=None, prefix=()):
        (node,) = self.cluster(1, settings).nodes
        node.prefix = ["env", f"--chdir={node.directory}", *prefix]
        node.start()
        e2e.wait_until_writable(node)
        return node

    def dumps_core(self, process):
        process.send_signal(signal.SIGABRT)
        return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT).si_code == os.CLD_DUMPED

    def test_a_node_dumps_no_core(self):
        node = self.started()
        self.assertEqual(core_limit(node.process), 1, "Linux ignores other limits if core_pattern is a pipe")
        self.assertFalse(self.dumps_core(node.process))

    def test_a_node_starts_under_a_hard_limit_of_0(self):
        self.assertFalse(self.dumps_core(self.started(prefix=["prlimit", "--core=0:0"]).process))

    def test_the_operator_asks_for_dumps(self):
        self.assertEqual(core_limit(self.started({"core-dumps": "true"}).process), HARD_LIMIT)

    def test_a_command_dumps_no_core_but_its_child_may(self):
        node = self.started()
        for environment, expected in ({}, 1), ({"CORACLE_CORE_DUMPS": "true"}, HARD_LIMIT):
            command = [e2e.BINARY, "lock", "name", f"--endpoints={node.endpoint()}", "--", "sh", "-c", "echo $$; read line || true"]
            with subprocess.Popen(command, env=e2e.clean_environment() | environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as lock:
                child = int(lock.stdout.readline())
                self.assertEqual(core_limit(lock), expected)
                self.assertEqual(resource.prlimit(child, resource.RLIMIT_CORE)[0], INHERITED_BYTES)


if __name__ == "__main__":
    e2e.main()
