#!/usr/bin/env bash
# Checks the API port against Mozilla's intermediate TLS configuration with sslyze.
#
# Usage: run.sh ANTIPHON_BINARY
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
work=$(mktemp -d)
node=
cleanup() {
    [ -z "$node" ] || { kill -KILL "$node" && wait "$node"; } 2>/dev/null || true
    rm -rf "$work"
}
trap cleanup EXIT
cd "$work"

python3 -m venv venv
venv/bin/pip install --quiet sslyze==6.3.1

port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
"$antiphon" init --site fra --data data --api "127.0.0.1:$port" --peer 127.0.0.1:0 \
    --api-tls cluster --set listen.admin= >node.log 2>&1 || { cat node.log >&2; exit 1; }
"$antiphon" serve >node.log 2>&1 &
node=$!

deadline=$((SECONDS + 30))
until curl --silent --max-time 5 --output /dev/null --cacert data/ca.pem "https://localhost:$port/"; do
    if ((SECONDS >= deadline)); then
        echo "the node does not serve TLS" >&2
        cat node.log >&2
        exit 1
    fi
    sleep 0.1
done

venv/bin/sslyze --mozilla_config=intermediate --certinfo_ca_file data/ca.pem "localhost:$port{127.0.0.1}"
