"""SeaweedFS' filer keeps its directories and the metadata of its files in Coracle."""

# suite: named

import json

from support import application
from support import cluster as e2e
from support.application import http, retry

VERSION = "4.18"
FIRST, SECOND = 8888, 8889  # ports of filers
ON_LOOPBACK = "-ip=127.0.0.1", "-ip.bind=127.0.0.1"


def content(number):
    return f"file {number}\n".encode() * 1000


def upload_and_rename(number):
    http("PUT", f"http://127.0.0.1:{FIRST}/incoming/{number}", content(number), {"Content-Type": "text/plain"})
    http("POST", f"http://127.0.0.1:{FIRST}/files/{number}?mv.from=/incoming/{number}")


def list_files(port, directory):
    listing = json.loads(http("GET", f"http://127.0.0.1:{port}/{directory}/?limit=100000", headers={"Accept": "application/json"}))
    return {int(entry["FullPath"].rpartition("/")[2]) for entry in listing["Entries"] or []}


class SeaweedFS(application.TestCase):
    def setUp(self):
        self.weed = self.from_conda("seaweedfs", VERSION) / "weed"
        self.enter_private_network()
        self.members = self.start_members()

    def start_filer(self, port):
        store = {"WEED_LEVELDB2_ENABLED": "false", "WEED_ETCD_ENABLED": "true", "WEED_ETCD_SERVERS": self.members.endpoints()}
        flags = [f"-port={port}", "-master=127.0.0.1:9333", "-localSocket=filer.sock"]
        filer = self.start_process(self.weed, "-logtostderr", "filer", *ON_LOOPBACK, *flags, environment=store)
        retry(lambda: http("PUT", f"http://127.0.0.1:{port}/ready", b"yes", {"Content-Type": "text/plain"}), "an upload")
        return filer

    def test_a_new_filer_has_all_files(self):
        # `weed server` would run both, but leaves sockets with fixed names in /tmp.
        self.start_process(self.weed, "-logtostderr", "master", *ON_LOOPBACK, "-mdir=.", "-volumeSizeLimitMB=64", "-telemetry=false")
        self.start_process(self.weed, "-logtostderr", "volume", *ON_LOOPBACK, "-dir=.", "-master=127.0.0.1:9333")
        first = self.start_filer(FIRST)

        renamed = set(self.work_through_faults(self.members, upload_and_rename))

        first.kill()
        self.start_filer(SECOND)
        self.assertEqual(renamed - list_files(SECOND, "files"), set())
        self.assertEqual(renamed & list_files(SECOND, "incoming"), set())
        for number in renamed:
            self.assertEqual(http("GET", f"http://127.0.0.1:{SECOND}/files/{number}"), content(number))


if __name__ == "__main__":
    e2e.main()
