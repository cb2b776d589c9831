#!/usr/bin/env bash
# Runs the code blocks of the operator's guide on machines in network namespaces, with WAN delays between them.
#
# Usage: run.sh ANTIPHON_BINARY [TEST_NAME...]
#
# Needs root. Installs the tools that are not on the PATH from Debian, npm, PyPI and conda-forge.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY [TEST_NAME...]}")
shift
(($# > 0)) || set -- test_one_server_to_three_sites test_own_certificates_and_load_balancers
cd "$(dirname "$0")/../../.."
. .ci/common.sh
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
export PATH=$PATH:/usr/sbin PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1

{
    require ip iproute2 && require sudo sudo && require dnsmasq dnsmasq-base && require pebble pebble &&
        require postfix postfix && require dovecot dovecot-imapd dovecot-lmtpd && require certutil libnss3-tools &&
        require haproxy haproxy && require prometheus prometheus && require chromium chromium
} >/dev/null
[ -d tests/console/node_modules ] || install_browser_tools
if ! command -v weed >/dev/null; then
    micromamba create --yes --quiet --prefix "$tools/seaweedfs" --channel conda-forge seaweedfs
    PATH=$PATH:$tools/seaweedfs/bin
fi
python3 -m pip install --quiet --root-user-action ignore --target "$tools/python" httpx==0.28.1

# The services' users must be able to reach their directories.
chmod 711 "$tools"
mkdir "$tools/work"
export BINARY=$antiphon WORK=$tools/work PYTHONPATH=$tools/python:sdk/python/src
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
for name in "$@"; do
    unshare --net --mount --pid --fork --kill-child --mount-proc sh -ec \
        'mount -t tmpfs -o mode=755 tmpfs "$WORK" && python3 -W ignore::ResourceWarning tests/interop/walkthrough/check.py --verbose "Guides.$0"' "$name"
done
