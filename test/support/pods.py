"""Nodes that run like the pods of a StatefulSet, without Kubernetes."""

import pathlib
import re
import shutil
import subprocess
import time
import uuid

from support import cluster as e2e

ID, SERVICE, NAMESPACE = "coracle", "coracle-peers", "databases"
HOSTS = "127.0.0.1 localhost\n::1 localhost\n"
# The endpoints include pods that don't exist.
HOOK_ENVIRONMENT = {
    "CORACLE_ENDPOINTS": ",".join(f"{ID}-{i}.{SERVICE}:7777" for i in range(7)),
    "CORACLE_USER": "root",
    "CORACLE_PASSWORD": "root-password",
}


def consent_code(text):
    """Returns the last code with which this log or message asks for consent."""
    codes = re.findall(r"coracle/replace-lost-data: (volume-[0-9a-f]{12})\b", text)
    assert codes, text
    return codes[-1]


class Pods:
    """The pods of a StatefulSet, configured as in the manifest. `most` is the largest size that it may be scaled to."""

    def __init__(self, test, size=3, most=None):
        most = most or size
        self.network = test.network(most)
        self.addresses = [self.network.peer_address(i) for i in range(most)]
        self.directory = test.directory()
        self.size = size
        self.nodes = []
        self.hosts = []
        for i in range(most):
            hosts = pathlib.Path("/etc/netns") / self.network.names[i] / "hosts"
            hosts.parent.mkdir(parents=True)
            test.addCleanup(shutil.rmtree, hosts.parent)
            hosts.write_text(HOSTS)
            self.hosts.append(hosts)
            work_dir = self.directory / f"{ID}-{i}"
            node = e2e.Node(
                f"{ID}-{i}",
                work_dir,
                (self.network.client_address(i), 7777),
                (self.network.peer_address(i), 6666),
                prefix=self.network.prefix(i),
                flags=["--election-timeout=700", "--heartbeat=100", f"--cluster-config-path={work_dir}/podinfo", "--join-mode=k8s"],
            )
            node.environment = dict(e2e.TRUSTED_NETWORK)
            self.nodes.append(node)
            test.addCleanup(node.assert_clean)
            test.addCleanup(node.end)
            test.addCleanup(test._show_logs, node_logs(node))
            self.write_pod_info(i, size)

    def write_pod_info(self, i, size):
        """Writes the files like kubelet: a link is switched at once, so that readers see either all old files or all new ones."""
        work_dir = self.directory / f"{ID}-{i}" / "podinfo"
        version = work_dir / f"..{time.time_ns()}"
        version.mkdir(parents=True)
        labels = {
            "app": "coracle",
            "apps.kubernetes.io/pod-index": str(i),
            "raft-cluster/id": ID,
            "raft-cluster/size": str(size),
            "raft-cluster/svcName": SERVICE,
            "statefulset.kubernetes.io/pod-name": f"{ID}-{i}",
        }
        (version / "labels").write_text("\n".join(f'{key}="{value}"' for key, value in labels.items()))
        (version / "k8s-ns").write_text(NAMESPACE)
        link = work_dir / "..new"
        link.symlink_to(version.name)
        link.rename(work_dir / "..data")
        for name in ("labels", "k8s-ns"):
            if not (work_dir / name).exists():
                (work_dir / name).symlink_to(f"..data/{name}")

    def publish(self, *pods):
        """Publishes the addresses of these pods, ready or not."""
        rows = "".join(
            f"{self.addresses[i]} {ID}-{i}.{SERVICE}.{NAMESPACE}.svc.cluster.local {ID}-{i}.{SERVICE}\n" for i in pods
        )
        for hosts in self.hosts:
            hosts.write_text(HOSTS + rows)  # in place, because the file is mounted in the pods

    def readdress(self, i):
        """Moves the pod to another machine, with another address."""
        old, new = self.addresses[i], self.network.peer_address(int(self.addresses[i].rpartition(".")[2]) + 99)
        self.addresses[i] = new
        e2e.run_ip("-n", self.network.names[i], "addr", "del", f"{old}/24", "dev", "ethp")
        e2e.run_ip("-n", self.network.names[i], "addr", "add", f"{new}/24", "dev", "ethp")

    def start(self):
        for node in self.nodes[: self.size]:
            node.start()

    def wait_until_writable(self):
        for node in self.nodes:
            if node.running():
                e2e.wait_until(lambda: self.writes(node), f"a write through {node.name}")

    def writes(self, node):
        node.assert_alive()
        try:
            return node.request("POST", "/v1/data", {"k": "are-you-there", "v": "yes"}).status == 200
        except e2e.Unavailable:
            return False


class Release(Pods):
    """The pods of a Helm release: they have the files `size` and `pod-uid`, a cluster secret, and authentication."""

    def __init__(self, test, size, most):
        super().__init__(test, size, most)
        self.test = test
        self.secret = self.directory / "secret"
        self.secret.write_text("a cluster secret with enough characters")
        (self.directory / "password").write_text("root-password")
        self.written = []
        for node in self.nodes:
            node.user = "root:root-password"
            node.flags += [f"--cluster-secret-file={self.secret}", f"--root-password-file={self.directory}/password", "--bcrypt-cost=4"]
            if e2e.QUICK:  # don't wait until members have been connected for 5 s
                node.flags.append("--strict-reconfig-check=false")
            labels = node.directory / "podinfo/labels"
            labels.write_text(re.sub(r"raft-cluster/size=.*\n", "", labels.read_text()))
            (node.directory / "podinfo/pod-uid").write_text(str(uuid.uuid4()))
        self.set_size(size)

    def set_size(self, size, *pods):
        """Updates the ConfigMap's file in these pods, or in all."""
        self.size = size
        for i in pods or range(len(self.nodes)):
            new = self.nodes[i].directory / "podinfo/new"
            new.write_text(f"{size}\n")
            new.rename(new.with_name("size"))

    def record_had_data(self):
        """Does what `coracle k8s prepare` and the kubelet do once a pod is ready."""
        for node in self.nodes:
            (node.directory / "podinfo/had-data").write_text("true")

    def consent(self, code):
        """Sets the annotation coracle/replace-lost-data. It stays, as in forgotten values."""
        for node in self.nodes:
            (node.directory / "podinfo/consent").write_text(code)

    def wait_for_consent_code(self):
        """Waits until pod 0 asks for consent, and returns the code that it names."""
        self.wait_for_log(0, "this release has had data")
        self.assert_live_and_not_ready(0)
        return consent_code(self.nodes[0].log())

    def create(self, *pods):
        """Starts new pods on the existing volumes."""
        for i in pods:
            (self.nodes[i].directory / "podinfo/pod-uid").write_text(str(uuid.uuid4()))
            self.nodes[i].log_file.write_text("")
            self.nodes[i].start()

    def restart(self, i):
        """Restarts the container of a pod, which keeps its UID."""
        self.delete(i)
        self.nodes[i].log_file.write_text("")
        self.nodes[i].start()

    def delete(self, *pods, volumes=False):
        for i in pods:
            if self.nodes[i].running():
                self.nodes[i].kill()
            self.nodes[i].assert_clean()
            if volumes:
                shutil.rmtree(self.nodes[i].data_dir)

    def wait_for_log(self, i, text):
        e2e.wait_until(lambda: self.nodes[i].assert_alive() or text in self.nodes[i].log(), f"pod {i} logs {text!r}")

    def status(self, i, path):
        self.nodes[i].assert_alive()
        try:
            return self.nodes[i].request("GET", path).status
        except e2e.Unavailable:
            return 0

    def assert_live_and_not_ready(self, i):
        e2e.wait_until(lambda: self.status(i, "/livez") == 200, f"pod {i} is live")
        self.test.assertEqual(self.status(i, "/readyz"), 503)

    def run(self, *arguments):
        """Runs a client command as a hook does."""
        return e2e.coracle(*arguments, environment=HOOK_ENVIRONMENT, prefix=self.network.prefix(0))

    def succeeds(self, *arguments):
        """Retries a client command, since there may be an election at any time."""
        e2e.wait_until(lambda: self.run(*arguments).returncode == 0, f"{arguments} succeeds")

    def spawn(self, *arguments):
        """Starts a command in pod 0's network. Returns the process, and the file with its output."""
        output = self.test.directory() / "output"
        command = [*self.network.prefix(0), e2e.BINARY, *map(str, arguments)]
        with open(output, "w") as file:
            process = subprocess.Popen(command, stdout=file, stderr=file, env={**e2e.clean_environment(), **HOOK_ENVIRONMENT})
        self.test.addCleanup(process.wait)
        self.test.addCleanup(process.kill)
        return process, output

    def scale_hook(self, size):
        result = self.run("k8s", "scale", size, f"--previous={self.size}", "--settle=0")
        self.test.assertEqual(result.returncode, 0, result)

    def wait_for_failed_hook(self, text, *arguments):
        def fails():
            result = self.run("k8s", "scale", *arguments, "--wait=1")
            self.test.assertEqual(result.returncode, 4, result)
            return text in result.stderr

        e2e.wait_until(fails, f"the hook says {text!r}")

    def wait_for_advice(self, replicas):
        """Waits until pod 0 has no leader, and its doctor says what heals that."""
        e2e.wait_until(lambda: not (self.nodes[0].cluster() or {"leader_id": "unknown"})["leader_id"], "pod 0 has no leader")
        advice = f"kubectl -n {NAMESPACE} scale statefulset {ID} --replicas={replicas}\n"
        e2e.wait_until(lambda: advice in self.run("doctor").stdout, "the doctor's advice")

    def restore_command(self, i, *source):
        node = self.nodes[i]
        flags = [f"--id={node.name}", f"--data-dir={node.data_dir}", f"--cluster-secret-file={self.secret}"]
        return ["k8s", "restore", *source, f"--cluster-config-path={node.directory}/podinfo", *flags]

    def init_container(self, i, *source):
        """Returns the command's output."""
        result = e2e.coracle(*self.restore_command(i, *source), prefix=self.network.prefix(i))
        self.test.assertEqual(result.returncode, 0, result)
        return result.stdout

    def check(self, count):
        """Waits until the first `count` pods are ready and the only members. Each must have every key that earlier checks wrote.
        Returns the cluster's ID."""
        names = [f"{ID}-{i}" for i in range(count)]

        def settled(i):
            status = self.status(i, "/readyz") == 200 and self.nodes[i].cluster()
            if not status or any(row["learner"] or row.get("joining") for row in status["members"]):
                return None
            return sorted(row["node_id"] for row in status["members"]) == names and status["cluster_id"]

        cluster_ids = {e2e.wait_until(lambda: settled(i), f"pod {i} is ready, with {count} members") for i in range(count)}
        self.test.assertEqual(len(cluster_ids), 1)
        key = f"key-{len(self.written)}"
        self.succeeds("put", key, "value")
        self.written.append(key)
        for i in range(count):
            for key in self.written:
                e2e.wait_until(lambda: self.status(i, f"/v1/data/{key}") == 200, f"pod {i} has {key}")
        return cluster_ids.pop()


class node_logs:
    def __init__(self, node):
        self.tails = node.tail
