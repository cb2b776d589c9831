//! The test harness: a cell with a routing configuration, and concise helpers to drive it.
//!
//! Every command is applied as its own log entry, and all invariants are checked after each entry.
//! This module also exposes the few private items that the `acd-tests` crate needs.

#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "test code")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::ids::*;
use types::routing_config::*;

use crate::archive::ArchivedUpto;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Opened, Owned, Reply, Sent};
use crate::command::*;
use crate::conversation::transcript::Item;
use crate::conversation::{Conversation, Offer, Phase};
use crate::event::{Event, OfferMade};
use crate::invariants::{InvariantChecker, check_invariants, check_state_transition};
use crate::state::checkpoint::Digest;
use crate::state::views::QueueView;
use crate::{Applied, Cell, State};

pub use crate::apply::RECLASS_MAX;
pub use crate::defects::{IN_DEADLINE, IN_DECIDE, IN_MATCHING};

/// The naive implementation of the routing rules that the invariants use.
pub mod reference {
    pub use crate::invariants::reference::*;
}

pub const CELL: CellId = CellId(1);

pub fn queue(name: &str) -> QueueId {
    QueueId::new(name).unwrap()
}

pub fn agent(name: &str) -> AgentId {
    AgentId::new(name).unwrap()
}

pub fn site(name: &str) -> SiteId {
    SiteId::new(name).unwrap()
}

pub fn rid(text: &str) -> RequestId {
    RequestId::new(text).unwrap()
}

pub fn supervisor_id() -> StaffId {
    StaffId::new("mia").unwrap()
}

pub fn channel(name: &str) -> ChannelId {
    ChannelId::new(name).unwrap()
}

pub fn device(name: &str) -> DeviceId {
    DeviceId::new(name).unwrap()
}

pub fn skill(name: &str) -> SkillId {
    SkillId::new(name).unwrap()
}

pub fn queue_config() -> QueueConfig {
    QueueConfig {
        wrap_up: WrapUpMode::TimeBoxed,
        boost_max_ms: 60_000,
        texts: QueueTexts {
            greeting: "Welcome".into(),
            full: "The line is full".into(),
            paused: "Back soon".into(),
            no_agents: "No agent is here yet".into(),
            closed: "Closed".into(),
        },
        ..QueueConfig::default()
    }
}

pub fn channel_config(cost: u32) -> ChannelConfig {
    ChannelConfig {
        cost,
        count_max: None,
        exclusive: false,
        interruptible: false,
        abandon_timeout_ms: 120_000,
        abandon_timeout_outage_ms: 600_000,
        short_abandon_ms: 10_000,
        anonymous_visitors: true,
    }
}

pub fn agent_config(name: &str, capacity: u32) -> AgentProfile {
    AgentProfile {
        display_name: name.to_uppercase(),
        site: site("fra"),
        capacity,
        skills: BTreeMap::new(),
        languages: BTreeMap::new(),
        count_max: BTreeMap::new(),
        team: String::new(),
        tier: 1,
        pool: Pool::Frontline,
        tags: BTreeSet::new(),
        shift: None,
    }
}

/// Returns the default test configuration: queues `sales` and `billing`, channels `web`, `app` and
/// `voice`, and agents ana, ben and cem with 100 capacity units each.
pub fn test_config() -> RoutingConfig {
    let account = |name: &str| ChannelAccountConfig {
        channel: channel(name),
        site: site("fra"),
        queue: queue("sales"),
        boost_ms: 0,
        residency: Residency::default(),
    };
    let mut app = channel_config(25);
    app.abandon_timeout_ms = 600_000;
    let mut voice = channel_config(100);
    voice.exclusive = true;
    voice.short_abandon_ms = 5_000;
    let site_config = SiteRoutingConfig {
        display_name: "Frankfurt".into(),
        time_zone: "Europe/Berlin".into(),
        outsourced_max: None,
        outsourced_per_hour: None,
    };
    RoutingConfig {
        tenant: TenantId::new("default").unwrap(),
        former_sites: BTreeMap::new(),
        sites: BTreeMap::from([(site("fra"), site_config)]),
        skills: BTreeMap::new(),
        languages: BTreeMap::new(),
        channels: BTreeMap::from([
            (channel("web"), channel_config(25)),
            (channel("app"), app),
            (channel("voice"), voice),
        ]),
        channel_accounts: ["web", "app", "voice"]
            .map(|name| (AccountId::new(name).unwrap(), account(name)))
            .into(),
        intake: Vec::new(),
        hours: BTreeMap::new(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        queues: BTreeMap::from([
            (queue("sales"), queue_config()),
            (queue("billing"), queue_config()),
        ]),
        agents: ["ana", "ben", "cem"].map(|name| (agent(name), agent_config(name, 100))).into(),
        policy: RoutingPolicy::default(),
    }
}

/// Gives agents several days for their first reply, so that a long hold outlasts no such timer.
pub fn relax_first_reply(config: &mut RoutingConfig) {
    for queue in config.queues.values_mut() {
        queue.timers.first_reply_warn_ms = 3 * 86_400_000;
        queue.timers.first_reply_reclaim_ms = 4 * 86_400_000;
    }
}

/// A cell under test, with a manual clock, the current log index and the events of the last entry.
pub struct TestAcd {
    pub cell: Cell,
    pub index: u64,
    pub now_ms: u64,
    pub sessions: BTreeMap<AgentId, Session>,
    pub last_events: Vec<Event>,
    requests: u64,
}

impl TestAcd {
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut RoutingConfig)) -> Self {
        Self::in_cell(CELL, change)
    }

    pub fn in_cell(cell: CellId, change: impl FnOnce(&mut RoutingConfig)) -> Self {
        crate::arm_defects();
        let mut config = test_config();
        change(&mut config);
        let mut acd = Self {
            cell: Cell::new(cell),
            index: 0,
            now_ms: 1_000_000,
            sessions: BTreeMap::new(),
            last_events: Vec::new(),
            requests: 0,
        };
        acd.activate_config(1, config);
        acd
    }

    pub fn state(&self) -> &State {
        self.cell.state()
    }

    /// Returns the queue's statistics at the test clock's current time, which may be later than the
    /// last entry.
    pub fn queue_view(&self, name: &str) -> QueueView {
        let view = self.state().queue_view(&queue(name), CellTime(self.now_ms));
        view.expect("the queue should be configured")
    }

    pub fn activate_config(&mut self, version: u64, test_config: RoutingConfig) -> Applied {
        self.apply(Command::ActivateRoutingConfig(VersionedRoutingConfig {
            version: RoutingConfigVersion(version),
            config: Arc::new(test_config),
        }))
    }

    /// Applies one entry at the current time and checks every invariant.
    pub fn apply(&mut self, command: Command) -> Applied {
        self.apply_with(command, None)
    }

    /// Like `apply`, but the command may carry a record transaction.
    pub fn apply_with(&mut self, command: Command, txn: Option<records::Txn>) -> Applied {
        let before = self.cell.state().clone();
        self.index += 1;
        let entry = Entry {
            at: CellTime(self.now_ms),
            wall_ms: 1_700_000_000_000 + self.now_ms,
            command,
            txn: txn.map(Arc::new),
        };
        let applied = self.cell.apply(LogIndex(self.index), &entry);
        check_invariants(self.cell.state())
            .unwrap_or_else(|violation| panic!("{violation} after {entry:?}"));
        check_state_transition(&before, self.cell.state())
            .unwrap_or_else(|violation| panic!("{violation} after {entry:?}"));
        InvariantChecker::new(&before)
            .check(self.cell.state(), &entry, &applied)
            .unwrap_or_else(|violation| panic!("{violation} after {entry:?}"));
        self.last_events.clone_from(&applied.events);
        applied
    }

    pub fn submit(&mut self, command: Command) -> Reply {
        self.apply(command).reply
    }

    pub fn next_request_id(&mut self) -> RequestId {
        self.requests += 1;
        rid(&format!("r{}", self.requests))
    }

    /// Advances the clock by `ms`, firing deadlines in order as they become due.
    pub fn wait_ms(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while let Some(due) = self.cell.next_deadline().filter(|due| due.0 <= end) {
            self.now_ms = self.now_ms.max(due.0);
            self.apply(Command::tick());
        }
        self.now_ms = end;
    }

    pub fn open_command(&mut self, customer: &str) -> Open {
        Open {
            body: Some(Body::plaintext("hello")),
            ..Open::new(
                self.next_request_id(),
                AccountId::new("web").unwrap(),
                CustomerKey::new(customer).unwrap(),
                site("fra"),
            )
        }
    }

    pub fn opened(&mut self, open: Open) -> Opened {
        match self.submit(Command::Open(open)) {
            Ok(CommandResult::Opened(opened)) => opened,
            other => panic!("{other:?}"),
        }
    }

    pub fn open(&mut self, customer: &str) -> ConversationId {
        let open = self.open_command(customer);
        self.opened(open).conversation
    }

    pub fn open_in(&mut self, customer: &str, name: &str) -> ConversationId {
        let mut open = self.open_command(customer);
        open.queue = Some(queue(name));
        self.opened(open).conversation
    }

    pub fn open_on(&mut self, customer: &str, account: &str) -> ConversationId {
        let mut open = self.open_command(customer);
        open.account = AccountId::new(account).unwrap();
        self.opened(open).conversation
    }

    pub fn log_in(&mut self, name: &str) -> Session {
        let request_id = self.next_request_id();
        let log_in = LogIn {
            agent: agent(name),
            request_id,
            device: device("desk"),
            session: None,
            status: AgentStatus::Ready,
            site: site("fra"),
            placement: LogIndex(0),
        };
        match self.submit(Command::LogIn(log_in)) {
            Ok(CommandResult::LoggedIn(logged_in)) => {
                self.sessions.insert(agent(name), logged_in.session);
                logged_in.session
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn session(&self, name: &str) -> Session {
        self.sessions.get(&agent(name)).copied().unwrap_or_default()
    }

    pub fn conversation(&self, id: ConversationId) -> &Conversation {
        self.state().conversation(id).unwrap()
    }

    pub fn phase(&self, id: ConversationId) -> &Phase {
        &self.conversation(id).phase
    }

    pub fn epoch(&self, id: ConversationId) -> OwnerEpoch {
        self.conversation(id).owner_epoch
    }

    /// Returns the first agent who has an open offer for the conversation.
    pub fn offered_to(&self, id: ConversationId) -> Option<String> {
        match self.phase(id) {
            Phase::Offered(offered) => Some(offered.to[0].agent.to_string()),
            _ => None,
        }
    }

    pub fn owner(&self, id: ConversationId) -> Option<String> {
        self.phase(id).owner().map(ToString::to_string)
    }

    /// Returns the conversation's first open offer. Panics if it has none.
    pub fn offer_ref(&self, id: ConversationId) -> OfferRef {
        self.offer_refs(id).remove(0)
    }

    pub fn offer_refs(&self, id: ConversationId) -> Vec<OfferRef> {
        let Phase::Offered(offered) = self.phase(id) else {
            panic!("expected an open offer, but the phase is {:?}", self.phase(id))
        };
        let to_ref = |offer: &Offer| OfferRef {
            offer: offer.id,
            agent: offer.agent.clone(),
            session: offer.session,
        };
        offered.to.iter().map(to_ref).collect()
    }

    pub fn accept_command(&mut self, id: ConversationId) -> Accept {
        Accept {
            request_id: self.next_request_id(),
            offer: self.offer_ref(id),
            owner_epoch: self.epoch(id),
        }
    }

    pub fn accept(&mut self, id: ConversationId) -> Owned {
        let accept = self.accept_command(id);
        match self.submit(Command::Accept(accept)) {
            Ok(CommandResult::Owned(owned)) => owned,
            other => panic!("{other:?}"),
        }
    }

    pub fn decline(&mut self, id: ConversationId) -> Reply {
        let decline = Decline {
            request_id: self.next_request_id(),
            offer: self.offer_ref(id),
            reason: "busy".into(),
        };
        self.submit(Command::Decline(decline))
    }

    /// Opens a conversation and accepts the resulting offer. Panics if no agent is available.
    pub fn open_and_accept(&mut self, customer: &str) -> ConversationId {
        let id = self.open(customer);
        self.accept(id);
        id
    }

    pub fn actor(&self, id: ConversationId, name: &str) -> Actor {
        Actor::Agent {
            agent: agent(name),
            session: self.session(name),
            owner_epoch: self.epoch(id),
        }
    }

    /// Returns the conversation's owner as an actor.
    pub fn owner_actor(&self, id: ConversationId) -> Actor {
        let name = self.owner(id).unwrap();
        self.actor(id, &name)
    }

    pub fn send_command(&mut self, id: ConversationId, author: Actor, text: &str) -> Send {
        let request_id = self.next_request_id();
        Send {
            conversation: id,
            request_id,
            author,
            body: Body::plaintext(text),
            sent_ms: 0,
            instance: None,
        }
    }

    pub fn try_send(
        &mut self,
        id: ConversationId,
        author: Actor,
        text: &str,
    ) -> Result<Sent, Refusal> {
        let send = self.send_command(id, author, text);
        match self.submit(Command::Send(send)) {
            Ok(CommandResult::Sent(sent)) => Ok(sent),
            Ok(other) => panic!("{other:?}"),
            Err(refusal) => Err(refusal),
        }
    }

    pub fn customer_sends(&mut self, id: ConversationId, text: &str) -> Sent {
        self.try_send(id, Actor::Customer, text).unwrap()
    }

    pub fn agent_sends(&mut self, id: ConversationId, text: &str) -> Sent {
        let author = self.owner_actor(id);
        self.try_send(id, author, text).unwrap()
    }

    pub fn close_by(&mut self, id: ConversationId, by: Actor) -> Reply {
        let request_id = self.next_request_id();
        self.submit(Command::Close(Close {
            conversation: id,
            request_id,
            by,
            reason: String::new(),
            wrap_up: false,
            read_sequence: None,
        }))
    }

    pub fn owner_action(&mut self, id: ConversationId, by: Actor) -> OwnerAction {
        OwnerAction { conversation: id, request_id: self.next_request_id(), by }
    }

    pub fn hold(&mut self, id: ConversationId) -> Reply {
        let by = self.owner_actor(id);
        let action = self.owner_action(id, by);
        self.submit(Command::Hold(action))
    }

    pub fn resume(&mut self, id: ConversationId) -> Reply {
        let by = self.owner_actor(id);
        let action = self.owner_action(id, by);
        self.submit(Command::Resume(action))
    }

    pub fn finish_wrap_up(&mut self, id: ConversationId) -> Reply {
        let by = self.owner_actor(id);
        let action = self.owner_action(id, by);
        self.submit(Command::FinishWrapUp(action))
    }

    pub fn transfer(&mut self, id: ConversationId, by: Actor, target: TransferTarget) -> Reply {
        let request_id = self.next_request_id();
        self.submit(Command::Transfer(Transfer {
            conversation: id,
            request_id,
            by,
            target,
            note: None,
        }))
    }

    pub fn lease(&mut self, name: &str, state: LeaseState) -> Reply {
        let session = self.session(name);
        self.submit(Command::Lease(Lease { agent: agent(name), session, state, our_fault: false }))
    }

    pub fn status_command(&mut self, name: &str, status: AgentStatus) -> SetStatus {
        let session = Some(self.session(name));
        SetStatus {
            agent: agent(name),
            request_id: self.next_request_id(),
            session,
            supervisor: None,
            status,
            reason: String::new(),
        }
    }

    pub fn set_status(&mut self, name: &str, status: AgentStatus) -> Reply {
        let set = self.status_command(name, status);
        self.submit(Command::SetStatus(set))
    }

    pub fn not_ready(&mut self, name: &str) {
        self.set_status(name, AgentStatus::NotReady { reason: "lunch".into() }).unwrap();
    }

    pub fn ready(&mut self, name: &str) {
        self.set_status(name, AgentStatus::Ready).unwrap();
    }

    pub fn disconnect_customer(&mut self, id: ConversationId, our_fault: bool) {
        let presence = CustomerPresence { conversation: id, attached: false, our_fault };
        self.submit(Command::CustomerPresence(presence)).unwrap();
    }

    pub fn connect_customer(&mut self, id: ConversationId) {
        let presence = CustomerPresence { conversation: id, attached: true, our_fault: false };
        self.submit(Command::CustomerPresence(presence)).unwrap();
    }

    pub fn start_leader(&mut self, without_leader_ms: u64) -> Applied {
        let started = LeaderStarted { wall_ms: 0, without_leader_ms, after_restart_of_all: false };
        self.apply(Command::LeaderStarted(started))
    }

    /// Builds the command that marks every sealed conversation as archived.
    pub fn archived_command(&self) -> ArchivedUpto {
        let (state, upto) = (self.state(), self.state().meta().applied);
        let after = state.meta().archive.upto;
        ArchivedUpto {
            upto,
            count: state.sealed_between(after, upto, usize::MAX).len() as u64,
            day: (self.now_ms / 86_400_000) as u32,
            digest: Digest([self.index as u8; 16]),
            keep_from_day: 0,
            rewrites: state.meta().archive.rewrites,
        }
    }

    pub fn used_units(&self, name: &str) -> u32 {
        self.state().agent_view(&agent(name)).unwrap().load.used
    }

    pub fn texts(&self, id: ConversationId) -> Vec<String> {
        let items = self.conversation(id).items.iter();
        let bodies = items.filter_map(|item| Some(item.message()?.body.clone()));
        bodies.map(|body| String::from_utf8(body.bytes.to_vec()).unwrap()).collect()
    }

    pub fn last_items(&self) -> Vec<&Item> {
        let items = self.last_events.iter().filter_map(|event| match event {
            Event::ItemAdded { item, .. } => Some(&**item),
            _ => None,
        });
        items.collect()
    }

    pub fn last_offers(&self) -> Vec<&OfferMade> {
        let offers = self.last_events.iter().filter_map(|event| match event {
            Event::OfferMade(made) => Some(&**made),
            _ => None,
        });
        offers.collect()
    }

    pub fn queued_ids(&self, name: &str) -> Vec<ConversationId> {
        self.state().queued_conversations(&queue(name)).collect()
    }
}

pub fn supervisor() -> Actor {
    Actor::Supervisor { supervisor: supervisor_id() }
}

/// Supervisor actions.
impl TestAcd {
    pub fn queue_action(&mut self, name: &str, reason: &str) -> QueueAction {
        QueueAction {
            queue: queue(name),
            request_id: self.next_request_id(),
            supervisor: supervisor_id(),
            reason: reason.into(),
        }
    }

    pub fn pause(&mut self, name: &str) -> Reply {
        let action = self.queue_action(name, "maintenance");
        self.submit(Command::PauseQueue(action))
    }

    pub fn resume_queue(&mut self, name: &str) -> Reply {
        let action = self.queue_action(name, "done");
        self.submit(Command::ResumeQueue(action))
    }

    pub fn requeue(&mut self, id: ConversationId) -> Reply {
        let request_id = self.next_request_id();
        self.submit(Command::Requeue(Requeue {
            conversation: id,
            request_id,
            supervisor: supervisor_id(),
            reason: "the customer complains".into(),
        }))
    }

    pub fn assign_command(&mut self, id: ConversationId, name: &str, wait: bool) -> Assign {
        Assign {
            conversation: id,
            request_id: self.next_request_id(),
            supervisor: supervisor_id(),
            to: AgentTarget::new(agent(name), wait),
            reason: "knows the case".into(),
        }
    }

    pub fn assign(&mut self, id: ConversationId, name: &str, wait: bool) -> Reply {
        let action = self.assign_command(id, name, wait);
        self.submit(Command::Assign(action))
    }
}

/// Views of private state.
impl TestAcd {
    pub fn customer_count(&self) -> usize {
        self.state().customers.len()
    }

    /// Returns the versions of the routing configurations that the cell retains, oldest first.
    pub fn retained_configs(&self) -> Vec<RoutingConfigVersion> {
        self.state().routing_configs.keys().copied().collect()
    }

    /// Counts the conversations that are indexed under a configuration older than `version`.
    pub fn indexed_before(&self, version: RoutingConfigVersion) -> usize {
        let index = &self.state().indexes.by_class_config;
        index.range(..(version, LogIndex(0))).count()
    }

    /// Returns whether the agent is available in each of their routing classes.
    pub fn class_availability(&self, name: &AgentId) -> Vec<bool> {
        let memberships = &self.state().indexes.agents[name].class_memberships;
        memberships.values().map(Option::is_some).collect()
    }

    /// Returns the deadlines of the conversations that are not closed, earliest first.
    pub fn open_deadlines(&self) -> Vec<CellTime> {
        let state = self.state();
        let open = state.indexes.deadlines.iter().filter(|(_, index)| {
            let found = state.conversations.get(index);
            found.is_some_and(|found| !matches!(found.phase, Phase::Closed(_)))
        });
        open.map(|(at, _)| *at).collect()
    }
}
