#!/usr/bin/env bash
# package.sh [ARCHITECTURE] - creates packages, and checks the Debian packages with lintian.
#
# Without an argument (./dev package): Debian packages in build/package, from build/release, which uses Debian 12's libraries.
# With amd64 or arm64 (./dev release): Debian packages, RPMs, a tar file and an SBOM in build/static/ARCHITECTURE/package, from
# the static program.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
umask 022
export LC_ALL=C.UTF-8 TZ=UTC SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

version=$(sed -n "s/^    version: '\(.*\)',/\1/p" meson.build)
native=$(dpkg --print-architecture)
architecture=${1:-$native} out=$PWD/build/${1:+static/$1/}package
files=$out/source/files

make_debs() (
    cd "$out/source"
    cat >debian/changelog <<TEXT
coracle ($version) stable; urgency=medium

  * CHANGELOG.md says what is new.

 -- $(sed -n 's/^Maintainer: //p' debian/control)  $(date -R -d "@$SOURCE_DATE_EPOCH")
TEXT
    DEB_BUILD_OPTIONS=noautodbgsym dpkg-buildpackage --host-arch="$architecture" --build=binary --no-sign --no-pre-clean --no-check-builddeps
    lintian --fail-on error,warning ../*.changes
)

rm -rf "$out"
mkdir -p "$out/source"
cp -r deploy/debian "$out/source/debian"
if [ $# -eq 0 ]; then
    DESTDIR=$files meson install -C build/release --no-rebuild --quiet
    make_debs
    exit
fi

# The manual pages come from a program that can run here. Only the program differs between architectures.
cpu=$(dpkg-architecture --host-arch "$architecture" --query DEB_HOST_GNU_CPU 2>/dev/null)
name=coracle-$version-linux-$architecture doc=$files/usr/local/share/doc/coracle
DESTDIR=$files meson install -C "build/static/$native/out" --no-rebuild --quiet
"$cpu-linux-gnu-strip" -o "$files/usr/local/bin/coracle" --remove-section=.comment "build/static/$architecture/out/coracle"
licenses=$(python3 -B tools/sbom.py "$version" "$architecture" "$files/usr/local/bin/coracle" "$doc")
cp "$doc/sbom.cdx.json" "$out/$name.cdx.json"
find "$files" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} + # dpkg and rpm only clamp timestamps that are later

mkdir "$out/$name"
cp "$files"/usr/local/{bin/coracle,share/coracle/move.sh} "$doc"/{NOTICES,sbom.cdx.json} "$out/$name"
cp -r "$doc/docs" "$out/$name" # messages name its pages
install -m 644 LICENSE "$out/$name"
tar -C "$out" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -c "$name" | gzip -9n >"$out/$name.tar.gz"

rpmbuild --quiet -bb --target="$cpu-linux" --define "_topdir $out/source/rpm" --define "_rpmdir $out" \
    --define '_rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm' --define "coracle_version $version" \
    --define "licenses $licenses" --define "installed $files" deploy/rpm/coracle.spec

sed -i 's/, libcurl4$//' "$out/source/debian/control"
printf 'coracle: %s *\n' embedded-library shared-library-lacks-prerequisites >"$out/source/debian/coracle.lintian-overrides"
make_debs
