"""The groups for short commands, for configuration, and for mirrors."""

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

from bench.survey.groups.keys import VALUE_BYTES_MAX
from bench.survey.meter import measure_command
from bench.survey.rows import Measurement, plus
from bench.survey.session import Survey
from bench.survey.stores import Store, to_base64

VARIABLES_MAX = 10_000  # Linux limits the size of the environment
SETTINGS = {  # for each format: the opening, one setting, and the closing
    "env": ("", "{}='{}'\n", ""),
    "json": ("{", '"{}": "{}",\n', '"last": 1}'),
    "yaml": ("", "{}: {}\n", ""),
    "properties": ("", "{} = {}\n", ""),
}


def cli(survey: Survey) -> None:
    """Three members. The unit is one run of a command. In the rows for values, the size is that of the value."""
    with survey.pair(3) as both:
        for name, words in ("put", ["put", "k", "v"]), ("get", ["get", "k"]), ("del", ["del", "none"]), ("members", ["member", "list"]):
            survey.beside_etcdctl(both, f"cli.{name}", 1, words, words, times=10)
        survey.beside_etcdctl(both, "cli.status", 1, ["endpoint", "status", "--cluster"], ["status"], times=5)
        survey.beside_etcdctl(both, "cli.health", 1, ["endpoint", "health", "--cluster"], times=5)

        value = survey.directory / "value"
        for size in survey.sizes(5000, VALUE_BYTES_MAX) if survey.wants("cli.value.") else ():
            text = json.dumps([{"név": f"ключ-{i}", "n": i} for i in range(size // 35)], ensure_ascii=False)
            value.write_text(text)
            survey.beside_etcdctl(both, "cli.value.put", size, ["put", "big"], ["put", "big"], stdin=value, times=5, writes=True)
            for store in both if not survey.wants("cli.value.put") else ():
                store.call("kv/put", {"key": to_base64("big"), "value": to_base64(text)})
            survey.beside_etcdctl(both, "cli.value.get", size, ["get", "big", "-w", "json"], ["get", "big", "--json"], times=5)


def follow_one_change(survey: Survey, ours: Store, prefix: str, target: Path, flags: list[str]) -> Measurement:
    """Measures an export's first version, and the next one, which has a further key."""
    current, unwritten = target / "current", [prefix + target.name]

    def has_followed() -> bool:
        if unwritten and current.exists():
            ours.call("kv/put", {"key": to_base64(unwritten.pop())})
        return (current / target.name).exists()

    return survey.coracle([ours], ["export", prefix, target, "--watch", *flags, ours.endpoints], until=has_followed)


def config_rows(survey: Survey, ours: Store, n: int, directory: Path) -> None:
    """The floors are `coracle get` of the same keys, a fill where the command writes them, and `cp` or `tar` for their files."""
    def measure(name: str, words: list[object], floor: Measurement, stdout: Path | None = None, writes: bool = False) -> None:
        used = survey.coracle([ours], [words[0], ours.endpoints, *words[1:]], survey.profile(f"config.{name}", n), stdout=stdout, writes=writes)
        survey.record(f"config.{name}", n, used, floor, "floor")

    prefix, dump, files = f"{survey.prefix}{n}/", directory / "dump.json", directory / "files"
    filled = survey.load(ours, "fill", n=n, prefix=prefix, folders=n // 20)
    get = survey.coracle([ours], ["get", prefix, "--prefix", "--json", ours.endpoints], times=3)
    measure("export.json", ["export", prefix], get, stdout=dump)
    if n <= VARIABLES_MAX:
        measure("env", ["env", prefix, "--", "true"], get)
        measure("env.layers", ["env", prefix, prefix, "--", "true"], plus(get, get))
        measure("env.watch", ["env", prefix, "--watch", "--", "true"], get)

    exported = survey.coracle([ours], ["export", prefix, files, ours.endpoints], survey.profile("config.export.files", n))
    write_files = measure_command([], ["cp", "--recursive", files, directory / "copy"])
    read_files = measure_command([], ["tar", "--create", "--file=-", f"--directory={files}", "."], stdout=directory / "files.tar")
    survey.record("config.export.files", n, exported, plus(get, write_files), "floor")

    confirmed = ["--yes", "--in-batches"]
    measure("import.unchanged", ["import", dump, prefix, *confirmed], plus(get, get))
    measure("import.json", ["import", dump, f"/json{prefix}", f"--from={prefix}", *confirmed], plus(get, filled), writes=True)
    measure("import.files", ["import", files, f"/files{prefix}", *confirmed], plus(get, filled, read_files), writes=True)
    measure("import.layers", ["import", files, files, f"/layers{prefix}", *confirmed], plus(get, filled, read_files, read_files), writes=True)

    for extension, (opening, line, closing) in SETTINGS.items():
        settings = directory / f"settings.{extension}"
        settings.write_text(opening + "".join(line.format(f"name_{i}", f"{i:x}".ljust(100, "x")) for i in range(n)) + closing)
        measure(f"import.expand.{extension}", ["import", settings, f"/{extension}{prefix}", "--expand", *confirmed], plus(get, filled), writes=True)

    for name, flags in ("export.watch", []), ("export.watch.leased", ["--leased", "--check-command=true"]):
        used = follow_one_change(survey, ours, prefix, directory / name, flags)
        survey.record(f"config.{name}", n, used, plus(get, write_files, write_files), "floor")


def config(survey: Survey) -> None:
    """One member. The size is the number of keys, and the unit is one command."""
    with survey.started(survey.new_store(True)) as (ours,):
        for n in survey.sizes(100):
            with survey.attempt("config"), tempfile.TemporaryDirectory(dir=survey.directory) as directory:
                config_rows(survey, ours, n, Path(directory))


def measure_mirror(survey: Survey, via: str, n: int) -> Iterator[tuple[str, Measurement]]:
    """Measures the copy of n keys. Then a second process follows n changes that were made meanwhile."""
    coracle, is_coracle = survey.programs.coracle, via != "etcd"
    program = {"etcd": [survey.programs.etcdctl, "make-mirror"], "etcdctl": [coracle, "etcdctl", "make-mirror"], "cli": [coracle, "mirror"]}[via]
    with survey.started(survey.new_store(is_coracle), survey.new_store(is_coracle)) as (source, target):
        def measure(part: str, flags: list[str]) -> tuple[str, Measurement]:
            last = f"z-{part}"  # the last key, and the last change
            source.call("kv/put", {"key": to_base64(last)})
            profile = survey.profile(f"mirror.{part}.{via}", n) if is_coracle else None
            return part, measure_command([source, target], [*program, target.address, source.endpoints, *flags], profile, until=lambda: target.has(last))

        survey.fill([source], n=n, prefix=survey.prefix)
        yield measure("copy", [])

        resume = [] if via == "cli" else [f"--rev={source.revision() + 1}", "--prefix=", "--dest-prefix="]
        survey.fill([source], n=n, prefix=survey.prefix, gen=1, batch=1)
        yield measure("follow", resume)


def mirror(survey: Survey) -> None:
    """One member on each side. The size is the number of keys to copy, or of changes to follow. The unit is all of them."""
    for n in survey.sizes(50):
        theirs = dict(measure_mirror(survey, "etcd", n))
        for via in "etcdctl", "cli":
            with survey.attempt(f"mirror.{via}"):
                for part, ours in dict(measure_mirror(survey, via, n)).items():
                    survey.record(f"mirror.{part}.{via}", n, ours, theirs[part])
