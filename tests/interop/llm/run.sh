#!/usr/bin/env bash
# Tests agent assist, an LLM bot and semantic search against llama.cpp, and the bot's tools against a server of the
# official MCP SDK. It checks the protocol and the fallbacks, and never a model's wording.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Needs Python 3. Uses `llama-server` from the PATH, or else installs it from conda-forge with micromamba. It downloads
# about 750 MB of models from Hugging Face. Set ANTIPHON_LLM_CACHE to a directory to keep all of that between runs.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
port=${ANTIPHON_TEST_PORT:-18300}
chat_port=$((port + 10)) embeddings_port=$((port + 11)) tools_port=$((port + 12))
work=$(mktemp -d) node='' chat='' embeddings='' tools=''
trap '{ kill -KILL $node $chat $embeddings $tools; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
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
ask_bot() { echo "$question" | "$antiphon" channel chat web --output json | as_array; }
as_array() { cat "$@" | paste -sd , | sed 's/.*/[&]/'; }
transcript() { call api.v1.ConversationService/GetTranscript "{\"conversationId\": \"$1\"}"; }
# Succeeds if the transcript of a conversation contains a text.
shows() { transcript "$1" | grep -F "$2"; }

# Usage: open_chat CUSTOMER TEXT
# Prints the conversation's ID.
open_chat() {
    call api.v1.ConversationService/Open \
        "{\"requestId\": \"$1\", \"account\": \"web\", \"customer\": \"$1\", \"verified\": true, \"language\": \"en\", \"text\": \"$2\"}" |
        sed 's/.*"conversationId":"\([^"]*\)".*/\1/'
}

counted() { curl --silent "http://127.0.0.1:$((port + 2))/metrics" | grep "^antiphon_model_$1{.*$2.*} [1-9]" >/dev/null; }

# Usage: start_llama MODEL PORT FLAGS...
start_llama() {
    exec llama-server --model "$cache/$1.gguf" --host 127.0.0.1 --port "$2" --threads 1 --api-key right-key "${@:3}" \
        >"$1.log" 2>&1
}

PATH=$PATH:$cache/llama/bin
command -v llama-server >/dev/null ||
    micromamba create --yes --quiet --prefix "$cache/llama" --channel conda-forge 'llama.cpp=*=cpu*'
python3 -m venv "$cache/venv"
"$cache/venv/bin/pip" install --quiet gguf==0.19.0 huggingface_hub==1.33.0 numpy mcp==2.4.1
if [[ $here/convert.py -nt $cache/chat.gguf || $here/convert.py -nt $cache/embeddings.gguf ]]; then
    HF_HUB_CACHE=$cache/hub "$cache/venv/bin/python" -B "$here/convert.py" "$cache"
fi
# The grammar ends every reply after one word, so that a small model on one thread finishes in time.
start_llama chat "$chat_port" --ctx-size 2048 --parallel 1 --grammar 'root ::= "Yes." | "No."' \
    --chat-template-file "$here/tools.jinja" &
chat=$!
start_llama embeddings "$embeddings_port" --embeddings --ctx-size 512 --parallel 1 &
embeddings=$!
"$cache/venv/bin/python" "$here/tool_servers.py" "$tools_port" "http://127.0.0.1:$chat_port/v1" >tools.log 2>&1 &
tools=$!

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
conversation=$(open_chat ann "$question")

echo "-- API key"
chat_url=http://127.0.0.1:$chat_port/v1
echo wrong-key | "$antiphon" secret set llm --for model --url "$chat_url"
"$antiphon" settings set assist endpoints.0.name=chat endpoints.0.url="$chat_url" endpoints.0.allow_private_host=true \
    endpoints.0.secret_name=llm endpoints.0.chat_model=smol >/dev/null
expect '"refused the API key" in it["results"][0]["error"]' "$antiphon" api TestModelEndpoint name=chat --output json
echo right-key | "$antiphon" secret set llm --for model --url "$chat_url"
is_working='it["results"] and not any(one["error"] for one in it["results"])'
expect "$is_working" "$antiphon" api TestModelEndpoint name=chat --output json

echo "-- agent assist"
refused NOT_ALLOWED "$antiphon" api SuggestReply conversation_id="$conversation"
"$antiphon" settings set assist features.suggestions=true features.summaries=true features.translation=true >/dev/null
expect 'it["text"] and it["sources"][0]["title"] == "Report lost luggage"' "$antiphon" api SuggestReply conversation_id="$conversation" --output json
expect 'it["text"] and not it["truncated"]' "$antiphon" api SummarizeConversation conversation_id="$conversation" --output json
expect 'it["translation"]["text"]' translate first
counted tokens_total 'endpoint="chat"' || fail "no tokens were counted"

echo "-- token limit"
"$antiphon" settings set assist endpoints.0.reply_tokens_max=1 >/dev/null
refused "did not finish" translate second
"$antiphon" settings set assist endpoints.0.reply_tokens_max=0 >/dev/null
expect '[one["original"] for one in it["translations"]] == ["Thank you."]' "$antiphon" api ListTranslations conversation_id="$conversation" --output json

echo "-- LLM bot"
"$antiphon" settings set bot web enabled=true kind=llm >/dev/null
is_cited='any(one["type"] == "reply" and "/lost-luggage" in one["text"] for one in it)'
is_queued='it[-1]["type"] == "state" and it[-1]["text"] == "queued"'
expect "$is_cited and not ($is_queued)" ask_bot

echo "-- MCP lookup"
mcp_url=http://127.0.0.1:$tools_port/mcp relay_url=http://127.0.0.1:$tools_port/v1
mcp="{\"url\": \"$mcp_url\", \"allow_private_host\": true, \"secret_name\": \"mcp\"}"
echo mcp-token | "$antiphon" secret set mcp --for bot --url "$mcp_url"
await "the MCP server" holds '[one["name"] for one in it["tools"]] == ["find_bag", "cancel_flight"]' \
    "$antiphon" api ListMcpTools server="$mcp" --output json
echo right-key | "$antiphon" secret set relay --for model --url "$relay_url"
"$antiphon" settings set assist endpoints.0.url="$relay_url" endpoints.0.secret_name=relay >/dev/null
"$antiphon" settings set bot web timeout_ms=15000 mcp_servers+="$mcp" \
    mcp_servers.0.tools='[{"name": "find_bag", "read_only": true}]' >/dev/null
lookup=$(open_chat ben "Where is bag B7?")
await "the model to get the tool's result" grep -F "The bag is in Lisbon." prompts.jsonl
await "the answer" shows "$lookup" "Did this answer your question?"
expect '[[tool["function"]["name"] for tool in one["tools"]] for one in it] == [["find_bag"]] * 2' as_array prompts.jsonl
expect 'it[1]["messages"][-1]["tool_call_id"] == it[1]["messages"][-2]["tool_calls"][0]["id"]' as_array prompts.jsonl
expect '[(one["tool"], one["arguments"], one["authorization"]) for one in it] == [("find_bag", {"tag": "B7"}, "Bearer mcp-token")]' \
    as_array calls.jsonl
expect 'it[0]["meta"]["antiphon/customer"] == {"account": "web", "id": "ben", "verified": True}' as_array calls.jsonl

echo "-- MCP change"
"$antiphon" settings set bot web mcp_servers.0.tools='[{"name": "cancel_flight", "label": "Cancel a flight"}]' >/dev/null
change=$(open_chat cat "Please cancel booking K4.")
await "the request to confirm" shows "$change" "Yes, confirm"
expect 'len(it) == 1' as_array calls.jsonl
call api.v1.ConversationService/Send "{\"requestId\": \"yes\", \"conversationId\": \"$change\", \"text\": \"Yes, confirm\"}" \
    >output.log || fail "cannot confirm"
await "the result" shows "$change" "Did this answer your question?"
expect '[(one["tool"], one["arguments"]) for one in it[1:]] == [("cancel_flight", {"booking": "K4"})]' as_array calls.jsonl
expect 'it[1]["meta"]["antiphon/customer"]["id"] == "cat" and it[1]["meta"]["antiphon/idempotencyKey"]' as_array calls.jsonl
"$antiphon" settings set bot web mcp_servers= >/dev/null
"$antiphon" settings set assist endpoints.0.url="$chat_url" endpoints.0.secret_name=llm >/dev/null

echo "-- unreachable model"
{ kill -KILL "$chat" && wait "$chat"; } 2>/dev/null || true
expect "$is_queued and not $is_cited" ask_bot

echo "-- circuit breaker"
for _ in 1 2; do refused NODE_UNREACHABLE translate third; done
refused "paused after repeated failures" translate third
counted requests_total 'outcome="circuit_open"' || fail "the open circuit was not counted"

echo "-- semantic search"
# This query shares no word with any article.
expect 'not it["hits"]' search "valise perdue"
vectors_url=http://127.0.0.1:$embeddings_port/v1
echo right-key | "$antiphon" secret set vectors --for model --url "$vectors_url"
"$antiphon" settings set assist endpoints.1.name=vectors endpoints.1.url="$vectors_url" endpoints.1.allow_private_host=true \
    endpoints.1.secret_name=vectors endpoints.1.embedding_model=minilm >/dev/null
expect "$is_working" "$antiphon" api TestModelEndpoint name=vectors --output json
await "the article about luggage" holds 'it["semantic"] and it["hits"][0]["article"]["slug"] == "lost-luggage"' search "valise perdue"
# The questions of this file share no word with its articles, and most are in another language.
evaluate=("$antiphon" knowledge evaluate --faq "$here/faq.json" --output json)
with_model=(--embeddings-url "$vectors_url" --embeddings-model minilm)
expect 'it["helped"] < 0.5' "${evaluate[@]}"
! "${evaluate[@]}" "${with_model[@]}" >refused.log 2>&1 || fail "evaluate succeeded without the API key"
expect 'it["top1"] == 1 and it["helped"] >= 0.8' env ANTIPHON_EMBEDDINGS_API_KEY=right-key "${evaluate[@]}" "${with_model[@]}"
{ kill -KILL "$embeddings" && wait "$embeddings"; } 2>/dev/null || true
expect 'not it["semantic"] and it["hits"][0]["article"]["slug"] == "refunds"' search refund
echo "llama.cpp: ok"
