#!/bin/sh
# Generates the Python client's messages from api/proto. Usage: proto-python.sh [--check]
# With --check it writes nothing and fails if they are out of date.
set -eu

cd "$(dirname "$0")/.."
src=clients/python/src
out=$src
if [ "${1:-}" = --check ]; then
    out=$(mktemp -d)
    trap 'rm -rf "$out"' EXIT
fi
for name in common cluster jobs state nonkeyed; do
    protoc -I api/proto --python_out="$out" --pyi_out="$out" "keelstate/v1/$name.proto"
done
diff -rq -x '__*' "$out/keelstate/v1" "$src/keelstate/v1" || { echo "proto: run make proto" >&2; exit 1; }
