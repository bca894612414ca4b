#!/usr/bin/env python3
"""Runs the tests of Kubernetes' storage, k8s.io/apiserver/pkg/storage/etcd3, with Coracle in place of etcd."""

# needs: go

import pathlib
import shutil
import sys
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))

import tour  # noqa: E402

MODULE = "k8s.io/apiserver@v0.37.2"
PACKAGE = "pkg/storage/etcd3"


class Kubernetes(tour.TestCase):
    def test_storage(self):
        directory = tour.BUILD / "kubernetes"
        directory.mkdir(parents=True, exist_ok=True)
        module = directory / "apiserver"
        if not module.exists():
            self.program(["go", "mod", "download", MODULE], directory, {})
            cache = self.program(["go", "env", "GOMODCACHE"], directory, {}).strip()
            shutil.copytree(pathlib.Path(cache, MODULE), module)
            self.program(["chmod", "-R", "u+w", module], directory, {})
        shutil.copy(HERE / "kubernetes/test_server.go", module / PACKAGE / "testserver")
        self.program(["go", "test", "-c", "-o", directory / "storage.test", f"./{PACKAGE}"], module, {})
        binary = {"CORACLE_BINARY": tour.coracle.e2e.BINARY}
        output = self.program([directory / "storage.test", "-test.v", "-test.timeout=20m"], module / PACKAGE, binary)
        self.assertGreaterEqual(output.count("\n--- PASS: "), 70)


if __name__ == "__main__":
    unittest.main(verbosity=2)
