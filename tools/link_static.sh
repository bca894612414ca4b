#!/bin/sh
# link_static.sh PARTS.a OUT.a COMPILER...: links all parts into one object, and makes the hidden symbols local.
set -eu
parts=$1 out=$2 object=${2%.a}.o
shift 2
# With link-time optimization, the parts don't contain machine code yet, so the linker has to generate it.
"$@" -r -nostdlib -flinker-output=nolto-rel -Wl,--whole-archive "$parts" -o "$object" 2>/dev/null ||
    "$@" -r -nostdlib -Wl,--whole-archive "$parts" -o "$object"
objcopy --localize-hidden "$object"
rm -f "$out"
ar crs "$out" "$object"
rm "$object"
