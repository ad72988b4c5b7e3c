#!/bin/sh
# Copies the manual to a directory, with everything that it links to, so that its links work in a package.
set -eu
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."

# files PATH lists a file, or the sources in a folder.
files() {
    find "$1" -type d \( -name '.*' -o -name target -o -name __pycache__ -o -name testdata \) -prune -o -type f -print
}

# links PAGE lists the paths that a page links to. Code can look like a link, so it leaves out those that do not exist.
links() {
    grep -oE '\]\([^)#:]+' "$1" | cut -c3- |
        (cd "$(dirname "$1")" && xargs -r -d '\n' realpath -qe --relative-to="$OLDPWD" --) || true
}

new=$(files docs; printf '%s\n' README.md CHANGELOG.md LICENSE)
mkdir -p "$out"
copied=""
while [ -n "$new" ]; do
    echo "$new" | xargs -d '\n' cp --parents -t "$out"
    copied=$(printf '%s\n' "$new" "$copied")
    new=$(echo "$new" | grep '\.md$' | while read -r page; do links "$page"; done | sort -u |
        while read -r path; do files "$path"; done | sort -u | grep -vxF "$copied") || true
done
