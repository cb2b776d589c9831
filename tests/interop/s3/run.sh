#!/usr/bin/env bash
# Stores an attachment of `antiphon dev` in SeaweedFS, and reads it back.
#
# Usage: run.sh ANTIPHON_BINARY
#
# Uses `weed` from the PATH, or else installs it from conda-forge with micromamba.
set -euo pipefail

antiphon=$(realpath "${1:?usage: run.sh ANTIPHON_BINARY}") port=17900
s3_url=http://127.0.0.1:17953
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
s3() { curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user test:testsecret "$@"; }
api() {
    curl --silent --fail --retry 20 --retry-delay 1 "$url/antiphon.$1" --data "$2" \
        --header 'content-type: application/json' "${@:3}"
}
field() { grep -o "\"$1\": *\"[^\"]*\"" | sed -n '1s/.*"\([^"]*\)"$/\1/p'; }

if ! command -v weed >/dev/null; then
    micromamba create --yes --quiet --prefix "$work/seaweedfs" --channel conda-forge seaweedfs
    PATH=$work/seaweedfs/bin:$PATH
fi
cat >s3.json <<'JSON'
{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "test", "secretKey": "testsecret"}]}]}
JSON
mkdir volumes
weed server -dir=volumes -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.port=17950 -master.port.grpc=17960 \
    -volume.port=17951 -volume.port.grpc=17961 -filer.port=17952 -filer.port.grpc=17962 \
    -s3 -s3.port=17953 -s3.port.grpc=17963 -s3.port.iceberg=0 -s3.config=s3.json \
    -master.volumeSizeLimitMB=64 -volume.max=50 >weed.log 2>&1 &
weed=$!
trap 'kill -KILL "$weed" || true; kill "$node"; wait 2>/dev/null; rm -rf "$work"' EXIT
s3 --retry 60 --retry-delay 1 --retry-all-errors --request PUT "$s3_url/files" >/dev/null ||
    fail "SeaweedFS did not start"

token=$(api auth.v1.AuthService/CreateVisitorToken '{"account": "web-us"}' | field token)
id=$(api api.v1.ConversationService/Open '{"requestId": "first", "language": "en", "text": "Hello"}' \
    --header "authorization: Bearer $token" | field conversationId)
{ printf '\x89PNG\r\n\x1a\n'; head -c 3000000 /dev/urandom; } >picture.png

echo wrong | "$antiphon" secret set s3-secret-access-key
! "$antiphon" attachment upload "$id" picture.png || fail "an upload with a wrong secret succeeded"

echo testsecret | "$antiphon" secret set s3-secret-access-key
file=$("$antiphon" attachment upload "$id" picture.png) || fail "the upload failed"
key=$(s3 "$s3_url/files" | grep -o '<Key>chat/[^<]*' | cut -c 6-) || fail "the bucket is empty"
s3 "$s3_url/files/$key" | cmp - picture.png || fail "the object differs from the file"
"$antiphon" attachment download "$id" "$file" copy.png || fail "the download failed"
cmp copy.png picture.png || fail "the download differs from the file"

curl --silent --fail --request DELETE "http://127.0.0.1:17952/buckets/files/$key"
! "$antiphon" attachment download "$id" "$file" lost.png || fail "the file did not come from the bucket"
echo "attachments in S3: ok"
