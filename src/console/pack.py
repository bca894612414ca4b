#!/usr/bin/env python3
"""Compresses the OpenAPI description and the console's files into C arrays: pack.py OUT JSDIFF ITS_LICENSE OPENAPI FILE…"""

import gzip
import pathlib
import sys

TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".yaml": "application/yaml",
}


def with_license(script, license):
    """Each copy of a library must have its license, also the one that a browser gets."""
    comment = b"".join(b"// " + line + b"\n" for line in pathlib.Path(license).read_bytes().splitlines())
    return comment + pathlib.Path(script).read_bytes()


def main(out, jsdiff, jsdiff_license, *paths):
    contents = [(path, path.read_bytes()) for path in map(pathlib.Path, paths)]
    contents.append((pathlib.Path("jsdiff.js"), with_license(jsdiff, jsdiff_license)))
    parts, rows = ['#include "console/console.h"\n'], []
    for number, (path, plain) in enumerate(contents):
        data = gzip.compress(plain, mtime=0)  # the same input gives the same program
        parts.append(f"static const uint8_t data_{number}[] = {{{','.join(map(str, data))}}};\n")
        rows.append(f'{{"{path.name}", "{TYPES[path.suffix]}", data_{number}, sizeof data_{number}, {len(plain)}}}')
    openapi, *files = rows
    parts.append(f"const struct console_file console_openapi = {openapi};\n")
    parts += ["const struct console_file console_files[] = {\n", *(f"    {row},\n" for row in files), "    {0},\n};\n"]
    pathlib.Path(out).write_text("".join(parts))


if __name__ == "__main__":
    main(*sys.argv[1:])
