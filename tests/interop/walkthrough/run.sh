#!/usr/bin/env bash
# Runs the code blocks of the operator's guide, with HAProxy, Prometheus, SeaweedFS and a test CA.
#
# Usage: run.sh ANTIPHON_BINARY [TEST_NAME]
#
# Installs the tools that are not on the PATH from Debian and conda-forge. Uses the addresses
# 127.40.x.y and the ports 32500 to 32599.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY [TEST_NAME]}")
cd "$(dirname "$0")/../../.."
. .ci/common.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export PATH=$PATH:/usr/sbin PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1

{ require haproxy haproxy && require prometheus prometheus; } >/dev/null
if ! command -v weed >/dev/null; then
    micromamba create --yes --quiet --prefix "$work/seaweedfs" --channel conda-forge seaweedfs
    PATH=$PATH:$work/seaweedfs/bin
fi
python3 -m pip install --quiet --root-user-action ignore --target "$work/python" httpx==0.28.1

BINARY=$antiphon WORK=$work PYTHONPATH=$work/python:sdk/python/src \
    python3 tests/interop/walkthrough/check.py --verbose "${@:2}"
