"""Builds intruder.c, and reads what it has printed."""

import re

from support import cluster as e2e


def build(directory):
    """Returns the library for LD_PRELOAD."""
    library = directory / "intruder.so"
    e2e.run("cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", library, e2e.REPOSITORY / "test/e2e/intruder.c", "-luring")
    return library


def outcomes(log, prefix=""):
    """Returns {attempt: "allowed" or "denied"} for the attempts whose names have this prefix."""
    return dict(re.findall(rf"intruder: ({prefix}\S+) (\w+)", log))
