#!/usr/bin/env python3
"""Takes releases of the Helm chart through their life on a real Kubernetes, while a client writes through the Service. After each step,
every member must have every acknowledged write, and no container may have crashed. README.md has the details."""

# suite: named
# needs: go helm containerd:containerd runc:runc containernetworking-plugins busybox-static umoci iptables openssl python3-venv ca-certificates

import concurrent.futures
import datetime
import hashlib
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from real_cluster import NODE_IP, TOOLS_IMAGE, RealCluster, api
from releases import CHART, CLIENT_PORT, PREFIX, ArgoCd, Namespace, Release, Terminal, Writer, anonymous_reads, attempt, eventually, is_ready, run
from support import baseline, s3_servers
from support import cluster as e2e
from support.guide import Page
from support.obstacles import survivor_and_gone

S3_PORT = 7070
APP = {"name": "app", "password": "the app's password", "permissions": [{"prefix": PREFIX, "access": "readwrite"}]}
GENERATED_APP = {"name": "app", "permissions": APP["permissions"]}  # the chart generates its password
APP_USER = f"{APP['name']}:{APP['password']}"
VOLUME_RESTORE_BLOCKS = "statefulset/coracle --replicas=0", "member/rolled-back", "statefulset/coracle --replicas=3"

cluster = None
images = {}  # the value `image`, by binary


def setUpModule():
    global cluster
    s3_servers.server_program()  # Go needs the network, which the cluster doesn't have
    cluster = RealCluster(os.environ.get("CORACLE_TEST_KUBERNETES", f"{tempfile.gettempdir()}/coracle-helm-{os.urandom(4).hex()}"))
    if "CORACLE_TEST_KUBERNETES" not in os.environ:
        unittest.addModuleCleanup(cluster.down)
        cluster.up()
    cluster.enter()
    print("kube-proxy runs" if cluster.has_kube_proxy() else "this kernel can't run kube-proxy: the client picks the Service's endpoints", flush=True)

    for binary in e2e.BINARY, e2e.BINARY_NEXT, baseline.binary():
        images[binary] = {"repository": "localhost/coracle", "tag": hashlib.sha256(Path(binary).read_bytes()).hexdigest()[:16]}
        archive = cluster.directory / f"image-{os.getpid()}.tar"
        e2e.run(e2e.REPOSITORY / "tools/image.sh", binary, archive)
        cluster.import_image(archive, image_name(binary))
        if binary == e2e.BINARY:  # also under its name in the guides
            cluster.import_image(archive, f"registry.example.org/coracle:{version(binary)}")
    Writer.step_started = time.monotonic()


def image_name(binary=e2e.BINARY):
    return "{repository}:{tag}".format(**images[binary])


def version(binary):
    return e2e.run(binary, "--version").split()[1]


def tls_secret(directory, name):
    files = {"tls.crt": f"{name}.crt", "tls.key": f"{name}.key", "ca.crt": "ca.crt"}
    return {key: (directory / file).read_text() for key, file in files.items()}


class HelmTest(e2e.TestCase):
    def failed(self):
        result = self._outcome.result
        return any(test is self for test, _ in [*result.failures, *result.errors]) or not self._outcome.success

    def show_failure(self, namespace):
        if self.failed():
            print(namespace.describe(), flush=True)

    def assert_etcdctl_reads(self, writer):
        key, (value, _) = writer.acknowledged.copy().popitem()
        get = "exec", "coracle-0", "--", "etcdctl", "get", key, "--print-value-only"
        self.assertEqual(eventually(lambda: writer.release.namespace.kubectl(*get)).strip(), value)


class LifeTest(HelmTest):
    """One release with the default values, and one writer. Each step begins and ends with three healthy members."""

    release = writer = None

    def setUp(self):
        self.addCleanup(self.discard_after_failure)
        if LifeTest.release is None:
            LifeTest.release = Release(Namespace(cluster), "coracle", image=images[e2e.BINARY])
            with anonymous_reads(self.release) as LifeTest.anonymous_statuses:
                self.release.install()
                LifeTest.writer = Writer(self.release)
                self.writer.verify("install")
        self.namespace = self.release.namespace

    def discard_after_failure(self):
        if self.failed():
            self.show_failure(self.release.namespace)
            self.tearDownClass()

    @classmethod
    def tearDownClass(cls):
        if cls.writer:
            cls.writer.stop()
        if cls.release:
            cls.release.namespace.delete()
        cls.release = cls.writer = None

    def assert_all_pods_replaced(self, before):
        self.assertFalse(set(before.values()) & set(self.release.pod_uids().values()))

    def test_01_install_serves_no_data_without_credentials(self):
        self.assertIn(401, self.anonymous_statuses)
        self.assertLessEqual(set(self.anonymous_statuses), {401, 503})
        status, response = api("POST", f"{self.namespace.path}/pods", {"metadata": {"name": "x"}, "spec": {"containers": [{"name": "x", "image": "x"}]}})
        self.assertEqual(status, 403)
        self.assertIn('violates PodSecurity "restricted', response["message"])

    def test_02_helm_test(self):
        self.assertRegex(self.release.helm("test"), r"Phase:\s+Succeeded")

    def test_03_doctor_through_exec_and_console_through_port_forward(self):
        def doctor_reports_once():
            report = self.release.coracle("doctor").stdout
            self.assertRegex(report, r"coracle-\d, coracle-\d and coracle-\d serve clients without TLS")
            self.assertIn(f"kubectl -n {self.namespace.name} ", report)

        eventually(doctor_reports_once)
        self.assert_etcdctl_reads(self.writer)

        command = ["kubectl", "port-forward", f"--namespace={self.namespace.name}", "service/coracle", f":{CLIENT_PORT}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as forward:
            try:
                port = int(re.search(r"127\.0\.0\.1:(\d+)", forward.stdout.readline())[1])
                with e2e.Client("localhost", port) as browser:
                    page = browser.request("GET", "/console/")
                    self.assertEqual(page.status, 200)
                    script = re.search(r'<script[^>]* src="([^"]+)"', page.body.decode())[1]
                    self.assertEqual(browser.request("GET", os.path.join("/console", script)).status, 200)
                    browser.user = self.release.root
                    headers = {"Origin": f"http://localhost:{port}", "Sec-Fetch-Site": "same-origin"}
                    eventually(lambda: self.assertEqual(browser.request("POST", "/v1/data", {"k": "console", "v": "1"}, headers).status, 200))
            finally:
                forward.kill()

    def test_04_a_pod_without_credentials_can_neither_read_nor_join(self):
        key = min(self.writer.acknowledged.copy())
        get = "coracle", "get", key, f"--endpoints={self.release.service_host()}:{CLIENT_PORT}", "--timeout=60000"
        as_root = "--user=root", "--password-file=/files/password"
        succeeded, output = self.namespace.run_pod("root", image_name(), *get, *as_root, files={"password": self.release.secret("root-password")})
        self.assertEqual((succeeded, output.strip()), (True, self.writer.acknowledged[key][0]))
        for name, flags in ("anonymous", ()), ("guesser", as_root):
            succeeded, output = self.namespace.run_pod(name, image_name(), *get, *flags, files={"password": "root"})
            self.assertFalse(succeeded, output)
            self.assertRegex(output, "authentication|password")

        serve = "coracle", "serve", "--trusted-network", "--data-dir=/data/data", f"--join={self.release.host(0)}:2380"
        self.namespace.start_pod("no-secret", image_name(), *serve, "--id=intruder")
        self.namespace.start_pod("wrong-secret", image_name(), *serve, "--id=coracle-2", "--cluster-secret-file=/files/secret", files={"secret": "x" * 32})
        for name, rejection in ("no-secret", "the cluster rejected this node"), ("wrong-secret", "its cluster secret is different"):
            eventually(lambda: self.assertIn(rejection, self.namespace.kubectl("logs", name)))
        self.writer.verify("two attempts to join")
        self.namespace.kubectl("delete", "pods", "no-secret", "wrong-secret")

    def test_05_rolling_upgrade_and_rollback(self):
        before = self.release.pod_uids()
        self.release.upgrade(image=images[e2e.BINARY_NEXT])
        self.assertEqual({view["version"] for view in self.writer.verify("rolling upgrade").values()}, {version(e2e.BINARY_NEXT)})
        self.assert_all_pods_replaced(before)

        self.release.helm("rollback", "--wait")
        self.release.values["image"] = images[e2e.BINARY]
        self.assertEqual({view["version"] for view in self.writer.verify("rollback").values()}, {version(e2e.BINARY)})

    def test_06_all_pods_deleted_at_once(self):
        for how, flags in ("deleted", ()), ("deleted by force", ("--force", "--grace-period=0")):
            before = self.release.pod_uids()
            self.release.delete_pods(*flags)
            self.writer.verify(f"all pods {how}")
            self.assert_all_pods_replaced(before)

    def test_07_each_volume_lost_in_turn(self):
        for ordinal in range(3):
            self.release.lose_volume(ordinal)
            self.writer.verify(f"volume {ordinal} lost")

    def test_08_replica_count_3_5_1_3(self):
        first = self.release.pod_uids()["coracle-0"]
        page, terminal = Page(self, "reference/chart", "Scale"), Terminal(self.namespace, self.directory())
        values = {**self.release.values, "replicaCount": 3}
        (terminal.directory / "coracle.yaml").write_text("".join(f"{name}: {json.dumps(value)}\n" for name, value in values.items()))
        terminal.paste(page.block("helm upgrade"))
        self.writer.verify("replicaCount=5", replicas=5)
        self.assertIn("coracle-4", eventually(lambda: terminal.paste(page.block("coracle status"))))

        for count in 1, 3:
            if count == 3:  # the new pods get the volumes of removed members
                self.namespace.get("persistentvolumeclaims/data-coracle-2")
            self.release.upgrade(replicaCount=count)
            self.writer.verify(f"replicaCount={count}")
        self.assertEqual(self.release.pod_uids()["coracle-0"], first)
        terminal.paste(page.block("delete pvc"))
        self.assertEqual(len(self.namespace.get("persistentvolumeclaims")["items"]), 3)

    def test_09_eviction(self):
        def evict(name):
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            return api("POST", f"{self.namespace.path}/pods/{name}/eviction", eviction)

        views = self.release.settle()
        leader = views["coracle-0"]["leader"]
        self.namespace.kubectl("cordon", "node")
        try:
            eventually(lambda: self.assertEqual(evict(leader)[0], 201))
            eventually(lambda: self.assertEqual(self.namespace.get(f"pods/{leader}")["status"]["phase"], "Pending"))
            for other in set(views) - {leader}:
                self.assertIn("disruption budget", evict(other)[1]["message"])
            self.writer.wait_for_writes()
        finally:
            self.namespace.kubectl("uncordon", "node")
        self.writer.verify("eviction")

    def test_10_coredns_serves_records_from_the_release(self):
        self.release.upgrade(users=[{"name": "dns", "permissions": [{"prefix": "/skydns/", "access": "read"}]}])
        password = self.namespace.kubectl("get", "secret/coracle-user-dns", "--template={{.data.password | base64decode}}")
        plugin = f"etcd {{\n endpoint http://{self.release.service_host()}:{CLIENT_PORT}\n credentials dns {password}\n }}"
        files = {"Corefile": f"example.org:5353 {{\n errors\n {plugin}\n}}\n"}
        self.namespace.start_pod("dns", TOOLS_IMAGE, "coredns", "-conf", "/files/Corefile", files=files)

        def resolves_to(address):
            self.release.request("POST", "/v1/data", {"k": "/skydns/org/example/boat", "v": json.dumps({"host": address})})
            self.assertIn(address, self.namespace.kubectl("exec", "dns", "--", "nslookup", "-type=a", "boat.example.org.", "127.0.0.1:5353"))

        eventually(lambda: resolves_to("192.0.2.1"))
        self.release.delete_pods()
        self.writer.verify("all pods deleted under CoreDNS")
        eventually(lambda: resolves_to("192.0.2.2"))
        with self.release.client(self.release.service_ip(), f"dns:{password}") as client:
            eventually(lambda: self.assertEqual(client.get(f"{PREFIX}x").status, 403))
        self.namespace.kubectl("delete", "pod/dns")

    def test_11_kubectl_scale_down_and_up(self):
        def doctor_advises_to_scale_up():
            done = self.release.coracle("doctor")
            self.assertRegex(done.stdout + done.stderr, r"kubectl .*scale statefulset coracle --replicas=3")

        for count in 2, 1:
            self.namespace.kubectl("scale", "statefulset/coracle", f"--replicas={count}")
            eventually(lambda: self.assertEqual(len(self.release.pods()), count))
            eventually(doctor_advises_to_scale_up)
            if count == 2:
                self.writer.wait_for_writes()
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=3")
        self.writer.verify("kubectl scale to 2, 1 and 3")
        eventually(lambda: self.assertRegex(self.release.coracle("doctor").stdout, r"(?s)\A(?!.*scale statefulset)."))

        # Since Helm 4, kubectl now owns the field `replicas`.
        flags = [] if e2e.run("helm", "version", "--short").startswith("v3.") else ["--force-conflicts"]
        self.release.upgrade(*flags, replicaCount=2)
        self.writer.verify("replicaCount=2 after kubectl scale")
        self.release.upgrade(replicaCount=3)
        self.writer.verify("replicaCount=3")

    def test_12_uninstall_and_install_on_the_kept_volumes(self):
        secret = self.release.secret("cluster-secret")
        self.release.helm("uninstall", "--wait")
        eventually(lambda: self.assertEqual(self.release.pods(), {}))
        smaller = Release(self.namespace, "coracle", replicaCount=1)
        self.assertRaisesRegex(AssertionError, "belongs to a cluster of 3 members", smaller.install)
        self.release.install()
        self.writer.verify("uninstall and install")
        self.assertEqual((self.release.secret("cluster-secret"), f"root:{self.release.secret('root-password')}"), (secret, self.release.root))


class OwnReleasesTest(HelmTest):
    """Each test has its own releases."""

    def setUp(self):
        self.namespace = self.new_namespace()

    def new_namespace(self, **options):
        namespace = Namespace(cluster, **options)
        self.addCleanup(namespace.delete)
        self.addCleanup(self.show_failure, namespace)
        return namespace

    def install(self, name="coracle", context=None, acknowledged=(), **values):
        """Returns the release, and a writer that is the user `app`."""
        release = Release(self.namespace, name, image=images[e2e.BINARY], users=[APP], **values)
        release.tls = context
        if "rootPassword" in values.get("auth", {}):
            release.root = f"root:{values['auth']['rootPassword']}"
        release.install()
        return release, self.start_writer(release, f"install of {name}", acknowledged)

    def start_writer(self, release, step, acknowledged=(), user=APP_USER):
        writer = Writer(release, user, acknowledged)
        self.addCleanup(writer.stop)
        writer.verify(step)
        return writer

    def secrets(self):
        found = self.namespace.get("secrets")["items"]
        return {secret["metadata"]["name"]: secret["data"] for secret in found if secret["type"] == "Opaque" and "data" in secret}

    def app_password(self):
        return self.namespace.kubectl("get", "secret/coracle-user-app", "--template={{.data.password | base64decode}}")


class OtherValuesTest(OwnReleasesTest):
    def test_one_replica_grows_and_loses_the_first_volume(self):
        release, writer = self.install(replicaCount=1)
        release.upgrade(replicaCount=3)
        writer.verify("replicaCount=3")
        release.lose_volume(0)
        writer.verify("volume 0 lost")

        # Now pod 0 is empty and finds nobody, as at the first install.
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=0")
        self.namespace.kubectl("delete", "persistentvolumeclaim/data-coracle-0")
        eventually(lambda: self.assertEqual(release.pods(), {}))
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=1")
        eventually(lambda: self.assertRegex(self.namespace.kubectl("logs", "coracle-0"), "waiting"))
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=3")
        writer.verify("volume 0 lost while no other pod ran")

    def test_plain_manifests(self):
        page, terminal = Page(self, "guides/kubernetes", "Without Helm"), Terminal(self.namespace, self.directory())
        manifests = "---\n".join(path.read_text() for path in sorted(e2e.REPOSITORY.glob("deploy/kubernetes/*.yaml")))
        manifests = re.sub(r"(?m)(^ +image:) .*", rf"\1 {image_name()}", manifests)
        (terminal.directory / "manifests.yaml").write_text(manifests)
        terminal.paste(page.block("kubectl apply").replace("deploy/kubernetes/", "manifests.yaml").replace("=default\n", f"={self.namespace.name}\n"))

        release = Release(self.namespace, "coracle")
        release.root, release.tls = f"root:{release.secret('root-password')}", self.context(terminal.directory / "tls.crt")
        release.tls.check_hostname = False
        writer = self.start_writer(release, "plain manifests", user=release.root)
        self.assert_etcdctl_reads(writer)
        eventually(lambda: self.assertIn("All 3 members serve", release.coracle("doctor").stdout))
        release.lose_volume(0)
        writer.verify("volume 0 lost")

        done = release.coracle("k8s", "scale", "1")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.namespace.kubectl("apply", "--filename=-", stdin=manifests.replace("replicas: 3", "replicas: 1").replace('size: "3"', 'size: "1"'))
        writer.verify("scaled to 1 by hand", replicas=1)
        writer.stop()

        release.values["replicaCount"] = 1
        release.lose_all_volumes()
        self.namespace.kubectl("annotate", "pod/coracle-0", f"coracle/replace-lost-data={release.wait_for_consent_code()}")
        self.start_writer(release, "started empty by hand", user=release.root)

    def test_switching_authentication_and_tls(self):
        def anonymous_status():
            with e2e.Client(release.service_ip(), CLIENT_PORT, 10) as client:
                return client.request("GET", "/v1/data").status

        release, writer = self.install(replicaCount=1)
        for enabled, status in (False, 200), (True, 401):
            release.upgrade(auth={"enabled": enabled})
            writer.verify(f"auth.enabled={enabled}")
            self.assertEqual(eventually(anonymous_status), status)
        writer.stop()

        directory = self.create_certificate()
        release.upgrade(tls={"enabled": True, "existingSecret": "certificate", "clientCertAuth": True}, trustedNetwork=False)
        release.tls = self.tls_context(directory)
        self.assertRaises(e2e.Unavailable, release.request, "GET", "/v1/data")
        release.tls.load_cert_chain(directory / "old.crt", directory / "old.key")
        self.assert_etcdctl_reads(self.start_writer(release, "TLS with client certificates", writer.acknowledged))
        release.helm("test")

    def create_certificate(self):
        """Returns a directory with a CA and two certificates, `old` and `new`. The Secret `certificate` gets the old one."""
        directory, domain = self.directory(), f"{self.namespace.name}.svc"
        hosts = ",".join(f"{name}{suffix}" for name in (f"coracle.{domain}", f"*.coracle-peers.{domain}") for suffix in ("", ".cluster.local"))
        e2e.run(e2e.BINARY, "cert", "init", f"old={hosts}", f"new={hosts}", f"--cert-dir={directory}")
        self.namespace.create("secrets", "certificate", stringData=tls_secret(directory, "old"))
        return directory

    def tls_context(self, directory):
        context = self.context(directory / "ca.crt")
        context.check_hostname = False  # the test connects to IP addresses; the hooks check the names
        return context

    def test_rotated_certificate(self):
        directory = self.create_certificate()
        release, writer = self.install(context=self.tls_context(directory), tls={"enabled": True, "existingSecret": "certificate"})

        def all_pods_present(name):
            for pod in release.pods().values():
                presented = ssl.get_server_certificate((pod["status"]["podIP"], CLIENT_PORT))
                self.assertEqual(presented.split(), tls_secret(directory, name)["tls.crt"].split()[: len(presented.split())])

        all_pods_present("old")
        before = release.pod_uids()
        self.namespace.kubectl("patch", "secret/certificate", f"--patch={json.dumps({'stringData': tls_secret(directory, 'new')})}")
        self.namespace.kubectl("annotate", "pods", *before, "rotated=true")  # otherwise the kubelet takes a minute to notice
        eventually(lambda: all_pods_present("new"))
        writer.verify("rotated certificate")
        self.assertEqual(release.pod_uids(), before)

        self.assert_etcdctl_reads(writer)
        release.helm("test")
        release.upgrade(replicaCount=1)
        writer.verify("replicaCount=1 with TLS")

    def wait_until_archived(self, target, revision, *flags, environment=None):
        def restores():
            done = e2e.coracle("restore", target, f"--revision={revision}", "--id=x", f"--data-dir={self.directory()}", *flags, environment=environment)
            self.assertEqual(done.returncode, 0, done.stderr)

        eventually(restores)

    def test_restore_from_a_volume(self):
        auth = {"rootPassword": "root's password"}
        old, writer = self.install("old-coracle", auth=auth, archive={"enabled": True})
        self.namespace.kubectl("delete", "pods", "--selector=app.kubernetes.io/component=archiver")
        writer.verify("archiver deleted")
        writer.stop()
        self.wait_until_archived(self.namespace.volume("old-coracle-archive") / "archive", max(revision for _, revision in writer.acknowledged.values()))
        old.helm("uninstall", "--wait")

        restore, archived = {"existingClaim": "old-coracle-archive", "from": "archive"}, writer.acknowledged
        release, writer = self.install(auth=auth, restore=restore, acknowledged=archived)
        release.lose_volume(0)
        writer.verify("volume 0 lost after the restore")
        release.delete_pods()
        writer.verify("all pods deleted after the restore")
        writer.stop()

        # The value `restore` is still there when all volumes are lost. It acts again only when it is asked to.
        release.lose_all_volumes()
        release.upgrade(podAnnotations={"coracle/replace-lost-data": release.wait_for_consent_code("restore")})
        self.start_writer(release, "a second restore of the same archive", archived)

    def follow_the_install_guide(self, terminal):
        page, release = Page(self, "guides/kubernetes", "A first release"), Release(self.namespace, "coracle")
        terminal.paste(page.block("./dev image"))
        terminal.paste(page.block("helm install"))
        release.root = f"root:{release.secret('root-password')}"
        served = eventually(lambda: release.request("GET", "/version"))  # Helm waits for the pods, but not for kube-proxy
        self.assertEqual(served["coracle"], version(e2e.BINARY))
        self.assertRegex(terminal.paste(page.block("helm test")), r"(?s)Phase:\s+Succeeded.*coracle-2")
        terminal.paste(page.block("users:"))
        self.assertEqual(eventually(lambda: terminal.paste(page.block("kind: Deployment"))).split()[-1], "ok")

        with terminal.start(page.block("port-forward"), start_new_session=True) as forward:
            try:
                password = forward.stdout.readline().strip()
                self.assertIn("Forwarding", forward.stdout.readline())
                with e2e.Client("localhost", CLIENT_PORT, user=f"root:{password}") as browser:
                    self.assertEqual(browser.request("GET", "/console/").status, 200)
                    eventually(lambda: self.assertEqual(browser.request("GET", "/v1/data//shop/boat").json().get("v"), "wicker"))
            finally:
                os.killpg(forward.pid, signal.SIGKILL)
        doctor = Page(self, "reference/chart", "Failures").block("coracle doctor")
        self.assertIn("without TLS", eventually(lambda: terminal.paste(doctor)))
        return release

    def test_install_and_restore_from_s3_by_the_guides(self):
        page, terminal = Page(self, "guides/kubernetes-restore"), Terminal(self.namespace, self.directory())
        for containing in "grep replace-lost-data", "podAnnotations":  # test_all_volumes_lost runs these
            page.block(containing)
        for containing in VOLUME_RESTORE_BLOCKS:  # test_all_volumes_rolled_back runs these
            page.block(containing)
        server = s3_servers.Server(self, flags=[f"--port={NODE_IP}:{S3_PORT}"])
        terminal.environment.update(AWS_ACCESS_KEY_ID=s3_servers.KEY_ID, AWS_SECRET_ACCESS_KEY=s3_servers.SECRET)
        paste = lambda containing: terminal.paste(page.block(containing).replace("https://s3.example.org", f"http://{NODE_IP}:{S3_PORT}"))

        old = self.follow_the_install_guide(terminal)
        writer = self.start_writer(old, "install by the guide", user=old.root)
        paste("create secret")
        paste("enabled: true")
        eventually(lambda: paste("archive check"))

        def put_and_archive(key):
            revision = eventually(lambda: old.request("POST", "/v1/data", {"k": key, "v": "1"}))["revision"]
            self.wait_until_archived("s3://backups/coracle", revision, f"--key-file={terminal.directory}/archive.key", environment=server.environment)

        put_and_archive(f"{PREFIX}early")
        before = writer.acknowledged.copy()
        now = lambda: datetime.datetime.now(datetime.UTC)
        chosen = now().replace(microsecond=0) + datetime.timedelta(seconds=2)
        e2e.wait_until(lambda: now() > chosen + datetime.timedelta(seconds=2), "the chosen time")
        eventually(lambda: paste("sunk"))
        put_and_archive(f"{PREFIX}late")

        # The test doesn't wait for ten minutes. It checks the guide's time, and then types its own.
        when = datetime.datetime.fromisoformat(terminal.paste(page.block("when=") + 'echo "$when"').strip())
        self.assertTrue(chosen < when + datetime.timedelta(minutes=10) <= now(), when)
        terminal.environment["when"] = chosen.strftime("%Y-%m-%dT%H:%M:%SZ")
        paste("deployment/shop --replicas=0")  # the test's own writer goes on, to show what a client loses that isn't stopped

        paste("helm install")
        new = Release(self.namespace, "coracle-restored")
        new.root = old.root
        new_writer = self.start_writer(new, "restore from S3", before, new.root)
        self.assertEqual(eventually(lambda: paste("-c restore")).split()[-1], "wicker")
        paste("helm upgrade coracle-restored")
        found = eventually(lambda: new.read_all(new.service_ip()))
        self.assertEqual((f"{PREFIX}early" in found, f"{PREFIX}late" in found), (True, False))
        self.assertNotEqual(new.cluster_id, old.cluster_id)
        writer.verify("a restore beside it")
        writer.stop()

        # The upgrade has kept the user and the quota, which the new release doesn't list.
        self.assertEqual(eventually(lambda: paste("set env")).split()[-1], "wicker")
        self.assertEqual([quota["k"] for quota in eventually(lambda: new.request("GET", "/v1/quotas"))["quotas"]], ["/shop/"])
        paste("helm uninstall")
        paste("delete pvc")
        self.assertEqual(self.namespace.kubectl("get", "pvc", "--output=name").split(), [f"persistentvolumeclaim/data-{name}" for name in sorted(new.pods())])
        new_writer.verify("the old release is deleted")

        # The doctor doesn't miss the old release's archiver.
        eventually(lambda: self.assertRegex(new.coracle("doctor").stdout, r"(?s)\A(?!.*s3://backups/coracle\b(?!-)).*without TLS"))

        # The new release really lacks the later writes. So this shows that the check of all steps can fail.
        new_writer.acknowledged.update(writer.acknowledged.copy())
        self.assertRaisesRegex(AssertionError, r"coracle-restored-0 lacks \d+ of \d+ acknowledged writes", new_writer.verify, "a loss")

    def test_move_from_etcd(self):
        listen = f"--listen-client-urls=http://0.0.0.0:{CLIENT_PORT}", f"--advertise-client-urls=http://etcd:{CLIENT_PORT}"
        self.namespace.start_pod("old", TOOLS_IMAGE, "etcd", "--data-dir=/data/etcd", *listen)
        self.namespace.kubectl("label", "pod/old", "app=etcd")
        self.namespace.create("services", "etcd", spec={"clusterIP": "None", "selector": {"app": "etcd"}})
        self.namespace.create("secrets", "etcd", stringData={"etcd-root-password": "from-etcd"})
        shell = lambda script: self.namespace.kubectl("exec", "old", "--", "sh", "-ec", script)
        eventually(lambda: shell(f"etcdctl --endpoints=etcd:{CLIENT_PORT} endpoint health"))
        responses = shell(f"for i in $(seq 20); do etcdctl put {PREFIX}etcd-$i value-$i --write-out=json; done").splitlines()
        written = {f"{PREFIX}etcd-{i}": (f"value-{i}", json.loads(response)["header"]["revision"]) for i, response in enumerate(responses, 1)}
        self.assertEqual(len(written), 20)
        shell(f"etcdctl user add app:from-etcd; etcdctl role add app; etcdctl role grant-permission app read {PREFIX} --prefix")
        shell("etcdctl user grant-role app app")
        shell("etcdctl user add root:from-etcd; etcdctl role add root; etcdctl user grant-role root root; etcdctl auth enable")

        page, terminal = Page(self, "guides/from-bitnami"), Terminal(self.namespace, self.directory())
        for containing in "kind: Job", "create secret", "helm install":
            terminal.paste(page.block(containing))
        self.assertRegex(terminal.paste(page.block("coracle compare")), "^equal: 20 keys")

        release = Release(self.namespace, "coracle", replicaCount=1)
        release.root = "root:from-etcd"
        writer = self.start_writer(release, "move from etcd", written, release.root)
        terminal.paste(page.block("helm upgrade"))
        terminal.paste(page.block("kubectl delete"))
        writer.verify("three members, without the snapshot", replicas=3)
        with release.client(release.service_ip(), "app:from-etcd") as client:
            eventually(lambda: self.assertEqual(client.get(f"{PREFIX}etcd-1").status, 200))

    def test_no_persistence_and_a_node_port(self):
        user = 1000680000  # as OpenShift assigns one, with the group 0
        ids = {"runAsUser": user, "runAsGroup": 0, "fsGroup": user}
        release, writer = self.install(persistence={"enabled": False}, service={"type": "NodePort", "nodePort": 32379}, podSecurityContext=ids)
        self.assertEqual(self.namespace.get("persistentvolumeclaims")["items"], [])
        release.upgrade(logLevel="debug")
        writer.verify("rolling upgrade without persistence")
        if cluster.has_kube_proxy():
            with e2e.Client(NODE_IP, 32379, user=APP_USER) as client:
                eventually(lambda: self.assertEqual(client.get(min(writer.acknowledged.copy())).status, 200))

    def test_a_volume_that_belongs_to_root(self):
        self.namespace = self.new_namespace(standard="baseline")
        release, writer = self.install(replicaCount=1)
        volume = self.namespace.volume("data-coracle-0")
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=0")
        eventually(lambda: self.assertEqual(release.pods(), {}))
        e2e.run("chown", "-R", "0:0", volume / "data")  # the kubelet looks only at the top directory
        self.namespace.kubectl("scale", "statefulset/coracle", "--replicas=1")
        eventually(lambda: self.assertIn("Permission denied", self.namespace.logs("coracle")))

        mounts = [{"name": "data", "mountPath": "/volume"}]
        own = {"name": "own", "image": TOOLS_IMAGE, "command": ["touch", "/volume/data/touched"], "volumeMounts": mounts}
        release.upgrade(volumePermissions={"enabled": True}, initContainers=[own])
        writer.verify("volumePermissions")
        self.assertEqual({path.stat().st_uid for path in (volume / "data", volume / "data/member", volume / "data/touched")}, {10001})


class GitOpsTest(OwnReleasesTest):
    def set_root_password(self, release, password):
        """Does what the message about a deleted Secret says, without a terminal."""
        self.namespace.kubectl("exec", "-i", "coracle-0", "--", "coracle", "user", "passwd", "root", "--new-user-password-file=-", stdin=password)
        release.root = f"root:{password}"

    def test_syncs_without_lookup(self):
        release = Release(self.namespace, "coracle", image={**images[e2e.BINARY], "tag": "misspelled"}, users=[GENERATED_APP])
        argo = ArgoCd(release)
        self.namespace.kubectl("apply", "--filename=-", stdin="---\n".join(text for text in argo.render().values() if "helm.sh/hook:" not in text))
        eventually(lambda: self.assertEqual(len(release.pods()), 3))
        release.values["image"] = images[e2e.BINARY]
        argo.sync()
        release.root = f"root:{release.secret('root-password')}"
        writer = self.start_writer(release, "a sync that corrects the image", user=f"app:{self.app_password()}")

        before = self.secrets(), release.pod_uids()
        argo.sync()
        self.assertEqual((self.secrets(), release.pod_uids()), before)
        writer.verify("a second sync")

        self.namespace.kubectl("delete", "secret/coracle")
        self.assertRaisesRegex(AssertionError, "Set auth.existingSecret or auth.rootPassword.*user passwd root", argo.sync)
        self.assertNotIn("coracle", self.secrets())
        self.set_root_password(release, "chosen")
        release.values["auth"] = {"rootPassword": "chosen"}
        self.namespace.kubectl("annotate", "pods", *release.pods(), "changed=true")
        argo.sync()
        release.delete_pods()
        writer.verify("a new password for the deleted Secret")

    def test_a_sync_starts_empty_only_with_consent(self):
        release = Release(self.namespace, "coracle", image=images[e2e.BINARY], replicaCount=1, users=[APP])
        argo = ArgoCd(release)
        argo.sync()
        release.root = f"root:{release.secret('root-password')}"
        argo.sync()
        release.lose_all_volumes()
        release.values["podAnnotations"] = {"coracle/replace-lost-data": release.wait_for_consent_code()}
        argo.sync()
        self.start_writer(release, "a sync that consents")

    def test_syncs_with_deleted_secrets_while_no_pod_runs(self):
        release = Release(self.namespace, "coracle", image=images[e2e.BINARY], replicaCount=1, users=[GENERATED_APP])
        argo = ArgoCd(release)
        argo.sync()
        root_password, password = release.secret("root-password"), self.app_password()
        release.root = f"root:{root_password}"
        writer = self.start_writer(release, "the first sync", user=f"app:{password}")

        def assert_sync_changes_nothing(message):
            state = lambda: (self.secrets(), self.namespace.kubectl("get", "statefulsets", "--output=jsonpath={..generation}"))
            before = state()
            self.assertRaisesRegex(AssertionError, message, argo.sync)
            self.assertEqual(state(), before)

        release.values["logLevel"] = "debug"
        self.namespace.kubectl("delete", "secret/coracle-user-app")
        assert_sync_changes_nothing("lock out the clients of app; give this user a password or an existingSecret")
        release.values["users"] = [{**APP, "password": password}]

        self.namespace.kubectl("delete", "secret/coracle", "pod/coracle-0")
        assert_sync_changes_nothing("Set auth.existingSecret or auth.rootPassword")

        # The application is deleted, and only the volume is left.
        self.namespace.kubectl("delete", "statefulset/coracle", "configmap/coracle", "configmap/coracle-provision", "--cascade=foreground")
        assert_sync_changes_nothing("Set auth.existingSecret or auth.rootPassword")
        release.values["auth"] = {"rootPassword": root_password}
        argo.sync()
        writer.verify("the passwords are set")

    def test_helm_with_a_deleted_secret(self):
        release, writer = self.install(replicaCount=1)
        self.namespace.kubectl("delete", "secret/coracle")
        self.assertRaisesRegex(AssertionError, "Set auth.existingSecret or auth.rootPassword.*user passwd root", release.upgrade)
        self.set_root_password(release, "chosen")
        self.namespace.create("secrets", "own", stringData={"root-password": "chosen\n"})
        release.upgrade(auth={"existingSecret": "own"})
        writer.verify("a new password for the deleted Secret")
        self.assert_etcdctl_reads(writer)

    def test_a_parent_chart_waits_for_its_user(self):
        """The names are so long that a resolver can't append its search domain to a pod's full name."""
        self.namespace = self.new_namespace(prefix="n" * 58)
        parent, name = self.directory(), "preview-" + "x" * 39
        release = Release(self.namespace, f"{name}-etcd", replicaCount=1)
        shutil.copytree(CHART, parent / "charts/coracle")
        dependency = {"name": "coracle", "version": "*", "alias": "etcd"}
        (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}))
        login = ["coracle", "put", f"{PREFIX}a", "1", f"--user={APP_USER}", f"--endpoints={release.name}-0.{release.name}-peers:{CLIENT_PORT}"]
        confined = {"securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
        pod = {
            "securityContext": {"runAsNonRoot": True, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}},
            "terminationGracePeriodSeconds": 1,
            "initContainers": [{"name": "login", "image": image_name(), "command": login, **confined}],
            "containers": [{"name": "shop", "image": TOOLS_IMAGE, **confined}],
        }
        (parent / "templates").mkdir()
        (parent / "templates/shop.yaml").write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop"}, "spec": pod}, indent=1))

        values = {"etcd": {"image": {**images[e2e.BINARY], "repository": "absent.example.org/coracle"}, "replicaCount": 1, "users": [APP]}}
        values["etcd"]["trustedNetwork"] = True
        flags = f"--namespace={self.namespace.name}", "--wait", "--wait-for-jobs", "--values=-"
        run("helm", "install", name, parent, *flags, stdin=json.dumps({**values, "global": {"imageRegistry": "localhost"}}))
        release.root = f"root:{release.secret('root-password')}"
        writer = self.start_writer(release, "install as a subchart")
        self.assertTrue(is_ready(self.namespace.get("pods/shop")))

        run("helm", "upgrade", name, parent, *flags, stdin=json.dumps({**values, "global": {"imageRegistry": "localhost", "storageClass": "later"}}))
        writer.verify("global.storageClass for an existing release")


class BaselineTest(OwnReleasesTest):
    """Upgrades from the chart and the binary of the previous release."""

    def old_release(self, **values):
        directory = self.directory()
        self.assertEqual(baseline.git("archive", f"--output={directory}/chart.tar", baseline.COMMIT, "deploy/helm/coracle").returncode, 0)
        run("tar", "-xf", directory / "chart.tar", "-C", directory)
        release = Release(self.namespace, "coracle", image=images[baseline.binary()], users=[GENERATED_APP], ignoreGlobal=["storageClass"], **values)
        release.values["global"], release.chart = {"storageClass": "ignored"}, directory / "deploy/helm/coracle"
        return release

    def assert_upgrades(self, release, upgrade):
        """Returns the writer."""
        release.root = f"root:{release.secret('root-password')}"
        writer = self.start_writer(release, f"install of {baseline.release()}", user=f"app:{self.app_password()}")
        before = self.secrets()
        release.chart, release.values["image"] = CHART, images[e2e.BINARY]

        upgrade()
        release.wait_for_record()
        self.assertLess(writer.longest_gap_s, 10)
        self.assertEqual({view["version"] for view in writer.verify(f"upgrade from {baseline.release()}").values()}, {version(e2e.BINARY)})
        self.assertEqual(self.secrets(), before)
        return writer

    def test_helm_upgrades_and_rolls_back(self):
        release = self.old_release(archive={"enabled": True})
        release.install()
        del release.values["ignoreGlobal"]  # with `lookup`, the chart sees the claim template, and keeps its class
        writer = self.assert_upgrades(release, release.upgrade)
        release.helm("rollback", "--wait")
        self.assertEqual({view["version"] for view in writer.verify("rollback").values()}, {version(baseline.binary())})

        # These values lack the defaults of the new chart.
        release.helm("upgrade", CHART, "--reuse-values", "--wait", f"--set-string=image.tag={images[e2e.BINARY]['tag']}")
        self.assertEqual({view["cluster_release"] for view in writer.verify("second upgrade").values()}, {baseline.release()})
        eventually(lambda: self.assertEqual(release.coracle("upgrade", "finish").returncode, 0))
        self.assertNotIn(baseline.release(), {view["cluster_release"] for view in writer.verify("finished upgrade").values()})

    def test_a_sync_prunes_no_secret(self):
        release = self.old_release()
        argo = ArgoCd(release)
        argo.sync()
        self.assert_upgrades(release, argo.sync)


class RepairTest(OwnReleasesTest):
    def install_broken(self, **values):
        release = Release(self.namespace, "coracle", **{"image": images[e2e.BINARY], **values})
        release.helm("install", CHART, "--values=-", stdin=json.dumps(release.values))
        release.root = f"root:{release.secret('root-password')}"
        eventually(lambda: self.assertEqual(len(release.pods()), 3))
        return release

    def test_a_wrong_image(self):
        release = self.install_broken(image={**images[e2e.BINARY], "tag": "misspelled"})
        release.upgrade(image=images[e2e.BINARY])
        self.start_writer(release, "the image is corrected", user=release.root)
        release.wait_for_record()

    def test_too_little_memory(self):
        release, writer = self.install()

        # A bad upgrade stops at the first pod, and the others serve.
        before = release.pod_uids()
        tiny = {"requests": {"memory": "1Mi"}, "limits": {"memory": "1Mi"}}
        release.helm("upgrade", CHART, "--values=-", stdin=json.dumps({**release.values, "resources": tiny}))
        eventually(lambda: self.assertNotEqual(release.pod_uids().get("coracle-2", before["coracle-2"]), before["coracle-2"]))

        # Without a quorum, pod 0 isn't ready. It has its data, so it stays, for longer than the Job waits for other pods.
        self.namespace.kubectl("delete", "pod/coracle-1")
        eventually(lambda: self.assertFalse(any(map(is_ready, release.pods().values()))))
        time.sleep(20)
        self.assertEqual(release.pod_uids()["coracle-0"], before["coracle-0"])

        self.namespace.kubectl("delete", "pod/coracle-0")
        release.upgrade()
        writer.verify("the memory is corrected")

    def test_crashing_pods_without_persistence(self):
        release = self.install_broken(image={**images[e2e.BINARY], "tag": "misspelled"}, persistence={"enabled": False})
        release.upgrade(image=images[e2e.BINARY])
        writer = self.start_writer(release, "pods that never had data are replaced", user=release.root)

        before = release.pod_uids()
        directories = [cluster.directory / f"kubelet/pods/{before[f'coracle-{i}']}/volumes/kubernetes.io~empty-dir/data/data" for i in (0, 1)]
        for ordinal, directory in enumerate(directories):
            directory.chmod(0)
            container = release.pods()[f"coracle-{ordinal}"]["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
            attempt("ctr", f"--address={cluster.directory}/containerd.sock", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", container)
        eventually(lambda: self.assertFalse(any(map(is_ready, release.pods().values()))))

        # Kubernetes replaces pod 2, so the other two have the only copies. They stay for longer than the Job waits for other pods.
        release.helm("upgrade", CHART, "--no-hooks", "--values=-", stdin=json.dumps({**release.values, "logLevel": "debug"}))
        time.sleep(40)
        self.assertEqual({name for name, uid in release.pod_uids().items() if uid == before[name]}, {"coracle-0", "coracle-1"})
        for directory in directories:
            directory.chmod(0o700)
        self.namespace.kubectl("rollout", "status", "statefulset/coracle", f"--timeout={e2e.WAIT_S * 3}s")
        writer.verify("the crashes end")

    def test_too_few_machines_for_the_anti_affinity(self):
        release = self.install_broken(podAntiAffinity="hard")
        eventually(lambda: self.assertEqual(sorted(pod["status"]["phase"] for pod in release.pods().values()), ["Pending", "Pending", "Running"]))
        # The scheduler may not notice that the last pod with the old rule is gone, and tries again only after five minutes.
        release.values["podAntiAffinity"] = "soft"
        flags = f"--namespace={self.namespace.name}", "--wait", "--timeout=10m", "--values=-"
        run("helm", "upgrade", "coracle", CHART, *flags, stdin=json.dumps(release.values))
        self.start_writer(release, "the anti-affinity is relaxed", user=release.root)

    def test_fewer_pods_for_a_release_that_never_ran(self):
        release = self.install_broken(resources={"requests": {"cpu": "1000"}})
        release.upgrade(replicaCount=1, resources={})
        self.start_writer(release, "fewer and smaller pods", user=release.root)


class DisasterTest(OwnReleasesTest):
    def test_two_volumes_lost(self):
        release, writer = self.install()
        writer.stop()
        self.start_writer(release, "all members have all writes", writer.acknowledged).stop()
        self.namespace.kubectl("delete", "pvc/data-coracle-0", "pvc/data-coracle-1", "pod/coracle-0", "pod/coracle-1")

        def advised_command():
            done = attempt("kubectl", f"--namespace={self.namespace.name}", "exec", "coracle-2", "--", "coracle", "doctor")
            self.assertNotIn("systemctl", done.stdout + done.stderr)
            found = re.search(rf"kubectl -n {self.namespace.name} exec coracle-2 -- coracle recover.*", done.stdout)
            self.assertTrue(found, done)
            return found[0]

        def recover():
            compare = advised_command().split()
            compared = attempt(*compare)
            self.assertEqual(compared.returncode, 0, compared)
            run(*compare, "--run", f"--gone={','.join(survivor_and_gone(compared.stdout)[1])}")

        eventually(recover)
        self.start_writer(release, "two volumes lost", writer.acknowledged)
        self.assertNotIn("systemctl", self.namespace.logs("coracle"))

    def test_all_volumes_lost(self):
        page, terminal = Page(None, "guides/kubernetes-restore"), Terminal(self.namespace, self.directory())
        release, writer = self.install()
        (terminal.directory / "coracle.yaml").write_text("".join(f"{name}: {json.dumps(value)}\n" for name, value in release.values.items()))
        release.wait_for_record()
        writer.stop()

        # No Helm command runs between the install and the loss.
        release.lose_all_volumes()
        terminal.environment["code"] = first_code = release.wait_for_consent_code()
        self.assertIn(first_code, terminal.paste(page.block("grep replace-lost-data")))
        terminal.paste(page.block("podAnnotations"))
        self.start_writer(release, "started empty").stop()
        self.assertNotIn(min(writer.acknowledged), release.read_all(release.service_ip()))

        # The consent stays in the values. It doesn't hold for the next loss, here between an uninstall and an install.
        release.values["podAnnotations"] = {"coracle/replace-lost-data": first_code}
        release.helm("uninstall", "--wait")
        self.namespace.kubectl("delete", "pvc", "--all")
        release.helm("install", CHART, "--no-hooks", "--values=-", stdin=json.dumps(release.values))
        self.assertNotEqual(release.wait_for_consent_code(), first_code)

        terminal.paste(Page(self, "reference/chart", "Uninstalling").block("helm uninstall"))
        release.root = release.cluster_id = None
        release.install()
        self.start_writer(release, "deleted for good, and installed again")
        release.wait_for_record()

    def test_all_volumes_rolled_back(self):
        page, terminal = Page(None, "guides/kubernetes-restore"), Terminal(self.namespace, self.directory())
        stop, mark, start = (page.block(containing).replace("image: busybox", f"image: {TOOLS_IMAGE}") for containing in VOLUME_RESTORE_BLOCKS)
        release, writer = self.install()
        writer.stop()
        volumes, copies = [self.namespace.volume(f"data-coracle-{i}") for i in range(3)], self.directory()

        def stop_all():
            terminal.paste(stop)
            e2e.wait_until(lambda: not release.pods(), "the pods are gone", interval=0.5)

        def start_and_put():
            terminal.paste(start)
            return eventually(lambda: release.request("POST", "/v1/data", {"k": "/token", "v": "1"}))["revision"]

        stop_all()
        run("cp", "-a", *volumes, copies)
        lost = start_and_put()

        # These copies are from a clean stop, so only the marker shows the rollback.
        stop_all()
        for volume in volumes:
            run("rm", "-r", volume / "data")
            run("cp", "-a", copies / volume.name / "data", volume)
        terminal.paste(mark)
        self.assertGreater(start_and_put(), lost + 1000)
        self.assertEqual([volume for volume in volumes if (volume / "data/member/rolled-back").exists()], [])
        self.start_writer(release, "all volumes rolled back", writer.acknowledged)

    def copy_volume(self, original, copy):
        """Copies the files of pod 0 while it runs. The copy's other pods start empty."""
        claim = f"data-{copy.name}-0"
        copy.namespace.create("persistentvolumeclaims", claim, spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}})
        run("cp", "-a", f"{original.namespace.volume(f'data-{original.name}-0')}/.", copy.namespace.volume(claim))

    def fork(self, copy):
        def follow_advice():
            advice = copy.coracle("recover")
            self.assertIn("The survivor to use", advice.stdout, advice)
            done = copy.coracle("recover", "--run", f"--gone={','.join(survivor_and_gone(advice.stdout)[1])}")
            self.assertEqual(done.returncode, 0, done)

        eventually(follow_advice)

    def copy_objects(self, source, target):
        """Only the namespace changes, and what Kubernetes has assigned."""
        kinds = "serviceaccounts,roles,rolebindings,secrets,configmaps,services,statefulsets"
        objects = json.loads(source.kubectl("get", kinds, "--selector=app.kubernetes.io/name=coracle", "--output=json"))
        for found in objects["items"]:
            found["metadata"] = {field: found["metadata"][field] for field in ("name", "labels")}
            if found["kind"] == "Service" and found["spec"]["clusterIP"] != "None":
                del found["spec"]["clusterIP"], found["spec"]["clusterIPs"]
        target.kubectl("create", "--filename=-", stdin=json.dumps(objects))

    def assert_separate(self, original, writer, copy, copied):
        """The copy has the writes from before it was made, and neither side sees the other's later ones."""
        copy.root = original.root
        copy_writer = self.start_writer(copy, f"the copy {copy.name}", copied)
        self.namespace.kubectl("delete", f"pod/{original.name}-1")
        writer.verify("a restart beside the copy")
        copy.lose_volume(0)
        copy_writer.verify("the copy loses a volume")
        copy_writer.stop()
        self.assertNotIn(next(reversed(copy_writer.acknowledged)), original.read_all(original.service_ip()))
        self.assertNotIn(next(reversed(writer.acknowledged.copy())), copy.read_all(copy.service_ip()))
        eventually(lambda: self.assertIn("All 3 members serve", copy.coracle("doctor").stdout))

        copy.namespace.kubectl("delete", f"statefulset/{copy.name}", "--cascade=foreground")
        writer.verify("the copy is deleted")
        self.assertNotRegex(original.coracle("doctor").stdout, "copy|stale")

    def test_a_volume_restored_in_another_namespace(self):
        original, writer = self.install()
        copy, copied = Release(self.new_namespace(), "coracle"), writer.acknowledged.copy()
        writer.verify("pod 0 has these writes")
        self.copy_volume(original, copy)
        self.copy_objects(original.namespace, copy.namespace)
        self.fork(copy)
        self.assert_separate(original, writer, copy, copied)

    def test_a_volume_restored_under_another_name(self):
        original, writer = self.install()
        copy = Release(self.namespace, "coracle-copy", image=images[e2e.BINARY], auth={"existingSecret": "coracle"})
        copied, copy.root = writer.acknowledged.copy(), original.root
        writer.verify("pod 0 has these writes")
        self.copy_volume(original, copy)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            install = pool.submit(copy.install)  # Helm waits for the fork
            self.fork(copy)
            install.result()
        self.assert_separate(original, writer, copy, copied)

    def test_a_job_reaches_another_cluster(self):
        """The other release has the same name and the same password."""
        auth = {"rootPassword": "the same"}
        other, writer = self.install(auth=auth)
        namespace = self.new_namespace()
        namespace.create("services", "coracle-peers", spec={"clusterIP": "None"})
        stale = [{"ip": pod["status"]["podIP"], "hostname": name} for name, pod in other.pods().items()]
        namespace.create("endpoints", "coracle-peers", subsets=[{"addresses": stale}])
        namespace.create("configmaps", "coracle", data={"size": "3"})

        release = Release(namespace, "coracle", image=images[e2e.BINARY], auth=auth, replicaCount=1)
        objects = ArgoCd(release).render()
        names = "Secret/coracle", "ConfigMap/coracle-users", "Job/coracle-scale", "Job/coracle-provision"
        namespace.kubectl("apply", "--filename=-", stdin="---\n".join(objects[name] for name in names))
        for job in "scale", "provision":
            eventually(lambda: self.assertIn("isn't a pod of CORACLE_STATEFULSET", namespace.logs(job)))
        writer.verify("Jobs of another release")  # they would have removed two members, and the writer's user


if __name__ == "__main__":
    e2e.main()
