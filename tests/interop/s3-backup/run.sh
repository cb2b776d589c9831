#!/usr/bin/env bash
# Backs up a single-node cluster to SeaweedFS, restores it, and makes the service fail in two ways.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Uses `weed` from the PATH, or else installs it from conda-forge with micromamba.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}") port=17900
tests=$(realpath "$(dirname "$0")/../..")
source "$tests/interop/seaweedfs.sh"
work=$(mktemp -d) weed='' node=''
trap '{ kill -KILL $weed $node; wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

fail() {
    echo "FAILED: $1" >&2
    tail -n 20 ./*.log >&2
    exit 1
}

# Usage: await DESCRIPTION COMMAND...
await() {
    local deadline=$((SECONDS + 120))
    until "${@:2}" >await.log 2>&1; do
        ((SECONDS < deadline)) || fail "timed out waiting for $1"
        sleep 0.2
    done
}

# Usage: refused TEXT COMMAND...
# Checks that the command fails with an error that contains the text.
refused() {
    ! "${@:2}" >refused.log 2>&1 || fail "${*:2} succeeded"
    grep -q "$1" refused.log || fail "${*:2} did not report $1"
}

# Usage: serve NAME API_PORT
serve() {
    "$antiphon" serve --config "$1.toml" 2>"$1.log" &
    node=$! metrics_url=http://127.0.0.1:$(($2 + 2))/metrics
    ANTIPHON_ADDR=127.0.0.1:$2 ANTIPHON_TOKEN=$("$antiphon" token admin --data "$1")
    export ANTIPHON_ADDR ANTIPHON_TOKEN
    await "the node $1" "$antiphon" conversation list
}

# Usage: node_flags NAME API_PORT
node_flags() {
    echo --config "$1.toml" --data "$1" --site fra --api "127.0.0.1:$2" --peer "127.0.0.1:$(($2 + 1))" \
        --set "listen.admin=127.0.0.1:$(($2 + 2))"
}

# Usage: chat METHOD FIELDS
chat() {
    curl --silent --fail --max-time 10 --header "authorization: Bearer $ANTIPHON_TOKEN" \
        --json "{\"requestId\": \"request-$RANDOM-$RANDOM\", $2}" \
        "http://$ANTIPHON_ADDR/antiphon.api.v1.ConversationService/$1"
}

# Usage: attach FILE
# Uploads a megabyte of random data, which does not compress, and prints the attachment's ID.
attach() {
    { printf '\x89PNG\r\n\x1a\n' && head -c 1000000 /dev/urandom; } >"$1"
    "$antiphon" conversation attachment upload "$conversation" "$1"
}

objects() { s3 "$s3_url/$1" | grep -o '<Key>[^<]*' | cut -c 6-; }
# Prints how many attachments the backups hold. No other object is as large.
large_objects() { s3 "$s3_url/backups" | grep -oE '<Size>[0-9]{7,}' | wc -l; }
is_deleted() { [[ $(objects backups) != *"$1"* ]]; }
metric_is() { [[ $(curl --silent --fail "$metrics_url" | sed -n "s/^$1[{ ].*\b\([0-9]\)$/\1/p") == "$2" ]]; }
state_is() { [[ $("$antiphon" backup list | awk -v id="$1" '$1 == id { print $2 }') == "$2" ]]; }

start_seaweedfs
{ create_bucket files && create_bucket backups; } || fail "SeaweedFS did not start"
read -ra flags < <(node_flags old "$port")
"$antiphon" init --single-node --routing "$tests/data/routing.toml" "${flags[@]}" \
    --set attachments.bucket=s3://files --set "attachments.endpoint=$s3_url" --set attachments.access_key_id=test \
    >init.log 2>&1 || fail "init failed"
sed -n 's/^recovery key: //p' init.log >recovery-key
serve old "$port"
echo testsecret | "$antiphon" secret set s3-secret-access-key
conversation=$(chat Open '"account": "web-de", "customer": "erika", "language": "de", "text": "Guten Tag"' |
    sed 's/.*"conversationId":"\([^"]*\)".*/\1/')
first_file=$(attach first.png)

echo "-- wrong credentials"
echo wrong | "$antiphon" secret set backup-secret --for backup --url "$s3_url"
"$antiphon" backup configure --to s3://backups/acme --endpoint "$s3_url" --access-key-id test --secret backup-secret \
    --allow-private-host --every off --keep-last 2 --keep-daily 0
refused BACKUP_FAILED "$antiphon" backup create
metric_is antiphon_backup_failed 1 || fail "antiphon_backup_failed is not set"

echo "-- incremental backups"
echo testsecret | "$antiphon" secret set backup-secret --for backup --url "$s3_url"
first=$("$antiphon" backup create)
metric_is antiphon_backup_failed 0 || fail "antiphon_backup_failed is still set"
second_file=$(attach second.png)
second=$("$antiphon" backup create)
(($(large_objects) == 2)) || fail "the second backup did not add exactly the new attachment"

echo "-- retention"
third=$("$antiphon" backup create)
await "the first manifest to be deleted" is_deleted "$first.manifest"
# The remaining backups still need the attachment that the first one uploaded.
"$antiphon" backup verify "$second"
"$antiphon" backup create --full
last=$("$antiphon" backup create)
for id in "$first" "$second" "$third"; do
    await "the objects of $id to be deleted" is_deleted "$id"
done
(($(large_objects) == 2)) || fail "the bucket does not hold one copy of each attachment"
"$antiphon" backup verify

echo "-- data export"
create_bucket analytics
"$antiphon" report data-export configure --to s3://analytics/acme --endpoint "$s3_url" --access-key-id test \
    --secret backup-secret --allow-private-host --every off
"$antiphon" report data-export run
[[ $(objects analytics) == *acme/segments/c1/2*.csv* ]] || fail "the bucket has no exported segments"

echo "-- restore"
kill "$node" && wait "$node"
# The attachments must come from the backup.
[[ $(objects files | wc -l) == 2 ]] || fail "the attachments were not in their bucket"
objects files | while read -r key; do s3 --request DELETE "$s3_url/files/$key"; done
from=(--from s3://backups/acme --endpoint "$s3_url")
read -ra flags < <(node_flags new $((port + 10)))
restore=("$antiphon" backup restore "${from[@]}" --recovery-key-file recovery-key "${flags[@]}")
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=wrong
refused 403 "${restore[@]}"
[[ ! -e new && ! -e new.toml ]] || fail "the refused restore wrote something"
AWS_SECRET_ACCESS_KEY=testsecret
[[ $("$antiphon" backup list "${from[@]}" | grep -c complete) == 2 ]] || fail "the bucket does not list two backups"
"$antiphon" backup verify "$last" "${from[@]}" --recovery-key-file recovery-key
"${restore[@]}"
serve new $((port + 10))
"$antiphon" verify
"$antiphon" conversation attachment download "$conversation" "$first_file" first-copy.png
"$antiphon" conversation attachment download "$conversation" "$second_file" second-copy.png
{ cmp first.png first-copy.png && cmp second.png second-copy.png; } || fail "a restored attachment differs"
# This needs the restored settings and secret.
"$antiphon" backup create

echo "-- unreachable service"
kill -STOP "$weed"
stuck=$("$antiphon" backup create --no-wait)
for number in 1 2 3 4 5; do
    chat Send "\"conversationId\": \"$conversation\", \"text\": \"Nachricht $number\"" >/dev/null ||
        fail "a message failed while the backup was waiting"
done
state_is "$stuck" running || fail "the backup did not wait for the service"
kill -KILL "$weed"
await "the backup to fail" state_is "$stuck" failed
metric_is antiphon_backup_failed 1 || fail "antiphon_backup_failed is not set"
chat Send "\"conversationId\": \"$conversation\", \"text\": \"Danke\"" >/dev/null || fail "a message failed afterward"
[[ $("$antiphon" conversation show "$conversation") == *"Guten Tag"*"Nachricht 5"*Danke* ]] ||
    fail "the transcript is incomplete"
echo "backups in S3: ok"
