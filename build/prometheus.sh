#!/bin/sh
# Puts prometheus and promtool into .deps/bin: those on the PATH, or else Debian's.
# The package is only unpacked, because installing it would start a service.
set -eu
cd "$(dirname "$0")/.."
bin=$PWD/.deps/bin
if [ -x "$bin/prometheus" ] && [ -x "$bin/promtool" ]; then exit 0; fi
mkdir -p "$bin"
if command -v prometheus >/dev/null 2>&1 && command -v promtool >/dev/null 2>&1; then
    ln -sf "$(command -v prometheus)" "$(command -v promtool)" "$bin"
    exit 0
fi

work=$(mktemp -d "$bin/unpack.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
echo "tools: unpacking Debian's prometheus package (once)" >&2
download() { apt-get -qq download prometheus; }
download || { apt-get -qq update && download; } || {
    echo "tools: run apt-get update as root, or put prometheus and promtool on the PATH" >&2
    exit 1
}
dpkg-deb -x prometheus_*.deb .
mv usr/bin/prometheus usr/bin/promtool "$bin"
