#!/bin/sh
# Collects the licences of everything linked or embedded in the programs in BIN.
# Usage, from the repository's root: licenses.sh BIN OUT
set -eu
bin=$1 out=$2 go=${GO:-go}

# collect DIR NAME also takes the notices of code that a module has vendored.
collect() {
    (cd "$1" && find . -type f ! -name '*.go' ! -path '*/testdata/*' -regextype posix-extended \
        -iregex '.*/(licen[cs]e|copying|notice|patents)[^/]*') |
        while read -r file; do install -D -m 644 "$1/$file" "$out/$2/$file"; done
    [ -d "$out/$2" ] || { echo "licenses: $2 has no licence file in $1" >&2; exit 1; }
}

mkdir -p "$out"
"$go" version -m "$bin" | awk '$1 == "dep" {print $2, $3}' | sort -u >"$out/modules.txt"
# shellcheck disable=SC2046 # a list of module paths
modules=$("$go" list -m -f '{{.Path}} {{.Dir}}' $(cut -d' ' -f1 "$out/modules.txt"))
echo "$modules" | while read -r module dir; do collect "$dir" "$module"; done
collect internal/console/assets/uplot uplot
cp -R build/licenses/. "$out/"
cp /usr/share/common-licenses/Apache-2.0 "$out/rocksdb/LICENSE.Apache"
for library in rocksdb:librocksdb-dev snappy:libsnappy-dev lz4:liblz4-dev zstd:libzstd-dev zlib:zlib1g-dev; do
    install -D -m 644 -t "$out/${library%:*}" "/usr/share/doc/${library#*:}/copyright"
done
