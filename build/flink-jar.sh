#!/bin/sh
# Builds the backend's jar for each release of Flink that is named, and the flights job, which runs on all.
set -eu
cd "$(dirname "$0")/.."
for release; do
    echo "building flink/backend/target/keelstate-flink-$release.jar"
    FLINK_RELEASE=$release mvn --batch-mode --quiet -f flink/pom.xml --projects backend,flights --also-make \
        -DskipTests package
done
