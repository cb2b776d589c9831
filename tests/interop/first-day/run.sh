#!/usr/bin/env bash
# Tests a support lead's first day in a browser: from an empty directory to an answered mail and an answered chat.
#
# Usage: tests/interop/first-day/run.sh ANTIPHON_BINARY
#
# Needs root, Python 3, OpenSSL 3, the Debian packages postfix, dovecot-imapd, dovecot-lmtpd and chromium,
# and `npm ci` in tests/console.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
port=${ANTIPHON_TEST_PORT:-25700}
work=$(mktemp -d)
node=

export MAIL_DIRECTORY=$work/mail MAIL_PORT=$((port + 90)) START_LOG=$work/start.log

source "$here/../email/servers.sh"

finish() {
    (($? == 0)) || tail -n 30 "$START_LOG" "$MAIL_DIRECTORY"/*.log >&2 || true
    stop_mail_servers "$MAIL_DIRECTORY"
    [ -z "$node" ] || { kill "$node" && wait "$node"; } || true
    rm -rf "$work"
}
trap finish EXIT

# The servers' unprivileged users must be able to reach their directory.
chmod 711 "$work"
start_mail_servers "$MAIL_DIRECTORY" "$MAIL_PORT"

mkdir "$work/empty"
(cd "$work/empty" && exec "$antiphon" start --port "$port") >"$START_LOG" 2>&1 &
node=$!

npm run --prefix "$here/../../console" --silent test -- --config interop/playwright.config.js first-day.story
echo "first-day: ok"
