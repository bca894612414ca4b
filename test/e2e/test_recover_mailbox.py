"""Tests what `coracle recover --run` reports if the node can't empty its mailbox after it has restarted.

A real node writes the state files from before and after a fork. The test then plays that node, so that it decides which writes are missing.
"""

# suite: nightly

import fcntl
import os
import struct
import subprocess

from support import cluster as e2e
from support.members import wait_for_obstacle
from support.obstacles import ObstacleTest, fork_as_listed
from support.peer import crc32c

CHECKING, CONFIRMING, FORKING = range(3)
SLOT_BYTES = 4096
RESPONSE_TIMEOUT_S = 60


class MailboxTest(ObstacleTest):
    def setUp(self):
        """Leaves the command where the node has just said that it restarts as a fork."""
        super().setUp()
        survivor, *lost = self.begin()
        for node in lost:
            node.kill()
        wait_for_obstacle(survivor, "no_quorum")
        self.state = survivor.data / "state"
        before = self.state.read_bytes()
        self.assertEqual(fork_as_listed(survivor).returncode, 0)
        survivor.stop()
        self.forked = self.state.read_bytes()
        self.state.write_bytes(before)

        fcntl.flock(self.enterContext((survivor.data / "state.lock").open()), fcntl.LOCK_EX)
        self.mailbox = self.enterContext((survivor.data / "state.mailbox").open("r+b")).fileno()
        command = [e2e.BINARY, "recover", "--run", "--gone=node-2,node-3", f"--data-dir={survivor.data_dir}"]
        self.command = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        self.addCleanup(self.command.kill)

        self.id = e2e.wait_until(lambda: self.request()[0], "the command writes its request")
        for challenge, state in enumerate((CHECKING, CONFIRMING), 1):
            self.respond(state, challenge)
            e2e.wait_until(lambda expected=challenge: self.request()[1] == expected, "the command repeats the challenge")
        self.respond(FORKING, 3)
        self.assertIn("is checking", self.command.stderr.readline())
        self.assertIn("is restarting as a fork", self.command.stderr.readline())

    def request(self):
        return struct.unpack("<QQ", os.pread(self.mailbox, 16, 0))

    def respond(self, state, challenge):
        message = struct.pack("<QQBBH", self.id, challenge, state, 0, 0)
        os.pwrite(self.mailbox, (message + struct.pack("<I", crc32c(message))).ljust(SLOT_BYTES, b"\0"), SLOT_BYTES)

    def result(self):
        output, errors = self.command.communicate(timeout=RESPONSE_TIMEOUT_S + e2e.WAIT_S)
        return self.command.returncode, output + errors

    def test_a_fork_that_takes_the_request_for_a_new_one_is_reported(self):
        self.state.write_bytes(self.forked)
        self.respond(CHECKING, 4)
        code, text = self.result()
        self.assertEqual((code, "has forked, and is now" in text), (0, True), text)

    def test_a_node_that_restarts_without_a_fork_isnt_asked_again(self):
        self.respond(CHECKING, 4)
        code, text = self.result()
        self.assertEqual((code != 0, "couldn't fork" in text), (True, True), text)

    def test_a_fork_that_can_write_no_response_is_reported(self):
        self.state.write_bytes(self.forked)
        code, text = self.result()
        self.assertEqual((code, "has forked, and is now" in text), (0, True), text)


if __name__ == "__main__":
    e2e.main()
