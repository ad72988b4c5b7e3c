#!/bin/sh
# Builds the released commits that Keelstate stays compatible with, once each, in
# .deps/baseline-COMMIT. With a COMMIT it builds only that one. "record COMMIT" also
# rewrites that one's files in tests/compat/testdata.
set -eu
cd "$(dirname "$0")/.."

go=${GO:-go}
# -trimpath keeps local paths out of what is recorded, and lets the commits share Go's cache.
flags="-trimpath -buildvcs=false"

build() {
    old=$PWD/.deps/baseline-$1
    build_programs "$1"
    [ ! -d "$old/flink" ] || [ -f "$old/bin/keelstate-flink.jar" ] || build_jar "$1"
}

build_jar() {
    echo "baseline: building the Flink backend of commit $1" >&2
    build/java.sh
    # A newer javac has warnings that the commit could not know.
    sed -i '/<arg>-Werror</d' "$old/clients/java/pom.xml" "$old/flink/pom.xml"
    mvn --batch-mode --quiet -f "$old/flink/pom.xml" --projects backend --also-make -DskipTests package >&2
    mv "$old/flink/backend/target/keelstate-flink-2.2.jar" "$old/bin/keelstate-flink.jar"
}

build_programs() {
    [ ! -f "$old/stamp" ] || return 0
    if ! git cat-file -e "$1^{commit}" 2>/dev/null; then
        echo "baseline: this clone lacks commit $1; run 'git fetch --unshallow', or use 'make compat-short'" >&2
        exit 1
    fi
    echo "baseline: building commit $1" >&2
    rm -rf "$old"
    mkdir -p "$old/bin"
    git archive "$1" | tar -x -C "$old"
    GOFLAGS=$flags "$go" build -C "$old" -o bin/ ./cmd/node ./cmd/keelctl ./cmd/keelstate-jepsen ./examples/flights >&2
    mv "$old/bin/node" "$old/bin/keelstate-node"
    touch "$old/stamp"
}

if [ "${1:-}" != record ]; then
    [ $# -gt 0 ] || set -- tests/compat/testdata/*/
    for commit; do
        build "$(basename "$commit")"
    done
    exit 0
fi

commit=${2:?usage: baseline.sh [[record] COMMIT]}
build "$commit"
recorded=tests/compat/testdata/$commit
if [ -f "$recorded/session.txt" ]; then
    # The Go and Python APIs and the protos are read from inside the old tree.
    rm -rf "$old/tests/compat"
    mkdir -p "$old/$recorded"
    cp tests/compat/*.go tests/compat/*.py "$old/tests/compat/"
    cp "$recorded/session.txt" "$old/$recorded/"
    build/python.sh
    export KEELSTATE_PYTHON="$PWD/.deps/python/bin/python"
    GOFLAGS=$flags "$go" test -C "$old" -count=1 ./tests/compat -run '^TestCompat(GoAPI|PythonAPI|Protos)$' -compat.record="$commit"
    cp "$old/$recorded"/* "$recorded/"
fi
[ ! -d "$old/flink" ] || build/flink.sh
"$go" test -count=1 -tags compat ./tests/crashtest -run '^TestRecordBaseline' -compat.record="$commit"
