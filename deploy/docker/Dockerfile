# The programs in one image. From the top of the repository:
#
#   docker build -f deploy/docker/Dockerfile --build-arg TINYKV_COMMIT="$(git rev-parse --short=7 HEAD)" -t tinykv:0.1.5 .

FROM rust:1.100-bookworm AS build
WORKDIR /src
# A layer of its own, so that a change of the sources does not install the packages again.
COPY Cargo.toml ./
COPY scripts/lib.sh scripts/setup.sh scripts/
RUN bash scripts/setup.sh rocksdb raft-peer notices
COPY . .
# For --version: the build context has no git history.
ARG TINYKV_COMMIT=""
# The cache keeps RocksDB, which is then compiled only once.
RUN --mount=type=cache,target=/root/.cache/tinykv \
    --mount=type=cache,target=/usr/local/cargo/registry \
    make install PREFIX=/usr/local DESTDIR=/staged

FROM debian:bookworm-slim
# curl is for health checks, and the certificates are for backups to S3. Debian drops old versions, so none is pinned.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl libstdc++6 \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 tinykv \
    && useradd --no-log-init --uid 10001 --gid 10001 --home-dir /var/lib/tinykv tinykv \
    && install -d -o 10001 -g 10001 /var/lib/tinykv
COPY --from=build /staged/usr/local/bin/ /usr/local/bin/
COPY --from=build /staged/usr/local/share/doc/tinykv/ /usr/local/share/doc/tinykv/
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/tinykv
EXPOSE 2379 20160 20180
CMD ["tinykv", "--help"]
