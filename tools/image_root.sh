#!/usr/bin/env bash
# image_root.sh BINARY DIRECTORY - creates the image's root file system in a new directory. tools/image.sh and deploy/Dockerfile run it.
#
# A dynamically linked binary gets the libraries of this machine, which must run Debian. A static binary may be for another
# architecture. In the image, all files belong to root.

set -euo pipefail
export LC_ALL=C
umask 022

repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
binary=$(realpath --canonicalize-existing "$1")
mkdir "$2"
cd "$2"

# Prints the paths of the shared libraries. The binary loads libcurl only when it needs S3, so ldd alone would miss it.
list_libraries() {
    local list
    list=$(LD_PRELOAD=libcurl.so.4 ldd "$binary")
    if [[ $list != *'/libcurl.so.4 '* || $list == *'not found'* ]]; then
        printf 'image_root.sh: libcurl.so.4 or another library is missing:\n%s\n' "$list" >&2
        return 1
    fi
    grep -o '/[^ ]*' <<<"$list"
}

# Prints the packages that own these files. dpkg knows a library either below /lib or below /usr/lib, and fails for the other path.
list_packages() {
    realpath "$@" | sed 's|^/usr||; p; s|^|/usr|' | { xargs dpkg-query --search 2>/dev/null || true; } |
        awk -F ': ' '!/^diversion / { print $1 }' | sort -u
}

cpu=$(readelf --file-header "$binary" | sed -n 's/.*Machine:.*X86-64/x86_64/p; s/.*Machine:.*AArch64/aarch64/p')
install -D --strip --strip-program="$cpu-linux-gnu-strip" "$binary" usr/local/bin/coracle
for name in etcd etcdctl etcdutl; do ln -s coracle usr/local/bin/$name; done
install -D -m 644 "$repository/LICENSE" usr/share/doc/coracle/copyright
# Messages name pages of the manual.
(cd "$repository" && find docs -name '*.md') | while read -r page; do
    install -D -m 644 "$repository/$page" "usr/share/doc/coracle/$page"
done

packages=ca-certificates
if [[ $(readelf --program-headers "$binary") == *INTERP* ]]; then
    libraries=$(list_libraries)
    for library in $libraries; do install -D "$library" ".$library"; done
    # shellcheck disable=SC2086 # the paths have no spaces
    packages+=" $(list_packages $libraries) node-diff" # the console embeds the latter
fi

# Vulnerability scanners read status.d and os-release, as in the distroless images.
mkdir -p etc/ssl/certs usr/lib/ssl var/lib/dpkg/status.d
cp /etc/os-release /etc/debian_version etc/
# shellcheck disable=SC2086 # names of packages have no spaces
dpkg-query --status $packages | awk -v RS= '{ print >("var/lib/dpkg/status.d/" $2) }'
for package in $packages; do
    install -D -m 644 "/usr/share/doc/${package%:*}/copyright" "usr/share/doc/${package%:*}/copyright"
done

# This machine's own bundle may include private CAs.
awk 1 /usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
ln -s /etc/ssl/certs/ca-certificates.crt usr/lib/ssl/cert.pem # OpenSSL's default path
printf '%s\n' root:x:0:0::/:/sbin/nologin coracle:x:10001:10001::/var/lib/coracle:/sbin/nologin >etc/passwd
printf '%s\n' root:x:0: coracle:x:10001: >etc/group
echo 'hosts: files dns' >etc/nsswitch.conf

# A new volume inherits this mode, so the image also works with a user that the platform chooses.
install -d -m 1777 tmp var/tmp var/lib/coracle var/lib/etcd
