#!/usr/bin/env python3
"""Runs a Kubernetes control plane on three nodes: two API servers and two controller managers, built from the module
k8s.io/kubernetes.

There are no machines for pods, so pods stay pending. Everything else is real: deployments create pods, a deleted namespace is
removed with its contents, and the API servers keep copies of everything by watches. While clients create 20,000 objects, each
node, each API server and each controller manager is killed and restarted. At the end, every object must be as its last writer
left it, according to every server.

The first run builds both programs, which takes long. The programs are kept in build/clients."""

# suite: named
# needs: go

import base64
import collections
import itertools
import json
import re
import threading
import time
import unittest
import urllib.request

from control_plane import APPS, CORE, OURS, Api, Follower, Programs, named
from support import cluster as e2e
from support import tour

KEPT, DROPPED = "kept", "dropped"

OBJECTS = {KEPT: 15000, DROPPED: 5000}
BOATS = 300  # custom resources in each namespace
DEPLOYMENTS, REPLICAS = 5, 10  # in each namespace
COUNTERS = 10  # objects that several clients change all the time
CREATORS, CHANGERS = 6, 3


def deployment(name):
    pod = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "main", "image": "example.org/image:1"}]}}
    # No pod ever becomes ready here, so a rollout must not wait for that.
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}}
    return named(name, spec={"replicas": REPLICAS, "selector": {"matchLabels": {"app": name}}, "template": pod, "strategy": strategy})


BOAT_DEFINITION = named(
    "boats.example.org",
    spec={
        "group": "example.org",
        "scope": "Namespaced",
        "names": {"plural": "boats", "singular": "boat", "kind": "Boat"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {"spec": {"type": "object", "properties": {"seats": {"type": "integer"}}}},
                    }
                },
            }
        ],
    },
)


class ControlPlane(Programs):
    def renewed(self, api):
        """Returns when a controller manager last renewed its lease."""
        return api.get("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager")["spec"]["renewTime"]

    # ---- What clients do ----

    def spawn(self, work, count, *arguments):
        """Starts threads that each run work(api, number, …). Returns them; join() raises their errors."""

        def run(number):
            try:
                work(self.api(), number, *arguments)
            except Exception as error:
                self.failures.append(error)

        threads = [threading.Thread(target=run, args=(number,), daemon=True) for number in range(count)]
        for thread in threads:
            thread.start()
        return threads

    def join(self, threads):
        for thread in threads:
            thread.join()
        self.assertEqual(self.failures, [])

    def create_many(self, api, number):
        for namespace, count in OBJECTS.items():
            for i in range(number, count, CREATORS):
                api.create(f"{CORE}/namespaces/{namespace}/configmaps", named(f"object-{i}", data={"number": str(i)}))
            for i in range(number, BOATS, CREATORS):
                api.create(f"{OURS}/namespaces/{namespace}/boats", named(f"boat-{i}", spec={"seats": i}, **self.boat_kind))

    boat_kind = {"apiVersion": "example.org/v1", "kind": "Boat"}

    def change_counters(self, api, number):
        """Adds markers to objects that other clients change too. A client only replaces the version that it has seen."""
        for turn in itertools.count():
            if self.enough:
                return
            path = f"{CORE}/namespaces/{KEPT}/configmaps/counter-{turn % COUNTERS}"
            mark = f"{number}.{turn}"
            while True:
                thing = api.get(path)
                marks = thing["data"]["marks"].split()
                if mark in marks:  # the response was lost, or 409 shows that the change was made
                    break
                thing["data"]["marks"] = " ".join([*marks, mark])
                api.ask("PUT", path, thing, expected=(200, 409))
            self.marks[turn % COUNTERS].append(mark)

    # ---- The test ----

    def test_control_plane(self):
        programs = self.build()
        directory = self.directory()
        flags, files = self.secure()
        cluster = self.cluster(3, {**tour.coracle.SETTINGS, **flags})
        for node in cluster.nodes:
            node.tls = self.tls
        cluster.start()
        cluster.wait_for_leader()
        etcd = [
            "--etcd-servers=" + ",".join(f"https://{node.endpoint()}" for node in cluster.nodes),
            f"--etcd-cafile={files['ETCDCTL_CACERT']}",
            f"--etcd-certfile={files['ETCDCTL_CERT']}",
            f"--etcd-keyfile={files['ETCDCTL_KEY']}",
        ]
        self.failures, self.enough, self.marks = [], False, collections.defaultdict(list)
        self.start(directory, programs, etcd)
        api = self.api()
        self.say("the control plane runs")

        self.prepare(api)
        follower = Follower(self.api(), f"{CORE}/namespaces/{KEPT}/configmaps")
        follower.start()
        creators = self.spawn(self.create_many, CREATORS)
        changers = self.spawn(self.change_counters, CHANGERS)
        self.restart_everything(api, cluster)
        self.join(creators)
        self.enough = True
        self.join(changers)
        self.say(f"{sum(OBJECTS.values())} objects are created")

        self.change_deployments(api)
        api.delete(f"{CORE}/namespaces/{DROPPED}")
        self.wait(lambda: not api.exists(f"{CORE}/namespaces/{DROPPED}"), "the namespace to be gone")
        self.say("the namespace is deleted")
        self.check(api, cluster, follower)

        for server in self.servers:
            self.assertEqual(server.starts, 2, f"{server.name} exited unexpectedly: {server.log_file.read_text(errors='replace')[-5000:]}")
        for program in (*self.managers, *self.servers):
            self.assertGreaterEqual(program.starts, 2)
            program.close()
        self.say(f"since they were restarted, the nodes had calls with these results: {self.calls(cluster)}")
        cluster.assert_alive()
        cluster.wait_until_equal()
        replies = sum((api.replies for api in Api.made), collections.Counter())
        self.say(f"clients had {replies.total()} responses, by status: {dict(replies)}")
        self.say(f"the watcher had {follower.events} events, and listed {follower.lists} times")

    def say(self, text):
        print(time.strftime("%H:%M:%S"), text, flush=True)

    def wait(self, condition, what):
        """Waits for controllers, which handle one object after the other."""
        return e2e.wait_until(condition, what, seconds=1800, interval=1)

    def prepare(self, api):
        api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", BOAT_DEFINITION)
        for namespace in OBJECTS:
            api.create(f"{CORE}/namespaces", named(namespace))
        for i in range(COUNTERS):
            api.create(f"{CORE}/namespaces/{KEPT}/configmaps", named(f"counter-{i}", data={"marks": ""}))
        for namespace in OBJECTS:
            self.wait(lambda: api.exists(f"{CORE}/namespaces/{namespace}/serviceaccounts/default"), "the controllers to work")
            for i in range(DEPLOYMENTS):
                api.create(f"{APPS}/namespaces/{namespace}/deployments", deployment(f"app-{i}"))
        for server in self.servers:
            self.wait(lambda: api.send(server, "GET", f"{OURS}/boats")[0] == 200, f"{server.name} to serve the resource boats")
        self.wait(lambda: self.pods(api) == {f"app-{i}": REPLICAS for i in range(DEPLOYMENTS)}, "the deployments' pods")
        self.say("deployments have their pods")

    def pods(self, api, image="example.org/image:1"):
        """Returns the number of pods for each deployment of the kept namespace, or None if a pod has another image."""
        found = api.listed(f"{CORE}/namespaces/{KEPT}/pods").values()
        if any(pod["spec"]["containers"][0]["image"] != image for pod in found):
            return None
        return dict(collections.Counter(pod["metadata"]["labels"]["app"] for pod in found))

    def restart_everything(self, api, cluster):
        for node in cluster.nodes:
            node.kill()
            time.sleep(1)  # the other programs continue meanwhile
            node.start()
            cluster.wait_until_writable(node)
            self.say(f"{node.name} was restarted")
        for server in self.servers:
            server.kill()
            self.wait_until_ready(server)
            self.say(f"{server.name} was restarted")
        for manager in self.managers:
            manager.kill()
            self.say(f"{manager.name} was restarted")
            last = self.renewed(api)
            self.wait(lambda: self.renewed(api) != last, "a controller manager to work")

    def change_deployments(self, api):
        """Gives all deployments a new image and one of them more pods, and removes another one."""
        for i in range(DEPLOYMENTS):
            path = f"{APPS}/namespaces/{KEPT}/deployments/app-{i}"
            pod = {"spec": {"containers": [{"name": "main", "image": "example.org/image:2"}]}}
            api.patch(path, {"spec": {"template": pod, "replicas": REPLICAS * (3 if i == 0 else 1)}})
        api.delete(f"{APPS}/namespaces/{KEPT}/deployments/app-1")
        wanted = {f"app-{i}": REPLICAS for i in range(DEPLOYMENTS) if i != 1}
        wanted["app-0"] = 3 * REPLICAS
        self.wait(lambda: self.pods(api, "example.org/image:2") == wanted, "the rollout")
        self.say("deployments have their new pods")

    def check(self, api, cluster, follower):
        """Both API servers, a watcher and the store itself must agree, and must have what was written."""
        path = f"{CORE}/namespaces/{KEPT}/configmaps"
        expected = {f"object-{i}": {"number": str(i)} for i in range(OBJECTS[KEPT])}
        for server in self.servers:
            one = self.api(server)
            found = {name: item["data"] for (_, name), item in one.listed(path).items()}
            self.assertIn("ca.crt", found.pop("kube-root-ca.crt"))
            for i in range(COUNTERS):
                self.assertCountEqual(found.pop(f"counter-{i}")["marks"].split(), self.marks[i])
            self.assertEqual(found, expected)
            boats = {name: item["spec"]["seats"] for (_, name), item in one.listed(f"{OURS}/boats").items()}
            self.assertEqual(boats, {f"boat-{i}": i for i in range(BOATS)})
        self.say("everything is as it was written")

        versions = {name: item["metadata"]["resourceVersion"] for (_, name), item in api.listed(path).items()}
        self.wait(lambda: follower.failure or follower.copy == versions, "the watcher's copy to be complete")
        follower.stopped = True
        self.assertIsNone(follower.failure)

        # Objects that controllers keep changing are compared as soon as they are briefly stable.
        one, other = (self.api(server) for server in self.servers)
        for kind in self.resources(api):
            self.wait(lambda: one.listed(kind) == other.listed(kind), f"both servers to have the same {kind}")
        self.say("both API servers have the same")

        node = cluster.nodes[0]
        first = {"key": "AA==", "revision": 1}
        self.wait(lambda: b"has been compacted" in node.request("POST", "/v3/kv/range", first).body, "the history to be compacted")
        keys = self.keys(node)
        self.assertEqual([key for key in keys if f"/{DROPPED}/" in key or key.endswith(f"/{DROPPED}")], [])
        self.assertEqual(sum(key.startswith(f"/registry/configmaps/{KEPT}/") for key in keys), len(versions))
        self.say(f"the store has {len(keys)} keys, and nothing of the deleted namespace")

    def calls(self, cluster):
        """Returns the number of gRPC calls by method and result code."""
        results = collections.Counter()
        for node in cluster.nodes:
            for name, value in node.metrics().items():
                if name.startswith("grpc_server_handled_total{") and value > 0:
                    method, code = (re.search(rf'grpc_{label}="(\w+)"', name)[1] for label in ("method", "code"))
                    results[f"{method} {code}"] += int(value)
        return dict(results)

    def resources(self, api):
        """Returns the paths of all resources that can be listed."""
        groups = [CORE]
        groups += [f"/apis/{group['preferredVersion']['groupVersion']}" for group in api.get("/apis")["groups"]]
        for group in groups:
            for resource in api.get(group)["resources"]:
                if "list" in resource["verbs"] and resource["name"] != "componentstatuses":
                    yield f"{group}/{resource['name']}"

    def keys(self, node):
        """Returns all keys, as etcd's JSON interface lists them."""
        everything = json.dumps({"key": "AA==", "range_end": "AA==", "keys_only": True}).encode()
        with urllib.request.urlopen(f"https://{node.endpoint()}/v3/kv/range", everything, context=self.tls) as reply:
            return [base64.b64decode(pair["key"]).decode() for pair in json.load(reply)["kvs"]]


if __name__ == "__main__":
    unittest.main(verbosity=2)
