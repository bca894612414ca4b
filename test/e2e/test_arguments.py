#!/usr/bin/env python3
"""An empty or missing argument never gets the widest meaning, and no empty, missing or repeated argument crashes a command.

CORACLE_TEST_SEED chooses the order of the runs, and which of the shared flags each command gets."""

# suite: ci
# needs: python3-yaml

import random
import re

from support import arguments
from support import cluster as e2e
from tools import interface, manual

CORACLE, ETCDCTL = [e2e.BINARY], [e2e.BINARY, "etcdctl"]
OWN_LINES = [
    *arguments.SHARED_LINES,
    "get a/ --separator=/",
    "get a/1 --range=a/3",
    "del a/1 --range=a/3",
    "put a/1 new --ttl=600",
    "history a/1 --limit=1",
    "history a/ --prefix",
    "undo a/ --rev=1 --include-leased --yes",
    "lock job -- true",
    "elect job me -- true",
    "lease ttl 77 --keys",
    "quota set a/ --keys=5",
    "quota remove b/",
    "member add {peer} --learner",
    "role grant-permission reader write a/1 --range=a/3",
]
# A flag's empty value is documented for these.
MAY_BE_EMPTY = {("usage", "separator"), ("k8s scale", "previous"), ("recover", "gone")}
SHARED_FLAGS_PER_COMMAND = 3


def asks_for_all_keys(program, words):
    """Returns True for the documented ways to name all keys. Our own commands have fewer of them than etcdctl."""
    flags = {word.partition("=")[0] for word in words if not word.endswith("=")}
    if program == ETCDCTL or words[0] in ("get", "history"):
        return "" in words and bool(flags & {"--prefix", "--from-key", "--separator"})
    return words[0] == "role" and words[-2:] == ["", "--prefix"]


class ArgumentsTest(e2e.TestCase):
    def setUp(self):
        nodes = self.cluster(1, {"bcrypt-cost": 4, "strict-reconfig-check": "false"}).start()
        nodes.wait_until_writable()
        node = nodes.nodes[0]
        self.store = arguments.Store(self, node.api_host, node.api_port, has_quotas=True)
        self.peer = f"127.0.0.1:{e2e.free_ports(1)[0]}"

    def check_lines(self, program, lines):
        for line in arguments.shuffled(lines):
            words = line.format(peer=self.peer).split()
            meant = self.store.effect(program, words)
            self.assertTrue(meant.succeeded, line)
            for variant in arguments.without_one_value(words):
                if asks_for_all_keys(program, variant):
                    continue
                with self.subTest(line=line, variant=variant):
                    effect = self.store.effect(program, variant)
                    # If an argument is missing, the next one takes its place. No program can notice that.
                    named = set(variant)
                    self.assertLessEqual({subject for subject in effect.changed if subject[-1] not in named}, set(meant.changed))
                    self.assertLessEqual(effect.revealed - named, meant.revealed)

            for at, word in enumerate(words):
                with self.subTest(line=line, repeated=word):
                    if arguments.is_argument(words, at):
                        self.store.effect(program, [*words[:at], word, *words[at:]])
                    elif word.startswith("--") and word != "--":
                        effect = self.store.effect(program, [*words[:at], word, *words[at:]])
                        self.assertEqual((set(effect.changed), effect.revealed), (set(meant.changed), meant.revealed))

    def test_our_commands_do_no_more_without_a_value(self):
        self.check_lines(CORACLE, OWN_LINES)

    def test_etcdctl_does_no_more_without_a_value(self):
        self.check_lines(ETCDCTL, arguments.ETCDCTL_LINES)

    def assert_rejected(self, words, reason, program=CORACLE, code=2):
        with self.subTest(words=words):
            done = self.store.run(program, words)
            self.assertEqual((done.returncode, done.stdout), (code, ""), done)
            self.assertRegex(done.stderr, reason)

    def check_command(self, one, shared_flags, choices):
        """Gives each argument and each flag of the manual.Help `one` an empty value, and none."""
        name, usage = one.words[1:], one.sections["SYNOPSIS"][0][0]
        flags = [flag.name for flag in interface.flags_of(one) if flag.value is not None]
        placeholders = re.split(r" \[flags\]| --", usage)[0].split()[len(one.words) :]
        required = ["x" for word in placeholders if not word.startswith("[")]
        if "coracle connection" in one.text:
            flags += choices.sample(shared_flags, SHARED_FLAGS_PER_COMMAND)
        for flag in flags:
            if (" ".join(name), flag) not in MAY_BE_EMPTY:
                empty = choices.choice([[f"--{flag}="], [f"--{flag}", ""], [f"--{flag}=", f"--{flag}="]])
                self.assert_rejected([*name, *required, *empty], flag.replace("-", "[-_]"))
            self.assert_rejected([*name, *required, f"--{flag}"], f"--{flag}")

        for at, word in enumerate(placeholders):
            if word.strip("[]") not in ("KEY", "VALUE"):
                self.assert_rejected([*name, *["x"] * at, "", *required[at + 1 :]], "is empty")
        if required:
            self.assert_rejected([*name, *required[1:]], "missing|must be")

    def test_each_of_our_commands_rejects_each_empty_or_missing_value(self):
        helps = {" ".join(one.words[1:]): one for one, _ in manual.read_helps(e2e.BINARY)}
        shared_flags = [flag.name for flag in interface.flags_of(helps.pop("connection")) if flag.value is not None]
        choices = random.Random(arguments.SEED)
        for name, one in helps.items():
            is_group = name == "" or one.sections["SYNOPSIS"][0][0].endswith("[arguments]")
            if not is_group and not name.startswith("etcd"):
                self.check_command(one, shared_flags, choices)
        for command in "get", "put", "del", "watch", "history":
            self.assert_rejected([command, "", *["x"] * (command == "put")], "is empty")
        self.assertEqual(self.store.facts(), self.store.initial)
        self.assertEqual(list(self.store.directory.iterdir()), [])

    def test_the_imitations_reject_a_missing_value(self):
        commands = {f"etcdctl {name}" for name in interface.etcdctl_commands(manual.Help(e2e.BINARY, ["coracle", "etcdctl"]))}
        for command in sorted({*commands, "etcd", "etcdutl defrag", "etcdutl snapshot restore", "etcdutl snapshot status"}):
            for flag in interface.flags_of(manual.Help(e2e.BINARY, ["coracle", *command.split()])):
                if flag.value is not None and command != "etcd":
                    done = self.store.run(CORACLE, [*command.split(), f"--{flag.name}"])
                    self.assertIn(f"--{flag.name}: missing value", done.stderr, command)
                    self.assertNotEqual(done.returncode, 0, command)
                elif flag.value is not None:
                    self.store.run(CORACLE, ["etcd", "--explain-flags", f"--{flag.name}=", f"--{flag.name}="])

    def test_the_documented_empty_arguments_keep_their_meaning(self):
        for program in CORACLE, ETCDCTL:
            self.assertEqual(self.store.effect(program, ["get", "", "--prefix"]).revealed, set(arguments.KEYS))
            self.assertEqual(self.store.effect(program, ["put", "z", ""]).changed, {("key", "z"): (None, None)})
            granted = self.store.effect(program, ["role", "grant-permission", "reader", "write", "", "--prefix"])
            self.assertGreater({subject[-1] for subject in granted.changed}, set(arguments.KEYS))
        variables = {"ETCDCTL_ENDPOINTS": self.store.endpoint, "CORACLE_ENDPOINTS": "", "CORACLE_USER": "", "CORACLE_CACERT": ""}
        self.assertEqual(e2e.coracle("get", "z", environment=variables).stdout, "old\n")

    def test_an_empty_variable_is_no_key_to_watch(self):
        done = e2e.coracle("etcdctl", "watch", "--prefix", environment={"ETCDCTL_ENDPOINTS": self.store.endpoint, "ETCDCTL_WATCH_KEY": ""})
        self.assertIn("no key to watch", done.stderr)

    def test_a_surplus_argument_is_an_error(self):
        for line in ("del a/1 a/3 z", "lease revoke 77 78", "user delete alice bob", "role delete reader spare", "put a/1 two words", "get a b c",
                     "role grant-permission reader read a b c", "role revoke-permission reader a b c"):
            self.assert_rejected(line.split(), "unexpected argument")
            self.assert_rejected(line.split(), "too many arguments", ETCDCTL, 128)
        self.assertEqual(self.store.facts(), self.store.initial)


if __name__ == "__main__":
    e2e.main()
