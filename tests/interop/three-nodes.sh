# Starts a cluster of three `antiphon` processes with `deploy/routing.toml`, for tests that kill a site. Source this
# file after setting `antiphon` and `port`. It uses the ports from `port` to `port + 8`, and cleans up on exit.
# To use another routing configuration, also set `routing`. The array `node_flags` adds flags to every node.
#
# It sets the arrays `sites` (fra, sha, iad), `urls` and `pids`, which have the same order, and `admin_token`. `work` is
# a temporary directory with SITE.toml, SITE.log and the data directory SITE of each node.

routing=${routing:-$(dirname "${BASH_SOURCE[0]}")/../../deploy/routing.toml}
work=$(mktemp -d)
sites=(fra sha iad) urls=() pids=()

stop_nodes() {
    { kill -9 "${pids[@]}"; wait "${pids[@]}"; } 2>/dev/null || true
    rm -rf "$work"
}
trap stop_nodes EXIT

# Usage: await_cluster COMMAND...
# Waits up to two minutes for the command to succeed. Otherwise, prints the logs and exits.
await_cluster() {
    local deadline=$((SECONDS + 120))
    until "$@" >"$work/await.log" 2>&1; do
        ((SECONDS < deadline)) || { echo "the cluster did not start" && tail -n 20 "$work"/*.log && exit 1; } >&2
        sleep 0.2
    done
}

# Usage: start_node INDEX
start_node() {
    local site=${sites[$1]} api=$((port + 3 * $1)) command token
    local flags=(--config "$work/$site.toml" --data "$work/$site" --site "$site" --api "127.0.0.1:$api"
        --peer "127.0.0.1:$((api + 1))" --set "listen.admin=127.0.0.1:$((api + 2))" "${node_flags[@]}")
    if (($1 == 0)); then
        "$antiphon" init --name acme --profile lan --routing "$routing" "${flags[@]}" \
            >"$work/init.log" 2>&1 || { cat "$work/init.log" >&2 && exit 1; }
        admin_token=$("$antiphon" token admin --data "$work/$site")
        command=(serve --config "$work/$site.toml")
    else
        token=$("$antiphon" token join --site "$site" --data "$work/fra" 2>>"$work/init.log")
        command=(join "127.0.0.1:$((port + 1))" --token "$token" "${flags[@]}")
    fi
    "$antiphon" "${command[@]}" >"$work/$site.log" 2>&1 &
    pids+=($!) urls+=("http://127.0.0.1:$api")
    await_cluster curl --silent --fail --json '{}' -H "authorization: Bearer $admin_token" \
        "${urls[$1]}/antiphon.api.v1.ClusterService/GetStatus"
}

start_node 0
start_node 1
start_node 2
await_cluster "$antiphon" status --addr "127.0.0.1:$port" --token "$admin_token"
for offset in 2 5 8; do
    await_cluster curl --silent --fail "http://127.0.0.1:$((port + offset))/readyz"
done
