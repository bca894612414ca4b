#!/usr/bin/env bash
# image.sh - creates an OCI image with build/release/coracle, the libraries that it needs, and little else. ./dev image
# runs it.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly PROGRAM=build/release/coracle OUT=build/image
release=$($PROGRAM --version)
# kubeadm compares the tag with the version of etcd that it would run, and replaces an older one by its own image.
tag=$($PROGRAM etcd --version | sed -n 's/^etcd Version: //p')-coracle.${release#coracle }

rm -rf $OUT
mkdir -p $OUT/root/etc/ssl/certs $OUT/root/usr/lib/ssl
cd $OUT/root
install -D --strip ../../../$PROGRAM usr/bin/coracle
for name in etcd etcdctl etcdutl; do ln -s coracle usr/bin/$name; done
ldd usr/bin/coracle | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory=.
cp /etc/ssl/certs/ca-certificates.crt etc/ssl/certs/
ln -s /etc/ssl/certs/ca-certificates.crt usr/lib/ssl/cert.pem # OpenSSL's default path
printf '%s\n' root:x:0:0::/:/sbin/nologin nobody:x:65534:65534::/:/sbin/nologin >etc/passwd
printf '%s\n' root:x:0: nogroup:x:65534: >etc/group
echo 'hosts: files dns' >etc/nsswitch.conf
install -d -m 1777 tmp var/lib/coracle # writable for any user
cd ..

image=layout:localhost/etcd:$tag
umoci init --layout layout
umoci new --image "$image"
umoci insert --image "$image" --rootless="$([ "$(id -u)" -eq 0 ] && echo false || echo true)" root /
umoci config --image "$image" --architecture "$(dpkg --print-architecture)" --os linux \
    --config.env PATH=/usr/bin --config.entrypoint coracle --config.cmd help --config.workingdir /var/lib/coracle \
    --config.label "org.opencontainers.image.version=${release#coracle }"
umoci gc --layout layout
tar -C layout -cf "coracle-$tag.tar" .
rm -rf layout root
echo "made $OUT/coracle-$tag.tar, the image localhost/etcd:$tag"
