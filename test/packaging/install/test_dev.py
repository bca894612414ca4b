#!/usr/bin/env python3
"""Tests ./dev on other systems: those where it can't work, one without apt, and one whose compiler emits more warnings."""

# suite: nightly

import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from support import bare

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]

# Like the real project, it has a test that runs the release binary.
SMALL_PROJECT = """
project('small', 'c')
executable('coracle', 'old.c', 'main.c')
test('e2e/small', find_program('true'), env: {'CORACLE_TEST_DEPENDS': 'binary:coracle'})
"""

TWO_GROUPS = """
project('small')
foreach group : ['sim/', 'e2e/']
    test(group + 'spin', find_program('sh'), args: ['-c', 'python3 ../../spin.py && test sim/ != ' + group])
endforeach
"""

ORPHANS = """
project('small')
foreach name, script : {
    'leak': 'setsid sh -c "sleep 1000 & echo \\$! >../../pid; wait" &',
    'late': 'sleep 0.5 &',
    'reaped': 'pid=$(sleep 0.1 & echo $!); while kill -0 $pid; do sleep 0.1; done',
    'crash': 'kill -PIPE $$',
}
    test('e2e/' + name, find_program('sh'), args: ['-c', script], timeout: 300)
endforeach
"""

# The warning appears only with LTO, so only in the build that ./dev test shares with ./dev build and ./dev run.
NEWER_COMPILER = """#!/bin/sh
echo "$*" >>"$0.log"
case "$*" in *-flto*) exec cc -Wunused-macros "$@" ;; *) exec cc "$@" ;; esac
"""

FAILING_TESTS = r"""
import unittest

class Tests(unittest.TestCase):
    def test_long(self):
        self.fail("the " + "reason\n" + ("x" * 500 + "\n") * 100 + "the " + "end")

    def test_error(self):
        {}["absent"]
"""


class Checkout(unittest.TestCase):
    """./dev and its tools in an empty directory."""

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coracle-dev-")))
        for name in "dev", "tools", "meson_options.txt":
            (self.root / name).symlink_to(REPOSITORY / name)
        self.environment = {name: value for name, value in os.environ.items() if name != "CC" and not name.startswith("PKG_CONFIG")}

    def run_command(self, *command):
        return subprocess.run(command, cwd=self.root, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def succeed(self, *command):
        done = self.run_command(*command)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def hide(self, commands=(), modules=()):
        """Restricts PATH and PKG_CONFIG_LIBDIR to everything else."""
        module_path = self.succeed("pkg-config", "--variable=pc_path", "pkg-config").strip()
        searches = ("PATH", "/usr/bin:/usr/sbin", commands), ("PKG_CONFIG_LIBDIR", module_path, [f"{name}.pc" for name in modules])
        for variable, path, hidden in searches:
            visible = self.root / variable
            visible.mkdir()
            files = {file.name: file for directory in path.split(":") for file in pathlib.Path(directory).glob("*")}
            for name in files.keys() - set(hidden):
                (visible / name).symlink_to(files[name])
            self.environment[variable] = str(visible)

    def replace(self, command, script):
        """Puts a shell script in place of a command. Call `hide` first."""
        file = self.root / "PATH" / command
        file.unlink(missing_ok=True)
        file.write_text(f"#!/bin/sh\n{script}\n")
        file.chmod(0o755)


class TemporaryDirectoryTest(Checkout):
    def test_only_one_on_tmpfs_is_replaced(self):
        for given, expected in ("/dev/shm", "/var/tmp"), (str(REPOSITORY), str(REPOSITORY)):
            self.environment["TMPDIR"] = given
            self.assertEqual(self.succeed("./dev", "python", "-c", "import os; print(os.environ['TMPDIR'])"), f"{expected}\n")


class NewFilesTest(Checkout):
    """mypy and ESLint, in a repository without a commit."""

    def setUp(self):
        super().setUp()
        self.succeed("git", "init")
        self.write(".gitignore", "/build\n/tools\n")

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def lint(self, linter):
        script = f"source tools/setup.sh; source tools/lint.sh; need_{linter}; lint_{linter}"
        return self.run_command("bash", "-euo", "pipefail", "-c", script)

    def assert_passes(self, linter):
        done = self.lint(linter)
        self.assertEqual(done.returncode, 0, done.stdout)

    def assert_rejects(self, linter, name, text, rule):
        self.write(name, text)
        done = self.lint(linter)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertRegex(done.stdout, f"(?s){name}.*{rule}")
        (self.root / name).unlink()

    def test_mypy(self):
        untyped = "def double(number):\n    return 2 * number\n"
        for name in "bench/load.py", "examples/python/common.py", "test/support/new.py":
            self.write(name, untyped)
        self.assert_passes("mypy")

        typed = "\n\ndef show(number: int) -> None:\n    print(double(number))\n"
        self.write("bench/new.py", f"from bench.load import double\n{typed}")
        self.write("deploy/new.py", f"from support.new import double\n{typed}")
        self.write("examples/python/new.py", f"from common import double\n{typed}")
        self.assert_passes("mypy")

        self.assert_rejects("mypy", "bench/bad.py", untyped, "no-untyped-def")
        self.assert_rejects("mypy", "deploy/script", f"#!/usr/bin/env python3\n{untyped}", "no-untyped-def")
        self.assert_rejects("mypy", "bench/bad.py", "from bench.new import show\n\nshow('1')\n", "arg-type")

    def test_eslint(self):
        self.write("examples/javascript/hello.js", "missing();\n")
        self.assert_passes("eslint")

        self.write("src/console/new.js", 'import { title } from "./keys.js";\n\ndocument.title = title;\n')
        self.write("test/new.js", 'console.log(require("node:os").EOL, process.pid);\n')
        self.assert_passes("eslint")

        self.assert_rejects("eslint", "src/console/bad.js", "console.log(process.pid);\n", "no-undef")
        self.assert_rejects("eslint", "test/bad.mjs", "const unused = 1;\n", "no-unused-vars")


class UnsupportedSystemTest(Checkout):
    def assert_rejected(self, reason, *shell):
        for command in "help", "run":
            done = self.run_command(*shell, "./dev", command)
            self.assertEqual(done.returncode, 1, done.stdout)
            self.assertRegex(done.stdout, rf"\Adev: .*{reason}\. To run Coracle in a container .*\n\Z")
        self.assertFalse((self.root / "build").exists())

    def test_macos(self):
        """dash stands in for Bash 3.2: it has none of the later features either."""
        self.hide()
        self.replace("uname", "echo Darwin")
        self.assert_rejected("only on Linux, and this is Darwin")
        self.assert_rejected("only on Linux, and this is Darwin", "dash")

    def test_an_old_bash(self):
        self.assert_rejected("Bash 4.4 or later, and this is 3.2.57", "env", "BASH_VERSION=3.2.57", "dash")

    def test_musl(self):
        self.hide(["apt-get"])
        self.replace("ldd", "echo 'musl libc (x86_64)' >&2; exit 1")
        self.assert_rejected("this system has musl")


class OldDistributionTest(Checkout):
    """The real apt-cache and dpkg-query read a database with versions like those of Ubuntu 22.04. apt-get only logs its calls."""

    VERSIONS = {"libcurl4-openssl-dev": "7.81.0-1ubuntu1", "libisal-dev": "2.30.0-4", "libssl-dev": "3.0.2-0ubuntu1", "meson": "0.61.2-1"}
    MESSAGE = "  libcurl4-openssl-dev 7.81.0, but 7.87 is required\n  meson 0.61.2, but 1.0.0 is required\nUse Debian 12 or 13."

    def setUp(self):
        super().setUp()
        self.hide(["meson"], ["libcurl", "libisal", "openssl"])
        self.replace("apt-get", f'echo "$1" >>{self.root}/calls')
        self.replace("sudo", 'exec "$@"')
        (self.root / "apt.conf").write_text(f'Dir "{self.root}"; Dir::State::status "{self.root}/status";')
        self.environment |= {"APT_CONFIG": str(self.root / "apt.conf"), "DPKG_ADMINDIR": str(self.root)}
        (self.root / "calls").touch()

    def offer(self, versions, status="deinstall ok config-files"):
        """Gives apt a repository with these packages, and dpkg their status."""
        fields = "Package: {}\nVersion: {}\nArchitecture: all\nMaintainer: none\nDescription: none\n"
        records = [fields.format(*each) for each in versions.items()]
        for name, text in {
            "etc/apt/sources.list": "deb [trusted=yes] file:/old ./\n",
            "var/lib/apt/lists/_old_._Packages": "\n".join(records),
            "status": "\n".join(f"{record}Status: {status}\n" for record in records),
        }.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def calls(self):
        return set((self.root / "calls").read_text().split())

    def test_nothing_is_installed(self):
        self.offer(self.VERSIONS)
        for command in "run", "test", "image", "package", "lint":
            done = self.run_command("./dev", command)
            self.assertEqual(done.returncode, 1, done.stdout)
            self.assertIn(f"It has:\n{self.MESSAGE}", done.stdout)
        self.assertEqual(self.calls(), {"update"})

    def test_the_old_packages_are_installed_already(self):
        needed = self.succeed("bash", "-c", 'source tools/setup.sh; echo "${BUILD_PACKAGES[@]}"').split()
        self.offer(dict.fromkeys(needed, "99") | self.VERSIONS, "install ok installed")
        self.assertIn(self.MESSAGE, self.run_command("./dev", "build").stdout)
        self.assertEqual(self.calls(), set())

    def test_a_newer_version_from_elsewhere_is_enough(self):
        self.offer(self.VERSIONS | {"libcurl4-openssl-dev": "8.5.0-2"})
        self.replace("meson", "echo 1.10.0")
        self.succeed("bash", "-euc", 'source tools/setup.sh; need "${BUILD_PACKAGES[@]}"')
        self.assertEqual(self.calls(), {"update", "install"})

    def test_the_minimum_versions_are_those_of_meson(self):
        project, table = (REPOSITORY / "meson.build").read_text(), (REPOSITORY / "tools/setup.sh").read_text()
        required = re.findall(r"(?:dependency\('([\w-]+)', |(meson)_)version: '>=([\d.]+)'", project)
        listed = re.findall(r"(?:pkg-config |has_)(\S+) >= ([\d.]+)$", table, re.MULTILINE)
        self.assertEqual(sorted(listed), sorted((library or meson, version) for library, meson, version in required))


class WithoutAptTest(Checkout):
    def missing(self, command):
        done = self.run_command("./dev", command)
        self.assertEqual(done.returncode, 1, done.stdout)
        self.assertFalse((self.root / "build").exists())
        return done.stdout

    def test_everything_that_is_missing_is_named_at_once(self):
        self.hide(["apt-get", "curl", "protoc-c"], ["jansson", "libnghttp2", "cmocka"])
        output = self.missing("run")
        self.assertEqual(re.findall(r"^  (\S+)", output, re.MULTILINE), ["curl", "jansson", "libnghttp2", "protoc-c"])
        self.assertIn("Fedora: dnf install curl jansson-devel libnghttp2-devel protobuf-c-compiler\n", output)
        self.assertIn("Fedora: dnf install curl libcmocka-devel jansson-devel libnghttp2-devel protobuf-c-compiler\n", self.missing("test"))

    def test_a_library_that_is_too_old(self):
        self.hide(["apt-get"], ["jansson"])
        (self.root / "PKG_CONFIG_LIBDIR/jansson.pc").write_text("Name: jansson\nDescription: old\nVersion: 2.9\n")
        self.assertIn("\n  jansson >= 2.14\nOn Fedora: dnf install jansson-devel\n", self.missing("build"))

    def test_no_compiler(self):
        self.hide(["apt-get", "cc", "clang"])
        self.assertRegex(self.missing("fuzz"), r"dnf install clang gcc glibc-devel compiler-rt\b")

    def test_nothing_is_missing(self):
        self.hide(["apt-get", "dpkg-query"])
        (self.root / "meson.build").write_text("project('small', 'c')\nexecutable('coracle', 'main.c')\n")
        (self.root / "main.c").write_text("int main(void) { return 0; }\n")
        self.assertIn("built build/release/coracle", self.succeed("./dev", "build"))

    def test_the_table_has_the_packages_of_the_common_commands(self):
        lists = re.findall(r"^readonly (?:BUILD|TEST|FUZZ|CHAOS)_PACKAGES=\(([^)]*)\)", (REPOSITORY / "tools/setup.sh").read_text(), re.MULTILINE)
        rows = self.succeed("bash", "-c", 'source tools/setup.sh; echo "$PACKAGE_TABLE"').strip().splitlines()
        self.assertEqual(len(lists), 4)
        self.assertEqual(set(" ".join(lists).split()) - {row.split()[0] for row in rows}, set())


class PackageNamesTest(unittest.TestCase):
    def test_no_name_has_a_version(self):
        """Such as libclang-rt-14-dev or python3.11. A digit that is part of the name, as in libuv1-dev, is the same in every Debian."""
        packages = bare.packages_of_all_commands()
        self.assertLessEqual({"libclang-rt-dev", "zstd", "chromium"}, set(packages))
        self.assertEqual([name for name in packages if re.search(r"-\d+(-dev|-jdk.*)?$|\d\.\d|t64$", name)], [])

    def test_each_name_is_valid(self):
        self.assertEqual([name for name in bare.packages_of_all_commands() if not re.fullmatch(r"[a-z0-9][a-z0-9+.-]+", name)], [])


class ReleaseTagTest(Checkout):
    def test_the_tag_and_the_changelog_must_fit_the_version(self):
        (self.root / "meson.build").write_text("project(\n    'small',\n    version: '1.2.3',\n)\n")
        (self.root / "CHANGELOG.md").write_text("## [Unreleased]\n")
        for tag, reason in ("v1.2.4", "it must be v1.2.3"), ("v1.2.3", "CHANGELOG.md has no section for 1.2.3"):
            done = self.run_command("./dev", "release", f"--tag={tag}")
            self.assertEqual(done.returncode, 1, done.stdout)
            self.assertIn(reason, done.stdout)


class DigestTest(Checkout):
    def test_each_failure_is_explained_in_few_lines(self):
        (self.root / "test_it.py").write_text(FAILING_TESTS)
        cases = self.run_command(sys.executable, "-B", "-m", "unittest", "-v", "test_it").stdout
        passed = "[ RUN      ] good\n[       OK ] good\n" * 100
        cmocka = f"{passed}[ RUN      ] bad\n[  ERROR   ] --- 0 != 0x1\n[  FAILED  ] bad\n{passed}[==========] 201 test(s) run.\n"
        crash = "==1==ERROR: AddressSanitizer: heap-use-after-free\n" + "shadow bytes\n" * 100
        tests = ("e2e/it", "FAIL", cases), ("unit/it", "FAIL", cmocka), ("unit/crash", "FAIL", crash), ("unit/fine", "OK", passed)
        records = ({"name": f"coracle / {name}", "result": result, "returncode": 1, "stdout": output} for name, result, output in tests)
        (self.root / "log.json").write_text("\n".join(map(json.dumps, records)))

        digest = self.succeed(sys.executable, "-B", "tools/test_report.py", "log.json")
        for text in ("e2e/it: FAIL: test_long", "AssertionError: the reason", "the end", "KeyError: 'absent'", "0 != 0x1", "use-after-free"):
            self.assertIn(text, digest)
        self.assertNotIn("unit/fine", digest)
        self.assertLessEqual(len(digest.splitlines()), 50)
        self.assertLessEqual(max(map(len, digest.splitlines())), 240)


class ReportTest(Checkout):
    def test_both_groups_of_tests_are_counted_with_the_cpu_time_of_descendants(self):
        (self.root / "build/llhttp/usr/share/llhttp").mkdir(parents=True)
        (self.root / "meson.build").write_text(TWO_GROUPS)
        (self.root / "spin.py").write_text("import time\nwhile time.process_time() < 0.3:\n    pass\n")
        done = self.run_command("./dev", "test", "sim/", "e2e/")
        self.assertEqual(done.returncode, 1, done.stdout)
        self.assertRegex(done.stdout, r"(?s) s  computing-tests\n.*--- sim/spin: FAIL, exit code 1\n+In all: .*\n1 passed, 1 failed\n$")
        times = re.findall(r"(\S+) s  \S*/spin$", (self.root / "build/test-times.txt").read_text(), re.MULTILINE)
        self.assertEqual([float(seconds) >= 0.3 for seconds in times], [True, True])

    def test_a_leaked_process_is_killed_and_fails_its_test(self):
        (self.root / "build/llhttp/usr/share/llhttp").mkdir(parents=True)
        (self.root / "meson.build").write_text(ORPHANS)
        done = self.run_command("./dev", "test", "e2e/")
        self.assertEqual(done.returncode, 1, done.stdout)
        self.assertRegex(done.stdout, r"--- e2e/leak: FAIL, exit code 1\nthe test leaked a process, .*: sh -c .*\n.*: sleep 1000\n")
        self.assertIn("--- e2e/crash: FAIL, exit code 141\n", done.stdout)
        self.assertRegex(done.stdout, r"\n2 passed, 2 failed\n$")
        self.assertFalse(pathlib.Path("/proc", (self.root / "pid").read_text().strip()).exists())


class WarningsTest(Checkout):
    def setUp(self):
        super().setUp()
        compiler = self.root / "newer-cc"
        compiler.write_text(NEWER_COMPILER)
        compiler.chmod(0o755)
        self.environment["CC"] = str(compiler)
        (self.root / "meson.build").write_text(SMALL_PROJECT)
        (self.root / "main.c").write_text("int main(void) { return 0; }\n")
        (self.root / "build/llhttp/usr/share/llhttp").mkdir(parents=True)  # so that ./dev test downloads nothing
        (self.root / "old.c").write_text("#define UNUSED\nint old;\n")

    def compiled(self):
        """Returns the sources that were compiled for build/release since the last call."""
        log = self.root / "newer-cc.log"
        sources = re.findall(r"-flto.* -c \.\./\.\./(\w+\.c)$", log.read_text(), re.MULTILINE)
        log.write_text("")
        return sorted(sources)

    def test_only_dev_test_fails(self):
        self.assertIn("the compiler printed warnings", self.succeed("./dev", "build"))
        self.assertEqual(self.compiled(), ["main.c", "old.c"])

        for _ in range(2):
            done = self.run_command("./dev", "test", "--release", "small")
            self.assertEqual(done.returncode, 1, done.stdout)
            self.assertIn("[-Wunused-macros]", done.stdout)
            self.assertEqual(self.compiled(), ["old.c"])
        self.assertIn(" -Werror ", (self.root / "build/debug/build.ninja").read_text())

        # After the fix, alternating between the commands compiles nothing.
        (self.root / "old.c").write_text("int old;\n")
        output = self.succeed("./dev", "test", "--release", "small")
        self.assertRegex(output, r"(?s) s  set-up\n.* s  build/release\n.* s  tests\n.* s  .*e2e/small\n.*\n1 passed, 0 failed\n$")
        self.assertEqual(self.compiled(), ["old.c"])
        self.succeed("./dev", "build")
        self.succeed("./dev", "test", "--release", "small")
        self.assertEqual(self.compiled(), [])

    def test_plain_meson_needs_neither_a_quiet_compiler_nor_cmocka(self):
        self.hide(["cmake"], ["cmocka"])  # Meson would also ask CMake
        self.environment["CFLAGS"] = "-Wpadded"
        self.assertIn("cmocka found: NO", self.succeed("meson", "setup", "plain", REPOSITORY))
        self.assertIn("[-Wpadded]", self.succeed("ninja", "-C", "plain", "src/libcoracle_base.a.p/base_options.c.o"))


if __name__ == "__main__":
    unittest.main()
