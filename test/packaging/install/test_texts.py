#!/usr/bin/env python3
"""Tests the manual pages and the shell completion, which are generated from the output of --help."""

# suite: nightly
# needs: fish man-db zsh

import os
import pathlib
import pty
import re
import select
import shutil
import subprocess
import sys
import tempfile
import time

from support import cluster as e2e

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]


def commands_in(text):
    """Returns the commands that a --help lists."""
    return re.findall(r"^  ([a-z][a-z0-9-]*)  +[a-z]", text.partition("Examples:")[0], re.MULTILINE)


class ManualTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.man1 = pathlib.Path(tempfile.mkdtemp(prefix="coracle-manual-")) / "man1"
        cls.addClassCleanup(shutil.rmtree, cls.man1.parent)
        subprocess.run([sys.executable, "-B", REPOSITORY / "tools/manual.py", e2e.BINARY, cls.man1], check=True)

    def read(self, page):
        """Returns the page as a reader with a wide window sees it."""
        environment = {
            **os.environ,
            "LC_ALL": "C.UTF-8",
            "MANWIDTH": "1000",
            "MANOPT": "--no-hyphenation --no-justification",
        }
        command = ["man", "--warnings", "-l", "-Tutf8", self.man1 / page]
        result = subprocess.run(command, capture_output=True, text=True, env=environment, cwd=self.man1.parent)
        self.assertEqual((result.returncode, result.stderr), (0, ""), page)
        return re.sub(r"\x1b\[[0-9;]*m|.\x08", "", result.stdout)

    def check(self, *words):
        """The page must contain everything that the help says, and so must the pages of the subcommands."""
        helped = e2e.coracle(*(words or ["help", "--all"]), "--help").stdout
        name = "-".join(["coracle", *words])
        text = self.read(f"{name}.1").replace(f"{name}-", "")
        sections = re.findall(r"^[A-Z][A-Z ]+$", text, re.MULTILINE)
        for section in ("NAME", "SYNOPSIS", "DESCRIPTION", "EXIT STATUS", "SEE ALSO"):
            self.assertIn(section, sections, words)
        without_headings = re.sub(r"^(Usage: .*|[A-Z][a-z, ]+:)$", "", helped, flags=re.MULTILINE)
        without_headings = without_headings.replace("Subcommands, each with its own --help:", "")
        page_words, help_words = re.findall(r"[\w-]+", text), re.findall(r"[\w-]+", without_headings)
        self.assertEqual(
            set(help_words) - set(page_words) - {"Exit", "code", "codes", "also", "Details", "help", "--help"},
            set(),
            words,
        )
        if "\nDetails: coracle " not in helped and "Subcommands, " not in helped:
            return 1
        return 1 + sum(self.check(*words, command) for command in commands_in(helped) if command != "help")

    def test_every_command(self):
        self.assertEqual(self.check(), len(list(self.man1.glob("coracle*.1"))))
        self.assertGreater(len(list(self.man1.glob("coracle*.1"))), 60)

    def test_names_of_etcd(self):
        self.assertIn("listen-client-urls", self.read("etcd.1"))
        for name in ("etcdctl", "etcdutl"):
            self.assertIn("coracle", self.read(f"{name}.1"))
        self.assertRegex(self.read("etcdctl.1"), r"EXIT STATUS\n +0 +success\n(.*\n)+ +128 +usage error")


class Terminal:
    """A shell with a simulated user."""

    def __init__(self, command, directory, setup):
        environment = {
            "PATH": f"{directory}:{os.environ['PATH']}",
            "HOME": str(directory),
            "TERM": "dumb",
            "PS1": "$ ",
        }
        pid, self.file = pty.fork()
        if pid == 0:
            os.chdir(directory)
            os.execvpe(command[0], command, environment)
        self.pid = pid
        self.type(setup + "\necho re''ady\n", "ready")

    def type(self, keys, expected):
        """Types the keys, and waits until the new output contains the expected text."""
        shown = ""
        os.write(self.file, keys.encode())
        deadline = time.monotonic() + e2e.WAIT_S
        while expected not in re.sub(".\b", "", shown):
            if not select.select([self.file], [], [], max(0, deadline - time.monotonic()))[0]:
                raise e2e.TimedOut(f"{keys!r} shows {shown!r}, and not {expected!r}")
            shown += os.read(self.file, 65536).decode()

    def close(self):
        os.close(self.file)
        os.waitpid(self.pid, 0)


class CompletionTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.place = self.directory()
        (self.place / "coracle").symlink_to(pathlib.Path(e2e.BINARY).resolve())
        (self.place / "monday.snap").touch()

    def terminal(self, *command, setup):
        terminal = Terminal(command, self.place, setup)
        self.addCleanup(terminal.close)
        return terminal

    def type_and_complete(self, terminal):
        cases = {
            "coracle leas\tgr\t--insecure-skip\t": "coracle lease grant --insecure-skip-verify",
            "coracle put --cer\tmon\t": "coracle put --cert=monday.snap",
            "coracle bac\tmon\t": "coracle backup monday.snap",
            "coracle deb\tsn\tmon\t": "coracle debug snapshot monday.snap",
            "coracle lock nightly --tt\t": "coracle lock nightly --ttl=",
        }
        for keys, expected in cases.items():
            terminal.type(keys, expected)
            terminal.type("\x03\necho re''ady\n", "ready\r\n")

    def test_bash(self):
        terminal = self.terminal("bash", "--norc", "--noprofile", "-i", setup="source <(coracle completion bash)")
        self.type_and_complete(terminal)

    def test_zsh(self):
        setup = "autoload -Uz compinit; compinit -D -u; source <(coracle completion zsh)"
        self.type_and_complete(self.terminal("zsh", "-f", "-i", setup=setup))

    def test_zsh_loads_it(self):
        """Tests zsh with the completion file as it is installed."""
        (self.place / "_coracle").write_text(e2e.coracle("completion", "zsh").stdout)
        setup = f"fpath=({self.place} $fpath); autoload -Uz compinit; compinit -D -u"
        self.type_and_complete(self.terminal("zsh", "-f", "-i", setup=setup))

    def test_fish(self):
        def complete(typed):
            script = f"coracle completion fish | source; complete -C '{typed}'"
            environment = {"PATH": f"{self.place}:{os.environ['PATH']}", "HOME": str(self.place)}
            result = subprocess.run(
                ["fish", "-c", script], capture_output=True, text=True, env=environment, cwd=self.place
            )
            self.assertEqual((result.returncode, result.stderr), (0, ""))
            return [line.partition("\t")[0] for line in result.stdout.splitlines()]

        self.assertEqual(complete("coracle leas"), ["lease"])
        self.assertEqual(sorted(complete("coracle lease ")), sorted(commands_in(e2e.coracle("lease", "--help").stdout)))
        self.assertEqual(complete("coracle put --cer"), ["--cert="])
        self.assertEqual(complete("coracle put --cert=mon"), ["--cert=monday.snap"])
        self.assertEqual(complete("coracle backup --check mon"), ["monday.snap"])

    def test_etcdctl(self):
        (self.place / "etcdctl").symlink_to(pathlib.Path(e2e.BINARY).resolve())
        script = e2e.coracle("etcdctl", "completion", "zsh").stdout
        (self.place / "_etcdctl").write_text(script)
        setup = f"fpath=({self.place} $fpath); autoload -Uz compinit; compinit -D -u"
        for terminal in (
            self.terminal("bash", "--norc", "--noprofile", "-i", setup="source <(etcdctl completion bash)"),
            self.terminal("zsh", "-f", "-i", setup=setup),
        ):
            terminal.type("etcdctl endp\thea\t", "etcdctl endpoint health")

    def test_other_shells(self):
        result = e2e.coracle("completion", "tcsh")
        self.assertEqual((result.returncode, result.stdout), (2, ""))
        self.assertIn('unsupported shell "tcsh"; use bash, zsh or fish', result.stderr)


if __name__ == "__main__":
    e2e.main()
