#!/usr/bin/env python3
"""Runs kubeadm's own code, from the module k8s.io/kubernetes, with Coracle as the etcd of its static pods: init, join, upgrade
and reset. Other tests follow the guide that replaces a real etcd, in manifests and with certificates from kubeadm's binary, and under
a real API server.

In kubeadm's manifests, each machine's etcd also listens on 127.0.0.1. So each machine is a network namespace, which requires
root."""

# suite: named
# needs: go python3-venv ca-certificates curl openssl

import json
import os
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
from support.kubernetes_module import BUILD_FLAGS, GO
from support.real_etcd import build_programs

HERE = pathlib.Path(__file__).resolve().parent
PARTS = ("init", "join", "upgrade", "failed upgrade", "reset and join")


class Kubeadm(tour.TestCase):
    def test_machines(self):
        network = self.network(3)
        machines = [f"{name}={network.client_address(i)}" for i, name in enumerate(network.names)]
        told = {"CORACLE_BINARY": str(pathlib.Path(e2e.BINARY).resolve()), "CORACLE_MACHINES": " ".join(machines)}
        command = ["nice", *GO, "test", "-count=1", "-v", "-timeout=0", "-vet=off", *BUILD_FLAGS, "./kubeadm"]
        output = self.program(command, HERE, told)
        self.assertEqual([line[3:] for line in output.splitlines() if line.startswith("ok ") and line[3:] in PARTS], list(PARTS))


class Machine:
    """A control plane machine: a network namespace, a directory that stands in for /, and a kubelet that runs only etcd."""

    def __init__(self, test, network, index, programs, etcd):
        self.name, self.address, self.prefix = f"cp-{index + 1}", network.client_address(index), network.prefix(index)
        self.root, self.programs, self.etcd = test.directory(), programs, etcd
        self.manifests = self.root / "etc/kubernetes/manifests"
        (self.root / "root").mkdir()
        (self.root / "etcd.log").touch()
        self.stopping = threading.Event()
        self.kubelet = threading.Thread(target=self.run_kubelet)

    def localize(self, text):
        return re.sub(r"(/etc/kubernetes|/var/lib/etcd)", rf"{self.root}\1", text).replace("/usr/share/coracle", str(e2e.REPOSITORY / "deploy"))

    def initialize(self, machines):
        """Lets kubeadm write etcd's certificates and manifest. The first machine creates the CA."""
        members = ",".join(f"{machine.name}=https://{machine.address}:2380" for machine in machines)
        version = e2e.run(self.etcd, "--version").split()[2]  # kubeadm chooses etcd's flags by it
        etcd = {"imageTag": f"{version}-0", "extraArgs": [{"name": "initial-cluster", "value": members}]}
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
            program = [e2e.BINARY, "etcd"] if re.search(r"image: registry\.example\.org/etcd:", text) else [self.etcd]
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

    def paste(self, commands):
        """Returns the output of the commands, which must succeed. Scripts in the directory `bin` stand in for crictl and ssh."""
        environment = {**e2e.clean_environment(), "PATH": f"{self.root}/bin:{os.environ['PATH']}"}
        shell = [*self.prefix, "bash", "-euc", self.localize(commands)]
        done = subprocess.run(shell, cwd=self.root / "root", env=environment, capture_output=True, text=True, timeout=3 * e2e.WAIT_S)
        assert done.returncode == 0, f"{self.name}: {commands}\n{done.stdout}{done.stderr}\n{(self.root / 'etcd.log').read_text()[-3000:]}"
        return done.stdout

    def install_programs(self, machines):
        logins = "".join(
            f'root@{other.address}) cd {other.root}/root; PATH={other.root}/bin:$PATH exec sh -c "${{2//"{self.root}"/{other.root}}}" ;;\n'
            for other in machines
        )
        scripts = {
            "ssh": f"shift $(($# - 2))\ncase $1 in\n{logins}esac\nexit 255",
            "crictl": f"if [[ $* == ps*etcd* && -e {self.root}/running ]]; then echo container; fi",
        }
        (self.root / "bin").mkdir()
        for name, script in scripts.items():
            (self.root / "bin" / name).write_text(f"#!/bin/bash\n{script}\n")
            (self.root / "bin" / name).chmod(0o755)
        (self.root / "bin/coracle").symlink_to(pathlib.Path(e2e.BINARY).resolve())
        (self.root / "bin/etcdutl").symlink_to(self.etcd.with_name("etcdutl"))


class ApiServer:
    """A real API server on a machine, with a client that keeps creating config maps, and one watch of them that is never restarted."""

    PATH = "/api/v1/namespaces/default/configmaps"

    def __init__(self, test, machine):
        self.test, self.machine, self.home = test, machine, machine.root / "root"
        pki = machine.root / "etc/kubernetes/pki/etcd"
        e2e.run("openssl", "genrsa", "-out", self.home / "accounts.key", "2048")
        (self.home / "tokens.csv").write_text("token,admin,1,system:masters\n")
        flags = f"""--etcd-servers=https://127.0.0.1:2379 --etcd-cafile={pki}/ca.crt --etcd-certfile={pki}/server.crt --etcd-keyfile={pki}/server.key
            --cert-dir=certs --advertise-address={machine.address} --service-cluster-ip-range=10.89.0.0/24 --token-auth-file=tokens.csv
            --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key --service-account-issuer=https://test"""
        self.curl = "curl --silent --fail --insecure --noproxy '*' --oauth2-bearer token"
        self.url = f"https://127.0.0.1:6443{self.PATH}"
        self.processes = []
        self.start("api-server", f"exec {machine.programs}/kube-apiserver {' '.join(flags.split())}")
        eventually(lambda: machine.paste(f"{self.curl} https://127.0.0.1:6443/readyz"))

        self.start("watched", f"exec {self.curl} --no-buffer '{self.url}?watch=1&timeoutSeconds=3600'")
        create = f"""{self.curl} --max-time 5 --json '{{"metadata": {{"generateName": "written-"}}}}' '{self.url}?pretty=false'"""
        self.start("acknowledged", f"while sleep 0.1; do {create}; done")

    def start(self, output, command):
        with open(self.home / output, "wb") as file:
            process = subprocess.Popen([*self.machine.prefix, "bash", "-c", command], cwd=self.home, stdout=file, stderr=file)
        self.test.addCleanup(process.wait)
        self.test.addCleanup(process.kill)
        self.processes.append(process)

    def lines(self, name):
        return [json.loads(line) for line in (self.home / name).read_text().split("\n")[:-1]]

    def check(self):
        """Waits for more writes. Each acknowledged one must be stored and watched, with the version of its response."""

        def versions(objects):
            return {(one["metadata"]["name"], one["metadata"]["resourceVersion"]) for one in objects}

        count = len(self.lines("acknowledged"))
        e2e.wait_until(lambda: len(self.lines("acknowledged")) >= count + 10, "the API server accepts writes", 3 * e2e.WAIT_S, 0.2)
        acknowledged = versions(self.lines("acknowledged"))
        stored = versions(json.loads(eventually(lambda: self.machine.paste(f"{self.curl} {self.url}")))["items"])
        self.test.assertEqual(acknowledged - stored, set())
        eventually(lambda: self.test.assertEqual(stored - versions(event["object"] for event in self.lines("watched")), set()))
        self.test.assertEqual([process.poll() for process in self.processes], [None] * 3)
        return len(acknowledged)


class GuideTest(e2e.TestCase):
    def start_machines(self, page, etcd):
        self.page, network = page, self.network(3)
        self.machines = [Machine(self, network, i, fetch_programs(), etcd) for i in range(3)]
        for machine in self.machines:
            self.addCleanup(machine.stop)
            machine.install_programs(self.machines)
            machine.initialize(self.machines)
        self.variables = page.block("member list").partition("coracle etcdctl")[0]
        self.etcdctl("put /registry/first value")

    def paste(self, commands):
        """Pastes the commands on the first machine."""
        return self.machines[0].paste(self.variables + commands)

    def etcdctl(self, arguments):
        return eventually(lambda: self.paste(f"{fetch_programs()}/etcdctl {arguments}"))

    def runs_coracle(self):
        return [(machine.root / "var/lib/etcd/member/state").exists() for machine in self.machines]

    def move_to_coracle(self):
        prepare = self.page.block("crictl pull")
        for machine in self.machines:
            machine.paste(prepare)
        self.paste(self.page.block("member list"))
        self.paste(self.page.block("cat >to-coracle.env"))
        self.paste(self.page.block("move.sh to-coracle.env"))

        eventually(lambda: self.assertRegex(self.paste(self.page.block("coracle status")), r"(?s)cp-3.*\n[1-9]\d*\n$"))
        self.assertEqual(self.runs_coracle(), [True] * 3)
        version = json.loads(self.etcdctl("endpoint status --write-out=json"))[0]["Status"]["version"]
        self.assertIn(f"etcd:{version}-coracle.{e2e.run(e2e.BINARY, '--version').split()[1]}\n", prepare)
        for machine in self.machines:
            machine.paste(prepare)  # a second time, which must keep the original manifest

    def test_both_directions_under_an_api_server(self):
        self.start_machines(Page(self, "guides/kubeadm"), build_programs() / "etcd")
        api_server = ApiServer(self, self.machines[0])
        api_server.check()

        self.move_to_coracle()
        api_server.check()

        self.paste(self.page.block("member list"))
        self.paste(self.page.block("cat >to-etcd.env"))
        print(api_server.check(), "writes were acknowledged", flush=True)
        self.assertEqual(self.runs_coracle(), [False] * 3)

    def test_replacing_etcd_3_4(self):
        self.start_machines(Page(None, "guides/kubeadm"), fetch_programs() / "etcd")
        written = json.loads(self.etcdctl("get /registry/ --prefix --write-out=json"))["kvs"]
        self.move_to_coracle()
        self.assertEqual(json.loads(self.etcdctl("get /registry/ --prefix --write-out=json"))["kvs"], written)


if __name__ == "__main__":
    unittest.main(verbosity=2)
