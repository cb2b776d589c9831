//! The request handlers that run on a cell's leader.
//!
//! Requests come from `api` by way of `cluster::forward`. [`LeaderHandler`] receives them, [`convert`]
//! turns them into ACD commands or reads, and the ACD makes the decisions.
//!
//! - `intake` admits a new conversation, and chooses its queue.
//! - `customers`, `staff` and `services` serve each kind of caller.
//! - `cross_cell` serves the other cells.
//!
//! A response is sent only after its effect is committed. The actions of one stream are proposed in
//! the order in which they arrive.

mod actions;
mod archive;
mod calls;
mod changed;
mod config_cache;
pub mod convert;
mod cross_cell;
mod customers;
mod intake;
#[cfg(test)]
mod leader_test;
#[cfg(test)]
mod search_test;
mod services;
mod staff;
mod stream_driver;
#[cfg(test)]
mod test_cell;
#[cfg(test)]
mod test_clients;

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use platform::trace::{ActiveSpan, SpanKind, TraceContext};
use ports::requests::errors::{
    internal, not_leader, outcome_unknown, reason_text, stream_protocol,
};
use ports::requests::limits;
use ports::requests::methods::Handlers;
use ports::{CallResult, IntakeHook, LeaderClient, OpenedStream, Scope};
use proto_api::v1::{ErrorReason, Refusal, agent_session_request, stream_conversation_request};
use proto_internal::raft::v1::{ForwardCall, ForwardStreamRequest, forward_stream_request};
use tokio::time::timeout;
use types::ids::{CellId, NodeId};

use self::config_cache::ConfigCache;
use self::cross_cell::peer_cells::PeerCells;
use self::intake::anonymous::Admissions;
use self::intake::classify::SharedClassifier;
use self::intake::opening_hours::OpeningHours;
use crate::actors::CellHandle;
use crate::requests::record_calls::Attachment;

pub use self::intake::opening_hours::refusal_if_closed;
pub use archive::query as archive_query;
pub use cross_cell::locator::{CellLocator, SingleCell};
pub use customers::message_files::FilesSlot;
pub(crate) use customers::queue_position::QueuePositions;
pub use customers::queue_position::{EWT_PREDICTIONS, EwtAccuracy};
pub use customers::transcript::stored_transcript;
pub use intake::anonymous::AnonymousLimits;
pub use intake::intents::Intents;
pub use services::service_calls::ServicesSlot;
pub use staff::access::{AuditLogSlot, PrivacySlot, actor_name, acts_as_self};
pub use staff::agent_session::action_refused;
pub use staff::page_token::PageCursor;
pub use staff::stats_source::{LocalStats, StatsSource};

/// The unary methods that run on a cell's leader.
pub static HANDLERS: LazyLock<Handlers<LeaderHandler>> = LazyLock::new(|| {
    Handlers::new(&[
        archive::declare,
        intake::bots::declare,
        services::tickets::declare,
        calls::declare,
        calls::declare_supervisor_actions,
        cross_cell::declare,
        staff::interventions::declare,
        staff::lists::declare,
        staff::site_transfer::declare,
        customers::transcript::declare,
        staff::pick::declare,
        services::record_calls::declare,
    ])
});

/// Handles forwarded calls and streams for one cell.
///
/// If this node is not the cell's leader, requests are refused with `NOT_LEADER`. The `leader`
/// metadata then holds the leader's node ID, if known.
#[derive(Clone)]
pub struct LeaderHandler {
    pub(crate) cell: CellId,
    pub(crate) handle: CellHandle,
    /// Access to the other cells, if there are any.
    peers: Option<PeerCells>,
    positions: Arc<QueuePositions>,
    admissions: Arc<Admissions>,
    waiting_txns: services::shared_entries::WaitingTxns,
    hours: Arc<ConfigCache<OpeningHours>>,
    classifier: Arc<ConfigCache<SharedClassifier>>,
    intents: Arc<Intents>,
    hook: Option<Arc<dyn IntakeHook>>,
    audit: Option<AuditLogSlot>,
    privacy: Option<PrivacySlot>,
    files: Option<FilesSlot>,
    services: Option<ServicesSlot>,
    control_records: Option<intake::bots::ControlRecords>,
    local_replicas: Option<cross_cell::former_cells::LocalReplicas>,
    quorum_contact: Option<cross_cell::follower_reports::QuorumContact>,
    /// The transaction of the call that is being handled.
    attachment: Attachment,
}

impl LeaderHandler {
    /// Creates the handler for a cell. It spawns no task for a client stream: each stream runs on
    /// the task that polls it.
    pub fn new(cell: CellId, handle: CellHandle) -> Self {
        Self {
            cell,
            handle,
            peers: None,
            audit: None,
            privacy: None,
            files: None,
            services: None,
            control_records: None,
            local_replicas: None,
            quorum_contact: None,
            positions: Arc::default(),
            admissions: Arc::new(Admissions::new(AnonymousLimits::default())),
            waiting_txns: Arc::default(),
            hours: Arc::default(),
            classifier: Arc::default(),
            intents: Arc::default(),
            hook: None,
            attachment: Attachment::default(),
        }
    }

    /// Returns a statistics source backed by this node's replica. `name` is the cell's display
    /// name.
    pub fn local_stats(&self, name: &str) -> LocalStats {
        LocalStats { cell_name: name.to_owned(), view: self.handle.view(), handler: self.clone() }
    }

    /// Returns the source of the wait estimates that the cell's customers currently see.
    pub fn wait_estimator(&self) -> Arc<dyn crate::router_task::EwtSource> {
        self.positions.clone()
    }

    /// Connects the handler to the other cells, so that it can route work to their agents.
    #[must_use]
    pub fn with_peers(
        self,
        locator: Arc<dyn CellLocator>,
        leader_client: Arc<dyn LeaderClient>,
    ) -> Self {
        let peers = Some(PeerCells { locator, leader_client });
        Self { peers, ..self }
    }

    /// Sets the routing hook, an external service that routes new conversations.
    #[must_use]
    pub fn with_routing_hook(self, hook: Option<Arc<dyn IntakeHook>>) -> Self {
        Self { hook, ..self }
    }
}

impl LeaderHandler {
    /// Handles a call. If it is traced, its span is the parent of all that it causes.
    async fn handle_in_span(&self, call: &ForwardCall) -> CallResult {
        let tracer = self.handle.tracer();
        let trace = TraceContext::parse_sampled(&call.traceparent);
        let mut span = trace.and_then(|trace| {
            let method = call.method.rsplit('/').next().unwrap_or_default();
            tracer.start_child_span(trace, &format!("handle {method}"), SpanKind::Server)
        });
        // Propagate the trace even if this node does not record spans.
        let trace = span.as_ref().map(ActiveSpan::trace).or(trace);
        let result = tracer.in_trace(trace, self.handle_call(call)).await;
        if let Some(span) = &mut span {
            span.set_number("antiphon.cell", self.cell.0.into());
            if let Err(refusal) = &result {
                span.set_text("antiphon.reason", reason_text(refusal.reason()));
            }
        }
        result
    }

    async fn handle_call(&self, call: &ForwardCall) -> CallResult {
        let leader = self.for_call(call)?;
        if call.is_for_service() {
            return leader.call_service(call).await;
        }

        let leader = leader.authorize_staff_call(call).await?;
        match HANDLERS.call(&leader, call).await {
            // A replica may not have adopted the latest routing configuration, so the leader decides.
            Err(refused) if call.is_replica_read && is_not_configured(&refused) => {
                Err(not_leader(None))
            }
            result => result,
        }
    }

    /// Returns the handler with a call's transaction, its trace, its term and its way of reading.
    fn for_call(&self, call: &ForwardCall) -> Result<Cow<'_, Self>, Refusal> {
        let mut leader = Cow::Borrowed(self);
        if !call.attached_txn.is_empty() {
            leader.to_mut().attachment = Attachment::of(call)?;
        }
        if call.is_replica_read {
            leader.to_mut().handle = self.handle.reading_replica();
        } else if call.term != 0 {
            leader.to_mut().handle = self.handle.in_term(call.term);
        }
        if let Some(trace) = platform::trace::current() {
            leader.to_mut().handle = leader.handle.with_trace(trace);
        }
        Ok(leader)
    }
}

fn is_not_configured(refused: &Refusal) -> bool {
    matches!(refused.reason(), ErrorReason::QueueNotFound | ErrorReason::AgentNotFound)
}

#[dyn_async::dyn_async]
impl LeaderClient for LeaderHandler {
    async fn call(&self, call: ForwardCall) -> CallResult {
        if call.group != self.cell.0 {
            return Err(internal("the call was delivered to the wrong cell"));
        }
        let deadline = match call.deadline_ms {
            0 => limits::UNARY_DEADLINE,
            requested => Duration::from_millis(requested).min(limits::UNARY_DEADLINE),
        };
        // An action that times out here may still commit.
        let result = timeout(deadline, self.handle_in_span(&call)).await;
        Scope::observe(self.cell.0, self.handle.view().with(|_, applied| applied.0));
        result.unwrap_or_else(|_| Err(outcome_unknown()))
    }

    async fn open(&self, first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        if first.group != self.cell.0 {
            return Err(internal("the stream was delivered to the wrong cell"));
        }
        let edge = NodeId(first.edge);
        let principal = first.principal.as_deref();
        match first.request {
            Some(forward_stream_request::Request::Conversation(attach)) => match attach.request {
                Some(stream_conversation_request::Request::Start(begin)) => {
                    customers::stream::open(self, &begin, principal, edge).await
                }
                _ => Err(stream_protocol("the first message on this stream must be `begin`")),
            },
            Some(forward_stream_request::Request::AgentSession(work)) => match work.request {
                Some(agent_session_request::Request::Hello(hello)) => {
                    staff::agent_session::open(self, &hello, &first.site, edge, principal).await
                }
                _ => Err(stream_protocol("the first message on this stream must be `hello`")),
            },
            Some(forward_stream_request::Request::RemoteAgent(guest)) => {
                staff::agent_session::open_remote(self, &guest, edge, principal)
            }
            None => Err(internal("the forwarded stream has no first message")),
        }
    }
}
