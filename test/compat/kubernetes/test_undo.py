#!/usr/bin/env python3
"""Has accidents in the Kubernetes of real_cluster.py, and follows docs/guides/kubernetes-undo.md after each. The cluster has two managers, a kubelet, and the
storage driver and the operator of addons.py. Its store is first a real etcd, and then Coracle.

Each accident must leave the cluster as it was, so the next one happens in the same cluster. The commands are those of the page, except for the directories,
the namespace and the revision. etcd runs in no container, so a shell function stands for crictl."""

# suite: named
# needs: go helm containerd:containerd runc:runc containernetworking-plugins busybox-static umoci iptables
# needs: less openssl python3-venv python3-yaml ca-certificates

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import time

import addons
from real_cluster import KUBEADM_ETCD_URL, MACHINES, RealCluster, api, fetch_programs, items
from releases import eventually, is_ready, run
from support import archiver, real_etcd
from support import cluster as e2e
from support.guide import Page

CHART = pathlib.Path(__file__).resolve().parent / "testdata/shop"
# These only describe the present, so they differ after each undo.
TRANSIENT = {"componentstatuses", "endpoints", "endpointslices", "events", "ipaddresses", "leases", "pods"}
PODS = {"shop": ["db", "web", "web"], "blog": ["db", "web", "web"], "cert-manager": ["cert-manager"], "local-path-storage": ["local-path-provisioner"]}
OLD_POLICY = "coracle/old-reclaim-policy"
PROTECT_VOLUMES = f'"{OLD_POLICY}":"Delete"'  # only step 2 has this text
CRICTL = 'crictl() { [ "$1" = ps ] || "${@:3}"; }'


def setUpModule():
    """Go and conda need the network, which the clusters don't have."""
    global sources
    fetch_programs()
    real_etcd.build_programs()
    sources = addons.build()


def kubectl(command):
    """Runs as a member of system:masters, whom nothing can lock out."""
    return run("kubectl", *command.split())


def all_objects():
    """Returns each object, with its UID but without its status, by kind, namespace and name."""
    resources = [name for name in kubectl("api-resources --verbs=list --output=name").split() if name.partition(".")[0] not in TRANSIENT]
    objects = {}
    for one in json.loads(kubectl(f"get {','.join(resources)} --all-namespaces --output=json"))["items"]:
        metadata = one["metadata"]
        one.pop("status", None)
        del metadata["resourceVersion"]
        # The API server itself creates this namespace again.
        if "kube-node-lease" not in (metadata["name"], metadata.get("namespace")):
            objects[one["kind"], metadata.get("namespace", ""), metadata["name"]] = one
    return objects


def pods(namespace):
    return items(f"/api/v1/namespaces/{namespace}/pods")


def exists(path):
    return api("GET", path)[0] == 200


class UndoCase(e2e.TestCase):
    maxDiff = None

    # ---- The cluster ----

    def start_cluster(self, etcd, etcdctl):
        self.cluster = RealCluster(f"{tempfile.gettempdir()}/coracle-undo-{os.urandom(4).hex()}")
        self.addCleanup(self.cluster.down)
        self.cluster.up(etcd=etcd, like_kubeadm=True)
        self.cluster.enter()
        self.root = self.cluster.directory
        (self.root / "bin/etcdctl").unlink()
        (self.root / "bin/etcdctl").symlink_to(os.path.abspath(etcdctl))
        (self.root / "bin/coracle").symlink_to(os.path.abspath(e2e.BINARY))

        addons.install_driver(sources, self.root / "volumes")
        addons.install_operator(sources)
        run("helm", "install", "shop", CHART, "--namespace=shop", "--create-namespace")
        run("helm", "install", "blog", CHART, "--namespace=blog", "--create-namespace", "--set=storageClass=kept")
        self.start_archiver()
        self.wait_for_applications()
        self.wait_for_controllers()

    def start_archiver(self):
        pki = self.root / "cp-1/pki/etcd"
        self.tls = f"--cacert={pki}/ca.crt", f"--cert={pki}/healthcheck-client.crt", f"--key={pki}/healthcheck-client.key"
        (self.root / "archive.key").touch(0o600)
        (self.root / "archive.key").write_text(os.urandom(32).hex())
        self.archiver = archiver.Archiver(self, self.root / "archive", KUBEADM_ETCD_URL, f"--key-file={self.root}/archive.key", *self.tls)
        self.archiver.wait_for_base_backups(1)

    def create_claim(self, namespace, name):
        """Creates a claim that no pod uses, with some data and the policy Delete. Returns the name of its volume."""
        path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        spec = {"storageClassName": "local-path", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        status, claim = api("POST", path, {"metadata": {"name": name, "annotations": {"volume.kubernetes.io/selected-node": "node"}}, "spec": spec})
        self.assertEqual(status, 201, claim)
        self.wait_for_phase(f"{path}/{name}", "Bound")
        volume = f"pvc-{claim['metadata']['uid']}"
        (self.root / f"volumes/{volume}_{namespace}_{name}/id").write_text(name)
        return volume

    def create_config_maps(self, namespace, count):
        def create(number):
            return api("POST", f"/api/v1/namespaces/{namespace}/configmaps", {"metadata": {"name": f"setting-{number}"}, "data": {"number": str(number)}})[0]

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(create, range(count))), {201})

    # ---- Observations ----

    def data(self):
        """Returns what is on the disk, by the name of the volume."""
        return {file.parent.name.partition("_")[0]: file.read_text() for file in self.root.glob("volumes/*/id")}

    def key_count(self, prefix):
        return len(run(e2e.BINARY, "get", prefix, "--prefix", "--keys-only", f"--endpoints={KUBEADM_ETCD_URL}", *self.tls).split())

    def wait_for_phase(self, path, phase):
        eventually(lambda: self.assertEqual(api("GET", path)[1]["status"]["phase"], phase))

    def wait_until_gone(self, *paths):
        eventually(lambda: self.assertEqual(list(filter(exists, paths)), []))

    def wait_for_applications(self):
        def check():
            for namespace, apps in PODS.items():
                found = pods(namespace)
                self.assertCountEqual([pod["metadata"].get("labels", {}).get("app") for pod in found], apps, namespace)
                self.assertTrue(all(is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in found), found)
            for namespace in "shop", "blog":
                certificates = items(f"/apis/cert-manager.io/v1/namespaces/{namespace}/certificates")
                self.assertEqual(["status" in one and is_ready(one) for one in certificates], [True, True])
                slices = items(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices")
                self.assertCountEqual(
                    [endpoint["targetRef"]["uid"] for one in slices for endpoint in one["endpoints"] or []],
                    [pod["metadata"]["uid"] for pod in pods(namespace) if pod["metadata"]["labels"]["app"] == "web"],
                )

        eventually(check)

    def wait_for_controllers(self):
        """Waits until the operator, the garbage collector and the namespace controller have each done new work. By then they could have done harm, too."""
        issuer = {"kind": "Issuer", "spec": {"selfSigned": {}}}
        certificate = {"kind": "Certificate", "spec": {"commonName": "probe", "secretName": "probe", "issuerRef": {"name": "probe"}}}
        secret = "/api/v1/namespaces/probe/secrets/probe"
        kubectl("create namespace probe")
        addons.create(*({"apiVersion": "cert-manager.io/v1", "metadata": {"namespace": "probe", "name": "probe"}, **one} for one in (issuer, certificate)))
        kubectl(f"wait certificate probe --namespace=probe --for=condition=Ready --timeout={e2e.WAIT_S}s")
        self.assertTrue(exists(secret))
        kubectl("delete certificate probe --namespace=probe")
        self.wait_until_gone(secret)
        kubectl(f"delete namespace probe --timeout={e2e.WAIT_S}s")

    def remember_the_cluster(self):
        self.objects, self.old_data = all_objects(), self.data()
        self.pod_uids = {namespace: {pod["metadata"]["uid"] for pod in pods(namespace)} for namespace in ("shop", "blog")}
        self.time = archiver.next_second()
        self.revision = int(api("GET", "/api/v1/namespaces")[1]["metadata"]["resourceVersion"])

    def assert_cluster_is_as_before(self, same_pods):
        """`same_pods` names the namespaces in which no pod may have been replaced."""
        now = all_objects()
        changed = [key for key in {*now, *self.objects} if now.get(key) != self.objects.get(key)]
        self.assertEqual({key: now.get(key) for key in changed}, {key: self.objects.get(key) for key in changed})
        self.assertEqual(self.data(), self.old_data)
        for namespace in "shop", "blog":
            volume = now["PersistentVolumeClaim", namespace, "data-db-0"]["spec"]["volumeName"]
            self.assertEqual(kubectl(f"exec db-0 --namespace={namespace} -- cat /data/id"), self.old_data[volume])
        for namespace in same_pods:
            self.assertEqual({pod["metadata"]["uid"] for pod in pods(namespace)}, self.pod_uids[namespace])

    # ---- The user's shell ----

    def start_shell(self, block, machine="cp-1"):
        """Each block gets a new shell, with the variables and the directory that the last one has left."""
        for path, ours in ("/etc/kubernetes", machine), ("/var/lib/etcd", "etcd"), ("/var/lib/coracle-archive", "archive"), ("/etc/coracle", "."):
            block = block.replace(path, str(self.root / ours))
        state = self.root / "shell-state"
        script = f"{CRICTL}\n. {state}\ntrap '{{ export -p; echo cd $PWD; }} >{state}' EXIT\nset -ae\n{block}"
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(["bash", "-c", script], text=True, cwd=self.root, start_new_session=True, **pipes)

    def shell(self, block, machine="cp-1", code=0):
        with self.start_shell(block, machine) as process:
            output = process.communicate()[0]
        self.assertEqual(process.returncode, code, f"{block}{output}")
        self.command_count += 1
        return output

    def paste(self, containing, **more):
        return self.shell(self.page.block(containing), **more)

    # ---- The guide's steps ----

    def have_accidents(self, *accidents):
        for accident in accidents:
            print(f"\n{accident.__name__}", flush=True)
            (self.root / "shell-state").write_text("")
            shutil.rmtree(self.root / "undo", ignore_errors=True)
            self.command_count = 0
            accident()

    def stop_the_deletion(self):
        """Steps 1 to 4."""
        self.began = time.monotonic()
        self.paste('"holderIdentity":"undo"')
        self.paste(PROTECT_VOLUMES)
        self.paste("snapshot save")
        self.paste("kubectl delete pods")
        self.assertEqual(pods("cert-manager") + pods("local-path-storage"), [])

    def find_the_accident(self, first_change, source="coracle-archive"):
        """Steps 5 and 6. `first_change` matches the line that the guide tells the user to look for."""
        self.archiver.wait_until_safe()
        self.paste("CORACLE_ENDPOINTS")
        self.paste(source)
        self.shell(self.page.block("before=--rev").replace("90209", str(self.revision_of(first_change) - 1)))

    def revision_of(self, first_change):
        revisions = map(int, re.findall(rf"(?m)^ *(\d+) .* {first_change}", self.paste("coracle history")))
        return min(revision for revision in revisions if revision > self.revision)

    def choose(self, namespace=None, prefix="/registry/"):
        if namespace:
            self.shell(self.page.block("lost=--namespace").replace("shop", namespace))
        else:
            self.shell(self.page.block("--only-deleted").replace("/registry/", prefix))

    def undo_command(self):
        return self.page.block("coracle undo $lost $before $archive\n").strip() + " --yes"

    def undo(self, code=0):
        began = time.monotonic()
        output = self.shell(self.undo_command(), code=code)
        print(f"{output}the undo took {time.monotonic() - began:.1f} s", flush=True)
        return output

    def resume(self, code=0):
        self.paste('"holderIdentity":""')
        self.check_the_result(code)

    def check_the_result(self, code=0):
        """Steps 9 and 10. `code` is the exit code of the dry run."""
        self.wait_for_applications()
        print(f"all pods were ready {time.monotonic() - self.began:.0f} s after step 1", flush=True)
        self.wait_for_controllers()
        self.assertNotRegex(self.paste("--dry-run", code=code), r"(?m)^(recreate|overwrite) ")
        self.assertEqual({volume["spec"]["persistentVolumeReclaimPolicy"] for volume in items("/api/v1/persistentvolumes")}, {"Retain"})
        self.paste("read -r volume policy")
        print(f"{self.command_count} blocks were pasted", flush=True)

    # ---- The accidents ----

    def namespace_is_gone(self):
        """One volume has the policy Retain. The driver erases the other before anybody notices."""
        erased = self.create_claim("blog", "cache")
        self.remember_the_cluster()
        kubectl("delete namespace blog --wait=false")
        self.wait_until_gone("/api/v1/namespaces/blog", f"/api/v1/persistentvolumes/{erased}")

        self.stop_the_deletion()
        self.find_the_accident(r"change .*/namespaces/blog$")
        self.choose("blog")
        self.assertIn(f"{erased}, which has vanished", self.undo(code=1).partition("not everything is back")[2])
        self.resume(code=1)

        del self.objects["PersistentVolume", "", erased], self.old_data[erased]
        self.wait_for_phase("/api/v1/namespaces/blog/persistentvolumeclaims/cache", "Lost")
        self.assert_cluster_is_as_before(same_pods=["shop"])
        kubectl("delete pvc cache --namespace=blog")

    def namespace_is_terminating(self):
        """A neighbor deletes a claim on purpose meanwhile. It stays deleted, but the last step must not have its volume erased."""
        released = self.create_claim("blog", "old")
        self.remember_the_cluster()
        kubectl("delete namespace shop --wait=false")
        eventually(lambda: self.assertEqual([pod["metadata"]["name"] for pod in pods("shop")], ["db-0"]))

        self.stop_the_deletion()
        kubectl("delete pvc old --namespace=blog --wait=false")
        self.paste(PROTECT_VOLUMES)  # repeating a step must not lose what it saved the first time
        self.paste("snapshot save")
        self.assertEqual(len(list(self.root.glob("undo/snapshot-*.db"))), 2)
        self.find_the_accident(r"change .*/namespaces/shop$")
        self.shell(f"before=--to={self.time}")
        self.choose("shop")
        self.assertIn("cancels the deletion", self.undo())
        self.resume()

        del self.objects["PersistentVolumeClaim", "blog", "old"]
        volume = self.objects["PersistentVolume", "", released]
        volume["spec"]["persistentVolumeReclaimPolicy"], volume["metadata"]["annotations"][OLD_POLICY] = "Retain", "Delete"
        self.wait_for_phase(f"/api/v1/persistentvolumes/{released}", "Released")
        self.assert_cluster_is_as_before(same_pods=["blog"])

    def all_namespaces_are_gone(self):
        """The driver goes first, so the shop's volume is left with its data and the policy Delete."""
        self.remember_the_cluster()
        self.assertIn("may not be deleted", self.start_shell("kubectl delete namespaces --all --wait=false").communicate()[0])
        self.wait_until_gone(*(f"/api/v1/namespaces/{name}" for name in PODS))
        volume = self.objects["PersistentVolumeClaim", "shop", "data-db-0"]["spec"]["volumeName"]
        self.wait_for_phase(f"/api/v1/persistentvolumes/{volume}", "Released")

        self.stop_the_deletion()
        self.find_the_accident(r"change .*/registry/namespaces/")
        self.choose()
        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=[])

    def helm_release_is_uninstalled(self):
        """Nobody has heard of Coracle, so there is only the snapshot of step 3. An unusable one is left from an earlier accident."""
        (self.root / "undo").mkdir()
        (self.root / "undo/snapshot-2001-01-01-000000.db").touch()
        self.remember_the_cluster()
        run("helm", "uninstall", "shop", "--namespace=shop")
        claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0"
        eventually(lambda: self.assertIn("deletionTimestamp", api("GET", claim)[1]["metadata"]))

        self.stop_the_deletion()
        self.find_the_accident(r"change .*/sh\.helm\.release", source="${snapshot:?}")
        self.choose()
        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["blog"])
        self.assertEqual(json.loads(run("helm", "status", "shop", "--namespace=shop", "--output=json"))["info"]["status"], "deployed")

    def claim_goes_while_the_driver_runs(self):
        """The controllers work for some seconds after step 1. If a claim goes then, only step 2 saves its volume.
        The test takes it first, to avoid a race."""
        self.remember_the_cluster()
        volume = self.objects["PersistentVolumeClaim", "shop", "data-db-0"]["spec"]["volumeName"]
        kubectl("delete statefulset db --namespace=shop")
        self.paste(PROTECT_VOLUMES)
        self.wait_for_phase(f"/api/v1/persistentvolumes/{volume}", "Released")

        self.stop_the_deletion()
        self.find_the_accident(r"delete .*/statefulsets/shop/db$")
        self.choose("shop")
        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["blog"])

    def definition_is_deleted(self):
        """The Certificates go with it, and then the Secrets that they own, with the keys of the CAs."""
        self.remember_the_cluster()
        kubectl("delete customresourcedefinition certificates.cert-manager.io")
        self.wait_until_gone(*(f"/api/v1/namespaces/{namespace}/secrets/{name}" for namespace in ("shop", "blog") for name in ("ca", "web")))

        self.stop_the_deletion()
        self.find_the_accident(r"change .*/customresourcedefinitions/")
        self.choose()
        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["shop", "blog"])

    def administrator_is_locked_out(self):
        """Step 2 is impossible, so the undo protects the volumes. One has the policy Recycle, which the last step must set again."""
        recycled = self.create_claim("default", "recycled")
        kubectl(f'patch pv {recycled} --patch={{"spec":{{"persistentVolumeReclaimPolicy":"Recycle"}}}}')
        self.remember_the_cluster()
        kubectl("delete --raw=/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")

        self.began = time.monotonic()
        self.assertIn("Forbidden", self.paste('"holderIdentity":"undo"', code=1))
        for machine in MACHINES:
            self.paste("mv /etc/kubernetes/manifests/", machine=machine)
        self.paste("snapshot save")
        self.find_the_accident(r"delete .*/clusterrolebindings/")
        self.choose(prefix="/registry/clusterrolebindings/")
        self.assertIn("Protected 2 volumes", self.undo())
        self.paste("kubectl delete pods")
        self.paste('"holderIdentity":""')
        for machine in MACHINES:
            self.paste("mv /etc/kubernetes/kube-controller-manager.yaml", machine=machine)
        self.check_the_result()
        self.assert_cluster_is_as_before(same_pods=["shop", "blog"])

    def claim_was_created_again(self):
        """The StatefulSet has started its database on a new, empty volume. The old volume has the policy Retain."""
        self.remember_the_cluster()
        old = self.objects["PersistentVolumeClaim", "blog", "data-db-0"]["spec"]["volumeName"]
        kubectl("delete pvc data-db-0 --namespace=blog --wait=false")
        kubectl("delete pod db-0 --namespace=blog --now")
        eventually(lambda: self.assertEqual(len(self.data()), len(self.old_data) + 1))
        (new,) = set(self.data()) - set(self.old_data)

        self.stop_the_deletion()
        self.find_the_accident(r"change .*/persistentvolumeclaims/blog/")
        self.choose("blog")
        self.assertIn("another UID", self.undo(code=1))
        kubectl("delete pod db-0 --namespace=blog --now")
        kubectl("delete pvc data-db-0 --namespace=blog --wait=false")
        kubectl('patch pvc data-db-0 --namespace=blog --patch={"metadata":{"finalizers":null}}')
        self.undo()
        self.resume()

        kubectl(f'patch pv {new} --patch={{"spec":{{"persistentVolumeReclaimPolicy":"Delete"}}}}')
        self.wait_until_gone(f"/api/v1/persistentvolumes/{new}")
        self.wait_for_phase(f"/api/v1/persistentvolumes/{old}", "Bound")
        self.assert_cluster_is_as_before(same_pods=["shop"])

    def owner_was_replaced(self):
        """The claim is terminating, and belongs to the old StatefulSet. Kubernetes would delete it again as long as the new one has that name."""
        self.remember_the_cluster()
        old = self.objects["StatefulSet", "shop", "db"]
        new = {**old, "metadata": {name: value for name, value in old["metadata"].items() if name != "uid"}}
        kubectl("delete statefulset db --namespace=shop")
        claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0"
        eventually(lambda: self.assertIn("deletionTimestamp", api("GET", claim)[1]["metadata"]))

        self.stop_the_deletion()
        self.assertEqual(api("POST", "/apis/apps/v1/namespaces/shop/statefulsets", new)[0], 201)
        self.find_the_accident(r"delete .*/statefulsets/shop/db$")
        self.choose("shop")
        self.assertRegex(self.undo(code=1), r"wouldn't last:\n.*/data-db-0 .*/statefulsets/shop/db was created again")
        self.assertIn("deletionTimestamp", api("GET", claim)[1]["metadata"])
        kubectl("delete statefulset db --namespace=shop")
        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["blog"])

    def user_skips_the_first_steps(self):
        """The user begins with the undo, with a revision that is too late, and then only pastes what it prints. The driver runs all along."""
        self.remember_the_cluster()
        volume = self.objects["PersistentVolumeClaim", "shop", "data-db-0"]["spec"]["volumeName"]
        kubectl("delete statefulset db --namespace=shop")

        self.began = time.monotonic()
        self.shell("pki=/etc/kubernetes/pki/etcd")
        self.paste("CORACLE_ENDPOINTS")
        late = self.revision_of(r"delete .*/statefulsets/shop/db$")
        self.shell(f"before=--rev={late}")
        self.choose("shop")
        pause = re.search(r"(?m)^  (kubectl .*)", self.undo(code=1))[1]
        self.wait_for_phase(f"/api/v1/persistentvolumes/{volume}", "Released")
        self.shell(pause)

        # The earlier accidents have deleted the same StatefulSet, and must not mislead the advice.
        self.assertIn(f"Go back to --rev={late - 1} ", self.undo(code=1))
        self.shell(f"before=--rev={late - 1}")
        self.shell(self.undo().rpartition("Resume the controllers with: ")[2].splitlines()[0])
        self.check_the_result()
        self.assert_cluster_is_as_before(same_pods=["blog"])

    def secret_is_overwritten(self):
        self.remember_the_cluster()
        kubectl('patch secret password --namespace=shop --patch={"stringData":{"password":"wrong"}}')

        self.paste("snapshot save")
        self.find_the_accident(r"change .*/secrets/shop/password$")
        self.shell(self.page.block("--exact").strip() + " --yes")
        self.assert_cluster_is_as_before(same_pods=["shop", "blog"])

    def delete_config_maps(self, count):
        """Follows the guide up to the undo itself."""
        self.create_config_maps("shop", count)
        self.remember_the_cluster()
        kubectl("delete --raw=/api/v1/namespaces/shop/configmaps?fieldSelector=metadata.name!=kube-root-ca.crt")

        self.stop_the_deletion()
        self.find_the_accident(r"delete .*/configmaps/shop/")
        self.choose("shop")

    def many_objects_are_deleted(self):
        self.delete_config_maps(5000)
        self.undo()
        # A watch resumes after a revision, so a controller could miss an object that shared its revision with another.
        versions = [one["metadata"]["resourceVersion"] for one in items("/api/v1/namespaces/shop/configmaps")]
        self.assertEqual(len(set(versions)), 5000 + 1)  # with kube-root-ca.crt
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["shop", "blog"])

    def undo_is_interrupted(self):
        """First the user extends the pause in the middle of it, and then it is killed."""
        count, prefix = 2000, "/registry/configmaps/shop/"
        self.delete_config_maps(count)

        def start_and_suspend():
            before = self.key_count(prefix)
            undo = self.enterContext(self.start_shell(f"exec {self.undo_command()}"))
            e2e.wait_until(lambda: self.key_count(prefix) > before, "the first objects are back", interval=0.01)
            undo.send_signal(signal.SIGSTOP)
            self.addCleanup(undo.kill)
            return undo

        undo = start_and_suspend()
        self.paste('"holderIdentity":"undo"')
        undo.send_signal(signal.SIGCONT)
        print(undo.communicate()[0], flush=True)
        self.assertEqual(undo.returncode, 1)

        start_and_suspend().kill()
        self.assertLess(self.key_count(prefix), count)

        self.undo()
        self.resume()
        self.assert_cluster_is_as_before(same_pods=["shop", "blog"])


class OnEtcd(UndoCase):
    def test_the_guide_undoes_each_accident(self):
        self.page = Page(self, "guides/kubernetes-undo")
        programs = real_etcd.build_programs()
        self.start_cluster(programs / "etcd", programs / "etcdctl")
        self.have_accidents(
            self.namespace_is_terminating,
            self.definition_is_deleted,
            self.administrator_is_locked_out,
            self.all_namespaces_are_gone,
            self.namespace_is_gone,
            self.secret_is_overwritten,
            self.helm_release_is_uninstalled,
            self.many_objects_are_deleted,
        )


class OnCoracle(UndoCase):
    def test_the_guide_undoes_accidents(self):
        self.page = Page(None, "guides/kubernetes-undo")
        self.start_cluster(e2e.BINARY, e2e.BINARY)
        self.have_accidents(
            self.claim_goes_while_the_driver_runs,
            self.claim_was_created_again,
            self.owner_was_replaced,
            self.user_skips_the_first_steps,
            self.undo_is_interrupted,
        )


if __name__ == "__main__":
    e2e.main()
