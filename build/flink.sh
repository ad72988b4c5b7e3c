#!/bin/sh
# Puts the lib/ of Flink's distribution into .deps/flink, or into .deps/flink-2.3 if
# FLINK_RELEASE is 2.3. It comes from the Flink project's own Python package, which has
# the jars but no scripts or configuration.
set -eu
cd "$(dirname "$0")/.."
version=2.2.0
sha256=675062484d9b04df228be80cf4179c9f92e9e11107a697ccbb1aa7d3b816772b
home=$PWD/.deps/flink
if [ "${FLINK_RELEASE:-}" = 2.3 ]; then
    version=2.3.0
    sha256=38ece876553286b3a285cf344c2d2038f8a7ca10da5df54d5107250386d64151
    home=$home-2.3
fi
[ ! -f "$home/lib/flink-dist-$version.jar" ] || exit 0

build/deps.sh python3-pip unzip
mkdir -p .deps
work=$(mktemp -d "$home.XXXXXX")
trap 'rm -rf "$work"' EXIT
echo "tools: downloading Flink $version (over 300 MB, once)" >&2
echo "apache-flink-libraries==$version --hash=sha256:$sha256" >"$work/requirements.txt"
/usr/bin/python3 -m pip download --quiet --no-cache-dir --no-deps --only-binary :all: --require-hashes -r "$work/requirements.txt" -d "$work"
unzip -q "$work"/*.whl 'pyflink/lib/*' -d "$work"
rm -rf "$home"
mv "$work/pyflink" "$home"
