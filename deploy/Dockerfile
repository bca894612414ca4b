# Build from the repository's root: docker build -f deploy/Dockerfile -t localhost/coracle:0.12.0 .
# The result has the same files and configuration as the image of ./dev image (tools/image.sh).
FROM debian:12 AS build
RUN apt-get update -qq \
    && apt-get install -y -qq --no-install-recommends gcc libc6-dev pkg-config meson ninja-build libuv1-dev liburing-dev \
        libseccomp-dev libyaml-dev libssl-dev libcrypt-dev libcurl4-openssl-dev libexpat1-dev libzstd-dev libnghttp2-dev libjansson-dev \
        libisal-dev liblz4-dev zlib1g-dev libprotobuf-c-dev protobuf-c-compiler node-diff ca-certificates \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN meson setup /build --buildtype=release -Doptimization=2 -Db_lto=true -Dunit_tests=false \
    && ninja -C /build coracle \
    && tools/image_root.sh /build/coracle /image

FROM scratch AS base
COPY --from=build /image /
LABEL org.opencontainers.image.title=Coracle org.opencontainers.image.version=0.12.0
ENV PATH=/usr/local/bin
WORKDIR /var/lib/coracle
VOLUME /var/lib/coracle
# 7777 is for clients, and 6666 for the other nodes.
EXPOSE 7777 6666
ENTRYPOINT ["coracle"]
CMD ["help"]

# For kubeadm and etcd-operator, which give etcd directories that belong to root: docker build --target=etcd
FROM base AS etcd
USER 0:0

FROM base
USER 10001:10001
