#!/bin/sh
# Links .deps/flink-java to a java of version 17 to 21, and installs Debian's if there is none.
# Flink's own processes run with it, because Flink's command line does not start on Java 25 (FLINK-38503).
set -eu
cd "$(dirname "$0")/.."
link=.deps/flink-java
[ ! -x "$link" ] || exit 0

find_java() {
    for java in /usr/lib/jvm/*/bin/java; do
        if "$java" -version 2>&1 | grep -Eq 'version "(1[7-9]|2[01])[."]'; then
            mkdir -p .deps
            ln -sf "$java" "$link"
            return 0
        fi
    done
    return 1
}

find_java || { build/deps.sh default-jre-headless && find_java; } || {
    echo "tools: Flink needs Java 17 to 21; install one below /usr/lib/jvm, or link $link to its java" >&2
    exit 1
}
