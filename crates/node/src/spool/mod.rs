//! Customers' messages that a site keeps on disk while it does not reach the majority of their cell.
//! Promise: `STORED_HERE` is said only of what is durable here, and at a second node of the site where one answers; what
//! is kept goes on under its own id and in its order once the site reaches the others, and is forgotten only when it is
//! acknowledged; nobody reads it before.
//! Not here: the files (`shelf`), which queues want it (`domain::plan`), what clients make of it (`client`).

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

/// A node that does not reach the cell's majority still asks the owner, who may just have come back, for so long: a round trip between
/// far sites and a commit.
const ASK_WAIT: Duration = Duration::from_millis(500);
/// Other nodes of the site are waited for no longer, and each no longer than half of it: one that hangs leaves time for another one.
const COPY_WAIT: Duration = Duration::from_secs(1);
/// The node that keeps a message in this one's place has it copied first.
const PASS_WAIT: Duration = COPY_WAIT.saturating_mul(2);
/// Whoever was told that a message is kept asks again after this: then its site may be back.
const RETRY_MS: u64 = 2_000;
/// Between two warnings of messages that cannot be kept: on a full disk that is every one.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// What a spool is made of.
pub(crate) struct SpoolParts {
    pub(crate) node: u64,
    pub(crate) site: String,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) doors: Doors,
    pub(crate) cells: Cells,
    pub(crate) control: StateWatch,
    /// Whether this node reaches the majority of a cell.
    pub(crate) touch: Touch,
    pub(crate) calendar: Calendar,
    /// When the log last said that something could not be kept.
    pub(crate) told: Seldom,
}

/// The way to the owners for this node's clients, on which a customer's message is kept where it cannot get through.
/// Cheap to clone.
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
    /// A spool that sends on what it has until the node stops.
    pub(crate) fn start(parts: SpoolParts, env: &runtime::Env, stop: Stop) -> Self {
        let spool = Self(Arc::new(parts));
        let sending = spool.clone().run(stop);
        env.edge.spawn("spool", sending).detach();
        spool
    }

    /// Messages that wait here.
    pub(crate) fn waiting(&self) -> usize {
        self.0.shelf.waiting()
    }

    /// How many of them were refused with a plain no.
    pub(crate) fn refused(&self) -> usize {
        self.0.shelf.refused()
    }

    /// Asks the owner; where there is none within reach, what a customer says is kept if its queue wants that.
    async fn ask_or_keep(&self, call: ForwardCall) -> CallAnswer {
        let doors = &self.0.doors;
        let is_far = !self.0.touch.reaches(CellId(call.group));
        if !is_far || !self.may_keep(&call) {
            return doors.call(call).await;
        }
        // Keeping it needs time as well.
        let wait = ASK_WAIT.min(patience(&call) / 2);
        let asked = ForwardCall {
            deadline_ms: millis(wait).max(1),
            ..call.clone()
        };
        match doors.call(asked).await {
            Err(refusal) if has_no_owner(&refusal) => {
                // What may have been taken is not refused.
                let may_be_done = refusal.reason() == ErrorReason::OutcomeUnknown;
                match self.closed(&call).filter(|_| !may_be_done) {
                    Some(closed) => Err(closed),
                    None => Err(self.keep(&call).await.unwrap_or(refusal)),
                }
            }
            answer => answer,
        }
    }

    /// Keeps what a customer says, and says so; `None` where the queue does not want that, or it could not be kept.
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

    /// Whether what a customer says may be kept, as far as the floor plan alone says so: it does where somebody new writes.
    fn may_keep(&self, call: &ForwardCall) -> bool {
        match &call.request {
            Some(forward_call::Request::Open(opening)) => {
                self.wants_opening(CellId(call.group), opening)
            }
            _ => true,
        }
    }

    /// What the queue of a conversation wants is known at the members of its cell: most cells have one or two at a site. A
    /// node that has left the cell knows of no conversation that began since.
    async fn keep_message(&self, message: &SendRequest) -> Option<Refusal> {
        let conversation = api::check::conversation(&message.conversation_id).ok()?;
        match self.0.cells.seat(conversation.cell) {
            Some(_) => self.judge(message).await,
            None => self.pass(conversation.cell, message).await,
        }
    }

    /// What somebody new is told whose queue is closed now: an owner would have said the same. Whoever has a conversation open,
    /// or something kept here, goes on with that.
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

    /// The queue of the conversation that a customer has open, as far as that is known here.
    fn joined(&self, home: CellId, open: &Open) -> Option<QueueId> {
        let cell = self.0.cells.seat(home)?;
        cell.view.with(|cell, _| queue_of_open(cell, open))
    }

    /// Whether the queue to which an opening leads wants it to be kept, and its account lets it be kept at this site. The text
    /// is not read for that: rows of the intake table that ask for words are left out. Who has a conversation open, as far as
    /// is known here, writes into that one.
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

    /// Has the node of this site keep a message that votes in its cell.
    async fn pass(&self, cell: CellId, message: &SendRequest) -> Option<Refusal> {
        let near = {
            let control = self.0.control.latest();
            let cell = control.cells.get(&cell)?;
            let voters = cell.members.iter().chain(&cell.deputies);
            let near = voters.filter(|(site, _)| site.as_str() == self.0.site);
            let near = near.map(|(_, node)| node.0);
            // Of two nodes either will do.
            near.min_by_key(|node| !self.0.doors.is_connected(*node))?
        };
        let request = forward_call::Request::Spool(SpooledMessage {
            message: Some(message.clone()),
            otherwise: None,
        });
        match self.0.doors.node_act(near, request, PASS_WAIT).await? {
            Ok(_) => Some(stored_here(&self.0.site)),
            // It may be kept, or has been used: a plain "not done" would be wrong.
            Err(refusal) if refusal.reason() != ErrorReason::NotLeader => Some(refusal),
            Err(_) => None,
        }
    }

    /// Keeps a message if the queue of its conversation wants that, as the replica here knows it.
    async fn judge(&self, message: &SendRequest) -> Option<Refusal> {
        let kept = SpooledMessage {
            otherwise: Some(self.otherwise(message)?),
            message: Some(message.clone()),
        };
        self.keep_here(kept).await
    }

    fn tell_not_kept(&self, error: &NotKept) {
        if self.0.told.is_due(TOLD_EVERY) {
            tracing::warn!(%error, "customers' messages cannot be kept here");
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

    /// What is asked should the conversation have ended when the message gets through; `None` where the queue refuses
    /// such messages, or the conversation is not known here.
    fn otherwise(&self, message: &SendRequest) -> Option<OpenRequest> {
        let id = api::check::conversation(&message.conversation_id).ok()?;
        let cell = self.0.cells.seat(id.cell)?;
        let found = cell.view.with(|cell, _| wanted(cell, id).map(opening))?;
        Some(OpenRequest {
            request_id: message.request_id.clone(),
            ..found
        })
    }

    /// Has another node of the site keep it as well, if one answers: each of them sends it on, and it becomes one. What was kept
    /// of the customer before goes there first: that node may have been away then, and would send on the later message alone.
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
        // Without it the message is on this disk all the same.
        timeout(COPY_WAIT, copying).await.ok();
    }

    /// Whether a node has taken copies of all these.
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

    /// Keeps a copy for another node of the site, or a message in the place of one that is no member of its cell.
    ///
    /// # Errors
    /// When there is no room, or the disk fails; `NOT_LEADER` where its queue does not want it to be kept.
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
                Err(refuse::exhausted("kept messages", shelf::MESSAGES_MAX))
            }
        }
    }
}

/// Whether a call stores something that a customer says.
fn says_something(call: &ForwardCall) -> bool {
    match &call.request {
        Some(forward_call::Request::Send(_)) => true,
        Some(forward_call::Request::Open(opening)) => !opening.text.is_empty(),
        _ => false,
    }
}

/// The queue of the conversation that a customer has open.
fn queue_of_open(cell: &Cell, open: &Open) -> Option<QueueId> {
    let state = cell.state();
    let customer = state.customer(&open.account, &open.customer)?;
    let conversation = state.conversation(customer.open?)?;
    Some(conversation.queue.clone())
}

/// The conversation, if its queue wants messages to be kept.
fn wanted(cell: &Cell, id: ConversationId) -> Option<&Conversation> {
    let state = cell.state();
    let conversation = state.conversation(id)?;
    let queue = state.plan()?.queues.get(&conversation.queue)?;
    (queue.when_isolated == WhenIsolated::Store).then_some(conversation)
}

/// The same customer begins anew: the floor plan's intake chooses the queue.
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

/// Whether a message got nowhere, or nobody knows: nothing is lost by keeping it.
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
        "site {site} does not reach enough of the others: it has stored the message and sends it on as soon as it reaches them"
    );
    refuse::refusal(ErrorReason::StoredHere, message, RETRY_MS).with("site", site)
}

fn id_reused(request_id: &str) -> Refusal {
    match api::check::parsed_request_id(request_id) {
        Ok(request_id) => api::errors::domain(&Refused::RequestIdReused { request_id }),
        Err(refusal) => refusal,
    }
}
