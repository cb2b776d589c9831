#!/usr/bin/env bash
# Tests three sites behind real proxies: the shipped configurations for nginx and Caddy, and a bare `proxy_pass`.
# `antiphon status --outside` must accept the first two, and must find each fault of the proxies in `faulty.conf`.
#
# Usage: tests/interop/proxies/run.sh ANTIPHON_BINARY
#
# Needs root, OpenSSL 3, the Debian packages nginx, caddy, jq, faketime and chromium, and `npm ci` in tests/console.
set -euo pipefail

# The test has a network and an /etc/hosts of its own.
[ -n "${IS_ISOLATED:-}" ] || IS_ISOLATED=1 exec unshare --mount --net "$0" "$@"
ip link set lo up

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
shipped=$here/../../../deploy/proxies
port=7400
source "$here/../dev-cluster.sh"
servers=("$node")
trap 'kill "${servers[@]}"; wait || true; rm -rf "$work"' EXIT
chmod 711 "$work"
cd "$work"
export HOME=$work XDG_CONFIG_HOME=$work XDG_DATA_HOME=$work ANTIPHON_TOKEN=dev

# Usage: issue FILE NAME [OPENSSL_ARGUMENT...]
issue() {
    ${age:+faketime "$age"} openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \
        -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" -addext "subjectAltName=DNS:$2" "${@:3}" 2>/dev/null
}
leaf=(-addext basicConstraints=CA:FALSE)
issue ca ca.test
issue good '*.example.com' "${leaf[@]}" -CA ca.pem -CAkey ca.key
issue iad-only iad.example.com "${leaf[@]}" -CA ca.pem -CAkey ca.key
issue untrusted '*.example.com' "${leaf[@]}"
age='87 days ago' issue expiring '*.example.com' "${leaf[@]}" -CA ca.pem -CAkey ca.key

# Usage: records NAME=HOST,... Makes NAME.example.com resolve to 127.0.0.HOST.
records() {
    local entry hosts host
    {
        echo '127.0.0.1 localhost'
        for entry in "$@"; do
            IFS=, read -ra hosts <<<"${entry#*=}"
            for host in "${hosts[@]}"; do echo "127.0.0.$host ${entry%=*}.example.com"; done
        done
    } >hosts
}
records support=2,3 fra=2 sha=3 iad=4
echo 'multi on' >host.conf
mount --bind hosts /etc/hosts
mount --bind host.conf /etc/host.conf

"$antiphon" status --output json | jq -r '.nodes[] | "\(.site) \(.apiAddress)"' >nodes
node_of() { sed -n "s/^$1 //p" nodes; }
certificate="s#/etc/antiphon/api-chain.pem#$work/good.pem#; s#/etc/antiphon/api-key.pem#$work/good.key#"

cat >nginx.conf <<CONFIG
daemon off;
pid $work/nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path $work/bodies;
    ssl_certificate $work/good.pem;
    ssl_certificate_key $work/good.key;
    upstream iad { server $(node_of iad); }
$(sed "$certificate; s/listen 443/listen 127.0.0.2:443/; s/127.0.0.1:7400/$(node_of fra)/" "$shipped/nginx.conf")
    server {
        listen 127.0.0.4:443 ssl;
        location / { proxy_pass http://iad; }
    }
$(cat "$here/faulty.conf")
}
CONFIG
nginx -p "$work" -c nginx.conf -e nginx.log &
servers+=($!)

printf '{\n\tadmin off\n\tauto_https disable_redirects\n}\n' >Caddyfile
sed "$certificate; s/# tls /bind 127.0.0.3\ntls /; s/fra.example/sha.example/; s/127.0.0.1:7400/$(node_of sha)/" \
    "$shipped/Caddyfile" >>Caddyfile
caddy run --config Caddyfile 2>caddy.log &
servers+=($!)

for site in fra sha iad; do
    curl --silent --fail --cacert ca.pem --retry 30 --retry-delay 1 --retry-all-errors \
        "https://$site.example.com/widget.js" >/dev/null
done

echo "-- a page may call its own origin through a bare proxy_pass, which rewrites the host"
call_from() {
    curl --silent --cacert ca.pem --output /dev/null --write-out '%{http_code}' --json '{}' \
        --header "origin: $1" --header "sec-fetch-site: $2" \
        https://iad.example.com/antiphon.console.v1.ConsoleService/GetConsoleInfo
}
# `antiphon dev` has well-known credentials, so it allows this only for loopback names.
[ "$(call_from https://localhost:8443 same-origin) $(call_from https://localhost:8443 cross-site)" = '200 403' ]

"$antiphon" cluster address set https://support.example.com >/dev/null
for site in fra sha iad; do "$antiphon" site set "$site" --host "$site.example.com" >/dev/null; done

echo "-- the CLI works through the shipped configurations"
for site in fra sha; do "$antiphon" queue list --addr "https://$site.example.com:443" --ca-file ca.pem >/dev/null; done

# Checks that `status --outside` exits with code $1, and that its problems are exactly those on standard input.
expect_problems() {
    local code=0
    "$antiphon" status --outside --addr "$url" --ca-file ca.pem --output json >outside.json || code=$?
    jq -r '.[] | select(.result != "ok" and .change != "") | [.address, .record // "-", .check, .result] | join(" ")' \
        outside.json | sed 's#https://##; s/.example.com//; s/127.0.0.//' | sort >problems
    sort | diff - problems || { jq '.[] | select(.result != "ok")' outside.json && return 1; }
    [ "$code" = "$1" ]
}

echo "-- only the bare proxy_pass has problems"
expect_problems 3 <<PROBLEMS
support 4 name warning
iad 4 streams warning
iad 4 upload failed
PROBLEMS
"$antiphon" status --outside --addr "$url" --ca-file ca.pem || true

echo "-- a deployment without faults passes"
records support=2,3,5 fra=2 sha=3 iad=5
expect_problems 0 </dev/null

echo "-- every fault is found"
records support=2,10,11,12,13,14,15,16,17 fra=3 iad=12
expect_problems 3 <<PROBLEMS
support 10 streams failed
support 11 cors failed
support 12 certificate failed
support 13 certificate failed
support 14 certificate failed
support 15 name failed
support 16 name failed
support 17 name failed
fra 3 name failed
sha - name failed
PROBLEMS

echo "-- a stranger gets no credential"
# nginx logs a missing header as a dash.
[ "$(sort -u stranger.log)" = - ]

echo "-- a site that is not in the public name must have its certificate"
records support=2,3 fra=2 sha=3 iad=12
expect_problems 3 <<PROBLEMS
support 12 name warning
support 12 certificate failed
PROBLEMS

echo "-- a test upload needs a signed path"
[ "$(curl --silent --output /dev/null --write-out '%{http_code}' --request PUT --data x "$url/files/check/AAAA")" = 403 ]

echo "-- the console and the widget work"
records support=2,3 fra=2 sha=3 iad=4
CLUSTER_URL=$url NODE_EXTRA_CA_CERTS=$work/ca.pem \
    npm run --prefix "$here/../../console" --silent test -- --config interop/playwright.config.js proxies.story
echo "proxies: ok"
