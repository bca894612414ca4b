#!/usr/bin/env python3
"""Copies the sources to build/mutants, and plants the bugs of test/sim/mutants/*.patch in the copy. The simulator is built there.

If the sources have changed near a patch, it no longer applies. Then add its lines to the copy by hand, and run `./dev
mutants --renew`, which writes the patches again from the copy.
"""

import difflib
import pathlib
import re
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
COPY = ROOT / "build" / "mutants"
PLANTED = ROOT / "build" / "mutants.planted"  # an empty file whose time is that of the copy
PATCHES = ROOT / "test" / "sim" / "mutants"
# The files that a build without unit tests reads.
NEEDED = ["meson.build", "meson_options.txt", "bench", "docs/replog.3", "include", "proto", "src", "test"]


def needed_files():
    for name in NEEDED:
        path = ROOT / name
        found = [path] if path.is_file() else path.rglob("*")
        for file in found:
            if file.is_file() and (name != "test" or file.suffix in {".c", ".h", ".in"} or file.name == "meson.build"):
                yield file.relative_to(ROOT)


def patched_file(patch):
    """Returns the file that the patch is for, from the patch's first line."""
    return pathlib.Path(patch.read_text().splitlines()[0].removeprefix("--- a/"))


def apply(patch, text):
    """Returns the patched text, and True if the patch fits."""
    scratch = COPY / ".scratch"
    file = scratch / patched_file(patch)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    done = subprocess.run(
        ["patch", "--silent", "--fuzz=0", "--strip=1", "--no-backup-if-mismatch", f"--input={patch}"],
        cwd=scratch,
        capture_output=True,
        text=True,
    )
    planted = file.read_text()
    shutil.rmtree(scratch)
    return planted, done.returncode == 0


def is_switched(patch):
    """Returns True if each hunk names a mutant. Any other hunk would change every run of the simulator."""
    hunks = patch.read_text().split("\n@@")[1:]
    return all(re.search(r"^\+.*(MUTANT|mutant)", hunk, re.MULTILINE) for hunk in hunks)


def write(path, text):
    """Writes the file only if it differs, because ninja checks its modification time."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path.exists() or path.read_bytes() != text:
        path.write_bytes(text)


def plant():
    patches = {patched_file(patch): patch for patch in sorted(PATCHES.glob("*.patch"))}
    misfits = []
    COPY.mkdir(parents=True, exist_ok=True)
    PLANTED.touch()
    files = set(needed_files())
    for file in files:
        text = (ROOT / file).read_bytes()
        if file in patches:
            planted, fits = apply(patches[file], text.decode())
            text = planted.encode()
            if not fits:
                misfits.append((patches[file], file))
        write(COPY / file, text)
    for old in [path for path in COPY.rglob("*") if path.is_file() and path.relative_to(COPY) not in files]:
        old.unlink()
    misfits += [(patch, file) for file, patch in patches.items() if file not in files]
    for patch, file in misfits:
        print(f"{patch.relative_to(ROOT)} no longer applies to {file}", file=sys.stderr)
    if misfits:
        print(
            f"Plant what is missing in {COPY.relative_to(ROOT)} by hand, and run: ./dev mutants --renew", file=sys.stderr
        )
    unswitched = [patch for patch in patches.values() if not is_switched(patch)]
    for patch in unswitched:
        print(f"{patch.relative_to(ROOT)} has a change that no mutant switches on; remove this hunk", file=sys.stderr)
    return 1 if misfits or unswitched else 0


def renew():
    if not PLANTED.exists() or any((ROOT / file).stat().st_mtime > PLANTED.stat().st_mtime for file in needed_files()):
        print("The sources have changed since they were copied. Run `./dev mutants` first.", file=sys.stderr)
        return 1
    for patch in PATCHES.glob("*.patch"):
        patch.unlink()
    for planted in sorted((COPY / "src").rglob("*.[ch]")):
        file = planted.relative_to(COPY)
        before, after = (ROOT / file).read_text().splitlines(True), planted.read_text().splitlines(True)
        lines = list(difflib.unified_diff(before, after, f"a/{file}", f"b/{file}", n=2))
        if lines:
            name = "-".join(file.with_suffix("").parts[1:])
            (PATCHES / f"{name}.patch").write_text("".join(lines))
    return 0


if __name__ == "__main__":
    sys.exit(renew() if sys.argv[1:] == ["--renew"] else plant())
