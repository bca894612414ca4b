#!/usr/bin/env python3
"""A client of a real API server lists all pods from the store in a loop, and the first rows of `coracle top` say so.

The first run builds the API server, which takes long. CORACLE_KUBERNETES_BIN may name a directory that has it already."""

# suite: named
# needs: go

import json
import os
import unittest
from pathlib import Path

from control_plane import CORE, Programs, named
from support import cluster as e2e
from support import tour

PODS, LISTS = 1000, 100


class Load(Programs):
    def test_a_loop_of_lists_comes_first(self):
        given = os.environ.get("CORACLE_KUBERNETES_BIN")
        programs = Path(given) if given else self.build()
        cluster = self.cluster(3, tour.coracle.SETTINGS).start()
        cluster.wait_until_writable()
        servers = ",".join(f"http://{node.endpoint()}" for node in cluster.nodes)
        # The store would never see a list that the API server's cache serves.
        self.start(self.directory(), programs, [f"--etcd-servers={servers}", "--watch-cache-sizes=pods#0"], machines=1, has_managers=False)
        api = self.api()
        api.create(f"{CORE}/namespaces", named("shop"))
        api.create(f"{CORE}/namespaces/shop/serviceaccounts", named("default"))
        for i in range(PODS):
            api.create(f"{CORE}/namespaces/shop/pods", named(f"web-{i}", spec={"containers": [{"name": "main", "image": "example.org/web:1"}]}))
        for _ in range(LISTS):
            self.assertEqual(len(api.get(f"{CORE}/pods")["items"]), PODS)

        def top(*flags):
            return e2e.coracle("top", "--since=15m", f"--endpoints={cluster.endpoints()}", *flags).stdout

        e2e.wait_until(lambda: json.loads(top("--json"))["total"]["keys_returned"] >= PODS * LISTS, "the lists to be counted", interval=0.5)
        print(top())
        load = json.loads(top("--json"))
        self.assertEqual(load["requests"][0]["request"], "list of /registry/pods/ without a limit")
        self.assertEqual(load["clients"][0]["mostly"], load["requests"][0]["request"])
        self.assertEqual(load["prefixes"][0]["prefix"], "/registry/pods/")
        self.assertIn("/registry/clusterroles/", [row["prefix"] for row in load["prefixes"]])


if __name__ == "__main__":
    unittest.main(verbosity=2)
