"""Members that join, restart and fail, and the group for a cluster's latency."""

import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from bench.clusters import wait_for, wait_for_fast
from bench.kubernetes import peak_mb
from bench.survey.meter import Meter
from bench.survey.rows import Measurement
from bench.survey.session import Survey
from bench.survey.stores import Store, to_base64

IDLE_S = 2
FAILOVERS = 3


def add_learner(store: Store, profile: str | None) -> Measurement:
    """Measures all members until a new one has caught up, and removes that one again."""
    revision, new = store.revision(), store.add_ports()
    added = wait_for(lambda: store.call("cluster/member/add", {"peerURLs": [store.peer_url(new)], "isLearner": True}), 20, "a learner")
    meter, began = Meter([store], profile), time.monotonic()
    store.start(new, "existing")
    wait_for(lambda: store.revision(new) >= revision, 120, "the learner to catch up")
    result = meter.finish(1, time.monotonic() - began, writes=True)

    store.kill(new)
    wait_for(lambda: store.call("cluster/member/remove", {"ID": added["member"]["ID"]}), 20, "the learner's removal")
    store.size -= 1
    return result


def restart(store: Store) -> Measurement:
    """Kills the only member, and measures its start until the first linearizable read."""
    store.kill(0)
    began = time.monotonic()
    store.start(0)
    wait_for_fast(lambda: store.call("kv/range", {"key": to_base64("k")}), 120)
    return {"wall": time.monotonic() - began, "cpu": store.cpu_seconds(), "mb": peak_mb(store.pids()[0])}


def failover_seconds(store: Store, how: signal.Signals) -> float:
    """Returns the time from the signal to the leader until another member acknowledges a write in a new term."""
    leader = store.leader()
    term, other = int(store.status(leader)["raftTerm"]), (leader + 1) % store.size
    began = time.monotonic()
    store.processes[leader].send_signal(how)
    wait_for_fast(lambda: int(store.call("kv/put", {"key": to_base64("k")}, other, timeout_s=0.05)["header"]["raft_term"]) > term, 30)
    took = time.monotonic() - began

    store.kill(leader)
    store.start(leader)
    store.wait_until_healthy(leader)
    time.sleep(1)
    return took


def cluster(survey: Survey) -> None:
    """Three members. The rows are medians of the elapsed time for one client, except for the CPU time of an idle second."""
    with survey.pair(3) as both:
        survey.interfaces(both, "cluster.leader-{}", 1, "latency", "grpc gateway rest", n=300, by="p50", prefix=survey.prefix)
        for store in both:
            store.serving = (store.serving + 1) % store.size
        survey.interfaces(both, "cluster.follower-{}", 1, "latency", "grpc", n=300, by="p50", prefix=survey.prefix)

        if survey.wants("cluster.idle"):
            before = [store.cpu_seconds() for store in both]
            time.sleep(IDLE_S)
            ours, theirs = ({"cpu": (store.cpu_seconds() - used) / IDLE_S} for store, used in zip(both, before))
            survey.record("cluster.idle", 1, ours, theirs)

        for name, how in ("cluster.failover-kill", signal.SIGKILL), ("cluster.failover-stop", signal.SIGTERM):
            if survey.wants(name):
                with ThreadPoolExecutor() as pool:  # both mostly wait
                    ours, theirs = pool.map(lambda store: {"wall": statistics.median(failover_seconds(store, how) for _ in range(FAILOVERS))}, both)
                survey.record(name, 1, ours, theirs, by="wall")
