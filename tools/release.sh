#!/usr/bin/env bash
# release.sh - makes all files of a release in build/dist. ./dev release runs it.
#
# The files depend only on the commit, on build/static/downloads, and on the versions of Debian's tools. test/packaging/release checks that.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export LC_ALL=C.UTF-8

readonly OUT=build/dist
version=$(sed -n "s/^    version: '\(.*\)',/\1/p" meson.build)

# changes HEADING: prints that section of the changelog.
changes() {
    awk -v heading="## [$1]" '/^## / { inside = index($0, heading) == 1; next } inside' CHANGELOG.md
}

rm -rf $OUT $OUT.new
mkdir -p $OUT.new
for architecture in amd64 arm64; do tools/static.sh $architecture; done
for architecture in amd64 arm64; do
    tools/package.sh $architecture
    cp build/static/$architecture/package/*.{deb,rpm,tar.gz,cdx.json} $OUT.new
done
tools/image.sh --etcd="$OUT.new/coracle-$version-etcd-image.tar" build/static/{amd64,arm64}/out/coracle "$OUT.new/coracle-$version-image.tar"
install -m 755 deploy/move.sh $OUT.new
git -c tar.umask=022 archive --prefix="coracle-$version/" HEAD | gzip -9n >"$OUT.new/coracle-$version-source.tar.gz"

notes=$(changes "$version")
cat >$OUT.new/NOTES.md <<TEXT
# Coracle $version$([ -n "$notes" ] || echo ', not yet released')

Made from commit $(git rev-parse HEAD). Check the files with \`sha256sum --check --ignore-missing SHA256SUMS\`.
${notes:-$(changes Unreleased)}
TEXT
(cd $OUT.new && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
mv $OUT.new $OUT
