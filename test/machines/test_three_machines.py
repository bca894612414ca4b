#!/usr/bin/env python3
"""Sets up three machines and their archive by the manual's commands. Then, under load, they reboot one by one, and all lose their power.

The host is the guides' "your computer". As in machine_guides.py, the timeouts of nodes and commands are longer than the defaults.
"""

# suite: named
# needs: debhelper e2fsprogs go lintian mmdebstrap openssh-client qemu-system-x86 qemu-utils

import contextlib
import itertools
import shlex
import shutil
import subprocess
import threading

import guest
from support import cluster as e2e
from support import machine_guides
from support.guide import Page

ARCHIVE = "/var/lib/coracle-archive"
PREFIX = "app/load/"
PROGRESS_COUNT = 20  # acknowledged writes that show that a node serves
PAUSE_S = 0.25  # between a client's writes, so that the load leaves CPU time for a boot
REQUEST_TIMEOUT_S = 30


class Terminal(machine_guides.Terminal):
    wait_s, interval_s = guest.WAIT_S, 2


class Node(guest.Guest, Terminal):
    def lengthen_timeouts(self):
        self.run(f"echo {shlex.quote(machine_guides.PATIENT_CORACLE)} >/usr/local/bin/coracle; chmod +x /usr/local/bin/coracle")
        drop_ins = "/etc/systemd/system/coracle.service.d"
        self.run(f"mkdir {drop_ins}; printf '[Service]\nEnvironment={machine_guides.STEADY}\n' >{drop_ins}/steady.conf")

    def short_timeouts(self):
        """Beside a boot, the seconds that this would save don't matter."""
        return contextlib.nullcontext()

    def try_paste(self, commands):
        return self.attempt(f"exec 2>&1\n{commands}")


class Computer(Terminal):
    """A shell on the host, whose exported variables last from one paste to the next. Its apt only unpacks into the directory."""

    name = "the host"

    def __init__(self, directory):
        self.directory = directory
        shutil.copy(guest.package(), directory)
        programs = {
            "apt": '#!/bin/sh\nexec dpkg-deb --extract "$3" package',
            "coracle": machine_guides.PATIENT_CORACLE.replace("/usr/bin/", f"{directory}/package/usr/bin/"),
            "scp": f'#!/bin/sh\nexec /usr/bin/scp {shlex.join(guest.SSH_OPTIONS)} "$@"',
        }
        (directory / "bin").mkdir()
        for name, script in programs.items():
            (directory / "bin" / name).write_text(script)
            (directory / "bin" / name).chmod(0o755)
        (directory / "variables").write_text(f"export PATH={directory}/bin:/usr/bin:/bin")

    def try_paste(self, commands):
        shell = ["bash", "-ec", f". ./variables; trap 'export -p >variables' EXIT; exec 2>&1\n{commands}"]
        return subprocess.run(shell, cwd=self.directory, env={}, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.wait_s)


class Writer(threading.Thread):
    """Puts new keys through one node, also while that node is down."""

    def __init__(self, node, tls):
        super().__init__(daemon=True)
        self.node, self.client = node, e2e.Client(node.address, 7777, REQUEST_TIMEOUT_S, tls)
        self.acknowledged, self.stopping = {}, threading.Event()

    def run(self):
        for number in itertools.count():
            if self.stopping.wait(PAUSE_S):
                return
            key, value = f"{PREFIX}{self.node.name}/{number}", e2e.incompressible(100)
            with contextlib.suppress(e2e.Unavailable):
                if self.client.put(key, value).status == 200:
                    self.acknowledged[key] = value

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()
        self.client.close()


def wait_for_progress(writers):
    goals = {writer: len(writer.acknowledged) + PROGRESS_COUNT for writer in writers}
    names = [writer.node.name for writer in goals]
    guest.wait_until(lambda: all(len(writer.acknowledged) >= goal for writer, goal in goals.items()), f"writes through {names}")


class ThreeMachinesTest(e2e.TestCase):
    def test_the_guides_then_reboots_then_a_power_cut(self):
        self.nodes = [self.enterContext(Node(number, memory_mib=2048)) for number in (1, 2, 3)]
        self.computer = Computer(self.directory())
        self.operator = machine_guides.Operator(self, self.computer, self.nodes)
        self.boot_all()
        for node in self.nodes:
            node.lengthen_timeouts()

        archive = Page(None, "guides/archive")  # install/package also runs the block for restores
        self.operator.set_up_three_machines()
        self.operator.back_up(Page(None, "guides/backup"))
        self.operator.start_archive(archive)
        self.operator.drill(archive)

        # From here on, the operator starts no node and no archiver.
        certificates = self.computer.directory / "certs"
        tls = self.context(certificates / "ca.crt", certificates, "alice")
        with contextlib.ExitStack() as load:
            writers = [load.enter_context(Writer(node, tls)) for node in self.nodes]
            wait_for_progress(writers)
            self.reboot_one_by_one(writers)
            self.cut_all_power()
            self.boot_all()
            wait_for_progress(writers)

        self.assert_nothing_is_lost({pair for writer in writers for pair in writer.acknowledged.items()})
        self.operator.drill(archive)
        self.operator.retire_archive(archive)

    def boot_all(self):
        for node in self.nodes:
            node.power_on()
        for node in self.nodes:
            node.wait_for_boot()

    def reboot_one_by_one(self, writers):
        for node in self.nodes:
            node.shut_down()
            wait_for_progress(writer for writer in writers if writer.node is not node)
            node.boot()
            wait_for_progress(writers)

        # The archiver is back, so the power cut will hit it, too.
        self.operator.put_color("rebooted")
        self.nodes[0].paste_until(f"coracle get app/color --archive={ARCHIVE}", "rebooted")

    def cut_all_power(self):
        """Waiting for one guest's exit would give the others time to write."""
        for node in self.nodes:
            node.processes[0].kill()
        for node in self.nodes:
            node.cut_power()

    def assert_nothing_is_lost(self, acknowledged):
        self.operator.put_and_await_archive("restarted")
        print(self.nodes[0].run("journalctl --unit=coracle-archive"), flush=True)

        # If a reboot takes five minutes, the archive has a gap in its times. Any other gap would have lost changes.
        self.assertNotRegex(self.nodes[0].paste(f"coracle archive check {ARCHIVE}"), r"gap: (?!no archiver was running)")

        sources = [(self.computer, f"--endpoints=https://{node.address}:7777") for node in self.nodes]
        for terminal, source in [*sources, (self.nodes[0], f"--archive={ARCHIVE}")]:
            lines = terminal.paste_until(f"coracle get {PREFIX} --prefix {source}").splitlines()
            self.assertEqual(acknowledged - set(itertools.pairwise(lines)), set(), source)  # a value follows its key
        print(f"each node and the archive have all {len(acknowledged)} acknowledged writes", flush=True)


if __name__ == "__main__":
    e2e.main()
