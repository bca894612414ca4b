#!/usr/bin/env python3
"""Tests `coracle register`. test/compat/etcd/test_export.py runs some of the cases against an etcd."""

# suite: ci

import contextlib
import http.server
import os
import signal
import socket
import threading

from support import cluster as e2e
from support import register_cases
from support.register_cases import KEY, RegisterTest

# Prints its process ID, and then each signal.
PROGRAM = "--", "sh", "-c", 'trap "echo HUP" HUP; trap "echo USR1" USR1; trap "echo TERM; exit 9" TERM; echo $$; while :; do sleep 0.05; done'


class Key(register_cases.KeyCases):
    def test_heartbeats_make_no_revisions_and_an_expired_lease_is_replaced(self):
        process = self.register("--ttl=4")
        key, remaining = self.wait_for_key(process), [4]

        def is_renewed():
            remaining.append(int(self.call("lease/timetolive", ID=key["lease"]).get("TTL", 0)))
            return remaining[-1] > remaining[-2]

        self.wait_for(process, is_renewed, "the lease is renewed")
        self.assertEqual(self.call("kv/range", key="AA==")["header"]["revision"], key["mod_revision"])

        process.send_signal(signal.SIGSTOP)
        self.wait_until_gone()
        process.send_signal(signal.SIGCONT)
        self.wait_for_key(process)

    def test_bad_arguments_start_nothing(self):
        for expected, *words in (
            ("is a shell variable unset?", "services/web/", "v"),
            ("must begin with http://, https:// or tcp://", KEY, "v", "--check-url=localhost:8080"),
            ("must begin with", KEY, "v", "--check-url=file:///etc/passwd"),
            ("invalid URL", KEY, "v", "--check-url=tcp://localhost"),
            ("invalid URL", KEY, "v", "--check-url=http:///health"),
            ("invalid URL", KEY, "v", "--check-url=http://localhost:port/"),
            ("mutually exclusive", KEY, "v", "--check-url=tcp://localhost:1", "--check-command=true"),
        ):
            self.run_failing(2, expected, "register", *words, "--", "touch", self.work / "started")
        self.assertFalse((self.work / "started").exists())
        self.run_failing(127, "command not found", "register", KEY, "v", "--", "no-such-program")
        self.assertIsNone(self.key())


class Service(http.server.BaseHTTPRequestHandler):
    """Responds with the statuses of the server's list, and repeats the last one. 0 stands for no response."""

    def do_GET(self):
        statuses = self.server.statuses
        status = statuses.pop(0) if len(statuses) > 1 else statuses[0]
        if status == 0:
            self.rfile.read()
        else:
            self.send_response(status)
            self.send_header("Location", "/")
            self.end_headers()

    def log_message(self, *_):
        pass


class Checks(RegisterTest):
    def test_a_url(self):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Service)
        server.statuses = [302]
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.environment["http_proxy"] = f"http://127.0.0.1:{e2e.free_ports(1)[0]}"
        process = self.register(f"--check-url=http://127.0.0.1:{server.server_port}/health")
        self.wait_for_log(process, "the check fails: the response has status 302; the key appears when it succeeds")
        self.assertIsNone(self.key())

        server.statuses = [204]
        key = self.wait_for_key(process)
        server.statuses = [500, 200, 500, 200, 500, 200, 200]
        self.wait_for(process, lambda: len(server.statuses) == 1, "single checks have failed")
        self.assertEqual(self.key(), key)

        server.statuses = [500, 500, 200]
        self.wait_for_log(process, "status 500; removing the key")
        self.wait_for_key(process, other_than=key)
        server.statuses = [0]
        self.wait_until_gone()
        self.assertIn("the check fails: it has timed out after 2 s", process.log())

    def test_a_port_is_only_connected_to(self):
        (port,) = e2e.free_ports(1)
        process = self.register(f"--check-url=tcp://localhost:{port}")
        self.wait_for_log(process, "the check fails")
        with socket.create_server(("127.0.0.1", port)) as listener, listener.accept()[0] as connection:
            self.assertEqual(connection.recv(100), b"")
            self.wait_for_key(process)
        self.wait_until_gone()

    def test_a_command_that_hangs_is_killed_with_its_children(self):
        check = f"--check-command=cd {self.work}; echo noise; test ! -e hang || {{ sleep 1000 & echo $! >>hung; wait; }}; test -e healthy"
        process = self.register(check)
        self.wait_for_log(process, "the command exited with code 1")
        (self.work / "healthy").touch()
        self.wait_for_key(process)
        (self.work / "hang").touch()
        self.wait_until_gone()

        self.assertEqual((self.end(process), process.output()), (0, ""))
        self.assertEqual({self.has_exited(pid) for pid in (self.work / "hung").read_text().split()}, {True})


class Program(RegisterTest):
    def start(self, *flags):
        process = self.register(*flags, *PROGRAM)
        self.wait_for(process, process.output, "the program runs")
        process.program = int(process.output())
        self.addCleanup(self.kill, process.program)
        return process

    def kill(self, pid):
        with contextlib.suppress(ProcessLookupError):
            if not self.has_exited(pid):
                os.kill(pid, signal.SIGKILL)

    def test_the_key_goes_before_the_program_gets_sigterm(self):
        get = f"{e2e.BINARY} get {KEY} --count-only"
        process = self.register("--ttl=1h", "--", "sh", "-c", f'trap "{get}; exit 9" TERM; {get} >/dev/null; echo ready; while :; do sleep 0.05; done')
        self.wait_for_key(process)
        self.wait_for(process, process.output, "the program runs")
        process.terminate()
        self.wait_until_gone()
        self.assertEqual((self.end(process, signal.SIGTERM), process.output()), (9, "ready\n0\n"))

    def test_other_signals_are_passed_on_and_a_dead_program_loses_its_key(self):
        process = self.start("--ttl=1h")
        key = self.wait_for_key(process)
        for name in "HUP", "USR1":
            process.send_signal(signal.Signals[f"SIG{name}"])
            self.wait_for(process, lambda name=name: name in process.output(), "the signal has arrived")
        self.assertEqual(self.key(), key)
        os.kill(process.program, signal.SIGKILL)
        self.assertEqual((process.wait(e2e.WAIT_S), self.key()), (128 + signal.SIGKILL, None))

    def test_the_program_outlives_a_killed_command(self):
        process = self.start("--ttl=1")
        self.wait_for_key(process)
        process.kill()
        self.wait_until_gone()
        os.kill(process.program, signal.SIGUSR1)
        e2e.wait_until(lambda: process.output().split()[1:] == ["USR1"], "the program still runs")

    def test_an_outage_affects_neither_the_start_nor_the_stop(self):
        self.stop_server()
        process = self.start("--timeout=300")
        self.wait_for_log(process, "can't register app/a: no node could be reached")
        self.start_server()
        self.wait_for_key(process)

        self.node.pause()
        self.assertEqual(self.end(process, signal.SIGTERM), 9)
        self.assertIn("app/a wasn't removed; it stays until its lease expires", process.log())

    def test_an_outage_that_is_longer_than_the_ttl_changes_no_key(self):
        process = self.start("--ttl=3", "--timeout=3500")
        key = self.wait_for_key(process)
        self.stop_server()
        self.wait_for_log(process, "can't register")
        self.start_server()
        self.wait_for(process, lambda: process.log().endswith("app/a is registered\n"), "it has read the key")
        self.assertEqual(self.key(), key)

    def test_credentials_stay_with_the_command_and_a_denial_stops_no_program(self):
        self.add_user_and_enable_authentication("other/")
        self.node.user = "root:password-of-root"
        self.run_failing(1, 'user "alice" may not read "app/a"', "register", KEY, "1")

        shows_nothing = "! env | grep CORACLE_[UP]"
        process = self.register(f"--check-command={shows_nothing}", "--", "sh", "-c", f"{shows_nothing} && until test -e {self.work}/end; do sleep 0.05; done")
        self.addCleanup((self.work / "end").touch)
        self.wait_for_log(process, "may not read")
        root = {**self.environment, "CORACLE_USER": "root", "CORACLE_PASSWORD": "password-of-root"}
        e2e.coracle("role", "grant-permission", "alice", "readwrite", KEY, environment=root)
        self.wait_for_key(process)
        (self.work / "end").touch()
        self.assertEqual((process.wait(e2e.WAIT_S), self.key()), (0, None))


if __name__ == "__main__":
    e2e.main()
