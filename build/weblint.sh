#!/bin/sh
# Checks the web console's scripts with tsc and ESLint, and that the vendored chart
# library is the version in package-lock.json. Building the node does not need this.
set -eu
cd "$(dirname "$0")/.."
major=$(node --version 2>/dev/null | sed -n 's/^v\([0-9]*\).*/\1/p')
if [ "${major:-0}" -lt 26 ] || ! command -v npm >/dev/null 2>&1; then
    echo "weblint: the PATH has no Node.js 26 or newer with npm; install it, and put it first" >&2
    exit 1
fi
cd internal/console

if ! cmp -s package-lock.json node_modules/.installed; then
    npm ci --ignore-scripts --no-audit --no-fund
    cp package-lock.json node_modules/.installed
fi
for file in LICENSE dist/uPlot.iife.min.js dist/uPlot.min.css; do
    cmp "node_modules/uplot/$file" "assets/uplot/${file#dist/}" || {
        echo "weblint: in internal/console, copy node_modules/uplot/$file to assets/uplot" >&2
        exit 1
    }
done
npm run --silent check
