#!/usr/bin/env bash
# Writes format-6.jsonl in this directory: an export by the binary of commit ab13566a, whose data format is 6.
#
# Usage: format-6.sh ANTIPHON_BINARY [FIRST_PORT]
#
# Requires curl and jq.
set -euo pipefail

antiphon=$(realpath "${1:?usage: format-6.sh ANTIPHON_BINARY [FIRST_PORT]}") port=${2:-17800}
here=$(realpath "$(dirname "$0")")

source "$here/../../interop/three-nodes.sh"
export ANTIPHON_ADDR=127.0.0.1:$port ANTIPHON_TOKEN=$admin_token
cd "$work"

"$antiphon" ticket settings | jq '.settings.departments += [{key: "legal", name: "Legal", private: true}]' >tickets.json
"$antiphon" ticket settings --apply tickets.json

curl --silent --show-error --fail-with-body --header "authorization: Bearer $ANTIPHON_TOKEN" \
    --json '{"requestId": "erika", "details": {"name": "Erika Mustermann", "level": "gold"},
        "identities": [{"account": "mail-us", "address": "erika@example.com"}]}' \
    "${urls[0]}/antiphon.customers.v1.CustomerService/CreateCustomer"
ordinary=$("$antiphon" ticket create "Teapot arrived broken" --account mail-us --customer erika@example.com)
"$antiphon" ticket comment "$ordinary" "A replacement is on its way. 已补发。"
"$antiphon" ticket create "Claim for damages" --account mail-us --customer erika@example.com --department legal \
    --comment "Our lawyer advises a settlement."

"$antiphon" export "$here/format-6.jsonl"
