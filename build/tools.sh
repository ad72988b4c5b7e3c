#!/bin/sh
# Builds the programs that tests run beside the product and never link, at pinned
# versions, into .deps/bin, and is quick and silent when they are there.
set -eu
cd "$(dirname "$0")/.."

# A service that speaks S3 over a directory: objectstore/s3 is tested against it.
module=github.com/versity/versitygw/cmd/versitygw
version=v1.12.0

bin=$PWD/.deps/bin
stamp=$bin/versitygw.version
there() { [ -x "$bin/versitygw" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$version" ]; }
! there || exit 0

mkdir -p "$bin"
# Tests of several packages may find that it is missing at the same time.
if command -v flock >/dev/null 2>&1; then
    exec 9>"$bin/.lock"
    flock 9
    ! there || exit 0
fi
echo "tools: building versitygw $version (once; about two minutes)" >&2
# As in the Makefile, so that the tests reuse the compiled standard library.
set -- -gcflags=all=-dwarf=false
# These are large, and serve other back ends than a directory. They compile sooner without optimization.
for library in aws/aws-sdk-go-v2/service apache goccy Azure; do
    set -- "$@" "-gcflags=github.com/$library/...=-N -l -dwarf=false"
done
GOBIN=$bin GOFLAGS=-mod=mod "${GO:-go}" install "$@" -ldflags='-s -w' "$module@$version"
echo "$version" >"$stamp"
