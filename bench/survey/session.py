"""One run of the survey: its options and programs, and the comparisons from which the groups make their rows."""

import contextlib
import dataclasses
import http.client
import itertools
import ssl
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from bench.survey import rows
from bench.survey.meter import measure_command, measure_load
from bench.survey.rows import ETCD, Measurement, Row
from bench.survey.stores import Store, start_together

Parts = dict[str, Measurement]  # by the name of a timed part, which is "" if an operation has only one
Pair = Sequence[Store]  # Coracle, then etcd
REST_INTERFACES = ("rest", "restjson", "sse")  # they stand beside etcd's gateway


@dataclasses.dataclass(frozen=True)
class Programs:
    coracle: str
    etcd: str
    etcdctl: str
    etcdutl: str
    generator: str


@dataclasses.dataclass
class Survey:
    """In the name of a row, {} stands for the name of each timed part. Further keyword arguments of a method go to the load
    generator, or to measure_command."""

    programs: Programs
    directory: Path  # for the members' data and other temporary files
    results: Path
    selected: Sequence[str]  # the beginnings of the names of the rows; none means all
    seed: int
    scale: float
    steps: Sequence[int]
    prefix: str  # all keys share it
    value_bytes: int
    profiles: Path | None
    failures: list[str] = dataclasses.field(default_factory=list)
    store_numbers: Iterator[int] = dataclasses.field(default_factory=itertools.count)

    def sizes(self, smallest: float, most: int = 10**9) -> list[int]:
        return sorted({min(most, max(1, round(smallest * self.scale * step))) for step in self.steps})

    def wants(self, *beginnings: str) -> bool:
        """Returns whether a selected row may begin with one of these."""
        stems = [beginning.partition("{")[0] for beginning in beginnings]
        return not self.selected or any(stem.startswith(name) or name.startswith(stem) for stem in stems for name in self.selected)

    def record(self, name: str, size: int, ours: Measurement, theirs: Measurement, reference: str = ETCD, by: str = "cpu") -> None:
        if not self.selected or name.startswith(tuple(self.selected)):
            row = Row.of(name, size, ours, theirs, reference, by)
            print(row, flush=True)
            rows.append(self.results, row)

    @contextlib.contextmanager
    def attempt(self, name: str) -> Iterator[None]:
        """Notes a failure, and lets the survey go on."""
        try:
            yield
        except (SystemExit, OSError, http.client.HTTPException) as error:
            self.failures.append(name)
            print(f"{name:46} FAILED: {error}", flush=True)

    def profile(self, name: str, size: int) -> str | None:
        return str(self.profiles / f"{name}.{size}") if self.profiles and self.wants(name) else None

    # ---- Stores ----

    def new_store(self, is_coracle: bool, size: int = 1, flags: Sequence[str] = (), tls: ssl.SSLContext | None = None) -> Store:
        program = [self.programs.coracle, "etcd"] if is_coracle else [self.programs.etcd]
        return Store(self.directory / f"store-{next(self.store_numbers)}", size, program, flags, tls)

    @contextlib.contextmanager
    def started(self, *stores: Store) -> Iterator[Sequence[Store]]:
        try:
            start_together(stores)
            yield stores
        finally:
            for store in stores:
                store.remove()

    def pair(self, size: int, flags: Sequence[str] = (), tls: ssl.SSLContext | None = None) -> contextlib.AbstractContextManager[Pair]:
        return self.started(self.new_store(True, size, flags, tls), self.new_store(False, size, flags, tls))

    # ---- Loads ----

    def parts(self, store: Store | None, operation: str, profile: str | None = None, **arguments: Any) -> Parts:
        return measure_load(self.programs.generator, store, operation, {"seed": self.seed, **arguments}, profile)

    def load(self, store: Store | None, operation: str, **arguments: Any) -> Measurement:
        return self.parts(store, operation, **arguments)[""]

    def fill(self, stores: Sequence[Store], **arguments: Any) -> list[Measurement]:
        return [self.load(store, "fill", **arguments) for store in stores]

    def compare(self, both: Pair, name: str, size: int, operation: str, theirs: Parts | None = None, by: str = "cpu", **arguments: Any) -> Parts:
        """Runs a load on Coracle, and on etcd unless `theirs` has etcd's result already. Returns etcd's result."""
        ours = self.parts(both[0], operation, self.profile(name, size), **arguments)
        if theirs is None:
            if arguments.get("via") in REST_INTERFACES:
                arguments |= {"via": "gateway", "basic": 0}
            theirs = self.parts(both[1], operation, **arguments)
        for part in ours:
            self.record(name.format(part), size, ours[part], theirs[part], by=by)
        return theirs

    def beside(self, both: Pair, name: str, size: int, operation: str, theirs: Parts | None = None, **arguments: Any) -> Parts | None:
        """Like `compare`, for a load that no later row depends on. Returns None if the row isn't selected, or fails."""
        if self.wants(name):
            with self.attempt(name):
                return self.compare(both, name, size, operation, theirs, **arguments)
        return None

    def interfaces(self, both: Pair, name: str, size: int, operation: str, vias: str, **arguments: Any) -> None:
        """Makes the row NAME.VIA for each interface. A load that writes new keys gets a prefix for each."""
        gateway = None
        for via in vias.split():
            own = {"prefix": f"{arguments['prefix']}{via}/"} if operation in ("values", "fanout", "latency") else {}
            theirs = self.beside(both, f"{name}.{via}", size, operation, gateway, via=via, **(arguments | own))
            gateway = theirs if via == "gateway" else gateway

    # ---- Commands ----

    def coracle(self, stores: Sequence[Store], words: Sequence[object], profile: str | None = None, **options: Any) -> Measurement:
        """Measures `coracle WORDS`, together with the members of `stores`."""
        return measure_command(stores, [self.programs.coracle, *words], profile, **options)

    def command(
        self, stores: Sequence[Store], name: str, size: int, words: Sequence[object], reference: str, theirs: Callable[[], Measurement], **options: Any
    ) -> None:
        if self.wants(name):
            with self.attempt(name):
                self.record(name, size, self.coracle(stores, words, self.profile(name, size), **options), theirs(), reference)

    def beside_etcdctl(self, both: Pair, name: str, size: int, etcdctl: Sequence[str], own: Sequence[str] = (), **options: Any) -> None:
        """Compares `etcdctl ETCDCTL` on etcd with `coracle etcdctl ETCDCTL` on Coracle, and with `coracle OWN`."""
        ours, etcd = both
        variants = {f"{name}.etcdctl": ["etcdctl", ours.endpoints, *etcdctl]}
        if own:
            at = 1 if own[0] == "lock" else len(own)  # the last words of `lock` belong to its program
            variants[f"{name}.cli"] = [*own[:at], ours.endpoints, *own[at:]]
        if self.wants(*variants):
            with self.attempt(name):
                theirs = measure_command([etcd], [self.programs.etcdctl, etcd.endpoints, *etcdctl], **options)
                for variant, words in variants.items():
                    self.command([ours], variant, size, words, ETCD, lambda: theirs, **options)
