"""A real S3 server that checks signatures (versitygw, at the version in go.mod), a fault-injecting proxy in front of it, and code
shared by the tests of all servers."""

import base64
import contextlib
import fcntl
import functools
import hashlib
import hmac
import http.client
import http.server
import os
import pathlib
import socket
import subprocess
import threading
import time

from support import cluster as e2e

GO_MODULE = e2e.REPOSITORY / "test/compat/s3"
KEY_ID, SECRET, REGION = "tester", "a/secret+that:nobody-may-see", "eu-north-1"
TOOL = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", e2e.REPOSITORY / "build/debug")) / "test/compat/s3/target_tool"


@functools.cache
def server_program():
    """Builds the server if Go's cache doesn't have it. Tests that run at the same time would each do that, so they take a lock."""
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return e2e.run("go", "-C", GO_MODULE, "tool", "-n", "versitygw").strip()


def environment(url):
    return {
        "AWS_ACCESS_KEY_ID": KEY_ID,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_SESSION_TOKEN": "",
        "AWS_REGION": REGION,
        "AWS_ENDPOINT_URL_S3": url,
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "no_proxy": "*",
    }


def request(settings, method, path, query="", body=b"", headers=None):
    """Sends a signed request to the server that the environment `settings` names. The request must succeed. Returns the response
    body."""
    host, now = settings["AWS_ENDPOINT_URL_S3"].removeprefix("http://"), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    body_hash, scope = hashlib.sha256(body).hexdigest(), f"{now[:8]}/{REGION}/s3/aws4_request"
    md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
    headers = {"host": host, "x-amz-date": now, "x-amz-content-sha256": body_hash, "content-md5": md5, **(headers or {})}
    names = sorted(headers)
    canonical = [method, path, query, *(f"{name}:{headers[name]}" for name in names), "", ";".join(names), body_hash]
    to_sign = ["AWS4-HMAC-SHA256", now, scope, hashlib.sha256("\n".join(canonical).encode()).hexdigest()]
    key = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), "\n".join(to_sign)]:
        key = hmac.digest(key, part.encode(), "sha256")
    headers["authorization"] = f"{to_sign[0]} Credential={KEY_ID}/{scope}, SignedHeaders={';'.join(names)}, Signature={key.hex()}"
    with contextlib.closing(http.client.HTTPConnection(host, timeout=e2e.WAIT_S)) as connection:
        connection.request(method, f"{path}?{query}".rstrip("?"), body, {**headers, "content-type": "application/xml"})
        response = connection.getresponse()
        text = response.read().decode()
    assert response.status // 100 == 2, (method, path, response.status, text)
    return text


def create_bucket(settings, name, locked=False):
    """With `locked`, each new object is under Object Lock for a day."""
    location = f"<CreateBucketConfiguration><LocationConstraint>{REGION}</LocationConstraint></CreateBucketConfiguration>"
    request(settings, "PUT", f"/{name}", "", location.encode(), {"x-amz-bucket-object-lock-enabled": "true"} if locked else {})
    if locked:
        rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
        body = f"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"
        request(settings, "PUT", f"/{name}", "object-lock=", body.encode())


def start_process(command, port, log_file, host="127.0.0.1", **options):
    """Returns a server's process, once it listens."""
    with open(log_file, "ab") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)
    e2e.kill_at_exit(process)

    def listens():
        assert process.poll() is None, log_file.read_text()[-4000:]
        with socket.socket() as probe:
            return probe.connect_ex((host, port)) == 0

    e2e.wait_until(listens, "the S3 server")
    return process


class TargetTest(e2e.TestCase):
    """Calls a target through target_tool. A test sets `environment`."""

    place, key_file = "s3://backups/of/prod", ""

    def attempt(self, *arguments):
        command = [TOOL, self.place, self.key_file, *arguments]
        environment = {**e2e.clean_environment(), **self.environment}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S)
        self.assertNotIn(SECRET, done.stderr)
        return done

    def call(self, *arguments, fails=None):
        done = self.attempt(*arguments)
        self.assertEqual(done.returncode, 1 if fails else 0, done.stderr)
        self.assertRegex(done.stderr, fails or "^$")
        return done.stdout

    def file(self, content):
        path = self.directory() / "file"
        path.write_bytes(content)
        return path

    def create(self, name, content, fails=None):
        self.call("create", name, self.file(content), fails=fails)

    def assert_content(self, name, content):
        path = self.file(b"what was there before")
        self.call("read", name, path)
        self.assertTrue(path.read_bytes() == content, name)

    def check_object_lock(self):
        create_bucket(self.environment, "locked", locked=True)
        self.place = "s3://locked/prod"
        self.create("one", b"first")
        self.create("one", b"second", fails="^exists")
        self.assert_content("one", b"first")
        self.call("remove", "one", "")
        self.assertEqual(self.call("list", "", ""), "")
        self.call("read", "one", self.file(b""), fails="^no_file")
        self.assertRegex(request(self.environment, "GET", "/locked", "prefix=prod%2Fone&versions="), "<Size>5</Size>")


class Server:
    """Has the bucket "backups", whose objects are the files below `self.bucket`. Stops when the test ends."""

    def __init__(self, test, flags=(), scheme="http", backend_flags=(), host="127.0.0.1"):
        self.directory, self.host = test.directory(), host
        self.bucket = self.directory / "buckets/backups"
        self.bucket.mkdir(parents=True)
        (self.port,) = e2e.free_ports(1)
        self.flags = [*flags, "posix", *backend_flags]
        self.environment = environment(f"{scheme}://{host}:{self.port}")
        self.start()
        test.addCleanup(self.kill)

    def start(self):
        flags = [f"--access={KEY_ID}", f"--secret={SECRET}", f"--region={REGION}", f"--port={self.host}:{self.port}", "--quiet"]
        command = [server_program(), *flags, *self.flags, self.bucket.parent]
        self.process = start_process(command, self.port, self.directory / "log", self.host)

    def kill(self):
        self.process.kill()
        self.process.wait()


REJECTIONS = {"500": (500, "InternalError"), "503": (503, "SlowDown"), "full": (403, "QuotaExceeded")}
# After these, another attempt may succeed.
TRANSIENT_FAULTS = ["500", "503", "cut upload", "changed upload", "lost response", "cut response", "too short", "too long", "slow"]


class FailingServer(http.server.ThreadingHTTPServer):
    """Forwards requests to `server`. `choose(method, path)` returns the fault for a request, or None.

    Besides REJECTIONS and TRANSIENT_FAULTS, there are "silent", which never responds, "late error", which is an error with the
    status 200, and "overwrites", which returns 200 where the server reports that the object exists. A tuple of status, code and
    message is that rejection.
    """

    request_queue_size = 64

    def __init__(self, test, server):
        super().__init__(("127.0.0.1", 0), FailingHandler)
        self.behind = server
        self.choose = lambda method, path: None
        self.last_headers, self.client_ports = None, set()
        self.environment = environment(f"http://127.0.0.1:{self.server_port}")
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def plan(self, *faults, method=None, part=""):
        """Schedules these faults for the next requests with this method and this path substring. Returns the list of pending
        faults."""
        left = list(faults)
        self.choose = lambda its, path: left.pop(0) if left and method in (None, its) and part in path else None
        return left


class FailingHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):  # either side was killed
            super().handle()

    def pass_on(self, body, fault):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.behind.port, e2e.WAIT_S)) as behind:
            behind.putrequest(self.command, self.path, skip_host=True, skip_accept_encoding=True)
            for name, value in self.headers.items():
                if name.lower() != "expect":
                    behind.putheader(name, value)
            behind.endheaders()
            if fault == "cut upload":
                behind.send(body[: len(body) // 2])
                raise ConnectionError
            with contextlib.suppress(ConnectionError):  # a rejection may come before the body's end
                behind.send(bytes([body[0] ^ 1]) + body[1:] if fault == "changed upload" and body else body)
            reply = behind.getresponse()
            headers = [one for one in reply.getheaders() if one[0].lower() not in ("content-length", "connection")]
            return reply.status, headers, reply.read()

    def reply(self):
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError
        self.server.last_headers = self.headers
        self.server.client_ports.add(self.client_address[1])
        fault = self.server.choose(self.command, self.path)
        if fault == "silent":
            self.rfile.read()
            raise ConnectionError
        if fault in REJECTIONS or fault == "late error" or isinstance(fault, tuple):
            status, code, message = fault if isinstance(fault, tuple) else (*REJECTIONS.get(fault, (200, "InternalError")), "planned")
            headers, body = [], f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        else:
            status, headers, body = self.pass_on(body, fault)
        if fault == "lost response":
            raise ConnectionError
        if fault == "overwrites" and status == 412:
            status, body = 200, b""
        if fault == "slow":
            time.sleep(0.3)
        if self.command == "HEAD":
            body = b""
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.send_header("Content-Length", {"too short": len(body) // 2, "too long": len(body) + 7}.get(fault, len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if fault == "cut response" else body)
        if fault in ("cut response", "too short", "too long"):
            self.close_connection = True

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = reply
