"""The group for snapshots and archives, and for members that have to load much data."""

import functools
import re
import shutil
import tempfile
from pathlib import Path
from typing import Any

from bench.survey.groups.members import add_learner, restart
from bench.survey.meter import measure_command
from bench.survey.rows import ETCD, Measurement, plus
from bench.survey.session import Pair, Survey
from bench.survey.stores import Store


class Backups:
    """Both stores with n keys, and a snapshot of each in `directory`."""

    def __init__(self, survey: Survey, both: Pair, name: str, n: int, values: dict[str, Any], directory: Path) -> None:
        self.survey, self.name, self.n, self.directory = survey, name, n, directory
        self.ours, self.etcd = both
        self.keys = {"prefix": survey.prefix, "folders": n // 20, **values}
        self.own_file, self.etcd_file = directory / "own.snap", directory / "etcd.db"

        survey.fill(both, n=n, **self.keys)
        self.etcd_save = measure_command([self.etcd], [survey.programs.etcdctl, self.etcd.endpoints, "snapshot", "save", self.etcd_file])
        self.own_save = survey.coracle([self.ours], ["backup", self.own_file, self.ours.endpoints], survey.profile(f"{name}.save.cli", n))

    def read_floor(self, file: Path) -> Measurement:
        return self.survey.load(None, "floor", file=file)

    def copy_floor(self, file: Path) -> Measurement:
        return self.survey.load(None, "floor", file=file, to=self.directory / "copy")

    def save_rows(self) -> None:
        survey, name, n, ours = self.survey, self.name, self.n, self.ours
        survey.record(f"{name}.save.cli", n, self.own_save, self.etcd_save)
        survey.record(f"{name}.save.cli-to-floor", n, self.own_save, self.copy_floor(self.own_file), "floor")
        saved = self.directory / "saved.db"
        for row, words in ("save-as-etcd.cli", ["backup", saved, "--format=etcd"]), ("save.etcdctl", ["etcdctl", "snapshot", "save", saved]):
            survey.command([ours], f"{name}.{row}", n, [*words, ours.endpoints], ETCD, lambda: self.etcd_save)
            saved.unlink(missing_ok=True)

    def file_rows(self) -> None:
        survey, name, n = self.survey, self.name, self.n
        with tempfile.TemporaryDirectory(dir=self.directory) as nodes:
            restore, status = ["snapshot", "restore", self.etcd_file], ["snapshot", "status", self.etcd_file]
            etcd_restore = functools.cache(lambda: measure_command([], [survey.programs.etcdutl, *restore, f"--data-dir={nodes}/etcd"]))
            etcd_status = functools.cache(lambda: measure_command([], [survey.programs.etcdutl, *status]))
            own_restore = ["restore", self.own_file, "--id=one", "--keep-revisions", f"--data-dir={nodes}/cli"]
            survey.command([], f"{name}.restore.cli", n, own_restore, ETCD, etcd_restore)
            survey.command([], f"{name}.restore.etcdutl", n, ["etcdutl", *restore, "--bump-revision=0", f"--data-dir={nodes}/etcdutl"], ETCD, etcd_restore)
            survey.command([], f"{name}.status.etcdutl", n, ["etcdutl", *status], ETCD, etcd_status)
            survey.command([], f"{name}.status.cli", n, ["backup", self.own_file, "--check"], ETCD, etcd_status)
        get = ["get", "/none", "--prefix", f"--archive={self.etcd_file}"]
        survey.command([], f"{name}.get-from-snapshot", n, get, "floor", lambda: self.read_floor(self.etcd_file))

    def archive_rows(self, store: Store, name: str, snapshot: Path) -> None:
        """Counts only the command's CPU time. The floors add zstd at its default level, where the command needs it."""
        survey, n, directory = self.survey, self.n, self.directory / "archive"
        if not survey.wants(f"{name}."):
            return
        directory.mkdir()
        target, metrics, packed = directory / "target", directory / "metrics", directory / "packed"
        pack = measure_command([], ["zstd", "--quiet", "--single-thread", "--no-check", snapshot, "-o", packed])
        unpack = measure_command([], ["zstd", "--quiet", "--test", packed])
        write, read = self.copy_floor(snapshot), self.read_floor(packed)

        def archive(row: str, floor: Measurement) -> None:
            revision = store.revision()

            def is_safe() -> bool:
                found = re.search(r"^coracle_archive_safe_revision (\d+)", metrics.read_text() if metrics.exists() else "", re.MULTILINE)
                return found is not None and int(found[1]) >= revision

            words = ["archive", target, store.endpoints, f"--metrics-file={metrics}"]
            survey.record(f"{name}.{row}", n, survey.coracle([], words, survey.profile(f"{name}.{row}", n), until=is_safe), floor, "floor")

        archive("base", plus(write, pack))
        undo = ["undo", store.first_key(), "--exact", f"--rev={store.revision()}", f"--archive={target}", "--yes", store.endpoints]
        readers: dict[str, tuple[list[Any], Measurement]] = {
            "check": (["archive", "check", target], plus(read, unpack)),
            "restore": (["restore", target, "--id=one", f"--data-dir={directory}/node"], plus(write, unpack)),
            "to-etcd": (["backup", directory / "out.db", f"--archive={target}", "--format=etcd"], plus(write, unpack)),
            "drill": (["archive", "check", target, "--restore", store.endpoints], plus(write, unpack, read)),
            "undo-one-key": (undo, plus(read, unpack)),
        }
        for row, (words, floor) in readers.items():
            survey.command([], f"{name}.{row}", n, words, "floor", floor.copy)
        if survey.wants(f"{name}.catch-up"):
            survey.fill([store], n=max(1, n // 4), gen=1, **self.keys)
            archive("catch-up", {field: seconds / 4 for field, seconds in plus(write, pack).items()})
        shutil.rmtree(directory)

    def member_rows(self) -> None:
        survey, n = self.survey, self.n
        join = functools.partial(add_learner, profile=survey.profile(f"{self.name}.new-member", n))
        for row, measure in (f"{self.name}.new-member", join), (f"{self.name}.restart", restart):
            if survey.wants(row):
                ours, theirs = measure(self.ours), measure(self.etcd)
                survey.record(row, n, ours, theirs)
                survey.record(f"{row}-wall", n, ours, theirs, by="wall")


def backup(survey: Survey) -> None:
    """One member. The size is the number of keys, and the unit is one command. A floor reads, hashes and writes the file once."""
    kinds: dict[str, tuple[int, dict[str, Any]]] = {
        "keys": (1000, {}),
        "json": (125, {"bytes": survey.value_bytes}),
        "random": (125, {"bytes": survey.value_bytes, "kind": "text"}),
    }
    for kind, (smallest, values) in kinds.items():
        name = f"backup.{kind}"
        for n in survey.sizes(smallest)[-2:] if survey.wants(f"{name}.") else ():
            with survey.attempt(name), survey.pair(1) as both, tempfile.TemporaryDirectory(dir=survey.directory) as directory:
                backups = Backups(survey, both, name, n, values, Path(directory))
                backups.save_rows()
                backups.file_rows()
                backups.archive_rows(backups.ours, f"{name}.archive-own", backups.own_file)
                backups.archive_rows(backups.etcd, f"{name}.archive-etcd", backups.etcd_file)
                backups.member_rows()
