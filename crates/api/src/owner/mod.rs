//! The request handlers that run on a cell's leader.
//!
//! A response is sent only after its effect is committed. The actions of one stream are proposed in
//! the order in which they arrive. Requests come from `edge` by way of the `forward` crate, and the
//! ACD makes the decisions.

mod across;
mod acts;
mod archive;
mod calls;
mod customer;
mod decided;
mod desk;
mod desk_step;
mod hours;
mod lines;
mod lists;
mod moves;
mod named;
mod of_plan;
mod others;
mod pages;
mod returning;
mod served;
mod sorting;
mod staffed;
mod words;

use std::sync::Arc;
use std::time::Duration;

use conversation::CellHandle;
use domain::ids::{CellId, NodeId};
use pb::api::v1::{Refusal, attach_request, work_request};
use pb::raft::v1::{ForwardCall, ForwardUp, forward_call, forward_up};
use ports::{CallAnswer, Door, IntakeHook, Opened};
use runtime::WallClock;
use runtime::trace::{OpenSpan, SpanKind, Trace};
use tokio::time::timeout;
use tracing::Instrument;

use self::hours::OpeningHours;
use self::of_plan::OfPlan;
use self::others::Others;
use self::words::Words;
use crate::edge::{Homes, LocalFloor};
use crate::errors::{internal, outcome_unknown, stream_protocol};
use crate::limits;

pub use archive::query as archive_query;
pub use hours::closed_now;
pub(crate) use lines::Lines;
pub use lines::{Quotes, WAIT_QUOTES};
pub use pages::Place;

/// Handles forwarded calls and streams for one cell.
///
/// If this node is not the cell's leader, requests are refused with `NOT_LEADER`. The `leader`
/// metadata then holds the leader's node ID, if known.
#[derive(Clone)]
pub struct CellOwner {
    pub(crate) cell: CellId,
    pub(crate) handle: CellHandle,
    /// Access to the other cells, if there are any.
    others: Option<Others>,
    lines: Arc<Lines>,
    hours: Arc<OfPlan<OpeningHours>>,
    words: Arc<OfPlan<Words>>,
    hook: Option<Arc<dyn IntakeHook>>,
    /// The clock used to evaluate opening hours.
    calendar: Arc<dyn WallClock>,
}

impl CellOwner {
    /// Creates the handler for a cell. Its streams run on the task that polls them.
    pub fn new(cell: CellId, handle: CellHandle) -> Self {
        Self {
            cell,
            calendar: handle.env().clock.clone(),
            handle,
            others: None,
            lines: Arc::default(),
            hours: Arc::default(),
            words: Arc::default(),
            hook: None,
        }
    }

    /// Returns a statistics source backed by this node's replica. `name` is the cell's display
    /// name.
    pub fn floor(&self, name: &str) -> LocalFloor {
        LocalFloor {
            cell_name: name.to_owned(),
            view: self.handle.view(),
            lines: self.lines.clone(),
        }
    }

    /// Returns the source of the wait estimates that the cell's customers currently see.
    pub fn waits(&self) -> Arc<dyn router::Waits> {
        self.lines.clone()
    }

    /// Connects the handler to the other cells, so that it can route work to their agents.
    #[must_use]
    pub fn among(self, homes: Arc<dyn Homes>, door: Arc<dyn Door>) -> Self {
        let others = Some(Others {
            homes,
            door,
            staffed: Arc::default(),
        });
        Self { others, ..self }
    }

    /// Sets the clock used for opening hours, in place of the node's own.
    #[must_use]
    pub fn by_calendar(self, calendar: Arc<dyn WallClock>) -> Self {
        Self { calendar, ..self }
    }

    /// Sets the routing hook, an external service that routes new conversations.
    #[must_use]
    pub fn asking(self, hook: Option<Arc<dyn IntakeHook>>) -> Self {
        Self { hook, ..self }
    }
}

impl CellOwner {
    /// Handles a traced call. Its span, log messages and proposals all belong to `trace`.
    async fn answer_traced(
        &self,
        request: forward_call::Request,
        whose: (&str, NodeId),
        trace: Trace,
    ) -> CallAnswer {
        let mut span = self
            .handle
            .tracer()
            .after(trace, "handle request", SpanKind::Server);
        // Propagate the trace even if this node does not record spans.
        let trace = span.as_ref().map_or(trace, OpenSpan::trace);
        let traced = Self {
            handle: self.handle.within(trace),
            ..self.clone()
        };
        let answering = traced.answer(request, whose).instrument(trace.log_span());
        let answered = answering.await;
        if let Some(span) = &mut span {
            span.number("antiphon.cell", self.cell.0.into());
            if let Err(refusal) = &answered {
                span.text("antiphon.reason", refusal.reason().as_str_name());
            }
        }
        answered
    }
}

#[async_trait::async_trait]
impl Door for CellOwner {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        if call.group != self.cell.0 {
            return Err(internal("the call was delivered to the wrong cell"));
        }
        let Some(request) = call.request else {
            return Err(internal("the forwarded call has no request"));
        };
        let patience = match call.deadline_ms {
            0 => limits::UNARY_DEADLINE,
            asked => Duration::from_millis(asked).min(limits::UNARY_DEADLINE),
        };
        let whose = (call.site.as_str(), NodeId(call.edge));
        let answering = async {
            match Trace::read(&call.traceparent) {
                None => self.answer(request, whose).await,
                Some(trace) => self.answer_traced(request, whose, trace).await,
            }
        };
        // An action that times out here may still commit.
        timeout(patience, answering)
            .await
            .unwrap_or_else(|_| Err(outcome_unknown()))
    }

    async fn open(&self, first: ForwardUp) -> Result<Opened, Refusal> {
        if first.group != self.cell.0 {
            return Err(internal(
                "the stream was delivered to the wrong cell",
            ));
        }
        let edge = NodeId(first.edge);
        match first.request {
            Some(forward_up::Request::Attach(attach)) => match attach.request {
                Some(attach_request::Request::Begin(begin)) => {
                    customer::open(self, &begin, edge).await
                }
                _ => Err(stream_protocol("the first message on this stream must be `begin`")),
            },
            Some(forward_up::Request::Work(work)) => match work.request {
                Some(work_request::Request::Hello(hello)) => {
                    desk::open(self, &hello, (&first.site, edge)).await
                }
                _ => Err(stream_protocol("the first message on this stream must be `hello`")),
            },
            Some(forward_up::Request::Guest(guest)) => desk::open_guest(self, &guest, edge),
            None => Err(internal("the forwarded stream has no first message")),
        }
    }
}

#[cfg(test)]
mod clients;
#[cfg(test)]
mod desk_test;
#[cfg(test)]
mod intake_test;
#[cfg(test)]
mod lines_test;
#[cfg(test)]
mod moves_test;
#[cfg(test)]
mod one_node;
#[cfg(test)]
mod owner_test;
#[cfg(test)]
mod returning_test;
#[cfg(test)]
mod search_test;
#[cfg(test)]
mod staff_test;
#[cfg(test)]
mod staffed_test;
