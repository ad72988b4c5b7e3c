#!/bin/sh
# Writes a man page for every command of the programs in BIN, from its --help.
# Usage, from the repository's root: manpages.sh BIN OUT VERSION
set -eu
bin=$1 out=$2 version=$3
mkdir -p "$out"

# page SUMMARY PROGRAM [COMMAND...] also writes the pages of the subcommands.
page() (
    summary=$1 program=$2
    shift 2
    name=$(echo "$program" "$@" | tr ' ' -)
    help=$(env -i "$bin/$program" "$@" --help 2>&1)
    printf '%s\n' "$help" | awk -v name="$name" -v summary="$summary" -v version="$version" -f build/manpage.awk >"$out/$name.1"
    gzip -9nf "$out/$name.1"
    printf '%s\n' "$help" | sed -n '/^Available Commands:$/,/^$/s/^  //p' | while read -r command about; do
        [ "$command" = help ] || page "$about" "$program" "$@" "$command"
    done
)

page "Run one node of a Keelstate cluster" keelstate-node
page "Operate a Keelstate cluster and its state" keelctl
page "Test a Keelstate cluster under faults" keelstate-jepsen
page "Count flights in a Keelstate cluster, exactly once" flights
