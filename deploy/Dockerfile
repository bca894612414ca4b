# Build from the repository's root: docker build -f deploy/Dockerfile -t coracle:0.5.0 .
FROM debian:12 AS build
RUN apt-get update -qq \
    && apt-get install -y -qq --no-install-recommends gcc libc6-dev pkg-config meson ninja-build libuv1-dev liburing-dev \
        libyaml-dev libssl-dev libcrypt-dev libcurl4-openssl-dev libexpat1-dev libzstd-dev libnghttp2-dev libjansson-dev \
        libisal-dev liblz4-dev libprotobuf-c-dev protobuf-c-compiler \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN meson setup /build --buildtype=release -Doptimization=2 -Db_lto=true -Dunit_tests=false \
    && ninja -C /build coracle \
    && strip /build/coracle
RUN tools/runtime_packages.sh /build/coracle >/build/packages

FROM debian:12-slim
COPY --from=build /build/packages /tmp/packages
RUN apt-get update -qq \
    && apt-get install -y -qq --no-install-recommends ca-certificates $(cat /tmp/packages) \
    && rm -rf /var/lib/apt/lists/* /tmp/packages \
    && groupadd --gid 10001 coracle \
    && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/coracle --shell /usr/sbin/nologin coracle \
    && install -d -o 10001 -g 10001 -m 0700 /var/lib/coracle
COPY --from=build /build/coracle /usr/local/bin/coracle
USER 10001:10001
WORKDIR /var/lib/coracle
VOLUME /var/lib/coracle
# 7777 is for clients, and 6666 for the other nodes.
EXPOSE 7777 6666
# On SIGTERM, the node transfers leadership and shuts down cleanly.
STOPSIGNAL SIGTERM
ENTRYPOINT ["coracle"]
CMD ["help"]
