#!/usr/bin/env bash
# Runs `antiphon start --host` against Pebble, the ACME test authority of Let's Encrypt: a failed order, the first
# certificate, the first admin, a restart and a renewal.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Installs Pebble from Debian if it is not on the PATH. Uses the ports 32600 to 32609.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
cd "$(dirname "$0")/../../.."
. .ci/common.sh
{ require pebble pebble && require openssl openssl; } >/dev/null

host=support.example.com
port=32600 acme=32603 management=32604 dns=32605 dns_management=32606
# The node renews after two thirds of this time.
life_s=120

work=$(mktemp -d)
node='' servers=()
cleanup() {
    local code=$? pid
    for pid in $node "${servers[@]}"; do
        { kill -KILL "$pid" && wait "$pid"; } 2>/dev/null || true
    done
    ((code == 0)) || tail -n 40 "$work"/*.log >&2
    rm -rf "$work"
}
trap cleanup EXIT
cd "$work"

# Usage: wait_for WHAT COMMAND...
wait_for() {
    local deadline=$((SECONDS + life_s))
    until "${@:2}" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { echo "timed out waiting for $1" >&2 && exit 1; }
        sleep 0.2
    done
}

# Usage: start EXPECTED_TEXT FLAG...
start() {
    [ -z "$node" ] || { kill -TERM "$node" && wait "$node"; }
    : >node.log
    "$antiphon" start --data data "${@:2}" 2>node.log &
    node=$!
    wait_for "\"$1\"" grep -F "$1" node.log
}

# Usage: request PATH CURL_FLAG...
# Verifies the node's certificate against Pebble's root.
request() {
    curl --silent --show-error --fail --noproxy '*' --cacert root.pem --connect-to "$host:443:127.0.0.1:$port" \
        "${@:2}" "https://$host$1"
}

serial() {
    openssl s_client -connect "127.0.0.1:$port" -servername "$host" </dev/null 2>/dev/null | openssl x509 -noout -serial
}

is_renewed() {
    local current
    current=$(serial) && [ "$current" != "$first_serial" ]
}

set_dns() {
    curl --silent --fail --noproxy '*' --data "{\"ip\": \"$1\"}" "http://127.0.0.1:$dns_management/set-default-ipv4"
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -keyout pebble.key -out pebble.pem \
    -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE 2>/dev/null
cat >pebble.json <<JSON
{"pebble": {"listenAddress": "127.0.0.1:$acme", "managementListenAddress": "127.0.0.1:$management",
  "certificate": "pebble.pem", "privateKey": "pebble.key", "httpPort": 32607, "tlsPort": $port,
  "certificateValidityPeriod": $life_s, "profiles": {"default": {"validityPeriod": $life_s}}}}
JSON
pebble-challtestsrv -dns01 "127.0.0.1:$dns" -management "127.0.0.1:$dns_management" -defaultIPv6 '' \
    -http01 '' -https01 '' -tlsalpn01 '' >dns.log 2>&1 &
servers+=($!)
PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver "127.0.0.1:$dns" >pebble.log 2>&1 &
servers+=($!)
wait_for Pebble curl --fail --noproxy '*' --cacert pebble.pem --output root.pem "https://127.0.0.1:$management/roots/0"

echo "a name that points elsewhere is explained, and the node still starts"
wait_for "the DNS server" set_dns 127.0.0.2
start "/setup#" --host "$host" --port "$port" --set "listen.api=127.0.0.1:$port" \
    --set "tls.acme_directory=https://127.0.0.1:$acme/dir" --set "tls.acme_ca_file=$work/pebble.pem"
grep -qF "check that $host points to this machine" node.log
account=$(cat data/acme-*account.json)

echo "the next start gets a certificate, and prints a link that works once"
set_dns 127.0.0.1
start "https://$host/setup#"
request /setup >/dev/null
first_serial=$(serial)
token=$(sed -n 's|.*/setup#||p' node.log)
create_admin() {
    request /antiphon.auth.v1.UserService/CreateFirstAdmin --header 'content-type: application/json' --data \
        "{\"requestId\": \"$1\", \"setupToken\": \"$2\", \"email\": \"ada@example.com\",
          \"password\": \"violet tram window\", \"setUpRouting\": true}" >/dev/null
}
if create_admin stranger ants_guess 2>/dev/null; then echo "a guessed token was accepted" >&2 && exit 1; fi
create_admin first "$token"
if create_admin second "$token" 2>/dev/null; then echo "the token worked twice" >&2 && exit 1; fi

echo "a restart keeps the account and the certificate"
start "Sign in at https://$host"
[ "$(serial)" = "$first_serial" ]

echo "the running node renews the certificate"
wait_for "the renewal" is_renewed
request /sign-in >/dev/null
[ "$(cat data/acme-*account.json)" = "$account" ]
