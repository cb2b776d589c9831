#!/usr/bin/env bash
# Verifies the webhooks of `antiphon dev` with the npm library `standardwebhooks`.
#
# Usage: tests/interop/webhooks/run.sh ANTIPHON_BINARY
set -euo pipefail

binary=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp "$here/package.json" "$here/check.js" "$work"
cd "$work"
npm install --silent --no-audit --no-fund --no-package-lock --ignore-scripts
node check.js "$binary" "${ANTIPHON_TEST_PORT:-24600}"
