"""Archives in moto, from PyPI. It also has STS."""

# suite: named
# needs: python3-venv

import sys
import unittest

import any_server
from any_server import s3_servers
from support import cluster as e2e

VERSION = "5.2.7"


class Moto(any_server.Checks, s3_servers.TargetTest):
    def start_server(self):
        install = ["bin/pip", "install", "--quiet", f"moto[server]=={VERSION}"]
        directory = any_server.installed(f"moto-{VERSION}", [sys.executable, "-m", "venv", "."], install)
        (port,) = e2e.free_ports(1)
        self.start_process([directory / "bin/python", "-m", "moto.server", "--host=127.0.0.1", f"--port={port}"], port)
        return f"http://127.0.0.1:{port}"

    def test_archive_and_restore_with_a_web_identity(self):
        self.environment |= {
            "AWS_ACCESS_KEY_ID": "",
            "AWS_SECRET_ACCESS_KEY": "",
            "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/backup",
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(self.file(b"a.web.token")),
            "AWS_ENDPOINT_URL_STS": self.environment["AWS_ENDPOINT_URL_S3"],
        }
        self.check_archive_and_restore("s3://backups/prod")


if __name__ == "__main__":
    unittest.main()
