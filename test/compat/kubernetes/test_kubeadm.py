#!/usr/bin/env python3
"""Runs kubeadm's own code, from the module k8s.io/kubernetes, with Coracle as the etcd of its static pods: init, join, upgrade
and reset. A second test follows the guide that replaces a real etcd, in manifests and with certificates from kubeadm's binary.

In kubeadm's manifests, each machine's etcd also listens on 127.0.0.1. So each machine is a network namespace, which requires
root."""

# needs: go python3-venv ca-certificates

import functools
import json
import pathlib
import re
import subprocess
import threading
import unittest

from real_cluster import fetch_programs
from releases import eventually
from support import cluster as e2e
from support import tour
from support.guide import Page

HERE = pathlib.Path(__file__).resolve().parent
PARTS = ("init", "join", "upgrade", "failed upgrade", "reset and join")


class Kubeadm(tour.TestCase):
    def test_machines(self):
        network = self.network(3)
        machines = [f"{name}={network.client_address(i)}" for i, name in enumerate(network.names)]
        told = {"CORACLE_BINARY": str(pathlib.Path(e2e.BINARY).resolve()), "CORACLE_MACHINES": " ".join(machines)}
        # Other flags than for the control plane would compile hundreds of packages once more.
        command = ["nice", "go", "test", "-count=1", "-v", "-timeout=0", "-vet=off", "-trimpath", "./kubeadm"]
        output = self.program(command, HERE, {**told, "CGO_ENABLED": "0"})
        self.assertEqual([line[3:] for line in output.splitlines() if line.startswith("ok ") and line[3:] in PARTS], list(PARTS))


class Machine:
    """A control plane machine: a network namespace, a directory that stands in for /, and a kubelet that runs only etcd."""

    def __init__(self, test, network, index, programs):
        self.name, self.address, self.prefix = f"cp-{index + 1}", network.client_address(index), network.prefix(index)
        self.root, self.programs = test.directory(), programs
        self.manifests = self.root / "etc/kubernetes/manifests"
        (self.root / "root").mkdir()
        (self.root / "etcd.log").touch()
        self.stopping = threading.Event()
        self.kubelet = threading.Thread(target=self.run_kubelet)

    def localize(self, text):
        return re.sub(r"(/etc/kubernetes|/var/lib/etcd)", rf"{self.root}\1", text)

    def initialize(self, machines):
        """Lets kubeadm write etcd's certificates and manifest. The first machine creates the CA."""
        members = ",".join(f"{machine.name}=https://{machine.address}:2380" for machine in machines)
        etcd = {"imageTag": "3.4.16-0", "extraArgs": [{"name": "initial-cluster", "value": members}]}
        documents = [
            {"kind": "InitConfiguration", "nodeRegistration": {"name": self.name}, "localAPIEndpoint": {"advertiseAddress": self.address}},
            {"kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.3", "etcd": {"local": etcd}},
        ]
        (self.root / "kubeadm.yaml").write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **one}) for one in documents))
        pki = "etc/kubernetes/pki/etcd"
        (self.root / pki).mkdir(parents=True)
        for file in (machines[0].root / pki).glob("ca.*"):
            (self.root / pki / file.name).write_bytes(file.read_bytes())
        for phase in "certs etcd-ca", "certs etcd-server", "certs etcd-peer", "etcd local":
            e2e.run(*self.prefix, self.programs / "kubeadm", "init", "phase", *phase.split(), f"--rootfs={self.root}", "--config=/kubeadm.yaml")
        (self.manifests / "kube-apiserver.yaml").touch()
        self.kubelet.start()

    def run_kubelet(self):
        """Runs the command of etcd.yaml, with the program of its image. The file `running` exists meanwhile."""
        running, manifest = self.root / "running", self.manifests / "etcd.yaml"
        while not self.stopping.wait(0.1):
            running.touch()
            try:
                text = manifest.read_text()
            except FileNotFoundError:
                running.unlink()
                continue
            program = [e2e.BINARY, "etcd"] if re.search(r"image: registry\.example\.org/etcd:", text) else [self.programs / "etcd"]
            with open(self.root / "etcd.log", "ab") as log:
                process = subprocess.Popen([*self.prefix, *program, *re.findall(r"- (--.*)", self.localize(text))], stdout=log, stderr=log)
            e2e.kill_at_exit(process)
            while manifest.exists() and process.poll() is None and not self.stopping.wait(0.1):
                pass
            process.terminate()
            process.wait()

    def stop(self):
        self.stopping.set()
        if self.kubelet.is_alive():
            self.kubelet.join()

    def paste(self, commands, machines):
        """Returns the output of the commands, which must succeed. Functions stand in for crictl and scp."""
        homes = " ".join(f"[{machine.address}]={machine.root}/root" for machine in machines)
        functions = f"""
            coracle() {{ {pathlib.Path(e2e.BINARY).resolve()} "$@"; }}
            crictl() {{ if [[ $* == ps*etcd* && -e {self.root}/running ]]; then echo container; fi; }}
            scp() {{ local -A homes=({homes}); local host=${{2#root@}}; cp "$1" "${{homes[${{host%:}}]}}"; }}
        """
        commands = self.localize(commands).replace("10.0.0.", self.address.rstrip("0123456789"))
        shell = [*self.prefix, "bash", "-euc", functions + commands]
        done = subprocess.run(shell, cwd=self.root / "root", env=e2e.clean_environment(), capture_output=True, text=True, timeout=e2e.WAIT_S)
        assert done.returncode == 0, f"{self.name}: {commands}\n{done.stdout}{done.stderr}\n{(self.root / 'etcd.log').read_text()[-3000:]}"
        return done.stdout


class GuideTest(e2e.TestCase):
    def test_replacing_etcd(self):
        page, network, programs = Page(self, "guides/kubeadm"), self.network(3), fetch_programs()
        machines = [Machine(self, network, i, programs) for i in range(3)]
        for machine in machines:
            self.addCleanup(machine.stop)
            machine.initialize(machines)
        variables, first = page.block("crictl pull"), machines[:1]

        def paste(commands, where=machines, tries_again=False):
            """Returns the last machine's output."""
            for machine in where:
                run = functools.partial(machine.paste, variables + commands, machines)
                output = eventually(run) if tries_again else run()
            return output

        def etcdctl(arguments, where=machines):
            return paste(f"{programs}/etcdctl {arguments}", where, tries_again=True)

        def server_version():
            return json.loads(etcdctl("endpoint status --write-out=json"))[0]["Status"]["version"]

        def move():
            paste(page.block("manifests/kube-apiserver.yaml"))
            paste(page.block("snapshot save"), first, tries_again=True)
            paste(page.block("snapshot restore"))
            paste(page.block("s|image"))
            eventually(lambda: self.assertRegex(paste(page.block("coracle status"), first), r"(?s)cp-3.*\n3\n$"))
            self.assertIn(f"etcd:{server_version()}-coracle.{e2e.run(e2e.BINARY, '--version').split()[1]}\n", variables)

        def start_api_servers_and_find(expected):
            paste(page.block("mv kube-apiserver.yaml"))
            for machine in machines:
                self.assertEqual(sorted(path.name for path in machine.manifests.iterdir()), ["etcd.yaml", "kube-apiserver.yaml"])
                self.assertEqual(json.loads(etcdctl("get /registry/ --prefix --write-out=json", [machine]))["kvs"], expected)

        for name in "pods/a", "pods/b", "secrets/c":
            etcdctl(f"put /registry/{name} value", first)
        written = json.loads(etcdctl("get /registry/ --prefix --write-out=json"))["kvs"]

        move()
        paste(page.block("if test -d"))
        start_api_servers_and_find(written)
        self.assertEqual(server_version(), "3.4.16")

        move()
        start_api_servers_and_find(written)
        etcdctl("put /registry/pods/d value")


if __name__ == "__main__":
    unittest.main(verbosity=2)
