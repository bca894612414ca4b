#!/usr/bin/env python3
"""Counts the requests of a restore and of the archiver, with a real S3 server that takes 25 ms for each.

The long version has the 96,000 change files of a busy day, and prints the measurements in docs/design/performance.md.
"""

# suite: nightly
# needs: go

import collections
import sys
import time

from support import archiver, s3_servers
from support import cluster as e2e
from support.archiver import Archiver, put

TARGET = "s3://backups/prod"
FILES = 3000 if e2e.QUICK else 96000
STEADY_S = 12 if e2e.QUICK else 300
MONTH_S = 30 * 86400


class RequestsTest(archiver.TestCase):
    def setUp(self):
        self.server = s3_servers.Server(self)
        self.front = s3_servers.FailingServer(self, self.server)
        self.front.choose = self.count_and_delay
        self.requests = []
        nodes = self.cluster(1).start()
        nodes.wait_until_writable()
        self.node = nodes.nodes[0]

    def count_and_delay(self, method, path):
        self.requests.append("LIST" if "list-type" in path else method)
        time.sleep(0.025)

    def test_a_restore_reads_merged_files(self):
        directory = self.server.bucket / "prod"  # the server's objects are these files
        Archiver(self, directory, self.node.endpoint()).wait_for_base_backups(1).stop()
        archiver.append_idle_files(directory, FILES)
        writer = Archiver(self, directory, self.node.endpoint())
        revision = put(self.node, "after a day")
        for left in (*range(FILES - 4000, 150, -4000), 150):
            writer.wait_until(lambda: len(list(directory.glob("changes-*"))) < left, "the files are merged")
        writer.wait_until_safe().stop()

        started = time.monotonic()
        said = self.succeeds("restore", TARGET, "--id=one", f"--data-dir={self.directory()}/data", environment=self.front.environment)
        print(f"\n{FILES} change files: {len(self.requests)} requests, {time.monotonic() - started:.1f} s", file=sys.stderr)
        self.assertIn(f"up to revision {revision},", said)
        self.assertLess(len(self.requests), FILES / 128 + 170)
        self.assertGreater(len(self.front.client_ports), 1, "the requests weren't parallel")

    def test_a_longer_interval_takes_fewer_requests(self):
        writes = {}
        for interval_s in (1, 10):
            flags = (f"{TARGET}{interval_s}", self.node.endpoint(), f"--interval={interval_s}s", "--no-encryption")
            writer = Archiver(self, *flags, environment=self.front.environment).wait_for_base_backups(1)
            self.requests.clear()
            started = time.monotonic()
            while time.monotonic() < started + STEADY_S:
                revision = put(self.node, "busy")
                time.sleep(0.2)
            counts, seconds = collections.Counter(self.requests), time.monotonic() - started
            monthly = ", ".join(f"{count * MONTH_S / seconds / 1e6:.2f} million {kind}" for kind, count in sorted(counts.items()))
            print(f"\n--interval={interval_s}s, a month: {monthly}", file=sys.stderr)
            writer.wait_until(lambda: writer.metric("safe_revision") >= revision, "the last change is safe").stop()
            writes[interval_s] = counts["PUT"] / seconds
        self.assertLess(writes[10], 0.4)


if __name__ == "__main__":
    e2e.main()
