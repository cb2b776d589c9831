//! Applies the records of the `customers` service: erasure tombstones and routing facts. Also
//! refuses anonymous visitors when the disks are nearly full.
//!
//! The records are read from the local replica. A cell without such records computes no hash.

use acd::command::Open;
use acd::conversation::Conversation;
use ports::requests::access::customer_access::is_anonymous;
use ports::requests::access::visibility::UNPROVEN_PREFIX;
use ports::requests::disk_room::anonymous_quota_bytes;
use ports::requests::errors::disks_full;
use ports::requests::shared_records::customer_records::{
    IDENTITY, RoutingFacts, TOMBSTONE, Tombstone, conversation_tombstone_id, identity_id,
};
use prost::Message as _;
use proto_api::v1::{Principal, Refusal};
use records::{Key, Records};
use types::ids::{AccountId, ConversationId, CustomerKey};
use types::routing_config::{ATTRIBUTES_MAX, CustomerAttribute, RoutingConfig};

use crate::actors::CellHandle;
use crate::handlers::LeaderHandler;
use crate::handlers::staff::access::missing;

type Identity<'a> = (&'a AccountId, &'a CustomerKey);

/// Returns the key of an identity's record, unless the cell has no record of that kind.
fn key(records: &Records, kind: &str, identity: Identity<'_>) -> Option<Key> {
    let has_any = records.usage_of(kind).records > 0;
    has_any.then(|| Key::new(kind, &identity_id(identity.0.as_str(), identity.1.as_str())))
}

fn erased_wall_ms(records: &Records, identity: Identity<'_>) -> Option<u64> {
    let found = records.get(&key(records, TOMBSTONE, identity)?)?;
    // A corrupt tombstone hides everything.
    Some(Tombstone::decode(&*found.value).map_or(u64::MAX, |it| it.erased_wall_ms))
}

/// Returns true if a conversation has ended, and was opened before its customer was erased or has a
/// tombstone of its own.
pub(crate) fn is_erased(records: &Records, found: &Conversation) -> bool {
    let identity = (&found.account, &found.customer);
    let has_own_tombstone = || {
        key(records, TOMBSTONE, identity).is_some_and(|key| {
            let id = conversation_tombstone_id(key.id(), found.id.index.0, found.created_wall_ms);
            records.get(&Key::new(TOMBSTONE, &id)).is_some()
        })
    };
    let is_customer_erased = || {
        erased_wall_ms(records, identity)
            .is_some_and(|erased_ms| found.created_wall_ms <= erased_ms)
    };
    found.phase.is_over() && (is_customer_erased() || has_own_tombstone())
}

/// Returns when a customer was last erased in a cell, in Unix milliseconds.
pub(crate) fn erased_wall_ms_in(replica: &CellHandle, identity: Identity<'_>) -> Option<u64> {
    replica.view().with(|cell, _| erased_wall_ms(cell.state().records(), identity))
}

/// Returns the routing facts that a cell has for an identity, if they can be read.
async fn routing_facts(replica: &CellHandle, identity: Identity<'_>) -> Option<RoutingFacts> {
    let records = replica.view().records();
    let key = key(&records, IDENTITY, identity)?;
    let pool = &replica.env().disk_reads;
    let found = ports::look_up_records(pool, records, move |records| records.get(&key)).await;
    RoutingFacts::decode(&*found.ok()??.value).ok()
}

impl LeaderHandler {
    /// Returns true if a conversation has ended and was opened before its customer was erased.
    pub(crate) fn is_erased(&self, found: &Conversation) -> bool {
        found.phase.is_over()
            && self.handle.view().with(|cell, _| is_erased(cell.state().records(), found))
    }

    /// Refuses an erased conversation, which is either `archived` or in memory.
    pub(crate) fn check_not_erased(
        &self,
        id: ConversationId,
        archived: Option<&Conversation>,
    ) -> Result<(), Refusal> {
        let view = self.handle.view();
        let here = view.with(|cell, _| cell.conversation(id).cloned());
        match here.as_deref().or(archived) {
            Some(found) if self.is_erased(found) => Err(missing(id)),
            _ => Ok(()),
        }
    }

    /// Adds the level and tags of the customer's profile to `open`, unless the caller is an
    /// anonymous visitor or the sender is not proven. If the profile cannot be read, the customer is
    /// served without them.
    pub(crate) async fn add_profile_attributes(&self, open: &mut Open, caller: Option<&Principal>) {
        if is_anonymous(caller) || open.request_id.to_string().starts_with(UNPROVEN_PREFIX) {
            return;
        }
        let mut facts = None;
        for replica in self.replicas_of(&open.account) {
            facts = routing_facts(&replica, (&open.account, &open.customer)).await;
            if facts.is_some() {
                break;
            }
        }
        self.handle.view().with(|cell, _| {
            if let Some((facts, config)) = facts.zip(cell.state().routing_config()) {
                append_facts(open, &facts, config);
            }
        });
    }

    /// Refuses a new conversation of an anonymous visitor once the disks are nearly full. The
    /// remaining room is for staff, for customers who are known, and for unfinished work.
    pub(crate) fn check_disk_room(
        &self,
        open: &Open,
        caller: Option<&Principal>,
    ) -> Result<(), Refusal> {
        let Some(control) = self.control_records.as_ref().filter(|_| is_anonymous(caller)) else {
            return Ok(());
        };
        let quota_bytes = anonymous_quota_bytes(&control(), self.cell.0);
        let is_refused = self.handle.view().with(|cell, _| {
            cell.state().records().usage().bytes >= quota_bytes
                && cell.state().joined_by(open).is_none()
        });
        if is_refused { Err(disks_full()) } else { Ok(()) }
    }
}

/// Appends the facts that `config` declares, as far as they fit. A level in the request takes
/// precedence.
fn append_facts(open: &mut Open, facts: &RoutingFacts, config: &RoutingConfig) {
    let tags = facts.tags.iter().map(|tag| ("tag", tag));
    for (name, value) in std::iter::once(("level", &facts.level)).chain(tags) {
        let Ok(id) = name.parse() else { continue };
        let mut attribute = CustomerAttribute { name: id, value: value.as_str().into() };
        config.normalize_attribute(&mut attribute);
        let is_given = open.attributes.iter().any(|given| {
            given.name == attribute.name && (name == "level" || given.value == attribute.value)
        });
        let is_declared = !value.is_empty() && config.check_attribute(&attribute).is_ok();
        if is_declared && !is_given && open.attributes.len() < ATTRIBUTES_MAX {
            open.attributes.push(attribute);
            open.profile_attributes += 1;
        }
    }
}
