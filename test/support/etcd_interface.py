"""Three Coracle nodes for the tests of the etcd interface, and a server that kills the leader on request."""

import contextlib
import http.server
import json
import os
import re
import subprocess
import tempfile
import threading

from support import cluster as e2e
from support.real_etcd import GO_MODULE

# The same as etcd's, so that the shortest lease is equally long.
SETTINGS = {"election-timeout": 1000, "heartbeat": 100}
# For clients that don't repeat requests: a stall of a few seconds causes no election. A killed leader is still replaced at once.
# The shortest lease has a TTL of 8 s.
STEADY_SETTINGS = {**SETTINGS, "election-timeout": 5000}
# After a write that timed out, nothing can be compared, because its outcome is unknown. So the timeouts are as long as etcd's,
# for busy machines. In its first five seconds, a cluster rejects new members unless the strict check is off, and a fast machine
# adds members that early.
PATIENCE = {"api-timeout": 7000, "api-fwd-timeout": 7000, "strict-reconfig-check": "false"}

# The most characters of a program's output that a failed assertion shows.
COMPLAINTS_MAX = 8000

# The disk isn't under test here, and a sequence waits for each of its writes.
if os.access("/dev/shm", os.W_OK):
    tempfile.tempdir = "/dev/shm"


class Nemesis:
    """An HTTP server that a test in any language can ask to kill the leader: POST /kill-leader, and then POST /restart."""

    def __init__(self, cluster):
        nemesis = self
        self.cluster, self.killed = cluster, None

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                try:
                    {"/kill-leader": nemesis.kill_leader, "/restart": nemesis.restart}[self.path]()
                    status, text = 200, b"done\n"
                except Exception as error:  # the test that sent the request reports it
                    status, text = 500, repr(error).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.url = "http://127.0.0.1:%d" % self.server.server_address[1]

    def kill_leader(self):
        self.killed = self.cluster.wait_for_leader()
        self.killed.kill()

    def restart(self):
        self.killed.start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()


def etcd_tests():
    """Returns the output of `go mod download` for the module with etcd's own tests. Downloads the module if necessary."""
    command = ["go", "mod", "download", "-json", "go.etcd.io/etcd/tests/v3"]
    return json.loads(subprocess.run(command, cwd=GO_MODULE, check=True, stdout=subprocess.PIPE, text=True).stdout)


def complaints(output):
    """Returns a Go program's output without the lines about tests that were started, passed or only continued."""
    lines = [line for line in output.splitlines() if not re.match(r" *(=== |--- PASS)", line)]
    return "\n".join(lines)[:COMPLAINTS_MAX]


class TestCase(e2e.TestCase):
    settings = SETTINGS

    @contextlib.contextmanager
    def served(self, flags=(), root=None, tls=None):
        """Starts a new cluster of three nodes. Yields the environment variables that describe it to a program. At the end,
        the members must be alive and equal.

        `root` is "root:PASSWORD" if the program creates users. Then other clients no longer get the cluster's status.
        `tls` is an ssl.SSLContext if the flags make the clients' port use TLS."""
        cluster = self.cluster(3, {**self.settings, **dict(flags)})
        for node in cluster.nodes:
            node.tls = tls
        cluster.start()
        leader = cluster.wait_for_leader()
        nemesis = Nemesis(cluster)
        self.addCleanup(nemesis.close)
        endpoints = [node.endpoint() for node in sorted(cluster.nodes, key=lambda node: node is not leader)]
        for node in cluster.nodes:
            node.user = root
        yield {
            "CORACLE_ETCD_ENDPOINTS": ",".join(endpoints),
            "CORACLE_ETCD_NEMESIS": nemesis.url,
            "CORACLE_ETCD_ROOT": root or "",
        }
        cluster.assert_alive()
        cluster.wait_until_equal()

    def program(self, command, cwd, environment):
        """Runs a program to completion; it must succeed. Prints its output and returns it."""
        done = subprocess.run(
            [str(part) for part in command],
            cwd=cwd,
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )
        print(done.stdout, flush=True)
        # The output is repeated here, because the members' logs follow it.
        self.assertEqual(done.returncode, 0, complaints(done.stdout))
        return done.stdout

    def go_test(self, package, *tests, environment=None, flags=(), run=".", leader_last=False, **options):
        """Runs the tests of a package against a new cluster of three nodes. Each test must pass, and none may be skipped.

        `run` selects tests. The leader is the first of the members, or the last one with `leader_last`, because some tests
        only use the first. `options` are those of served()."""
        with self.served(flags, **options) as told:
            if leader_last:
                told["CORACLE_ETCD_ENDPOINTS"] = ",".join(reversed(told["CORACLE_ETCD_ENDPOINTS"].split(",")))
            # There is no limit for the whole run, because each wait in these tests has one.
            command = ["go", "test", "-count=1", "-v", "-timeout=0", f"-run={run}", f"./{package}"]
            output = self.program(command, GO_MODULE, {**told, **(environment or {})})
            for name in tests:
                self.assertIn(f"--- PASS: {name} ", output)
