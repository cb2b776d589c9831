//! Serves a customer's conversation stream on the leader.
//!
//! The stream sends a welcome, every item after the client's cursor, and then live changes. A
//! message is acknowledged only after it is committed. A waiting customer's queue position is
//! refreshed at most every five seconds.
//!
//! `actors` fans out the items, `stream_driver` runs and ends the stream, and
//! `edge::customer_stream` adds the edge's own messages.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use conversation::{AttachEvent, Attachment, CellHandle, EndReason, MarkFrom};
use domain::cell::reply::Done;
use domain::cell::transcript::{Author as By, Item};
use domain::ids::{AgentId, ConversationId, NodeId, Sequence};
use futures::{FutureExt, StreamExt};
use pb::api::v1::attach_request::Request;
use pb::api::v1::attach_response::Response;
use pb::api::v1::{
    AttachBegin, AttachRefused, AttachResponse, AttachWelcome, ConversationSummary, Interrupted,
    Marker, Refusal, SendRequest, StreamEnded,
};
use pb::raft::v1::{forward_down, forward_up};
use ports::{Opened, StreamDown};

use super::CellOwner;
use super::acts::{Acts, Answered};
use super::lines::Said;
use super::served::{Out, Served, Side, Timer, timer};
use crate::check;
use crate::convert::{self, Moment, Speakers};
use crate::errors::{
    act_error, domain as refused_by_domain, internal, not_leader, outcome_unknown, quorum_lost,
    slow_consumer,
};

/// Interval between checks of a waiting customer's queue position.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Opens a customer stream. It is subscribed to the conversation when this returns.
pub(super) async fn open(
    owner: &CellOwner,
    begin: &AttachBegin,
    edge: NodeId,
) -> Result<Opened, Refusal> {
    let id = check::conversation(&begin.conversation_id)?;
    let attached = owner
        .handle
        .attach(id, Sequence(begin.cursor), begin.observe, edge)
        .await;
    let mut attachment = attached.map_err(|error| act_error(&error))?;
    // Until the client is connected to the stream, a disconnect counts as a server fault.
    attachment.blame(true);
    let here = owner
        .handle
        .view()
        .with(|cell, _| cell.conversation(id).map(|found| Speakers::of(found)));
    let left = attachment.left.clone();
    let Some(speakers) = here.or_else(|| left.as_deref().map(Speakers::of)) else {
        let gone = domain::cell::refusal::Refusal::ConversationNotFound { conversation: id };
        return Err(refused_by_domain(&gone));
    };
    let mut side = CustomerStream {
        id,
        observe: begin.observe,
        owner: owner.clone(),
        speakers,
        backlog: std::mem::take(&mut attachment.backlog).into_iter(),
        attachment,
        said: Said::default(),
        look: None,
    };
    owner.sort_by_words(id, None);
    let welcome = told(Response::Welcome(AttachWelcome {
        conversation: side.summary(),
        endpoints: Vec::new(),
    }));
    let acts = Acts::new(owner.handle.clone());
    Ok(Opened::new(move |ups| {
        Box::pin(Served::new(side, acts, [welcome], ups))
    }))
}

struct CustomerStream {
    id: ConversationId,
    observe: bool,
    owner: CellOwner,
    speakers: Speakers,
    /// The items that were already in the transcript when the stream opened and are still to be
    /// sent.
    backlog: std::vec::IntoIter<Arc<Item>>,
    attachment: Attachment,
    /// The queue position and wait estimate that were last sent.
    said: Said,
    /// The timer for the next queue position check. Set only while the customer is waiting.
    look: Option<Timer>,
}

/// An event that wakes a customer stream.
enum Event {
    /// An event from the conversation.
    Attached(AttachEvent),
    /// The queue position is due to be checked.
    Look,
}

impl Side for CustomerStream {
    type About = String;
    type Event = Event;

    fn backlog(&mut self, out: &mut Out) -> bool {
        let Some(item) = self.backlog.next() else {
            return false;
        };
        out.push_back(self.item(&item));
        true
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        if let Poll::Ready(event) = self.attachment.events.poll_next_unpin(context) {
            return Poll::Ready(event.map(Event::Attached));
        }
        let look = self.look.as_mut();
        if look.is_some_and(|look| look.poll_unpin(context).is_ready()) {
            self.look = None;
            return Poll::Ready(Some(Event::Look));
        }
        Poll::Pending
    }

    fn event(&mut self, event: Event, out: &mut Out) -> Result<(), Refusal> {
        let event = match event {
            Event::Attached(event) => event,
            Event::Look if self.is_stale() => AttachEvent::Changed,
            Event::Look => {
                self.look = Some(timer(LOOK_EVERY));
                return Ok(());
            }
        };
        let message = match event {
            AttachEvent::Item(item) => self.item(&item),
            AttachEvent::Marker { from, typing, read } => self.marker(&from, typing, read),
            // Any message after an interruption signals that it is over, so send a summary
            // immediately.
            AttachEvent::Changed | AttachEvent::Resumed => match self.summary() {
                Some(summary) => told(Response::Summary(summary)),
                None => return Ok(()),
            },
            AttachEvent::Interrupted { since_ms } => {
                // Stop position updates, because any message would signal that the interruption is
                // over.
                self.look = None;
                told(Response::Interrupted(Interrupted { since_ms }))
            }
        };
        out.push_back(message);
        Ok(())
    }

    fn asked(&mut self, message: forward_up::Request, acts: &mut Acts<String>, out: &mut Out) {
        let forward_up::Request::Attach(message) = message else {
            return;
        };
        match message.request {
            Some(Request::Send(send)) if !self.observe => self.send(send, acts, out),
            Some(Request::Mark(mark)) if !self.observe => {
                // Ignore errors. The stream reports a lost leadership separately, and a late
                // indicator is useless.
                let read = Sequence(mark.read_sequence);
                let _ = self
                    .owner
                    .handle
                    .mark(self.id, MarkFrom::Customer, mark.typing, read);
            }
            // The edge forwards no other requests.
            _ => {}
        }
    }

    fn answered(&mut self, (request_id, outcome): Answered<String>, out: &mut Out) {
        out.push_back(match outcome {
            Ok(Done::Sent(sent)) => told(Response::Sent(self.owner.stored(request_id, sent))),
            Ok(_) => refused(
                request_id,
                internal("sending a message produced an unexpected result type"),
            ),
            Err(failed) => refused(request_id, failed.refusal()),
        });
    }

    fn blame(&mut self, our_fault: bool) {
        self.attachment.blame(our_fault);
    }

    fn why(&self) -> Refusal {
        ended(self.attachment.why())
    }

    fn quiet() -> StreamDown {
        told(Response::Ended(StreamEnded::default()))
    }
}

impl CustomerStream {
    fn item(&mut self, item: &Item) -> StreamDown {
        let handle = &self.owner.handle;
        told(Response::Item(convert::item(
            item,
            &mut self.speakers,
            |agent| display_name(handle, agent),
        )))
    }

    fn marker(&mut self, from: &MarkFrom, typing: bool, read: Sequence) -> StreamDown {
        let by = match from {
            MarkFrom::Customer => By::Customer,
            MarkFrom::Agent(agent) => By::Agent(agent.clone()),
        };
        let author = self
            .speakers
            .author(&by, |agent| display_name(&self.owner.handle, agent));
        told(Response::Marker(Marker {
            author: Some(author),
            typing,
            read_sequence: read.0,
        }))
    }

    fn summary(&mut self) -> Option<ConversationSummary> {
        let view = self.owner.handle.view();
        let summary = view.with(|cell, _| {
            let state = Moment::new(cell.state(), view.now_beside(cell));
            let found = state.conversation(self.id);
            let found = found.or(self.attachment.left.as_ref())?;
            let mut summary = convert::conversation_summary(state, found);
            if !self.observe {
                // Customer attributes are internal and are not shown to the customer.
                summary.attributes.clear();
            }
            let wait_estimate = match summary.position {
                0 => {
                    self.owner.lines.settle(found);
                    None
                }
                place if self.observe => self.owner.lines.wait(state, found, place),
                place => self.owner.lines.tell(state, found, place),
            };
            Some(ConversationSummary {
                wait_estimate,
                ..summary
            })
        })?;
        self.said = Said {
            place: summary.position,
            wait: summary.wait_estimate,
        };
        self.look = (summary.position > 0).then(|| timer(LOOK_EVERY));
        Some(summary)
    }

    /// Returns true if the queue position or wait estimate has changed enough to send an update.
    fn is_stale(&self) -> bool {
        let view = self.owner.handle.view();
        let now = view.with(|cell, _| {
            let state = Moment::new(cell.state(), view.now_beside(cell));
            let found = state.conversation(self.id)?;
            let place = self.owner.lines.place(state, found)?;
            let wait = self.owner.lines.wait(state, found, place);
            Some(Said { place, wait })
        });
        now.is_some_and(|now| self.said.is_stale(now))
    }

    fn send(&mut self, send: SendRequest, acts: &mut Acts<String>, out: &mut Out) {
        match convert::send(&send, self.id) {
            Ok(command) => {
                if let Some(answered) = acts.start(send.request_id, command) {
                    self.answered(answered, out);
                }
            }
            Err(refusal) => out.push_back(refused(send.request_id, refusal)),
        }
    }
}

fn refused(request_id: String, refusal: Refusal) -> StreamDown {
    told(Response::Refused(AttachRefused {
        request_id,
        refusal: Some(refusal),
    }))
}

fn told(response: Response) -> StreamDown {
    StreamDown::Message(Box::new(forward_down::Response::Attach(AttachResponse {
        response: Some(response),
    })))
}

/// Looks up an agent's display name in the local replica.
pub(super) fn display_name(handle: &CellHandle, agent: &AgentId) -> String {
    handle
        .view()
        .with(|cell, _| convert::agent_display_name(cell.state(), agent))
}

/// Converts the reason why the leader ended a stream into the refusal that the edge receives.
pub(super) fn ended(why: EndReason) -> Refusal {
    match why {
        EndReason::NotLeader => not_leader(None),
        EndReason::QuorumLost => quorum_lost(),
        EndReason::SlowConsumer => slow_consumer(),
        // Pending requests may have been applied, so the client retries them with the same request
        // IDs.
        EndReason::Failed => outcome_unknown(),
    }
}
