# The import part of bench.sh. It uses its functions and variables.
# shellcheck shell=bash disable=SC2034,SC2154

# import_rows FORMAT ROWS writes rows like the batch benchmark's: 100,000 keys, 100-byte values.
import_rows() {
    awk -v format="$1" -v rows="$2" 'BEGIN {
        if (format == "csv") print "key,value"
        row = format == "csv" ? "key-%08d,%s\n" : "{\"key\":\"key-%08d\",\"value\":\"%s\"}\n"
        for (i = 0; i < 4100; i++) letters = letters sprintf("%c", 97 + int(rand() * 26))
        for (i = 0; i < rows; i++) printf row, rand() * 100000, substr(letters, 1 + int(rand() * 4000), 100)
    }' >".bench/import.$1"
}

run_import() {
    local rows=${IMPORT_ROWS:-200000} batch format n
    [[ $rows =~ ^[1-9][0-9]*$ ]] || fail "IMPORT_ROWS must be a positive number, not '$rows'"
    build/deps.sh time
    fresh
    part import "keelctl import against batches of 100 from 64 clients; three nodes, $shards shards, 100-byte values"
    batch=$(ks load --endpoints "$endpoints" --pids "$(pids)" --modes client --works batch --clients 64 --time "${seconds}s" |
        awk '/^client/ { print 100 * $4 }')
    echo "batch: $batch keys/s" | tee .bench/import.txt
    for format in csv jsonl; do
        for n in "$rows" $((10 * rows)); do
            import_rows "$format" "$n"
            bounded /usr/bin/time -o .bench/import.time -f '%e %M' bin/keelctl --endpoints "$endpoints" --quiet \
                import ".bench/import.$format" import "$format-$n" --kind value >/dev/null
            awk -v format="$format" -v n="$n" -v batch="$batch" '{
                printf "%s, %d rows: %.0f keys/s, %.2f of batch; peak memory %.0f MiB\n", format, n, n / $1, n / $1 / batch, $2 / 1024
            }' .bench/import.time | tee -a .bench/import.txt
        done
        rm ".bench/import.$format"
    done
}
