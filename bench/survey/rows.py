"""The survey's results, and their file: one JSON object on each line."""

import dataclasses
import json
import statistics
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Self

# The cost of one unit of work. `cpu` is the seconds of CPU time of the members and the command, `own` the command's part of that,
# `wall` the elapsed seconds, and `mb` the peak memory. An operation may add fields, such as `p50`.
Measurement = dict[str, float]

LOST = "lost"  # a field that counts requests, and may be 0

ETCD = "etcd"
REST = "own REST"  # any further reference is a floor


def plus(*measurements: Measurement) -> Measurement:
    return {field: sum(measurement[field] for measurement in measurements) for field in ("cpu", "own", "wall")}


def show_seconds(seconds: float) -> str:
    for unit, name in (1e-6, "µs"), (1e-3, "ms"):
        if seconds < 999.5 * unit:
            return f"{seconds / unit:.3g} {name}"
    return f"{seconds:.2f} s"


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    size: int
    by: str  # the field of the measurements that is compared
    reference: str  # what `other` has measured
    ratio: float  # other / coracle: above 1, Coracle is faster
    coracle: Measurement
    other: Measurement

    @classmethod
    def of(cls, name: str, size: int, coracle: Measurement, other: Measurement, reference: str, by: str) -> Self:
        ratio = (other[by] + 1) / (coracle[by] + 1) if by == LOST else other[by] / max(coracle[by], 1e-9)
        return cls(name, size, by, reference, ratio, coracle, other)

    def show(self, measurement: Measurement) -> str:
        return f"{measurement[LOST]:.0f}" if self.by == LOST else show_seconds(measurement[self.by])

    def __str__(self) -> str:
        memory = "/".join(f"{measurement.get('mb', 0):.0f}" for measurement in (self.coracle, self.other))
        return (
            f"{self.name:46} {self.size:>7} {self.by:4}  Coracle {self.show(self.coracle):>8}"
            f"  {self.reference:>8} {self.show(self.other):>8}  ratio {self.ratio:7.2f}  MB {memory}"
        )


def append(path: Path, row: Row) -> None:
    with path.open("a") as file:
        print(json.dumps(dataclasses.asdict(row)), file=file)


def read(path: Path) -> list[Row]:
    return [Row(**json.loads(line)) for line in path.read_text().splitlines()]


def group_runs(rows: Iterable[Row], last: int) -> list[list[Row]]:
    """Returns the results of each row and size. Unless `last` is 0, only so many of the newest ones are kept."""
    runs = defaultdict(list)
    for row in rows:
        runs[row.name, row.size].append(row)
    return [results[-last:] for results in runs.values()]


def median(runs: Sequence[Row]) -> Row:
    """The ratio is the median of the runs' ratios, because both sides of a run share its noise."""
    by = runs[0].by
    return dataclasses.replace(
        runs[0],
        ratio=statistics.median(row.ratio for row in runs),
        coracle={by: statistics.median(row.coracle[by] for row in runs)},
        other={by: statistics.median(row.other[by] for row in runs)},
    )
