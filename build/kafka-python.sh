#!/bin/sh
# Installs what the Python client's extra kafka needs into .deps/kafka-python, for the demo and the tests.
set -eu
cd "$(dirname "$0")/.."
home=$PWD/.deps/kafka-python
# The wheels fit one version of Python.
requirements="# $(cat .python-version)
confluent-kafka==2.16.2
greenlet==3.5.6"
if [ "$(cat "$home/requirements.txt" 2>/dev/null)" = "$requirements" ]; then
    exit 0
fi
build/python.sh
work=$(mktemp -d "$home.XXXXXX")
trap 'rm -rf "$work"' EXIT
echo "tools: installing confluent-kafka and greenlet (once)" >&2
echo "$requirements" >"$work/requirements.txt"
.deps/python/bin/python -m pip install --quiet --no-deps --only-binary :all: \
    -r "$work/requirements.txt" --target "$work"
rm -rf "$home"
mv "$work" "$home"
