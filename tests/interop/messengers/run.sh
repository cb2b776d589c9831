#!/usr/bin/env bash
# Exchanges messages with `antiphon dev` through every messenger adapter. The peers are `wechatpy`,
# Twilio's `RequestValidator`, `telegram-test-api`, `standardwebhooks` and fake provider APIs.
#
# Usage: run.sh ANTIPHON_BINARY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
antiphon=$1 port=17680
. "$here/../dev-cluster.sh"

python3 -m pip install --quiet --disable-pip-version-check --root-user-action ignore --no-warn-conflicts \
    --target "$work/python" wechatpy==1.8.18 cryptography==51.0.1 twilio==9.14.1
export PYTHONPATH="$work/python"
cp "$here"/{package.json,check.js,peer.py} "$here/../../../crates/apps/console/ui/lib/api/connect.js" "$work"
npm install --prefix "$work" --ignore-scripts --no-audit --no-fund --silent

export ANTIPHON_ADDR="127.0.0.1:$port" ANTIPHON_TOKEN=dev
"$antiphon" status --wait healthy --timeout 60s >/dev/null
sample_agents=$("$antiphon" routing show 2>/dev/null | grep -c '^\[agent\.')
"$antiphon" routing apply --yes --remove-agents "$sample_agents" "$here/routing.toml" >/dev/null
node "$work/check.js" "$url" "$((port + 19))"
