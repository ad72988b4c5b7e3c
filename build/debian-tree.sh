#!/bin/sh
# Makes a Debian 12 system with debootstrap in .deps/debian/NAME, once, and prints its path.
# It uses the repository that this machine has for Debian 12. Usage: debian-tree.sh base|golang|vm
set -eu
cd "$(dirname "$0")/.."

fail() { echo "debian-tree: $*" >&2; exit 1; }

suite=bookworm
case ${1:-} in
base) packages=apt ;;
# Only packages that the official Go image has too, so that the Dockerfile must install the rest.
golang) packages=ca-certificates,g++,git,make ;;
vm) packages=linux-image-cloud-amd64,zstd,systemd-sysv,dbus,curl ;;
*) echo "usage: $0 base|golang|vm" >&2 && exit 2 ;;
esac

mkdir -p .deps/debian
tree=$(realpath .deps/debian)/$1
if [ "$(cat "$tree.stamp" 2>/dev/null)" != "$suite $packages" ] || [ ! -d "$tree" ]; then
    [ "$(id -u)" -eq 0 ] || fail "debootstrap needs root"
    build/deps.sh debootstrap
    mirror=$(apt-cache madison base-files | awk -v want="$suite/main" '$6 == want {print $5; exit}')
    [ -n "$mirror" ] || fail "no configured repository offers $suite/main; run apt-get update on Debian 12"
    echo "debian-tree: making $tree (once; a few minutes)" >&2
    rm -rf --one-file-system "$tree" "$tree.stamp"
    # With a namespace of its own, an interrupted debootstrap leaves nothing mounted.
    unshare --mount debootstrap --variant=minbase --include="$packages" "$suite" "$tree" "$mirror" >"$tree.log" 2>&1 ||
        fail "debootstrap failed: $(tail -n 5 "$tree.log")"
    find "$tree/var/cache/apt" "$tree/var/lib/apt/lists" -type f -delete
    echo "$suite $packages" >"$tree.stamp"
fi
echo "$tree"
