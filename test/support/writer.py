"""A client that keeps writing while a test follows a guide, and remembers which of its writes were acknowledged."""

import contextlib
import itertools
import threading

from support import cluster as e2e

PAUSE_S = 0.05
REQUEST_TIMEOUT_S = 1


class Writer(threading.Thread):
    """Puts a new key through each of these loopback ports in turn, for as long as the context lasts."""

    def __init__(self, ports, prefix="written/"):
        super().__init__(daemon=True)
        self.ports, self.prefix = ports, prefix
        self.acknowledged, self.stopping = [], threading.Event()

    def run(self):
        for number, port in enumerate(itertools.cycle(self.ports)):
            if self.stopping.wait(PAUSE_S):
                return
            with contextlib.suppress(e2e.Unavailable), e2e.Client("127.0.0.1", port, REQUEST_TIMEOUT_S) as client:
                if client.put(f"{self.prefix}{number}", "1").status == 200:
                    self.acknowledged.append(f"{self.prefix}{number}")

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()

    def wait_for_progress(self):
        """Waits for a write that is sent after this call, and acknowledged."""
        goal = len(self.acknowledged) + 2
        e2e.wait_until(lambda: len(self.acknowledged) >= goal, "acknowledged writes")

    def missing(self, port):
        """Returns the acknowledged writes that the node at this port lacks."""
        acknowledged = set(self.acknowledged)
        done = e2e.coracle("get", self.prefix, "--prefix", "--keys-only", f"--endpoints=127.0.0.1:{port}", f"--timeout={int(e2e.WAIT_S * 1000)}")
        assert done.returncode == 0, done
        return acknowledged - set(done.stdout.split())
