"""A real S3 server that checks signatures (versitygw, at the version in go.mod), and a failing one in front of it."""

import contextlib
import functools
import http.client
import http.server
import pathlib
import socket
import subprocess
import sys
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e"))

import cluster as e2e  # noqa: E402

KEY_ID, SECRET, REGION = "tester", "a/secret+that:nobody-may-see", "eu-north-1"


@functools.cache
def server_program():
    """Builds the server if Go's cache doesn't have it."""
    return e2e.run("go", "-C", HERE, "tool", "-n", "versitygw").strip()


def environment(url):
    return {
        "AWS_ACCESS_KEY_ID": KEY_ID,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_SESSION_TOKEN": "",
        "AWS_REGION": REGION,
        "AWS_ENDPOINT_URL_S3": url,
        "no_proxy": "*",
    }


class Server:
    """Has the bucket "backups", whose objects are the files below `self.bucket`. Ends with the test."""

    def __init__(self, test, flags=(), scheme="http"):
        self.directory = test.directory()
        self.bucket = self.directory / "buckets/backups"
        self.bucket.mkdir(parents=True)
        (self.port,) = e2e.free_ports(1)
        self.flags = flags
        self.environment = environment(f"{scheme}://127.0.0.1:{self.port}")
        self.start()
        test.addCleanup(self.kill)

    def start(self):
        flags = [f"--access={KEY_ID}", f"--secret={SECRET}", f"--region={REGION}", f"--port=127.0.0.1:{self.port}", "--quiet"]
        log_file = self.directory / "log"
        with open(log_file, "ab") as log:
            command = [server_program(), *flags, *self.flags, "posix", self.bucket.parent]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        e2e.ends_with_test(self.process)

        def listens():
            assert self.process.poll() is None, log_file.read_text()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        e2e.wait_until(listens, "the S3 server")

    def kill(self):
        self.process.kill()
        self.process.wait()


REFUSALS = {"500": (500, "InternalError"), "503": (503, "SlowDown"), "full": (403, "QuotaExceeded")}
# After these, another attempt may succeed.
PASSING_FAULTS = ["500", "503", "cut upload", "changed upload", "lost answer", "cut answer", "too short", "too long", "slow"]


class FailingServer(http.server.ThreadingHTTPServer):
    """Passes requests on to `server`. `choose(method, path)` returns the fault for a request, or None.

    Besides REFUSALS and PASSING_FAULTS, there are "silent", which never answers, "late error", which is an error with the
    status 200, and "overwrites", which answers 200 where the server says that the name is taken.
    """

    def __init__(self, test, server):
        super().__init__(("127.0.0.1", 0), FailingHandler)
        self.behind = server
        self.choose = lambda method, path: None
        self.last_headers = None
        self.environment = environment(f"http://127.0.0.1:{self.server_port}")
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def plan(self, *faults, method=None, part=""):
        """The next requests with this method, and this part in their path, get these faults. Returns those that are left."""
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
            with contextlib.suppress(ConnectionError):  # a refusal may come before the body's end
                behind.send(bytes([body[0] ^ 1]) + body[1:] if fault == "changed upload" and body else body)
            answer = behind.getresponse()
            headers = [one for one in answer.getheaders() if one[0].lower() not in ("content-length", "connection")]
            return answer.status, headers, answer.read()

    def answer(self):
        length = int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError
        self.server.last_headers = self.headers
        fault = self.server.choose(self.command, self.path)
        if fault == "silent":
            self.rfile.read()
            raise ConnectionError
        if fault in REFUSALS or fault == "late error":
            status, code = REFUSALS.get(fault, (200, "InternalError"))
            headers, body = [], f"<Error><Code>{code}</Code><Message>planned</Message></Error>".encode()
        else:
            status, headers, body = self.pass_on(body, fault)
        if fault == "lost answer":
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
        self.wfile.write(body[: len(body) // 2] if fault == "cut answer" else body)
        if fault in ("cut answer", "too short", "too long"):
            self.close_connection = True

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer
