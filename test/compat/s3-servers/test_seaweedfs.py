"""Archives in SeaweedFS. Takes `weed` from the PATH, or else from conda-forge, for which it needs micromamba."""

# suite: named

import json
import shutil
import unittest

import any_server
from any_server import s3_servers
from support import cluster as e2e

VERSION = "4.18"


def weed():
    if shutil.which("weed"):
        return "weed"
    assert shutil.which("micromamba"), "install SeaweedFS's `weed`, or micromamba"
    install = ["micromamba", "create", "--quiet", "--yes", "--prefix=./env", "--channel=conda-forge", f"seaweedfs={VERSION}"]
    return any_server.installed(f"seaweedfs-{VERSION}", install) / "env/bin/weed"


class SeaweedFS(any_server.Checks, s3_servers.TargetTest):
    def setUp(self):
        super().setUp()
        # It listens before its volume server has registered.
        e2e.wait_until(lambda: self.attempt("create", "ready", self.file(b"1")).returncode == 0, "a volume")
        self.call("remove", "ready", "")

    def start_server(self):
        place = self.directory()
        credentials = [{"accessKey": s3_servers.KEY_ID, "secretKey": s3_servers.SECRET}]
        identity = {"name": "tester", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
        (place / "s3.json").write_text(json.dumps({"identities": [identity]}))
        names = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        ports = e2e.free_ports(len(names))
        flags = [f"-dir={place}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", f"-s3.config={place}/s3.json"]
        flags += ["-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256", "-volume.max=100", "-master.telemetry=false"]
        self.start_process([weed(), "server", *flags, *(f"-{name}={port}" for name, port in zip(names, ports))], ports[0], cwd=place)
        return f"http://127.0.0.1:{ports[0]}"

    def test_signatures_are_checked(self):
        self.environment["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.call("list", "", "", fails="^no_permission: .*SignatureDoesNotMatch")


if __name__ == "__main__":
    unittest.main()
