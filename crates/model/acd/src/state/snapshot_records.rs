//! Converts a cell's state to and from a sequence of snapshot records.
//!
//! Records have a deterministic order. Taking a snapshot copies only pointers, and indexes are
//! rebuilt on load. The `codec` crate serializes the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use records::{Part, Records};
use types::ids::{AgentId, CellId, LogIndex, QueueId, RoutingConfigVersion};
use types::routing_config::{RoutingConfig, VersionedRoutingConfig};

use super::meta::Meta;
use super::queue_stats::{CustomerRecord, EndedOffer, QueueRecord};
use super::shards::ShardedMap;
use super::{CustomerRecordKey, OFFER_SHARDS, OfferKey, State, offer_key};
use crate::Cell;
use crate::agent::Agent;
use crate::conversation::Conversation;
use crate::cross_cell::{CrossCellState, InboundReservations, OutboundRequests, RemoteAgent};

/// One record of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotRecord {
    /// The cell metadata. Always the first record.
    Meta(Box<Meta>),
    /// A routing configuration that is active or still referenced. Ordered by version.
    RoutingConfig(VersionedRoutingConfig),
    /// A queue record. Ordered by queue ID.
    Queue(Arc<QueueRecord>),
    /// An agent record. Ordered by agent ID.
    Agent(Arc<Agent>),
    /// An ended offer. Ordered by shard and number.
    EndedOffer(EndedOffer),
    /// The remote agent requests to another cell. Ordered by that cell.
    RemoteRequests(CellId, OutboundRequests),
    /// The capacity of this cell's agents that is reserved for another cell's conversations.
    /// Ordered by that cell.
    Reservations(CellId, InboundReservations),
    /// The remote agent of a conversation. Ordered by conversation.
    RemoteAgent(LogIndex, RemoteAgent),
    /// A customer record. Ordered by shard and key.
    Customer(Arc<CustomerRecord>),
    /// A conversation. Ordered by shard and ID.
    Conversation(Arc<Conversation>),
    /// A part of the record store.
    Store(Part),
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
    #[error("the snapshot of cell c{cell} contains a conversation of cell c{found}")]
    ForeignConversation {
        /// The cell that the snapshot belongs to.
        cell: CellId,
        /// The cell that the conversation belongs to.
        found: CellId,
    },
    /// A part of the record store is invalid.
    #[error("{0}")]
    Store(&'static str),
    /// The active routing configuration is missing.
    #[error("the snapshot is missing the active routing configuration (version {version})")]
    RoutingConfigMissing {
        /// The version of the missing configuration.
        version: RoutingConfigVersion,
    },
}

/// An immutable snapshot of a cell's state. It is cheap to create and can be read from another
/// thread.
#[derive(Debug, Clone)]
pub struct CellSnapshot {
    meta: Meta,
    routing_configs: BTreeMap<RoutingConfigVersion, Arc<RoutingConfig>>,
    queues: Arc<BTreeMap<QueueId, Arc<QueueRecord>>>,
    agents: Arc<BTreeMap<AgentId, Arc<Agent>>>,
    ended_offers: Vec<Arc<BTreeMap<OfferKey, EndedOffer>>>,
    cross_cell: Arc<CrossCellState>,
    customers: ShardedMap<CustomerRecordKey, CustomerRecord>,
    conversations: ShardedMap<LogIndex, Conversation>,
    store: Records,
}

impl CellSnapshot {
    /// Returns the cell metadata.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Returns all records in snapshot order. Each is cheap to produce.
    pub fn records(&self) -> impl Iterator<Item = SnapshotRecord> {
        let store = self.store.parts().map(SnapshotRecord::Store);
        self.acd_records().chain(store)
    }

    /// Returns the record store, whose parts end the snapshot.
    pub fn store(&self) -> &Records {
        &self.store
    }

    /// Returns the records that precede those of the record store.
    pub fn acd_records(&self) -> impl Iterator<Item = SnapshotRecord> {
        let meta = std::iter::once(SnapshotRecord::Meta(Box::new(self.meta.clone())));
        let routing_configs = self.routing_configs.iter().map(|(version, config)| {
            SnapshotRecord::RoutingConfig(VersionedRoutingConfig {
                version: *version,
                config: config.clone(),
            })
        });
        let queues = self.queues.values().map(|queue| SnapshotRecord::Queue(queue.clone()));
        let agents = self.agents.values().map(|agent| SnapshotRecord::Agent(agent.clone()));
        let offers = self
            .ended_offers
            .iter()
            .flat_map(|shard| shard.values().cloned().map(SnapshotRecord::EndedOffer));
        let customers =
            self.customers.iter().map(|(_, customer)| SnapshotRecord::Customer(customer.clone()));
        let conversations =
            self.conversations.iter().map(|(_, found)| SnapshotRecord::Conversation(found.clone()));
        let requests = self.cross_cell.remote_requests.iter();
        let requests = requests
            .map(|(cell, requests)| SnapshotRecord::RemoteRequests(*cell, requests.clone()));
        let reservations = self.cross_cell.reservations.iter();
        let reservations = reservations
            .map(|(cell, reservations)| SnapshotRecord::Reservations(*cell, reservations.clone()));
        let remote_agents = self.cross_cell.remote_agents.iter();
        let remote_agents = remote_agents
            .map(|(index, remote_agent)| SnapshotRecord::RemoteAgent(*index, remote_agent.clone()));
        meta.chain(routing_configs)
            .chain(queues)
            .chain(agents)
            .chain(offers)
            .chain(requests)
            .chain(reservations)
            .chain(remote_agents)
            .chain(customers)
            .chain(conversations)
    }
}

impl State {
    /// Returns an immutable snapshot of the state. Only pointers are copied.
    pub fn freeze(&self) -> CellSnapshot {
        CellSnapshot {
            meta: self.meta.clone(),
            routing_configs: self.routing_configs.clone(),
            queues: self.queues.clone(),
            agents: self.agents.clone(),
            ended_offers: self.ended_offers.clone(),
            cross_cell: self.cross_cell.clone(),
            customers: self.customers.clone(),
            conversations: self.conversations.clone(),
            store: self.records.clone(),
        }
    }

    /// Restores a state from snapshot records and rebuilds its indexes.
    ///
    /// # Errors
    /// Returns a `LoadError` if a required record is missing or a record does not belong.
    pub fn from_records(
        records: impl IntoIterator<Item = SnapshotRecord>,
    ) -> Result<Self, LoadError> {
        let mut records = records.into_iter();
        let Some(SnapshotRecord::Meta(meta)) = records.next() else {
            return Err(LoadError::NoMeta);
        };
        let mut state = Self::new(meta.cell);
        state.meta = *meta;
        for record in records {
            state.load(record)?;
        }
        let version = state.meta.config_version;
        if version > RoutingConfigVersion(0) && !state.routing_configs.contains_key(&version) {
            return Err(LoadError::RoutingConfigMissing { version });
        }
        state.rebuild();
        Ok(state)
    }

    fn load(&mut self, record: SnapshotRecord) -> Result<(), LoadError> {
        match record {
            SnapshotRecord::Meta(_) => return Err(LoadError::SecondMeta),
            SnapshotRecord::Store(part) => self.records.restore(part).map_err(LoadError::Store)?,
            SnapshotRecord::RoutingConfig(versioned) => {
                drop(self.routing_configs.insert(versioned.version, versioned.config))
            }
            SnapshotRecord::Queue(queue) => {
                drop(Arc::make_mut(&mut self.queues).insert(queue.name.clone(), queue))
            }
            SnapshotRecord::Agent(agent) => {
                drop(Arc::make_mut(&mut self.agents).insert(agent.name.clone(), agent))
            }
            SnapshotRecord::EndedOffer(ended) => {
                let shard = &mut self.ended_offers[ended.id.n as usize % OFFER_SHARDS];
                Arc::make_mut(shard).insert(offer_key(ended.id), ended);
            }
            SnapshotRecord::RemoteRequests(cell, requests) => {
                drop(self.cross_cell_mut().remote_requests.insert(cell, requests))
            }
            SnapshotRecord::Reservations(cell, reservations) => {
                drop(self.cross_cell_mut().reservations.insert(cell, reservations))
            }
            SnapshotRecord::RemoteAgent(index, remote_agent) => {
                drop(self.cross_cell_mut().remote_agents.insert(index, remote_agent))
            }
            SnapshotRecord::Customer(customer) => {
                let thread = customer.thread.as_ref();
                let key = CustomerRecordKey::new(&customer.account, &customer.customer, thread);
                self.customers.insert(key, customer);
            }
            SnapshotRecord::Conversation(mut conversation) => {
                let found = conversation.id.cell;
                if found != self.meta.cell {
                    return Err(LoadError::ForeignConversation { cell: self.meta.cell, found });
                }
                self.intern_strings(Arc::make_mut(&mut conversation));
                self.conversations.insert(conversation.id.index, conversation);
            }
        }
        Ok(())
    }
}

impl Cell {
    /// Returns an immutable snapshot of the cell's state. Only pointers are copied.
    pub fn freeze(&self) -> CellSnapshot {
        self.state().freeze()
    }

    /// Restores a cell from snapshot records.
    ///
    /// # Errors
    /// Returns a `LoadError` if a required record is missing or a record does not belong.
    pub fn from_records(
        records: impl IntoIterator<Item = SnapshotRecord>,
    ) -> Result<Self, LoadError> {
        State::from_records(records).map(Self::from_state)
    }
}
