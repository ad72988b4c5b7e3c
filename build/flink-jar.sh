#!/bin/sh
# Builds the backend's jar for each release of Flink that is named, and the flights job, which runs on all.
# The job of the chaos harness comes with 2.2.
set -eu
cd "$(dirname "$0")/.."
for release; do
    echo "building flink/backend/target/keelstate-flink-$release.jar"
    projects=backend,flights
    [ "$release" != 2.2 ] || projects=$projects,chaos
    FLINK_RELEASE=$release mvn --batch-mode --quiet -f flink/pom.xml --projects "$projects" --also-make \
        -DskipTests package
done
