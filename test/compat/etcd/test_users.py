#!/usr/bin/env python3
"""Compares the responses of Coracle and a real etcd with the same users and roles.

CORACLE_ETCD_SEED and CORACLE_ETCD_OPERATIONS choose the random part, as for test_differential.py.
"""

# suite: nightly
# needs: go openssl

import os
import pathlib
import ssl
import subprocess
import tempfile
import unittest

from support import cluster as e2e
from support import etcd_interface as coracle
from support.etcd_interface import PATIENCE

OPERATIONS = "1000" if e2e.QUICK else "2500"
ROOT = "root:a secret of root's"  # the tests in Go create it with this password
PARTS = ("enabling", "who-may-what", "unions", "tokens", "sequence", "in-flight")


class Users(coracle.TestCase):
    def compare(self, tokens=""):
        """`tokens` is the value of --auth-token for both."""
        self.go_test(
            "differential",
            *("TestUsers/" + part for part in PARTS),
            run="^TestUsers$",
            environment={
                "CORACLE_ETCD_AUTH_TOKEN": tokens,
                "CORACLE_ETCD_SEED": os.environ.get("CORACLE_ETCD_SEED", "1"),
                "CORACLE_ETCD_OPERATIONS": os.environ.get("CORACLE_ETCD_OPERATIONS", OPERATIONS),
                "GOGC": "400",
            },
            # Hashing passwords would take most of the time otherwise.
            flags={**PATIENCE, "bcrypt-cost": 4, **({"auth-token": tokens} if tokens else {})},
            root=ROOT,
            leader_last=True,
        )

    def test_simple_tokens(self):
        self.compare()

    def test_json_web_tokens(self):
        with tempfile.TemporaryDirectory() as directory:
            private, public = pathlib.Path(directory, "private.pem"), pathlib.Path(directory, "public.pem")
            curve = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
            subprocess.run(["openssl", "genpkey", *curve, "-out", private], check=True, capture_output=True)
            subprocess.run(["openssl", "pkey", "-in", private, "-pubout", "-out", public], check=True)
            self.compare(f"jwt,pub-key={public},priv-key={private},sign-method=ES256,ttl=10m")

    def test_certificates(self):
        """If certificates are required, their common names are users."""
        module = coracle.etcd_tests()["Dir"]
        names = ("ca.crt", "server.crt", "server.key.insecure")
        ca, certificate, key = (f"{module}/fixtures/{name}" for name in names)
        tls = ssl.create_default_context(cafile=ca)
        tls.load_cert_chain(certificate, key)
        files = {"trusted-ca-file": ca, "cert-file": certificate, "key-file": key}
        for asked in ("true", "false"):
            with self.subTest(client_cert_auth=asked):
                self.go_test(
                    "differential",
                    "TestCertificates",
                    run="^TestCertificates$",
                    environment={"CORACLE_ETCD_CERT_AUTH": asked},
                    flags={**PATIENCE, "bcrypt-cost": 4, **files, "client-cert-auth": asked},
                    root=ROOT,
                    tls=tls,
                )


if __name__ == "__main__":
    unittest.main(verbosity=2)
