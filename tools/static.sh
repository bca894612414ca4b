#!/usr/bin/env bash
# static.sh ARCHITECTURE [TARGET]... - builds build/static/ARCHITECTURE/out/coracle, which needs no library, for amd64 or arm64.
#
# The libraries are Debian 13's packages for that architecture, also on Debian 12. They are unpacked into a sysroot, so nothing is
# installed on this machine. All downloads stay in build/static/downloads, and the same downloads give the same program.
#
# TARGETs are unit tests. They are built in build/static/ARCHITECTURE/tests, without link-time optimization, which is slow.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly LIBRARIES=(libc6 libc6-dev libcrypt-dev libexpat1-dev libjansson-dev liblz4-dev libnghttp2-dev
    libprotobuf-c-dev libseccomp-dev libssl-dev liburing-dev libuv1-dev libxxhash-dev libyaml-dev libzstd-dev zlib1g-dev)
readonly TEST_LIBRARIES=(libcmocka0 libcmocka-dev)
readonly DOWNLOADS=$PWD/build/static/downloads

architecture=$1
shift
case $architecture in
amd64) cpu=x86_64 ;;
arm64) cpu=aarch64 ;;
*) echo "static.sh: the architecture must be amd64 or arm64" >&2 && exit 2 ;;
esac
place=$PWD/build/static/$architecture triple=$cpu-linux-gnu
sysroot=$place/sysroot
libraries=$sysroot/usr/lib/$triple
# A cross compiler comes with a C library, which gets no security updates. These flags put the sysroot's first.
flags=("--sysroot=$sysroot" "-B$libraries" "-L$libraries" "-isystem$sysroot/usr/include/$triple" "-isystem$sysroot/usr/include"
    "-ffile-prefix-map=$PWD=.")

download() {
    local apt=$DOWNLOADS.new/apt each
    rm -rf "$DOWNLOADS.new"
    mkdir -p "$DOWNLOADS.new"
    local get=("$PWD/tools/release_apt.sh" "$apt" apt-get -qq)
    cd "$DOWNLOADS.new"
    for each in amd64 arm64; do "${get[@]}" download "${LIBRARIES[@]/%/:$each}" "${TEST_LIBRARIES[@]/%/:$each}"; done
    "${get[@]}" download linux-libc-dev node-diff # each is one package for all architectures
    "${get[@]}" source --download-only curl libisal
    cd "$OLDPWD"
    rm -r "$apt"
    mv "$DOWNLOADS.new" "$DOWNLOADS"
}

unpack_sysroot() {
    local package link
    for package in "$DOWNLOADS"/*_{"$architecture",all}.deb; do dpkg-deb --extract "$package" "$sysroot"; done
    find "$sysroot" -lname '/*' | while read -r link; do ln -sfn "$sysroot$(readlink "$link")" "$link"; done
    find "$libraries" -xtype l -delete
    ln -s usr/lib usr/lib64 "$sysroot" # a merged /usr, as base-files would set it up
}

# Debian's libcurl.a needs Kerberos, which has no static library. S3 needs only HTTP and TLS. Without its own CA bundle, libcurl
# uses OpenSSL's.
build_libcurl() {
    dpkg-source --no-copy --extract "$DOWNLOADS"/curl_*.dsc "$place/curl"
    cmake -S "$place/curl" -B "$place/curl/out" -G Ninja -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_C_COMPILER="$triple-gcc" \
        -DCMAKE_C_FLAGS="${flags[*]} -O2 -DNDEBUG -fstack-protector-strong -D_FORTIFY_SOURCE=2" \
        -DCMAKE_INSTALL_PREFIX=/usr -DCMAKE_INSTALL_LIBDIR="lib/$triple" \
        -DOPENSSL_INCLUDE_DIR="$sysroot/usr/include" -DOPENSSL_SSL_LIBRARY="$libraries/libssl.a" \
        -DOPENSSL_CRYPTO_LIBRARY="$libraries/libcrypto.a" -DBUILD_{SHARED_LIBS,CURL_EXE,TESTING}=OFF -DHTTP_ONLY=ON \
        -DCMAKE_FIND_ROOT_PATH="$sysroot" -DCMAKE_FIND_ROOT_PATH_MODE_{INCLUDE,LIBRARY,PACKAGE}=ONLY \
        -DCURL_USE_{LIBPSL,LIBSSH2,PKGCONFIG}=OFF -DUSE_{LIBIDN2,NGHTTP2}=OFF -DCURL_{BROTLI,ZLIB,ZSTD}=OFF \
        -DBUILD_{EXAMPLES,LIBCURL_DOCS,MISC_DOCS}=OFF -DENABLE_CURL_MANUAL=OFF -DPICKY_COMPILER=OFF \
        -DCURL_DISABLE_{ALTSVC,COOKIES,DOH,HSTS,NETRC,NTLM,WEBSOCKETS}=ON -DCURL_CA_{BUNDLE,PATH}=none -DCURL_CA_FALLBACK=ON
    CCACHE_DISABLE=1 ninja --quiet -C "$place/curl/out" # ccache may rewrite the paths of sources, and two are in the library
    cp "$place/curl/out/lib/libcurl.a" "$libraries/"
    cp -r "$place/curl/include/curl" "$sysroot/usr/include/"
    install -D -m 644 "$place/curl/COPYING" "$sysroot/usr/share/doc/curl/copyright"
    printf 'Name: libcurl\nDescription: for S3\nVersion: %s\nRequires: openssl\nLibs: -L/usr/lib/%s -lcurl\n' \
        "$(sed -n 's/^Version: \([0-9.]*\)-.*/\1/p' "$DOWNLOADS"/curl_*.dsc)" "$triple" >"$libraries/pkgconfig/libcurl.pc"
}

# Debian has no libisal.a. Only the checksums are built.
build_libisal() {
    dpkg-source --no-copy --extract "$DOWNLOADS"/libisal_*.dsc "$place/isal"
    make --silent -C "$place/isal" -f Makefile.unx lib units=crc host_cpu="$cpu" have_threads=n CC="$triple-gcc" AR="$triple-ar" \
        CPPFLAGS="${flags[*]}" ASFLAGS_aarch64="-c ${flags[*]}"
    cp "$place/isal/bin/isa-l.a" "$libraries/libisal.a"
    install -D -m 644 "$place/isal/include/crc.h" "$sysroot/usr/include/isa-l/crc.h"
    install -D -m 644 "$place/isal/LICENSE" "$sysroot/usr/share/doc/libisal/copyright"
    printf 'Name: libisal\nDescription: for CRC-32C\nVersion: %s\nLibs: -L/usr/lib/%s -lisal\n' \
        "$(sed -n 's/^Version: \([0-9.]*\)-.*/\1/p' "$DOWNLOADS"/libisal_*.dsc)" "$triple" >"$libraries/pkgconfig/libisal.pc"
}

write_cross_file() {
    local list
    list=$(printf "'%s', " "${flags[@]}")
    cat >"$place/cross.ini" <<TEXT
[binaries]
c = '$triple-gcc'
ar = '$triple-gcc-ar'
strip = '$triple-strip'
pkgconfig = 'pkg-config'
$([ "$cpu" = "$(uname -m)" ] || echo "exe_wrapper = ['qemu-$cpu', '-L', '$sysroot']")

[properties]
sys_root = '$sysroot'
pkg_config_libdir = '$libraries/pkgconfig'
needs_exe_wrapper = $([ "$cpu" = "$(uname -m)" ] && echo false || echo true)

[built-in options]
c_args = [$list]
c_link_args = [$list]

[host_machine]
system = 'linux'
cpu_family = '$cpu'
cpu = '$cpu'
endian = 'little'
TEXT
}

[ -d "$DOWNLOADS" ] || download
if [ ! -f "$place/cross.ini" ]; then
    rm -rf "$place"
    mkdir -p "$sysroot"
    unpack_sysroot
    build_libcurl
    build_libisal
    write_cross_file
fi
out=$place/out lto=true
[ $# -eq 0 ] || out=$place/tests lto=false
[ -f "$out/build.ninja" ] ||
    meson setup "$out" --cross-file="$place/cross.ini" --buildtype=release -Doptimization=2 -Db_lto=$lto -Dprefer_static=true
ninja --quiet -C "$out" "${@:-coracle}"
