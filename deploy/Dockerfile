# The release build on Debian 12: the files of `make install` (docs/install.md).
ARG GO_IMAGE=golang:1.27.5-bookworm
ARG BASE_IMAGE=debian:bookworm-slim

# RocksDB takes most of the time, so its layer depends on these two scripts alone.
FROM ${GO_IMAGE} AS rocksdb
WORKDIR /src
COPY build/deps.sh build/rocksdb-release.sh build/
ARG JOBS=2
RUN build/deps.sh && build/rocksdb-release.sh

FROM rocksdb AS build
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
RUN make install DESTDIR=/out

FROM ${BASE_IMAGE}
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates curl \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --uid 7401 --home-dir /var/lib/keelstate keelstate \
 && install -d -o keelstate -g keelstate -m 0750 /var/lib/keelstate /var/lib/keelstate-checkpoints
COPY --from=build /out/usr/local/bin /usr/local/bin
COPY --from=build /out/usr/local/share /usr/local/share
USER keelstate
VOLUME /var/lib/keelstate
ENTRYPOINT ["keelstate-node"]
