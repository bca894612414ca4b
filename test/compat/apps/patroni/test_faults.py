#!/usr/bin/env python3
"""Runs Patroni with its default timing while the store fails, on Coracle and on etcd. In no run may there be two primaries, or a lost commit.

Each run has a process and a cluster of its own, and prints a line of results, which build/debug/meson-logs keeps.
Several run at a time, since they mostly wait."""

# suite: named
# needs: go patroni postgresql python3-yaml e2fsprogs mount

import collections
import concurrent.futures
import contextlib
import datetime
import itertools
import re
import time
import unittest

from bench import faults, kubernetes
from database import Database
from support import cluster as e2e
from support.guide import Page
from support.store import Store

REASON = faults.why_not()
RUNS_AT_ONCE = 8
START_INTERVAL_S = 4  # only the start of a run takes much CPU time
FAULT_S, SLOW_DISKS_S, RESTART_S = 45, 60, 8
FLUSH_S = 4
LOOP_S = 10  # Patroni's loop_wait

# "Tuning" in etcd's manual counts slow disks into the round trip, and advises a heartbeat of one round trip, and an election timeout of ten.
ETCD_FLAGS = {
    "etcd": [],
    "etcd for 1 s": ["--heartbeat-interval=1000", "--election-timeout=10000"],
    "etcd for 4 s": ["--heartbeat-interval=4000", "--election-timeout=40000"],
}

# The scenario begins `phase_s` after the primary has renewed its lease.
Run = collections.namedtuple("Run", "scenario store phase_s", defaults=["coracle", 0])
Result = collections.namedtuple("Result", "demoted_after_s longest_pause_s error_count")


# ---- Scenarios. Afterwards, all faults of the store are healed ----


def switchover(store, database):
    database.switch_over()


def failover(store, database):
    database.fail_over().start()


def machine_dies(store, database):
    store.wait_for_leader(among=store.servers).kill()
    database.fail_over().start()


def primary_is_cut_off(store, database):
    """The primary reaches only the leader. If that still confirmed its lease, there would be two primaries."""
    store.cut_off(database.used_member())
    database.wait(lambda: database.commits[database.second], "a commit of the standby")


def slow_disks(store, database):
    store.disks.delay_flushes(FLUSH_S)
    time.sleep(SLOW_DISKS_S)


def member_is_cut_off(store, database):
    store.cut_off(database.used_member())
    time.sleep(FAULT_S)


def majority_is_lost(store, database):
    for node in store.wait_for_leader(), store.followers()[0]:
        node.kill()
    time.sleep(FAULT_S)


def rolling_restart(store, database):
    for node in store.nodes:
        node.stop()
        time.sleep(RESTART_S)
        store.heal()
        time.sleep(RESTART_S / 2)


def etcd_is_replaced(store, database):
    with database.paused():
        store.replace_etcd()


# ---- Running them ----


def measure(run, store, database):
    database.wait_for_renewal()
    time.sleep(run.phase_s)
    began, errors_before, log_offset = time.time(), database.error_count(), len(database.first.log())

    run.scenario(store, database)
    store.heal()
    time.sleep(2 * LOOP_S)  # a demotion may come late
    database.wait_for_standby()
    database.check()

    demotion = re.search(r"(?m)^(\S+ \S+) INFO: [Dd]emoting self", database.first.log()[log_offset:])
    demoted_after_s = demotion and round(datetime.datetime.fromisoformat(f"{demotion[1]}Z").timestamp() - began, 1)
    times = [began, *(when for when in database.commit_times if when > began)]
    longest_pause_s = round(max(later - earlier for earlier, later in itertools.pairwise(times)))
    return Result(demoted_after_s, longest_pause_s, database.error_count() - errors_before)


def execute(run, etcd_binary):
    with contextlib.ExitStack() as stack:
        disks = stack.enter_context(contextlib.closing(faults.SlowDisks())) if run.scenario is slow_disks else None
        etcd = [etcd_binary, "--bcrypt-cost=4", *ETCD_FLAGS[run.store]] if run.store in ETCD_FLAGS else None
        store = stack.enter_context(Store(Page(None, "clients/applications", "Patroni"), etcd, run.store == "witness", disks)).start()
        database = stack.enter_context(Database(store))
        if run.scenario is primary_is_cut_off:
            database.first.settings["etcd3"] |= {"hosts": [store.wait_for_leader(among=store.servers).endpoint()], "use_proxies": True}
        result = measure(run, store, database.start())
    print(f"{run.scenario.__name__} on {run.store}, phase {run.phase_s} s: {result}", flush=True)
    return result


def execute_all(runs):
    """Returns {run: result}."""
    etcd_binary, futures = kubernetes.build_etcd(), {}
    with concurrent.futures.ProcessPoolExecutor(RUNS_AT_ONCE) as pool:
        for run in runs:
            futures[run] = pool.submit(execute, run, etcd_binary)
            time.sleep(START_INTERVAL_S)
    return {run: future.result() for run, future in futures.items()}


@unittest.skipIf(REASON, REASON)
class Patroni(e2e.TestCase):
    def assert_no_demotion(self, results, runs):
        self.assertEqual([run for run in runs if results[run].demoted_after_s is not None], [])

    def assert_few_errors(self, results, runs):
        for run in runs:
            self.assertLessEqual(results[run].error_count, 3 * results[run._replace(store="etcd")].error_count + 10, run)

    def test_the_primary_changes(self):
        ours = [Run(switchover), Run(failover), Run(primary_is_cut_off), Run(machine_dies, "witness"), Run(primary_is_cut_off, "witness")]
        execute_all([Run(failover, "etcd for 4 s"), Run(failover, "etcd for 1 s"), Run(failover, "etcd"), *ours])

    def test_members_fail_or_are_replaced(self):
        compared = [Run(member_is_cut_off), Run(rolling_restart), Run(majority_is_lost)]
        others = [Run(rolling_restart, "witness"), Run(etcd_is_replaced, "etcd")]
        results = execute_all([*compared, *(run._replace(store="etcd") for run in compared), *others])

        self.assert_no_demotion(results, [Run(member_is_cut_off), Run(rolling_restart), *others])
        self.assertIsNotNone(results[Run(majority_is_lost)].demoted_after_s)
        self.assert_few_errors(results, compared)

    def test_all_disks_are_slow(self):
        ours = [Run(slow_disks, "coracle", phase_s) for phase_s in (0, 5)]
        results = execute_all([*(run._replace(store=store) for store in ETCD_FLAGS for run in ours), *ours])

        self.assert_no_demotion(results, ours)
        self.assert_few_errors(results, ours)


if __name__ == "__main__":
    e2e.main()
