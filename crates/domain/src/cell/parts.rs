//! Converts a cell's state to and from a sequence of snapshot records.
//!
//! Records have a deterministic order. Taking a snapshot copies only pointers, and indexes are
//! rebuilt on load. The `codec` crate serializes the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Cell;
use super::across::{Across, ClaimsOn, Guest, SlotsFor};
use super::agent::Agent;
use super::conversation::Conversation;
use super::floor::{CustomerRecord, EndedOffer, QueueRecord};
use super::meta::Meta;
use super::shards::Shards;
use super::state::{CustomerAt, OFFER_SHARDS, OfferKey, State, offer_key};
use crate::ids::{AgentId, CellId, LogIndex, PlanVersion, QueueId};
use crate::plan::{FloorPlan, VersionedPlan};

/// One record of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// The cell metadata. Always the first record.
    Meta(Box<Meta>),
    /// A routing configuration that is active or still referenced. Ordered by version.
    Plan(VersionedPlan),
    /// A queue record. Ordered by queue ID.
    Queue(Arc<QueueRecord>),
    /// An agent record. Ordered by agent ID.
    Agent(Arc<Agent>),
    /// An ended offer. Ordered by shard and number.
    EndedOffer(EndedOffer),
    /// The remote agent requests to another cell. Ordered by that cell.
    Claims(CellId, ClaimsOn),
    /// The reservations that another cell holds. Ordered by that cell.
    Slots(CellId, SlotsFor),
    /// The remote agent of a conversation. Ordered by conversation.
    Guest(LogIndex, Guest),
    /// A customer record. Ordered by shard and key.
    Customer(Arc<CustomerRecord>),
    /// A conversation. Ordered by shard and ID.
    Conversation(Arc<Conversation>),
}

/// The reason that snapshot records do not form a valid state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The first record is not the cell metadata.
    #[error("the snapshot does not start with the cell metadata")]
    NoMeta,
    /// The cell metadata appears more than once.
    #[error("the snapshot contains the cell metadata twice")]
    SecondMeta,
    /// The snapshot contains a conversation of another cell.
    #[error("the snapshot of cell {cell} contains a conversation of cell {found}")]
    ForeignConversation {
        /// The cell that the snapshot belongs to.
        cell: CellId,
        /// The cell that the conversation belongs to.
        found: CellId,
    },
    /// The active routing configuration is missing.
    #[error("the snapshot is missing the active routing configuration (version {version})")]
    PlanMissing {
        /// The version of the missing configuration.
        version: PlanVersion,
    },
}

/// An immutable snapshot of a cell's state. It is cheap to create and can be read from another
/// thread.
#[derive(Debug, Clone)]
pub struct FrozenCell {
    meta: Meta,
    plans: BTreeMap<PlanVersion, Arc<FloorPlan>>,
    queues: Arc<BTreeMap<QueueId, Arc<QueueRecord>>>,
    agents: Arc<BTreeMap<AgentId, Arc<Agent>>>,
    ended_offers: Vec<Arc<BTreeMap<OfferKey, EndedOffer>>>,
    across: Arc<Across>,
    customers: Shards<CustomerAt, CustomerRecord>,
    conversations: Shards<LogIndex, Conversation>,
}

impl FrozenCell {
    /// Returns the cell metadata.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Returns all records in snapshot order. Each is cheap to produce.
    pub fn parts(&self) -> impl Iterator<Item = Part> {
        let meta = std::iter::once(Part::Meta(Box::new(self.meta.clone())));
        let plans = self.plans.iter().map(|(version, plan)| {
            Part::Plan(VersionedPlan {
                version: *version,
                plan: plan.clone(),
            })
        });
        let queues = self.queues.values().map(|queue| Part::Queue(queue.clone()));
        let agents = self.agents.values().map(|agent| Part::Agent(agent.clone()));
        let offers = self
            .ended_offers
            .iter()
            .flat_map(|shard| shard.values().cloned().map(Part::EndedOffer));
        let customers = self
            .customers
            .iter()
            .map(|(_, customer)| Part::Customer(customer.clone()));
        let conversations = self
            .conversations
            .iter()
            .map(|(_, found)| Part::Conversation(found.clone()));
        let claims = self.across.claims.iter();
        let claims = claims.map(|(cell, claims)| Part::Claims(*cell, claims.clone()));
        let slots = self.across.slots.iter();
        let slots = slots.map(|(cell, slots)| Part::Slots(*cell, slots.clone()));
        let guests = self.across.guests.iter();
        let guests = guests.map(|(index, guest)| Part::Guest(*index, guest.clone()));
        meta.chain(plans)
            .chain(queues)
            .chain(agents)
            .chain(offers)
            .chain(claims)
            .chain(slots)
            .chain(guests)
            .chain(customers)
            .chain(conversations)
    }
}

impl State {
    /// Returns an immutable snapshot of the state. Only pointers are copied.
    pub fn freeze(&self) -> FrozenCell {
        FrozenCell {
            meta: self.meta.clone(),
            plans: self.plans.clone(),
            queues: self.queues.clone(),
            agents: self.agents.clone(),
            ended_offers: self.ended_offers.clone(),
            across: self.across.clone(),
            customers: self.customers.clone(),
            conversations: self.conversations.clone(),
        }
    }

    /// Restores a state from snapshot records and rebuilds its indexes.
    ///
    /// # Errors
    /// Returns a `LoadError` if a required record is missing or a record does not belong.
    pub fn from_parts(parts: impl IntoIterator<Item = Part>) -> Result<Self, LoadError> {
        let mut parts = parts.into_iter();
        let Some(Part::Meta(meta)) = parts.next() else {
            return Err(LoadError::NoMeta);
        };
        let mut state = Self::new(meta.cell);
        state.meta = *meta;
        for part in parts {
            state.load(part)?;
        }
        let version = state.meta.plan;
        if version > PlanVersion(0) && !state.plans.contains_key(&version) {
            return Err(LoadError::PlanMissing { version });
        }
        state.rebuild();
        Ok(state)
    }

    fn load(&mut self, part: Part) -> Result<(), LoadError> {
        match part {
            Part::Meta(_) => return Err(LoadError::SecondMeta),
            Part::Plan(plan) => drop(self.plans.insert(plan.version, plan.plan)),
            Part::Queue(queue) => {
                drop(Arc::make_mut(&mut self.queues).insert(queue.name.clone(), queue))
            }
            Part::Agent(agent) => {
                drop(Arc::make_mut(&mut self.agents).insert(agent.name.clone(), agent))
            }
            Part::EndedOffer(ended) => {
                let shard = &mut self.ended_offers[ended.id.n as usize % OFFER_SHARDS];
                Arc::make_mut(shard).insert(offer_key(ended.id), ended);
            }
            Part::Claims(cell, claims) => drop(self.across_mut().claims.insert(cell, claims)),
            Part::Slots(cell, slots) => drop(self.across_mut().slots.insert(cell, slots)),
            Part::Guest(index, guest) => drop(self.across_mut().guests.insert(index, guest)),
            Part::Customer(customer) => {
                self.customers.insert(
                    CustomerAt::new(&customer.account, &customer.customer),
                    customer,
                );
            }
            Part::Conversation(mut conversation) => {
                let found = conversation.id.cell;
                if found != self.meta.cell {
                    return Err(LoadError::ForeignConversation {
                        cell: self.meta.cell,
                        found,
                    });
                }
                self.share(Arc::make_mut(&mut conversation));
                self.conversations
                    .insert(conversation.id.index, conversation);
            }
        }
        Ok(())
    }
}

impl Cell {
    /// Returns an immutable snapshot of the cell's state. Only pointers are copied.
    pub fn freeze(&self) -> FrozenCell {
        self.state().freeze()
    }

    /// Restores a cell from snapshot records.
    ///
    /// # Errors
    /// Returns a `LoadError` if a required record is missing or a record does not belong.
    pub fn from_parts(parts: impl IntoIterator<Item = Part>) -> Result<Self, LoadError> {
        State::from_parts(parts).map(Self::from_state)
    }
}
