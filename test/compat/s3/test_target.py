"""An archive's target in S3, call by call, against a real server and a failing one. e2e/test_archive_s3.py has the archiver."""

# suite: nightly
# needs: go

import concurrent.futures
import random
import re
import subprocess
import threading
import time
import unittest

from support import cluster as e2e
from support import s3_servers


class Target(s3_servers.TargetTest):
    def setUp(self):
        self.server = s3_servers.Server(self)
        self.front = s3_servers.FailingServer(self, self.server)
        self.environment = dict(self.front.environment)
        self.objects = self.server.bucket / "of/prod"

    def test_files_are_created_once(self):
        self.environment = self.server.environment
        for name, content in (("empty", b""), ("small", b"one"), ("large", random.randbytes(3_000_000))):
            self.create(name, content)
            self.create(name, content, fails=f"^exists: can't create {name} in the archive s3://backups/of/prod")
            self.create(name, b"another", fails="^exists")
            self.assert_content(name, content)
        self.assertEqual(self.call("list", "", ""), "empty 0\nlarge 3000000\nsmall 3\n")
        for _ in range(2):
            self.call("remove", "small", "")
        self.call("read", "small", self.file(b""), fails="^no_file")
        self.place = "s3://backups"  # doesn't see what is below a prefix
        self.create("top", b"1")
        self.assertEqual(self.call("list", "", ""), "top 1\n")

    def test_one_of_several_writers_wins(self):
        self.environment = self.server.environment
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            outcomes = list(pool.map(lambda i: self.attempt("create", "one", self.file(b"%d" % i)).stderr[:6], range(4)))
        self.assertEqual(sorted(outcomes), ["", "exists", "exists", "exists"])
        self.assert_content("one", b"%d" % outcomes.index(""))

    def test_listing_has_pages(self):
        self.objects.mkdir(parents=True)
        names = [f"{kind}-{i:04}" for kind in "ab" for i in range(1100)]
        for name in [*names, "a-0500 & <foreign>", "a-0600\x01", "a%2D9999"]:
            (self.objects / name).write_bytes(b"12")
        left = self.front.plan(None, "too short", "cut response", None, "503")
        self.assertEqual(self.call("list", "", "").split()[::2], names)
        self.assertEqual(left, [])
        self.assertEqual(self.call("list", "a-", "a-0009").split()[::2], names[10:1100])
        self.assertEqual(self.call("list", "b-", "a-0009").split()[::2], names[1100:])
        self.assertEqual(self.call("list", "a-", "b-0009"), "")

    def test_transient_faults_are_retried(self):
        self.key_file = self.file(b"5a" * 32)
        content = b"readable " * 30_000
        for number, fault in enumerate(s3_servers.TRANSIENT_FAULTS):
            with self.subTest(fault):
                name = f"file-{number}"
                left = self.front.plan(fault, fault, part=name)
                self.create(name, content)
                self.assertLess(len(left), 2)
                self.assertNotIn(b"readable", (self.objects / name).read_bytes())
                self.front.plan(fault, fault)
                self.assert_content(name, content)
                self.front.plan(fault, fault)
                self.assertEqual(self.call("list", name, ""), f"{name} {len(content)}\n")

    def test_a_lost_rejection_is_not_a_success(self):
        self.create("one", b"the same")
        self.front.plan("lost response", part="/one")
        self.create("one", b"the same", fails="^exists")

    def test_a_silent_server_times_out(self):
        left = self.front.plan("silent", part="/one")
        self.create("one", b"1")
        self.assertEqual(left, [])

    def test_a_listing_may_take_longer_than_the_first_timeout(self):
        self.create("one", b"1")
        attempts = []
        self.front.choose = lambda _, path: attempts.append(path) or time.sleep(13)
        self.assertEqual(self.call("list", "", ""), "one 1\n")
        self.assertGreater(len(attempts), 1)

    def test_persistent_faults_are_explained(self):
        for fault, text in (
            ("500", "^network: can't create one in the archive s3://.* responded with 500 InternalError"),
            ("cut upload", "^network"),
            ("full", "^no_space: .*free up space in the bucket"),
            ("overwrites", "^config: .*ignores If-None-Match"),
        ):
            self.front.choose = lambda method, path: fault if fault == "overwrites" or "/one" in path else None
            self.create("one", b"12345678", fails=text)
            self.assertEqual(self.call("list", "", ""), "")

    def test_large_files_use_multipart_uploads(self):
        content = random.randbytes(1 << 20) * 65 + b"end"
        faults = {"partNumber=2": ["cut upload"], "large?uploadId": ["late error", "lost response"]}
        checksums = []

        def choose(method, path):
            checksums.extend([self.front.last_headers["content-md5"]] * (method == "PUT"))
            return next((left.pop(0) for part, left in faults.items() if part in path and left), None)

        self.front.choose = choose
        self.create("large", content)
        self.assertEqual(list(faults.values()), [[], []])
        self.assertTrue(checksums and all(checksums), "Object Lock demands a checksum with each part")
        self.environment = self.server.environment
        self.create("large", content[1:], fails="^exists")
        self.assert_content("large", content)

    def test_an_outage_during_a_multipart_upload_wastes_no_part(self):
        content = random.randbytes(1 << 20) * 65
        parts = []

        def choose(_, path):
            parts.extend(re.findall(r"partNumber=(\d+)", path))
            return "503" if "partNumber=2" in path and parts.count("2") <= 6 else None  # more than the usual attempts

        self.front.choose = choose
        self.create("large", content)
        self.assertEqual(parts, ["1"] + ["2"] * 7)
        self.assert_content("large", content)

    def test_a_command_waits_for_a_server_that_is_starting(self):
        self.environment = self.server.environment | {"AS_COMMAND": "1"}
        self.server.kill()
        command, environment = [s3_servers.TOOL, self.place, "", "list", "", ""], e2e.clean_environment() | self.environment
        with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as tool:
            self.assertRegex(tool.stderr.readline(), r"^retry: .*connect.*; retrying for up to \d s$")
            self.server.start()
        self.assertEqual(tool.returncode, 0)

    def test_a_batch_is_read_concurrently_over_few_connections(self):
        self.objects.mkdir(parents=True)
        for number in range(64):
            (self.objects / f"file-{number:02}").write_text(f"{number} ")
        together = threading.Barrier(16, timeout=e2e.WAIT_S)

        def wait_for_the_others(_, path):
            if "/file-" in path:
                together.wait()

        self.front.choose = wait_for_the_others
        self.assertEqual(self.call("read_all", "file-", "").split(), [str(number) for number in range(64)])
        self.assertEqual(len(self.front.client_ports), 16)

    def test_a_batch_aborts_on_a_failing_server(self):
        self.objects.mkdir(parents=True)
        for number in range(64):
            (self.objects / f"file-{number:02}").touch()
        asked = set()
        self.front.choose = lambda _, path: asked.add(path) or "500" if "/file-" in path else None
        self.call("read_all", "file-", "", fails="^network: .*responded with 500")
        self.assertLessEqual(len(asked), 16)

    def test_object_lock(self):
        self.environment = s3_servers.Server(self, backend_flags=[f"--versioning-dir={self.directory()}"]).environment
        self.check_object_lock()

    def test_virtual_hosts(self):
        server = s3_servers.Server(self, ["--virtual-domain=localhost"])
        url = f"http://localhost:{server.port}"
        self.environment = {**s3_servers.environment(url), "AWS_S3_ADDRESSING_STYLE": "virtual"}
        self.create("one", b"1")
        self.assertEqual(self.call("list", "", ""), "one 1\n")
        self.assertEqual((server.bucket / "of/prod/one").read_bytes(), b"1")
        self.place = "s3://missing"
        self.call("list", "", "", fails=f"http://missing.localhost:{server.port} responded with 404 NoSuchBucket")

    def test_rejections_are_classified(self):
        for method, rejection, error in (
            ("PUT", (400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded"), "no_space"),
            ("PUT", (507, "XMinioStorageFull", "Storage backend has reached its minimum free drive threshold."), "no_space"),
            ("PUT", (403, "AccessDenied", "Cannot upload files, storage cap exceeded."), "no_space"),
            ("PUT", (429, "QuotaExceeded", "Too many requests"), "network"),
            ("GET", (403, "QuotaExceeded", "Too much traffic"), "network"),
            ("GET", (403, "AccessDenied", "Transaction cap exceeded"), "network"),
            ("PUT", (403, "AccessDenied", "Not authorized for the bucket quota-backups"), "no_permission"),
            ("PUT", (403, "RequestTimeTooSkewed", "and there is no Date header"), "network"),
            ("PUT", (400, "KMS.ThrottlingException", "Rate exceeded"), "network"),
            ("PUT", (400, "KMS.DisabledException", "arn:aws:kms:key is disabled."), "config"),
            ("GET", (400, "ExpiredToken", "The provided token has expired."), "no_permission"),
            ("DELETE", (400, "InvalidRequest", "Object is WORM protected and cannot be overwritten"), "io"),
        ):
            self.front.choose = lambda its, path: rejection if its == method and "/one" in path else None
            verb = {"PUT": "create", "GET": "read", "DELETE": "remove"}[method]
            self.call(verb, "one", self.file(b"1"), fails=f"^{error}: .*{rejection[1]}")

    def test_wrong_settings_are_named(self):
        for name, value, text in (
            ("AWS_SECRET_ACCESS_KEY", "wrong", "^no_permission: .*check the credentials from the environment"),
            ("AWS_SECRET_ACCESS_KEY", "", "^config: .*incomplete; set AWS_SECRET_ACCESS_KEY"),
            ("AWS_ACCESS_KEY_ID", "nobody", "^no_permission: .*check the credentials from the environment"),
            ("AWS_REGION", "us-west-2", f"^config: .*set AWS_REGION={s3_servers.REGION}"),
            ("AWS_ENDPOINT_URL_S3", "localhost", "^config: .*must have the form"),
            ("AWS_ENDPOINT_URL_S3", f"http://127.0.0.1:{e2e.free_ports(1)[0]}", "^network: .*check the server"),
        ):
            self.environment = {**self.server.environment, name: value}
            self.call("list", "", "", fails=text)
        self.environment, self.place = self.server.environment, "s3://missing/prefix"
        self.call("list", "", "", fails="^config: .*create the bucket")

    def test_the_session_token_is_signed(self):
        self.environment["AWS_SESSION_TOKEN"] = "for/an+hour="
        self.assertNotIn("an+hour", self.attempt("list", "", "").stderr)
        self.assertEqual(self.front.last_headers["x-amz-security-token"], "for/an+hour=")
        self.assertIn("x-amz-security-token", self.front.last_headers["authorization"])

    def test_certificates_are_checked(self):
        certs = self.make_certificates()
        flags = [f"--cert={certs}/node-1.crt", f"--key={certs}/node-1.key"]
        self.environment = s3_servers.Server(self, flags, "https").environment
        self.create("one", b"1", fails="^config: .*AWS_CA_BUNDLE")
        self.environment["AWS_CA_BUNDLE"] = str(certs / "ca.crt")
        self.create("one", b"1")

    def test_libcurl_is_only_loaded_for_s3(self):
        self.assertNotIn("curl", e2e.run("ldd", e2e.BINARY))
        broken = self.directory()
        (broken / "libcurl.so.4").touch()
        self.environment["LD_LIBRARY_PATH"] = str(broken)
        self.call("list", "", "", fails="^config: .*install the package libcurl4")
        self.place = self.directory()
        self.create("one", b"1")


if __name__ == "__main__":
    unittest.main()
