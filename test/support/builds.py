"""Which binary the tests run: CORACLE_BINARY, which ./dev test sets, or else that of the build in which Meson runs them, or else build/release/coracle."""

import os
import pathlib

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


def binary(variable, name, default_build):
    """Returns the path in the environment variable, or else that of `name` in Meson's build, or else in build/`default_build`."""
    directory = os.environ.get("CORACLE_BUILD_DIR", REPOSITORY / "build" / default_build)
    return os.environ.get(variable, f"{directory}/{name}")


BINARY = binary("CORACLE_BINARY", "coracle", "release")
