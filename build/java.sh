#!/bin/sh
# Requires JDK 25 and Maven 3.10, or newer ones. Debian has neither, so they are not installed from here.
set -eu
cd "$(dirname "$0")/.."

fail() { echo "java: $*" >&2; exit 1; }

major=$(javac -version 2>&1 | sed -n 's/^javac \([0-9]*\).*/\1/p')
[ "${major:-0}" -ge 25 ] || fail "the PATH has no javac of JDK 25 or newer; install one, and put it first"
# The poms check Maven's version, and that of the JDK in JAVA_HOME, which Maven prefers.
command -v mvn >/dev/null 2>&1 || fail "the PATH has no mvn; install Maven 3.10 or newer"
command -v openssl >/dev/null 2>&1 || build/deps.sh openssl # the tests make keys of other kinds
