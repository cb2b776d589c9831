#!/usr/bin/env bash
# Sends calls from SIPp through Kamailio to the hotline of `antiphon dev`. SIPp also plays the PBXs.
# Needs the Debian packages `kamailio` and `sip-tester`, and the loopback address 127.0.0.2.
#
# Usage: tests/interop/sip/run.sh ANTIPHON_BINARY
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
port=${ANTIPHON_TEST_PORT:-24900}
hotline=127.0.0.1:$((port + 50))
proxy=127.0.0.1:$((port + 51))
number=+18005550100
declare -A ports=([fra]=$((port + 52)) [iad]=$((port + 53)) [outage]=$((port + 54))) pids=()

export ANTIPHON_LISTEN_SIP=$hotline
source "$here/../dev-cluster.sh"
unset ANTIPHON_LISTEN_SIP
trap 'kill "$node" "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"

rpc() {
  curl --silent --show-error --fail-with-body --header 'authorization: Bearer dev' \
    --header 'content-type: application/json' --data "$2" "$url/antiphon.$1"
}

start_pbx() {
  sipp -sf "$here/pbx.xml" -s "$1" -i 127.0.0.1 -p "${ports[$1]}" -nostdin >"$1.log" 2>&1 &
  pids[$1]=$!
  for _ in $(seq 100); do
    grep -q "0100007F:$(printf %04X "${ports[$1]}") " /proc/net/udp && break
    sleep 0.1
  done
}

stop_pbx() {
  kill "${pids[$1]}"
  wait "${pids[$1]}" || true
  unset "pids[$1]"
}

# Waits until Antiphon considers this many PBXs to be responding.
await_responding() {
  for _ in $(seq 150); do
    local state
    state=$(rpc hotline.v1.HotlineService/ListHotlines '{}')
    [[ $(grep -Eo '"responding": ?true' <<<"$state" | wc -l) == "$1" ]] && return
    sleep 0.2
  done
  echo "FAILED: expected $1 responding PBXs in $state" >&2
  exit 1
}

# Usage: expect WHAT OUTCOMES CALLS [SOURCE DESTINATION]
expect() {
  : >calls.log
  sipp -sf "$here/caller.xml" -s "$number" -m "$3" -r 50 -i "${4:-127.0.0.1}" -p $((port + 55)) \
    -max_invite_retrans 2 -recv_timeout 10000 -nostdin -trace_logs -log_file calls.log \
    "${5:-$proxy}" >caller.log 2>&1 || true
  local outcomes
  outcomes=$(tr -d @ <calls.log | sort | uniq -c | xargs)
  if [[ $outcomes != "$2" ]]; then
    echo "FAILED: $1: expected '$2', got '$outcomes'" >&2
    tail -n 40 caller.log kamailio.log dev.log >&2
    exit 1
  fi
  echo "ok: $1"
}

PATH=$PATH:/usr/sbin kamailio -f "$here/kamailio.cfg" -A "HOTLINE=\"sip:$hotline\"" -l "udp:$proxy" \
  -DD -E -Y "$work" -w "$work" >kamailio.log 2>&1 &
pids[kamailio]=$!
for name in fra iad outage; do start_pbx "$name"; done

ANTIPHON_TOKEN=dev "$antiphon" settings set hotline phone-us --addr "127.0.0.1:$port" number="$number" sources=127.0.0.1 \
  targets.0.site=fra targets.0.uri="sip:fra@127.0.0.1:${ports[fra]}" targets.0.weight=3 \
  targets.1.site=iad targets.1.uri="sip:iad@127.0.0.1:${ports[iad]}" targets.1.weight=1
await_responding 2
expect "a configured source is redirected" "4 redirected" 4 127.0.0.1 "$hotline"
expect "a foreign source gets no answer" "" 1 127.0.0.2 "$hotline"
expect "calls follow the weights" "30 fra 10 iad" 40

stop_pbx fra
expect "calls reach the alternate as soon as a PBX dies" "4 iad" 4
await_responding 1
expect "a dead PBX gets no calls" "8 iad" 8
start_pbx fra
await_responding 2
expect "the PBX gets its share again" "30 fra 10 iad" 40

stop_pbx fra
stop_pbx iad
await_responding 0
expect "calls are refused when no site is left" "4 unavailable" 4

rpc incidents.v1.IncidentService/OpenIncident '{"requestId": "outage", "details": {
  "title": "Outage", "kind": "INCIDENT_KIND_TECHNICAL_FAULT", "severity": "SEVERITY_MAJOR",
  "scope": {"accounts": ["phone-us"]}, "notice": {"texts": {"en": "Our phones are down."},
  "announcementUri": "sip:outage@127.0.0.1:'"${ports[outage]}"'"}}}' >/dev/null
for _ in $(seq 50); do
  [[ $(rpc hotline.v1.HotlineService/ListHotlines '{}') == *sip:outage* ]] && break
  sleep 0.2
done
expect "an incident redirects calls to its announcement" "4 outage" 4
