#!/usr/bin/env python3
"""Builds examples/counter.c as a user of the library would: against the installed libreplog, shared and static. Its processes are
killed while they count."""

# suite: nightly

import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest

from support import cluster as e2e

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(e2e.BINARY).resolve().parent
LIMIT = 2000
KILLS = 12
WAIT_S = 120


class Counter(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(tempfile.mkdtemp(prefix="coracle-embed-"))
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        cls.root = cls.directory / "root"
        environment = {**os.environ, "DESTDIR": str(cls.root)}
        subprocess.run(
            ["meson", "install", "-C", BUILD, "--no-rebuild", "--quiet"], check=True, env=environment, capture_output=True
        )
        cls.libraries = next(cls.root.rglob("libreplog.so")).parent

    def flags(self, *options):
        """Returns pkg-config's output. It searches the usual directories below our installation root first, and then the system's, for libuv and others."""
        usual = subprocess.run(
            ["pkg-config", "--variable=pc_path", "pkg-config"], check=True, capture_output=True, text=True
        ).stdout.strip()
        environment = {
            **os.environ,
            "PKG_CONFIG_SYSROOT_DIR": str(self.root),
            "PKG_CONFIG_PATH": ":".join(f"{self.root}{path}" for path in usual.split(":")),
        }
        done = subprocess.run(
            ["pkg-config", *options, "replog"], check=True, env=environment, capture_output=True, text=True
        )
        return done.stdout.split()

    def compile(self, name, *libraries, source=ROOT / "examples" / "counter.c"):
        program = self.directory / name
        warnings = ["-std=c11", "-Wall", "-Wextra", "-Werror"]
        command = ["cc", *warnings, source, *self.flags("--cflags"), *libraries, "-o", program]
        subprocess.run(command + (["--coverage"] if e2e.COVERAGE else []), check=True, cwd=self.directory)
        return program

    def count(self, program, data):
        """Runs three processes that count, and kills them meanwhile. Returns the output of each one's last run."""
        ports = e2e.free_ports(3)
        members = [f"{name}=127.0.0.1:{port}" for name, port in zip("abc", ports)]
        environment = {**os.environ, "LD_LIBRARY_PATH": str(self.libraries)}
        rng = random.Random(1)
        running = {}

        def start(name):
            log = open(data / f"{name}.out", "wb")
            command = [program, name, data / name, str(LIMIT), *members]
            running[name] = subprocess.Popen(command, stdout=log, env=environment)
            log.close()

        def has_finished(name):
            return (data / f"{name}.out").read_text() == f"all have counted: {3 * LIMIT}\n"

        try:
            for name in "abc":
                start(name)
            for _ in range(KILLS):
                time.sleep(rng.uniform(0.05, 0.5))
                victims = rng.sample("abc", rng.choice([1, 1, 2, 3]))
                for name in victims:
                    running[name].send_signal(signal.SIGKILL)
                    running[name].wait()
                for name in victims:
                    start(name)
            end = time.monotonic() + WAIT_S
            while not all(map(has_finished, "abc")):
                self.assertLess(time.monotonic(), end, [(data / f"{name}.out").read_text() for name in "abc"])
                self.assertEqual([process.poll() for process in running.values()], [None] * 3)
                time.sleep(0.05)
            for process in running.values():
                process.send_signal(signal.SIGTERM)
            self.assertEqual([process.wait(WAIT_S) for process in running.values()], [0] * 3)
        finally:
            for process in running.values():
                process.kill()
                process.wait()

    def test_shared(self):
        program = self.compile("counter", *self.flags("--libs"))
        data = self.directory / "shared"
        data.mkdir()
        self.count(program, data)

    def test_static(self):
        """A program may have functions with the same names as the library's internal ones."""
        libraries = self.flags("--static", "--libs")
        archive = ["-l:libreplog.a" if flag == "-lreplog" else flag for flag in libraries]
        program = self.compile("counter-static", *archive)
        needed = subprocess.run(["readelf", "-d", program], check=True, capture_output=True, text=True).stdout
        self.assertNotIn("libreplog", needed)
        data = self.directory / "static"
        data.mkdir()
        self.count(program, data)

    def test_only_the_header_s_functions_are_visible(self):
        header = next(self.root.rglob("replog.h")).read_text()
        for name, options in (("libreplog.so", ["-D"]), ("libreplog.a", ["-g"])):
            library = next(self.root.rglob(name))
            listed = subprocess.run(
                ["nm", *options, "--defined-only", "--format=posix", library], check=True, capture_output=True, text=True
            ).stdout
            symbols = {line.split()[0] for line in listed.splitlines() if len(line.split()) > 2}
            if e2e.COVERAGE:  # libgcov is linked in
                symbols = {symbol for symbol in symbols if not symbol.startswith(("__gcov", "mangle_path"))}
            self.assertTrue(symbols)
            for symbol in symbols:
                self.assertIn(f"{symbol}(", header)

    def test_limits(self):
        program = self.compile("limits", *self.flags("--libs"), source=ROOT / "test" / "e2e" / "embed_limits.c")
        environment = {**os.environ, "LD_LIBRARY_PATH": str(self.libraries)}
        command = [program, str(e2e.free_ports(1)[0]), self.directory / "limits-data"]
        done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=WAIT_S)
        self.assertEqual(done.returncode, 0, done.stderr)
        lines = done.stdout.splitlines()
        self.assertEqual(lines[0], "open: the apply, save and load functions are required")
        self.assertIn("open: member 1: its name may only have letters", lines[1])
        self.assertCountEqual(
            lines[2:],
            [
                "one byte more: the command is too large",
                "applied 0",
                "applied 1",
                f"applied {64 << 20}",
                "the largest: done",
            ],
        )

    def test_a_restart_loads_what_was_saved(self):
        program = self.compile("snapshot", *self.flags("--libs"), source=ROOT / "test" / "e2e" / "embed_snapshot.c")
        command = [program, str(e2e.free_ports(1)[0]), self.directory / "snapshot-data"]
        environment = {**os.environ, "LD_LIBRARY_PATH": str(self.libraries)}
        output = self.directory / "snapshot.out"

        def start():
            with open(output, "wb") as file:
                process = self.enterContext(subprocess.Popen(command, stdout=file, stderr=file, env=environment))
            self.addCleanup(process.kill)
            return process

        def expect(text):
            e2e.wait_until(lambda: text in output.read_text(), f"the program prints {text}")

        process = start()
        for count in range(10):  # a snapshot is due after 64 MiB of log
            expect(f"done: commands={count} wrong=0 loads=0 leader=a leads=1")
            process.send_signal(signal.SIGUSR1)
        expect("done: commands=10 ")
        expect("snapshot saved")
        process.kill()
        process.wait()

        start()
        expect("done: commands=10 wrong=0 loads=1 leader=a leads=1")

    def test_errors_are_explained(self):
        program = self.compile("counter", *self.flags("--libs"))
        environment = {**os.environ, "LD_LIBRARY_PATH": str(self.libraries)}

        def error_output(*arguments):
            done = subprocess.run([program, *arguments], capture_output=True, text=True, env=environment, timeout=WAIT_S)
            self.assertEqual(done.returncode, 1)
            return done.stderr

        data = self.directory / "wrong"
        self.assertIn('"x" isn\'t the name of one of the members', error_output("x", data, "1", "a=127.0.0.1:1"))
        self.assertIn("the directory option is required", error_output("a", "", "1", "a=127.0.0.1:1"))
        self.assertIn("two members have the name", error_output("a", data, "1", "a=127.0.0.1:1", "a=127.0.0.1:2"))
        self.assertIn("neither a host name nor an IP address", error_output("a", data, "1", "a=no host:1"))
        file = self.directory / "file"
        file.write_text("")
        self.assertIn(str(file), error_output("a", file, "1", "a=127.0.0.1:1"))
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            port = taken.getsockname()[1]
            self.assertIn(str(port), error_output("a", data, "1", f"a=127.0.0.1:{port}"))


if __name__ == "__main__":
    unittest.main()
