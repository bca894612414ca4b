"""Builds etcd and its tools, and runs one member."""

import functools
import pathlib
import shutil
import subprocess

from support import cluster as e2e

GO_MODULE = e2e.REPOSITORY / "test/compat/etcd"
# The names that the guides use.
PROGRAMS = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
    "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
    "bbolt": "go.etcd.io/bbolt/cmd/bbolt",
}


@functools.cache
def build_programs(release=None):
    """Returns a directory with PROGRAMS: those of a release such as "3.5.37", or by default those of go.mod."""
    directory, module = e2e.REPOSITORY / "build/etcd-programs" / (release or ""), GO_MODULE
    if release is not None:
        module = directory
        module.mkdir(parents=True, exist_ok=True)
        (module / "go.mod").write_text("module programs\n")
        wanted = [f"{package}@v{release}" for name, package in PROGRAMS.items() if name != "bbolt"]
        subprocess.run(["go", "get", *wanted], cwd=module, check=True, stderr=subprocess.DEVNULL)
    for name, package in PROGRAMS.items():
        subprocess.run(["go", "build", "-o", directory / name, package], cwd=GO_MODULE if name == "bbolt" else module, check=True)
    return directory


@functools.cache
def fetch_programs(release):
    """Returns a directory with etcd and etcdctl from conda-forge. It is for etcd 3.4, which isn't a Go module."""
    prefix = e2e.REPOSITORY / "build/etcd-programs" / release
    if not (prefix / "bin/etcd").exists():
        assert shutil.which("micromamba"), "install micromamba, which fetches etcd"
        e2e.run("micromamba", "create", "--quiet", "--yes", f"--prefix={prefix}", "--channel=conda-forge", f"etcd=={release}")
    return prefix / "bin"


class Etcd:
    """One member of a real etcd. The member rarely writes to its database, so its log contains data that the database
    lacks."""

    def __init__(self, programs, directory, ports=None):
        self.programs, self.directory = programs, pathlib.Path(directory)
        client, peer = ports or e2e.free_ports(2)
        self.api_host, self.api_port = "127.0.0.1", client
        self.endpoint = f"127.0.0.1:{client}"
        urls = {"client": f"http://{self.endpoint}", "peer": f"http://127.0.0.1:{peer}"}
        self.command = [programs / "etcd", f"--data-dir={directory}", "--backend-batch-interval=1h", "--backend-batch-limit=1000000"]
        self.command += [f"--listen-{kind}-urls={url}" for kind, url in urls.items()]
        self.command += [f"--advertise-client-urls={urls['client']}", "--log-level=panic"]
        self.command += [f"--initial-advertise-peer-urls={urls['peer']}", f"--initial-cluster=default={urls['peer']}"]
        self.process = None
        self.tls = None  # for clients: an ssl.SSLContext, or None

    def launch(self):
        self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL)

    def start(self):
        self.launch()
        e2e.wait_until(self.serves, "the etcd serves")
        return self

    def serves(self):
        assert self.process.poll() is None, "the etcd exited unexpectedly"
        try:
            with e2e.Client(self.api_host, self.api_port, tls=self.tls) as client:
                return client.request("GET", "/health").status == 200
        except e2e.Unavailable:
            return False

    def end(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
