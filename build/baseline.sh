#!/bin/sh
# Builds the released commit that Keelstate stays compatible with, once, in
# .deps/baseline. With "record" it also rewrites internal/harness/compat/testdata from it.
set -eu
cd "$(dirname "$0")/.."

commit=2684d80
old=$PWD/.deps/baseline
go=${GO:-go}

if [ "$(cat "$old/stamp" 2>/dev/null)" != "$commit" ]; then
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "baseline: this clone lacks commit $commit; run 'git fetch --unshallow', or use 'make compat-short'" >&2
        exit 1
    fi
    echo "baseline: building commit $commit" >&2
    rm -rf "$old"
    mkdir -p "$old"
    git archive "$commit" | tar -x -C "$old"
    GOFLAGS=-buildvcs=false make -s -C "$old" build GO="$go" ROCKSDB=debian >&2
    echo "$commit" >"$old/stamp"
fi
[ "${1:-}" = record ] || exit 0

# The Go API and the protos are read from inside the old tree. -trimpath keeps
# local paths out of the export data.
rm -rf "$old/internal/harness/compat"
mkdir -p "$old/internal/harness/compat/testdata"
cp internal/harness/compat/*.go "$old/internal/harness/compat/"
GOFLAGS="-trimpath -buildvcs=false" "$go" test -C "$old" -count=1 ./internal/harness/compat -compat.record
cp "$old"/internal/harness/compat/testdata/* internal/harness/compat/testdata/
"$go" test -count=1 -tags compat ./internal/harness/crashtest -run '^TestRecordBaseline$' -compat.record
