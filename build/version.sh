#!/bin/sh
# Keeps one version in the tree: that of internal/buildinfo/VERSION (CONTRIBUTING.md).
#
#   version.sh set VERSION            writes it to that file and to those that repeat it
#   version.sh check                  fails if one of them disagrees
#   version.sh package                prints the version that a package of this tree gets
#   version.sh stamp VERSION FILE...  writes it to copies of such files, named by absolute paths
set -eu
cd "$(dirname "$0")/.."
origin=internal/buildinfo/VERSION
version=$(cat $origin)

fail() { echo "version: $*" >&2; exit 2; }
matches() { echo "$version" | grep -Eqx "$1"; }

# The example jobs have no parent, and stand for a user's projects with versions of their own.
copies() {
    echo CHANGELOG.md deploy/helm/keelstate/Chart.yaml clients/python/pyproject.toml clients/java/pom.xml
    grep -l keelstate-flink-parent flink/pom.xml flink/*/pom.xml
}

# spelled PATTERN prints the version for a tool that accepts only that pattern, with an optional label after a plus.
# What does not fit goes into the label, so 1.2.0-acme-3 may become 1.2.0+acme.3.
spelled() {
    if matches "$1(\+[0-9A-Za-z]+([.-][0-9A-Za-z]+)*)?"; then
        echo "$version"
    else
        echo "$version" | sed -E 's/[.+-]+/./g; s/^([0-9]+(\.[0-9]+){0,2})\.?/\1+/; s/[.+]$//'
    fi
}

stamped_changelog() {
    newest=$(sed -n '/^## [0-9]/{s/^## \([^ ]*\).*/\1/p;q}' "$1")
    if [ "$newest" = "$version" ]; then
        cat "$1"
    elif grep -qx '## Unreleased' "$1"; then
        sed "s/^## Unreleased\$/## $version/" "$1"
    else
        sed "0,/^## /s//## $version\n\nNo changes are recorded since $newest.\n\n&/" "$1"
    fi
}

# stamped FILE prints the file with the version in it.
stamped() {
    case ${1##*/} in
    CHANGELOG.md) stamped_changelog "$1" ;;
    Chart.yaml)
        semantic=$(spelled '[0-9]+(\.[0-9]+){0,2}(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?')
        sed "/^appVersion:/d; s/^version:.*/version: \"$semantic\"\nappVersion: \"$version\"/" "$1"
        ;;
    pyproject.toml)
        pep440=$(spelled '[0-9]+(\.[0-9]+)*([.-]?(a|alpha|b|beta|rc|dev|post)([.-]?[0-9]+)?)?')
        sed "s/^version *=.*/version = \"$pep440\"/" "$1"
        ;;
    pom.xml) sed "0,/<version>[^<]*/s//<version>$version/" "$1" ;; # the first is its own or its parent's
    *) fail "$1 has no version to write" ;;
    esac
}

stamp() {
    for file; do
        text=$(stamped "$file")
        printf '%s\n' "$text" >"$file"
    done
}

check() {
    wrong=
    for file in $(copies); do
        [ "$(stamped "$file")" = "$(cat "$file")" ] || wrong="$wrong $file"
    done
    [ -z "$wrong" ] || fail "$origin has $version, unlike$wrong; run build/version.sh set $version"
}

# A tree is the release unless its changelog, a changed file or the release's tag shows that it is a later one.
# It then has the form of internal/buildinfo, which dpkg and pip sort after the release, by date.
package_version() {
    later='' label=devel
    if grep -qx '## Unreleased' CHANGELOG.md; then later=yes; fi
    if [ -e .git ] && head=$(git rev-parse -q --verify HEAD 2>/dev/null); then
        label=$(TZ=UTC git log -1 --no-show-signature --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=git%cd.%h)
        if tagged=$(git rev-parse -q --verify "refs/tags/v$version^{commit}") && [ "$tagged" != "$head" ]; then
            later=yes
        fi
        [ -z "$(git --no-optional-locks status --porcelain --untracked-files=no)" ] || later=yes label=$label.dirty
    fi
    echo "$version${later:++$label}"
}

case ${1:-} in
set)
    version=${2:-}
    matches '[0-9]+\.[0-9]+\.[0-9]+(-rc[0-9]+)?' || fail "a release must look like 1.2.0 or 1.2.0-rc1, not '$version'"
    echo "$version" >$origin
    for copy in $(copies); do stamp "$copy"; done
    ;;
check) check ;;
package) package_version ;;
stamp)
    version=${2:?name a version}
    shift 2
    stamp "$@"
    ;;
*) fail "usage: build/version.sh set VERSION | check | package | stamp VERSION FILE..." ;;
esac
