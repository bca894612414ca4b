"""Virtual machines with Debian 13, for what a test can't show under the host's kernel.

The test's process moves into a new network namespace, which has no way out. There it has the address HOST_ADDRESS, and guest N is
node-N at 10.0.0.N. From then on, its temporary files are in a file system of its own. So the network, the guests and their disks
disappear with the process, also if it is killed.

QEMU uses KVM if it can. Otherwise it emulates the CPU, which is some ten times slower. So a test judges outcomes, and never times.
"""

import ctypes
import filecmp
import functools
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import tempfile

from support import cluster as e2e

IMAGE = e2e.REPOSITORY / "build/guest"
HOST_ADDRESS = "10.0.0.100"
WAIT_S = 900  # for a boot, a command or a response
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000

SSH_OPTIONS = ["-F", "none", "-i", str(IMAGE / "key"), "-oIdentitiesOnly=yes", "-oBatchMode=yes", "-oLogLevel=error"]
SSH_OPTIONS += ["-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oConnectTimeout=60"]
DIE_WITH_PARENT = ["setpriv", "--pdeathsig=KILL"]

# Without cmpxchg16b: under QEMU 7.2, the guest's kernel has crashed with corrupt flags just after this instruction.
EMULATED_CPU = "Westmere,+rdrand,-cx16"

KERNEL_PARAMETERS = f"root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 systemd.default_timeout_start_sec={WAIT_S}"
# These make emulation faster. With random addresses, QEMU would translate the C library again for each process.
KERNEL_PARAMETERS += " norandmaps mitigations=off tsc=reliable init_on_alloc=0 cryptomgr.notests"


def package():
    """Returns the file that ./dev package has built."""
    (path,) = e2e.REPOSITORY.glob("build/package/coracle_*.deb")
    return path


def wait_until(condition, what):
    return e2e.wait_until(condition, what, seconds=WAIT_S, interval=1)


def has_kvm():
    """Some virtual hosts have /dev/kvm although their CPU has neither VT-x nor AMD-V. That KVM can't boot a stock kernel."""
    cpu_flags = pathlib.Path("/proc/cpuinfo").read_text().split()
    return os.access("/dev/kvm", os.W_OK) and ("vmx" in cpu_flags or "svm" in cpu_flags)


def build_image():
    script = pathlib.Path(__file__).with_name("make_guest.sh")
    built_by = IMAGE / script.name
    if not built_by.exists() or not filecmp.cmp(script, built_by, shallow=False):
        subprocess.run(["rm", "-rf", "--one-file-system", IMAGE], check=True)
        subprocess.run([script, IMAGE], stdout=sys.stderr, check=True)
        shutil.copy(script, built_by)


@functools.cache
def prepare_host():
    """Builds the guests' image, and leaves the host's namespaces. Threads that are already running stay behind."""
    assert os.getuid() == 0, "only root can build a guest and its network"
    assert os.uname().machine == "x86_64", "the guests run the host's package, and are built for amd64"
    build_image()

    assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) == 0, f"unshare: {os.strerror(ctypes.get_errno())}"
    e2e.run("mount", "--make-rprivate", "/")
    e2e.run("mount", "-t", "tmpfs", "scratch", "/dev/shm")
    tempfile.tempdir = "/dev/shm"

    e2e.run_ip("link", "set", "lo", "up")
    e2e.run_ip("link", "add", "switch", "address", "52:54:00:00:01:00", "up", "type", "bridge")
    e2e.run_ip("address", "add", f"{HOST_ADDRESS}/24", "dev", "switch")
    for number in 1, 2, 3:
        e2e.run_ip("tuntap", "add", f"tap{number}", "mode", "tap")
        e2e.run_ip("link", "set", f"tap{number}", "master", "switch", "up")


class Guest:
    """A machine with a new copy of the image, which is off at first. Use it as a context manager.

    Only the main thread may create it, power it on, or wait for its boot: a child process dies with the thread that started it.
    `kernel` is the release of Debian whose kernel it runs, 12 or 13.
    """

    def __init__(self, number=1, memory_mib=1024, kernel=13):
        prepare_host()
        self.number, self.memory_mib, self.kernel = number, memory_mib, kernel
        self.name, self.address = f"node-{number}", f"10.0.0.{number}"
        self.processes = []  # QEMU, and the SSH connection that all commands share

        self.directory = tempfile.TemporaryDirectory(prefix="coracle-guest-")
        self.console = pathlib.Path(self.directory.name, "console")
        self.control_socket = pathlib.Path(self.directory.name, "ssh")
        self.ssh_options = [*SSH_OPTIONS, f"-oControlPath={self.control_socket}"]

        self.disk_path = pathlib.Path(self.directory.name, "disk")
        e2e.run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", IMAGE / "disk.raw", self.disk_path)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.cut_power()
        self.directory.cleanup()

    def power_on(self):
        cpu = ["-accel", "kvm", "-cpu", "host"] if has_kvm() else ["-accel", "tcg", "-cpu", EMULATED_CPU]
        parameters = f"{KERNEL_PARAMETERS} systemd.hostname={self.name} ADDRESS={self.address}"
        command = ["qemu-system-x86_64", *cpu, "-m", str(self.memory_mib), "-nodefaults", "-display", "none", "-no-reboot"]
        command += ["-kernel", IMAGE / f"kernel-{self.kernel}", "-append", parameters, "-serial", f"file:{self.console}"]
        command += ["-drive", f"file={self.disk_path},format=qcow2,if=none,id=root,cache=unsafe", "-device", "nvme,drive=root,serial=root"]
        command += ["-nic", f"tap,ifname=tap{self.number},script=no,downscript=no,model=virtio-net-pci,mac=52:54:00:00:00:0{self.number}"]
        self.processes.append(subprocess.Popen([*DIE_WITH_PARENT, *command], stdin=subprocess.DEVNULL))

    def wait_for_boot(self):
        def accepts_logins():
            assert self.processes[0].poll() is None, f"QEMU has exited:\n{self.console.read_text(errors='replace')}"
            return self.attempt("true").returncode == 0

        wait_until(accepts_logins, f"the boot of {self.name}")
        self.processes.append(subprocess.Popen([*DIE_WITH_PARENT, "ssh", *self.ssh_options, "-M", "-N", self.address], stdin=subprocess.DEVNULL))
        wait_until(self.control_socket.exists, f"a connection to {self.name}")

    def boot(self):
        self.power_on()
        self.wait_for_boot()

    def cut_power(self):
        """The guest loses its memory, with the page cache. Its root disk has no volatile cache; volatile_disk.py has one."""
        while self.processes:
            process = self.processes.pop(0)
            process.kill()
            process.wait()
        self.control_socket.unlink(missing_ok=True)

    def shut_down(self):
        """Does the first half of an orderly reboot. QEMU then exits, so the guest stays off until its next boot."""
        self.attempt("systemctl reboot")  # the connection may close first
        self.processes[0].wait(WAIT_S)
        self.cut_power()

    def attempt(self, script):
        """Runs a script in Bash as root, in /root, up to its first failing command. Returns a CompletedProcess."""
        command = ["ssh", *self.ssh_options, self.address, f"set -e; {script}"]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=WAIT_S)

    def run(self, script):
        """Returns the output of a script that must succeed."""
        done = self.attempt(script)
        assert done.returncode == 0, f"on {self.name}: {script}\n{done.stdout}{done.stderr}\n{self.last_messages()}"
        return done.stdout.strip()

    def last_messages(self):
        """If the kernel has crashed or hangs, only the console says why."""
        return self.attempt("journalctl -n 30").stdout or self.console.read_text(errors="replace")

    def spawn(self, script):
        """Starts a script, and returns a Popen that exits with it."""
        return subprocess.Popen(["ssh", *self.ssh_options, self.address, script], stdin=subprocess.DEVNULL)

    def copy(self, *paths):
        """Copies files and directories of the host into /root."""
        subprocess.run(["scp", "-qpr", *self.ssh_options, *paths, f"{self.address}:"], check=True, timeout=WAIT_S)

    def install_package(self):
        self.copy(package())
        self.run(f"dpkg --install {shlex.quote(package().name)}")
