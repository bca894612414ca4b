"""Replays Jepsen's test of ZooKeeper in 2013. README.md has the story."""

# suite: ci

import concurrent.futures
import itertools
import threading
import time

from replay import Replay, get, put
from support import cluster as e2e
from support.workload import DEFINITE_FAILURES, PAUSE_S


class Appender:
    """A client of one node that adds numbers to a list by compare-and-set."""

    def __init__(self, node, numbers):
        self.node, self.numbers = node, numbers
        self.added, self.unknown = [], []
        self.failures = 0

    def run(self, stopping):
        while not stopping.is_set():
            time.sleep(PAUSE_S)
            got = self.node.request("GET", "/v1/data/list")
            if got.status != 200:
                self.failures += 1
                continue
            number = str(next(self.numbers))
            value = f"{got.json()['v']} {number}".encode()
            response = self.node.request("PUT", "/v1/data/list", value, {"If-Match": got.headers["etag"]})
            if response.status == 200:
                self.added.append(number)
            elif response.status != 412 and response.json()["error"]["code"] not in DEFINITE_FAILURES:
                self.unknown.append(number)


class ZooKeeper(Replay):
    def test_leader_in_the_minority(self):
        nodes = self.begin(5, cables=True)
        put(nodes[0], "list", "")
        numbers, stopping = itertools.count(), threading.Event()
        clients = {node: Appender(node, numbers) for node in nodes}

        def wait_for_more(some):
            for node in some:
                before = len(clients[node].added)
                e2e.wait_until(lambda: len(clients[node].added) > before + 1, f"the client of {node.name} adds numbers")

        def wait_for_failure(some):
            for node in some:
                before = clients[node].failures
                e2e.wait_until(lambda: clients[node].failures > before, f"the client of {node.name} gets an error")

        with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
            runs = [pool.submit(client.run, stopping) for client in clients.values()]
            try:
                wait_for_more(nodes)
                leader = self.members.wait_for_leader()
                minority = [leader, nodes[nodes.index(leader) - 1]]
                self.cut_off(minority)
                wait_for_failure(minority)
                added = [len(clients[node].added) for node in minority]
                wait_for_more([node for node in nodes if node not in minority])
                self.assertEqual([len(clients[node].added) for node in minority], added)
                self.heal()
                wait_for_more(nodes)
            finally:
                stopping.set()
        for run in runs:
            run.result()
        added = {number for client in clients.values() for number in client.added}
        unknown = {number for client in clients.values() for number in client.unknown}
        for node in nodes:
            found = get(node, "list").split()
            self.assertEqual(sorted(number for number in found if number not in unknown), sorted(added))
            self.assertEqual(len(found), len(set(found)))
        self.members.wait_until_equal()


if __name__ == "__main__":
    e2e.main()
