#!/bin/sh
# Puts the jars of an Apache Kafka broker into .deps/kafka, for the demo and the tests.
set -eu
cd "$(dirname "$0")/.."
home=$PWD/.deps/kafka
build/java.sh
if cmp -s build/kafka/pom.xml "$home/pom.xml"; then
    exit 0
fi
mkdir -p .deps
work=$(mktemp -d "$home.XXXXXX")
trap 'rm -rf "$work"' EXIT
echo "tools: downloading Apache Kafka (once)" >&2
cp build/kafka/pom.xml "$work/"
mvn --batch-mode --quiet -f "$work/pom.xml" -DoutputDirectory="$work" -DincludeScope=runtime \
    org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
rm -rf "$home"
mv "$work" "$home"
