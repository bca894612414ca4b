#!/usr/bin/env python3
"""Tests Coracle as a drop-in replacement for a real etcd: how each handles the other's flags and data."""

# suite: ci
# needs: go

import pathlib
import re
import shutil
import subprocess

from support import cluster as e2e

HERE = pathlib.Path(__file__).resolve().parent


class Place(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.etcd = e2e.REPOSITORY / "build/etcd-programs/etcd"
        subprocess.run(["go", "build", "-o", str(cls.etcd), "go.etcd.io/etcd/server/v3"], cwd=HERE, check=True)
        done = subprocess.run([cls.etcd, "--help"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True)
        cls.help = done.stdout

    def test_flags(self):
        """`--explain-flags` must list exactly the flags of this etcd and those of earlier releases, and one of ours."""
        theirs = set(re.findall(r"^  (?:etcd )?--([a-z0-9-]+)", self.help, re.MULTILINE)) - {"version"}
        self.assertGreater(len(theirs), 100)
        ours = re.findall(r"^--([a-z0-9-]+)", e2e.coracle("etcd", "--explain-flags").stdout, re.MULTILINE)
        experimental = {
            f"experimental-{name}"
            for name in (
                "compact-hash-check-enabled",
                "enable-lease-checkpoint",
                "enable-lease-checkpoint-persist",
                "initial-corrupt-check",
                "stop-grpc-service-on-defrag",
                "txn-mode-write-with-shared-buffer",
            )
        }
        proxy = {"proxy"} | {f"proxy-{name}" for name in ("dial-timeout", "failure-wait", "read-timeout", "refresh-interval", "write-timeout")}
        earlier = experimental | proxy | {"debug", "enable-v2", "enable-v2v3", "log-package-levels"}
        self.assertEqual(sorted(theirs | earlier), sorted(ours))

    def test_features(self):
        features = re.findall(r"^    ([A-Za-z]+)=true\|false", self.help, re.MULTILINE)
        self.assertGreater(len(features), 5)
        gates = ",".join(f"{feature}=true" for feature in features)
        rejected = e2e.coracle("etcd", f"--feature-gates={gates},Unheard=true", "--data-dir=/dev/null/x").stderr
        self.assertIn("--feature-gates: isn't a feature with =true or =false (\"Unheard=true\")", rejected)
        self.assertEqual(rejected.count("--feature-gates: isn't"), 1)
        self.assertEqual(sorted(re.findall(r"; the features are (.*)", rejected)[0].split(", ")), sorted(features))

    def started(self, program, data, *flags):
        """Starts the binary on this data directory. Returns its log up to when it serves or exits."""
        client, peer = self.ports
        flags = [
            f"--data-dir={data}",
            f"--listen-client-urls=http://127.0.0.1:{client}",
            f"--advertise-client-urls=http://127.0.0.1:{client}",
            *flags,
        ]
        flags += [f"--{flag}=http://127.0.0.1:{peer}" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
        flags += [f"--initial-cluster=default=http://127.0.0.1:{peer}"]
        log = ""
        with subprocess.Popen([*program, *flags], stderr=subprocess.PIPE, text=True, env=e2e.clean_environment()) as process:
            self.addCleanup(process.kill)
            for line in process.stderr:
                log += line
                if "ready to serve client requests" in line:
                    process.terminate()
            return process.wait(e2e.WAIT_S), log

    def test_data(self):
        """Neither binary may bootstrap an empty cluster in the other's data directory, and each must still find its own data."""
        self.ports = e2e.free_ports(2)
        place = self.directory()
        us, them = [e2e.BINARY, "etcd"], [self.etcd]
        for flags in ([], [f"--wal-dir={place}/wal"]):
            for ours, theirs in ((us, them), (them, us)):
                data = place / f"data-{len(flags)}-{ours is us}"
                code, log = self.started(ours, data, *flags)
                self.assertIn("ready to serve", log)
                for _ in range(2):
                    code, log = self.started(theirs, data, *flags)
                    self.assertNotEqual(code, 0)
                    self.assertNotIn("ready to serve", log)
                    self.assertIn("contains etcd data" if theirs is us else "coracle.wal", log)
                code, log = self.started(ours, data, *flags)
                self.assertIn("ready to serve", log)
                for left in place.glob("wal"):
                    shutil.rmtree(left)


if __name__ == "__main__":
    e2e.main()
