"""A Debian root directory in which a real systemd runs, and the lifecycle of a package in it: deb or RPM."""

import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from support import cluster as e2e

CGROUPS = re.findall(r"^\S+ (\S+) cgroup2 rw", pathlib.Path("/proc/mounts").read_text(), re.MULTILINE)

# systemd gets namespaces and a control group of its own, and can't change the kernel's settings.
BOOT = """
mount --bind "$0" "$0" && cd "$0"
mount -t proc none proc && mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys && mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs none run
[ -z "$1" ] || mount --bind "$1" mnt
mkdir run/old && pivot_root . run/old && umount --lazy run/old
exec env -i container=test setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-syslog /lib/systemd/systemd
"""


def can_boot():
    return bool(CGROUPS) and e2e.mounts_work()


def make_root(test_class, suite, packages, variant="apt"):
    """Returns a new root directory with these packages, which lasts as long as the class's tests."""
    directory = tempfile.mkdtemp(prefix="coracle-root-")
    test_class.addClassCleanup(shutil.rmtree, directory)
    root = pathlib.Path(directory, "root")
    options = ("--mode=root", f"--variant={variant}", "--dpkgopt=force-unsafe-io", f"--include={','.join(sorted(packages))}")
    if (suite, variant) == ("bookworm", "apt"):  # Debian 12 would otherwise install all of Perl, only to merge /usr
        options += ("--hook-dir=/usr/share/mmdebstrap/hooks/merged-usr",)
    e2e.run("mmdebstrap", *options, suite, root)
    return root


def copy_root(system, root):
    """Copies a root directory. Most of it is /usr, whose files are replaced but never modified, so hard links are enough there."""
    root.mkdir()
    shutil.copystat(system, root)
    e2e.run("cp", "--archive", "--link", system / "usr", root)
    e2e.run("cp", "--archive", *(path for path in system.iterdir() if path.name != "usr"), root)


class Booted:
    """Runs a copy of `system`, with `packages` in /root. Its only network is its own loopback.

    A machine with a `namespace` has that network instead. It also needs its `root`, and sees the directory around it as /mnt.
    """

    def __init__(self, test, system, packages, root=None, namespace=None):
        self.root = root or test.directory() / "root"
        copy_root(system, self.root)
        for package in packages:
            shutil.copy(package, self.root / "root")
        # The console belongs to the host, and Debian's timers would change files.
        (self.root / "dev/console").unlink()
        for unit in ["getty.target", *os.listdir(self.root / "etc/systemd/system/timers.target.wants")]:
            (self.root / "etc/systemd/system" / unit).symlink_to("/dev/null")
        group = pathlib.Path(tempfile.mkdtemp(prefix="coracle-test-", dir=CGROUPS[0]))
        test.addCleanup(self.remove_group, group)
        network = ["nsenter", f"--net=/run/netns/{namespace}"] if namespace else ["unshare", "--net"]
        namespaces = [*network, "unshare", "--cgroup", "--ipc", "--mount", "--pid", "--uts", "--kill-child"]
        boot = ["sh", "-ec", BOOT, self.root, self.root.parent if namespace else ""]
        command = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', group, *namespaces, *boot]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        e2e.kill_at_exit(process)
        test.addCleanup(process.wait)
        test.addCleanup(process.kill)
        children = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children")
        e2e.wait_until(children.read_text, "the first process")
        self.pid = children.read_text().strip()
        e2e.wait_until(lambda: pathlib.Path(f"/proc/{self.pid}/comm").read_text() == "systemd\n", "systemd")
        self.wait_for("systemctl is-active multi-user.target")

    @staticmethod
    def remove_group(group):
        e2e.wait_until(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the end of all processes")
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)

    def attempt(self, script, shell="sh"):
        inside = ["nsenter", f"--target={self.pid}", "--all", "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"]
        command = [*inside, shell, "-ec", f"cd; {script}"]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=e2e.WAIT_S)

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}\n{self.attempt('journalctl -n 30').stdout}"
        return done.stdout.strip()

    def wait_for(self, script):
        e2e.wait_until(lambda: self.attempt(script).returncode == 0, script, interval=0.2)

    def show(self, name, *units):
        return self.run(f"systemctl show --value --property={name} {' '.join(units)}").split()

    def files(self):
        """Returns all paths, except the package managers' own records and the copies that useradd makes."""
        records = r"/var/(lib/(dpkg|rpm)|log/(dpkg|journal))|/root/\.rpmdb|/etc/(\w+-|\.pwd\.lock)$"
        return {path for path in self.run("find / -xdev").splitlines() if not re.match(records, path)}


def live_through(test, machine, install, upgrade, remove):
    """Installs the packages with these commands, uses all units, upgrades the packages and removes them."""
    node, archiver, drill = "coracle.service", "coracle-archive.service", "coracle-archive-drill.service"
    timers = "coracle-backup.timer", "coracle-archive-drill.timer"
    units = node, archiver, *timers
    machine.run("mkdir -p /var/lib/systemd/timers /usr/lib/systemd/system")  # systemd's own
    before = machine.files()
    machine.run(install)
    test.assertEqual(machine.show("UnitFileState", *units), ["enabled", "disabled", "disabled", "disabled"])
    machine.run(f"systemctl start {node}")  # without settings
    test.assertEqual(machine.show("ActiveState", *units), ["inactive"] * 4)

    machine.run("""echo '{"node_id": "one"}' >/etc/coracle/coracle.json""")
    test.assertEqual(machine.run(f"systemctl start {node} 2>/dev/null || echo 'no store'"), "no store")
    machine.run("coracle serve --config-file=/etc/coracle/coracle.json --data-dir=/var/lib/coracle --init")
    machine.run(f"systemctl start {node}; coracle put boat coracle")
    test.assertEqual(machine.run("etcdctl get boat --endpoints=127.0.0.1:7777"), "boat\ncoracle")
    (pid,) = machine.show("MainPID", node)
    test.assertEqual(machine.run(f"stat -c %U /proc/{pid}"), "coracle")
    test.assertRegex(machine.run(f"cat /proc/{pid}/status"), r"(?s)CapBnd:\t0+\n.*NoNewPrivs:\t1\nSeccomp:\t2\n")
    machine.run(f"kill -KILL {pid}")
    machine.wait_for("coracle get boat")

    machine.run(f"install -m 600 /usr/share/doc/coracle/archive.env /etc/coracle/; systemctl enable --now {archiver}")
    machine.wait_for("coracle archive check /var/lib/coracle-archive")

    # The timers last fired nine days ago, so they fire now to catch up.
    for timer in timers:
        machine.run(f"touch -d '9 days ago' /var/lib/systemd/timers/stamp-{timer}")
        machine.run(f"mkdir /run/systemd/system/{timer}.d; printf '[Timer]\\nRandomizedDelaySec=0' >/run/systemd/system/{timer}.d/now.conf")
        machine.run(f"systemctl enable --now {timer}")
    machine.wait_for("coracle backup --check /var/lib/coracle-backup/*day.snap")
    machine.wait_for(f"journalctl --unit={drill} | grep 'restore drill passed'")
    machine.run("rm -r /run/systemd/system/coracle-*.timer.d")
    test.assertNotRegex(machine.run("journalctl"), r"/coracle\S*:\d+: ")  # a warning about a line in a unit file

    # An upgrade replaces the binary. It doesn't restart services, or change which units the operator has enabled.
    machine.run(f"systemctl disable {node}")
    pids = machine.show("MainPID", node, archiver)
    machine.run(upgrade)
    test.assertEqual(machine.show("MainPID", node, archiver), pids)
    test.assertEqual(machine.run(f"readlink /proc/{pids[0]}/exe").split()[1:], ["(deleted)"])
    test.assertEqual(machine.show("UnitFileState", *units), ["disabled", "enabled", "enabled", "enabled"])
    test.assertEqual(machine.show("ActiveState", *units), ["active"] * 4)
    test.assertEqual(machine.run(f"systemctl enable {node}; systemctl restart {node}; coracle get boat"), "coracle")

    # Settings, data and backups belong to the operator. Nothing else stays.
    machine.run(remove)
    test.assertEqual(machine.run("systemctl list-units --all --no-legend 'coracle*'"), "")
    test.assertNotEqual(machine.attempt("grep -x coracle /proc/[0-9]*/comm").returncode, 0)
    machine.run("ls /etc/coracle/coracle.json /var/lib/coracle/member/state /var/lib/coracle-backup/*.snap")
    operators = "/etc/coracle /var/lib/coracle /var/lib/coracle-archive /var/lib/coracle-backup /var/log/coracle"
    machine.run(f"rm -r {operators}")
    test.assertEqual(machine.files(), before)


def live_through_debs(test, system, packages):
    """The upgrade is to the same files, under a higher version."""
    newer = "dpkg-deb -R coracle_*.deb new; sed -i 's/^Version: .*/&+1/' new/DEBIAN/control; dpkg-deb -Znone -b new; dpkg -i new.deb"
    remove = "dpkg --remove coracle-etcd coracle; dpkg --purge coracle-etcd coracle"
    live_through(test, Booted(test, system, packages), "dpkg -i *.deb", f"{newer}; rm -r new*", remove)
