#!/usr/bin/env python3
"""Lists the components of a static binary (tools/static.sh), from the linker's map. Fails if the map has a library that isn't known here.

  sbom.py VERSION ARCHITECTURE PROGRAM DIRECTORY

Writes sbom.cdx.json (CycloneDX 1.5) and NOTICES (the libraries' licenses) into DIRECTORY, and prints all licenses as one SPDX
expression.
"""

import datetime
import hashlib
import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import urllib.parse

STATIC = pathlib.Path(__file__).resolve().parents[1] / "build/static"
COMMON_LICENSES = pathlib.Path("/usr/share/common-licenses")

# For each Debian package: the files that it contributes to the link, and their license. For dual licenses, this is the one that we
# chose.
PACKAGES = {
    "curl": (r"libcurl\.a", "curl"),
    "libc6-dev": (r"lib(c|m|m-[\d.]+|mvec|resolv|pthread|dl|rt)\.a|r?crt[1in]\.o", "LGPL-2.1-or-later"),
    "libcrypt-dev": (r"libcrypt\.a", "LGPL-2.1-or-later"),
    "libexpat1-dev": (r"libexpat\.a", "MIT"),
    "libgcc": (r"libgcc(_eh)?\.a|crt(begin|end)S\.o", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    "libisal": (r"libisal\.a", "BSD-3-Clause"),
    "libjansson-dev": (r"libjansson\.a", "MIT"),
    "liblz4-dev": (r"liblz4\.a", "BSD-2-Clause"),
    "libnghttp2-dev": (r"libnghttp2\.a", "MIT"),
    "libprotobuf-c-dev": (r"libprotobuf-c\.a", "BSD-2-Clause"),
    "libseccomp-dev": (r"libseccomp\.a", "LGPL-2.1-only"),
    "libssl-dev": (r"lib(ssl|crypto)\.a", "Apache-2.0"),
    "liburing-dev": (r"liburing\.a", "MIT"),
    "libuv1-dev": (r"libuv(_a)?\.a", "MIT"),
    "libxxhash-dev": (r"libxxhash\.a", "BSD-2-Clause"),
    "libyaml-dev": (r"libyaml\.a", "MIT"),
    "libzstd-dev": (r"libzstd\.a", "BSD-3-Clause"),
    "node-diff": (r"index\.mjs", "BSD-3-Clause"),
    "zlib1g-dev": (r"libz\.a", "Zlib"),
}

INTRODUCTION = """\
Coracle {version} is licensed under the Apache License 2.0. This program also contains these libraries. They are from Debian 13, except for GCC's own:

{table}

Some are licensed under the GNU Lesser General Public License (LGPL). You may change them, link Coracle with your changed
versions, and take the program apart to debug such changes. Coracle's source is coracle-{version}-source.tar.gz of the same
release. Run `tools/static.sh {architecture}` in it, replace a library below build/static/{architecture}/sysroot, and run that
command again. The source of a library is Debian's source package of the name and version above: `apt-get source NAME=VERSION`.
"""


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def sha256(path):
    return [{"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}]


def linked_packages(architecture):
    """Returns {package: one of its files}. Coracle's own files have relative paths in the map, or come from link-time optimization."""
    found = {"node-diff": STATIC / architecture / "sysroot/usr/share/nodejs/diff/lib/index.mjs"}  # the console embeds it, so the map lacks it
    for path in re.findall(r"^LOAD (/.*)(?<!\.ltrans\.o)(?<!\.debug\.temp\.o)$", (STATIC / architecture / "out/coracle.map").read_text(), re.MULTILINE):
        path = pathlib.Path(path).resolve()
        package = next((name for name, (pattern, _) in PACKAGES.items() if re.fullmatch(pattern, path.name)), None)
        if package is None or not (package == "libgcc" or path.is_relative_to((STATIC / architecture / "sysroot").resolve())):
            sys.exit(f"sbom.py: the program has {path}; add its package to tools/static.sh and tools/sbom.py")
        found[package] = path
    return dict(sorted(found.items()))


def describe(package, path, architecture):
    """Returns the package's entry in the SBOM, and the text with its copyright."""
    documents, fields = STATIC / architecture / "sysroot/usr/share/doc", "--showformat=${source:Package} ${source:Version}"
    if package == "libgcc":  # it comes with the compiler
        owner, download, documents = output("dpkg-query", "--search", path).partition(":")[0], None, pathlib.Path("/usr/share/doc")
        name, version = output("dpkg-query", "--show", fields, owner).split()
    elif package in ("curl", "libisal"):  # these are built from their source
        (download,) = STATIC.glob(f"downloads/{package}_*.dsc")
        owner, name, version = package, package, re.search(r"^Version: (.*)$", download.read_text(), re.MULTILINE)[1]
    else:
        (download,) = (deb for kind in (architecture, "all") for deb in STATIC.glob(f"downloads/{package}_*_{kind}.deb"))
        owner, (name, version) = package, output("dpkg-deb", "--show", fields, download).split()
    distro = "debian-13" if download else f"debian-{platform.freedesktop_os_release()['VERSION_ID']}"
    url = f"pkg:deb/debian/{name}@{urllib.parse.quote(version)}?arch=source&distro={distro}"
    component = {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url}
    component["licenses"] = [{"expression": PACKAGES[package][1]}]
    if download:
        component |= {"description": f"from {download.name}", "hashes": sha256(download)}
    return component, (documents / owner / "copyright").read_text()


def main(version, architecture, program, directory):
    components, copyrights = zip(*(describe(*each, architecture) for each in linked_packages(architecture).items()))
    licenses = [each["licenses"][0]["expression"] for each in components]
    coracle = {"type": "application", "bom-ref": "coracle", "name": "coracle", "version": version}
    coracle |= {"licenses": [{"expression": "Apache-2.0"}], "hashes": sha256(pathlib.Path(program))}
    time = datetime.datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), datetime.timezone.utc)
    sbom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": time.isoformat(), "component": coracle},
        "components": components,
        "dependencies": [{"ref": "coracle", "dependsOn": [each["bom-ref"] for each in components]}],
    }
    pathlib.Path(directory, "sbom.cdx.json").write_text(json.dumps(sbom, indent=2) + "\n")

    table = "\n".join(f"  {each['name']:14}{each['version']:35} {its}" for each, its in zip(components, licenses))
    texts = [(each["name"], text) for each, text in zip(components, copyrights)]
    texts += [(name, (COMMON_LICENSES / name).read_text()) for name in ("Apache-2.0", "LGPL-2.1", "GPL-3")]
    notices = INTRODUCTION.format(version=version, architecture=architecture, table=table)
    pathlib.Path(directory, "NOTICES").write_text(notices + "".join(f"\n======== {name} ========\n\n{text}" for name, text in texts))
    print(" AND ".join(sorted({"Apache-2.0", *licenses})))


if __name__ == "__main__":
    main(*sys.argv[1:])
