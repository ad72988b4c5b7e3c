#!/bin/sh
# Puts the lib/ of Flink's distribution into .deps/flink, or into .deps/flink-RELEASE if
# FLINK_RELEASE is not 2.2. It comes from the Flink project's own Python package.
# Maven compiles against 1.20.0 and 2.1.0, so the tests see an early and a late patch of those.
set -eu
cd "$(dirname "$0")/.."
release=${FLINK_RELEASE:-2.2}
case $release in
1.20) version=1.20.5 sha256=e6aee62ea1a1fe7b32e28894ad079f3f1a50a372a4caac3df52405267f4228c8 ;;
2.1) version=2.1.3 sha256=b48d3944755b9303f99d205ea1a9bcb798fc563a872c782393fb466f16d4f91c ;;
2.2) version=2.2.0 sha256=675062484d9b04df228be80cf4179c9f92e9e11107a697ccbb1aa7d3b816772b ;;
2.3) version=2.3.0 sha256=38ece876553286b3a285cf344c2d2038f8a7ca10da5df54d5107250386d64151 ;;
*) echo "tools: FLINK_RELEASE must be 1.20, 2.1, 2.2 or 2.3, not $release" >&2; exit 2 ;;
esac
home=$PWD/.deps/flink
[ "$release" = 2.2 ] || home=$home-$release
build/flink-java.sh
[ ! -f "$home/lib/flink-dist-$version.jar" ] || exit 0

build/deps.sh unzip
build/python.sh
mkdir -p .deps
work=$(mktemp -d "$home.XXXXXX")
trap 'rm -rf "$work"' EXIT
echo "tools: downloading Flink $version (over 200 MB, once)" >&2
echo "apache-flink-libraries==$version --hash=sha256:$sha256" >"$work/requirements.txt"
download() {
    .deps/python/bin/python -m pip download --quiet --no-cache-dir --no-deps --require-hashes \
        -r "$work/requirements.txt" -d "$work" "$@"
}
case $release in
1.20 | 2.1) # these have no wheel
    download --no-build-isolation
    mkdir "$work/pyflink"
    tar -xzf "$work"/*.tar.gz -C "$work/pyflink" --no-same-owner --strip-components 2 --wildcards '*/deps/lib/*'
    ;;
*)
    download --only-binary :all:
    unzip -q "$work"/*.whl 'pyflink/lib/*' -d "$work"
    ;;
esac
rm -rf "$home"
mv "$work/pyflink" "$home"
