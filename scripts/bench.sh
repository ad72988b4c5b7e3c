#!/usr/bin/env bash
# Runs the parts named (docs/benchmarks.md). Without arguments it runs these:
#
#   engine   the state machine on one engine: mem, and rocks on both builds
#   writes   single writes and batches on three nodes, and the nodes' memory
#   reads    linearizable reads and multi-gets on three nodes
#   ttl      writes with and without a TTL on three nodes
#   ttldisk  disk use of one store after 10 million writes with a TTL
#   broadcast  time until a broadcast write reaches all nodes and 1,000 watchers
#   resume   time until writes resume after SIGKILL of a leader
#   restart  restart of a node with 1 GB of state
#   checkpoints  all of these, on nodes and an S3 service that they start and
#            remove; bounded by CHECKPOINT_SECONDS:
#     checkpoint  bytes and time of checkpoints of 1M keys, writes meanwhile
#     modes       checkpoint duration against state size and mode
#     rollback    1 GB, with what the nodes have kept and from the store
#     restore     1 GB into new clusters, beside cp
#     catchup     a replica of a shard of 1 GB is rebuilt under writes
#
# These run only when named:
#
#   baseline writes and reads against commit 2684d80
#   flights  that commit's flights job on its nodes and on this build's: FLIGHTS_ROWS
#            (3000000) rows, repeating FLIGHTS_CSV (the example's file)
#   shards   the flights job and idle CPU with 4 and 128 shards
#   distance round trips per write and read, with ROUND_TRIP_MS (20) between the nodes
#   memory   peak memory with ten times MEMORY_MIB (256) of state
#   tls      TLS with a per-keyspace role against plaintext
#   import   keelctl import against batches, and its memory with IMPORT_ROWS (200000) and
#            ten times as many
#   jobs     ownership, the change feed and timers; JOBS_FLAGS are those of `ksbench jobs`
#   quota    a job's writes beside one that sends ten times its quota, or stays within it
#   python   the Python client against the Go client
#   console  writes with and without an open web console
#   ageing   each kind of state after a million changes against after 10,000
#   size     filling 1 GB, and reading it against a small state
#   states   writes beside 1,000 idle states against none
#   pgo      records build/node.pgo, the profile that release builds are optimized with
#   rescale  splits, merges, moves, a drain and growth under writes
#
# Results are printed and kept in .bench/: results.jsonl, engine.txt.
#
# Variables: SHARDS (4), CLIENTS (1,64,256), MODES (client,grpc), SECONDS_EACH
# (5) of each measurement, ROUNDS (5) of resume, baseline and flights, FILL_BYTES (1 GiB), NODE_MEMORY
# (1GiB), LIMIT_SECONDS (1500) for everything but checkpoints, CHECKPOINT_SECONDS
# (3000), CHECKPOINT_FLAGS (of `ksbench checkpoints`), KEELSTATE_PPROF=true for
# profiles.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. scripts/bench-scale.sh
. scripts/bench-import.sh
. scripts/bench-distance.sh

shards=${SHARDS:-4}
clients=${CLIENTS:-1,64,256}
modes=${MODES:-client,grpc}
seconds=${SECONDS_EACH:-5}
rounds=${ROUNDS:-5}
fill_bytes=${FILL_BYTES:-$((1 << 30))}
limit=${LIMIT_SECONDS:-1500}
checkpoint_limit=${CHECKPOINT_SECONDS:-3000}
export NODE_MEMORY=${NODE_MEMORY:-1GiB}
linked=${ROCKSDB_BUILD:-debian}
release=$PWD/.deps/rocksdb-release
layout .bench 7500 7510 7520 7530
deadline=$(($(date +%s) + limit))

usage() {
    sed -n '2,/^set/p' "$0" | sed '$d; s/^# \{0,1\}//' >&2
    printf 'bench: %q is not one of the parts above\n' "$1" >&2
    exit 2
}

# bounded COMMAND... ends it when the time for everything is over.
bounded() {
    local left=$((deadline - $(date +%s)))
    [ "$left" -gt 0 ] || fail "the $limit seconds for everything are over (LIMIT_SECONDS)"
    timeout -k 10 "$left" "$@" || {
        local code=$?
        [ "$code" -ne 124 ] || say "the $limit seconds for everything are over (LIMIT_SECONDS)"
        return "$code"
    }
}

part() {
    say
    say "== $1: $2"
    say "   RocksDB: $linked; load average $(cut -d ' ' -f 1-3 /proc/loadavg); $(nproc) cores; $(date -u +%Y-%m-%dT%H:%MZ); $(git rev-parse --short HEAD 2>/dev/null || echo '?')"
}

ks() {
    local command=$1
    shift
    bounded .bench/ksbench "$command" --json .bench/results.jsonl --label "rocksdb=$linked" "$@"
}

# Called by the trap.
# shellcheck disable=SC2317
clean_up() {
    local code=$?
    trap - EXIT
    stop_nodes 1 2 3
    [ -z "${relay_pid:-}" ] || kill "$relay_pid" || true
    rm -rf .bench/n1 .bench/n2 .bench/n3
    exit "$code"
}

# fresh starts three new nodes and initializes a cluster, unless one is there.
cluster_is_up=""
fresh() {
    [ -z "$cluster_is_up" ] || return 0
    stop_nodes 1 2 3
    rm -rf .bench/n1 .bench/n2 .bench/n3
    local i
    for i in 1 2 3; do
        check_ports "$i"
        start_node "$i"
    done
    ctl cluster init --nodes "$members" --shards "$shards" --timeout 90s --quiet >/dev/null
    healthy
    cluster_is_up=yes
}

pids() {
    local i all=""
    for i in 1 2 3; do all="$all${all:+,}n$i=$(node_pid "$i")"; done
    printf '%s\n' "$all"
}

healthy() { ctl cluster status --exit-when-healthy --wait 90s --quiet >/dev/null || fail "the cluster did not become healthy; see .bench/n*.log"; }

# memory prints the most that each node ever held.
memory() {
    local i
    for i in 1 2 3; do
        awk -v n="n$i" -v budget="$NODE_MEMORY" '/^VmHWM/ { printf "memory peak of %s: %.0f MiB (--memory %s)\n", n, $2 / 1024, budget }' \
            "/proc/$(node_pid "$i")/status"
    done | tee -a .bench/memory.txt
}

# medians reads go test -bench output and prints, for each benchmark, the median
# of its runs of one unit.
medians() {
    awk -v unit="$1" -v title="$2" '
        /^Benchmark/ {
            for (i = 3; i < NF; i += 2) if ($(i + 1) == unit) { if (!($1 in n)) order[++m] = $1; v[$1, ++n[$1]] = $i }
        }
        END {
            for (k = 1; k <= m; k++) {
                b = order[k]
                for (i = 2; i <= n[b]; i++) # insertion sort: a handful of runs
                    for (j = i; j > 1 && v[b, j - 1] > v[b, j]; j--) { t = v[b, j]; v[b, j] = v[b, j - 1]; v[b, j - 1] = t }
                c = n[b]
                median = (v[b, int((c + 1) / 2)] + v[b, int(c / 2) + 1]) / 2
                sub(/-[0-9]+$/, "", b)
                printf "%-10s %-60s %12.0f %s (median of %d)\n", title, b, median, unit, c
            }
        }'
}

# apply_benchmark TITLE FILTER runs the state machine's benchmark, each state
# kind three times, requests in sessions as the client sends them.
apply_benchmark() {
    bounded go test -run '^$' -bench "^BenchmarkApplyBatch\$/$2/.*/session=true" -benchtime 60x -count 3 ./raftfsm >".bench/engine-$1.txt" ||
        fail "the benchmark failed: $(tail -n 3 ".bench/engine-$1.txt")"
    medians mutations/s "$1" <".bench/engine-$1.txt" | tee -a .bench/engine.txt
}

run_engine() {
    part engine "mutations applied per second by one state machine, one thread, 100-byte values, 50,000 keys"
    : >.bench/engine.txt
    (
        unset CGO_CFLAGS CGO_CXXFLAGS CGO_LDFLAGS
        apply_benchmark mem mem
        apply_benchmark debian rocks
    )
    if [ -e "$release/stamp" ]; then
        (
            # As in the Makefile.
            export CGO_CFLAGS="-O2 -g -I$release/include" CGO_CXXFLAGS="-O2 -g -DNDEBUG -I$release/include" CGO_LDFLAGS="-O2 -g -L$release/lib"
            apply_benchmark release rocks
        )
    else
        say "   no release build of RocksDB (make rocksdb-release), so only Debian's"
    fi
}

run_writes() {
    fresh
    part writes "three nodes, $shards shards, 100-byte values; batches of 100: any shards (batch), one shard as a whole (atomic)"
    ks load --endpoints "$endpoints" --pids "$(pids)" --modes "$modes" --works write,batch,atomic --clients "$clients" --time "${seconds}s"
    memory
}

run_reads() {
    fresh
    part reads "three nodes, $shards shards, linearizable, 100-byte values, multi-gets of 100 keys of any shards"
    ks load --endpoints "$endpoints" --pids "$(pids)" --modes "$modes" --works read,multiget --clients "$clients" --time "${seconds}s"
    memory
}

# run_baseline alternates between new clusters of both builds, each with its own client.
run_baseline() {
    [ "$linked" = debian ] || fail "commit 2684d80 is built with Debian's RocksDB; add ROCKSDB=debian"
    build/baseline.sh 2684d80
    (cd .deps/baseline-2684d80 && CGO_ENABLED=0 go build -buildvcs=false -trimpath -o .bench/ksbench ./bench/ksbench)
    part baseline "calls per second of this build divided by those of commit 2684d80, $rounds rounds"
    local round tree node_binary order=(.deps/baseline-2684d80 .)
    : >.bench/baseline.txt
    for round in $(seq "$rounds"); do
        for tree in "${order[@]}"; do
            # shellcheck disable=SC2034 # start_node reads it
            node_binary=$tree/bin/keelstate-node cluster_is_up=""
            fresh
            bounded "$tree/.bench/ksbench" load --endpoints "$endpoints" --pids "$(pids)" --modes client --works write,batch,read \
                --clients "$clients" --time "${seconds}s" --warmup 300ms | sed -n "s|^client|$round $tree|p" | tee -a .bench/baseline.txt
        done
        order=("${order[1]}" "${order[0]}")
    done
    cluster_is_up=""
    load_ratios baseline .
}

# load_ratios PART SIDE prints the rates of one side as a percentage of the other's.
load_ratios() {
    awk -v side="$2" '{ run = "Benchmark/" $3 "/clients=" $4 " " $1; if ($2 == side) now[run] = $5; else was[run] = $5 }
        END { for (run in now) print run, 100 * now[run] / was[run], "%" }' ".bench/$1.txt" | sort | medians % "$1"
}

# repeat_flights ROWS writes .bench/flights.csv.
repeat_flights() {
    local rows=$1
    [[ $rows =~ ^[1-9][0-9]*$ ]] || fail "FLIGHTS_ROWS must be a positive number, not '$rows'"
    awk -v rows="$rows" 'NR == 1 { print; next } { line[n++] = $0 } END { for (i = 0; i < rows; i++) print line[i % n] }' \
        "${FLIGHTS_CSV:-examples/flights/testdata/flights-20k.csv}" >.bench/flights.csv
}

# run_flights alternates between new clusters of both builds, and compares their reports.
run_flights() {
    [ "$linked" = debian ] || fail "commit 2684d80 is built with Debian's RocksDB; add ROCKSDB=debian"
    local rows=${FLIGHTS_ROWS:-3000000} round tree node_binary rate order=(.deps/baseline-2684d80 .)
    repeat_flights "$rows"
    build/baseline.sh 2684d80
    part flights "rows per second of this build divided by those of commit 2684d80, $rows rows, $shards shards, $rounds rounds"
    rm -f .bench/flights.txt .bench/flights-first.csv
    for round in $(seq "$rounds"); do
        for tree in "${order[@]}"; do
            # shellcheck disable=SC2034 # start_node reads it
            node_binary=$tree/bin/keelstate-node cluster_is_up=""
            fresh
            bounded .deps/baseline-2684d80/bin/flights --endpoints "$endpoints" --input .bench/flights.csv --report .bench/flights-report.csv \
                2>.bench/flights.log || fail "the job failed: $(tail -n 3 .bench/flights.log)"
            [ -e .bench/flights-first.csv ] || cp .bench/flights-report.csv .bench/flights-first.csv
            cmp .bench/flights-first.csv .bench/flights-report.csv || fail "the report from $node_binary differs from the first one"
            rate=$(sed -n 's|.* rows counted in .* s, \([0-9]*\) rows/s.*|\1|p' .bench/flights.log)
            [ -n "$rate" ] || fail "the job printed no rate; see .bench/flights.log"
            echo "$round $tree $rate rows/s, $(node_cpu_seconds) s of node CPU" | tee -a .bench/flights.txt
        done
        order=("${order[1]}" "${order[0]}")
    done
    cluster_is_up=""
    rm .bench/flights.csv
    awk '{ if ($2 == ".") now[$1] = $3; else was[$1] = $3 }
        END { for (r in now) print "Benchmark/flights", r, 100 * now[r] / was[r], "%" }' .bench/flights.txt | medians % flights
}

node_cpu_seconds() {
    local i
    for i in 1 2 3; do cat "/proc/$(node_pid "$i")/stat"; done |
        awk -v hz="$(getconf CLK_TCK)" '{ ticks += $14 + $15 } END { printf "%.1f", ticks / hz }'
}

# run_tls alternates between new clusters with and without TLS.
run_tls() {
    local round mode i node_certs order=(plaintext tls)
    local -x KEELSTATE_CERTS_DIR
    part tls "calls per second with TLS and roles divided by those in plaintext, ${ROUNDS:-3} rounds"
    rm -rf .bench/certs .bench/tls.txt
    for i in init "node n1" "node n2" "node n3" "client root --admin" "client load --write bench"; do
        # shellcheck disable=SC2086
        ctl certs $i --certs-dir .bench/certs --quiet >/dev/null
    done
    for round in $(seq "${ROUNDS:-3}"); do
        for mode in "${order[@]}"; do
            node_certs="" cluster_is_up=""
            [ "$mode" = plaintext ] || node_certs=.bench/certs
            KEELSTATE_CERTS_DIR=${node_certs:+$node_certs/root}
            fresh
            KEELSTATE_CERTS_DIR=${node_certs:+$node_certs/load}
            bounded .bench/ksbench load --endpoints "$endpoints" --pids "$(pids)" --modes client --works write,batch,read \
                --clients "${CLIENTS:-64}" --time "${SECONDS_EACH:-2}s" --warmup 300ms | sed -n "s|^client|$round $mode|p" | tee -a .bench/tls.txt
        done
        order=("${order[1]}" "${order[0]}")
    done
    cluster_is_up=""
    load_ratios tls tls
}

run_pgo() {
    local -x KEELSTATE_PPROF=true
    local i fetches=()
    cluster_is_up=""
    fresh
    part pgo "the CPU profiles of two nodes under writes and reads"
    for i in 1 2; do
        go tool pprof -proto -output ".bench/n$i.pprof" "http://127.0.0.1:$((http + i))/debug/pprof/profile?seconds=20" 2>/dev/null &
        fetches+=($!)
    done
    ks load --endpoints "$endpoints" --modes client --works write,batch,read,multiget --clients 64,256 --keys 10000 --time 2s --warmup 300ms
    for i in "${fetches[@]}"; do wait "$i" || fail "a node gave no profile"; done
    # Naming the program keeps its absolute path out of the profile.
    go tool pprof -proto -symbolize=none -output build/node.pgo bin/keelstate-node .bench/n1.pprof .bench/n2.pprof
}

run_ttl() {
    fresh
    part ttl "three nodes, $shards shards, 64 clients, single writes and batches of 100"
    ks ttl --endpoints "$endpoints"
}

run_ttldisk() {
    part ttldisk "one store, 10 million keys of which 1 million are alive, 100-byte random values"
    bounded go test -run '^$' -bench '^BenchmarkDiskWithTTL$' -benchtime 1x ./raftfsm
}

run_broadcast() {
    cluster_is_up=""
    fresh
    part broadcast "three nodes, one writer, 100-byte values"
    ks broadcast --endpoints "$endpoints"
    memory
}

run_console() {
    fresh
    part console "three nodes, $shards shards, 64 clients, single writes; the page's requests, without a browser"
    ks console --endpoints "$endpoints" --http "http://127.0.0.1:$((http + 1))" --rounds "${ROUNDS:-17}"
}

run_jobs() {
    cluster_is_up=""
    fresh
    part jobs "three nodes, $shards shards, 100-byte values"
    # shellcheck disable=SC2086
    ks jobs --endpoints "$endpoints" ${JOBS_FLAGS:-}
    memory
}

run_quota() {
    cluster_is_up=""
    fresh
    part quota "three nodes, $shards shards, single writes"
    local flags
    for flags in "--factor 10" "--factor 0.65" "--factor 10 --quota 100"; do
        # shellcheck disable=SC2086
        ks quota --endpoints "$endpoints" --duration "${seconds}s" $flags
    done
}

run_python() {
    cluster_is_up=""
    fresh
    part python "three nodes, $shards shards, 100-byte values"
    build/python.sh
    ks python --endpoints "$endpoints"
}

run_resume() {
    fresh
    part resume "the leader of most shards dies by SIGKILL, $rounds rounds; one writer for each shard"
    local round line node
    for round in $(seq "$rounds"); do
        line=$(ks resume --endpoints "$endpoints" --pids "$(pids)")
        say "$line"
        node=$(printf '%s' "$line" | sed -n 's/^killed n\([1-3]\):.*/\1/p')
        await 10 "node n$node is gone" gone "$node"
        start_node "$node"
        healthy
        say "   round $round of $rounds is over"
    done
}

run_restart() {
    cluster_is_up=""
    fresh
    part restart "a node dies by SIGKILL with $((fill_bytes >> 20)) MiB of values and starts again"
    ks fill --endpoints "$endpoints" --bytes "$fill_bytes"
    healthy
    memory
    du -sm .bench/n1 | awk '{ print "data of n1: " $1 " MiB on disk" }'
    kill_node 1
    local since
    since=$(now_ms)
    start_node 1
    ks restart --endpoints "$endpoints" --node n1 --http "http://127.0.0.1:$((http + 1))" --since "$since"
    cluster_is_up=""
}

# run_checkpoints PARTS (with commas): clusters of its own.
run_checkpoints() {
    cluster_is_up=""
    stop_nodes 1 2 3
    part checkpoints "$1: three nodes, $(cut -d ' ' -f 1 .deps/bin/versitygw.version 2>/dev/null || echo no) versitygw, values that do not compress"
    deadline=$(($(date +%s) + checkpoint_limit))
    # shellcheck disable=SC2086
    ks checkpoints --parts "$1" --memory "$NODE_MEMORY" ${CHECKPOINT_FLAGS:-}
}

parts=("$@")
[ "${#parts[@]}" -gt 0 ] || parts=(engine writes reads ttl ttldisk broadcast resume restart checkpoints)
for p in "${parts[@]}"; do
    [ "$p" != distance ] || continue
    case $p in engine | writes | reads | baseline | flights | shards | memory | tls | import | ttl | ttldisk | broadcast | console | jobs | quota | python | resume | restart | checkpoints | checkpoint | modes | rollback | restore | catchup | rescale | ageing | size | states | pgo) ;; *) usage "$p" ;; esac
done

needs_nodes=""
for p in "${parts[@]}"; do
    case $p in engine | ttldisk) ;; *) needs_nodes=yes ;; esac
done
mkdir -p .bench
rm -f .bench/results.jsonl .bench/memory.txt
for i in 1 2 3; do
    ! runs "$i" || stop_nodes "$i"
done
if [ -n "$needs_nodes" ]; then
    build
    CGO_ENABLED=0 go build -trimpath -o .bench/ksbench ./bench/ksbench
    trap clean_up EXIT
    trap 'exit 130' INT TERM
fi
say "bench: ${parts[*]}; at most $limit s, and $checkpoint_limit s for checkpoints; results in .bench/"
for p in "${parts[@]}"; do
    case $p in
    checkpoints) run_checkpoints checkpoint,modes,rollback,restore,catchup ;;
    rescale) run_checkpoints ranges,moves,nodes,overwritten ;;
    checkpoint | modes | rollback | restore | catchup | ageing | size | states) run_checkpoints "$p" ;;
    *) "run_$p" ;;
    esac
done
if [ -s .bench/results.jsonl ]; then
    say
    .bench/ksbench report .bench/results.jsonl
fi
