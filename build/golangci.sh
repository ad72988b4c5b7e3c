#!/bin/sh
# Installs the pinned golangci-lint into .deps/bin. Does nothing if it is there.
set -eu
cd "$(dirname "$0")/.."

version=2.16.0

bin=$PWD/.deps/bin
stamp=$bin/golangci-lint.version
if [ -x "$bin/golangci-lint" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$version" ]; then
    exit 0
fi
mkdir -p "$bin"
work=$(mktemp -d "$PWD/.deps/golangci.XXXXXX")
trap 'rm -rf "$work"' EXIT

# conda-forge's binary installs in seconds. A build from source takes minutes.
echo "tools: installing golangci-lint $version" >&2
if ! { command -v micromamba >/dev/null 2>&1 &&
    micromamba create -q -y -p "$work/env" --override-channels -c conda-forge "golangci-lint==$version" >&2 &&
    cp "$work/env/bin/golangci-lint" "$work/"; }; then
    echo "tools: building golangci-lint from source (once; a few minutes)" >&2
    GOBIN=$work GOFLAGS=-mod=mod CGO_ENABLED=0 "${GO:-go}" install -gcflags='all=-l -dwarf=false' -ldflags='-s -w' \
        "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"
fi
mv -f "$work/golangci-lint" "$bin/"
echo "$version" >"$stamp"
