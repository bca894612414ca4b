"""Releases of the Helm chart on the cluster of real_cluster.py, and a client that checks what it writes to them."""

import base64
import collections
import contextlib
import itertools
import json
import random
import re
import subprocess
import threading
import time

from real_cluster import WAIT_S, api, items
from support import cluster as e2e
from support.pods import consent_code

CHART = e2e.REPOSITORY / "deploy/helm/coracle"
CLIENT_PORT = 2379
PREFIX = "/app/"


def attempt(*command, stdin=None):
    return subprocess.run([*map(str, command)], input=stdin or "", capture_output=True, text=True)


def run(*command, stdin=None):
    done = attempt(*command, stdin=stdin)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def eventually(check):
    """Calls check() until none of its assertions and requests fails, and returns its result."""
    deadline = time.monotonic() + e2e.WAIT_S * 3
    while True:
        try:
            return check()
        except (AssertionError, e2e.Unavailable):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.5)


def is_ready(pod):
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in pod["status"].get("conditions", []))


class Namespace:
    """A new namespace, which admits only pods that meet a Pod Security Standard."""

    def __init__(self, cluster, standard="restricted", prefix="test-"):
        self.cluster = cluster
        metadata = {"generateName": prefix, "labels": {"pod-security.kubernetes.io/enforce": standard}}
        self.name = api("POST", "/api/v1/namespaces", {"metadata": metadata})[1]["metadata"]["name"]
        self.path = f"/api/v1/namespaces/{self.name}"
        eventually(lambda: self.get("serviceaccounts/default"))

    def delete(self):
        api("DELETE", self.path)

    def kubectl(self, *arguments, stdin=None):
        return run("kubectl", f"--namespace={self.name}", *arguments, stdin=stdin)

    def get(self, path):
        status, response = api("GET", f"{self.path}/{path}")
        assert status == 200, response
        return response

    def create(self, resource, name, **fields):
        status, response = api("POST", f"{self.path}/{resource}", {"metadata": {"name": name}, **fields})
        assert status == 201, response

    def volume(self, claim):
        """Returns the directory of a claim."""
        return self.cluster.directory / "volumes" / eventually(lambda: self.bound_volume(claim))

    def bound_volume(self, claim):
        found = self.get(f"persistentvolumeclaims/{claim}")
        assert found["status"]["phase"] == "Bound", found
        return found["spec"]["volumeName"]

    def logs(self, container):
        """Returns the logs of all containers of this name that ever ran."""
        return "".join(log.read_text() for log in (self.cluster.directory / "pod-logs").glob(f"{self.name}_*_{container}_*.log"))

    def start_pod(self, name, image, *command, files=None):
        """The pod has `files` in /files, and an empty directory in /data."""
        self.create("secrets", name, stringData=files or {})
        container = {
            "name": "main",
            "image": image,
            "command": command,
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": "files", "mountPath": "/files"}, {"name": "data", "mountPath": "/data"}],
        }
        spec = {
            "containers": [container],
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsNonRoot": True, "runAsUser": 10001, "fsGroup": 10001, "seccompProfile": {"type": "RuntimeDefault"}},
            "volumes": [{"name": "files", "secret": {"secretName": name, "defaultMode": 0o400}}, {"name": "data", "emptyDir": {}}],
        }
        self.create("pods", name, spec=spec)
        e2e.wait_until(lambda: self.get(f"pods/{name}")["status"]["phase"] != "Pending", f"the pod {name}", WAIT_S, 0.5)

    def run_pod(self, name, image, *command, files=None):
        """Runs a pod until it exits. Returns whether it succeeded, and its output."""
        self.start_pod(name, image, *command, files=files)
        e2e.wait_until(lambda: self.get(f"pods/{name}")["status"]["phase"] != "Running", f"the exit of the pod {name}", WAIT_S, 0.5)
        return self.get(f"pods/{name}")["status"]["phase"] == "Succeeded", self.kubectl("logs", name)

    def describe(self):
        """Returns what helps to understand a failure."""
        parts = [self.kubectl("get", "pods,pvc,jobs", "--output=wide"), self.kubectl("get", "events", "--field-selector=type=Warning")[-3000:]]
        logs = sorted((self.cluster.directory / "pod-logs").glob(f"{self.name}_*"), key=lambda log: log.stat().st_mtime)
        for log in logs[-10:]:
            parts += [f"---- {log.name}", *log.read_text().splitlines()[-e2e.LOG_TAIL_LINES :]]
        return "\n".join(parts)


class Terminal:
    """Runs the commands of a guide, in a directory that stands in for the source's, and with the namespace as the current one."""

    def __init__(self, namespace, directory):
        self.namespace, self.directory = namespace, directory
        (directory / "deploy").symlink_to(e2e.REPOSITORY / "deploy")
        config = json.loads((namespace.cluster.directory / "kubeconfig").read_text())
        config["contexts"][0]["context"]["namespace"] = namespace.name
        (directory / "kubeconfig").touch(0o600)
        (directory / "kubeconfig").write_text(json.dumps(config))
        self.environment = {**e2e.clean_environment(), "KUBECONFIG": str(directory / "kubeconfig")}
        self.environment["CONTAINERD_ADDRESS"] = str(namespace.cluster.directory / "containerd.sock")
        # `./dev image` packs the binary under test, instead of compiling another.
        (directory / "dev").write_text(f"#!/bin/sh\nmkdir -p build/image && '{e2e.REPOSITORY}/tools/image.sh' '{e2e.BINARY}' build/image/coracle.tar\n")
        (directory / "dev").chmod(0o755)

    def start(self, commands, **options):
        if not self.namespace.cluster.has_kube_proxy():
            commands = re.sub(r"//(coracle[a-z-]*):", r"//\1-0.\1-peers:", commands)
        shell = ["bash", "-euo", "pipefail", "-c", commands]
        return subprocess.Popen(shell, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, **options)

    def paste(self, commands):
        """Each command must succeed. Returns their output."""
        with self.start(commands, stderr=subprocess.PIPE) as process:
            output, errors = process.communicate()
        assert process.returncode == 0, f"{commands}{output}{errors}"
        return output


class Release:
    """The name must contain "coracle", so that the chart names its objects after the release alone. Without `tls`, it trusts the network."""

    def __init__(self, namespace, name, **values):
        self.namespace, self.name, self.values = namespace, name, {"trustedNetwork": "tls" not in values, **values}
        self.chart = CHART
        self.tls = None  # for clients: an ssl.SSLContext, or None
        self.root = self.cluster_id = None  # these are learned once, and must never change

    def helm(self, command, *arguments, stdin=None):
        return run("helm", command, self.name, *arguments, f"--namespace={self.namespace.name}", f"--timeout={e2e.WAIT_S * 3}s", stdin=stdin)

    def install(self):
        self.helm("install", self.chart, "--wait", "--values=-", stdin=json.dumps(self.values))
        self.root = self.root or f"root:{self.secret('root-password')}"

    def upgrade(self, *flags, **changes):
        self.values.update(changes)
        self.helm("upgrade", self.chart, *flags, "--wait", "--values=-", stdin=json.dumps(self.values))

    def secret(self, key):
        return base64.b64decode(self.namespace.get(f"secrets/{self.name}")["data"][key]).decode()

    def pods(self):
        """Returns the members' pods by name."""
        return {pod["metadata"]["name"]: pod for pod in items(f"{self.namespace.path}/pods?labelSelector=raft-cluster/id={self.name}")}

    def pod_uids(self):
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def delete_pods(self, *flags):
        """Returns once the members' pods are gone. kubectl's own wait can hang if new pods take their names."""
        before = self.pod_uids()
        self.namespace.kubectl("delete", "pods", *before, "--wait=false", *flags)
        e2e.wait_until(lambda: set(before.values()).isdisjoint(self.pod_uids().values()), "the old pods are gone", interval=0.5)

    def host(self, ordinal):
        return f"{self.name}-{ordinal}.{self.name}-peers.{self.namespace.name}.svc.cluster.local"

    def service_host(self):
        """Returns the name at which pods reach the release. Without kube-proxy, only headless services work."""
        return f"{self.name}.{self.namespace.name}.svc.cluster.local" if self.namespace.cluster.has_kube_proxy() else self.host(0)

    def service_ip(self):
        """Without kube-proxy, this does its job, and picks one of the Service's ready endpoints."""
        if self.namespace.cluster.has_kube_proxy():
            return self.namespace.get(f"services/{self.name}")["spec"]["clusterIP"]
        ready = [address["ip"] for subset in self.namespace.get(f"endpoints/{self.name}").get("subsets", []) for address in subset.get("addresses", [])]
        assert ready, "the Service has no endpoint"
        return random.choice(ready)

    def client(self, ip, user=None, timeout_s=10):
        return e2e.Client(ip, CLIENT_PORT, timeout_s, self.tls, user or self.root)

    def request(self, method, path, body=None, ip=None):
        """Sends a request as root, by default through the Service. It must succeed."""
        with self.client(ip or self.service_ip()) as client:
            response = client.request(method, path, body)
        assert response.status == 200, response
        return response.json()

    def read_all(self, ip):
        found, path = {}, f"/v1/data?prefix={PREFIX}"
        while path:
            page = self.request("GET", path, ip=ip)
            found.update((record["k"], (record["v"], record["revision"])) for record in page["data"])
            path = page.get("next")
        return found

    def coracle(self, *arguments):
        """Runs a command in pod 0, as an operator would."""
        return attempt("kubectl", "exec", f"--namespace={self.namespace.name}", f"{self.name}-0", "--container=coracle", "--", "coracle", *arguments)

    def lose_volume(self, ordinal):
        claim, pod = f"data-{self.name}-{ordinal}", f"{self.name}-{ordinal}"
        self.namespace.kubectl("delete", f"persistentvolumeclaim/{claim}", f"pod/{pod}")

    def lose_all_volumes(self):
        claims = [f"persistentvolumeclaim/data-{name}" for name in self.pods()]
        self.namespace.kubectl("delete", *claims, "--wait=false")
        self.delete_pods()
        self.cluster_id = None

    def wait_for_consent_code(self, container="coracle"):
        """Waits until pod 0 says that the release has lost its data, and returns the code that it names."""
        code = eventually(lambda: consent_code(self.namespace.kubectl("logs", f"{self.name}-0", f"--container={container}")))
        assert not any(map(is_ready, self.pods().values()))
        return code

    def wait_for_record(self):
        e2e.wait_until(lambda: self.namespace.get(f"configmaps/{self.name}-had-data").get("data"), "the record that the release has had data", interval=0.5)

    def settle(self, replicas=None):
        """Waits until exactly these pods are ready, and each of them sees exactly these voters. Returns their views of the cluster."""
        names = {f"{self.name}-{ordinal}" for ordinal in range(replicas or self.values.get("replicaCount", 3))}

        def settled():
            pods, views = self.pods(), {}
            assert set(pods) == names, f"the pods are {sorted(pods)}"
            for name, pod in pods.items():
                assert is_ready(pod) and "deletionTimestamp" not in pod["metadata"], f"{name} isn't ready"
                views[name] = self.request("GET", "/v1/cluster", ip=pod["status"]["podIP"])
                members = views[name]["members"]
                assert sorted(member["node_id"] for member in members) == sorted(names), f"{name} sees {members}"
                assert all(member["reachable"] and not member["learner"] for member in members), f"{name} sees {members}"
                assert views[name]["leader"], f"{name} has no leader"
            return pods, views

        pods, views = eventually(settled)
        for name, pod in pods.items():
            self.cluster_id = self.cluster_id or views[name]["cluster_id"]
            assert views[name]["cluster_id"] == self.cluster_id, f"{name} is in another cluster"
            for container in pod["status"]["containerStatuses"] + pod["status"].get("initContainerStatuses", []):
                # After a deletion by force, the old pod may still run on the same volume. Then the new one must exit, and try again.
                last_lines = container["lastState"].get("terminated", {}).get("message", "")
                assert not container["restartCount"] or "state.lock: held by" in last_lines, f"a container of {name} has crashed: {last_lines}"
        return views


class ArgoCd:
    """Syncs a release in the steps that Argo CD documents. It isn't Argo CD."""

    def __init__(self, release):
        self.release, self.namespace = release, release.namespace
        self.applied = {}  # YAML by KIND/NAME

    def render(self):
        """Returns {KIND/NAME: YAML}, with hooks in the order of their weights. `helm template` has no `lookup`."""
        flags = f"--namespace={self.namespace.name}", "--kube-version=1.34.0", "--skip-tests", "--values=-"
        documents = run("helm", "template", self.release.name, self.release.chart, *flags, stdin=json.dumps(self.release.values)).split("---\n")[1:]
        documents.sort(key=lambda text: int((re.findall(r'hook-weight: "(.*)"', text) or [0])[0]))
        return {"/".join(re.search(rf"(?m)^{field}: (.*)", text)[1] for field in ("kind", "  name")): text for text in documents}

    def wait_for_job(self, name):
        def result():
            conditions = json.loads(self.namespace.kubectl("get", name, "--output=json"))["status"].get("conditions", [])
            return {condition["type"] for condition in conditions} & {"Complete", "Failed"}

        assert e2e.wait_until(result, name, e2e.WAIT_S * 3, 1) == {"Complete"}, self.namespace.kubectl("logs", name)

    def run_hook(self, name, text):
        self.namespace.kubectl("delete", name, "--ignore-not-found")
        self.namespace.kubectl("apply", "--filename=-", stdin=text)
        self.wait_for_job(name)

    def run_helm_hooks(self, objects, phase):
        """An object's own Argo CD hook takes the place of its Helm hook."""
        for name, text in objects.items():
            if re.search(rf"helm.sh/hook: .*{phase}-(install|upgrade)", text) and "argocd.argoproj.io/hook:" not in text:
                self.run_hook(name, text)

    def run_early_waves(self, objects):
        for wave in -2, -1:
            for name, text in objects.items():
                if f'argocd.argoproj.io/sync-wave: "{wave}"' not in text:
                    continue
                if "argocd.argoproj.io/hook: Sync" in text:
                    self.run_hook(name, text)
                else:
                    self.namespace.kubectl("apply", "--filename=-", stdin=text)

    def prune(self, name):
        """The annotations of the live object decide."""
        options = r"--output=jsonpath={.metadata.annotations.argocd\.argoproj\.io/sync-options}"
        if "Prune=false" not in self.namespace.kubectl("get", name, "--ignore-not-found", options):
            self.namespace.kubectl("delete", name, "--ignore-not-found")

    def sync(self):
        objects = self.render()
        self.run_helm_hooks(objects, "pre")
        self.run_early_waves(objects)
        before, self.applied = self.applied, {name: text for name, text in objects.items() if "helm.sh/hook:" not in text}
        for name in before.keys() - self.applied.keys():
            self.prune(name)
        self.namespace.kubectl("apply", "--filename=-", stdin="---\n".join(self.applied.values()))
        for name in self.applied:
            if name.startswith("Job/"):
                self.wait_for_job(name)
        self.namespace.kubectl("rollout", "status", f"statefulset/{self.release.name}", f"--timeout={e2e.WAIT_S * 3}s")
        self.run_helm_hooks(objects, "post")


class Writer:
    """Writes new keys through the Service, and reads each acknowledged one back over a new connection, so usually from another pod.

    Requests may fail or time out. But credentials must stay valid, revisions must increase, and an acknowledged write must be visible."""

    step_started = time.monotonic()  # when any writer last verified a step

    def __init__(self, release, user=None, acknowledged=()):
        self.release, self.user = release, user
        self.acknowledged = dict(acknowledged)  # (value, revision) by key
        self.violations, self.failures = [], 0
        self.longest_gap_s = 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def stop(self):
        self.stopping.set()
        self.thread.join()

    def send(self, method, path, body=None):
        """Returns the response if the request succeeded."""
        try:
            with self.release.client(self.release.service_ip(), self.user, timeout_s=3) as client:
                response = client.request(method, path, body)
        except (e2e.Unavailable, AssertionError):  # the latter if there is no Service
            self.failures += 1
            return None
        if response.status == 200:
            return response.json()
        self.failures += 1
        if response.status < 500:
            self.violations.append(f"{method} {path}: {response}")

    def write(self):
        own, last_time = random.randbytes(4).hex(), time.monotonic()
        last_revision = max((revision for _, revision in self.acknowledged.values()), default=0)
        for number in itertools.count():
            if self.stopping.wait(0.1):
                return
            key, value = f"{PREFIX}{own}-{number}", random.randbytes(16).hex()
            if not (written := self.send("POST", "/v1/data", {"k": key, "v": value})):
                continue
            if written["revision"] <= last_revision:
                self.violations.append(f"{key} got revision {written['revision']} after {last_revision}")
            self.acknowledged[key], last_revision = (value, written["revision"]), written["revision"]
            self.longest_gap_s, last_time = max(self.longest_gap_s, time.monotonic() - last_time), time.monotonic()
            if (read := self.send("GET", f"/v1/data/{key}")) and read["v"] != value:
                self.violations.append(f"{key} is {read}, not {value}")

    def wait_for_writes(self):
        goal = len(self.acknowledged) + 10
        e2e.wait_until(lambda: len(self.acknowledged) >= goal or self.violations, "more acknowledged writes", e2e.WAIT_S * 3, 0.1)
        assert not self.violations, self.violations[:5]

    def verify(self, what, replicas=None):
        """Waits until the release is healthy and accepts writes, and finds every acknowledged write on every member. Returns their views."""
        views = self.release.settle(replicas)
        self.wait_for_writes()
        expected = self.acknowledged.copy()
        for name, pod in self.release.pods().items():
            found = eventually(lambda: self.release.read_all(pod["status"]["podIP"]))
            lost = [key for key in expected if found.get(key) != expected[key]]
            assert not lost, f"after {what}, {name} lacks {len(lost)} of {len(expected)} acknowledged writes: {lost[:5]}"
        stats = f"{len(expected)} writes verified, longest gap {self.longest_gap_s:.1f} s, {self.failures} requests failed"
        print(f"\n  {what}: {time.monotonic() - Writer.step_started:.0f} s, {stats}", end=" ", flush=True)
        self.longest_gap_s, self.failures, Writer.step_started = 0, 0, time.monotonic()
        return views


@contextlib.contextmanager
def anonymous_reads(release):
    """Reads from each pod without credentials all the time, whether it is ready or not. Yields the counts of the statuses."""
    statuses, stopping = collections.Counter(), threading.Event()

    def read():
        while not stopping.wait(0.05):
            for ip in filter(None, (pod["status"].get("podIP") for pod in release.pods().values())):
                with contextlib.suppress(e2e.Unavailable), e2e.Client(ip, CLIENT_PORT, 1) as client:
                    statuses[client.request("GET", "/v1/data?serializable=true").status] += 1

    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    try:
        yield statuses
    finally:
        stopping.set()
        thread.join()
