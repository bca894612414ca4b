#!/usr/bin/env python3
"""Tests `coracle env`, which starts a program with the keys below a prefix as its variables."""

# suite: ci

import resource
import signal
import subprocess
import threading

from support import cluster as e2e
from support.command_line import CommandLine
from support.edit_and_env_cases import EnvCases

SECRET = "hunter2"


class EnvTest(EnvCases, CommandLine):
    def setUp(self):
        self.begin(1, **{"bcrypt-cost": 4})
        (self.node,) = self.nodes.nodes

    def put_together(self, values):
        puts = [{"op": "put", "k": key, "v": value} for key, value in values.items()]
        self.assertEqual(self.node.request("POST", "/v1/txn", {"then": puts}).status, 200)

    def run_directly(self, *words, **named):
        return subprocess.run(words, env={**e2e.clean_environment(), **self.environment}, capture_output=True, text=True, **named)

    def assert_not_started(self, prefix, reason):
        done = e2e.coracle("env", prefix, "--", "echo", "started", environment=self.environment)
        self.assertEqual((done.returncode, done.stdout), (1, ""), done)
        self.assertIn(reason, done.stderr)
        self.assertNotIn(SECRET, done.stderr)
        return done.stderr

    def test_the_command_line_is_checked(self):
        self.put({"app/a": "x"})
        self.run_failing(2, 'PREFIX must end with "/"', "env", "app", "--", "true")
        self.run_failing(2, "PROGRAM is missing", "env", "app/")
        self.run_failing(2, "PREFIX is empty", "env", "", "--", "true")
        self.run_failing(2, "add a slash to test", "env", "app/", "test", "--", "true")
        self.run_failing(2, 'PROGRAM is missing; it follows "--"', "env", "app/", "true")
        self.assertEqual(self.run_ok("env", "app/", "--", "printf", "%s", "--override"), "--override")

    def test_only_a_value_of_one_line_loses_its_line_end_and_mark(self):
        pem = "-----BEGIN-----\r\nAAAA\r\n-----END-----\r\n"
        given = {"80": "80", "80\n": "80", "80\r\n": "80", "\ufeff80\r\n": "80", "\ufeff80": "80", " 80 \n": " 80 ", "\n": "", "80\n\n": "80\n\n", pem: pem}
        self.put_together({f"app/v{number}": value for number, value in enumerate(given)})
        printed = subprocess.check_output([e2e.BINARY, "env", "app/", "--", "env", "-0"], env=self.environment).decode()
        found = dict(entry.split("=", 1) for entry in printed.split("\0")[:-1])
        self.assertEqual([found[f"V{number}"] for number in range(len(given))], list(given.values()))
        self.assertEqual(self.node.request("GET", "/v1/data/app/v1").json()["v"], "80\n")

    def test_a_later_prefix_wins_and_each_needs_keys(self):
        self.put_together({"common/db/host": "common", "common/port": "1", "app/db-host": "app"})
        found = self.variables("app/", prefix="common/")
        self.assertEqual((found["DB_HOST"], found["PORT"]), ("app", "1"))
        self.assertEqual(self.variables("common/")["DB_HOST"], "common")
        self.run_failing(3, "there are no keys below none/", "env", "common/", "none/", "app/", "--", "true")

    def test_a_key_that_cant_be_a_variable_is_named_without_its_value(self):
        cases = {
            "is PREFIX itself": {"": SECRET},
            "`coracle import .env PREFIX --expand`, and then delete this key": {".env": f"A={SECRET}"},
            "zero byte": {"a": f"{SECRET}\0"},
            "a variable holds at most 131072": {"a": SECRET.ljust(131072 - len("A="))},
            "both give the name DB_HOST": {"db-host": SECRET, "db.port": "1", "db/host": SECRET},
        }
        for number, (reason, values) in enumerate(cases.items()):
            self.put_together({f"{number}/{key}": value for key, value in {"fine": "x", **values}.items()})
            self.assertIn(f'the key "{number}/', self.assert_not_started(f"{number}/", reason))

        self.put_together({f"many/{number}": SECRET + "\0" for number in range(30)})
        self.assertEqual(self.assert_not_started("many/", "only 10 of 30 problems are shown").count("\n"), 11)

    def test_the_limits_are_those_of_exec(self):
        largest = SECRET.ljust(131072 - len("A0=") - 1)
        self.put_together({"app/a0": largest})
        self.assertEqual(self.variables()["A0"], largest)

        def limit_the_stack():  # the environment may take a quarter of it
            resource.setrlimit(resource.RLIMIT_STACK, (4 << 20, 4 << 20))

        for count in 10, 60:
            for number in range(count):
                self.put_together({f"app/b{number}": SECRET.ljust(120_000)})
            done = self.run_directly(e2e.BINARY, "env", "app/", "--", "true", preexec_fn=limit_the_stack)
            self.assertEqual(done.returncode, 1)
            self.assertIn("don't fit into the environment", done.stderr)

    def test_an_inherited_variable_changes_only_with_override(self):
        self.put({"app/color": "blue"})
        self.environment["COLOR"] = "blue"
        self.assertEqual(self.run_ok("env", "app/", "--", "env").splitlines().count("COLOR=blue"), 1)
        for inherited in SECRET, "":
            self.environment["COLOR"] = inherited
            self.assert_not_started("app/", "would change the inherited variable COLOR; unset it, or add --override")
            self.assertEqual(self.run_ok("env", "app/", "--override", "--", "printenv", "COLOR"), "blue\n")

    def test_a_key_does_not_choose_the_program(self):
        other = self.directory()
        (other / "printenv").write_text("#!/bin/sh\necho the wrong program\n")
        (other / "printenv").chmod(0o755)
        self.put({"app/path": other})
        self.assertEqual(self.run_ok("env", "app/", "--override", "--", "printenv", "PATH"), f"{other}\n")

    def test_exit_codes_are_those_of_a_shell(self):
        self.put({"app/a": "x"})
        self.run_failing(42, "", "env", "app/", "--", "sh", "-c", "exit 42")
        self.run_failing(127, "can't run 'no such program': command not found", "env", "app/", "--", "no such program")
        self.run_failing(126, "Permission denied", "env", "app/", "--", self.directory())

    def test_the_program_finds_the_process_as_the_caller_left_it(self):
        self.put({"app/a": "x"})

        def change_signals():
            signal.signal(signal.SIGPIPE, signal.SIG_IGN)
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})

        probes = (["ls", "/proc/self/fd"], ["cat", "/proc/self/limits"], ["grep", "-E", "^(PPid|Sig(Blk|Ign)|Umask)", "/proc/self/status"])
        with open("/dev/null") as extra:
            for probe in probes:
                for prepare in None, change_signals:
                    named = {"preexec_fn": prepare, "pass_fds": [extra.fileno()], "check": True}
                    through_env = self.run_directly(e2e.BINARY, "env", "app/", "--", *probe, **named)
                    self.assertEqual(through_env.stdout, self.run_directly(*probe, **named).stdout)

    def test_the_program_gets_no_credentials(self):
        self.put({"app/a": "x", "own/coracle/user": "service"})
        self.add_user_and_enable_authentication("app/", "own/")
        unused = ("USER", "PASSWORD", "PASSWORD_FILE", "AUTH_JWT_TOKEN", "DEST_PASSWORD")
        self.environment |= {f"ETCDCTL_{name}": SECRET for name in unused}
        ours = {name for name in self.variables() if name.startswith(("CORACLE_", "ETCDCTL_")) and not name.startswith("CORACLE_TEST")}
        self.assertEqual(ours, {"CORACLE_ENDPOINTS"})
        self.assertEqual(self.variables(prefix="own/")["CORACLE_USER"], "service")
        self.run_failing(1, "may not read", "env", "other/", "--", "true")

        file = self.directory() / "password"
        file.write_text("password-of-alice\n")
        for path, fd in ("/dev/fd/7", 7), ("-", 0):
            script = f'exec "$0" env app/ --user=alice --password-file={path} -- sh -c "cat /dev/fd/{fd}; echo ran" {fd}<"$1"'
            self.assertEqual(self.run_directly("sh", "-c", script, e2e.BINARY, file, check=True).stdout, "ran\n")

    def test_all_pages_and_prefixes_are_of_one_revision(self):
        def write(version):
            self.put_together({f"{'app' if number % 2 else 'other'}/key{number}": str(version) for number in range(100)})

        write(0)
        stop = threading.Event()
        writer = threading.Thread(target=lambda: [write(version) for version, _ in enumerate(iter(stop.is_set, True))])
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(stop.set)
        for _ in range(20):
            values = [value for name, value in self.variables("other/").items() if name.startswith("KEY")]
            self.assertEqual(values, values[:1] * 100)


if __name__ == "__main__":
    e2e.main()
