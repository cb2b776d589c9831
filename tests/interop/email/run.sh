#!/usr/bin/env bash
# Tests the email channel of `antiphon dev` against Postfix and Dovecot.
#
# Usage: tests/interop/email/run.sh ANTIPHON_BINARY
#
# Needs root, Python 3, OpenSSL 3 and the Debian packages postfix, dovecot-imapd and dovecot-lmtpd.
# If ANTIPHON_TEST_DATA is set, every file in its `mail` directory is also sent as a mail.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
port=${ANTIPHON_TEST_PORT:-24800}
mail_port=$((port + 90))

source "$here/servers.sh"
source "$here/../dev-cluster.sh"
trap 'stop_mail_servers "$work/mail"; kill "$node"; wait "$node" || true; rm -rf "$work"' EXIT

# The servers' unprivileged users must be able to reach their directory.
chmod 711 "$work"
if ! start_mail_servers "$work/mail" "$mail_port" ||
    ! python3 "$here/check.py" "$url" "$work/mail" "$mail_port"; then
    tail -n 30 "$work/dev.log" "$work"/mail/*.log >&2
    exit 1
fi
echo "email: ok"
