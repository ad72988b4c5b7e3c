#!/bin/sh
# Puts a tool into .deps/bin, once. Usage: packagetools.sh nfpm|helm|docker-compose
set -eu
cd "$(dirname "$0")/.."

tool=${1:-}
conda=""
case $tool in
nfpm) module=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1 ;;
helm) module=helm.sh/helm/v4/cmd/helm@v4.2.4 conda=kubernetes-helm==4.2.0 ;;
docker-compose) module=github.com/docker/compose/v2/cmd@v2.40.1 conda=docker-compose==2.40.1 ;;
*) echo "usage: $0 nfpm|helm|docker-compose" >&2 && exit 2 ;;
esac

bin=$PWD/.deps/bin
stamp=$bin/$tool.version
if [ -x "$bin/$tool" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$module $conda" ]; then exit 0; fi
mkdir -p "$bin"
rm -f "$bin/$tool"
work=$(mktemp -d "$bin/$tool.XXXXXX")
trap 'rm -rf "$work"' EXIT

if [ "$tool" = helm ] && command -v helm >/dev/null 2>&1; then
    ln -s "$(command -v helm)" "$work/helm"
elif [ -n "$conda" ] && command -v micromamba >/dev/null 2>&1 &&
    micromamba create -q -y -p "$work/env" --override-channels -c conda-forge "$conda" >&2; then
    cp "$work/env/bin/$tool" "$work/"
else
    echo "tools: building $module (once; a few minutes)" >&2
    GOBIN=$work GOFLAGS=-mod=mod CGO_ENABLED=0 "${GO:-go}" install -ldflags='-s -w' "$module"
    # Go names a program after its folder.
    [ ! -f "$work/cmd" ] || mv "$work/cmd" "$work/$tool"
fi
mv -f "$work/$tool" "$bin/"
echo "$module $conda" >"$stamp"
