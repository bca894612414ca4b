#!/usr/bin/env python3
"""Copies the sources to build/mutants, and plants the bugs of test/sim/mutants/*.patch in the copy. The simulator is built there.

A patch looks like a unified diff, but has no line numbers, comments or blank lines. Each hunk is anchored on code alone, so comments
can change freely. Its lines of context and its removed lines must occur exactly once in the file.

If that code has changed, the hunk no longer applies. Then add its lines to the copy by hand, and run `./dev mutants --renew`, which
writes the patches again from the copy.
"""

import difflib
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
COPY = ROOT / "build" / "mutants"
PLANTED = ROOT / "build" / "mutants.planted"  # an empty file whose time is that of the copy
PATCHES = ROOT / "test" / "sim" / "mutants"
# The files that a build without unit tests reads.
NEEDED = ["meson.build", "meson_options.txt", "bench", "docs/openapi.yaml", "docs/replog.3", "include", "proto", "src", "test"]
# Literals are matched too, because they may contain what looks like a comment.
COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.DOTALL)
HUNK_HEADER = "@@\n"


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


def hunks_of(patch):
    """Returns the lines of each hunk. A line begins with " ", "-" or "+"."""
    return [hunk.splitlines() for hunk in patch.read_text().split(HUNK_HEADER)[1:]]


def code_of(text):
    """Returns the lines that have code, without their comments, by line number."""
    bare = COMMENT_OR_LITERAL.sub(lambda found: "\n" * found[0].count("\n") if found[0].startswith("/") else found[0], text)
    return {number: line.rstrip() for number, line in enumerate(bare.splitlines()) if line.strip()}


def positions_of(anchor, code):
    """Returns each position at which the lines `anchor` occur in the lines `code`. Spaces don't count."""
    anchor, code = [line.split() for line in anchor], [line.split() for line in code]
    return [position for position in range(len(code)) if code[position : position + len(anchor)] == anchor]


def apply(hunks, text):
    """Returns the patched text, and the hunks that don't apply."""
    code = code_of(text)
    numbers = list(code)
    lines = [[line] for line in text.splitlines()]  # for each line of the text, the lines that replace it
    misfits = []
    for hunk in hunks:
        positions = positions_of([line[1:] for line in hunk if line[0] != "+"], code.values())
        if len(positions) != 1:
            misfits.append(hunk)
            continue

        # Added lines go behind the comments that follow the code before them, so they are never inside one.
        position = positions[0]
        for line in hunk:
            next_code = numbers[position] if position < len(numbers) else len(lines)
            if line[0] == "+":
                lines[next_code - 1].append(line[1:])
                continue
            if line[0] == "-":
                after = numbers[position + 1] if position + 1 < len(numbers) else len(lines)
                lines[next_code:after] = [[] for _ in range(next_code, after)]
            position += 1
    return "".join(f"{line}\n" for replacement in lines for line in replacement), misfits


def diff(before_text, after_text):
    """Returns the hunks that turn one text's code into the other's, each with the least context that makes it unique."""
    before, after = list(code_of(before_text).values()), list(code_of(after_text).values())
    hunks = []
    for group in difflib.SequenceMatcher(None, before, after, autojunk=False).get_grouped_opcodes(1):
        hunk = []
        for kind, start, end, after_start, after_end in group:
            hunk += [(" " if kind == "equal" else "-") + line for line in before[start:end]]
            hunk += ["+" + line for line in after[after_start:after_end] if kind != "equal"]

        start, end = group[0][1], group[-1][2]
        while len(positions_of(before[start:end], before)) > 1:
            hunk = [" " + line for line in before[max(start - 1, 0) : start]] + hunk + [" " + line for line in before[end : end + 1]]
            start, end = max(start - 1, 0), end + 1
        hunks.append(hunk)
    return hunks


def is_switched(hunk):
    """Returns True if the hunk names a mutant. Any other hunk would change every run of the simulator."""
    return any(line[0] == "+" and "mutant" in line.lower() for line in hunk)


def write(path, text):
    """Writes the file only if it differs, because ninja checks its modification time."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path.exists() or path.read_bytes() != text:
        path.write_bytes(text)


def plant():
    patches = {patched_file(patch): patch for patch in sorted(PATCHES.glob("*.patch"))}
    files = set(needed_files())
    problems = [f"{patch.relative_to(ROOT)} is for {file}, which is gone" for file, patch in patches.items() if file not in files]
    COPY.mkdir(parents=True, exist_ok=True)
    PLANTED.touch()
    for file in sorted(files):
        text = (ROOT / file).read_bytes()
        if file in patches:
            name, hunks = patches[file].relative_to(ROOT), hunks_of(patches[file])
            planted, misfits = apply(hunks, text.decode())
            text = planted.encode()
            problems += ["\n".join([f"This hunk of {name} no longer applies to {file}:", *hunk]) for hunk in misfits]
            problems += ["\n".join([f"No mutant switches this hunk of {name} on; remove it:", *hunk]) for hunk in hunks if not is_switched(hunk)]
        write(COPY / file, text)
    for old in [path for path in COPY.rglob("*") if path.is_file() and path.relative_to(COPY) not in files]:
        old.unlink()

    if problems:
        advice = (
            "The patches plant bugs in a copy of the sources, to check that the simulator finds them (test/sim/mutant.h). Edit the patch\n"
            f"to match your code. Or plant what is missing in {COPY.relative_to(ROOT)} by hand, and run: ./dev mutants --renew"
        )
        print(*problems, advice, sep="\n\n", file=sys.stderr)
    return 1 if problems else 0


def renew():
    if not PLANTED.exists() or any((ROOT / file).stat().st_mtime > PLANTED.stat().st_mtime for file in needed_files()):
        print("The sources have changed since they were copied. Run `./dev mutants` first.", file=sys.stderr)
        return 1
    for patch in PATCHES.glob("*.patch"):
        patch.unlink()
    for planted in sorted((COPY / "src").rglob("*.[ch]")):
        file = planted.relative_to(COPY)
        hunks = diff((ROOT / file).read_text(), planted.read_text())
        if hunks:
            name = "-".join(file.with_suffix("").parts[1:])
            (PATCHES / f"{name}.patch").write_text(f"--- a/{file}\n" + "".join(HUNK_HEADER + "\n".join(hunk) + "\n" for hunk in hunks))
    return 0


if __name__ == "__main__":
    sys.exit(renew() if sys.argv[1:] == ["--renew"] else plant())
