# Starts `antiphon dev` for an interoperability test. Source this file after setting `antiphon` and `port`.
# It sets `work` to a temporary directory and `url` to the first node's API, and cleans up on exit.

work=$(mktemp -d)
url="http://127.0.0.1:$port"
"$antiphon" dev --headless --no-demo --port "$port" >"$work/dev.log" 2>&1 &
node=$!
trap 'kill "$node"; wait "$node" || true; rm -rf "$work"' EXIT
curl --silent --fail --retry 60 --retry-delay 1 --retry-all-errors "http://127.0.0.1:$((port + 2))/readyz" >/dev/null
