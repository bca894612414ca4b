#!/usr/bin/env python3
"""Tests `coracle env --watch`, which restarts a program when its variables change."""

# suite: ci

import os
import shutil
import signal
import sys

from support import cluster as e2e
from support.command_line import CommandLine

# Prints its color and its process ID, and then each signal. Its worker inherits the lock, as it would a listening socket.
SERVICE = """
import fcntl, os, signal, sys
def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())
def handle(role):
    def on_signal(number, _):
        say(role, signal.Signals(number).name)
        if number == signal.SIGTERM and color != "stubborn":
            worker and os.kill(worker, signal.SIGKILL)
            os._exit(9)
    for name in "TERM", "HUP", "USR1", "USR2", "QUIT":
        signal.signal(signal.Signals["SIG" + name], on_signal)
color, worker = os.environ["COLOR"], 0
fcntl.flock(lock := open(sys.argv[1], "w"), fcntl.LOCK_EX | fcntl.LOCK_NB)
handle("worker")
if (worker := os.fork()) == 0:
    os.setsid()
elif color == "bad":
    say("failing")
    sys.exit(3)
else:
    handle("main")
    say("started", color, os.getpid(), worker)
while True:
    signal.pause()
"""


class EnvWatchTest(CommandLine):
    def setUp(self):
        self.begin(1)
        (self.node,) = self.nodes.nodes
        self.put({"common/color": "gray", "common/size": "1", "app/color": "red\n"})

    def put(self, values):
        puts = [{"op": "put", "k": key, "v": value} for key, value in values.items()]
        self.assertEqual(self.node.request("POST", "/v1/txn", {"then": puts}).status, 200)

    def watch(self, *flags, prefix=(), wrapper=()):
        log = self.directory() / "log"
        with log.open("w") as file:
            program = sys.executable, "-ISc", SERVICE, log.with_name("lock")
            words = "env", "common/", "app/", "--watch", *flags, "--", *wrapper, *program
            process = self.launch(*words, stderr=file, prefix=[*prefix, "env", "--default-signal"])
        process.log = log.read_text
        return process

    def starts(self, process):
        return [line.split()[1:] for line in process.output().splitlines() if line.startswith("started")]

    def wait_for(self, process, condition, what):
        def holds():
            self.assertIsNone(process.poll(), process.output() + process.log())
            return condition()

        e2e.wait_until(holds, what)

    def wait_for_colors(self, process, *colors):
        self.wait_for(process, lambda: [start[0] for start in self.starts(process)] == list(colors), f"the program has had {colors}")

    def wait_for_log(self, process, text):
        self.wait_for(process, lambda: text in process.log(), f"the command says {text!r}")

    def test_only_a_change_of_its_variables_restarts_the_program(self):
        process = self.watch()
        self.wait_for_colors(process, "red")
        self.put({"common/color": "overridden", "app/color": "red\r\n", "other/color": "blue"})
        self.put({"app/bad": "\0"})  # shows when the command has read the keys
        self.wait_for_log(process, "zero byte")
        self.run_ok("del", "app/bad")
        self.wait_for_log(process, "usable again")
        self.wait_for_colors(process, "red")

        self.put({"common/size": "2"})
        self.wait_for_colors(process, "red", "red")
        process.send_signal(signal.SIGSTOP)  # so that the changes are within a second, however slow the machine is
        for color in "one", "two", "blue":
            self.put({"app/color": color})
        process.send_signal(signal.SIGCONT)
        self.wait_for_colors(process, "red", "red", "blue")
        self.assertEqual((process.output().count("main SIGTERM"), process.output().count("worker SIG")), (2, 0))

    def test_signals_reach_the_program_alone_and_its_exit_code_returns(self):
        process = self.watch()
        self.wait_for_colors(process, "red")
        for number in signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGQUIT:  # after the last one, restarts pause for a while
            process.send_signal(number)
            self.wait_for(process, lambda number=number: f"main {number.name}" in process.output(), "the signal has arrived")

        # An exit that the user has asked for is no failure of the new variables.
        self.put({"app/color": "blue"})
        self.wait_for_colors(process, "red", "blue")
        self.assertEqual(self.end(process, signal.SIGTERM), 9)
        self.assertEqual(len(self.starts(process)), 2)
        self.assertNotIn("worker", process.output())

    def test_a_signal_to_the_process_group_arrives_once(self):
        for wrapper in [], ["setsid"]:
            process = self.watch(prefix=["setsid"], wrapper=wrapper)
            self.wait_for_colors(process, "red")
            for count in range(1, 6):
                os.killpg(process.pid, signal.SIGHUP)
                process.send_signal(signal.SIGUSR1)
                self.wait_for(process, lambda process=process, count=count: process.output().count("main SIGUSR1") == count, "the later signal has arrived")
            self.assertEqual((self.end(process, signal.SIGTERM), process.output().count("main SIGHUP")), (9, 5))

    def test_a_program_that_becomes_a_daemon_is_reported(self):
        self.run_failing(0, "must stay in the foreground", "env", "app/", "--watch", "--", "sh", "-c", "setsid sleep 1000 &")

    def test_the_program_cant_read_the_variables_of_the_command(self):
        binary = shutil.copy(e2e.BINARY, home := self.directory())
        home.chmod(0o755)
        user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] * (os.geteuid() == 0)
        done = e2e.coracle("env", "app/", "--watch", "--", "sh", "-c", "cat /proc/$PPID/environ", environment=self.environment, prefix=user, binary=binary)
        self.assertEqual((done.returncode, done.stdout, "Permission denied" in done.stderr), (1, "", True), done)

    def test_what_ignores_sigterm_is_killed_with_its_daemons_before_the_next_start(self):
        self.put({"app/color": "stubborn"})
        process = self.watch()
        self.wait_for_colors(process, "stubborn")
        self.put({"app/color": "blue"})
        self.wait_for_colors(process, "stubborn", "blue")  # which has got the lock
        self.assertEqual((process.output().count("main SIGTERM"), process.output().count("worker SIG")), (1, 0))

    def test_a_bad_value_brings_the_previous_variables_back(self):
        process = self.watch()
        self.wait_for_colors(process, "red")
        self.put({"app/color": "bad"})
        self.wait_for_colors(process, "red", "red")
        self.assertIn("exited with code 3 right after its restart; starting it with the previous variables", process.log())
        self.assertIn("To try the same variables again, restart this command", process.log())

        # The same state isn't tried again, even if it is read again.
        self.node.stop()
        self.wait_for_log(process, "keeps running with its variables; retrying")
        self.node.start()
        self.wait_for_log(process, "usable again")
        self.put({"app/color": "blue"})
        self.wait_for_colors(process, "red", "red", "blue")
        self.assertEqual(process.output().count("failing"), 1)

    def test_a_first_start_that_fails_is_final(self):
        self.put({"app/color": "bad"})
        self.assertEqual(self.watch().wait(e2e.WAIT_S), 3)
        self.run_failing(127, "command not found", "env", "app/", "--watch", "--", "no-such-program")
        self.run_failing(3, "there are no keys below none/", "env", "app/", "none/", "--watch", "--", "true")
        self.run_failing(2, "--splay needs --watch", "env", "app/", "--splay=1s", "--", "true")

    def test_the_program_outlasts_an_empty_prefix_and_an_outage(self):
        process = self.watch()
        self.wait_for_colors(process, "red")
        self.run_ok("del", "app/color")
        self.wait_for_log(process, "there are no keys below app/")
        self.node.pause()
        self.wait_for_log(process, "retrying")
        ((_, pid, worker),) = self.starts(process)

        e2e.run("kill", "-KILL", pid)
        self.assertEqual(process.wait(e2e.WAIT_S), 128 + signal.SIGKILL)
        self.assertTrue(self.has_exited(worker))

    def test_the_program_does_not_outlive_the_command(self):
        process = self.watch()
        self.wait_for_colors(process, "red")
        process.kill()
        e2e.wait_until(lambda: all(map(self.has_exited, self.starts(process)[0][1:])), "the program has exited")
        self.assertIn("main SIGTERM", process.output())

    def test_a_splay_delays_the_restart(self):
        delayed, prompt = self.watch("--splay=24h"), self.watch("--splay=100ms")
        for process in delayed, prompt:
            self.wait_for_colors(process, "red")
        self.put({"app/color": "blue"})
        self.wait_for_colors(prompt, "red", "blue")
        self.put({"app/bad": "\0"})
        self.wait_for_log(delayed, "zero byte")
        self.wait_for_colors(delayed, "red")


if __name__ == "__main__":
    e2e.main()
