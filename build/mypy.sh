#!/bin/sh
# Runs Debian's mypy with the pinned type stubs of gRPC and protobuf, which it installs
# into .deps once. Usage: mypy.sh FILE...
set -eu
cd "$(dirname "$0")/.."

# The stubs of protobuf are those of the oldest version that the client supports.
grpc_sha256=78d1bfc33b58a56697ef99e666e34be4c6887631341c75fdd28d58587aef5d9f
protobuf_sha256=5f4c0ba5840d66a9f32bcfd153a5d41c503f409223eae4fda876cdd6b50a638a
requirements="types-grpcio==1.0.0.20250703 --hash=sha256:$grpc_sha256
types-protobuf==4.21.0.7 --hash=sha256:$protobuf_sha256"
stubs=$PWD/.deps/python-stubs

if [ "$(cat "$stubs/requirements.txt" 2>/dev/null)" != "$requirements" ]; then
    echo "tools: installing the type stubs of gRPC and protobuf" >&2
    mkdir -p .deps
    work=$(mktemp -d "$stubs.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    echo "$requirements" >"$work/requirements.txt"
    /usr/bin/python3 -m pip install --quiet --root-user-action=ignore --no-deps --only-binary :all: --require-hashes \
        -r "$work/requirements.txt" --target "$work"
    rm -rf "$stubs"
    mv "$work" "$stubs"
fi
PYTHONPATH=$stubs /usr/bin/python3 -m mypy --strict --config-file clients/python/pyproject.toml "$@"
