#!/usr/bin/env bash
# Signs in through the real `oidc-provider`, with RS256 and with ES256. Each sign-in begins at one site, and ends at another.
#
# Usage: run.sh ANTIPHON_BINARY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
antiphon=$1 port=17800
export ANTIPHON_OIDC_ISSUER=http://127.0.0.1:17850 ANTIPHON_OIDC_CLIENT_ID=antiphon
export ANTIPHON_OIDC_SUPERVISOR_GROUPS=leads ANTIPHON_OIDC_AGENT_GROUPS=support
. "$here/../dev-cluster.sh"

cp "$here/package.json" "$here/sso.js" "$work"
npm install --prefix "$work" --ignore-scripts --no-audit --no-fund --silent
node "$work/sso.js" "$url" "http://127.0.0.1:$((port + 10))" "$ANTIPHON_OIDC_ISSUER"
