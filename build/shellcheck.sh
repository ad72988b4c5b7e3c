#!/bin/sh
# Runs ShellCheck on the shell scripts below the current directory that git tracks or would
# add, except those of commit 2684d80. Run it from the root of the repository.
set -eu

is_script() {
    case $1 in
    .ci/run | build/deps.sh | build/proto.sh | build/rocksdb-release.sh | build/tools.sh) return 1 ;;
    scripts/bench.sh | scripts/demo.sh | scripts/down.sh | scripts/lib.sh) return 1 ;;
    scripts/status.sh | scripts/up.sh) return 1 ;;
    *.sh | *.bash) [ -f "$1" ] ;;
    *) [ -f "$1" ] && head -n 1 "$1" | grep -qE '^#!.*[/ ](ba|da)?sh( |$)' ;;
    esac
}

files=$(git ls-files -co --exclude-standard '*.sh' '*.bash' && { git grep --untracked -Il '^#!' || true; })
set --
while IFS= read -r file; do
    if is_script "$file"; then set -- "$@" "$file"; fi
done <<LIST
$(echo "$files" | sort -u)
LIST
shellcheck --external-sources --source-path=SCRIPTDIR --format=gcc "$@"
echo "shellcheck: $# scripts, no problems"
