"""The commands of the README on a bare Debian, which has only git and sudo, as a user who isn't root.

The tests clone the last commit, so uncommitted changes aren't tested. Each case can run by itself: ./dev test fresh/ --only=fuzz
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
API_PORT, RPC_PORT = 19777, 19666  # the root shares this machine's network, for apt

# A chroot isn't enough: the kernel denies user namespaces there, and some tests create them. All processes die with the command.
ENTER = """
mount --bind "$0" "$0" && cd "$0"
mount -t proc none proc && mount --rbind /dev dev && mount --rbind /sys sys
pivot_root . mnt && cd / && umount --lazy /mnt
setpriv --reuid=1000 --regid=1000 --init-groups --reset-env env -C /home/user/coracle LANG=C.UTF-8 bash -ec "$1"
"""


def run(*command):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    assert done.returncode == 0, f"{command[-1]} exited with {done.returncode}:\n{done.stdout}"
    return done.stdout


def packages_of_all_commands():
    """Returns the Debian packages that a command of ./dev or a test may install."""
    script = "".join((REPOSITORY / name).read_text() for name in ("dev", "tools/build.sh", "tools/lint.sh", "tools/local_cluster.sh"))
    lists = re.findall(r"^readonly \w+_PACKAGES=\(([^)]*)\)", (REPOSITORY / "tools/setup.sh").read_text(), re.MULTILINE)
    lists += [re.sub(r'"\S+"', "", line) for line in re.findall(r"^ +need ([^$\n].*)$", script, re.MULTILINE)]
    for path in REPOSITORY.glob("test/**/test_*.py"):
        lists += re.findall(r"^# needs: (.*)$", path.read_text(), re.MULTILINE)
    special = {"openapi-generators": "python3-venv", "promtool": "prometheus", "sanitizers": "gcc"} | dict.fromkeys(("coredns", "go", "helm"), "golang-go")
    return sorted({special.get(word, word.rpartition(":")[2]) for word in " ".join(lists).split()})


class Cases:
    """Subclasses set SUITE. Their cases share one root."""

    @classmethod
    def setUpClass(cls):
        assert os.getuid() == 0, "only root can create a root directory, and mount file systems there"
        directory = tempfile.mkdtemp(prefix="coracle-fresh-")
        cls.addClassCleanup(shutil.rmtree, directory)
        cls.root = pathlib.Path(directory, "root")
        run("mmdebstrap", "--mode=root", "--variant=minbase", "--dpkgopt=force-unsafe-io", "--include=git,sudo", cls.SUITE, cls.root)

        # What Debian's installer sets up.
        (cls.root / "etc/hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n::1 localhost\n")
        run("chroot", cls.root, "useradd", "--create-home", "--uid=1000", "--shell=/bin/bash", "user")
        (cls.root / "etc/sudoers.d/user").write_text("user ALL=(ALL) NOPASSWD: ALL\n")
        (cls.root / "etc/sudoers.d/user").chmod(0o440)

        run("git", "clone", "--quiet", "--no-hardlinks", REPOSITORY, cls.root / "home/user/coracle")
        run("chown", "--recursive", "1000:1000", cls.root / "home/user")

    def as_user(self, script):
        output = run("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", ENTER, self.root, script)
        print(output, file=sys.stderr)
        return output

    def test_1_packages_exist(self):
        self.assertEqual(self.as_user("id -un; sudo id -un; command -v cc meson python3 curl || true").split(), ["user", "root"])
        self.as_user("sudo apt-get update -qq")
        self.as_user(f"apt-get install --simulate --no-install-recommends {' '.join(packages_of_all_commands())} >/dev/null")

    def test_2_dev_run(self):
        start = f"./dev run --detach --api-port-start={API_PORT} --rpc-port-start={RPC_PORT}"
        output = self.as_user(f"{start}; curl --silent http://127.0.0.1:{API_PORT + 2}/v1/data/message; ./dev stop")
        self.assertIn('"v":"hello from node-1"', output)
        self.assertIn("stopped 3", output)

    def test_3_dev_test(self):
        self.assertRegex(self.as_user("./dev test"), r"\n\d{4,} passed, 0 failed\n$")

    def test_4_dev_fuzz(self):
        output = self.as_user("./dev fuzz --seconds=1")
        targets = list((self.root / "home/user/coracle/test/fuzz").glob("fuzz_*.c"))
        self.assertRegex(output, rf"\nOk: +{len(targets)}\b")
