#!/usr/bin/env bash
# Stores an attachment of `antiphon dev` in SeaweedFS, and reads it back.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Uses `weed` from the PATH, or else installs it from conda-forge with micromamba.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}") port=17900
source "$(dirname "$0")/../seaweedfs.sh"
export ANTIPHON_ATTACHMENTS_BUCKET=s3://files/chat ANTIPHON_ATTACHMENTS_ENDPOINT=$s3_url
export ANTIPHON_ATTACHMENTS_ACCESS_KEY_ID=test
source "$(dirname "$0")/../dev-cluster.sh"
export ANTIPHON_ADDR=127.0.0.1:$port ANTIPHON_TOKEN=dev
cd "$work"

fail() {
    echo "FAILED: $1" >&2
    tail -n 20 dev.log weed.log >&2
    exit 1
}
api() {
    curl --silent --fail --retry 20 --retry-delay 1 "$url/antiphon.$1" --data "$2" \
        --header 'content-type: application/json' "${@:3}"
}
field() { grep -o "\"$1\": *\"[^\"]*\"" | sed -n '1s/.*"\([^"]*\)"$/\1/p'; }

start_seaweedfs
trap 'kill -KILL "$weed" || true; kill "$node"; wait 2>/dev/null; rm -rf "$work"' EXIT
create_bucket files || fail "SeaweedFS did not start"

token=$(api auth.v1.AuthService/CreateVisitorToken '{"account": "web-us"}' | field token)
id=$(api api.v1.ConversationService/Open '{"requestId": "first", "language": "en", "text": "Hello"}' \
    --header "authorization: Bearer $token" | field conversationId)
{ printf '\x89PNG\r\n\x1a\n'; head -c 3000000 /dev/urandom; } >picture.png

echo wrong | "$antiphon" secret set s3-secret-access-key
! "$antiphon" conversation attachment upload "$id" picture.png || fail "an upload with a wrong secret succeeded"

echo testsecret | "$antiphon" secret set s3-secret-access-key
file=$("$antiphon" conversation attachment upload "$id" picture.png) || fail "the upload failed"
key=$(s3 "$s3_url/files" | grep -o '<Key>chat/[^<]*' | cut -c 6-) || fail "the bucket is empty"
s3 "$s3_url/files/$key" | cmp - picture.png || fail "the object differs from the file"
"$antiphon" conversation attachment download "$id" "$file" copy.png || fail "the download failed"
cmp copy.png picture.png || fail "the download differs from the file"

curl --silent --fail --request DELETE "$filer_url/buckets/files/$key"
! "$antiphon" conversation attachment download "$id" "$file" lost.png || fail "the file did not come from the bucket"
echo "attachments in S3: ok"
