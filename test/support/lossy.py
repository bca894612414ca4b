"""Disks that lose unsynced data. Each has one lossyfs process. The disk is mounted, takes commands, and is always
unmounted.

CORACLE_LOSSYFS   the program (build/chaos/test/chaos/lossyfs); see lossyfs.c for what it models, and lossy_disk.h for its
                  commands
"""

import errno
import json
import os
import pathlib
import socket
import subprocess

from support import cluster as e2e

LOSSYFS = os.environ.get("CORACLE_LOSSYFS", str(e2e.REPOSITORY / "build/chaos/test/chaos/lossyfs"))


class DiskFailed(Exception):
    """lossyfs itself exited or rejected a command. The nodes didn't cause this."""


def why_not():
    """Returns the reason why lossyfs can't run here, or None."""
    if not os.path.exists("/dev/fuse"):
        return "there is no /dev/fuse"
    if os.geteuid() != 0:
        return "mounting needs root"
    if not os.access(LOSSYFS, os.X_OK):
        return f"there is no {LOSSYFS}: ./dev chaos builds it"
    directory = pathlib.Path(e2e.tempfile.mkdtemp(prefix="coracle-lossy-"))
    try:
        with Disk(directory):
            return None
    except DiskFailed as error:
        return f"lossyfs can't mount here: {error}"
    finally:
        e2e.shutil.rmtree(directory, ignore_errors=True)


def remove_stale_mounts(prefix):
    """Removes mounts below paths with this prefix if their lossyfs has exited. (lossyfs removes a stale mount at its own
    mount point.)"""
    for line in pathlib.Path("/proc/mounts").read_text().splitlines():
        _, place, kind, *_ = line.split()
        if kind != "fuse.lossyfs" or not place.startswith(prefix):
            continue
        try:
            os.stat(place)
        except OSError as error:
            if error.errno == errno.ENOTCONN:  # another test's disk returns EIO during a power loss
                subprocess.run(["umount", "-l", place], check=False, capture_output=True)


class Disk:
    """One disk, mounted at `mount`. The directory `backing`/durable holds what would be left after a power loss. A
    context manager."""

    def __init__(self, directory, seed=1, trace=False):
        self.directory = pathlib.Path(directory)
        self.backing = self.directory / "backing"
        self.mount = self.directory / "disk"
        self.control = self.directory / "control"
        self.trace = self.directory / "disk.trace" if trace else None
        self.seed = seed
        self.log = self.directory / "lossyfs.log"
        self.process = self.connection = None
        self.mount.mkdir(parents=True, exist_ok=True)
        e2e._everything.append(self)
        self.start()

    def start(self):
        command = [LOSSYFS, f"--control={self.control}", f"--seed={self.seed}"]
        if self.trace:
            command.append(f"--trace={self.trace}")
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [*command, self.backing, self.mount],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,  # Ctrl-C goes only to the parent, which then unmounts in order
            )
        if self.process.stdout.readline() != b"ready\n":
            self.process.wait()
            text = self.log.read_text(errors="replace").strip()
            self.close()
            raise DiskFailed(text or "it exited")
        self.connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.connection.connect(str(self.control))
        self.responses = self.connection.makefile("r")

    def command(self, *words):
        """Sends a command. Returns what follows `ok` in the response."""
        try:
            self.connection.sendall((" ".join(map(str, words)) + "\n").encode())
            response = self.responses.readline().strip()
        except OSError as error:
            raise DiskFailed(f"{self.mount}: {error}") from error
        status, _, rest = response.partition(" ")
        if status != "ok":
            raise DiskFailed(f"{self.mount}: {' '.join(map(str, words))}: {rest or self.log.read_text(errors='replace')}")
        return rest

    def drop(self, seed=None):
        return self.command("drop", *([] if seed is None else [seed]))

    def stats(self):
        return json.loads(self.command("stats"))

    def pending(self):
        """Returns how many sectors and directory changes a power loss would discard now."""
        return tuple(map(int, self.command("pending").split()))

    def used_bytes(self):
        status = os.statvfs(self.mount)
        return (status.f_blocks - status.f_bfree) * status.f_frsize

    def kill(self):
        """Kills the file system, which leaves its mount behind."""
        self._disconnect()
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def _disconnect(self):
        if self.connection is not None:
            self.responses.close()
            self.connection.close()
            self.connection = None

    def close(self):
        if self not in e2e._everything:
            return
        e2e._everything.remove(self)
        self._disconnect()
        self.process.terminate()
        try:
            self.process.wait(timeout=10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.process.stdout.close()
        if os.path.ismount(self.mount) or not os.access(self.mount, os.F_OK):
            subprocess.run(["umount", "-l", self.mount], check=False, capture_output=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
