#!/usr/bin/env bash
# Writes the golden files of a release to VERSION.tar.gz in this directory. README.md describes them.
#
# Usage: generate.sh ANTIPHON_BINARY [FIRST_PORT]
#
# Requires curl and jq. Takes eleven minutes, because a conversation is archived ten minutes after it ends.
set -euo pipefail

antiphon=$(realpath "${1:?usage: generate.sh ANTIPHON_BINARY [FIRST_PORT]}") port=${2:-17800}
here=$(realpath "$(dirname "$0")")
version=$("$antiphon" --version | cut -d ' ' -f 2)
[ ! -e "$here/$version.tar.gz" ] || { echo "$version already has golden files. Set the new version first." >&2 && exit 1; }

# Tiny segments and frequent snapshots fill the journal with little data. Retention is as long as possible.
export ANTIPHON_LIMITS_LOG_SEGMENT_MIB=0 ANTIPHON_RAFT_SNAPSHOT_THRESHOLD_MIB=0 ANTIPHON_RAFT_TRAILING_ENTRIES=0
export ANTIPHON_STORAGE_JOURNAL_RETENTION_DAYS=3650
source "$here/../../interop/three-nodes.sh"
export ANTIPHON_ADDR=127.0.0.1:$port ANTIPHON_TOKEN=$admin_token
cd "$work"
mkdir golden

# Usage: api SERVICE/METHOD FIELDS
api() {
    curl --silent --show-error --fail-with-body --header "authorization: Bearer $ANTIPHON_TOKEN" \
        --json "{\"requestId\": \"request-$RANDOM-$RANDOM\", $2}" "${urls[0]}/antiphon.$1"
}

# Usage: open CUSTOMER TEXT
open() {
    api api.v1.ConversationService/Open "\"account\": \"golden\", \"queue\": \"golden\", \"language\": \"de\",
        \"customer\": \"$1\", \"text\": \"$2\"" | jq --exit-status --raw-output .conversationId
}

# Usage: send CONVERSATION TEXT
send() {
    api api.v1.ConversationService/Send "\"conversationId\": \"$1\", \"text\": \"$2\""
}

configure_routing() {
    cat "$here/../../../deploy/routing.toml" - >routing.toml <<'TOML'
[channel_account.golden]
channel = "email"
site = "fra"
queue = "golden"

[queue.golden]
skills = { account = 5 }
languages = { de = 5 }
overflow = [{ after = "10m", any_agent = true }]
when_isolated = "spool"
TOML
    "$antiphon" routing apply routing.toml --yes
    "$antiphon" settings set attachments size_bytes_max=$((20 << 20))
    "$antiphon" retention set --audit forever
}

# Stores records of the services, in the control group and in the cell of fra.
add_records() {
    echo 'correct horse battery staple' | "$antiphon" user add maria --role admin --password-stdin
    "$antiphon" api-key create crm --scope cluster:read >golden/api-key
    echo 'not a real secret' | "$antiphon" secret set crm-signing-key
    "$antiphon" api CreateCustomer identities.0.account=golden identities.0.address=erika \
        details.name='Erika Mustermann' details.tags=vip details.fields.plan=gold
    "$antiphon" api SetCannedReply reply.shortcut=thanks reply.shared=true reply.text='Thank you for waiting.'
    "$antiphon" channel widget set web-de --enabled true --title 'Acme Hilfe'
    "$antiphon" webhook add http://127.0.0.1:9/ --allow-private-host --type 'agent.*' \
        --description 'Agent feed' >/dev/null
    echo "whsec_$(head -c 24 /dev/zero | base64)" |
        "$antiphon" channel set mail-us --adapter custom --option api_url=http://127.0.0.1:9 --secret secret \
            --allow-private-host
    "$antiphon" settings set hotline phone-us number=+18005550100 sources=192.0.2.0/24 \
        targets.0.site=iad targets.0.uri=sip:help@192.0.2.5 targets.0.weight=1
    "$antiphon" settings set callbacks web-de phone=true
    "$antiphon" settings set wallboard waiting=42
    "$antiphon" api PostTeamMessage room=all text='Good morning'
    "$antiphon" settings set playbook storm description='Bad weather' offer_callbacks=true
    local incident
    incident=$("$antiphon" api OpenIncident details.title='Payments are slow' details.kind=technical_fault \
        details.severity=major details.scope.accounts=web-us --print incident_id)
    "$antiphon" api ResolveIncident incident_id="$incident"
}

# Stores a ticket with a custom field and an organization, which a view, an SLA policy and the reports use.
add_categorized_ticket() {
    local condition='{"all": [{"field": "CONDITION_FIELD_CUSTOM", "key": "product", "comparison": "COMPARISON_IS",
        "values": ["kettle"]}]}'
    api tickets.v1.TicketService/SetTicketSettings '"settings": {
        "types": [{"key": "question", "name": "Question"}], "currency": "EUR",
        "fields": [{"key": "product", "name": "Product", "kind": "FIELD_KIND_CHOICE", "options": ["kettle", "cup"]}],
        "slaPolicies": [{"name": "Kettles", "firstResponseMinutes": 60, "conditions": {"matching": '"$condition"'}}]}'
    api tickets.v1.TicketService/SaveTicketView '"view": {"name": "All kettles", "shared": true,
        "filter": {"conditions": {"matching": '"$condition"'}}}'

    "$antiphon" api CreateOrganization organization.name='Teehaus Nord' organization.domains=teehaus.example
    "$antiphon" api UpsertCustomer external_id=1001 changes.name='Jo Weber' changes.organization='Teehaus Nord' \
        identities.0.account=golden identities.0.address=jo@teehaus.example
    "$antiphon" api CreateTicket subject=Wasserkocher account=golden customer=jo@teehaus.example \
        changes.fields.product=kettle
}

replay_dialogues() {
    head -n 2 "$here/../dialogues-en.jsonl" >dialogues.jsonl
    "$antiphon" replay dialogues.jsonl --yes
}

# Ends a conversation that has an attachment and a tag, and a few that agents have answered.
add_ended_conversations() {
    local id file
    id=$(open erika 'Wo ist mein Paket? 包裹在哪里？')
    echo 'Order 4711: one teapot' >receipt.txt
    file=$("$antiphon" conversation attachment upload "$id" receipt.txt)
    api api.v1.ConversationService/Send "\"conversationId\": \"$id\", \"text\": \"Hier ist der Beleg.\",
        \"attachments\": [{\"id\": \"$file\"}]"
    "$antiphon" api TagConversation conversation_id="$id" add=delivery
    "$antiphon" conversation close "$id" --reason solved --yes
    echo "$id" >golden/archived-id
    echo "$file" >golden/attachment-id
    replay_dialogues
}

is_archived() {
    "$antiphon" conversation search --account golden --customer erika --output json | grep -q "$(<golden/archived-id)"
}

add_backups() {
    sed -n 's/^recovery key: //p' init.log >golden/recovery-key
    "$antiphon" backup configure --to "$work/golden/backup-encrypted" --every off --encrypt true
    "$antiphon" backup create
    "$antiphon" backup configure --to "$work/golden/backup-plain" --encrypt false
    "$antiphon" backup create
}

# Usage: force_snapshot GROUP COMMAND...
# Repeats a command that writes to the group's log until the group takes a snapshot.
force_snapshot() {
    local pattern=fra/snapshots/000000000$1-*.snap before
    before=$(echo $pattern)
    while [[ $(echo $pattern) == "$before" ]]; do
        "${@:2}" >/dev/null 2>padding.log || { cat padding.log >&2 && exit 1; }
    done
}

# Moves everything so far into snapshots, and then fills the log again, so that both have something to decode.
add_snapshots() {
    local padding customer
    padding=$(printf '%02000d' 0)
    customer=$("$antiphon" api GetCustomer identity.account=golden identity.address=erika --print customer.customer_id)
    force_snapshot 0 "$antiphon" api SetCannedReply reply.shortcut=padding reply.shared=true reply.text="$padding"
    force_snapshot 1 "$antiphon" settings set customer "$customer" fields.padding="${padding::200}"
    echo 'correct horse battery staple' | "$antiphon" user add sam --role supervisor --password-stdin
    replay_dialogues
    send "$(<golden/open-id)" 'Ich habe eine Frage.'
}

spool_message() {
    send "$(<golden/open-id)" 'Sind Sie noch da?' || true
    [[ $("$antiphon" cluster spool list fra-n1) == *max* ]]
}

# Cuts fra off, so that it spools a message, and then makes it a cluster of its own.
isolate_and_stop() {
    kill -KILL "${pids[1]}" "${pids[2]}"
    # The leader appends this message to its log before it notices that it has no quorum.
    send "$(<golden/open-id)" 'Hallo?' || true
    await_cluster spool_message
    kill "${pids[0]}"
    wait "${pids[0]}"
    "$antiphon" recover --config fra.toml --accept-data-loss
    mv fra golden/data
}

configure_routing
add_records
add_categorized_ticket
add_ended_conversations
sleep 600
await_cluster is_archived
open max 'Guten Tag' >golden/open-id
add_snapshots
add_backups
isolate_and_stop
# Retention also deletes the oldest segments first. Two are enough, and keep the file small.
printf '%s\n' golden/data/journal/*.wal | head -n -2 | xargs rm -f
ls golden/data/{archive/1/*.seg,attachments/*/*/*,journal/*.wal} >/dev/null
tar --create --directory golden --sort name --owner 0 --group 0 --numeric-owner . | gzip -9 >"$here/$version.tar.gz"
echo "wrote $here/$version.tar.gz"
