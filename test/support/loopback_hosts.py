"""The machines of a guide, played by directories and loopback ports, so that its commands run without root.

Each address with a port becomes a free port of 127.0.0.1, and /etc, /var and /usr/local/bin become directories of the host. `scp` copies between
the hosts, and `systemctl` controls the host's node. `apt`, `chown` and the owner in `install` are ignored.
"""

import os
import re
import signal
import subprocess

from support import cluster as e2e
from support.guide import DOCS, fenced_blocks

# Exports the variables of each block to the next one.
PRELUDE = r"""
[ ! -e ../variables ] || . ../variables
trap 'export -p >../variables' EXIT
set -a
apt() { :; }
chown() { :; }
install() { [ "$1" != -o ] || shift 2; command install "$@"; }
scp() {
    local path paths=()
    for path; do
        [[ $path != root@* ]] || { path=${path#root@}; path=../../${path%%:*}/root/${path#*:}; }
        paths+=("$path")
    done
    cp "${paths[@]}"
}
"""
# A stall of a few seconds causes no election, and members can be changed at once.
NODE_SETTINGS = {"CORACLE_ELECTION_TIMEOUT": "5000", "CORACLE_STRICT_RECONFIG_CHECK": "false", "CORACLE_BCRYPT_COST": "4"}


def normalized(text):
    """Returns the text without what differs between runs: numbers, ids and the width of columns."""
    lines = (" ".join(re.sub(r"\b[0-9a-f]{16}\b|\d+", "0", line).split()) for line in text.splitlines())
    return "".join(f"{line}\n" for line in lines if line)


def output_pattern(block):
    """Returns a pattern for the output that a block shows in its `# ` lines. A `…` stands for any text, or for any lines if it is alone."""
    shown = normalized("\n".join(line[1:] for line in block.splitlines() if line.startswith("#")))
    return "".join(r"(?:.*\n)*" if line == "…" else re.escape(line).replace("…", ".*") + r"\n" for line in shown.splitlines())


class Service(e2e.Node):
    """The node of a host with the package."""

    def command(self):
        return ["env", f"--chdir={self.directory}", self.binary, "serve", "--config-file=../etc/coracle/coracle.json"]


class Host:
    def __init__(self, hosts, address, name):
        self.hosts, self.test, self.address = hosts, hosts.test, address
        self.root = hosts.directory / address
        self.home = self.root / "root"
        for path in ("root", "etc/coracle", "etc/nginx", "var/lib/coracle", "var/log/coracle", "usr/local/bin"):
            (self.root / path).mkdir(parents=True)
        (self.root / "usr/local/bin/coracle").symlink_to(e2e.BINARY)
        self.environment = {**e2e.clean_environment(), **NODE_SETTINGS, "PATH": f"{self.root}/usr/local/bin:{os.environ['PATH']}", "TZ": "UTC"}
        api, rpc, metrics = (hosts.port(f"{address}:{port}") for port in (7777, 6666, 8888))
        self.ports = {"CORACLE_API_PORT": str(api), "CORACLE_RPC_PORT": str(rpc)}
        if name is not None:
            self.environment["NODE_ID"] = name  # instead of the host name
        own = {"CORACLE_LISTEN_METRICS_URLS": f"http://127.0.0.1:{metrics}"}
        self.node = Service(name, self.home, ("127.0.0.1", api), ("127.0.0.1", rpc), environment={**self.environment, **own})
        self.test.addCleanup(self.node.end)

    def paste(self, block, status=0, stdin=""):
        """Runs a block in the host's home directory, and checks its exit status and the output that it shows. Returns stdout and stderr."""
        output = ""
        for part in filter(None, re.split(r"^(systemctl .*)\n", block, flags=re.M)):
            if part.startswith("systemctl "):
                self.systemctl(*part.split()[1:])
                continue
            command = ["bash", "-ec", PRELUDE + self.hosts.localize(part)]
            done = subprocess.run(
                command, cwd=self.home, env=self.environment, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=5 * e2e.WAIT_S
            )
            output += done.stdout
            self.test.assertEqual(done.returncode, status, f"{part}\n{output}\n{self.node.tail()}")
        if pattern := output_pattern(block):
            self.test.assertRegex(normalized(output), rf"\A{pattern}\Z", f"{block}\nprinted\n{output}")
        return output

    def start(self, block):
        """Starts a block in a terminal of its own. Returns a function that returns its output so far, and one that stops it."""
        log = self.test.directory() / "output"
        with open(log, "w") as file:
            command = ["bash", "-ec", PRELUDE + "trap - EXIT\n" + self.hosts.localize(block)]
            shell = subprocess.Popen(
                command, cwd=self.home, env={**self.environment, **self.ports}, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
            )
        shell.kill = lambda: os.killpg(shell.pid, signal.SIGKILL)  # with its children
        e2e.kill_at_exit(shell)

        def output():
            self.test.assertIsNone(shell.poll(), f"{block}\n{log.read_text()}")
            return log.read_text()

        def stop():
            if shell.poll() is None:
                shell.kill()
                shell.wait()

        self.test.addCleanup(stop)
        return output, stop

    def serve(self, block):
        """Starts a block that runs a node, and waits until the node is ready. Returns a function that stops it."""
        output, stop = self.start(block)
        try:
            e2e.wait_until(lambda: output() and self.is_ready(), f"the node at {self.address} is ready")
        except e2e.TimedOut:
            self.test.fail(f"the node doesn't get ready: {block}\n{output()}")
        return stop

    def is_ready(self):
        self.node.assert_alive()
        port = self.hosts.port(f"{self.address}:8888") if self.node.running() else self.node.api_port
        try:
            with e2e.Client("127.0.0.1", port) as client:
                return client.request("GET", "/readyz").status == 200
        except e2e.Unavailable:
            return False

    def systemctl(self, verb, unit):
        self.test.assertIn((verb, unit), [(known, "coracle") for known in ("start", "stop", "restart")])
        if verb != "start":
            self.test.assertEqual(self.node.stop(), 0, self.node.tail())
        if verb != "stop":
            self.node.start()
        if verb == "restart":
            self.hosts.wait_until_ready()

    def add_setting(self, line):
        """Adds a line to the node's settings, after the opening brace, unless they have it."""
        path = self.root / "etc/coracle/coracle.json"
        if self.hosts.localize(line).strip() not in path.read_text():
            path.write_text(path.read_text().replace("{", "{" + self.hosts.localize(line), 1))

    def change_setting(self, line):
        """Replaces the line of the node's settings that has the same name."""
        path = self.root / "etc/coracle/coracle.json"
        text, count = re.subn(rf"{line.partition(':')[0]}:.*\n", self.hosts.localize(line), path.read_text())
        self.test.assertEqual(count, 1, line)
        path.write_text(text)


class Hosts:
    def __init__(self, test):
        self.test, self.directory = test, test.directory()
        self.ports, self.hosts = {}, []

    def add(self, address, name=None):
        self.hosts.append(Host(self, address, name))
        return self.hosts[-1]

    def port(self, address):
        """Returns the port that stands for HOST:PORT."""
        if address not in self.ports:
            (self.ports[address],) = e2e.free_ports(1)
        return self.ports[address]

    def localize(self, text):
        text = re.sub(r"\b(10\.0\.0\.\d+|localhost):\d+", lambda address: f"127.0.0.1:{self.port(address[0])}", text)
        outside_clone = f"(?!{re.escape(str(e2e.REPOSITORY))}/)"  # it may be in /var, too
        return re.sub(rf"(?<![\w.]){outside_clone}/(etc|var|usr/local/bin)/", r"../\1/", text)

    def wait_until_ready(self):
        for host in self.hosts:
            if host.node.process is not None and not host.node.exit_expected:
                e2e.wait_until(host.is_ready, f"the node at {host.address} is ready")

    def three_machines(self, members=None, users=True):
        """Follows guides/three-machines, with another cluster.json if `members` is its text. Returns the computer and the machines."""
        blocks = [body for language, body in fenced_blocks((DOCS / "guides/three-machines.md").read_text()) if language == "sh"]

        def step(containing):
            (block,) = (block for block in blocks if containing in block)
            return block

        computer = self.add("10.0.0.100")
        machines = [self.add(f"10.0.0.{i}", f"node-{i}") for i in (1, 2, 3)]
        (computer.home / "coracle_0.deb").touch()
        computer.paste(step("cat >coracle.json"))
        if members is not None:
            (computer.home / "cluster.json").write_text(self.localize(members))
        computer.paste(step("coracle cert init"))
        for machine in machines:
            machine.paste(step("systemctl start coracle"))
        self.wait_until_ready()
        computer.paste(step("export CORACLE_CONTEXT"))
        if users:
            computer.paste(step("coracle auth enable"))
        return computer, machines
