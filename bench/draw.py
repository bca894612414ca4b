#!/usr/bin/env python3
"""Draws the charts in docs/images from charts.json beside them, which `./dev bench charts` writes, and from slow-leader.json, which
`./dev bench faults --chart` writes. Run it after a change of this file.

The same results always give the same bytes, so a test can check that the committed charts show the committed results.
"""

import collections
import html
import json
import math
import pathlib
import statistics
import textwrap

ROOT = pathlib.Path(__file__).resolve().parents[1]
IMAGES = ROOT / "docs/images"
RESULTS = IMAGES / "charts.json"
FAULT_RESULTS = IMAGES / "slow-leader.json"

STORES = {"coracle": ("Coracle", "#0b6e75"), "etcd": ("etcd", "#b9c0c4")}  # name and color
INK, SOFT, GRID, WARNING = "#1c2227", "#5f6970", "#e4e5e2", "#b3261e"
WIDTH_PX, MARGIN_PX, AXIS_BEGIN_PX, AXIS_END_PX, BAR_PX = 700, 20, 170, 660, 20
NOTE_COLUMNS = 94  # fits in a wide font, such as DejaVu Sans
BUSY_PERCENT_MAX = 15  # the share of the cores that other programs may use

# `values` has one number for each round. The bar shows their median, and a whisker their range.
Bar = collections.namedtuple("Bar", "values label")


def text(x, y, content, size=15, anchor="start", color=INK, bold=False):
    weight = ' font-weight="bold"' if bold else ""
    return f'<text x="{x:.0f}" y="{y}" font-size="{size}" text-anchor="{anchor}" fill="{color}"{weight}>{html.escape(content, quote=False)}</text>'


def ticks_up_to(largest):
    """Returns at most six round numbers. The first is 0, and the last is at least `largest`."""
    power = 10 ** math.floor(math.log10(largest / 5))
    step = next(factor * power for factor in (1, 2, 5, 10) if 5 * factor * power >= largest)
    return [i * step for i in range(math.ceil(largest / step) + 1)]


def draw_bar(bar, color, top, x_of):
    low, median, high = map(x_of, (min(bar.values), statistics.median(bar.values), max(bar.values)))
    yield f'<rect x="{AXIS_BEGIN_PX}" y="{top}" width="{median - AXIS_BEGIN_PX:.1f}" height="{BAR_PX}" fill="{color}"/>'
    if len(bar.values) > 1:
        yield f'<path d="M{low:.1f} {top + 6}v8m0-4H{high:.1f}m0-4v8" fill="none" stroke="{INK}"/>'

    # A label that doesn't fit behind its bar goes inside.
    if high + 8 * len(bar.label) < WIDTH_PX - MARGIN_PX:
        yield text(high + 6, top + 15, bar.label, 14)
    else:
        yield text(AXIS_BEGIN_PX + 6, top + 15, bar.label, 14, color="#fff" if color == STORES["coracle"][1] else INK)


def notes_of(results, load, setup, command):
    """Yields the lines below a chart, each with its color."""
    machine = results["machine"]
    notes = [
        (load, SOFT),
        (f"The members and the load generator share {machine['cores']} cores{setup}.", SOFT),
        (f"{machine['cpu']}, {machine['memory_gib']} GiB of memory, Linux {machine['linux']}.", SOFT),
        (f"Measured on {results['date']} at commit {results['commit']}, by ./dev bench {'--static ' if results.get('static') else ''}{command}.", SOFT),
    ]
    if machine["busy_percent"] > BUSY_PERCENT_MAX:
        notes.append((f"Unreliable: other programs used {machine['busy_percent']} % of the cores.", WARNING))
    for note, color in notes:
        yield from ((line, color) for line in textwrap.wrap(note, NOTE_COLUMNS))


def heading(results, title, unit):
    parts = [text(MARGIN_PX, 34, title, 18, bold=True), text(MARGIN_PX, 58, unit, color=SOFT)]
    for y, (store, (name, color)) in zip((34, 58), STORES.items()):
        parts += [f'<rect x="520" y="{y - 13}" width="15" height="15" fill="{color}"/>', text(542, y, f"{name} {results['versions'][store]}")]
    return parts


def chart(results, title, unit, groups, load):
    """Returns a bar chart. `groups` maps a caption of two lines to {store: Bar}."""
    ticks = ticks_up_to(max(value for bars in groups.values() for bar in bars.values() for value in bar.values))

    def x_of(value):
        return AXIS_BEGIN_PX + (AXIS_END_PX - AXIS_BEGIN_PX) * value / ticks[-1]

    parts = heading(results, title, unit)
    top, group_px = 76, 2 * BAR_PX + 16
    bottom = top + len(groups) * group_px
    for tick in ticks:
        parts.append(f'<path d="M{x_of(tick):.1f} {top}V{bottom}" stroke="{GRID if tick else SOFT}"/>')
        parts.append(text(x_of(tick), bottom + 18, f"{tick:,.10g}", 14, "middle", SOFT))
    for i, ((caption, detail), bars) in enumerate(groups.items()):
        y = top + i * group_px + 7
        parts += [text(AXIS_BEGIN_PX - 10, y + 16, caption, anchor="end"), text(AXIS_BEGIN_PX - 10, y + 35, detail, 14, "end", SOFT)]
        for j, (store, (_, color)) in enumerate(STORES.items()):
            parts += draw_bar(bars[store], color, y + j * (BAR_PX + 2), x_of)

    notes = notes_of(results, load, " and one disk, and talk over loopback", "--quick charts" if results["quick"] else "charts")
    return document(title, RESULTS, parts, bottom + 30, notes)


def document(title, source, parts, y, notes):
    """Returns the SVG with these parts, and with the notes below `y`."""
    for line, color in notes:
        y += 18
        parts.append(text(MARGIN_PX, y, line, 13, color=color))

    height = y + MARGIN_PX
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH_PX}" height="{height}" viewBox="0 0 {WIDTH_PX} {height}" role="img"',
        '     font-family="system-ui, Helvetica, Arial, sans-serif">',
        f"<title>{title}: Coracle and etcd</title>",
        f"<!-- Generated by bench/draw.py from {source.name}. -->",
        f'<rect x="0.5" y="0.5" width="{WIDTH_PX - 1}" height="{height - 1}" rx="8" fill="#fff" stroke="{GRID}"/>',
        *parts,
        "</svg>\n",
    ])


def describe_requests(results):
    load = results["load"]
    rounds = f"Bars are medians of {load['rounds']} rounds of {load['seconds']} s, and whiskers their range."
    if load["rounds"] == 1:
        rounds = f"One round of {load['seconds']} s."
    return f"gRPC to the leader; {load['keys']:,} keys with values of {load['value_bytes']} bytes. Writes are fsynced, and reads linearizable. {rounds}"


def throughput(results):
    def bar(samples):
        rate, cpu_us = statistics.median(samples["per_second"]), statistics.median(samples["cpu_us"])
        return Bar(samples["per_second"], f"{rate:,.0f} ({cpu_us:,.0f} µs CPU)")

    groups = {(load["operation"], f"{load['in_flight']:,} in flight"): {store: bar(load[store]) for store in STORES} for load in results["requests"]}
    return chart(results, "Throughput of three members", "Requests per second; more is better", groups,
                 describe_requests(results) + " CPU is the time of all members for one request.")


def latency(results):
    groups = {(f"{load['operation']}, {name}", "1 in flight"):
              {store: Bar(load[store][field], f"{statistics.median(load[store][field]):,.2f}") for store in STORES}
              for load in results["requests"] if load["in_flight"] == 1 for name, field in (("median", "p50_ms"), ("p99", "p99_ms"))}
    return chart(results, "Latency of three members", "Milliseconds; less is better", groups,
                 describe_requests(results) + " Each request waits for the previous one.")


def memory(results):
    def bar(sizes):
        return Bar([sizes["resident_mb"]], f"{sizes['resident_mb']:,.0f} ({sizes['anonymous_mb']:,.0f} anonymous)")

    groups = {(f"{row['keys']:,} keys", f"{row['data_mb']:,.0f} MB of data"): {store: bar(row[store]) for store in STORES} for row in results["memory"]}
    return chart(results, "Memory of one member", "Resident MB; less is better", groups,
                 f"A new cluster of one, after each key was put once, with a value of {results['load']['value_bytes']} bytes. "
                 "What isn't anonymous is mapped files, such as etcd's database, which the kernel can evict.")


def slow_leader(results):
    """Returns a line chart of latency over time, on a logarithmic axis."""
    title, left, top, bottom = "The leader's links get 100 ms of delay", 70, 96, 336
    decades = range(-1 if min(min(results[store]["p50_ms"]) for store in STORES) < 1 else 0, 5)
    times = results["coracle"]["begin_s"]
    step_s = times[1] - times[0]

    def x_of(time_s):
        return left + (AXIS_END_PX - left) * (time_s - times[0]) / (len(times) * step_s)

    def y_of(latency_ms):
        return bottom - (bottom - top) * (math.log10(latency_ms) - decades[0]) / (len(decades) - 1)

    parts = heading(results, title, "Latency in milliseconds; less is better")
    for decade in decades:
        y = y_of(10**decade)
        parts.append(f'<path d="M{left} {y:.1f}H{AXIS_END_PX}" stroke="{SOFT if decade == decades[0] else GRID}"/>')
        parts.append(text(left - 8, round(y) + 5, f"{10**decade:,g}", 14, "end", SOFT))
    for time_s in range(0, math.ceil(times[-1]) + 1, 5):
        parts.append(text(x_of(time_s), bottom + 18, f"{time_s} s", 14, "middle", SOFT))
    parts.append(f'<path d="M{x_of(0):.1f} {top - 20}V{bottom}" stroke="{INK}" stroke-dasharray="4 4"/>')
    parts.append(text(x_of(0) + 6, top - 7, "the delay begins", 14))

    for store, (_, color) in reversed(STORES.items()):
        for field, width in (("p99_ms", 1), ("p50_ms", 3)):
            points = " ".join(f"{x_of(time_s + step_s / 2):.1f},{y_of(value):.1f}" for time_s, value in zip(times, results[store][field]))
            parts.append(f'<polyline points="{points}" fill="none" stroke="{color}" stroke-width="{width}" stroke-linejoin="round"/>')

    load = results["load"]
    failed = ", ".join(f"{name} {sum(results[store]['failed']):,}" for store, (name, _) in STORES.items())
    description = (f"Thick lines are medians of {step_s} s, and thin lines 99th percentiles. Twelve of etcd's Go clients know all "
                   f"{load['members']} members, and send {load['rate']} puts of {load['size']:,} bytes and {load['rate']} linearizable gets a second. "
                   f"Failed requests: {failed}.")
    notes = notes_of(results, description, "; disks and network are emulated", "faults --chart")
    return document(title, FAULT_RESULTS, parts, bottom + 30, notes)


def charts(results):
    """Returns {file name: SVG}."""
    return {f"{draw.__name__}.svg": draw(results) for draw in (throughput, latency, memory)}


def draw_slow_leader():
    FAULT_RESULTS.with_suffix(".svg").write_text(slow_leader(json.loads(FAULT_RESULTS.read_text())), encoding="utf-8")


def main():
    results = json.loads(RESULTS.read_text())
    drawn = charts(results)
    for name, svg in drawn.items():
        (IMAGES / name).write_text(svg, encoding="utf-8")
    if FAULT_RESULTS.exists():
        draw_slow_leader()
    print(f"drew {len(drawn)} charts; other programs used {results['machine']['busy_percent']} % of the cores")


if __name__ == "__main__":
    main()
