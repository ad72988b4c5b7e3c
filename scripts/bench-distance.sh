# The part of bench.sh with distance between the nodes. It uses its functions and variables.
# shellcheck shell=bash disable=SC2034,SC2154

# run_distance makes the nodes reach each other through a relay. The clients stay near.
run_distance() {
    local ms=${ROUND_TRIP_MS:-20} relay_ports=$((raft + 5)) members="" routes=() round shards i
    for i in 1 2 3; do
        routes+=("$((relay_ports + i))=$((raft + i))")
        members+="${members:+,}n$i=127.0.0.1:$((relay_ports + i))"
    done
    .bench/ksbench relay --round-trip "${ms}ms" "${routes[@]}" &
    relay_pid=$!
    part distance "a call's mean time in round trips, with $ms ms between the nodes and ${CLIENTS:-64} clients"
    : >.bench/distance.txt
    for round in $(seq "${ROUNDS:-3}"); do
        for shards in 4 32; do
            cluster_is_up=""
            fresh
            bounded .bench/ksbench load --endpoints "$endpoints" --pids "$(pids)" --modes client --works write,read \
                --keys 10000 --clients "${CLIENTS:-64}" --time "${seconds}s" --warmup 2s |
                sed -n "s|^client|$round $shards|p" | tee -a .bench/distance.txt
        done
    done
    stop_nodes 1 2 3
    kill "$relay_pid"
    wait "$relay_pid" || true
    cluster_is_up="" relay_pid=""
    # Each client has one call in flight, so the mean time is the clients divided by the rate.
    awk -v ms="$ms" '{ print "Benchmark/" $3 "/shards=" $2 "/clients=" $4, $1, 100 * 1000 * $4 / $5 / ms, "%" }' \
        .bench/distance.txt | medians % distance
}
