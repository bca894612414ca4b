"""Builds from the Go module test/compat/kubernetes, whose go.mod has the version of Kubernetes."""

import pathlib
import subprocess

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
MODULE = REPOSITORY / "test/compat/kubernetes"
PROGRAMS = REPOSITORY / "build/clients/control_plane"

# Kubernetes requires a newer Go than ./dev does. The older one fetches it as a module, and the other tests keep their Go and its cache.
GO = ["env", "GOTOOLCHAIN=go1.27.5", "CGO_ENABLED=0", "go"]
# All builds use these flags, because others would compile hundreds of packages once more.
BUILD_FLAGS = ["-trimpath", "-ldflags=-s -w"]


def build_programs(*names):
    """Returns the directory with these programs of Kubernetes. The first build takes about ten minutes of CPU time."""
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    packages = [f"k8s.io/kubernetes/cmd/{name}" for name in names]
    subprocess.run(["nice", *GO, "build", *BUILD_FLAGS, "-o", f"{PROGRAMS}/", *packages], cwd=MODULE, check=True)
    return PROGRAMS
