"""Tests the join mode k8s. A directory has the files of the downward API, and names are published like those of a headless
service. Each pod has its own network and its own hosts file."""

import pathlib
import re
import shutil
import time
import unittest

import cluster as e2e

ID, SERVICE, NAMESPACE = "coracle", "coracle-peers", "databases"
HOSTS = "127.0.0.1 localhost\n::1 localhost\n"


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


class node_logs:
    def __init__(self, node):
        self.tails = node.tail


@unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
class K8sTest(e2e.TestCase):
    def test_pods_find_each_other(self):
        pods = Pods(self)
        pods.start()
        # Names are published when pods get their addresses, one after the other. Until all have one, no pod is ready, but all
        # must be alive.
        pods.publish(0)
        for node in pods.nodes:
            e2e.wait_until(lambda: node.data.joinpath("state").exists(), "it has started")
        time.sleep(1)
        for node in pods.nodes:
            e2e.wait_until(lambda: self.status(node, "/livez") == 200, "it is live")
            self.assertEqual(self.status(node, "/readyz"), 503)
        pods.publish(0, 1, 2)
        pods.wait_until_writable()
        for node in pods.nodes:
            e2e.wait_until(lambda: self.status(node, "/readyz") == 200, "it is ready")
        members = pods.nodes[0].cluster()["members"]
        self.assertEqual([member["node_id"] for member in members], [f"{ID}-{i}" for i in range(3)])
        self.assertEqual([member["rpc_address"] for member in members], [f"{ID}-{i}.{SERVICE}:6666" for i in range(3)])

        # Inside a pod, the command line reaches the pod's node by default.
        result = e2e.coracle("put", "from", "inside", prefix=pods.network.prefix(1))
        self.assertEqual((result.returncode, result.stdout), (0, "ok\n"), result)
        self.assertEqual(pods.nodes[2].request("GET", "/v1/data/from").json()["v"], "inside")

    def status(self, node, path):
        try:
            return node.request("GET", path).status
        except e2e.Unavailable:
            return 0

    def test_a_pod_comes_back_with_another_address(self):
        pods = Pods(self)
        pods.publish(0, 1, 2)
        pods.start()
        pods.wait_until_writable()
        pods.nodes[1].kill()
        pods.publish(0, 2)
        pods.wait_until_writable()
        pods.readdress(1)
        pods.publish(0, 1, 2)
        pods.nodes[1].start()
        pods.wait_until_writable()
        pods.nodes[0].kill()  # shows that the new member counts
        pods.wait_until_writable()

    def wait_for_members(self, pods, count):
        """Waits until all pods report that the first `count` of them are the members and vote. Returns their ids."""
        names = [f"{ID}-{i}" for i in range(count)]

        def settled(node):
            node.assert_alive()
            rows = (node.cluster() or {"members": []})["members"]
            all_vote = not any(row["learner"] or row.get("joining") or row.get("replaces") for row in rows)
            return {row["node_id"]: row["member_id"] for row in rows} if all_vote and len(rows) == count else None

        for node in pods.nodes[:count]:
            ids = e2e.wait_until(lambda: settled(node), f"{node.name} names {count} members")
            self.assertEqual(sorted(ids), names)
        return ids

    def test_the_stateful_set_is_scaled(self):
        pods = Pods(self, 3, most=5)
        pods.publish(0, 1, 2)
        pods.start()
        pods.wait_until_writable()
        # Scales up by one, as `kubectl scale` does, and then by another pod, whose manifest has the new size. No membership command is run.
        for i, size in ((3, 3), (4, 5)):
            pods.write_pod_info(i, size)
            pods.publish(*range(i + 1))
            pods.nodes[i].start()
            ids = self.wait_for_members(pods, i + 1)
            pods.wait_until_writable()
        # Each Kubernetes node is drained in turn. Its pod comes back with its volume and another address.
        for i in (4, 3, 2, 1, 0):
            self.assertEqual(pods.nodes[i].stop(), 0)
            pods.publish(*(other for other in range(5) if other != i))
            pods.readdress(i)
            pods.publish(*range(5))
            pods.nodes[i].start()
            pods.wait_until_writable()
            self.assertEqual(self.wait_for_members(pods, 5), ids)

        # To scale down, the last pod's member is removed first. Its container restarts until the pod is gone.
        last = pods.nodes[4]
        e2e.wait_until(lambda: self.remove(pods, last), "it is removed")
        last.exit_expected = True
        self.assertEqual(last.wait(), 0)
        last.start()
        last.exit_expected = True
        self.assertEqual(last.wait(), 2)
        self.wait_for_members(pods, 4)
        pods.publish(*range(4))
        pods.wait_until_writable()
        # After scaling up again with a new volume, the pod is a new member.
        last.wipe()
        pods.publish(*range(5))
        last.start()
        self.assertNotEqual(self.wait_for_members(pods, 5)[last.name], ids[last.name])

    def remove(self, pods, node):
        """Returns False if members have been connected for too short a time."""
        result = e2e.coracle("member", "remove", node.name, prefix=pods.network.prefix(0))
        self.assertTrue(result.returncode == 0 or "unhealthy_cluster" in result.stderr, result)
        return result.returncode == 0

    def test_a_changed_size_is_reported_and_not_obeyed(self):
        pods = Pods(self)
        pods.publish(0, 1, 2)
        pods.start()
        pods.wait_until_writable()
        for size in (5, 1):
            for i, node in enumerate(pods.nodes):
                if i >= size:
                    continue  # the StatefulSet wouldn't start this pod, and the node would reject a configuration that doesn't list it
                self.assertEqual(node.stop(), 0)
                pods.write_pod_info(i, size)
                before = len(node.log())
                node.start()
                pods.wait_until_writable()
                self.assertRegex(node.log()[before:], rf"WARN.*{ID}-{3 if size == 5 else 2}\b")
                self.assertEqual([m["node_id"] for m in node.cluster()["members"]], [f"{ID}-{n}" for n in range(3)])
            # The cluster still has three members: two are enough, and one isn't.
            pods.nodes[0].kill()
            pods.wait_until_writable()
            pods.nodes[1].kill()
            e2e.wait_until(lambda: pods.nodes[2].request("GET", "/v1/data/a").status in (503, 504), "it serves alone no longer")
            pods.nodes[0].start()
            pods.nodes[1].start()
            pods.wait_until_writable()

    def test_variables_of_the_original_image(self):
        pods = Pods(self)
        pods.publish(0, 1, 2)
        for node in pods.nodes:
            path = node.directory / "podinfo"
            node.environment = {"NODE_ID": node.name, "CLUSTER_CONFIG_PATH": str(path), "RUNNING_IN_K8S_ENV": "true"}
            node.command = lambda node=node: [*node.prefix, e2e.BINARY, f"--data-dir={node.data_dir}", "--election-timeout=700"]
        pods.start()
        pods.wait_until_writable()

    def test_bad_directories(self):
        work_dir = self.directory()
        bad = {
            "missing": (None, None),
            "no labels": (None, "ns"),
            "no namespace": ('raft-cluster/id="c"\nraft-cluster/size="3"\nraft-cluster/svcName="s"', None),
            "empty": ("", "ns"),
            "no size": ('raft-cluster/id="c"\nraft-cluster/svcName="s"', "ns"),
            "size 0": ('raft-cluster/id="c"\nraft-cluster/size="0"\nraft-cluster/svcName="s"', "ns"),
            "size three": ('raft-cluster/id="c"\nraft-cluster/size="three"\nraft-cluster/svcName="s"', "ns"),
            "size 99": ('raft-cluster/id="c"\nraft-cluster/size="99"\nraft-cluster/svcName="s"', "ns"),
            "bad id": ('raft-cluster/id="C_C"\nraft-cluster/size="3"\nraft-cluster/svcName="s"', "ns"),
            "bad service": ('raft-cluster/id="c"\nraft-cluster/size="3"\nraft-cluster/svcName="a b"', "ns"),
            "another pod": ('raft-cluster/id="other"\nraft-cluster/size="3"\nraft-cluster/svcName="s"', "ns"),
        }
        for name, (labels, namespace) in bad.items():
            directory = work_dir / re.sub(" ", "-", name)
            directory.mkdir()
            if labels is not None:
                (directory / "labels").write_text(labels)
            if namespace is not None:
                (directory / "k8s-ns").write_text(namespace)
            result = e2e.coracle("serve", "--id=c-1", "--join-mode=k8s", f"--cluster-config-path={directory}", "--check", cwd=work_dir)
            self.assertEqual(result.returncode, 2, (name, result))
            self.assertRegex(result.stderr, r"^coracle: (cluster_config_path|node_id): ", name)
        result = e2e.coracle("serve", "--id=c-1", "--join-mode=k8s", "--check", cwd=work_dir)
        self.assertEqual(result.returncode, 2, result)
        self.assertIn("cluster_config_path", result.stderr)


if __name__ == "__main__":
    e2e.main()
