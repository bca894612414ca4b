#!/usr/bin/env bash
# publish.sh REPOSITORY URL - pushes the images of build/dist, and a chart that names them, to an OCI registry. ./dev publish runs it.
#
# REPOSITORY is a name such as ghcr.io/owner/coracle. skopeo and helm both use the credentials of `docker login`. URL is the source's
# page on GitHub, for the links to the manual. Afterwards, build/published has the files to offer for download: those of build/dist,
# with the chart in place of the images, and DIGESTS, which identifies what was pushed. After a failure, the script can be run again.

set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export LC_ALL=C
umask 022
source tools/setup.sh

readonly DIST=build/dist OUT=build/published
repository=${1,,} # the name of an image has no capitals, but a GitHub account may
version=$(sed -n "s/^    version: '\(.*\)',/\1/p" meson.build)
etcd_version=$(sed -n 's/^#define ETCD_VERSION "\(.*\)"/\1/p' src/base/types.h)

image=$repository:$version
etcd_image=$repository/etcd:$etcd_version-coracle.$version # tools/image.sh explains the tag
charts=$repository/charts
url=${2%/}
files=$url/blob/v$version

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# digest_of TRANSPORT:NAME: prints the SHA-256 of the manifest.
digest_of() {
    skopeo inspect --raw "$1" | sha256sum | cut -d ' ' -f 1
}

# push_image ARCHIVE NAME: nodes that have pulled a tag never pull it again, so its content must not change.
push_image() {
    local published
    if published=$(digest_of "docker://$2" 2>/dev/null) && [ "$published" != "$(digest_of "oci-archive:$1")" ]; then
        die "$2 is already published with other content; release a new version"
    fi
    skopeo copy --quiet --all --preserve-digests --retry-times=3 "oci-archive:$1" "docker://$2"
}

# Both the notes and the chart's README have this text.
in_place_of_a_clone() {
    say "[The manual]($files/docs/guides/kubernetes.md) installs from a clone. In its commands and values, replace"
    say "\`deploy/helm/coracle\` with \`oci://$charts/coracle --version $version\`, and \`localhost/coracle\` with \`$repository\`."
    say "Skip building the image."
}

# The chart comes from the release's source, in which only the image's default and the links change.
package_chart() {
    local chart=coracle-$version/deploy/helm/coracle
    tar -C "$work" -xzf "$DIST/coracle-$version-source.tar.gz" "$chart"
    sed -i "s|localhost/coracle|$repository|" "$work/$chart"/{values.yaml,README.md}
    sed -i "s|^helm install coracle .*|helm install coracle oci://$charts/coracle --version $version --set trustedNetwork=true --wait|" "$work/$chart/README.md"
    sed -i "s|](\.\./\.\./\.\./|]($files/|g" "$work/$chart/README.md"
    { in_place_of_a_clone && echo; } >"$work/advice"
    sed -i "/^## Values/e cat $work/advice" "$work/$chart/README.md"
    say "home: $url" >>"$work/$chart/Chart.yaml"
    helm package "$work/$chart" --destination "$work/out" >/dev/null
}

[[ $repository =~ ^[a-z0-9.:-]+(/[a-z0-9._-]+)+$ ]] || die "$1 isn't a repository without a tag, such as ghcr.io/owner/coracle"
[[ $url =~ ^https://[A-Za-z0-9.:/_-]+$ ]] || die "$2 isn't the URL of a repository, such as https://github.com/owner/coracle"
[ -f "$DIST/coracle-$version-image.tar" ] || die "$DIST has no release $version; run ./dev release first"
(cd $DIST && sha256sum --check --quiet SHA256SUMS) || die "the files in $DIST have changed; run ./dev release again"

mkdir "$work/out"
cp $DIST/* "$work/out"
rm "$work"/out/{SHA256SUMS,*-image.tar}
package_chart

# The chart goes last, so that it never names an image that doesn't exist.
push_image "$DIST/coracle-$version-image.tar" "$image"
push_image "$DIST/coracle-$version-etcd-image.tar" "$etcd_image"
helm push "$work/out/coracle-$version.tgz" "oci://$charts"

for name in "$image" "$etcd_image" "$charts/coracle:$version"; do
    digest=$(digest_of "docker://$name")
    say "$digest  ${name%:*}"
done >"$work/out/DIGESTS"

# How to install goes between the origin and the changes.
cat >"$work/out/NOTES.md" <<TEXT
$(head -n 3 $DIST/NOTES.md)

### Images and chart

- The image, for amd64 and arm64: \`$image\`
- In place of etcd's image: \`$etcd_image\`
- The chart, to which you add values for TLS or a trusted network: \`helm install coracle oci://$charts/coracle --version $version\`

$(in_place_of_a_clone)

### Changes
$(tail -n +4 $DIST/NOTES.md | sed -E "s|]\(([^:)]+)\)|]($files/\1)|g")
TEXT
(cd "$work/out" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
rm -rf $OUT
mv "$work/out" $OUT
say "published $image, $etcd_image and oci://$charts/coracle; the files to offer for download are in $OUT"
