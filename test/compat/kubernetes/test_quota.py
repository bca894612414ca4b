#!/usr/bin/env python3
"""Under a real API server, a controller that creates objects without end stops at its prefix quota. Pods and leases are written
as before, and kubectl cleans up.

The first run builds the API server, which takes long. kubectl comes from conda-forge, because go.mod lacks the modules that it needs.
CORACLE_KUBERNETES_BIN may name a directory that has both already."""

# suite: named
# needs: go python3-venv ca-certificates

import itertools
import os
import subprocess
import unittest
from pathlib import Path

from control_plane import CORE, Programs, named
from real_cluster import fetch_programs
from support import cluster as e2e
from support import tour

LIMIT = 200_000
OBJECTS = f"{CORE}/namespaces/runaway/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/runaway/leases"
REJECTION = f'prefix quota exceeded: "/registry/configmaps/" is limited to {LIMIT} bytes and has '


class Quota(Programs):
    def kubectl(self, *arguments):
        command = [self.kubectl_program, f"--kubeconfig={self.home}/access-1", f"--cache-dir={self.home}/cache", "-n", "runaway"]
        return subprocess.run([*command, *arguments], capture_output=True, text=True)

    def test_a_runaway_controller_stops_at_its_quota(self):
        given = os.environ.get("CORACLE_KUBERNETES_BIN")
        programs, self.home = Path(given) if given else self.build(), self.directory()
        self.kubectl_program = (programs if given else fetch_programs()) / "kubectl"
        cluster = self.cluster(1, tour.coracle.SETTINGS).start()
        cluster.wait_until_writable()
        (node,) = cluster.nodes
        for prefix, size in (("/registry/*/", "1GiB"), ("/registry/configmaps/", LIMIT)):
            self.assertEqual(e2e.coracle("quota", "set", prefix, f"--bytes={size}", f"--endpoints={node.endpoint()}").returncode, 0)
        self.start(self.home, programs, [f"--etcd-servers=http://{node.endpoint()}"], machines=1, has_managers=False)
        api = self.api()
        api.create(f"{CORE}/namespaces", named("runaway"))
        api.create(f"{CORE}/namespaces/runaway/serviceaccounts", named("default"))

        # The objects have finalizers, so deleting one updates it first.
        for count in itertools.count():
            self.assertLess(count, LIMIT // 5000, "the quota isn't enforced")
            thing = named(f"object-{count}", metadata={"finalizers": ["example.org/keep"]}, data={"text": "x" * 5000})
            status, reply = api.send(self.servers[0], "POST", OBJECTS, thing)
            if status != 201:
                break
        self.assertGreater(count, 20)
        self.assertIn(REJECTION, reply["message"])

        # With a lowered limit, the prefix is far above it. Only the updates that always pass are left.
        self.assertEqual(node.request("PUT", "/v1/quotas?prefix=/registry/configmaps/runaway/&bytes=1000").status, 200)
        rejections = node.metrics()["coracle_prefix_quota_rejections_total"]
        done = self.kubectl("create", "configmap", "one-more")
        print(done.stderr)
        self.assertIn('prefix quota exceeded: "/registry/configmaps/runaway/" is limited to 1000 bytes and has ', done.stderr)
        self.assertEqual(node.metrics()["coracle_prefix_quota_rejections_total"], rejections + 1, "the write was retried")

        for number in range(10):
            containers = [{"name": "main", "image": "example.org/image:1"}]
            api.create(f"{CORE}/namespaces/runaway/pods", named(f"pod-{number}", spec={"containers": containers}))
            api.create(LEASES, named(f"lease-{number}", spec={"holderIdentity": "one"}))
            api.patch(f"{LEASES}/lease-{number}", {"spec": {"holderIdentity": "another"}})
        self.assertEqual(node.cluster()["alarms"], [])
        self.assertEqual(api.send(self.servers[0], "GET", "/readyz")[0], 200)

        done = self.kubectl("delete", "configmaps", "--all", "--wait=false")
        self.assertEqual(done.returncode, 0, done)
        for _, name in api.listed(OBJECTS):
            api.patch(f"{OBJECTS}/{name}", {"metadata": {"finalizers": None}})
        self.assertEqual(api.listed(OBJECTS), {})
        done = self.kubectl("create", "configmap", "one-more")
        self.assertEqual(done.returncode, 0, done)


if __name__ == "__main__":
    unittest.main(verbosity=2)
