#!/usr/bin/env python3
"""Reports the libraries of a release for which Debian has a security fix. The nightly workflow runs this on the last release.

  security_updates.py SBOM...

An SBOM is a release's file *.cdx.json. A fix comes through Debian's security archive, or, if it is less urgent, with a point release. So this reads the
changelog of each newer version, and reports it if the new entries name a CVE. Exit code: 0 if there is no such fix, and 1 otherwise.
"""

import json
import pathlib
import re
import subprocess
import sys
import tempfile

RELEASE_APT = pathlib.Path(__file__).resolve().with_name("release_apt.sh")


def output(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def is_newer(version, other):
    return subprocess.run(["dpkg", "--compare-versions", version, "gt", other]).returncode == 0


def libraries_of(sboms):
    """Returns the names and versions of the source packages that were downloaded. GCC's library comes with the compiler instead."""
    components = (component for sbom in sboms for component in json.loads(pathlib.Path(sbom).read_text())["components"])
    return sorted({(component["name"], component["version"]) for component in components if "hashes" in component})


def newest_version(apt, name, released):
    for version in re.findall(r"^Version: (\S+)$", output(RELEASE_APT, apt, "apt-cache", "showsrc", "--only-source", name), re.MULTILINE):
        released = version if is_newer(version, released) else released
    return released


def fixed_cves(apt, name, released, newest):
    with tempfile.TemporaryDirectory() as directory:
        output(RELEASE_APT, apt, "apt-get", "-qq", "source", "--only-source", "--download-only", f"{name}={newest}", cwd=directory)
        (description,) = pathlib.Path(directory).glob("*.dsc")
        output("dpkg-source", "--no-check", "--skip-patches", "--extract", description, "source", cwd=directory)
        changes = output("dpkg-parsechangelog", "--file=source/debian/changelog", f"--since={released}", cwd=directory)
    return sorted(set(re.findall(r"CVE-\d{4}-\d+", changes)))


def main(sboms):
    if not sboms:
        sys.exit(__doc__)
    libraries, affected_count = libraries_of(sboms), 0
    with tempfile.TemporaryDirectory() as directory:
        apt = pathlib.Path(directory, "apt")
        for name, released in libraries:
            newest = newest_version(apt, name, released)
            cves = fixed_cves(apt, name, released, newest) if newest != released else []
            affected_count += bool(cves)
            if cves:
                print(f"{name} {released}: Debian's {newest} fixes {', '.join(cves)}")
    print(f"{affected_count} of {len(libraries)} libraries have security fixes" + (". If one affects Coracle, make a new release." if affected_count else ""))
    return 1 if affected_count else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
