"""Where S3 credentials come from, and when they are renewed. One server on loopback stands in for S3, STS, the container
endpoint and IMDS. It checks only key ids and tokens; test_target.py has a server that checks signatures."""

# suite: ci

import calendar
import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import time
import unittest
import urllib.parse

from support import cluster as e2e

TOOL = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", e2e.REPOSITORY / "build/debug")) / "test/compat/s3/target_tool"
SECRET = "nobody-may-see-this"  # a part of each secret and token
ROLE = "arn:aws:iam::123456789012:role/backup"


def error_xml(code, message="planned"):
    return f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"


class Aws(http.server.ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.lifetime_s, self.ahead_s, self.identity_token = 3600, 0, f"{SECRET}+/="
        self.outage = None  # the status of all requests for credentials
        self.issued, self.revoked, self.used, self.fetches = {}, set(), [], 0
        self.region, self.files = None, []
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def now(self):
        return time.time() + self.ahead_s

    def issue(self, source, token_field):
        key_id, expires = f"{source}-{len(self.issued) + 1}", int(self.now()) + self.lifetime_s
        self.issued[key_id] = expires
        expiration = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(expires))
        return {"AccessKeyId": key_id, "SecretAccessKey": SECRET, token_field: f"{SECRET}-{key_id}", "Expiration": expiration}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def s3(self, aws):
        key_id, aws.region = re.search(r"Credential=([^/]+)/\d+/([^/]+)", self.headers["authorization"]).groups()
        token = self.headers["x-amz-security-token"]
        aws.used.append(key_id)
        if abs(calendar.timegm(time.strptime(self.headers["x-amz-date"], "%Y%m%dT%H%M%SZ")) - aws.now()) > 900:
            return 403, error_xml("RequestTimeTooSkewed")
        if key_id in aws.revoked or token != (f"{SECRET}-{key_id}" if key_id in aws.issued else None):
            return 403, error_xml("InvalidAccessKeyId", f"the token was {token}")
        if aws.now() > aws.issued.get(key_id, float("inf")):
            return 400, error_xml("ExpiredToken")
        if "list-type" not in self.path:
            aws.revoked.add("container-1")
            return 200, "x"
        files = "".join(f"<Contents><Key>{name}</Key><Size>1</Size></Contents>" for name in aws.files)
        return 200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{files}</ListBucketResult>"

    def credentials(self, aws, body):
        aws.fetches += 1
        if aws.outage:
            return aws.outage, error_xml("Outage")
        if self.command == "POST":
            form = dict(urllib.parse.parse_qsl(body))
            if (form["Action"], form["RoleArn"], form["WebIdentityToken"]) != ("AssumeRoleWithWebIdentity", ROLE, aws.identity_token):
                return 400, error_xml("InvalidIdentityToken", f"not {form['WebIdentityToken']}")
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in aws.issue("sts", "SessionToken").items())
            return 200, f"<Response xmlns='urn:sts'><Result><Credentials>{fields}</Credentials></Result></Response>"
        if self.path == "/container" and self.headers["authorization"] == aws.identity_token:
            return 200, json.dumps(aws.issue("container", "Token"))
        if self.path == "/process":
            return 200, json.dumps({"Version": 1, **aws.issue("process", "SessionToken")})
        if (self.command, self.path) == ("PUT", "/latest/api/token") and self.headers["x-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, "imds-session"
        if self.headers["x-aws-ec2-metadata-token"] == "imds-session":
            role = self.path.removeprefix("/latest/meta-data/iam/security-credentials/")
            return 200, json.dumps(aws.issue("imds", "Token")) if role == "backup" else "backup\n"
        return 401, f"not {self.headers['authorization']}"

    def respond(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        status, text = self.s3(self.server) if self.path.startswith("/bucket") else self.credentials(self.server, body)
        self.send_response_only(status)
        self.send_header("Date", self.date_time_string(self.server.now()))
        self.send_header("Content-Length", len(text))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_PUT = do_POST = respond


def keys(key_id):
    return f"aws_access_key_id = {key_id}\naws_secret_access_key = {SECRET}\n"


class Credentials(e2e.TestCase):
    def setUp(self):
        self.aws = Aws()
        self.addCleanup(self.aws.server_close)
        self.addCleanup(self.aws.shutdown)
        self.home = self.directory()
        (self.home / ".aws").mkdir()
        self.environment = {"HOME": str(self.home), "AWS_ENDPOINT_URL": self.aws.url, "no_proxy": "*"}
        self.token_file = self.write("token", self.aws.identity_token + "\n")
        fetch = f"import urllib.request as r; print(r.urlopen('{self.aws.url}/process').read().decode())"
        self.process = f'credential_process = {sys.executable} -c "{fetch}"\n'
        self.web_identity = {"AWS_WEB_IDENTITY_TOKEN_FILE": self.token_file, "AWS_ROLE_ARN": ROLE}
        self.container = {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.aws.url}/container",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": self.token_file,
        }

    def write(self, name, text):
        (self.home / "new").write_text(text)
        return str((self.home / "new").rename(self.home / name))

    def start(self, verb="repeat"):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        self.tool = subprocess.Popen([TOOL, "s3://bucket", "", verb, "", ""], env=e2e.clean_environment() | self.environment, **pipes)
        e2e.kill_at_exit(self.tool)
        self.addCleanup(self.stop, self.tool)

    def stop(self, tool):
        if tool.returncode is None:
            output = tool.communicate(timeout=e2e.WAIT_S)[0]
            self.assertEqual(tool.returncode, 0, output)

    def outcome(self, line):
        self.assertNotIn(SECRET, line)
        return self.aws.used[-1] if line == "ok: \n" else line

    def request(self):
        """Returns the key id with which the running process succeeded, or its error."""
        print(file=self.tool.stdin, flush=True)
        return self.outcome(self.tool.stdout.readline())

    def once(self):
        self.start()
        return self.outcome(self.tool.communicate("\n", timeout=e2e.WAIT_S)[0])

    def test_the_order_is_that_of_the_aws_cli(self):
        self.environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = self.aws.url
        self.assertRegex(self.once(), "^config: .*no AWS credentials")
        self.assertEqual(self.aws.fetches, 0)
        self.environment["AWS_EC2_METADATA_DISABLED"] = "false"
        self.assertEqual(self.once(), "imds-1")
        self.environment |= self.container
        self.assertEqual(self.once(), "container-2")
        self.write(".aws/config", "[default]\n" + keys("config"))
        self.assertEqual(self.once(), "config")
        self.write(".aws/config", "[default]\n" + keys("config") + self.process)
        self.assertEqual(self.once(), "process-3")
        self.write(".aws/credentials", "[default]\n" + keys("file"))
        self.assertEqual(self.once(), "file")
        self.environment |= self.web_identity
        self.assertEqual(self.once(), "sts-4")
        self.environment |= {"AWS_ACCESS_KEY_ID": "environment", "AWS_SECRET_ACCESS_KEY": SECRET}
        self.assertEqual(self.once(), "environment")

    def test_a_profile_in_named_files(self):
        del self.environment["AWS_ENDPOINT_URL"]
        config = f"[default]\nendpoint_url = {self.aws.url}\n[profile work]\nregion = eu-west-3\nendpoint_url = {self.aws.url}\n"
        self.environment["AWS_CONFIG_FILE"] = self.write("config", config)
        self.environment["AWS_SHARED_CREDENTIALS_FILE"] = self.write("keys", f"[work]\n{keys('work')}[default]\n{keys('home')}")
        self.assertEqual((self.once(), self.aws.region), ("home", "us-east-1"))
        self.environment["AWS_PROFILE"] = "work"
        self.assertEqual((self.once(), self.aws.region), ("work", "eu-west-3"))
        self.environment["AWS_PROFILE"] = "typo"
        self.assertRegex(self.once(), "^config: .*profile typo doesn't exist")

    def test_a_broken_source_never_falls_through(self):
        self.environment |= self.container
        for profile, error in (
            (f"role_arn = {ROLE}\nsource_profile = default\n{keys('source')}", "^config: .*source_profile, which isn't supported"),
            ("sso_session = work\n", "^config: .*sso_session, which isn't supported"),
            ("aws_access_key_id = half\n", "^config: .*incomplete"),
            (f"{SECRET}\n", "^config: .*config, line 2"),
            (f"credential_process = echo {SECRET}\n", "^config: .*must print JSON"),
            (f"credential_process = echo {SECRET} >&2; false\n", "^no_permission: .*exited with status 1"),
            (f"web_identity_token_file = /missing\nrole_arn = {ROLE}\n", "^config: .*/missing can't be read"),
        ):
            self.write(".aws/config", "[default]\n" + profile)
            self.assertRegex(self.once(), error)
        self.assertEqual((self.aws.fetches, self.aws.used), (0, []))

    def test_failures_of_endpoints_are_classified(self):
        plain = self.environment
        for source in (self.web_identity, self.container):
            self.environment, self.aws.outage = plain | source, 503
            self.assertRegex(self.once(), "^network: .*responded with 503")
            self.aws.outage, self.aws.identity_token = None, "another"
            self.assertRegex(self.once(), "^no_permission: .*responded with 40")
        self.environment = plain | self.web_identity | {"AWS_ENDPOINT_URL_STS": f"http://127.0.0.1:{e2e.free_ports(1)[0]}"}
        self.assertRegex(self.once(), "^network: .*STS")

    def test_a_changed_file_is_read_again(self):
        self.write(".aws/credentials", "[default]\n" + keys("first"))
        self.start()
        self.assertEqual(self.request(), "first")
        self.write(".aws/credentials", "[default]\n" + keys("second"))
        e2e.wait_until(lambda: self.request() == "second", "the new key")
        self.write(".aws/credentials", "[default]\n" + keys("third"))
        self.aws.revoked.add("second")
        self.assertEqual(self.request(), "third")
        self.aws.revoked.add("third")
        self.assertRegex(self.request(), "^no_permission: .*check the credentials from the shared credentials file")

    def test_rejected_credentials_are_replaced_with_the_rotated_token(self):
        plain = self.environment
        for source in (self.web_identity, self.container):
            self.environment = plain | source
            self.start()
            first = self.request()
            self.assertIn(first, self.aws.issued)
            self.assertEqual(self.request(), first)
            self.aws.identity_token += "rotated"
            self.write("token", self.aws.identity_token)
            self.aws.revoked.add(first)
            self.assertIn(self.request(), self.aws.issued.keys() - {first})

    def test_credentials_are_renewed_before_they_expire(self):
        """The server's clock is behind, so it rejects nothing."""
        self.write(".aws/config", "[default]\n" + self.process)
        self.aws.ahead_s, self.aws.lifetime_s = -200, 208
        self.start()
        self.assertEqual(self.request(), "process-1")
        e2e.wait_until(lambda: self.request() == "process-2", "new credentials")

    def test_valid_credentials_outlast_a_failed_refresh(self):
        self.environment |= self.container
        self.start()
        self.assertEqual(self.request(), "container-1")
        self.aws.outage = 500
        self.write(".aws/config", "[default]\n")  # a reason to refresh
        e2e.wait_until(lambda: self.assertEqual(self.request(), "container-1") or self.aws.fetches > 1, "a refresh")
        self.assertEqual(self.request(), "container-1")
        self.aws.revoked.add("container-1")
        self.assertRegex(self.request(), "^network: .*rejected the credentials, and the container endpoint responded with 500")
        self.aws.outage = None
        e2e.wait_until(lambda: self.request() == "container-2", "new credentials")

    def test_threads_share_one_refresh(self):
        self.environment |= self.container
        self.aws.files = [f"file-{number}" for number in range(100)]  # the first read revokes the credentials
        self.start("read_all")
        self.assertEqual(self.tool.communicate(timeout=e2e.WAIT_S)[0], "x" * 100)
        self.assertEqual(list(self.aws.issued), ["container-1", "container-2"])

    def test_a_wrong_clock_is_corrected(self):
        self.environment |= self.web_identity
        for self.aws.ahead_s in (86400, -86400):
            self.start()
            self.assertIn(self.request(), self.aws.issued)
            self.aws.used.clear()
            self.assertIn(self.request(), self.aws.issued)
            self.assertEqual(len(self.aws.used), 1)
            self.aws.ahead_s = 0  # the system clock was stepped
            self.assertIn(self.request(), self.aws.issued)


if __name__ == "__main__":
    unittest.main()
