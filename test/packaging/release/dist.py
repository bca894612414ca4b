"""The files that `./dev release` has made. `./dev test release/` makes them first."""

import pathlib
import platform
import subprocess
import tarfile

from support import cluster as e2e
from support import tour_page

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
DIRECTORY = REPOSITORY / "build/dist"
CPUS = {"amd64": "x86_64", "arm64": "aarch64"}
NATIVE = {cpu: architecture for architecture, cpu in CPUS.items()}[platform.machine()]


def file(pattern):
    (path,) = DIRECTORY.glob(pattern)
    return path


def unpack(test, architecture=NATIVE):
    """Unpacks the tar file, and returns the path of the binary."""
    place = test.directory()
    with tarfile.open(file(f"*-linux-{architecture}.tar.gz")) as archive:
        archive.extractall(place)
    (program,) = place.glob("*/coracle")
    return program


# What `./dev run` does before the tour.
BEFORE_TOUR = """
export CORACLE_CLUSTER_DIR=$PWD/cluster
{ coracle cluster init && coracle cluster up --detach && coracle put message hello; } >&2
"""


def take_tour(test, preparation, shell):
    """Pastes the tour and the failover of docs/start/first-cluster.md into `shell`, in new namespaces in which `preparation` has run."""
    steps = [*tour_page.TOUR, *(step for step in tour_page.FAILOVER if step.output)]
    namespaces = ["unshare", "--map-root-user", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"]
    command = [*namespaces, "sh", "-ec", f"ip link set lo up; {preparation}; exec {shell}"]
    done = subprocess.run(command, input=BEFORE_TOUR + tour_page.tour(0, steps), cwd=test.directory(), env=e2e.clean_environment(),
                          capture_output=True, text=True, timeout=e2e.WAIT_S)
    tour_page.check_tour(test, 0, done.stdout, done.stderr, steps)
