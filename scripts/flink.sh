#!/usr/bin/env bash
# A Flink cluster on loopback with the Keelstate backend, for the demo and the tests.
# Run `make flink-jar flink-tools` first. Each process stays in the foreground.
# FLINK_RELEASE selects another release of Flink than 2.2; `make FLINK=1.20` sets it.
#
#   flink.sh HOME init REST_PORT RPC_PORT ['KEY: VALUE'...]   writes HOME/lib and HOME/conf
#   flink.sh HOME zookeeper PORT                              for a JobManager's high availability
#   flink.sh HOME jobmanager
#   flink.sh HOME taskmanager                                 with two slots
#   flink.sh HOME flights ['FLINK RUN' OPTION...]             submits the job, from HOME/input to HOME/output
#   flink.sh HOME flink ARGUMENT...                           is Flink's command line
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
home=$(realpath -m "${1:?name a directory for Flink}")
command=${2:-}
shift 2 || true

release=${FLINK_RELEASE:-2.2}
backend_jar=$root/flink/backend/target/keelstate-flink-${release/2.3/2.2}.jar
distribution=$root/.deps/flink
[ "$release" = 2.2 ] || distribution+=-$release
flights_jar=$root/flink/flights/target/flights.jar
java=$root/.deps/flink-java

init() {
    local file
    for file in "$distribution/lib" "$backend_jar" "$flights_jar" "$java"; do
        [ -e "$file" ] || { echo "flink.sh: $file is missing; run make flink-jar flink-tools" >&2; exit 1; }
    done
    mkdir -p "$home"/{lib,conf,tmp,input,output}
    ln -s "$distribution"/lib/*.jar "$home/lib/"
    cp "$backend_jar" "$home/lib/"
    cat >"$home/conf/config.yaml" <<EOF
state.backend.type: keelstate
$(printf '%s\n' "${@:3}")

rest.address: 127.0.0.1
rest.bind-address: 127.0.0.1
rest.port: $1
jobmanager.rpc.address: 127.0.0.1
jobmanager.bind-host: 127.0.0.1
jobmanager.rpc.port: $2
taskmanager.host: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
io.tmp.dirs: $home/tmp
web.tmpdir: $home/tmp
web.submit.enable: false

execution.checkpointing.interval: 500 ms
execution.checkpointing.dir: file://$home/checkpoints
execution.checkpointing.externalized-checkpoint-retention: RETAIN_ON_CANCELLATION
restart-strategy.type: fixed-delay
restart-strategy.fixed-delay.attempts: 100
cluster.registration.error-delay: 500 ms
heartbeat.interval: 500 ms
pekko.ask.timeout: 1 min
client.timeout: 3 min
web.refresh-interval: 100

# Flink's start scripts derive these, and the JVM's limits below, from one total.
taskmanager.numberOfTaskSlots: 2
taskmanager.cpu.cores: 2
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.task.heap.size: 384m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.network.min: 64m
taskmanager.memory.network.max: 64m
taskmanager.memory.managed.size: 128m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
EOF
    cat >"$home/conf/log4j.properties" <<'EOF'
rootLogger.level = INFO
rootLogger.appenderRef.console.ref = console
appender.console.name = console
appender.console.type = CONSOLE
appender.console.target = SYSTEM_ERR
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %d{HH:mm:ss.SSS} %-5p %c{1} %m%n
EOF
}

# run CLASS [ARGUMENT...]. The quick compiler and the serial collector suit JVMs that live for a minute.
run() {
    FLINK_CONF_DIR=$home/conf FLINK_LIB_DIR=$home/lib FLINK_PLUGINS_DIR=$home/plugins exec "$java" \
        -Xmx512m -XX:MaxDirectMemorySize=192m -XX:MaxMetaspaceSize=256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData \
        --add-opens=java.base/java.{lang,net,io,nio,time,util,util.concurrent,util.concurrent.atomic}=ALL-UNNAMED \
        -Djava.io.tmpdir="$home/tmp" -Dlog4j.configurationFile="$home/conf/log4j.properties" -cp "$home/lib/*" "$@"
}

zookeeper() {
    mkdir -p "$home/zookeeper"
    printf '%s\n' "dataDir=$home/zookeeper" clientPortAddress=127.0.0.1 "clientPort=${1:?name a port}" \
        tickTime=1000 admin.enableServer=false >"$home/conf/zoo.cfg"
    run org.apache.flink.runtime.zookeeper.FlinkZooKeeperQuorumPeer --zkConfigFile "$home/conf/zoo.cfg" --peerId 1
}

case $command in
init) init "$@" ;;
zookeeper) zookeeper "$@" ;;
jobmanager) run org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint --configDir "$home/conf" ;;
taskmanager) run org.apache.flink.runtime.taskexecutor.TaskManagerRunner --configDir "$home/conf" ;;
flights) run org.apache.flink.client.cli.CliFrontend run --detached "$@" "$flights_jar" "$home/input" "$home/output" ;;
flink) run org.apache.flink.client.cli.CliFrontend "$@" ;;
*) echo "flink.sh: the commands are init, zookeeper, jobmanager, taskmanager, flights and flink" >&2; exit 2 ;;
esac
