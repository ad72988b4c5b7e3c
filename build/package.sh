#!/bin/sh
# Builds the release and packages or installs it (docs/install.md). Run it through
# `make dist` or `make install`, which provide the release RocksDB.
set -eu
cd "$(dirname "$0")/.."
umask 022
go=${GO:-go}

fail() { echo "package: $*" >&2; exit 2; }

version=${VERSION:-$(build/version.sh package)}
version=${version#v}
case $version in
[!0-9]* | *[!0-9A-Za-z.+-]*) fail "VERSION must look like 1.2.0 or 1.2.0-rc1, not '$version'" ;;
esac
prefix=${PREFIX-/usr/local}
# shellcheck disable=SC2088 # the pattern matches a tilde that make has passed on unexpanded
case $prefix in
*[\"\\%\$\|\&]*) fail "PREFIX must not contain any of \"\\%\$|&; choose another directory" ;;
"~/"*) prefix=$HOME/${prefix#??} ;;
/*) ;;
"") fail "PREFIX is empty; name a directory, such as /usr/local" ;;
*) prefix=$PWD/$prefix ;;
esac

arch=$("$go" env GOARCH)
name=keelstate-$version-linux-$arch
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/$name
share=$tree/share
out=$work/dist

build_programs() {
    echo "package: building version $version"
    # The linker finds these archives before the shared libraries.
    mkdir -p "$work/static" "$tree/bin"
    # The compiler's C++ library may be newer than that of the machines that run the node.
    for lib in snappy lz4 zstd z stdc++; do cp "$("${CXX:-g++}" -print-file-name="lib$lib.a")" "$work/static/"; done
    flags="-s -w -X github.com/keelstate/keelstate/internal/buildinfo.release=v$version"
    "$go" build -trimpath -pgo=build/node.pgo -ldflags "$flags -extldflags '-L$work/static -static-libgcc'" \
        -o "$tree/bin/keelstate-node" ./cmd/node
    CGO_ENABLED=0 "$go" build -trimpath -ldflags "$flags" -o "$tree/bin/" ./cmd/keelctl ./cmd/keelstate-jepsen ./examples/flights
}

add_files() {
    mkdir -p "$share/bash-completion/completions" "$share/zsh/site-functions" "$share/fish/vendor_completions.d"
    for program in keelstate-node keelctl keelstate-jepsen; do
        "$tree/bin/$program" completion bash >"$share/bash-completion/completions/$program"
        "$tree/bin/$program" completion zsh >"$share/zsh/site-functions/_$program"
        "$tree/bin/$program" completion fish >"$share/fish/vendor_completions.d/$program.fish"
    done
    build/manpages.sh "$tree/bin" "$share/man/man1" "$version"
    build/licenses.sh "$tree/bin" "$share/doc/keelstate/licenses"
    build/manual.sh "$share/doc/keelstate"
    install -D -m 644 -t "$share/keelstate" deploy/systemd/node.yaml
    install -D -m 644 -t "$share/keelstate/monitoring" deploy/monitoring/alerts.yml deploy/monitoring/dashboard.json
    install -D -m 644 -t "$share/keelstate/flights" examples/flights/testdata/*.csv examples/flights/testdata/PROVENANCE.md
    cp -R deploy/helm "$share/keelstate/"
    install -D -m 644 deploy/systemd/sysusers.conf "$tree/lib/sysusers.d/keelstate.conf"
    mkdir -p "$tree/lib/systemd/system"
    chmod -R u=rwX,go=rX "$tree"
    build/version.sh stamp "$version" "$share/doc/keelstate/CHANGELOG.md" "$share/keelstate/helm/keelstate/Chart.yaml"
}

# make has built the jars with the tree's version. Those of another one are built in a copy of the sources.
add_jars() (
    if [ "$version" != "$(cat internal/buildinfo/VERSION)" ]; then
        echo "package: building the jars again as $version"
        mkdir "$work/java"
        tar --exclude=target -cf "$work/java.tar" api/proto build clients/java flink
        tar -C "$work/java" -xf "$work/java.tar"
        find "$work/java/clients" "$work/java/flink" -name pom.xml -exec build/version.sh stamp "$version" {} +
        cd "$work/java"
        build/flink-jar.sh 1.20 2.1 2.2
    fi
    for flink in 1.20 2.1 2.2; do
        install -D -m 644 -t "$share/keelstate/flink" "flink/backend/target/keelstate-flink-$flink.jar"
    done
    install -D -m 644 -t "$share/keelstate/jepsen" flink/chaos/target/chaos.jar
    install -m 644 -t "$out" "clients/java/target/keelstate-client-$version.jar"
    install -m 644 clients/java/pom.xml "$out/keelstate-client-$version.pom"
)

# pip builds in place, and would pack what an earlier build has left there.
write_wheel() {
    build/python.sh
    mkdir -p "$work/python/src"
    cp LICENSE clients/python/README.md clients/python/pyproject.toml "$work/python/"
    cp -R clients/python/src/keelstate "$work/python/src/"
    build/version.sh stamp "$version" "$work/python/pyproject.toml"
    .deps/python/bin/python -m pip wheel --quiet --no-index --no-deps --no-build-isolation \
        --wheel-dir "$out" "$work/python"
}

# add_unit PREFIX
add_unit() {
    sed "s|/usr/bin/|$1/bin/|" deploy/systemd/keelstate.service >"$tree/lib/systemd/system/keelstate.service"
}

write_tar() {
    add_unit /usr/local
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -czf "$out/$name.tar.gz" "$name"
}

write_deb() (
    add_unit /usr
    mv "$share/zsh/site-functions" "$share/zsh/vendor-completions"
    cp -R deploy/deb "$work/debian"
    nfpm=$PWD/.deps/bin/nfpm
    cd "$work"
    mv "$name" usr
    : >debian/control # dpkg-shlibdeps requires the file
    libraries=$(dpkg-shlibdeps -O usr/bin/keelstate-node)
    # In Debian's order 1.0~rc1 comes before 1.0.
    ARCH=$arch VERSION=$(echo "$version" | tr - '~') LIBRARIES=${libraries#*=} \
        "$nfpm" package --config debian/nfpm.yaml --packager deb --target "$out" >/dev/null
)

case ${1:-} in
install)
    target=${DESTDIR:-}$prefix
    { mkdir -p "$target" && [ -w "$target" ]; } || fail "cannot write to $target; run as root or set PREFIX"
    build_programs
    add_files
    add_unit "$prefix"
    # tar replaces a running program, and leaves existing directories and links to them alone.
    (cd "$tree" && find . -type f | tar -cf "$work/files.tar" -T -)
    tar -C "$target" --no-same-owner -xf "$work/files.tar"
    echo "package: installed in $target"
    ;;
dist)
    build/version.sh check
    mkdir "$out"
    write_wheel
    build_programs
    add_files
    add_jars
    write_tar
    write_deb
    (cd "$out" && sha256sum -- keelstate* >SHA256SUMS)
    mkdir -p dist
    rm -f dist/keelstate-*.tar.gz dist/keelstate_*.deb dist/keelstate-*.whl dist/keelstate-client-*
    mv "$out"/* dist/
    ls dist/*
    ;;
*) fail "run make dist or make install" ;;
esac
