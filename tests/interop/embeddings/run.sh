#!/usr/bin/env bash
# Runs the commands of "Add semantic search" in docs/how-to/semantic-search.md, and checks that a node and an evaluation
# then find paraphrases. If ANTIPHON_TEST_DATA is set, it also checks the figures on real questions.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Needs micromamba and the port 8081. It installs 1.2 GB of packages, and downloads a model of 90 MB from Hugging Face.
set -euo pipefail

binary=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}")
here=$(dirname "$(realpath "$0")")
root=$(realpath "$here/../../..")
data=${ANTIPHON_TEST_DATA:+$(realpath "$ANTIPHON_TEST_DATA")}
port=${ANTIPHON_TEST_PORT:-18350}
work=$(mktemp -d)
trap '{ jobs -p | xargs -r kill -KILL; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
ln -s "$root/deploy" deploy
cp "$here/faq.json" .

antiphon() { "$binary" "$@"; }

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

# Usage: guide NUMBER
# Prints one block of commands of the guide's section.
guide() {
    awk -v wanted="$1" '/^## / { inside = ($0 == "## Add semantic search") }
        inside && /^```/ { printing = ($0 == "```sh" && ++count == wanted); next }
        printing' "$root/docs/how-to/semantic-search.md"
}

# Usage: holds PYTHON_EXPRESSION COMMAND...
# Checks an expression in which `it` is the command's JSON output.
holds() {
    "${@:2}" --output json >output.log && python3 -c "import json, sys; it = json.load(open('output.log')); sys.exit(not ($1))"
}

antiphon init --single-node --routing "$here/../llm/routing.toml" --config node.toml --data data --site fra \
    --api "127.0.0.1:$port" --peer "127.0.0.1:$((port + 1))" --set "listen.admin=127.0.0.1:$((port + 2))" >init.log 2>&1 ||
    fail "init failed"
"$binary" serve --config node.toml 2>node.log &
ANTIPHON_ADDR=127.0.0.1:$port ANTIPHON_TOKEN=$(antiphon token admin --data data)
export ANTIPHON_ADDR ANTIPHON_TOKEN
await "the node" antiphon conversation list
mkdir articles
python3 - <<'ARTICLES'
import json

for article in json.load(open("faq.json"))["articles"]:
    with open(f"articles/{article['slug']}.en.md", "w") as file:
        file.write(f"# {article['title']}\n\n{article['body']}\n")
ARTICLES
antiphon knowledge import articles >import.log 2>&1 || fail "cannot import the articles"

echo "-- keywords"
search=(antiphon api SearchArticles query="can my hamster come along" language=en)
holds 'not it["hits"]' "${search[@]}" || fail "keywords found an article without a shared word"
holds 'it["helped"] < 0.5' antiphon knowledge evaluate --faq faq.json || fail "keywords suffice for the paraphrases"

echo "-- the guide's commands"
eval "$(guide 1)" >server.log 2>&1
eval "$(guide 2)"

echo "-- semantic search"
await "the article about pets" holds 'it["semantic"] and it["hits"][0]["article"]["slug"] == "pets"' "${search[@]}"
url=http://127.0.0.1:8081/v1
holds 'it["helped"] >= 0.8 and it["near_miss_answered"] == 0' \
    antiphon knowledge evaluate --faq faq.json --embeddings-url "$url" --embeddings-model all-MiniLM-L6-v2 ||
    fail "the model does not find the paraphrases"
[ -z "$data" ] || python3 "$root/.ci/article-search.py" "$binary" "$data" "$url"
echo "all-MiniLM-L6-v2: ok"
