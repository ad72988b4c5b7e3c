# A node and the command line, on Debian: its RocksDB is what the node links.
FROM golang:1.26.8-bookworm AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# build/deps.sh installs the engine's headers.
RUN make node keelctl ROCKSDB=debian

FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates curl librocksdb7.8 \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --uid 7401 --home-dir /var/lib/keelstate keelstate \
 && install -d -o keelstate -g keelstate -m 0750 /var/lib/keelstate /var/lib/keelstate-checkpoints
COPY --from=build /src/bin/keelstate-node /src/bin/keelctl /usr/local/bin/
USER keelstate
VOLUME /var/lib/keelstate
ENTRYPOINT ["keelstate-node"]
