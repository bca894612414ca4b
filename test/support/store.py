"""A cluster for an application, with TLS and the user of the application's guide. Each member has its own network namespace, so a process
can have only one such cluster at a time."""

import contextlib
import http.client
import json
import os
import re
import ssl
import subprocess

import yaml

from support import cluster as e2e


def why_not():
    """Returns the reason why there can be no Store here, or None."""
    return None if e2e.namespaces_work() and e2e.mounts_work() else "no namespaces here"


class EtcdNode(e2e.Node):
    """Its `binary` is a command that takes etcd's flags."""

    def identity(self):
        """Returns the flags that a restore needs, too."""
        return [f"--name={self.name}", f"--data-dir={self.data_dir}", f"--initial-advertise-peer-urls={peer_url(self)}", *self.flags]

    def command(self):
        url = f"https://{self.endpoint()}"
        listeners = [f"--listen-peer-urls={peer_url(self)}", f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        certificate = self.directory.parent / "certs" / self.name
        return [*self.prefix, *self.binary, *self.identity(), *listeners, f"--cert-file={certificate}.crt", f"--key-file={certificate}.key"]


def peer_url(node):
    return f"http://{node.rpc_host}:{node.rpc_port}"


class Store(e2e.Cluster):
    """Three members of Coracle, or of the command `etcd`. `disks` is a faults.SlowDisks. `page` is the guide."""

    def __init__(self, page, etcd=None, witness=False, disks=None):
        super().__init__(3, {"bcrypt-cost": 4}, e2e.Network())
        self.page, self.disks, self.certs = page, disks, self.directory / "certs"
        if etcd:
            flags = ["--initial-cluster=" + ",".join(f"{node.name}={peer_url(node)}" for node in self.nodes)]
            self.nodes = [
                EtcdNode(node.name, node.directory, (node.api_host, node.api_port), (node.rpc_host, node.rpc_port), flags, node.prefix, etcd)
                for node in self.nodes
            ]
        else:  # etcd's JSON gateway would reject the clients' certificates, since they have a name
            for node in self.nodes:
                node.flags += [f"--cert-file={self.certs / node.name}.crt", f"--key-file={self.certs / node.name}.key"]
                node.flags += [f"--trusted-ca-file={self.certs}/ca.crt", "--client-cert-auth"]

        self.servers = self.nodes[:2] if witness else self.nodes
        if witness:
            members = json.loads(self.config_file.read_text())
            members[2]["witness"] = True
            self.config_file.write_text(json.dumps(members))
        if disks:
            for node, directory in zip(self.nodes, disks.directories):
                if etcd:
                    node.data_dir = directory / "data"
                else:  # once confined, Coracle can't follow a path into another namespace
                    node.prefix += ["env", f"--chdir={directory}"]
                    node.data_dir = "data"

    def start(self):
        (self.directory / "coracle").symlink_to(e2e.BINARY)
        self.paste(f"coracle cert init --cluster-config-path={self.config_file}")
        for node in self.nodes:
            node.tls = ssl.create_default_context(cafile=self.certs / "ca.crt")
            node.tls.load_cert_chain(self.certs / "root.crt", self.certs / "root.key")
        super().start()
        self.wait_until_healthy()

        self.paste(self.page.block("coracle user add"))
        self.paste("echo secret >root.password\ncoracle user add root --new-user-password-file=root.password\ncoracle auth enable")
        return self

    def close(self):
        super().close()
        self.network.close()

    def paste(self, commands):
        """Runs shell commands as the administrator."""
        commands = re.sub(r"(?m)^coracle (role|user|auth) .*", rf"\g<0> --timeout={e2e.WAIT_S * 1000}", commands)  # for a busy machine
        environment = e2e.clean_environment() | {
            "PATH": f"{self.directory}:{os.environ['PATH']}",
            "CORACLE_ENDPOINTS": ",".join(f"https://{node.endpoint()}" for node in self.servers),
            "CORACLE_CACERT": "certs/ca.crt",
            "CORACLE_CERT": "certs/root.crt",
            "CORACLE_KEY": "certs/root.key",
        }
        done = subprocess.run(["bash", "-ec", commands], cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, done

    def settings(self, application, certs):
        """Returns the guide's settings, with our addresses and password. `certs` is where the application finds its certificates."""
        text = self.page.block("PASSWORD", "yaml").replace(f"/etc/{application}", str(certs))
        text = re.sub(r"10\.0\.0\.(\d)", lambda address: self.nodes[int(address[1]) - 1].api_host, text)
        return yaml.safe_load(text.replace("PASSWORD", (self.directory / f"{application}.password").read_text().strip()))

    def wait_until_healthy(self):
        def all_healthy():
            self.assert_alive()
            with contextlib.suppress(e2e.Unavailable):
                return all(node.request("GET", "/health").status == 200 for node in self.running())

        e2e.wait_until(all_healthy, "healthy members", interval=0.2)

    def leader(self):
        for node in self.running():
            connection = http.client.HTTPSConnection(node.endpoint(), timeout=e2e.WAIT_S, context=node.tls)  # etcd responds in chunks
            with contextlib.closing(connection):
                connection.request("GET", "/metrics")
                if b"\netcd_server_is_leader 1\n" in connection.getresponse().read():
                    return node
        return None

    def cut_off(self, node):
        """Clients still reach the node."""
        self.network.unplug(self.nodes.index(node))

    def heal(self):
        self.network.heal()
        if self.disks:
            self.disks.delay_flushes(0)
        for node in self.nodes:
            if not node.running():
                node.start()
        self.wait_until_healthy()

    def replace_etcd(self):
        """Takes the steps of 'Replace etcd in place' in docs/guides/from-etcd.md."""
        for node in self.nodes:
            node.kill()
        entries = [json.loads(e2e.run(e2e.BINARY, "debug", "log", node.data_dir, "--json")) for node in self.nodes]
        _, newest = max(zip(entries, self.nodes), key=lambda pair: (pair[0]["term"], pair[0]["index"]))
        e2e.run(e2e.BINARY, "backup", self.directory / "last.db", f"--data-dir={newest.data_dir}")
        for node in self.nodes:
            node.data_dir.rename(node.directory / "etcd.old")
            e2e.run(e2e.BINARY, "etcdutl", "snapshot", "restore", self.directory / "last.db", "--bump-revision=0", *node.identity())
            node.binary = [e2e.BINARY, "etcd"]
        self.heal()
