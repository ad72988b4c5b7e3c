#!/usr/bin/env bash
# An unchanged Flink job with its state in Keelstate, with failures, and the right answer.
#
# Starts three nodes and a Flink cluster on free ports, and feeds 20,000 flights to the job
# in flink/flights. Meanwhile it kills the leader of a shard, kills the TaskManager, cancels
# the job and restores its retained checkpoint at another parallelism. Exits non-zero if the
# report differs from the expected answer. Logs and reports are left in .flink-demo/.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

data=examples/flights/testdata
rows=20000
fed=0

# Called by the trap.
# shellcheck disable=SC2317
clean_up() {
    local code=$? pid
    trap - EXIT
    for pid in $(jobs -p); do kill_child "$pid"; done
    stop_nodes 1 2 3
    rm -rf "$dir"/{n1,n2,n3,objects} "${home:?}"/{lib,tmp,input,checkpoints}
    if [ "$code" -ne 0 ]; then say "flink-demo: FAILED; logs are in $dir/"; fi
    exit "$code"
}

kill_child() { { kill -KILL "$1" && wait "$1"; } 2>/dev/null || true; }

# start_flink jobmanager|taskmanager puts the process id into started.
start_flink() {
    scripts/flink.sh "$home" "$1" >>"$dir/$1.log" 2>&1 </dev/null &
    started=$!
}

rest() { curl --silent --fail --noproxy '*' --max-time 60 "${@:2}" "http://127.0.0.1:$rest_port/$1"; }

# submit OPTION... puts the job's id into job.
submit() {
    job=$(scripts/flink.sh "$home" flights "$@" 2>>"$dir/client.log" | sed -n 's/.*JobID //p') ||
        fail "Flink refused the job: $(tail -n 20 "$dir/client.log")"
}

job_is() { [[ $(rest "jobs/$job/status") == *"\"$1\""* ]]; }

# feed ROWS gives the job that many more flights, in files of 250. Flink skips a hidden file.
feed() {
    local end=$((fed + $1))
    for (( ; fed < end; fed += 250)); do
        sed -n "$((fed + 2)),$((fed + 251))p" "$data/flights-20k.csv" >"$home/input/.next"
        mv "$home/input/.next" "$home/input/$fed.csv"
        sleep 0.1 # 2,500 rows a second
    done
}

# output prints what the job has committed: for each flight, its origin's line so far.
output() { find "$home/output" -name 'part-*' -exec cat {} +; }

counted() { output | wc -l; }

has_counted() { [ "$(counted)" -ge "$1" ]; }

await_count() { await 180 "$1 flights are counted" has_counted "$1"; }

# report keeps the last line of each origin.
report() {
    head -n 1 "$data/flights-20k-expected.csv"
    output | LC_ALL=C sort -t, -k1,1 -k2,2nr | awk -F, '!seen[$1]++'
}

each_once() { [ "$(counted)" -eq "$rows" ] && [ "$(output | cut -d, -f1,2 | sort -u | wc -l)" -eq "$rows" ]; }

has_marks() { [ -n "$(ctl mark list --label "$job" -o jsonl)" ]; }

build node keelctl flink-jar flink-tools
layout .flink-demo 0 0 0 0
stop_nodes 1 2 3 # of a demo that was killed
rm -rf .flink-demo
base=$(free_ports)
layout .flink-demo "$base" $((base + 5)) $((base + 10)) $((base + 15))
home=$dir/flink rest_port=$((base + 19))
trap clean_up EXIT
trap 'exit 130' INT TERM

say "flink-demo: starting three nodes (127.0.0.1:$((grpc + 1)) to $((grpc + 3))) and Flink (http://127.0.0.1:$rest_port), data in $dir/"
scripts/flink.sh "$home" init "$rest_port" $((base + 20)) "state.backend.keelstate.endpoints: $endpoints"
say "flink-demo: Flink has $(basename "$home"/lib/keelstate-flink-*.jar) in lib/, and these settings:"
say "$(grep '^state\.' "$home/conf/config.yaml" | sed 's/^/  /')"
for i in 1 2 3; do start_node "$i"; done
start_flink jobmanager
start_flink taskmanager
# shellcheck disable=SC2119 # its arguments are optional
found || fail "the cluster did not become healthy"
await 120 "the JobManager answers" rest overview --output /dev/null

say "flink-demo: counting $rows flights at parallelism 2"
submit --parallelism 2
feed 4000
await_count 4000

victim=$(ctl shard list -o jsonl --columns leader | sed -n '1s/.*"leader": *"\([^"]*\)".*/\1/p')
feed 2000
kill_node "${victim#n}" || fail "keelctl shard list names no leader"
say "flink-demo: killed $victim, the leader of a shard, at $(counted) rows"
feed 2000
await_count 8000
say "flink-demo: the job went on to $(counted) rows; starting $victim again"
start_node "${victim#n}"

feed 2000
kill_child "$started"
say "flink-demo: killed the TaskManager and its tasks at $(counted) of $fed rows; starting another"
start_flink taskmanager
feed 2000
await_count 12000
say "flink-demo: the job recovered from its last checkpoint and went on to $(counted) rows"

feed 2000
rest "jobs/$job?mode=cancel" --request PATCH --output /dev/null
await 120 "the job is cancelled" job_is CANCELED
checkpoint=$(rest "jobs/$job/checkpoints" | grep -o '"latest":{"completed":.*' | grep -o 'file:[^"]*' | sed -n 1p)
say "flink-demo: cancelled the job at $(counted) of $fed rows; restoring its retained ${checkpoint##*/} at parallelism 3"
start_flink taskmanager
submit --parallelism 3 --fromSavepoint "$checkpoint"
feed $((rows - fed))
await_count "$rows"

report >"$dir/report.csv"
say "$(head -n 3 "$dir/report.csv" | sed 's/^/  /')"
say "flink-demo: comparing"
verdict "the report is equal to the expected answer" cmp "$dir/report.csv" "$data/flights-20k-expected.csv"
verdict "each of the $rows flights was counted once" each_once
verdict "the job's checkpoints are marks in Keelstate" has_marks
verdict "all replicas hold the same" ctl shard hash --timeout 60s >"$dir/hashes.txt"
[ "$differences" -eq 0 ] || fail "WRONG: $differences differences"
say "flink-demo: correct"
