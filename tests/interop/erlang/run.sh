#!/usr/bin/env bash
# Compares the staffing calculator's Erlang C with pyworkforce.
#
# Usage: run.sh ANTIPHON_BINARY
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet --disable-pip-version-check pyworkforce==0.5.1
"$work/venv/bin/python" "$(dirname "$0")/check.py" "$antiphon"
