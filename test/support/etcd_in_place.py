"""The machines of 'Replace etcd in place' in docs/guides/from-etcd.md: three members with TLS and users, and clients that keep running.

10.0.0.11 becomes 127.0.0.11, and /etc and /var become directories of each machine. Scripts stand in for ssh and systemctl.
"""

import json
import os
import re
import shutil
import signal
import subprocess

from support import cluster as e2e
from support.loopback_hosts import Hosts, normalized, output_pattern
from support.real_etcd import GO_MODULE

# Notes the CPU time of each command in a file `cpu-PID` on the computer, beside the number of the script's step.
SSH = r"""#!/bin/bash
computer=$PWD
shift $(($# - 2)) # the options
cd "../../${1#root@}/root" || exit 255
PATH=$PWD/../usr/local/bin:$PATH sh -c "$2"
status=$?
{ grep -oE '^[0-9]\.' "$computer/output" | tail -n 1; times; } >"$computer/cpu-$$"
exit $status
"""
# The file `unit` has the command of ExecStart. `lock` is locked while it runs. If the file `restarts` exists, a killed
# service is restarted once, and must then exit by itself.
SYSTEMCTL = r"""#!/bin/bash
is_active() { ! flock --nonblock ../lock true; }
run() { exec flock --close ../lock bash -c "echo \$\$ >../pid; exec $(cat ../unit)"; }
case $1 in
show) cat ../unit ;;
reset-failed) ;;
is-active) is_active ;;
start)
    is_active && exit
    rm -f ../pid
    run >>../log 2>&1 </dev/null &
    until [ -s ../pid ]; do sleep 0.01; done
    ;;
kill | stop)
    is_active || exit 0
    kill -KILL "$(cat ../pid)"
    flock ../lock true
    [ "$1" = stop ] || [ ! -e ../restarts ] || (run) >>../log 2>&1
    ;;
*) exit 2 ;;
esac
"""
SET_UP_USERS = """
coracle etcdctl role add app
coracle etcdctl role grant-permission app readwrite /app/ --prefix
coracle etcdctl user add ann:word
coracle etcdctl user grant-role ann app
coracle etcdctl user add root:secret
coracle etcdctl user grant-role root root
coracle etcdctl auth enable
"""


def install_script(host, name, text):
    path = host.root / "usr/local/bin" / name
    path.write_text(text)
    path.chmod(0o755)


class Machines(Hosts):
    """Runs etcd's `programs`. `page` is the guide."""

    def __init__(self, test, page, programs):
        super().__init__(test)
        self.page, self.programs = page, programs
        self.computer = self.add("127.0.0.100")
        self.members = [self.add(f"127.0.0.{i}") for i in (11, 12, 13)]
        for host in self.hosts:
            del host.environment["CORACLE_ELECTION_TIMEOUT"]  # the pause is to be that of the default settings
        self.computer.environment["ETCDCTL_COMMAND_TIMEOUT"] = f"{e2e.WAIT_S}s"
        install_script(self.computer, "ssh", SSH)
        (self.computer.home / "output").touch()
        self.install_certificates()

        for member in self.members:
            install_script(member, "systemctl", SYSTEMCTL)
            (member.root / "usr/local/bin/etcdutl").symlink_to(programs / "etcdutl")
            test.addCleanup(self.systemctl, member, "stop")
            self.edit_unit(member, "etcd")
            self.systemctl(member, "start")

        (self.computer.home / "root.password").write_text("secret\n")
        self.computer.paste(page.block("export ETCDCTL_ENDPOINTS"))
        e2e.wait_until(lambda: self.shell(self.computer, "ETCDCTL_USER= coracle etcdctl endpoint health").returncode == 0, "etcd serves", interval=0.2)
        self.computer.paste(f"(unset ETCDCTL_USER; {SET_UP_USERS})")

    def localize(self, text):
        text = re.sub(r"\b10\.0\.0\.(\d+):\d+", lambda address: f"127.0.0.{address[1]}:{self.port(address[0])}", text)
        return super().localize(text).replace("/usr/share/coracle", str(e2e.REPOSITORY / "deploy"))

    def install_certificates(self):
        certificates = self.directory / "certs"
        e2e.run(e2e.BINARY, "cert", "init", *(f"etcd-{i}=127.0.0.1{i}" for i in (1, 2, 3)), f"--cert-dir={certificates}")
        for name in "ca.crt", "root.crt", "root.key":
            shutil.copy(certificates / name, self.computer.home)
        for i, member in enumerate(self.members, 1):
            (member.root / "etc/etcd").mkdir()
            for source, target in ("ca.crt", "ca.crt"), (f"etcd-{i}.crt", "member.crt"), (f"etcd-{i}.key", "member.key"):
                shutil.copy(certificates / source, member.root / "etc/etcd" / target)

    def edit_unit(self, member, program):
        """Gives the service the guide's command, with the program "etcd" or "coracle"."""
        i = self.members.index(member) + 1
        command = self.page.block("ExecStart", "ini").partition("ExecStart=/usr/bin/")[2].replace("\\\n", "").strip()
        command = command.replace("etcd-1", f"etcd-{i}").replace("10.0.0.11", f"10.0.0.1{i}")
        command += " --bcrypt-cost=4 --initial-cluster-token=first --initial-cluster=" + ",".join(f"etcd-{j}=https://10.0.0.1{j}:2380" for j in (1, 2, 3))
        if program == "etcd":
            command = command.replace("coracle etcd", f"{self.programs}/etcd").replace("--initial-cluster-state=existing", "")
        (member.root / "unit").write_text(self.localize(command))

    def shell(self, host, commands):
        """Runs commands that may fail. Like an interactive shell, it continues after a failure."""
        command = ["bash", "-c", "[ ! -e ../variables ] || . ../variables\n" + self.localize(commands)]
        return subprocess.run(command, cwd=host.home, env=host.environment, capture_output=True, text=True, timeout=5 * e2e.WAIT_S)

    def systemctl(self, member, verb):
        self.test.assertEqual(self.shell(member, f"systemctl {verb} etcd").returncode, 0)

    def save_settings(self, way_back):
        for block in self.page.block("cat >to-coracle.env"), way_back.block("cat >to-etcd.env"):
            self.shell(self.computer, block).check_returncode()

    def run_script(self, block):
        """Runs the block that starts move.sh, and checks the output that the block shows. Returns the output."""
        for stale in self.computer.home.glob("cpu-*"):
            stale.unlink()
        done = self.shell(self.computer, f"{{\n{block}\n}} >output 2>&1")
        output = (self.computer.home / "output").read_text()
        self.test.assertEqual(done.returncode, 0, output)
        pattern = output_pattern(block.replace("10.0.0.", "127.0.0."))
        self.test.assertRegex(normalized(output), rf"\A{pattern}")
        return output

    def overwrite_a_key(self):
        """Leaves a version that only the history has. The key is below /app/, because `Clients` must see every revision."""
        put = json.loads(self.computer.paste("coracle etcdctl put /app/versioned old --write-out=json"))
        self.old_revision = put["header"]["revision"]
        self.computer.paste("coracle etcdctl put /app/versioned new")

    def assert_old_revision_is_readable(self):
        self.test.assertEqual(self.computer.paste(f"coracle etcdctl get /app/versioned --rev={self.old_revision} --print-value-only"), "old\n")

    def cpu_of_steps(self):
        """Returns the CPU seconds that the commands of each step of the last run took, on all machines together."""
        seconds = {}
        for file in self.computer.home.glob("cpu-*"):
            step, *times = file.read_text().split()
            seconds[step] = seconds.get(step, 0) + sum(60 * float(time.split("m")[0]) + float(time.split("m")[1][:-1]) for time in times[2:])
        return {step: round(seconds[step], 2) for step in sorted(seconds)}

    def leader(self):
        def find():
            lines = self.shell(self.computer, "coracle etcdctl endpoint status").stdout.splitlines()
            return next((member for member in self.members for line in lines if f"//{member.address}:" in line and ", true, false, " in line), None)

        return e2e.wait_until(find, "a member leads", interval=0.2)

    def pause(self, member):
        os.kill(int((member.root / "pid").read_text()), signal.SIGSTOP)


class Clients:
    """Runs test/compat/etcd/moveclients as the user ann, once it has stored this many megabytes."""

    def __init__(self, machines, megabytes):
        self.test, computer = machines.test, machines.computer
        e2e.run("go", "-C", GO_MODULE, "build", "-o", computer.root / "usr/local/bin", "./moveclients")
        command = ["bash", "-c", f". ../variables; ETCDCTL_USER=ann:word exec moveclients {megabytes}"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        self.process = self.test.enterContext(subprocess.Popen(command, cwd=computer.home, env=computer.environment, text=True, **pipes))
        self.test.addCleanup(self.process.kill)
        self.check()

    def ask(self, request, expected):
        if self.process.poll() is None:
            print(request, file=self.process.stdin, flush=True)
        response = self.process.stdout.readline()
        self.test.assertIn(expected, response)
        return response.strip()

    def wait_for_writes(self):
        self.ask("write", "written")

    def check(self):
        """Fails if a write, an event or the lease was lost. Returns a line with the longest pause since the last check."""
        return self.ask("check", "longest pause")
