"""The baseline: the commit of the oldest release from which this one upgrades while serving. test/e2e/data/baseline.txt names it."""

import re
import shutil
import subprocess

from support import cluster as e2e

COMMIT = (e2e.REPOSITORY / "test/e2e/data/baseline.txt").read_text().strip()


def git(*arguments):
    # Unlike git -C, this doesn't find another repository around unpacked sources, and works in a clone that another user owns.
    return subprocess.run(["git", f"--git-dir={e2e.REPOSITORY / '.git'}", *arguments], capture_output=True, text=True)


def has_history():
    return git("rev-parse", "--is-shallow-repository").stdout == "false\n"


def release():
    """Returns the release in the commit's meson.build. Fails if this clone lacks the commit."""
    done = git("show", f"{COMMIT}:meson.build")
    advice = "correct test/e2e/data/baseline.txt" if has_history() else "it needs a clone with the full history; in a shallow one, run `git fetch --unshallow`"
    assert done.returncode == 0, f"the baseline commit {COMMIT} isn't in this repository: {advice}"
    return re.search(r"^    version: '(\d+\.\d+)", done.stdout, re.M)[1]


def binary():
    """Returns the commit's binary. The first call builds it below build/baseline, without optimization."""
    return build(COMMIT, e2e.REPOSITORY / "build/baseline" / COMMIT, ["-Doptimization=0", "-Ddebug=false"])


def build(commit, directory, meson_options):
    """Returns the binary of any commit. Builds it unless `directory` has it already."""
    source, built = directory / "source", directory / "coracle"
    if not built.exists():
        print(f"building commit {commit} in {directory}", flush=True)
        shutil.rmtree(directory, ignore_errors=True)
        source.mkdir(parents=True)
        done = git("archive", f"--output={directory}/source.tar", commit)
        assert done.returncode == 0, f"{done.stderr}In a shallow clone, run `git fetch --unshallow`."
        e2e.run("tar", "-xf", directory / "source.tar", "-C", source)
        e2e.run("meson", "setup", source / "build", source, *meson_options, "-Dwerror=false", "-Dunit_tests=false")
        e2e.run("ninja", "-C", source / "build", "coracle")
        (source / "build/coracle").rename(built)
        shutil.rmtree(source)
        (directory / "source.tar").unlink()
    return str(built)
