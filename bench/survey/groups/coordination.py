"""The groups for leases and locks."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

from bench.survey.meter import measure_command
from bench.survey.rows import ETCD
from bench.survey.session import Parts, Survey
from bench.survey.stores import Store


def lease(survey: Survey) -> None:
    """Three members. The size is the number of leases, or a quarter of the keys of one lease. The unit is a request or a key."""
    prefix = survey.prefix
    with survey.pair(3) as both:
        for n in survey.sizes(50):
            survey.beside(both, "lease.{}", n, "leases", n=n, prefix=f"{prefix}{n}/")
        for n in survey.sizes(40)[-2:] if survey.wants("lease.expiry") else ():
            with ThreadPoolExecutor() as pool:  # both mostly wait
                ours, theirs = pool.map(lambda store: survey.load(store, "expiry", n=n, prefix=f"{prefix}expiry{n}/"), both)
            survey.record("lease.expiry", n, ours, theirs)
            survey.record("lease.expiry-of-3s-done", n, ours, theirs, by="gone")
        for n in survey.sizes(50):
            survey.beside(both, "lease.{}.rest", n, "httpleases", via="rest", n=n)

        if survey.wants("lease.ttl-put.rest", "lease.ttl-put-again.rest", "lease.list-all"):  # the last row lists the leases of the others
            survey.compare(both, "lease.ttl-put.rest", 2000, "ttlput", via="rest", n=2000, prefix=f"{prefix}ttl/")
            survey.compare(both, "lease.ttl-put-again.rest", 2000, "ttlput", via="rest", n=2000, keys=20, prefix=f"{prefix}ttl/")
            survey.beside_etcdctl(both, "lease.list-all", 4000, ["lease", "list"], ["lease", "list"], times=3)


def etcd_locks(survey: Survey, etcd: Store, via: str, n: int) -> Parts:
    """A load ends with many calls that wait in etcd's Lock service. After that, the member may never wake a waiter again, even for
    another lock, and keeps using CPU time. So each load for this service gets a new cluster."""
    with survey.started(survey.new_store(False, etcd.size)) if via in ("service", "gateway") else contextlib.nullcontext([etcd]) as (store,):
        return survey.parts(store, "locks", enter=1, via=via, n=n, prefix=f"/{via}{n}/")


def lock(survey: Survey) -> None:
    """Three members. The size is the number of waiting clients, or of earlier holders. The unit is one hand-over, or one client that enters."""
    with survey.pair(3) as both:
        for n in survey.sizes(10):
            theirs: dict[str, Parts] = {}
            for via in "mutex", "election", "service", "gateway", "rest":
                name, their_via = f"lock.{via}", "gateway" if via == "rest" else via
                if survey.wants(name):
                    with survey.attempt(name):
                        ours = survey.parts(both[0], "locks", survey.profile(f"{name}{{}}", n), enter=1, via=via, n=n, prefix=f"/{via}{n}/")
                        if their_via not in theirs:
                            theirs[their_via] = etcd_locks(survey, both[1], their_via, n)
                        survey.record(name, n, ours[""], theirs[their_via][""])
                        survey.record(f"{name}-wall", n, ours[""], theirs[their_via][""], by="wall")
                        survey.record(f"{name}.enter", n, ours["enter"], theirs[their_via]["enter"])
        survey.beside_etcdctl(both, "lock.run", 1, ["lock", "job", "true"], ["lock", "job", "true"], times=10)
        # Both commands grant a lease, put a key, run a program, and revoke the lease.
        etcdctl_lock = [survey.programs.etcdctl, both[1].endpoints, "lock", "job", "true"]
        register = ["register", "services/a", "127.0.0.1:1", both[0].endpoints, "--", "sleep", "0.02"]
        survey.command([both[0]], "lock.register", 1, register, ETCD, lambda: measure_command([both[1]], etcdctl_lock, times=10), times=10)

        # Each holder leaves a deleted key until the next compaction.
        for n in survey.sizes(500) if survey.wants("lock.after-many.") else ():
            survey.fill(both, n=n, prefix=f"/used{n}/", bytes=1, kind="text")
            for store in both:
                survey.load(store, "delete", n=n, prefix=f"/used{n}/")
            survey.beside(both, "lock.after-many.mutex", n, "locks", via="mutex", n=3, prefix=f"/used{n}/")
