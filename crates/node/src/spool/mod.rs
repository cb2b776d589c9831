//! Spools customer messages to disk while a site cannot reach a quorum of their cell.
//!
//! A client gets `SPOOLED` only after its message is durable on this node, and on a second node in
//! the site if one responds. When the site reconnects, messages are delivered in order with their
//! original request IDs, and each is removed only after it is acknowledged. Its text is not shown
//! to agents or operators before delivery.
//!
//! `Spool` wraps the forwarder and intercepts customer messages. The `store` module manages the
//! files, `deliver` retries in the background, `order` keeps new messages behind spooled ones, and
//! `admin` implements the operator commands. The routing configuration enables spooling per queue,
//! and the `client` crate handles the `SPOOLED` response.

mod deliver;
mod order;
mod review;
mod shelf;

use std::sync::Arc;
use std::time::Duration;

use api::errors::RefusalWith;
use domain::cell::Cell;
use domain::cell::command::Open;
use domain::cell::conversation::Conversation;
use domain::cell::refusal::Refusal as Refused;
use domain::ids::{CellId, ConversationId, NodeId, QueueId};
use domain::plan::WhenIsolated;
use pb::api::v1::{CustomerAttribute, ErrorReason, OpenRequest, Refusal, SendRequest};
use pb::raft::v1::{
    ForwardCall, ForwardUp, SpoolResponse, SpooledMessage, forward_answer, forward_call,
};
use ports::{CallAnswer, Door, Opened};
use runtime::{Seldom, Stop, WallClock as _};
use tokio::time::{Instant, timeout};

use crate::calendar::Calendar;
use crate::cells::Cells;
use crate::control::StateWatch;
use crate::doors::{Doors, millis, patience};
use crate::ready::Touch;
use crate::refuse;

use shelf::NotKept;
pub use shelf::Shelf;

/// How long a node without a reachable quorum still tries the leader before spooling, in case it
/// has just come back. This covers a round trip between distant sites and a commit.
const ASK_WAIT: Duration = Duration::from_millis(500);
/// Total timeout for copying to another node in the site. Each node gets half of it, so that a hung
/// node leaves time to try another.
const COPY_WAIT: Duration = Duration::from_secs(1);
/// Timeout for delegating a message to another node in the site. It includes the time that node
/// needs to make its own copy.
const PASS_WAIT: Duration = COPY_WAIT.saturating_mul(2);
/// Retry hint in a `SPOOLED` response, in milliseconds. The site may have reconnected by then.
const RETRY_MS: u64 = 2_000;
/// Minimum interval between warnings about messages that cannot be spooled. On a full disk, every
/// message fails.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// Dependencies and shared state of a `Spool`.
pub(crate) struct SpoolParts {
    pub(crate) node: u64,
    pub(crate) site: String,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) doors: Doors,
    pub(crate) cells: Cells,
    pub(crate) control: StateWatch,
    /// Reports whether this node can reach a quorum of a cell.
    pub(crate) touch: Touch,
    pub(crate) calendar: Calendar,
    /// Throttles warnings about messages that cannot be spooled.
    pub(crate) told: Seldom,
}

/// Forwards this node's client requests to leaders, and spools customer messages that cannot be
/// delivered. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Spool(Arc<SpoolParts>);

#[async_trait::async_trait]
impl Door for Spool {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        if !says_something(&call) {
            return self.0.doors.call(call).await;
        }
        let until = Instant::now() + patience(&call);
        if !self.may_follow(&call).await
            && self.may_keep(&call)
            && let Some(said) = self.keep(&call).await
        {
            return Err(said);
        }
        let left = until.saturating_duration_since(Instant::now());
        let call = ForwardCall {
            deadline_ms: millis(left).max(1),
            ..call
        };
        self.ask_or_keep(call).await
    }

    async fn open(&self, first: ForwardUp) -> Result<Opened, Refusal> {
        let conversation = order::written_in(&first);
        let opened = self.0.doors.open(first).await?;
        if let Some(conversation) = conversation {
            self.catch_up(&conversation).await;
        }
        Ok(opened)
    }
}

impl Spool {
    /// Creates the spool and starts its delivery task, which runs until the node stops.
    pub(crate) fn start(parts: SpoolParts, env: &runtime::Env, stop: Stop) -> Self {
        let spool = Self(Arc::new(parts));
        let sending = spool.clone().run(stop);
        env.edge.spawn("spool", sending).detach();
        spool
    }

    /// Returns the number of messages in the spool.
    pub(crate) fn waiting(&self) -> usize {
        self.0.shelf.waiting()
    }

    /// Returns the number of spooled messages that got a non-retryable refusal.
    pub(crate) fn refused(&self) -> usize {
        self.0.shelf.refused()
    }

    /// Forwards a customer message to the leader. If no leader is reachable, spools it if its queue
    /// allows that.
    async fn ask_or_keep(&self, call: ForwardCall) -> CallAnswer {
        let doors = &self.0.doors;
        let is_far = !self.0.touch.reaches(CellId(call.group));
        if !is_far || !self.may_keep(&call) {
            return doors.call(call).await;
        }
        // Leave half of the timeout for spooling.
        let wait = ASK_WAIT.min(patience(&call) / 2);
        let asked = ForwardCall {
            deadline_ms: millis(wait).max(1),
            ..call.clone()
        };
        match doors.call(asked).await {
            Err(refusal) if has_no_owner(&refusal) => {
                // A message that may already have been accepted must not be refused because the
                // queue is closed.
                let may_be_done = refusal.reason() == ErrorReason::OutcomeUnknown;
                match self.closed(&call).filter(|_| !may_be_done) {
                    Some(closed) => Err(closed),
                    None => Err(self.keep(&call).await.unwrap_or(refusal)),
                }
            }
            answer => answer,
        }
    }

    /// Spools a customer message and returns the refusal to send to the client, normally `SPOOLED`.
    /// Returns `None` if the queue does not allow spooling or the write failed.
    async fn keep(&self, call: &ForwardCall) -> Option<Refusal> {
        match &call.request {
            Some(forward_call::Request::Send(message)) => self.keep_message(message).await,
            Some(forward_call::Request::Open(opening)) => {
                let kept = SpooledMessage {
                    message: None,
                    otherwise: Some(opening.clone()),
                };
                self.keep_here(kept).await
            }
            _ => None,
        }
    }

    /// Returns false if the routing configuration rules out spooling this call. That is decided
    /// here only for a call that opens a conversation. Other messages are checked when they are
    /// spooled.
    fn may_keep(&self, call: &ForwardCall) -> bool {
        match &call.request {
            Some(forward_call::Request::Open(opening)) => {
                self.wants_opening(CellId(call.group), opening)
            }
            _ => true,
        }
    }

    /// Spools a message of an existing conversation, delegating to another node if this one is not
    /// a member of the cell.
    ///
    /// Only members know the conversation's queue, and most cells have one or two members per site.
    /// A former member does not know conversations that started after it left.
    async fn keep_message(&self, message: &SendRequest) -> Option<Refusal> {
        let conversation = api::check::conversation(&message.conversation_id).ok()?;
        match self.0.cells.seat(conversation.cell) {
            Some(_) => self.judge(message).await,
            None => self.pass(conversation.cell, message).await,
        }
    }

    /// Returns the refusal that the leader would give a new customer whose queue is closed now.
    /// Returns `None` for a customer who has an open conversation or spooled messages.
    fn closed(&self, call: &ForwardCall) -> Option<Refusal> {
        let Some(forward_call::Request::Open(opening)) = &call.request else {
            return None;
        };
        let open = api::convert::open(opening.clone(), &self.0.site).ok()?;
        let goes_on = self.joined(CellId(call.group), &open).is_some()
            || self.0.shelf.has_of(&opening.account, &opening.customer);
        if goes_on {
            return None;
        }
        let control = self.0.control.latest();
        let stored = control.plans.last()?;
        let queue = stored.plan.queue_for(stored.version, &open)?;
        let whose = (&open.account, opening.time_zone.as_str());
        api::closed_now(&stored.plan, &queue, whose, self.0.calendar.now_ms())
    }

    /// Returns the queue of the customer's open conversation, if the local replica has one.
    fn joined(&self, home: CellId, open: &Open) -> Option<QueueId> {
        let cell = self.0.cells.seat(home)?;
        cell.view.with(|cell, _| queue_of_open(cell, open))
    }

    /// Returns true if the target queue of an open request allows spooling and the channel
    /// account's data residency rules allow it at this site.
    ///
    /// The message text is not examined, so intake rules that match on words are skipped. If the
    /// local replica has an open conversation for the customer, that conversation's queue is used.
    fn wants_opening(&self, home: CellId, opening: &OpenRequest) -> bool {
        let control = self.0.control.latest();
        let opens = api::convert::open(opening.clone(), &self.0.site);
        let (Ok(open), Some(stored)) = (opens, control.plans.last()) else {
            return false;
        };
        let joined = self.joined(home, &open);
        let queue = joined.or_else(|| stored.plan.queue_for(stored.version, &open));
        let rules = queue.and_then(|queue| stored.plan.queues.get(&queue));
        stored.plan.residency_of(&open.account).allows(&open.site)
            && rules.is_some_and(|rules| rules.when_isolated == WhenIsolated::Store)
    }

    /// Delegates spooling to a node in this site that is a voter in the cell.
    async fn pass(&self, cell: CellId, message: &SendRequest) -> Option<Refusal> {
        let near = {
            let control = self.0.control.latest();
            let cell = control.cells.get(&cell)?;
            let voters = cell.members.iter().chain(&cell.deputies);
            let near = voters.filter(|(site, _)| site.as_str() == self.0.site);
            let near = near.map(|(_, node)| node.0);
            // If there are two such nodes, prefer one that is connected.
            near.min_by_key(|node| !self.0.doors.is_connected(*node))?
        };
        let request = forward_call::Request::Spool(SpooledMessage {
            message: Some(message.clone()),
            otherwise: None,
        });
        match self.0.doors.node_act(near, request, PASS_WAIT).await? {
            Ok(_) => Some(stored_here(&self.0.site)),
            // The message may have been spooled or its ID reused, so it would be wrong to report it
            // as not executed.
            Err(refusal) if refusal.reason() != ErrorReason::NotLeader => Some(refusal),
            Err(_) => None,
        }
    }

    /// Spools a message if its conversation's queue allows that, according to the local replica.
    async fn judge(&self, message: &SendRequest) -> Option<Refusal> {
        let kept = SpooledMessage {
            otherwise: Some(self.otherwise(message)?),
            message: Some(message.clone()),
        };
        self.keep_here(kept).await
    }

    fn tell_not_kept(&self, error: &NotKept) {
        if self.0.told.is_due(TOLD_EVERY) {
            tracing::warn!(%error, "cannot spool customer messages on this node");
        }
    }

    async fn keep_here(&self, kept: SpooledMessage) -> Option<Refusal> {
        match self.0.shelf.keep(kept.clone()).await {
            Ok(()) => {}
            Err(NotKept::IdReused) => return Some(id_reused(shelf::id_of(&kept))),
            Err(error) => {
                self.tell_not_kept(&error);
                return None;
            }
        }
        self.copy(&kept).await;
        Some(stored_here(&self.0.site))
    }

    /// Builds the open request to use if the conversation has ended by the time the message is
    /// delivered. Returns `None` if the queue does not allow spooling or the local replica does not
    /// have the conversation.
    fn otherwise(&self, message: &SendRequest) -> Option<OpenRequest> {
        let id = api::check::conversation(&message.conversation_id).ok()?;
        let cell = self.0.cells.seat(id.cell)?;
        let found = cell.view.with(|cell, _| wanted(cell, id).map(opening))?;
        Some(OpenRequest {
            request_id: message.request_id.clone(),
            ..found
        })
    }

    /// Copies a spooled message to another node in the site, if one responds. Both nodes deliver
    /// it, and the leader deduplicates it.
    ///
    /// The customer's earlier messages are copied first. The other node may have missed them, and
    /// would otherwise deliver the later message out of order.
    async fn copy(&self, kept: &SpooledMessage) {
        let messages = self.0.shelf.of(shelf::customer_of(kept));
        let control = self.0.control.latest();
        let near = control.living_nodes().filter(|(id, node)| {
            node.site.as_str() == self.0.site
                && *id != NodeId(self.0.node)
                && self.0.doors.is_connected(id.0)
        });
        let near: Vec<u64> = near.map(|(id, _)| id.0).collect();
        let copying = async {
            for node in near {
                let copied = timeout(COPY_WAIT / 2, self.copy_to(node, &messages)).await;
                if matches!(copied, Ok(true)) {
                    return;
                }
            }
        };
        // Even without a copy, the message is durable on the local disk.
        timeout(COPY_WAIT, copying).await.ok();
    }

    /// Copies `messages` to a node in order. Returns true if it stored all of them.
    async fn copy_to(&self, node: u64, messages: &[(u64, Arc<SpooledMessage>)]) -> bool {
        for (_, kept) in messages {
            let request = forward_call::Request::Spool(SpooledMessage::clone(kept));
            let asking = self.0.doors.ask_node(node, 0, request, COPY_WAIT);
            if asking.await.is_none() {
                return false;
            }
        }
        true
    }

    /// Stores a copy for another node in the site, or spools a message on behalf of a node that is
    /// not a member of its cell.
    ///
    /// # Errors
    /// Fails if the spool is full or the disk fails. Returns `NOT_LEADER` if the message's queue
    /// does not allow spooling.
    pub(crate) async fn keep_copy(&self, kept: SpooledMessage) -> CallAnswer {
        if kept.otherwise.is_none() {
            let message = kept.message.unwrap_or_default();
            return match self.judge(&message).await {
                Some(said) if said.reason() == ErrorReason::StoredHere => {
                    Ok(forward_answer::Response::Spool(SpoolResponse {}))
                }
                Some(refusal) => Err(refusal),
                None => Err(refuse::not_leader(None)),
            };
        }
        match self.0.shelf.keep(kept).await {
            Ok(()) => Ok(forward_answer::Response::Spool(SpoolResponse {})),
            Err(error) => {
                self.tell_not_kept(&error);
                Err(refuse::exhausted("spooled messages", shelf::MESSAGES_MAX))
            }
        }
    }
}

/// Returns true if the call carries a customer message.
fn says_something(call: &ForwardCall) -> bool {
    match &call.request {
        Some(forward_call::Request::Send(_)) => true,
        Some(forward_call::Request::Open(opening)) => !opening.text.is_empty(),
        _ => false,
    }
}

/// Returns the queue of the customer's open conversation, if there is one.
fn queue_of_open(cell: &Cell, open: &Open) -> Option<QueueId> {
    let state = cell.state();
    let customer = state.customer(&open.account, &open.customer)?;
    let conversation = state.conversation(customer.open?)?;
    Some(conversation.queue.clone())
}

/// Returns the conversation if its queue allows spooling.
fn wanted(cell: &Cell, id: ConversationId) -> Option<&Conversation> {
    let state = cell.state();
    let conversation = state.conversation(id)?;
    let queue = state.plan()?.queues.get(&conversation.queue)?;
    (queue.when_isolated == WhenIsolated::Store).then_some(conversation)
}

/// Builds a request that opens a new conversation for the same customer. The intake rules choose
/// its queue.
fn opening(conversation: &Conversation) -> OpenRequest {
    let language = conversation.language.as_ref();
    let attributes = conversation.attributes.iter();
    let attributes = attributes.map(|known| CustomerAttribute {
        name: known.name.to_string(),
        value: known.value.to_string(),
    });
    OpenRequest {
        account: conversation.account.to_string(),
        customer: conversation.customer.to_string(),
        display_name: conversation.display_name.to_string(),
        language: language.map(ToString::to_string).unwrap_or_default(),
        topics: conversation
            .topics
            .iter()
            .map(ToString::to_string)
            .collect(),
        attributes: attributes.collect(),
        ..OpenRequest::default()
    }
}

/// Returns true if the message did not reach a working leader or its outcome is unknown. Spooling
/// it is safe in both cases.
fn has_no_owner(refusal: &Refusal) -> bool {
    matches!(
        refusal.reason(),
        ErrorReason::NotLeader
            | ErrorReason::QuorumLost
            | ErrorReason::OutcomeUnknown
            | ErrorReason::ClusterForming
    )
}

fn stored_here(site: &str) -> Refusal {
    let message = format!(
        "site {site} cannot reach a quorum: the message was spooled and will be delivered when \
         the site reconnects"
    );
    refuse::refusal(ErrorReason::StoredHere, message, RETRY_MS).with("site", site)
}

fn id_reused(request_id: &str) -> Refusal {
    match api::check::parsed_request_id(request_id) {
        Ok(request_id) => api::errors::domain(&Refused::RequestIdReused { request_id }),
        Err(refusal) => refusal,
    }
}
