#!/usr/bin/env bash
# Follows a mail, its reply and a chat through three nodes: in their logs, and as traces in Jaeger.
#
# Usage: tests/interop/tracing/run.sh ANTIPHON_BINARY
#
# Needs root, Python 3, micromamba, OpenSSL 3 and the Debian packages postfix, dovecot-imapd and dovecot-lmtpd.
#
# The Jaeger of conda-forge predates OTLP, and its only build of the OpenTelemetry Collector, otel-tui, has no
# exporter. `relay.py` therefore passes each export to the Collector unchanged, and gives Jaeger what that accepts.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}") port=${ANTIPHON_TEST_PORT:-26500}
here=$(dirname "$(realpath "$0")")
tools=${TRACING_TOOLS:-$(dirname "$antiphon")/tracing-tools}
export PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1

[ -x "$tools/bin/otel-tui" ] ||
    micromamba create --yes --quiet --prefix "$tools" --channel conda-forge otel-tui=0.7.1 jaeger-all-in-one=1.31.0
python3 -m venv "$tools/venv"
"$tools/venv/bin/pip" install --quiet grpcio==1.86.0 opentelemetry-proto==1.46.2 httpx==0.29.0

node_flags=(--set "telemetry.otlp=http://127.0.0.1:$((port + 10))" --set telemetry.sample_ratio=1.0)
source "$here/../email/servers.sh"
source "$here/../three-nodes.sh"
trap 'stop_mail_servers "$work/mail"; stop_nodes' EXIT

local_port() {
    echo "127.0.0.1:$((port + $1))"
}

"$tools/bin/jaeger-all-in-one" --query.http-server.host-port "$(local_port 13)" \
    --collector.zipkin.host-port "$(local_port 14)" --query.grpc-server.host-port "$(local_port 15)" \
    --collector.grpc-server.host-port "$(local_port 16)" --collector.http-server.host-port "$(local_port 17)" \
    --admin.http.host-port "$(local_port 18)" --http-server.host-port "$(local_port 19)" >"$work/jaeger.log" 2>&1 &
pids+=($!)
# The Collector needs a terminal, which `script` provides.
collector="'$tools/bin/otel-tui' --disable-internal-metrics --host 127.0.0.1 --grpc $((port + 11)) --http $((port + 12))"
TERM=xterm script --quiet --command "echo \$\$ >'$work/collector.pid'; stty rows 40 cols 120; exec $collector" \
    /dev/null >/dev/null 2>&1 &
pids+=($!)
await_cluster curl --silent "http://$(local_port 12)/"
pids+=("$(<"$work/collector.pid")")
await_cluster curl --silent --fail "http://$(local_port 18)/"

# The servers' unprivileged users must be able to reach their directory.
chmod 711 "$work"
start_mail_servers "$work/mail" $((port + 90))

ANTIPHON_TOKEN=$admin_token PYTHONPATH=$here/../../../sdk/python/src \
    timeout 300 "$tools/venv/bin/python" "$here/check.py" "$port" "$work" || { tail -n 20 "$work"/*.log >&2 && exit 1; }
echo "tracing: ok"
