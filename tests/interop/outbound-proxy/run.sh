#!/usr/bin/env bash
# Sends webhooks and the CLI's calls through Squid, in a network namespace of its own.
#
# Needs root, Squid, openssl and Python.
# Usage: tests/interop/outbound-proxy/run.sh ANTIPHON_BINARY
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
[ "${2:-}" = inside ] || exec unshare --net --mount "$0" "$antiphon" inside

work=$(mktemp -d)
chmod 777 "$work"
cd "$work"
trap 'kill $(jobs -p); wait; rm -rf "$work"' EXIT

# The server has a public address and the proxy a private one. `rebound.test` is public for the node, but internal for
# the proxy. Only the proxy knows `outside.test`.
server=93.184.216.34 proxy=10.9.0.1 internal=10.9.0.2
ip link set lo up
for address in "$server" "$proxy" "$internal"; do ip address add "$address/32" dev lo; done
printf '%s\n' "127.0.0.1 localhost" "$server hooks.test rebound.test" "$internal internal.test" >hosts
printf '%s\n' "$server hooks.test outside.test" "$internal internal.test rebound.test" "127.0.0.1 cluster.test" >squid-hosts
mount --bind hosts /etc/hosts

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 1 -subj /CN=hooks.test \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=DNS:hooks.test,DNS:rebound.test,DNS:outside.test" \
    -keyout key.pem -out cert.pem 2>/dev/null
python3 "$here/receiver.py" >received &

echo "ann:$(openssl passwd -apr1 's3cret@')" >passwords
chmod 644 passwords squid-hosts
# Port 3128 allows every host, and port 3129 only those with one of two names.
cat >squid.conf <<CONF
http_port $proxy:3128
http_port $proxy:3129
tcp_outgoing_address $proxy
hosts_file $work/squid-hosts
dns_nameservers 127.0.0.1
auth_param basic program /usr/lib/squid/basic_ncsa_auth $work/passwords
acl signed_in proxy_auth REQUIRED
acl by_name localport 3129
acl listed dstdomain -n hooks.test outside.test
http_access deny !signed_in
http_access deny by_name !listed
http_access allow all
access_log none
cache_log $work/squid.log
pid_filename none
pinger_enable off
visible_hostname proxy.test
shutdown_lifetime 0 seconds
CONF
squid -N -f squid.conf &
curl --silent --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null "http://$proxy:3128/"

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# Usage: start PROXY_URL CHECKS_ADDRESSES [NO_PROXY]
start() {
    [ -z "${node:-}" ] || { kill "$node" && wait "$node"; }
    HTTPS_PROXY=$1 http_proxy=$1 NO_PROXY=${3:-} "$antiphon" start --data data --set log.level=debug \
        --set webhooks.ca_file="$work/cert.pem" --set outbound.proxy_checks_addresses="$2" >>node.log 2>&1 &
    node=$!
    curl --silent --fail --retry 60 --retry-delay 1 --retry-all-errors --output /dev/null http://127.0.0.1:7402/readyz
    ANTIPHON_TOKEN=$("$antiphon" token admin --data data)
    export ANTIPHON_TOKEN
}

# Usage: expect URL TEXT. The text must be in what the CLI prints, or in the receiver's line for the request.
expect() {
    local id output
    : >received
    if id=$("$antiphon" webhook add "$1" --output json 2>output | grep -o '"webhookId": *"[^"]*"' | cut -d'"' -f4); then
        "$antiphon" webhook test "$id" >output 2>&1 || true
    fi
    output=$(cat output received | tr -d '\0')
    echo "$output" >>outputs
    [[ $output == *"$2"* ]] || fail "$1: expected '$2' in: $output"
    echo "ok: $1: $2"
}

credentials=ann:s3cret%40
start "http://$credentials@$proxy:3128" false
expect https://hooks.test/ "$proxy -> $server hooks.test"
expect http://hooks.test/ "$proxy -> $server hooks.test"
expect https://rebound.test/ "$proxy -> $server rebound.test"
expect https://internal.test/ "has no public address"
expect "http://$proxy:3128/" "has no public address"
expect https://outside.test/ "if only the proxy can"

http_proxy="http://$credentials@$proxy:3128" "$antiphon" webhook list --addr http://cluster.test:7400 >/dev/null ||
    fail "the CLI did not reach the node through the proxy"
refused=$(http_proxy="$proxy:3128" "$antiphon" webhook list --addr http://cluster.test:7400 2>&1) || true
[[ $refused == *"the proxy $proxy:3128 needs a valid user"* ]] || fail "the CLI does not name the proxy: $refused"
echo "ok: the CLI"

start "http://$credentials@$proxy:3129" false rebound.test
expect https://hooks.test/ "the proxy $proxy:3129 refused $server:443 (403)"
expect https://rebound.test/ "$server -> $server rebound.test"

start "http://$credentials@$proxy:3129" true
expect https://outside.test/ "$proxy -> $server outside.test"
expect http://outside.test/ "$proxy -> $server outside.test"
expect https://internal.test/ "has no public address"
"$antiphon" support-bundle bundle.tar.gz >/dev/null 2>&1
tar -xzOf bundle.tar.gz >>outputs

start "http://ann:s3cret-wrong@$proxy:3128" false
expect https://hooks.test/ "the proxy $proxy:3128 needs a valid user and password in HTTPS_PROXY (407)"

# The second pattern is the start of the credentials in Base64.
! grep -a -e s3cret -e YW5uOnMzY3Jl node.log outputs || fail "the proxy's password was shown"
echo "ok: the password is in no log, error or support bundle"
