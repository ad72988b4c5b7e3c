#!/bin/sh
# Installs a JDK and Maven, unless the PATH has Maven and a JDK 17 or newer.
set -eu
cd "$(dirname "$0")/.."

has_jdk() {
    major=$(javac -version 2>&1 | sed -n 's/^javac \([0-9]*\).*/\1/p')
    [ "${major:-0}" -ge 17 ]
}

has_jdk || build/deps.sh default-jdk-headless
has_jdk || { echo "java: the javac on the PATH is older than 17; put a newer JDK first" >&2; exit 1; }
command -v mvn >/dev/null 2>&1 || build/deps.sh maven
command -v openssl >/dev/null 2>&1 || build/deps.sh openssl # the tests make keys of other kinds
