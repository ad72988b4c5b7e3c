#!/bin/sh
# Runs one Apache Kafka broker on loopback, in the foreground. build/kafka.sh fetches it.
# A later start with the same DIR keeps the topics.
set -eu
if [ $# -lt 3 ]; then
    echo "usage: $0 DIR PORT CONTROLLER_PORT [SETTING=VALUE...]" >&2
    exit 2
fi
root=$(cd "$(dirname "$0")/.." && pwd)
dir=$1 port=$2 controller=$3
shift 3
"$root/build/kafka.sh"
mkdir -p "$dir"
printf '%s\n' process.roles=broker,controller node.id=1 "controller.quorum.voters=1@127.0.0.1:$controller" \
    "listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$controller" controller.listener.names=CONTROLLER \
    "log.dirs=$dir/data" auto.create.topics.enable=false group.initial.rebalance.delay.ms=0 \
    offsets.topic.replication.factor=1 offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1 \
    transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1 \
    log.cleaner.dedupe.buffer.size=8388608 "$@" >"$dir/server.properties"
set -- java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
    -cp "$root/.deps/kafka/*"
[ -f "$dir/data/meta.properties" ] ||
    "$@" kafka.tools.StorageTool format --cluster-id keelstate-kafka-demo0A --config "$dir/server.properties"
exec "$@" kafka.Kafka "$dir/server.properties"
