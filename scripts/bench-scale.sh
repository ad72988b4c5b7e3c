# The parts of bench.sh that need many shards. They use its functions and variables.
# shellcheck shell=bash disable=SC2034,SC2154

# run_shards alternates between new clusters of 4 and 128 shards.
run_shards() {
    local rows=${FLIGHTS_ROWS:-1000000} round shards before idle
    repeat_flights "$rows"
    part shards "the flights job on $rows rows, then a node's CPU time over 5 idle seconds; $rounds rounds"
    for round in $(seq "$rounds"); do
        for shards in 4 128; do
            cluster_is_up=""
            fresh
            bounded bin/flights --endpoints "$endpoints" --input .bench/flights.csv --report .bench/flights-report.csv \
                2>.bench/flights.log || fail "the job failed: $(tail -n 3 .bench/flights.log)"
            sleep 2
            before=$(node_cpu_seconds)
            sleep 5
            idle=$(awk -v a="$before" -v b="$(node_cpu_seconds)" 'BEGIN { printf "%.0f", 100 * (b - a) / 3 / 5 }')
            echo "round $round, $shards shards: idle $idle % of a core; $(grep 'rows counted in' .bench/flights.log)"
        done
    done
    cluster_is_up=""
    rm .bench/flights.csv
}

# run_memory writes ten times the budget to 64 shards, and then keeps them busy.
run_memory() {
    local mib=${MEMORY_MIB:-256} shards=64
    local -x NODE_MEMORY=${mib}MiB
    cluster_is_up=""
    fresh
    part memory "three nodes, $shards shards, $((10 * mib)) MiB of values, then 256 clients"
    ks fill --endpoints "$endpoints" --bytes $((10 * mib << 20)) --writers 16
    ks load --endpoints "$endpoints" --pids "$(pids)" --modes client --works batch,multiget --clients 256 --time "${seconds}s"
    ctl node memory n1
    memory
    cluster_is_up=""
}
