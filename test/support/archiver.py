"""Shared helpers for the tests of `coracle archive`: an archiver process, and clusters restored from its target."""

import base64
import ctypes
import glob
import hashlib
import http.client
import json
import re
import signal
import struct
import subprocess
import time

from support import cluster as e2e
from support.memory_limits import create_cgroup

UNOBSERVED_S_MAX = 10  # ARCHIVE_UNOBSERVED_MS_MAX


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def call(node, path, body):
    """Calls the etcd JSON gateway of a Coracle node or an etcd."""
    connection = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
    try:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        response = connection.getresponse()
        result = json.load(response)
    finally:
        connection.close()
    assert response.status == 200, result
    return result


def put(node, key, value="value", **more):
    return int(call(node, "kv/put", {"key": encoded(key), "value": encoded(value), **more})["header"]["revision"])


def contents(node, revision=0):
    """Returns all keys, with their values, revisions, versions and leases."""
    return call(node, "kv/range", {"key": "AA==", "range_end": "AA==", "revision": revision}).get("kvs", [])


def next_second():
    """Waits for the next wall-clock second, and returns it as an RFC 3339 timestamp."""
    second = int(time.time()) + 1
    time.sleep(second + 0.01 - time.time())
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))


class Clock:
    """A fake wall clock (libfaketime) for processes that are started with `environment`."""

    def __init__(self, test):
        (library,) = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")
        self.file = test.directory() / "offset"
        self.environment = {
            "LD_PRELOAD": library,
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
        self.set(0)

    def set(self, offset_s):
        self.file.with_suffix(".new").write_text(f"{offset_s:+d}\n")
        self.file.with_suffix(".new").rename(self.file)


def unpack(stored):
    """Returns the change files in an object changes-N or merged-N-M: src/backup/archive/change_file.h."""
    zstd, frame = ctypes.CDLL("libzstd.so.1"), stored[8:-32]
    content = ctypes.create_string_buffer(zstd.ZSTD_getFrameContentSize(frame, ctypes.c_size_t(len(frame))))
    assert zstd.ZSTD_decompress(content, ctypes.c_size_t(len(content)), frame, ctypes.c_size_t(len(frame))) == len(content)
    files, rest = [], content.raw
    while rest:
        end = 4 + int.from_bytes(rest[:4], "little")
        files.append(rest[4:end])
        rest = rest[end:]
    return files


def base_backup_count(path):
    """Returns the size of the catalog in an object changes-N."""
    return struct.unpack_from("<I", unpack(path.read_bytes())[0], 168)[0]


def append_idle_files(target, count):
    """Appends empty change files to a stopped, unencrypted archive, as if a long time had passed."""
    file = unpack(max(target.glob("changes-*")).read_bytes())[0]
    (number,), (copy_count,) = struct.unpack_from("<Q", file, 8), struct.unpack_from("<I", file, 168)
    header = bytearray(file[: 172 + 184 * copy_count])
    header[40:48] = header[56:64]  # the file begins at the revision at which it ends
    for number in range(number + 1, number + 1 + count):
        header[8:16], header[136:168] = struct.pack("<Q", number), file[-32:]
        file = bytes(header) + hashlib.sha256(header).digest()
        content = struct.pack("<I", len(file)) + file
        frame = struct.pack("<IBI", 0xFD2FB528, 0xA0, len(content)) + (len(content) << 3 | 1).to_bytes(3, "little") + content
        pack = b"CARZ" + struct.pack("<I", 2) + frame
        (target / f"changes-{number:012}").write_bytes(pack + hashlib.sha256(pack).digest())


class Archiver:
    def __init__(self, test, target, endpoints, *flags, environment=None, prefix=()):
        directory = test.directory()
        self.log_file, self.metrics_file = directory / "log", directory / "metrics"
        command = [*prefix, e2e.BINARY, "archive", target, f"--endpoints={endpoints}", f"--metrics-file={self.metrics_file}", *flags]
        with open(self.log_file, "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=log, env={**e2e.clean_environment(), **(environment or {})})
        test.addCleanup(self.end)

    def log(self):
        return self.log_file.read_text()

    def metric(self, name):
        assert self.process.poll() is None, self.log()
        text = self.metrics_file.read_text() if self.metrics_file.exists() else ""
        found = re.search(rf"^coracle_archive_{name} (\S+)$", text, re.M)
        return float(found[1]) if found else 0

    def wait_until(self, condition, what):
        try:
            e2e.wait_until(condition, what)
        except e2e.TimedOut as error:
            raise e2e.TimedOut(f"{error}\n{self.log()}") from None
        return self

    def wait_until_safe(self):
        """Waits until everything that was written before this call can be restored."""
        now = time.time() + 0.001
        return self.wait_until(lambda: self.metric("safe_timestamp_seconds") >= now, "the changes are safe")

    def wait_for_base_backups(self, count):
        return self.wait_until(lambda: self.log().count("base backup completed") >= count, f"{count} base backups are complete")

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(e2e.WAIT_S) == 0, self.log()

    def wait_for_failure(self):
        """Waits for exit code 1, and returns the last line of the archiver's log."""
        self.wait_until(lambda: self.process.poll() is not None, "the archiver exits")
        assert self.process.returncode == 1, self.log()
        return self.log().splitlines()[-1]

    def end(self):
        self.process.kill()
        self.process.wait()
        assert "Sanitizer" not in self.log() and "runtime error" not in self.log(), self.log()


class TestCase(e2e.TestCase):
    def succeeds(self, *arguments, **named):
        done = e2e.coracle(*arguments, **named)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def cgroup_prefix(self, limit_bytes):
        """Returns a command that runs its arguments in a new memory cgroup, or skips the test."""
        limit_file = None if e2e.SANITIZED else create_cgroup()
        if limit_file is None:
            self.skipTest("it needs a memory cgroup, and a binary without sanitizers")
        self.addCleanup(limit_file.parent.rmdir)
        limit_file.write_text(str(limit_bytes))
        return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', limit_file.parent]

    def check(self, target, exit_code=0):
        done = e2e.coracle("archive", "check", target, "--json")
        self.assertEqual(done.returncode, exit_code, done)
        return json.loads(done.stdout)

    def restored(self, target, *flags):
        """Returns a running node with the archive's data."""
        node = self.cluster(1).nodes[0]
        self.succeeds("restore", target, *flags, *node.command()[2:])
        node.start()

        def is_ready():
            try:
                return node.request("GET", "/readyz").status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(is_ready, "the restored node is ready")
        return node

    def failed_restore(self, target, *flags):
        """Runs a restore that must fail, and returns its stderr."""
        directory = self.directory() / "data"
        done = e2e.coracle("restore", target, *flags, "--id=one", f"--data-dir={directory}")
        left = {path.name for path in directory.rglob("*") if path.is_file()}
        self.assertEqual((done.returncode, left), (1, {"unfinished", "coracle.wal", "state.lock"}), done)  # the marker, and no data
        return done.stderr
