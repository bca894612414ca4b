#!/usr/bin/env python3
"""Runs kubeadm's own code, from the module k8s.io/kubernetes, with Coracle as the etcd of its static pods: init, join, upgrade
and reset.

In kubeadm's manifests, each machine's etcd also listens on 127.0.0.1. So each machine is a network namespace, which requires
root."""

# needs: go

import pathlib
import sys
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "clients"))

import tour  # noqa: E402

PARTS = ("init", "join", "upgrade", "failed upgrade", "reset and join")


class Kubeadm(tour.TestCase):
    def test_machines(self):
        network = self.network(3)
        machines = [f"{name}={network.client_address(i)}" for i, name in enumerate(network.names)]
        told = {"CORACLE_BINARY": str(pathlib.Path(tour.coracle.e2e.BINARY).resolve()), "CORACLE_MACHINES": " ".join(machines)}
        # Other flags than for the control plane would compile hundreds of packages once more.
        command = ["nice", "go", "test", "-count=1", "-v", "-timeout=0", "-vet=off", "-trimpath", "./kubeadm"]
        output = self.program(command, HERE, {**told, "CGO_ENABLED": "0"})
        self.assertEqual([line[3:] for line in output.splitlines() if line.startswith("ok ") and line[3:] in PARTS], list(PARTS))


if __name__ == "__main__":
    unittest.main(verbosity=2)
