#!/usr/bin/env bash
# Generates the cluster's keys in secrets/bootstrap.toml, and prints the recovery key. Also generates
# secrets/turn, which only the profile `voice` uses.
#
# Usage: init.sh [ANTIPHON_BINARY]
#
# Without an argument, runs the binary in the image.
set -euo pipefail

secrets=$(dirname "$0")/secrets
[ $# -gt 0 ] || set -- docker run --rm "${ANTIPHON_IMAGE:-antiphon:0.4.0}"

if [ -e "$secrets/bootstrap.toml" ]; then
    echo "error: $secrets/bootstrap.toml already exists" >&2
    echo "to start over, run 'docker compose down --volumes' and delete the file" >&2
    exit 1
fi
bootstrap=$("$@" cluster bootstrap-secret --site fra --site sha --site iad --format file)

# Compose mounts the file with its owner and mode, and the containers run as another user. The file
# is therefore readable by all, and the directory keeps other users of this machine out.
install -d -m 700 "$secrets"
(umask 022 && printf '%s\n' "$bootstrap" >"$secrets/bootstrap.toml")
(umask 022 && od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$secrets/turn")
