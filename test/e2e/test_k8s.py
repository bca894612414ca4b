"""Tests the join mode k8s. A directory has the files of the downward API, and names are published like those of a headless
service. Each pod has its own network and its own hosts file."""

# suite: nightly

import os
import re
import shutil
import signal
import time
import unittest

from support import cluster as e2e
from support.archiver import Archiver, next_second
from support.members import stop_once_it_says
from support.foreign_files import ForeignFiles
from support.pods import HOOK_ENVIRONMENT, ID, NAMESPACE, SERVICE, Pods, Release, consent_code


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

        # To scale down, the last pod's member is removed first. It stays up until the pod is gone.
        last = pods.nodes[4]
        e2e.wait_until(lambda: self.remove(pods, last), "it is removed")
        stop_once_it_says(last, "removed")
        last.start()
        stop_once_it_says(last, "removed")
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
            node.environment |= {"NODE_ID": node.name, "CLUSTER_CONFIG_PATH": str(path), "RUNNING_IN_K8S_ENV": "true"}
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


@unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
class ReleaseTest(e2e.TestCase):
    """The rules of src/node/pod.h. The long version has seven pods, DNS records that lag by 30 s, and more sources to restore."""

    MOST = 3 if e2e.QUICK else 7
    DNS_LAG_S = 0 if e2e.QUICK else 30

    def test_a_release_that_began_with_one_pod_never_bootstraps_again(self):
        release = Release(self, 1, most=3)
        release.create(0)
        release.wait_for_log(0, "own DNS name")
        release.assert_live_and_not_ready(0)
        release.publish(0)
        cluster_id = release.check(1)

        # `kubectl scale` alone adds no member. The pods join once the ConfigMap has the new size.
        release.publish(0, 1, 2)
        release.create(1, 2)
        release.wait_for_log(1, "size doesn't include this pod")
        release.assert_live_and_not_ready(1)
        release.set_size(3)
        release.check(3)

        # All pods are deleted at once, and pod 0 loses its volume. The others come back with new addresses, which DNS lacks.
        release.delete(0, volumes=True)
        release.delete(1, 2)
        release.publish(0)
        release.readdress(1)
        release.readdress(2)
        release.create(0, 1, 2)
        release.wait_for_log(0, "no DNS record yet")
        time.sleep(self.DNS_LAG_S)
        release.assert_live_and_not_ready(0)
        release.publish(0, 1, 2)
        self.assertEqual(release.check(3), cluster_id)

    def started_release(self, size):
        """Returns a release that has had data."""
        release = Release(self, size, most=size)
        release.publish(*range(size))
        release.create(*range(size))
        release.check(size)
        release.record_had_data()
        return release

    def test_a_release_that_lost_all_volumes_starts_empty_only_with_consent(self):
        release, codes = self.started_release(2), []

        # At the second loss, the first consent is still there. At the third, only the members' directories are gone.
        for whole_volumes in True, True, False:
            release.delete(0, 1, volumes=whole_volumes)
            for node in () if whole_volumes else release.nodes:
                shutil.rmtree(node.data)
            release.create(0, 1)
            code = release.wait_for_consent_code()
            self.assertNotIn(code, codes)
            codes.append(code)

            # An upgrade that consents replaces the pod, so the code must belong to the volume.
            release.delete(0)
            release.create(0)
            self.assertEqual(release.wait_for_consent_code(), code)
            release.consent(code)
            release.written.clear()
            release.check(2)

    def test_a_volume_that_comes_back_needs_no_consent(self):
        release = self.started_release(1)
        cluster_id, first = release.check(1), release.nodes[0]
        release.delete(0)
        unmounted = first.data_dir.rename(release.directory / "unmounted")
        release.create(0)
        release.wait_for_consent_code()

        release.delete(0, volumes=True)
        unmounted.rename(first.data_dir)
        release.create(0)
        self.assertEqual(release.check(1), cluster_id)

    def test_a_forgotten_restore_is_repeated_only_with_consent(self):
        release, codes = self.started_release(1), []
        backup = release.directory / "backup"
        release.succeeds("backup", backup)

        for _ in range(2):
            release.delete(0, volumes=True)
            refused = e2e.coracle(*release.restore_command(0, backup), prefix=release.network.prefix(0))
            self.assertEqual(refused.returncode, 1, refused)
            self.assertIn("nothing was restored: this release has had data", refused.stderr)
            self.assertNotIn(consent_code(refused.stderr), codes)
            codes.append(consent_code(refused.stderr))

            # Without `restore`, the node asks for the same code. A restore that fails doesn't use the consent up.
            release.create(0)
            self.assertEqual(release.wait_for_consent_code(), codes[-1])
            release.delete(0)
            release.consent(codes[-1])
            failed = e2e.coracle(*release.restore_command(0, "misspelled"), prefix=release.network.prefix(0))
            self.assertRegex(failed.stderr, r"(?s)\A(?!.*has had data).*misspelled")
            self.assertRegex(release.init_container(0, backup), "^restored")
            release.create(0)
            del release.written[1:]
            release.check(1)

    def test_the_size_changes_in_both_directions(self):
        most = self.MOST
        others, last = range(1, most), most - 1
        release = Release(self, most, most)
        release.publish(*range(most))
        release.create(*range(most))
        cluster_id = release.check(most)

        # After a plain `kubectl scale` down, the hook can do nothing, and the doctor says what helps.
        release.delete(*others)
        release.publish(0)
        release.wait_for_advice(most)
        release.scale_hook(most)
        release.wait_for_failed_hook("scale the StatefulSet back up", 1, f"--previous={most}")
        # Without a leader, pod 0 can't rule out members that it hasn't heard of.
        release.wait_for_failed_hook("no leader", most, f"--previous={most + 1}")
        release.publish(*range(most))
        release.create(*others)
        release.check(most)

        # The last pod is down during the scale-down, and so doesn't learn of its removal. The others stand by, also after a crash.
        release.delete(last)
        release.scale_hook(1)
        release.wait_for_log(1, "this pod was removed")
        release.restart(1)
        release.wait_for_log(1, "this pod was removed")
        release.assert_live_and_not_ready(1)
        release.check(1)
        self.assertEqual(release.nodes[1].stop(), 0)
        release.set_size(1)
        release.delete(*others)

        # A rollback brings the pods back on their old volumes. They keep their files until they find the cluster.
        release.set_size(most)
        release.delete(0)
        release.create(*others)
        release.wait_for_log(1, "no running member was found")
        self.assertFalse((release.nodes[1].data_dir / "removed").exists())
        release.create(0)
        self.assertEqual(release.check(most), cluster_id)
        for i in others:
            self.assertTrue((release.nodes[i].data_dir / "removed/state").exists())

        # An upgrade fails after its hook, so the removed pod is never deleted. It rejoins after the grace period.
        release.nodes[last].log_file.write_text("")
        release.scale_hook(last)
        release.wait_for_log(last, "this pod was removed")
        release.delete(last)
        os.utime(release.nodes[last].data / "state", (0, 0))
        release.restart(last)
        self.assertEqual(release.check(most), cluster_id)

    def test_foreign_files_on_a_volume_are_ignored_and_kept(self):
        release = Release(self, 2, most=2)
        first, second = release.nodes
        removed = second.data_dir / "removed"
        foreign = ForeignFiles(self, "file", [first.data / "snapshot/backup.snap", second.data / "log/notes.tmp", removed / "log/notes", removed / "x/state"])
        (removed / "log/metadata").touch()
        release.publish(0)
        release.create(0)
        release.wait_for_log(0, "no DNS record yet")  # as on any empty volume, it doesn't bootstrap while another pod may have data
        release.publish(0, 1)
        release.create(1)
        cluster_id = release.check(2)
        foreign.assert_untouched()

        release.scale_hook(1)
        release.wait_for_log(1, "this pod was removed")
        release.delete(1)
        release.create(1)
        self.assertEqual(release.check(2), cluster_id)
        kept = second.data_dir / "removed.kept-1"
        self.assertEqual({str(path.relative_to(kept)) for path in kept.rglob("*")}, {"log", "log/notes", "x", "x/state"})
        self.assertTrue((removed / "log/notes.tmp").exists())

    def test_a_pod_joins_during_a_scale_down(self):
        release = Release(self, 2, most=2)
        release.publish(0, 1)
        release.create(0, 1)
        cluster_id = release.check(2)

        # The removed pod is replaced by one that rejoins. The hook still watches, and removes it again.
        hook, _ = release.spawn("k8s", "scale", 1, "--previous=2", "--settle=3600", "--wait=3600")
        release.wait_for_log(1, "this pod was removed")
        hook.send_signal(signal.SIGSTOP)
        release.delete(1)
        release.create(1)
        release.check(2)
        hook.send_signal(signal.SIGCONT)
        release.wait_for_log(1, "this pod was removed")
        hook.kill()

        # The size shrinks and grows again before the pod is deleted. It rejoins without waiting for the grace period.
        release.set_size(1)
        release.restart(1)
        release.wait_for_log(1, "this pod was removed")
        release.set_size(2)
        release.check(2)

        # If a pod joins after the hook has ended, its deletion costs the quorum. Scaling up heals that, even with the small size.
        release.set_size(1)
        release.delete(1)
        release.wait_for_advice(2)
        release.create(1)
        release.check(2)
        release.scale_hook(1)
        self.assertEqual(release.check(1), cluster_id)

    def save_sources(self, release):
        """Returns the arguments that restore the release's current keys, for each kind of source."""
        backup, snapshot, archive = (release.directory / name for name in ("backup", "etcd.db", "archive"))
        release.succeeds("backup", backup)
        if e2e.QUICK:
            return [[backup]]
        release.succeeds("backup", snapshot, "--format=etcd")
        archiver = Archiver(self, archive, release.nodes[0].endpoint(), environment=HOOK_ENVIRONMENT).wait_for_base_backups(1)
        timestamp = next_second()
        next_second()
        release.succeeds("del", release.written[0])
        archiver.wait_until_safe().stop()
        return [[backup], [snapshot, "--keep-revisions"], [archive, f"--at={timestamp}"]]

    def test_a_release_is_restored_once(self):
        release = Release(self, 1, most=3)
        release.publish(0)
        release.create(0)
        cluster_ids = [release.check(1)]
        sources = self.save_sources(release)
        release.delete(0, volumes=True)

        # Pod 0 waits for the other pods, which never open the source. Then it blocks on a FIFO, and is killed.
        release.set_size(3)
        release.publish(0, 1, 2)
        fifo, marker = release.directory / "fifo", release.nodes[0].data / "snapshot/unfinished"
        os.mkfifo(fifo)
        init, output = release.spawn(*release.restore_command(0, fifo))
        e2e.wait_until(lambda: "may have data" in output.read_text(), "pod 0 waits")
        self.assertFalse(marker.exists())
        for i in (1, 2):
            release.init_container(i, "missing")
            release.create(i)
        e2e.wait_until(marker.exists, "the restore begins")
        init.kill()
        init.wait()

        # After that, no empty cluster starts.
        release.create(0)
        release.nodes[0].exit_expected = True
        self.assertEqual(release.nodes[0].wait(), 2)

        for source in sources:
            if len(cluster_ids) > 1:
                release.delete(0, 1, 2, volumes=True)
                release.create(1, 2)
            # The second attempt finds what a kill just before the end leaves behind.
            self.assertRegex(release.init_container(0, *source), "^restored")
            marker.touch()
            (release.nodes[0].data / "state").unlink()
            self.assertRegex(release.init_container(0, *source), "^restored")
            release.create(0)
            del release.written[1:]
            cluster_ids.append(release.check(3))
        self.assertEqual(len(set(cluster_ids)), len(cluster_ids))

        # Pod 0 doesn't restore again: not after a restart, not on an empty volume, and not on one with a partial restore.
        release.delete(0)
        self.assertRegex(release.init_container(0, fifo), "^nothing to restore")
        release.delete(0, volumes=True)
        self.assertRegex(release.init_container(0, fifo), "^nothing to restore")
        marker.parent.mkdir(exist_ok=True)
        marker.touch()
        self.assertRegex(release.init_container(0, fifo), "^nothing to restore")
        release.create(0)
        self.assertEqual(release.check(3), cluster_ids[-1])

        # A stale DNS record leads the hook from another StatefulSet's name to these pods.
        release.hosts[0].write_text(release.hosts[0].read_text() + f"{release.addresses[1]} other-1.{SERVICE}\n")
        release.wait_for_failed_hook("leads to another pod", 1, "--previous=3", f"--endpoints=other-1.{SERVICE}:7777")

    def test_commands_use_only_the_pods_of_their_stateful_set(self):
        release = Release(self, size=1, most=1)
        release.publish(0)
        release.create(0)
        e2e.wait_until(lambda: release.status(0, "/readyz") == 200, "pod 0 is ready")

        def put(stateful_set, *arguments):
            environment = {**HOOK_ENVIRONMENT, "CORACLE_STATEFULSET": stateful_set, "ETCDCTL_USER": "root:root-password\n"}
            environment["ETCDCTL_ENDPOINTS"] = environment["CORACLE_ENDPOINTS"] = f"{ID}-0.{SERVICE}:7777"
            return e2e.coracle(*arguments, environment=environment, prefix=release.network.prefix(0))

        for command in ("put", "a", "1", "--timeout=1000"), ("etcdctl", "--command-timeout=1s", "put", "a", "1"), ("quota", "set", "a", "--keys=1"):
            other = f"other/{ID}" if command[0] == "put" else f"{NAMESPACE}/cora"
            e2e.wait_until(lambda: "isn't a pod of CORACLE_STATEFULSET" in put(other, *command).stderr, "the command reaches the node in time")
        self.assertEqual(release.status(0, "/v1/data/a"), 404)

        own = f"{NAMESPACE}/{ID}"
        for result in put(own, "put", "a", "1"), put(own, "etcdctl", "put", "a", "1"), put("other/x", "put", "a", "1", f"--endpoints={ID}-0.{SERVICE}"):
            self.assertEqual(result.returncode, 0, result)

    def test_the_hook_without_any_member(self):
        missing = self.directory() / "missing"
        hook = ["k8s", "scale", "3", "--wait=1", f"--endpoints=unix://{missing}"]
        for previous, code in (("$(UNSET)", 0), ("5", 4)):
            result = e2e.coracle(*hook, f"--previous={previous}")
            self.assertEqual(result.returncode, code, result)

        # The hook's Secrets may not exist yet.
        for variable in ("CORACLE_PASSWORD_FILE", "CORACLE_CACERT", "CORACLE_CERT"):
            environment = {variable: str(missing), "CORACLE_ENDPOINTS": "https://127.0.0.1:1"}
            if variable == "CORACLE_PASSWORD_FILE":
                environment["CORACLE_USER"] = "root"
            for previous, code in (("", 0), ("3", 0), ("5", 2)):
                result = e2e.coracle("k8s", "scale", "3", f"--previous={previous}", environment=environment)
                self.assertEqual(result.returncode, code, result)
                self.assertIn(str(missing), result.stderr)


if __name__ == "__main__":
    e2e.main()
