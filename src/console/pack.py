#!/usr/bin/env python3
"""Compresses the OpenAPI description and the console's files into C arrays: pack.py OUT OPENAPI FILE…"""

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


def main(out, *paths):
    parts, rows = ['#include "console/console.h"\n'], []
    for number, path in enumerate(map(pathlib.Path, paths)):
        plain = path.read_bytes()
        data = gzip.compress(plain, mtime=0)  # the same input gives the same program
        parts.append(f"static const uint8_t data_{number}[] = {{{','.join(map(str, data))}}};\n")
        rows.append(f'{{"{path.name}", "{TYPES[path.suffix]}", data_{number}, sizeof data_{number}, {len(plain)}}}')
    openapi, *files = rows
    parts.append(f"const struct console_file console_openapi = {openapi};\n")
    parts += ["const struct console_file console_files[] = {\n", *(f"    {row},\n" for row in files), "    {0},\n};\n"]
    pathlib.Path(out).write_text("".join(parts))


if __name__ == "__main__":
    main(*sys.argv[1:])
