"""The groups that read many keys, or many versions."""

import functools
import statistics
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote

from bench.survey.rows import REST, Measurement, plus
from bench.survey.session import Pair, Survey
from bench.survey.stores import Store

PREV_KV_KEYS_MAX = 30_000  # Coracle rejects a response of over 16 MiB, which etcd sends
START_ROUNDS = 5


class LineCounter:
    """Tells whether a growing file has so many lines. It reads only what is new, unless the next command has truncated the file."""

    def __init__(self, path: Path, expected: int) -> None:
        self.path, self.expected = path, expected
        self.offset = self.lines = 0

    def __call__(self) -> bool:
        with self.path.open("rb") as file:
            if self.path.stat().st_size < self.offset:
                self.offset = self.lines = 0
            file.seek(self.offset)
            while piece := file.read(1 << 18):
                self.lines += piece.count(b"\n")
            self.offset = file.tell()
        return self.lines >= self.expected


def command_and_rest(survey: Survey, ours: Store, name: str, n: int, words: Sequence[str], rest: Callable[[], Measurement], etcd: Measurement) -> None:
    """For a command that etcd lacks. NAME.cli stands beside what a client of etcd would do instead. NAME.cli-to-rest stands beside our
    own REST, and leaves out the cost of the command's start."""
    def measure(words: Sequence[str], times: int, profile: str | None = None) -> Measurement:
        return survey.coracle([ours], [*words, ours.endpoints], profile, times=times)

    if not survey.wants(f"{name}.cli"):
        return
    with survey.attempt(f"{name}.cli"):
        # At small sizes, the start costs far more than the work. So alternate between the two, and take the median of the differences.
        times, profile = max(1, min(10, 30_000 // n)), survey.profile(f"{name}.cli", n)
        rounds = [(measure(words, times, profile), measure(["get", "none", "--prefix"], 10)) for _ in range(START_ROUNDS if times > 1 else 1)]
        work = statistics.median(command["cpu"] - start["cpu"] for command, start in rounds)
        survey.record(f"{name}.cli", n, rounds[-1][0], etcd)
        survey.record(f"{name}.cli-to-rest", n, {"cpu": max(0, work)}, rest(), REST)


class Data:
    """Both stores with n keys, of which half were rewritten after the revision `old`."""

    def __init__(self, survey: Survey, both: Pair, n: int) -> None:
        self.survey, self.both, self.n = survey, both, n
        self.ours, self.etcd = both
        self.keys: dict[str, Any] = {"prefix": survey.prefix, "folders": n // 20}
        self.rewritten = n // 2
        self.changes = n + self.rewritten

        self.filled, theirs = survey.fill(both, n=n, **self.keys)
        survey.record("data.fill", n, self.filled, theirs)
        self.old = int(self.filled["revision"])
        self.now = int(survey.fill(both, n=self.rewritten, gen=1, **self.keys)[0]["revision"])

    def load(self, store: Store, operation: str, **arguments: Any) -> Measurement:
        return self.survey.load(store, operation, **self.keys, **arguments)

    def beside(self, name: str, operation: str, **arguments: Any) -> dict[str, Measurement] | None:
        return self.survey.beside(self.both, f"data.{name}", self.n, operation, **self.keys, **arguments)

    def list_rows(self) -> None:
        n, old = self.n, self.old
        pages = {"limit": 500, "paged": 1, "expect": n}
        lists: dict[str, dict[str, Any]] = {
            "all": {"expect": n},
            "stream": {"via": "stream", "expect": n},
            "count": {"only": "count"},
            "keys": {"only": "keys"},
            "limit10": {"limit": 10},
            "pages": pages,
            "desc-all": {"sort": "key"},
            "desc-limit1": {"sort": "key", "limit": 1},
            "by-value-limit10": {"sort": "value", "limit": 10},
            "by-mod-limit10": {"sort": "mod", "limit": 10},
            "min-mod": {"minmod": self.now},
            "min-mod-limit10": {"minmod": old, "limit": 10},
            "old-all": {"rev": old},
            "old-count": {"rev": old, "only": "count"},
            "old-limit10": {"rev": old, "limit": 10},
            "old-pages": {"rev": old, **pages},
        }
        for name, arguments in lists.items():
            self.beside(f"{name}.grpc", "list", **arguments)
        gateway = self.beside("all.gateway", "list", via="gateway", expect=n)
        for name, query in ("all", ""), ("old-all", f"&revision={old}"):
            self.beside(f"{name}.rest", "list", theirs=gateway, via="rest", path=f"/v1/data?prefix={self.survey.prefix}{query}", expect=n)

    def own_feature_rows(self, name: str, words: Sequence[str], etcd: Callable[[], Measurement], operation: str, **request: Any) -> None:
        """For a feature that etcd lacks. `etcd` measures what its clients do instead."""
        if self.survey.wants(f"data.{name}."):
            with self.survey.attempt(f"data.{name}"):
                rest = self.load(self.ours, operation, profile=self.survey.profile(f"data.{name}.rest", self.n), via="rest", **request)
                self.survey.record(f"data.{name}.rest", self.n, rest, etcd())
                command_and_rest(self.survey, self.ours, f"data.{name}", self.n, words, lambda: rest, etcd())

    def overview_rows(self) -> None:
        prefix = self.survey.prefix
        key_list = functools.cache(lambda: self.load(self.etcd, "list", only="keys"))
        self.own_feature_rows("separator", ["get", prefix, "--separator=/"], key_list, "list", path=f"/v1/data?prefix={prefix}&separator=/")
        self.own_feature_rows("usage", ["usage", prefix], key_list, "fetch", path=f"/v1/usage?prefix={prefix}")
        self.beside("metrics", "fetch", path="/metrics")

    def command_rows(self) -> None:
        get = ["get", self.survey.prefix, "--prefix"]
        get_old = [*get, f"--rev={self.old}"]
        for name, etcdctl, own in (
            ("get", get, get),
            ("get-old", get_old, get_old),
            ("get-json", [*get, "-w", "json"], [*get, "--json"]),
            ("get-fields", [*get, "-w", "fields"], []),
            ("hashkv", ["endpoint", "hashkv"], []),
        ):
            self.survey.beside_etcdctl(self.both, f"data.{name}", self.n, etcdctl, own)

    def change_rows(self) -> None:
        survey, prefix = self.survey, self.survey.prefix
        survey.interfaces(self.both, "data.catch-up", self.n, "catchup", "grpc gateway sse", n=self.changes, rev=2, **self.keys)
        self.beside("catch-up-prev-kv.grpc", "catchup", n=self.rewritten, rev=self.old + 1, prev=1)
        self.beside("resume-200-watches", "resume", n=min(200, self.rewritten), rev=self.old + 1)

        replay = functools.cache(lambda: self.load(self.etcd, "catchup", n=self.changes, rev=2))
        words = ["history", prefix, "--prefix", "--limit=0"]
        self.own_feature_rows("history", words, replay, "list", path=f"/v1/history?prefix={prefix}&limit=10000", expect=self.changes)

        events, follow = survey.directory / "events", ["watch", prefix, "--prefix", "--rev=2"]
        survey.beside_etcdctl(self.both, "data.watch", self.n, follow, follow, stdout=events, until=LineCounter(events, 3 * self.changes))

    def compare_row(self) -> None:
        survey, ours = self.survey, self.ours
        if not survey.wants("data.compare"):
            return
        backup, copy = survey.directory / "copy.snap", survey.new_store(is_coracle=True)
        survey.coracle([], ["backup", backup, ours.endpoints])
        survey.coracle([], ["etcdutl", "snapshot", "restore", backup, "--bump-revision=0", *copy.identity_flags(0)])
        backup.unlink()
        with survey.started(copy):
            one_list = self.load(ours, "list")
            survey.command([ours, copy], "data.compare", self.n, ["compare", copy.address, ours.endpoints], "2 lists", lambda: plus(one_list, one_list))

    def deletion_rows(self) -> None:
        """Each step needs the ones before it, so all run if one is selected."""
        survey, both, n, prefix = self.survey, self.both, self.n, self.survey.prefix
        if not survey.wants("data.delete.", "data.first-after-delete", "data.undo", "data.compact"):
            return
        survey.compare(both, "data.delete.grpc", n, "delete", n=n, **self.keys)
        self.beside("first-after-delete", "list", limit=1, expect=0)

        undo = ["undo", prefix, f"--rev={self.now}", "--yes", self.ours.endpoints]
        survey.record("data.undo", n, survey.coracle([self.ours], undo, survey.profile("data.undo", n), writes=True), self.filled, "own fill")
        survey.fill([self.etcd], n=n, **self.keys)
        survey.compare(both, "data.delete.rest", n, "delete", via="rest", **self.keys)

        survey.fill(both, n=n, **self.keys)
        if n <= PREV_KV_KEYS_MAX:
            survey.beside_etcdctl(both, "data.delete.prev-kv", n, ["del", prefix, "--prefix", "--prev-kv"], writes=True)
        self.beside("compact", "compact")


def data(survey: Survey) -> None:
    """One member. The size is the number of keys, of which half were rewritten. The unit is one complete list or command."""
    for n in survey.sizes(1000):
        with survey.attempt("data"), survey.pair(1) as both:
            stored = Data(survey, both, n)
            stored.list_rows()
            stored.overview_rows()
            stored.command_rows()
            stored.change_rows()
            stored.compare_row()
            stored.deletion_rows()


def history(survey: Survey) -> None:
    """One member. The size is the number of versions of one key, each with its own revision."""
    for n in survey.sizes(150):
        with survey.pair(1) as both:
            ours, theirs = survey.fill(both, n=n, batch=1, keys=1, prefix=survey.prefix)
            survey.record("history.fill", n, ours, theirs)
            survey.beside(both, "history.get-first-version", n, "get", rev=2, prefix=survey.prefix)
            replay = survey.compare(both, "history.catch-up.grpc", n, "catchup", n=n, rev=2, prev=1, prefix=survey.prefix)[""]

            key = both[0].first_key()
            rest = functools.partial(survey.load, both[0], "list", via="rest", path=f"/v1/history?key={quote(key)}&limit=10000", expect=n)
            command_and_rest(survey, both[0], "history.versions", n, ["history", key, "--limit=0"], rest, replay)
            survey.beside(both, "history.compact", n, "compact")
