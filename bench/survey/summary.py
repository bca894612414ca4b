"""Summarizes the survey's rows in Markdown."""

import itertools
import statistics
from collections import Counter
from collections.abc import Iterator, Sequence

from bench.survey import goals
from bench.survey.rows import ETCD, LOST, REST, Row, group_runs, median, show_seconds


def table(header: Sequence[str], lines: Sequence[Sequence[object]]) -> str:
    if not lines:
        return "None."
    return "\n".join(f"| {' | '.join(map(str, cells))} |" for cells in (header, ["---"] * len(header), *lines))


def counts_beside_etcd(rows: Sequence[Row]) -> Iterator[list[object]]:
    for label, added in ("the fixed set", False), ("added later", True):
        if these := [row for row in rows if row.reference == ETCD and goals.is_added(row) == added]:
            slow = [row for row in these if goals.is_too_slow(row, rows)]
            cells: list[object] = [label, len(these), f"{statistics.geometric_mean(row.ratio for row in these):.2f}"]
            for counted in [row for row in slow if row.ratio < 1], [row for row in slow if row.ratio >= 1]:
                cells.append(f"{len(counted)} ({sum(goals.exemption(row) is not None for row in counted)} exempt)")
            yield cells


def counts_beside_others(rows: Sequence[Row]) -> Iterator[str]:
    beside_rest = [row for row in rows if row.reference == REST]
    beside_floor = [row for row in rows if row.reference not in (ETCD, REST) and row is goals.sizes_of(row, rows)[-1]]
    for label, these in ("our own REST", beside_rest), ("a floor, at their largest size", beside_floor):
        missed = sum(goals.is_too_slow(row, rows) for row in these)
        yield f"Rows beside {label}: {len(these)}, of which {missed} need more than {goals.TIMES_THE_FLOOR} times as much."


def lines_of(rows: Sequence[Row]) -> Iterator[list[object]]:
    """Yields one line for all sizes of a name, by which the rows must be sorted."""
    for name, group in itertools.groupby(rows, key=lambda row: row.name):
        first, *_ = sizes = list(group)
        ratios = "; ".join(f"{row.ratio:.2f}" + (f" at {row.size:,}" if row.size > 1 else "") for row in sizes)
        yield [f"`{name}`" + ("" if first.by in ("cpu", LOST) else " (elapsed)"), first.reference, ratios]


def summarize(results: Sequence[Row], last: int = 0) -> str:
    runs = group_runs(results, last)
    rows = [median(these) for these in runs]
    rows_by_runs = sorted(Counter(map(len, runs)).items())
    slow = sorted((row for row in rows if goals.is_too_slow(row, rows)), key=lambda row: (row.reference != ETCD, row.name, row.size))
    columns = ["row", "reference", "reference / Coracle, at each size that misses"]
    growth = [
        [f"`{large.name}`", f"{small.size:,} to {large.size:,}", f"{show_seconds(small.coracle['cpu'])} to {show_seconds(large.coracle['cpu'])}"]
        for small, large in goals.too_fast_growth(rows)
    ]
    return "\n\n".join([
        "\n".join(f"{count} rows were measured {times} times." if times > 1 else f"{count} rows were measured once." for times, count in rows_by_runs),
        table(["beside etcd", "rows", "geometric mean", "slower than etcd", "faster, but not twice as fast"], list(counts_beside_etcd(rows))),
        "\n".join(counts_beside_others(rows)),
        "Rows that miss their goal:",
        table(columns, list(lines_of([row for row in slow if not goals.exemption(row)]))),
        "Exempt rows that aren't twice as fast as etcd:",
        table(columns, list(lines_of([row for row in slow if goals.exemption(row)]))),
        f"Rows whose cost grows at least {goals.GROWTH_TOLERANCE} times as fast as their work:",
        table(["row", "size", "Coracle"], growth),
    ])
