#!/usr/bin/env python3
"""Power cuts under a real kernel, on a disk with a volatile cache.

Each case records the disk's requests while Coracle works, and notes when a write is acknowledged or a file is reported as saved. Then
it mounts what a cut at some point would have left (volatile_disk.py). Whatever was promised before that point must be there.

The node is its cluster's only member, so no peer can repair a loss. With --long, the samples of cuts are larger.
"""

# suite: named
# needs: debhelper e2fsprogs lintian mmdebstrap openssh-client qemu-system-x86 qemu-utils

import base64
import concurrent.futures
import contextlib
import json
import os
import random
import re
import subprocess
import sys

import guest
import volatile_disk
from support import cluster as e2e

CUTS_MAX = 12 if e2e.QUICK else 100  # for each operation, and each file system
NEIGHBORING_CUTS = 3  # on each side of the requests that a case aims at
SURVIVING_SHARES = 0, 0.5
ALWAYS = 0  # the first cut of a recording; even that one must keep what was promised in an earlier recording
API_PORT = 7777

# By default, ext4 covers for a forgotten fsync: it commits every five seconds, and writes a file that replaces another.
MOUNT_OPTIONS = {"ext4": "commit=600,noauto_da_alloc", "xfs": "defaults", "btrfs": "defaults"}

# With these, a few megabytes of writes bring snapshots and reused segments.
NODE_FLAGS = ("--id=one --data-dir=/mnt/coracle/data --listen-host=0.0.0.0 --trusted-network "
              "--log-segment-bytes=4MiB --snapshot-log-bytes=1MiB --log-tail-bytes=0")
VALUE_BYTES_MAX = 2000

# What the disk sees of a node's files (docs/design/architecture.md, 'Formats'). Their names pass through the file system's journal.
SEGMENT_HEADER, SNAPSHOT_HEADER, SNAPSHOT_METADATA = rb"(?s)\A.{8}CLSG", rb"(?s)\A.{16}CSNP", rb"(?s)\A.{4}CSMD"
THIRD_SEGMENT_NAME, REUSED_SEGMENT_NAME = rb"log-0+3\.seg", rb"log-\d+-\d+\.seg"


def random_base64(size):
    return base64.b64encode(os.urandom(size)).decode()


def call(address, method, request):
    with e2e.Client(*address, timeout_s=guest.WAIT_S) as client:
        response = client.request("POST", f"/v3/kv/{method}", request)
    assert response.status == 200, response
    return response.json()


def put(address, padding_bytes=0):
    """Writes a new key, and returns its key, value and revision. The padding fills the log, but not the store."""
    key, value = random_base64(12), random_base64(random.randint(1, VALUE_BYTES_MAX))
    applied, skipped = ([{"request_put": {"key": key, "value": text}}] for text in (value, random_base64(padding_bytes)))
    return key, value, int(call(address, "txn", {"success": applied, "failure": skipped})["header"]["revision"])


def all_writes(address):
    found = call(address, "range", {"key": "AA==", "range_end": "AA=="}).get("kvs", [])
    return {(pair["key"], pair["value"], int(pair["mod_revision"])) for pair in found}


def cuts_around(recording, first, last):
    """Returns the cuts from shortly before one request to shortly after another."""
    cuts = recording.cuts()
    begin, end = sum(cut < first for cut in cuts), sum(cut <= last for cut in cuts)
    return cuts[max(begin - NEIGHBORING_CUTS, 0) : end + NEIGHBORING_CUTS]


def sample(cuts):
    return sorted(random.sample(cuts, min(len(cuts), CUTS_MAX)))


class PowerCutTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.guest = cls.enterClassContext(guest.Guest())
        cls.guest.boot()
        cls.guest.install_package()
        cls.node = cls.guest.address, API_PORT
        cls.disk = volatile_disk.VolatileDisk(guest.HOST_ADDRESS)
        cls.guest.run(f"modprobe nbd nbds_max=1; nbd-client -N disk -b {volatile_disk.SECTOR_BYTES} {guest.HOST_ADDRESS} {cls.disk.port} /dev/nbd0")

    def setUp(self):
        self.processes = []  # of Coracle, in the guest
        self.acknowledged = {}  # for each write, the first cut that must keep it

    # ---- The disk ----

    def new_file_system(self, kind="ext4"):
        """Returns the disk's content."""
        self.file_system = kind
        self.disk.load({})
        options = "-E assume_storage_prezeroed=1" if kind == "ext4" else ""  # or else the kernel writes zeros in the background
        self.guest.run(f"blockdev --flushbufs /dev/nbd0; mkfs.{kind} -q {options} /dev/nbd0")
        return self.disk.content

    @contextlib.contextmanager
    def mounted(self, content):
        """Mounts the content at /mnt, where the kernel recovers the file system. In the end, kills Coracle."""
        self.disk.load(content)
        self.guest.run(f"blockdev --flushbufs /dev/nbd0; mount -t {self.file_system} -o {MOUNT_OPTIONS[self.file_system]} /dev/nbd0 /mnt")
        try:
            yield
        finally:
            self.kill_processes()
            guest.wait_until(lambda: self.guest.attempt("umount /mnt").returncode == 0, "the kernel to close Coracle's files")

    def try_cuts(self, operation, recording, cuts, check, decisive=()):
        """Calls check(cut) while what that cut has left is mounted, for a sample of the cuts.

        The decisive cuts are those right after a promise. They are always tried, and lose the whole cache.
        """
        self.assertTrue(cuts, operation)
        trials = [(cut, random.choice(SURVIVING_SHARES)) for cut in sample(cuts)] + [(cut, 0) for cut in decisive]
        for cut, share in trials:
            with self.subTest(operation, cut=cut, of=len(recording.requests), share=share), self.mounted(recording.content_after(cut, share)):
                check(cut)
        print(f"\npower cuts: {len(trials)} during {operation}", file=sys.stderr)

    # ---- The node ----

    def spawn(self, arguments, log="/run/coracle.log"):
        self.processes.append(self.guest.spawn(f"exec coracle {arguments} 2>{log}"))
        return self.processes[-1]

    def kill_processes(self):
        if self.processes:
            self.guest.attempt("pkill -KILL -x coracle")
        while self.processes:
            self.processes.pop().wait(guest.WAIT_S)

    def log(self):
        return self.guest.run("cat /run/coracle.log")

    def try_start(self, flags=""):
        """Returns true once the node serves, and false if it exits."""

        def is_ready():
            with contextlib.suppress(e2e.Unavailable), e2e.Client(*self.node) as client:
                return client.request("GET", "/readyz").status == 200

        process = self.spawn(f"serve {NODE_FLAGS} {flags}")
        try:
            e2e.wait_until(lambda: process.poll() is not None or is_ready(), "the node's start", guest.WAIT_S, interval=0.2)
        except e2e.TimedOut:
            self.fail(f"the node doesn't serve:\n{self.log()}")
        return process.poll() is None

    def start(self, flags=""):
        self.guest.run(f"coracle serve {NODE_FLAGS} {flags} --init || true")  # it does nothing unless a lone node has no files
        if not self.try_start(flags):
            self.fail(f"the node has exited:\n{self.log()}")

    def write(self, count, padding_bytes_max=0, writers=1):
        def write_one(_):
            write = put(self.node, random.randint(0, padding_bytes_max))
            self.acknowledged[write] = self.disk.now()

        with concurrent.futures.ThreadPoolExecutor(writers) as pool:
            list(pool.map(write_one, range(count)))

    def acknowledged_before(self, cut):
        return {write for write, first_cut in self.acknowledged.items() if first_cut <= cut}

    def next_acknowledgment(self, cut):
        return min(first_cut for first_cut in self.acknowledged.values() if first_cut > cut)

    def assert_has(self, address, writes):
        lost = sorted(revision for _, _, revision in writes - all_writes(address))
        self.assertFalse(lost, "acknowledged writes are lost")

    def check_node(self, cut, flags=""):
        self.start(flags)
        self.assert_has(self.node, self.acknowledged_before(cut))
        put(self.node)

    def host_node(self):
        """Starts a node that no cut affects. Returns its address."""
        (node,) = self.cluster(1, {"listen-host": "0.0.0.0", "trusted-network": "true"}).start().nodes
        e2e.wait_until_writable(node)
        return guest.HOST_ADDRESS, node.api_port

    # ---- Cuts at random points ----

    def cut_repeatedly(self, file_system):
        """Each round continues with what the last one has left, so some cuts interrupt the recovery from another."""
        content = self.new_file_system(file_system)
        for round_number in range(CUTS_MAX):
            with self.mounted(content):
                self.check_node(ALWAYS)
                self.write(40, padding_bytes_max=random.choice((0, 5000, 60000)), writers=4)
                recording = self.disk.recording()
            earliest = self.next_acknowledgment(ALWAYS) if round_number == 0 else 0  # so that there is something to lose
            cut = random.randint(earliest, len(recording.requests))
            content = recording.content_after(cut, random.choice(SURVIVING_SHARES))
            self.acknowledged = dict.fromkeys(self.acknowledged_before(cut), ALWAYS)

        with self.mounted(content):
            self.check_node(ALWAYS)
        print(f"\npower cuts: {CUTS_MAX} at random on {file_system}", file=sys.stderr)

    def test_random_cuts_on_ext4(self):
        self.cut_repeatedly("ext4")

    def test_random_cuts_on_xfs(self):
        self.cut_repeatedly("xfs")

    def test_random_cuts_on_btrfs(self):
        self.cut_repeatedly("btrfs")

    def test_disk_that_ignores_flushes_loses_writes(self):
        """This is the control: the same check fails if the disk doesn't do its part."""
        with self.mounted(self.new_file_system()):
            self.start()
            self.disk.ignores_flushes = True
            self.write(10)
            cut, recording = self.disk.now(), self.disk.recording()

        with self.mounted(recording.content_after(cut, 0)), self.assertRaisesRegex(AssertionError, "acknowledged writes are lost"):
            self.check_node(cut)

    # ---- Aimed cuts ----

    def test_first_start(self):
        with self.mounted(self.new_file_system()):
            self.start()
            self.write(1)
            recording = self.disk.recording()
        self.try_cuts("the first start", recording, recording.cuts(), self.check_node, decisive=self.acknowledged.values())

    def test_segments_and_snapshots(self):
        def write_into_a_reused_segment():
            self.write(20, padding_bytes_max=300_000)
            return re.search(r"(?s)recycling WAL segment file \S+/log-0+(\d+)-.*started a new WAL segment number=\1 ", self.log())

        with self.mounted(self.new_file_system()):
            self.start()
            reused_number = int(guest.wait_until(write_into_a_reused_segment, "a reused segment")[1])
            guest.wait_until(lambda: self.log().count("created a snapshot") >= 2, "two snapshots")
            self.write(NEIGHBORING_CUTS)
            recording = self.disk.recording()

        # A segment first gets its name, as the spare. When the log continues in it, it gets its header, is listed, and gets a batch.
        headers = recording.writes_of(SEGMENT_HEADER)
        for operation, name, number in ("a new segment", THIRD_SEGMENT_NAME, 3), ("a reused segment", REUSED_SEGMENT_NAME, reused_number):
            named, begun = recording.writes_of(name)[0], headers[number - 1]
            self.assertLess(named, begun)
            cuts = cuts_around(recording, named, named) + cuts_around(recording, begun, self.next_acknowledgment(begun))
            self.try_cuts(operation, recording, cuts, self.check_node, decisive=[self.next_acknowledgment(begun)])

        begun = recording.writes_of(SNAPSHOT_HEADER)[1]  # the first one replaces none
        saved = min(index for index in recording.writes_of(SNAPSHOT_METADATA) if index > begun)
        self.try_cuts("a snapshot", recording, cuts_around(recording, begun, saved), self.check_node, decisive=[self.next_acknowledgment(saved)])

    def test_fork(self):
        """The second of two members is gone for good. The flag stays in the first one's settings, also after the cut."""
        members = [{"node_id": name, "rpc_url": f"127.0.0.1:{6666 + i}", "api_url": f"127.0.0.1:{API_PORT + i}"} for i, name in enumerate(("one", "two"))]
        self.guest.run(f"echo '{json.dumps(members)}' >cluster.json")
        flags = "--cluster-config-path=cluster.json --election-timeout=3000"
        with self.mounted(self.new_file_system()):
            self.spawn(f"serve --id=two --data-dir=two {flags}", log="two.log")
            self.start(flags)
            self.write(10)
        self.acknowledged = dict.fromkeys(self.acknowledged, ALWAYS)

        flags += " --force-new-cluster"
        with self.mounted(self.disk.content):
            self.start(flags)
            self.write(1)
            recording = self.disk.recording()
        served = self.next_acknowledgment(ALWAYS)

        def check(cut):
            self.check_node(cut, flags)
            if cut >= served:
                self.assertIn("doesn't fork", self.log())

        self.try_cuts("a fork", recording, recording.cuts(), check, decisive=[served])

    def test_restore(self):
        source = self.host_node()
        writes = {put(source) for _ in range(100)}
        self.guest.run("coracle backup saved.snap --endpoints=%s:%d" % source)
        restore = f"coracle restore saved.snap --keep-revisions {NODE_FLAGS}"
        with self.mounted(self.new_file_system()):
            self.guest.run(restore)
            reported, recording = self.disk.now(), self.disk.recording()

        def check(cut):
            # These two files hold no data. With only them, the directory counts as empty, as it did before the restore.
            has_begun = self.guest.run("find /mnt -type f -not -name state.lock -not -name coracle.wal")
            if not has_begun or not self.try_start():
                self.assertLess(cut, reported)
                if has_begun:
                    self.assertIn("restore", self.log())
                self.guest.run(restore)
                self.start()
            self.assertNotIn("the raft state is missing or corrupt", self.log())
            self.assert_has(self.node, writes)

        self.try_cuts("a restore", recording, recording.cuts(), check, decisive=[reported])

    def test_backup(self):
        """The second backup replaces the first one."""
        source = self.host_node()
        reported = {"": ALWAYS}  # for the checksum of each version of the file, the first cut that must leave it or a newer one
        back_up = "coracle backup /mnt/nightly.snap --endpoints=%s:%d" % source
        checksum = "[ ! -e /mnt/nightly.snap ] || sha256sum </mnt/nightly.snap"
        with self.mounted(self.new_file_system()):
            for _ in range(2):
                for _ in range(100):
                    put(source)
                self.guest.run(back_up)
                now = self.disk.now()
                reported[self.guest.run(checksum)] = now
            recording = self.disk.recording()

        def check(cut):
            found = self.guest.run(checksum)
            self.assertIn(found, reported, "the file is incomplete")
            self.assertGreaterEqual(reported[found], max(first_cut for first_cut in reported.values() if first_cut <= cut))
            self.guest.run(back_up)

        self.try_cuts("a backup", recording, recording.cuts(), check, decisive=list(reported.values())[1:])

    def test_archiver(self):
        """The archiver takes base backups and deletes old files all the time. The host examines a copy of what each cut has left."""
        source = self.host_node()
        endpoints = "--endpoints=%s:%d" % source
        writes, reported = set(), {}  # for each revision that was reported as safe, the first cut that must keep it

        def write_and_look_for_a_deletion():
            writes.add(put(source))
            shown = self.guest.run("[ ! -e /run/metrics ] || cat /run/metrics; [ ! -e /mnt/archive ] || ls /mnt/archive")
            reported.setdefault(safe_revision(shown), self.disk.now())
            seen.update(re.findall(r"^copy-\S+", shown, re.MULTILINE))
            return any(name not in shown for name in seen)

        with self.mounted(self.new_file_system()):
            seen = set()
            self.spawn(f"archive /mnt/archive {endpoints} --metrics-file=/run/metrics --copy-every=3s --keep=3s")
            guest.wait_until(write_and_look_for_a_deletion, "the deletion of a base backup")
            recording = self.disk.recording()

        def check(cut):
            copy = self.disk_directory()  # a cut may have left no archive, and then the archiver begins one
            e2e.run("scp", "-qr", *self.guest.ssh_options, f"{self.guest.address}:/mnt", copy)
            archive = copy / "mnt/archive"
            if safe := max((revision for revision, first_cut in reported.items() if first_cut <= cut), default=0):
                self.assert_restores(archive, {write for write in writes if write[2] <= safe})
            self.assert_archiver_resumes(archive, endpoints, max(revision for _, _, revision in writes))

        # Nothing is promised before the first report, but an archive that is only half created must not need an operator.
        first_report = min(first_cut for revision, first_cut in reported.items() if revision > 0)
        self.try_cuts("a new archive", recording, [cut for cut in recording.cuts() if cut < first_report], check, decisive=[first_report])
        self.try_cuts("archiving", recording, [cut for cut in recording.cuts() if cut > first_report], check, decisive=[max(reported.values())])

    def assert_restores(self, archive, writes):
        e2e.run(e2e.BINARY, "archive", "check", archive)
        with e2e.Cluster(1) as cluster:
            (node,) = cluster.nodes
            e2e.run(e2e.BINARY, "restore", archive, "--keep-revisions", f"--id={node.name}", f"--data-dir={node.data_dir}", *node.flags)
            node.start()
            e2e.wait_until_writable(node)
            self.assert_has((node.api_host, node.api_port), writes)

    def assert_archiver_resumes(self, archive, endpoints, revision):
        metrics = archive.with_name("metrics")
        metrics.touch()
        with subprocess.Popen([e2e.BINARY, "archive", archive, endpoints, f"--metrics-file={metrics}"], stderr=subprocess.PIPE, text=True) as archiver:
            e2e.kill_at_exit(archiver)
            try:
                e2e.wait_until(lambda: archiver.poll() is not None or safe_revision(metrics.read_text()) >= revision, "the archiver to resume")
            finally:
                archiver.terminate()
            self.assertEqual(archiver.wait(), 0, archiver.stderr.read())
        e2e.run(e2e.BINARY, "archive", "check", archive)


def safe_revision(metrics):
    found = re.search(r"^coracle_archive_safe_revision (\d+)", metrics, re.MULTILINE)
    return int(found[1]) if found else 0


if __name__ == "__main__":
    e2e.main()
