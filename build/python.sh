#!/bin/sh
# Makes the virtual environment .deps/python, which the tests, the linters and the packaging use.
# It is quick and silent when the environment is up to date.
set -eu
cd "$(dirname "$0")/.."

version=$(cat .python-version)
home=$PWD/.deps/python
want=$(cat .python-version build/python-requirements.txt)
there() { [ -x "$home/bin/python" ] && [ "$(cat "$home/stamp" 2>/dev/null)" = "$want" ]; }
! there || exit 0

mkdir -p .deps
# Tests of several packages may find that it is missing at the same time.
if command -v flock >/dev/null 2>&1; then
    exec 9>"$home.lock"
    flock 9
    ! there || exit 0
fi

python=""
for candidate in python3 "python$version"; do
    if [ "$("$candidate" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null)" = "$version" ]; then
        python=$candidate
    fi
done
if [ -z "$python" ]; then
    echo "python: neither python3 nor python$version on the PATH is Python $version; install it, then run again" >&2
    exit 1
fi

echo "tools: installing gRPC and the linters for Python $version (once)" >&2
"$python" -m venv --clear "$home"
"$home/bin/python" -m pip install --quiet --only-binary :all: -r build/python-requirements.txt
echo "$want" >"$home/stamp"
