//! Applies the records of the `customers` service: erasure tombstones and routing facts.
//!
//! Both are read from the local replica. A cell without such records computes no hash.

use acd::command::Open;
use acd::conversation::Conversation;
use prost::Message as _;
use proto_api::v1::{Principal, Refusal, Role};
use records::{Key, Record, Records};
use requests::customer_records::{IDENTITY, RoutingFacts, TOMBSTONE, Tombstone, identity_id};
use types::ids::{AccountId, ConversationId, CustomerKey};
use types::routing_config::{ATTRIBUTES_MAX, CustomerAttribute, RoutingConfig};

use super::LeaderHandler;
use crate::staff_access::missing;

type Identity<'a> = (&'a AccountId, &'a CustomerKey);

fn record<'a>(records: &'a Records, kind: &str, identity: Identity<'_>) -> Option<&'a Record> {
    if records.usage_of(kind).records == 0 {
        return None;
    }
    let id = identity_id(identity.0.as_str(), identity.1.as_str());
    records.get(&Key::new(kind, &id)).map(|found| &**found)
}

impl LeaderHandler {
    /// Returns when a customer was last erased, in Unix milliseconds.
    pub(crate) fn erased_wall_ms(&self, identity: Identity<'_>) -> Option<u64> {
        self.handle.view().with(|cell, _| {
            let found = record(cell.state().records(), TOMBSTONE, identity)?;
            // A corrupt tombstone hides everything.
            Some(Tombstone::decode(&*found.value).map_or(u64::MAX, |it| it.erased_wall_ms))
        })
    }

    /// Returns true if a conversation has ended and was opened before its customer was erased.
    pub(crate) fn is_erased(&self, found: &Conversation) -> bool {
        found.phase.is_over()
            && self
                .erased_wall_ms((&found.account, &found.customer))
                .is_some_and(|erased_ms| found.created_wall_ms <= erased_ms)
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
    /// anonymous visitor.
    pub(crate) fn add_profile_attributes(&self, open: &mut Open, caller: Option<&Principal>) {
        if caller.is_some_and(|caller| caller.role() == Role::Customer && !caller.verified) {
            return;
        }
        self.handle.view().with(|cell, _| {
            let state = cell.state();
            let found = record(state.records(), IDENTITY, (&open.account, &open.customer));
            let facts = found.and_then(|found| RoutingFacts::decode(&*found.value).ok());
            if let Some((facts, config)) = facts.zip(state.routing_config()) {
                append_facts(open, &facts, config);
            }
        });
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
