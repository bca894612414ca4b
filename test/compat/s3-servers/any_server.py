"""The cases that every S3 server must pass. The tests in this directory download large servers, so `./dev test --all` omits
them."""

import random
import re
import shutil
import subprocess

from support import cluster as e2e
from support import s3_servers


def installed(name, *commands):
    """Returns a directory below build/, in which the commands have run. `name` includes the version."""
    folder = e2e.REPOSITORY / "build/s3-servers" / name
    if not (folder / "installed").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for command in commands:
            subprocess.run(command, cwd=folder, check=True)
        (folder / "installed").touch()
    return folder


class Checks:
    """Is mixed into a TargetTest whose start_server() returns a URL."""

    def setUp(self):
        super().setUp()
        self.environment = s3_servers.environment(self.start_server())
        s3_servers.create_bucket(self.environment, "backups")

    def start_process(self, command, port, **options):
        process = s3_servers.start_process(command, port, self.directory() / "log", **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def test_files(self):
        contents = {"empty": b"", "in-parts": random.randbytes(1 << 20) * 65, "small": b"one"}
        for name, content in contents.items():
            self.create(name, content)
            self.create(name, content[::-1], fails="^exists")
            self.assert_content(name, content)
        self.assertEqual(self.call("list", "", ""), "".join(f"{name} {len(content)}\n" for name, content in contents.items()))
        for _ in range(2):
            self.call("remove", "small", "")
        self.call("read", "small", self.file(b""), fails="^no_file")
        self.place = "s3://missing/prod"
        self.call("list", "", "", fails="^config: .*create the bucket")

    def test_pages_and_batches(self):
        names = [f"a-{number:04}" for number in range(1050)]
        # One at a time: SeaweedFS 4 may fail concurrent writes to a new bucket with 500 (seaweedfs/seaweedfs#11031).
        for name in [*names, "a-0500%20%26%3C", "b"]:
            s3_servers.request(self.environment, "PUT", f"/backups/of/prod/{name}", body=f"{name} ".encode())
        self.assertEqual(self.call("list", "a-", "a-0009").split()[::2], names[10:])
        self.assertEqual(self.call("read_all", "a-00", "").split(), names[:100])

    def test_object_lock(self):
        self.check_object_lock()
        self.create("one", b"after the delete marker")
        self.assert_content("one", b"after the delete marker")
        content = random.randbytes(1 << 20) * 65
        self.create("in-parts", content)
        self.assert_content("in-parts", content)

    def test_archive_and_restore_with_object_lock(self):
        s3_servers.create_bucket(self.environment, "locked", locked=True)
        self.check_archive_and_restore("s3://locked/prod")

    def check_archive_and_restore(self, target):
        cluster, place = self.cluster(1).start(), self.directory()
        cluster.wait_until_writable()
        with open(place / "log", "wb") as log:
            command = [e2e.BINARY, "archive", target, "--no-encryption", f"--endpoints={cluster.endpoints()}"]
            archiver = subprocess.Popen(command, stderr=log, env=e2e.clean_environment() | self.environment)
        e2e.kill_at_exit(archiver)
        self.addCleanup(archiver.wait)
        self.addCleanup(archiver.kill)

        def restores(revision):
            self.assertIsNone(archiver.poll(), (place / "log").read_text())
            shutil.rmtree(place / "restored", ignore_errors=True)
            flags = ["--id=restored", f"--data-dir={place}/restored/data"]
            done = e2e.coracle("restore", target, *flags, environment=self.environment)
            return done.returncode == 0 and int(re.search(r"up to revision (\d+)", done.stdout)[1]) >= revision

        for key in ("first", "second"):  # the second one comes after the base backup
            revision = cluster.nodes[0].request("POST", "/v1/data", {"k": key, "v": f"{key} value"}).json()["revision"]
            e2e.wait_until(lambda: restores(revision), f"revision {revision} in the archive", interval=0.5)
        done = e2e.coracle("archive", "check", target, environment=self.environment)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

        api, rpc = e2e.free_ports(2)
        flags = [f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("restored", place / "restored", ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        node.start()
        self.addCleanup(node.end)
        for key in ("first", "second"):
            get = ["get", key, f"--endpoints=127.0.0.1:{api}"]
            e2e.wait_until(lambda: f"{key} value" in e2e.coracle(*get).stdout, f"the restored key {key}")
