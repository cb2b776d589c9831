#!/usr/bin/env bash
# Tests agent assist, an LLM bot and semantic search against llama.cpp. It checks the protocol and the fallbacks, and
# never a model's wording.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Needs Python 3. Uses `llama-server` from the PATH, or else installs it from conda-forge with micromamba. It downloads
# about 750 MB of models from Hugging Face. Set ANTIPHON_LLM_CACHE to a directory to keep all of that between runs.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
port=${ANTIPHON_TEST_PORT:-18300}
chat_port=$((port + 10)) embeddings_port=$((port + 11))
work=$(mktemp -d) node='' chat='' embeddings=''
trap '{ kill -KILL $node $chat $embeddings; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
cache=$(realpath -m "${ANTIPHON_LLM_CACHE:-$work/cache}")
mkdir -p "$cache" && cd "$work"

fail() {
    echo "FAILED: $1" >&2
    tail -n 20 ./*.log >&2
    exit 1
}

# Usage: await DESCRIPTION COMMAND...
await() {
    local deadline=$((SECONDS + 90))
    until "${@:2}" >await.log 2>&1; do
        ((SECONDS < deadline)) || fail "timed out waiting for $1"
        sleep 0.5
    done
}

# Usage: refused TEXT COMMAND...
# Checks that the command fails with an output that contains the text.
refused() {
    ! "${@:2}" >refused.log 2>&1 || fail "${*:2} succeeded"
    grep -q "$1" refused.log || fail "${*:2} did not report $1"
}

# Usage: call PACKAGE.v1.SERVICE/METHOD JSON
call() {
    curl --silent --fail-with-body --max-time 20 --header "authorization: Bearer $ANTIPHON_TOKEN" --json "$2" \
        "http://$ANTIPHON_ADDR/antiphon.$1"
}

# Usage: holds PYTHON_EXPRESSION COMMAND...
# Checks an expression in which `it` is the command's JSON output.
holds() {
    "${@:2}" >output.log && python3 -c "import json, sys; it = json.load(open('output.log')); sys.exit(not ($1))"
}

expect() { holds "$@" || fail "${*:2} does not satisfy $1"; }

# Usage: publish SLUG TITLE BODY
publish() {
    call knowledge.v1.KnowledgeService/SaveArticle "{\"requestId\": \"$1\", \"slug\": \"$1\", \"language\": \"en\",
        \"action\": \"ARTICLE_ACTION_PUBLISH\", \"content\": {\"title\": \"$2\", \"body\": \"$3\"}}" >output.log ||
        fail "cannot publish $1"
}

# Usage: translate REQUEST_ID
translate() {
    call assist.v1.AssistService/TranslateReply \
        "{\"requestId\": \"$1\", \"conversationId\": \"$conversation\", \"text\": \"Thank you.\", \"language\": \"de\"}"
}

search() { call knowledge.v1.KnowledgeService/SearchArticles "{\"query\": \"$1\", \"language\": \"en\"}"; }
# Prints what the bot does with the question, as a JSON array.
ask_bot() { echo "$question" | "$antiphon" bot chat web --output json | paste -sd , | sed 's/.*/[&]/'; }
counted() { curl --silent "http://127.0.0.1:$((port + 2))/metrics" | grep "^antiphon_model_$1{.*$2.*} [1-9]" >/dev/null; }

# Usage: start_llama MODEL PORT FLAGS...
start_llama() {
    exec llama-server --model "$cache/$1.gguf" --host 127.0.0.1 --port "$2" --threads 1 --api-key right-key "${@:3}" \
        >"$1.log" 2>&1
}

PATH=$PATH:$cache/llama/bin
command -v llama-server >/dev/null ||
    micromamba create --yes --quiet --prefix "$cache/llama" --channel conda-forge 'llama.cpp=*=cpu*'
if [[ ! -f $cache/chat.gguf || ! -f $cache/embeddings.gguf ]]; then
    python3 -m venv "$cache/venv"
    "$cache/venv/bin/pip" install --quiet gguf==0.19.0 huggingface_hub numpy
    "$cache/venv/bin/python" "$here/convert.py" "$cache"
fi
# The grammar ends every reply after one word, so that a small model on one thread finishes in time.
start_llama chat "$chat_port" --ctx-size 2048 --parallel 1 --grammar 'root ::= "Yes." | "No."' &
chat=$!
start_llama embeddings "$embeddings_port" --embeddings --ctx-size 512 --parallel 1 &
embeddings=$!

"$antiphon" init --single-node --routing "$here/routing.toml" --config node.toml --data data --site fra \
    --api "127.0.0.1:$port" --peer "127.0.0.1:$((port + 1))" --set "listen.admin=127.0.0.1:$((port + 2))" >init.log 2>&1 ||
    fail "init failed"
"$antiphon" serve --config node.toml 2>node.log &
node=$!
ANTIPHON_ADDR=127.0.0.1:$port ANTIPHON_TOKEN=$("$antiphon" token admin --data data)
export ANTIPHON_ADDR ANTIPHON_TOKEN
await "the node" "$antiphon" conversation list
await "the chat model" curl --silent --fail "http://127.0.0.1:$chat_port/health"
await "the embedding model" curl --silent --fail "http://127.0.0.1:$embeddings_port/health"
question="How do I report lost luggage?"
publish lost-luggage "Report lost luggage" "Go to the baggage desk."
publish refunds "Get a refund" "We pay the money back within a week."
publish pets "Travel with pets" "Dogs and cats need a carrier."
conversation=$(call api.v1.ConversationService/Open \
    "{\"requestId\": \"open\", \"account\": \"web\", \"customer\": \"ann\", \"language\": \"en\", \"text\": \"$question\"}" |
    sed 's/.*"conversationId":"\([^"]*\)".*/\1/')

echo "-- API key"
chat_url=http://127.0.0.1:$chat_port/v1
echo wrong-key | "$antiphon" secret set llm --for model --url "$chat_url"
"$antiphon" assist set-endpoint chat --url "$chat_url" --allow-private-host --secret llm --chat-model smol >/dev/null
refused "refused the API key" "$antiphon" assist test chat
echo right-key | "$antiphon" secret set llm --for model --url "$chat_url"
"$antiphon" assist test chat

echo "-- agent assist"
refused NOT_ALLOWED "$antiphon" assist suggest "$conversation"
"$antiphon" assist enable suggestions summaries translation >/dev/null
expect 'it["text"] and it["sources"][0]["title"] == "Report lost luggage"' "$antiphon" assist suggest "$conversation" --output json
expect 'it["text"] and not it["truncated"]' "$antiphon" assist summarize "$conversation" --output json
expect 'it["translation"]["text"]' translate first
counted tokens_total 'endpoint="chat"' || fail "no tokens were counted"

echo "-- token limit"
"$antiphon" assist set-endpoint chat --reply-tokens-max 1 >/dev/null
refused "did not finish" translate second
"$antiphon" assist set-endpoint chat --reply-tokens-max 0 >/dev/null
expect '[one["original"] for one in it["translations"]] == ["Thank you."]' "$antiphon" assist translations "$conversation" --output json

echo "-- LLM bot"
"$antiphon" bot set web --kind llm >/dev/null
is_cited='any(one["type"] == "reply" and "/lost-luggage" in one["text"] for one in it)'
is_queued='it[-1]["type"] == "state" and it[-1]["text"] == "queued"'
expect "$is_cited and not ($is_queued)" ask_bot
{ kill -KILL "$chat" && wait "$chat"; } 2>/dev/null || true
expect "$is_queued and not $is_cited" ask_bot

echo "-- circuit breaker"
for _ in 1 2; do refused NODE_UNREACHABLE translate third; done
refused "paused after repeated failures" translate third
counted requests_total 'outcome="circuit_open"' || fail "the open circuit was not counted"

echo "-- semantic search"
# This query shares no word with any article.
expect 'not it["hits"]' search "suitcase missing"
vectors_url=http://127.0.0.1:$embeddings_port/v1
echo right-key | "$antiphon" secret set vectors --for model --url "$vectors_url"
"$antiphon" assist set-endpoint vectors --url "$vectors_url" --allow-private-host --secret vectors \
    --embedding-model minilm >/dev/null
"$antiphon" assist test vectors
await "the article about luggage" holds 'it["semantic"] and it["hits"][0]["article"]["slug"] == "lost-luggage"' search "suitcase missing"
{ kill -KILL "$embeddings" && wait "$embeddings"; } 2>/dev/null || true
expect 'not it["semantic"] and it["hits"][0]["article"]["slug"] == "refunds"' search refund
echo "llama.cpp: ok"
