"""Tests that the doctor, `status`, the metrics, the probes and the console's data name a slow member, and what was done about it."""

# suite: nightly, optimized

import contextlib
import json
import re
import threading

from support import calls
from support import cluster as e2e
from support.members import Machines
from support.slow_disks import SlowDisks

SERVING, NOT_SERVING = 1, 2


def grpc_health(node):
    response, _ = calls.first_grpc_response(node, "/grpc.health.v1.Health/Check")
    return response[-1]


def slowness(asked, node):
    """Returns what the console's table of members shows."""
    return next(member for member in asked.cluster()["members"] if member["node_id"] == node.name).get("slow", {})


def slow_seconds(asked, node, cause):
    prefix = f'coracle_member_slow_seconds{{cause="{cause}",member="{node.name}"'
    return next(value for series, value in asked.metrics().items() if series.startswith(prefix))


class SlowMemberReportsTest(e2e.TestCase):
    def start(self, settings=None):
        """Returns the leader, and then the followers."""
        self.machines = Machines(self, 4, {"election-timeout": 1000, **(settings or {})}, secret=True)
        self.disks = {node: SlowDisks(self.directory(), [node]) for node in self.machines.nodes}
        return sorted(self.machines.bootstrap(3), key=lambda node: node.cluster()["role"] != "leader")

    def repeat(self, action):
        done = threading.Event()

        def run():
            while not done.wait(0.02):
                with contextlib.suppress(e2e.Unavailable):
                    action(done)

        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(done.set)

    def keep_writing(self, node):
        self.repeat(lambda _: node.request("PUT", "/v1/data/load", b"x", timeout_s=1))

    def wait_for_output(self, command, asked, pattern):
        def printed():
            output = e2e.coracle(command, f"--endpoints={asked.endpoint()}").stdout
            return re.search(pattern, " ".join(output.split()))

        e2e.wait_until(printed, f"`{command}` prints {pattern}", interval=0.2)

    def test_a_leader_with_a_slow_disk(self):
        slow, asked, _ = self.start()
        learner = self.machines.join(self.machines.nodes[3], "far", [asked], "--learner", "--serve-clients")
        e2e.wait_until_writable(learner)
        self.keep_writing(asked)
        self.disks[slow].set_sync_ms(400)

        what = rf"{slow.name}'s disk takes \d+ m?s for a sync; the others take \d+ ms"
        for command in ("doctor", "status"):
            self.wait_for_output(command, asked, what + r"\.? Leadership has moved away from it\. The other members don't wait for it")
        self.wait_for_output("doctor", learner, what)
        members = json.loads(e2e.coracle("status", "--json", f"--endpoints={asked.endpoint()}").stdout)["members"]
        (found,) = (member["slow"] for member in members if member["node_id"] == slow.name)
        self.assertEqual((found["cause"], found["lost_leadership"]), ("disk", True))
        diagnostics = asked.request("GET", "/v1/findings").json()["findings"]
        self.assertEqual([one["members"] for one in diagnostics if re.match(what, one["what"])], [[slow.name]])
        self.assertGreater(slow_seconds(asked, slow, "disk"), 0)
        self.assertEqual(slow.metrics()["coracle_sheds_clients"], 1)
        self.assertGreater(slow.metrics()["coracle_slow_leader_handovers_total"], 0)

        self.disks[slow].set_sync_ms(0)
        e2e.wait_until(lambda: not slowness(asked, slow) and slow_seconds(asked, slow, "disk") == 0, "it has recovered")

    def test_a_slow_cpu_is_only_reported_if_avoidance_is_off(self):
        asked, slow, _ = self.start({"avoid-slow-members": "false"})

        def stutter(done):
            slow.pause()
            done.wait(0.3)
            slow.resume()

        self.repeat(stutter)
        self.wait_for_output("doctor", asked, rf"{slow.name}'s process is paused .* avoid_slow_members is off")
        e2e.wait_until(lambda: slowness(asked, slow).get("cause") == "cpu", "the console names the cause")

    def test_a_write_that_hangs(self):
        asked, stuck, _ = self.start()
        self.addCleanup(stuck.kill)
        self.disks[stuck].hang_until_unavailable(stuck, asked)

        what = rf"{stuck.name}'s disk hasn't finished a write for \d+ m?s"
        self.wait_for_output("doctor", asked, rf"1 of them can't serve.*{what}.*{stuck.name} can't serve")
        self.wait_for_output("status", asked, rf"{stuck.name}: unavailable .*{what}")
        self.assertGreater(stuck.metrics()["coracle_log_write_age_seconds"], 0)

        ready = stuck.request("GET", "/readyz")
        self.assertEqual(ready.status, 503)
        self.assertIn(b"linearizable_read failed: the node is too far behind the leader", ready.body)
        self.assertEqual(stuck.request("GET", "/livez").status, 200)
        self.assertEqual((grpc_health(stuck), grpc_health(asked)), (NOT_SERVING, SERVING))


if __name__ == "__main__":
    e2e.main()
