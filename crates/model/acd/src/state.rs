//! The state of a cell: the stored records and the indexes derived from them.
//!
//! Everything except `indexes` is included in a snapshot, and the same log always produces the same
//! state. See `evolve` for how the state changes and `views` for the statistics shown to
//! supervisors.

pub mod bucket_ownership;
pub mod checkpoint;
pub mod deadlines;
mod era;
pub mod indexes;
pub mod meta;
pub mod queue_stats;
pub mod shards;
pub mod snapshot_records;
pub mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use records::Records;
use types::ids::{
    AccountId, AgentId, CellId, CellTime, ChannelId, ConversationId, CustomerKey, LogIndex,
    OfferId, QueueId, RoutingConfigVersion, ThreadId,
};
use types::routing_config::{ChannelConfig, Distribution, QueueConfig, RoutingConfig};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::agent::Agent;
use super::command::{CustomerThread, Open};
use super::conversation::Conversation;
use super::cross_cell::CrossCellState;
use crate::state::indexes::CellIndexes;
use crate::state::meta::Meta;
use crate::state::queue_stats::{CustomerRecord, EndedOffer, QueueRecord};
use crate::state::shards::{ShardKey, ShardedMap};

/// Number of shards for conversations and for customers. With a million entries, a shard holds
/// about a thousand pointers, which the first write to it after a snapshot copies.
pub const SHARDS: usize = 1_024;
/// Number of shards for ended offers.
pub const OFFER_SHARDS: usize = 64;
/// Maximum number of routing configurations retained for conversations that refer to them. Above
/// this, conversations that use the oldest are switched to its successor.
pub const ROUTING_CONFIGS_MAX: usize = 16;
/// Maximum number of conversations in a cell, including ended ones that are not archived yet. At 4
/// KiB each, this is 8 GiB.
pub const CONVERSATIONS_MAX: u64 = 2_000_000;
/// Number of conversations at which a cell refuses new asynchronous ones. The remaining fifth of
/// [`CONVERSATIONS_MAX`] stays free for live chats.
pub const ASYNCHRONOUS_CONVERSATIONS_MAX: u64 = CONVERSATIONS_MAX / 5 * 4;

/// The settings used for a channel that the routing configuration no longer defines.
pub(crate) const UNKNOWN_CHANNEL: ChannelConfig = ChannelConfig::WEB;

/// The key of one of this cell's offers: its number and the agent's cell. Each pair of cells
/// numbers offers separately.
pub(crate) type OfferKey = (u64, CellId);

/// Returns the lookup key for one of this cell's offers.
pub(crate) fn offer_key(offer: OfferId) -> OfferKey {
    (offer.n, offer.agent_cell)
}

/// The key of a customer record in the sharded map.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CustomerRecordKey {
    hash: u64,
    account: AccountId,
    customer: CustomerKey,
    thread: Option<ThreadId>,
}

/// Returns a hash of a customer that is the same on every replica.
pub(crate) fn customer_hash(account: &AccountId, customer: &CustomerKey) -> u64 {
    let seed = xxh3_64(account.as_str().as_bytes());
    xxh3_64_with_seed(customer.as_str().as_bytes(), seed)
}

impl CustomerRecordKey {
    /// Creates the key for a thread of a customer on a channel account.
    pub fn new(account: &AccountId, customer: &CustomerKey, thread: Option<&ThreadId>) -> Self {
        let seed = customer_hash(account, customer);
        Self {
            hash: thread.map_or(seed, |thread| xxh3_64_with_seed(thread.as_str().as_bytes(), seed)),
            account: account.clone(),
            customer: customer.clone(),
            thread: thread.cloned(),
        }
    }

    /// Creates the key for a conversation's thread.
    pub(crate) fn of(conversation: &Conversation) -> Self {
        Self::new(&conversation.account, &conversation.customer, conversation.thread.as_ref())
    }

    /// Creates the key for a thread that a command or an event names.
    pub(crate) fn named(named: &CustomerThread) -> Self {
        Self::new(&named.account, &named.customer, named.thread.as_ref())
    }
}

impl ShardKey for CustomerRecordKey {
    fn shard(&self) -> u64 {
        self.hash
    }
}

impl ShardKey for LogIndex {
    fn shard(&self) -> u64 {
        self.0
    }
}

/// The complete state of a cell.
#[derive(Debug, Clone)]
pub struct State {
    pub(crate) meta: Meta,
    pub(crate) routing_configs: BTreeMap<RoutingConfigVersion, Arc<RoutingConfig>>,
    pub(crate) queues: Arc<BTreeMap<QueueId, Arc<QueueRecord>>>,
    pub(crate) agents: Arc<BTreeMap<AgentId, Arc<Agent>>>,
    pub(crate) ended_offers: Vec<Arc<BTreeMap<OfferKey, EndedOffer>>>,
    pub(crate) cross_cell: Arc<CrossCellState>,
    pub(crate) customers: ShardedMap<CustomerRecordKey, CustomerRecord>,
    pub(crate) conversations: ShardedMap<LogIndex, Conversation>,
    pub(crate) records: Records,
    pub(crate) indexes: CellIndexes,
}

/// Compares only the stored state, which determines the indexes.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.meta == other.meta
            && self.routing_configs == other.routing_configs
            && self.queues == other.queues
            && self.agents == other.agents
            && self.ended_offers == other.ended_offers
            && self.cross_cell == other.cross_cell
            && self.customers == other.customers
            && self.conversations == other.conversations
            && self.records == other.records
    }
}

impl State {
    /// Creates the state of a cell that has applied no entries.
    pub fn new(cell: CellId) -> Self {
        Self {
            meta: Meta::new(cell),
            routing_configs: BTreeMap::new(),
            queues: Arc::default(),
            agents: Arc::default(),
            ended_offers: vec![Arc::default(); OFFER_SHARDS],
            cross_cell: Arc::default(),
            customers: ShardedMap::new(SHARDS),
            conversations: ShardedMap::new(SHARDS),
            records: Records::default(),
            indexes: CellIndexes::default(),
        }
    }

    /// Returns the cell's record store and event feed.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// Returns the cell metadata.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Returns the current time on the cell's own clock, which never goes backward.
    pub fn now(&self) -> CellTime {
        self.meta.now
    }

    /// Returns the active routing configuration, if any.
    pub fn routing_config(&self) -> Option<&Arc<RoutingConfig>> {
        self.routing_configs.get(&self.meta.config_version)
    }

    /// Returns the routing configuration with this version. A dropped version resolves to its
    /// successor.
    pub fn routing_config_at(&self, version: RoutingConfigVersion) -> Option<&Arc<RoutingConfig>> {
        let found = self.meta.aliases.get(&version).copied().unwrap_or(version);
        self.routing_configs.get(&found)
    }

    /// Returns the conversation with this ID, if it is in the state.
    pub fn conversation(&self, id: ConversationId) -> Option<&Arc<Conversation>> {
        if id.cell == self.meta.cell { self.conversations.get(&id.index) } else { None }
    }

    /// Returns all conversations in a deterministic order.
    pub fn conversations(&self) -> impl Iterator<Item = &Arc<Conversation>> {
        self.conversations.iter().map(|(_, conversation)| conversation)
    }

    /// Returns the number of conversation shards.
    pub fn conversation_shard_count(&self) -> usize {
        self.conversations.shard_count()
    }

    /// Returns the conversations of one shard, so that callers can scan the state incrementally.
    pub fn conversations_in_shard(&self, shard: usize) -> impl Iterator<Item = &Arc<Conversation>> {
        self.conversations.shard_values(shard)
    }

    /// Returns an agent's record.
    pub fn agent(&self, name: &AgentId) -> Option<&Arc<Agent>> {
        self.agents.get(name)
    }

    /// Returns all agents, ordered by ID.
    pub fn agents(&self) -> impl Iterator<Item = &Arc<Agent>> {
        self.agents.values()
    }

    /// Returns a queue's record.
    pub fn queue(&self, name: &QueueId) -> Option<&Arc<QueueRecord>> {
        self.queues.get(name)
    }

    /// Returns all queues, ordered by ID.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<QueueRecord>> {
        self.queues.values()
    }

    /// Returns the record of a conversation's thread.
    pub fn customer_of(&self, conversation: &Conversation) -> Option<&Arc<CustomerRecord>> {
        self.customers.get(&CustomerRecordKey::of(conversation))
    }

    /// Returns the record of the thread that an `Open` names.
    pub fn customer_for(&self, open: &Open) -> Option<&Arc<CustomerRecord>> {
        let key = CustomerRecordKey::new(&open.account, &open.customer, open.thread.as_ref());
        self.customers.get(&key)
    }

    /// Returns the open conversation that an `Open` would join, if any.
    pub fn joined_by(&self, open: &Open) -> Option<&Arc<Conversation>> {
        self.conversation(self.customer_for(open)?.open?)
    }

    /// Returns a customer's conversations in all threads, open or ended, most recently opened first.
    pub fn customer_conversations<'s>(
        &'s self,
        account: &'s AccountId,
        customer: &'s CustomerKey,
    ) -> impl Iterator<Item = &'s Arc<Conversation>> {
        let hash = customer_hash(account, customer);
        let keys = self.indexes.by_customer.range((hash, LogIndex(0))..=(hash, LogIndex(u64::MAX)));
        let found = keys.rev().filter_map(move |(_, index)| self.conversations.get(index));
        found.filter(move |found| found.account == *account && found.customer == *customer)
    }

    /// Returns the conversation that a new one would follow: the customer's latest in any thread.
    pub fn previous_for(&self, open: &Open) -> Option<ConversationId> {
        let of_thread = self.customer_for(open).and_then(|record| record.last).or(open.previous);
        let newest = self.customer_conversations(&open.account, &open.customer).next();
        of_thread.into_iter().chain(newest.map(|found| found.id)).max_by_key(|id| id.index)
    }

    /// Returns an ended offer, if it is still retained.
    pub fn ended_offer(&self, offer: OfferId) -> Option<&EndedOffer> {
        self.ended_offers
            .get(offer.n as usize % OFFER_SHARDS)?
            .get(&offer_key(offer))
            .filter(|ended| ended.id == offer)
    }

    /// Returns the conversation of an offer that is open, or ended and still retained.
    pub fn conversation_of(&self, offer: OfferId) -> Option<ConversationId> {
        let open = self.offered(offer).map(|found| found.id);
        open.or_else(|| self.ended_offer(offer).map(|ended| ended.conversation))
    }

    /// Returns the conversation of an open offer. Returns `None` for another cell's offer, whose
    /// number has no meaning here.
    pub fn offered(&self, offer: OfferId) -> Option<&Arc<Conversation>> {
        let offers = &self.indexes.offers;
        let is_local = offer.cell == self.meta.cell;
        let index = offers.get(&offer_key(offer)).filter(|_| is_local)?;
        self.conversations.get(index)
    }

    /// Returns the rules of a conversation's queue, from the routing configuration version that was
    /// active when it entered the queue.
    pub(crate) fn rules(&self, conversation: &Conversation) -> Option<&QueueConfig> {
        self.queue_config(conversation.pinned, &conversation.queue)
    }

    /// Returns a queue's rules in a routing configuration version, or its last known rules if that
    /// version lacks the queue.
    pub(crate) fn queue_config(
        &self,
        version: RoutingConfigVersion,
        queue: &QueueId,
    ) -> Option<&QueueConfig> {
        let pinned = self.routing_config_at(version).and_then(|config| config.queues.get(queue));
        pinned.or_else(|| self.queues.get(queue).map(|record| &*record.config))
    }

    /// Returns a channel's settings from the active routing configuration.
    pub(crate) fn channel(&self, channel: &ChannelId) -> &ChannelConfig {
        self.routing_config()
            .and_then(|config| config.channels.get(channel))
            .unwrap_or(&UNKNOWN_CHANNEL)
    }

    /// Returns the settings of a conversation's channel from the routing configuration version that
    /// was active when it entered its queue.
    pub(crate) fn pinned_channel(&self, conversation: &Conversation) -> &ChannelConfig {
        let config = self.routing_config_at(conversation.pinned);
        let pinned = config.and_then(|config| config.channels.get(&conversation.channel));
        pinned.unwrap_or_else(|| self.channel(&conversation.channel))
    }

    /// Returns how a queue distributes conversations under a routing configuration version. A queue
    /// that the version lacks makes offers, so that it drains.
    pub(crate) fn distribution(
        &self,
        version: RoutingConfigVersion,
        queue: &QueueId,
    ) -> Distribution {
        let rules = self.routing_config_at(version).and_then(|config| config.queues.get(queue));
        rules.map_or(Distribution::Both, |rules| rules.distribution)
    }

    /// Returns true if a queue is paused by the routing configuration or by a supervisor.
    pub fn is_paused(&self, queue: &QueueId) -> bool {
        let record = self.queues.get(queue);
        self.is_paused_by_config(queue) || record.is_some_and(|record| record.paused_by().is_some())
    }

    /// Returns true if a queue is paused by the routing configuration and not by a supervisor.
    pub(crate) fn is_paused_by_config_only(&self, queue: &QueueId) -> bool {
        let record = self.queues.get(queue);
        self.is_paused_by_config(queue) && record.is_none_or(|record| record.paused_by().is_none())
    }

    /// Returns true if the active routing configuration pauses a queue.
    pub(crate) fn is_paused_by_config(&self, queue: &QueueId) -> bool {
        self.routing_config()
            .and_then(|config| config.queues.get(queue))
            .is_some_and(|config| config.paused)
    }

    /// Returns a queue's record mutably.
    pub(crate) fn queue_mut(&mut self, queue: &QueueId) -> Option<&mut QueueRecord> {
        Arc::make_mut(&mut self.queues).get_mut(queue).map(Arc::make_mut)
    }

    /// Returns an agent's record mutably. Use this only for fields that no index depends on.
    pub(crate) fn agent_mut(&mut self, agent: &AgentId) -> Option<&mut Agent> {
        Arc::make_mut(&mut self.agents).get_mut(agent).map(Arc::make_mut)
    }
}
