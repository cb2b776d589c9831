//! Serves an agent's session stream and unary actions on the leader.
//!
//! The stream sends a welcome, the agent's assigned conversations, open offers, `Ready`, and then
//! live changes. Every action that has a request ID gets a response.
//!
//! `session_view` turns events into messages, `stream_driver` runs and ends the stream, and
//! `edge::agent_stream` adds the edge's own messages.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use conversation::{ActError, CellHandle, Desk, DeskEvent, MarkFrom};
use domain::cell::command::{Command, Intent};
use domain::cell::event::Event;
use domain::cell::refusal::Refusal as Domain;
use domain::cell::reply::{Done, LoggedIn};
use domain::cell::transcript::Author as By;
use domain::ids::{AgentId, CellId, ConversationId, NodeId, Sequence, Session};
use futures::{FutureExt, StreamExt, stream};
use pb::api::v1::work_request::Request;
use pb::api::v1::work_response::Response;
use pb::api::v1::{
    Interrupted, LogInRequest, LogInResponse, MarkConversationRequest, Refusal, StreamEnded,
    WorkDone, WorkReady, WorkResponse, WorkWelcome,
};
use pb::raft::v1::{GuestRequest, WorkElsewhere, forward_down, forward_up};
use ports::{Opened, StreamDown};

use super::CellOwner;
use super::acts::{Acts, Answered};
use super::customer::ended;
use super::desk_step::{DeskStep, Part, Said, SessionOver};
use super::served::{Out, Served, Side};
use crate::check;
use crate::convert::{self, Moment, Whose};
use crate::edge::refused as edge_refused;
use crate::errors::{act_error, domain as refused_by_domain, internal};

/// Maximum number of events processed during one read of the state.
const EVENTS_PER_LOOK: usize = 64;
/// Number of output bytes after which a batch of events ends. The last event may add one more
/// conversation of up to 1 MiB.
const LOOK_BYTES_MAX: usize = 256 * 1024;

/// Logs in an agent's device.
pub(super) async fn log_in(
    owner: &CellOwner,
    hello: &LogInRequest,
    site: &str,
) -> Result<LogInResponse, Refusal> {
    let mut login = convert::log_in(hello, site)?;
    login.seat = owner.seat_of(&login.agent)?;
    let agent = login.agent.clone();
    let done = owner
        .handle
        .act(Command::LogIn(login))
        .await
        .map_err(|error| act_error(&error))?;
    let Done::LoggedIn(LoggedIn { session, resumed }) = done else {
        return Err(internal("logging in produced an unexpected result type"));
    };
    let (summary, heartbeat_ms) = owner.handle.view().with(|cell, _| {
        let state = cell.state();
        let heartbeat_ms = state.plan().map_or(5_000, |plan| plan.policy.heartbeat_ms);
        let summary = convert::agent_summary(Moment::of_entry(state), &agent);
        (summary, heartbeat_ms)
    });
    Ok(LogInResponse {
        session: session.0,
        resumed,
        agent: summary,
        heartbeat_ms,
    })
}

/// Opens an agent stream. The agent is logged in when this returns.
pub(super) async fn open(
    owner: &CellOwner,
    hello: &LogInRequest,
    (site, edge): (&str, NodeId),
) -> Result<Opened, Refusal> {
    let agent = convert::agent_name(&hello.agent)?;
    let logged_in = log_in(owner, hello, site).await?;
    let session = Session(logged_in.session);
    let desk = owner
        .handle
        .desk(&agent, session, edge)
        .map_err(|error| act_error(&error))?;
    let step = DeskStep::new(agent.clone(), session, logged_in.agent.as_ref());
    let whose = Whose { agent, session };
    let view = owner.handle.view();
    let slots = view.with(|cell, _| cell.state().cells_with_slots_of(&whose.agent));
    let side = DeskStream::new(owner, (whose, edge), step, desk);
    let welcome = told(Response::Welcome(WorkWelcome {
        session: logged_in.session,
        resumed: logged_in.resumed,
        agent: logged_in.agent,
        heartbeat_ms: logged_in.heartbeat_ms,
        endpoints: Vec::new(),
    }));
    let acts = Acts::new(owner.handle.clone());
    let first = [welcome]
        .into_iter()
        .chain(slots.into_iter().map(elsewhere));
    Ok(Opened::new(move |ups| {
        Box::pin(Served::new(side, acts, first, ups))
    }))
}

/// Opens a stream of this cell's work for a remote agent, who is logged in to another cell. The
/// stream has no welcome message. It ends immediately if there is no work and none is expected.
pub(super) fn open_guest(
    owner: &CellOwner,
    asked: &GuestRequest,
    edge: NodeId,
) -> Result<Opened, Refusal> {
    let agent = convert::agent_name(&asked.agent)?;
    let desk = owner.handle.guest_desk(&agent);
    let desk = desk.map_err(|error| act_error(&error))?;
    let step = DeskStep::of_guest(agent.clone());
    let whose = Whose {
        agent,
        session: Session(asked.session),
    };
    let side = DeskStream::new(owner, (whose, edge), step, desk);
    if side.snapshot.is_empty() && !asked.expected {
        let all = [
            told(Response::Ready(WorkReady::default())),
            DeskStream::quiet(),
        ];
        return Ok(Opened::new(|_| Box::pin(stream::iter(all))));
    }
    let acts = Acts::new(owner.handle.clone());
    Ok(Opened::new(move |ups| {
        Box::pin(Served::new(side, acts, [], ups))
    }))
}

struct DeskStream {
    whose: Whose,
    edge: NodeId,
    step: DeskStep,
    owner: CellOwner,
    /// The parts of the initial snapshot (assigned conversations and offers) that are still to be
    /// sent.
    snapshot: VecDeque<(Part, ConversationId)>,
    /// True once the whole snapshot and `Ready` have been sent.
    ready: bool,
    desk: Desk,
    /// True if the agent requested a logout on this stream, so the end of the session is not an
    /// error.
    leaving: bool,
    /// True once the session has ended. Further events belong to a later session and are ignored.
    is_over: bool,
}

impl Side for DeskStream {
    type About = Request;
    type Event = DeskEvent;

    /// Sends the snapshot one conversation at a time, at the reader's pace, because each can be up
    /// to 1 MiB. Concurrent changes follow as events, without duplicates.
    fn backlog(&mut self, out: &mut Out) -> bool {
        if let Some((part, id)) = self.snapshot.pop_front() {
            let mut said = Said::new();
            let step = &mut self.step;
            self.owner
                .handle
                .view()
                .with(|cell, _| step.show(cell.state(), id, part, &mut said));
            out.extend(said.into_iter().map(told));
            return true;
        }
        if !self.ready {
            self.ready = true;
            out.push_back(told(Response::Ready(WorkReady::default())));
            return true;
        }
        false
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<DeskEvent>> {
        self.desk.events.poll_next_unpin(context)
    }

    /// Converts an event, and a batch of those queued behind it, into responses.
    fn event(&mut self, first: DeskEvent, out: &mut Out) -> Result<(), Refusal> {
        if self.is_over {
            return Ok(());
        }
        let (step, events) = (&mut self.step, &mut self.desk.events);
        let looked = self.owner.handle.view().with(|cell, _| {
            let mut next = Some(first);
            let (mut seen, mut bytes) = (0, 0);
            while let Some(event) = next {
                let mut said = Said::new();
                let looked = look(step, cell.state(), &event, &mut said);
                out.extend(slot_taken(&event).map(elsewhere));
                for response in said {
                    let message = told(response);
                    bytes += message.weight();
                    out.push_back(message);
                }
                looked?;
                seen += 1;
                let goes_on = seen < EVENTS_PER_LOOK && bytes < LOOK_BYTES_MAX;
                next = goes_on.then(|| events.try_recv()).flatten();
            }
            Ok(())
        });
        match looked {
            Err(SessionOver { current }) if !self.leaving => {
                let Whose { agent, session } = self.whose.clone();
                Err(refused_by_domain(&Domain::StaleSession {
                    agent,
                    session,
                    current,
                }))
            }
            Err(SessionOver { .. }) => {
                self.is_over = true;
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn asked(&mut self, message: forward_up::Request, acts: &mut Acts<Request>, out: &mut Out) {
        let forward_up::Request::Work(message) = message else {
            return;
        };
        let Some(request) = message.request else {
            return;
        };
        match &request {
            Request::Heartbeat(beat) => {
                let session = match beat.session {
                    0 => self.whose.session,
                    named => Session(named),
                };
                let handle = &self.owner.handle;
                let heard = handle.heartbeat(&self.whose.agent, session, self.edge);
                out.extend(
                    heard
                        .err()
                        .map(|error| refused(&request, act_error(&error))),
                );
            }
            Request::Mark(mark) => {
                let marked = self.mark(mark);
                out.extend(marked.err().map(|refusal| refused(&request, refusal)));
            }
            _ => self.act(request, acts, out),
        }
    }

    fn answered(&mut self, (request, outcome): Answered<Request>, out: &mut Out) {
        match outcome {
            // The client expects no response to an offer acknowledgment. If the offer ended in the
            // meantime, the stream reports that separately.
            _ if matches!(request, Request::OfferShown(_)) => {}
            Ok(done) => out.push_back(told(Response::Done(work_done(&request, done)))),
            Err(failed) => {
                self.leaving &= !ends_session(&request);
                out.push_back(refused(&request, failed.refusal()));
            }
        }
    }

    /// Does nothing, because an agent's presence is determined by the lease and not by the stream.
    fn blame(&mut self, _our_fault: bool) {}

    fn why(&self) -> Refusal {
        ended(self.desk.why())
    }

    fn quiet() -> StreamDown {
        told(Response::Ended(StreamEnded::default()))
    }
}

impl DeskStream {
    /// Creates the stream from an existing subscription. Subscribing before taking the snapshot
    /// ensures that no event is missed.
    fn new(owner: &CellOwner, (whose, edge): (Whose, NodeId), step: DeskStep, desk: Desk) -> Self {
        let view = owner.handle.view();
        let ids = view.with(|cell, _| step.concerned(cell.state()));
        let parts = [Part::Held, Part::Offered].map(|part| ids.iter().map(move |id| (part, *id)));
        Self {
            whose,
            edge,
            step,
            owner: owner.clone(),
            snapshot: parts.into_iter().flatten().collect(),
            ready: false,
            desk,
            leaving: false,
            is_over: false,
        }
    }

    fn mark(&self, mark: &MarkConversationRequest) -> Result<(), Refusal> {
        let id = check::conversation(&mark.conversation_id)?;
        if !self.step.holds(id) {
            let agent = self.whose.agent.clone();
            return Err(refused_by_domain(&Domain::NotOwner { agent, owner: None }));
        }
        let from = MarkFrom::Agent(self.whose.agent.clone());
        let handle = &self.owner.handle;
        let marked = handle.mark(id, from, mark.typing, Sequence(mark.read_sequence));
        marked.map_err(|error| act_error(&error))
    }

    fn act(&mut self, request: Request, acts: &mut Acts<Request>, out: &mut Out) {
        let (owner, agent) = (&self.owner, &self.whose.agent);
        let present = || present_intent(&owner.handle, agent);
        let command = convert::act(&request, &self.whose, present);
        match command.and_then(|command| open_for(owner, &request, command)) {
            Ok(Some(mut command)) => {
                // The event that ends the session may arrive before the result of the logout.
                self.leaving |= ends_session(&request);
                if owner.answers_elsewhere(&mut command).is_some() {
                    let owner = owner.clone();
                    let answer = async move { owner.perform(command).await };
                    acts.follow(request, answer.boxed());
                } else if let Some(answered) = acts.start(request, command) {
                    self.answered(answered, out);
                }
            }
            Ok(None) => {}
            Err(refusal) => out.push_back(refused(&request, refusal)),
        }
    }
}

/// Returns the command unchanged, or a refusal if it transfers a conversation to a closed queue.
fn open_for(
    owner: &CellOwner,
    request: &Request,
    command: Option<Command>,
) -> Result<Option<Command>, Refusal> {
    if let (Some(command), Request::Transfer(act)) = (&command, request) {
        owner.check_open(command, act.wait)?;
    }
    Ok(command)
}

/// Returns true if the request logs the agent out on all devices.
fn ends_session(request: &Request) -> bool {
    matches!(request, Request::LogOut(leave) if leave.device_id.is_empty())
}

fn refused(request: &Request, refusal: Refusal) -> StreamDown {
    let refused = edge_refused(request, refusal);
    StreamDown::Message(Box::new(forward_down::Response::Work(refused)))
}

/// Converts one event into responses for the agent.
fn look(
    step: &mut DeskStep,
    state: &domain::cell::State,
    event: &DeskEvent,
    said: &mut Said,
) -> Result<(), SessionOver> {
    match event {
        DeskEvent::Event(event) => return step.event(state, event, said),
        DeskEvent::Marker {
            conversation,
            from,
            typing,
            read,
        } => {
            let by = match from {
                MarkFrom::Customer => By::Customer,
                MarkFrom::Agent(agent) => By::Agent(agent.clone()),
            };
            said.extend(step.marker(state, *conversation, &by, (*typing, read.0)));
        }
        DeskEvent::Interrupted { since_ms } => said.push(Response::Interrupted(Interrupted {
            since_ms: *since_ms,
        })),
        // Any message after an interruption signals that it is over, so send one immediately.
        DeskEvent::Resumed => step.goes_on(state, said),
    }
    Ok(())
}

/// If the event reserves the agent's capacity for another cell's conversation, returns that cell.
fn slot_taken(event: &DeskEvent) -> Option<CellId> {
    match event {
        DeskEvent::Event(event) => match &**event {
            Event::SlotAnswered {
                offer,
                slot: Some(_),
                ..
            } => Some(offer.cell),
            _ => None,
        },
        _ => None,
    }
}

/// Builds the message that instructs the edge to open a stream to `cell` for this agent.
fn elsewhere(cell: CellId) -> StreamDown {
    let cell = WorkElsewhere { cell: cell.0 };
    StreamDown::Message(Box::new(forward_down::Response::Elsewhere(cell)))
}

/// Returns the agent's current status, or `Ready` if the agent is unknown.
pub(super) fn present_intent(handle: &CellHandle, agent: &AgentId) -> Intent {
    let intent = handle
        .view()
        .with(|cell, _| cell.state().agent(agent).map(|found| found.intent.clone()));
    intent.unwrap_or(Intent::Ready)
}

/// Builds the response to a successful action.
pub(super) fn work_done(request: &Request, done: Done) -> WorkDone {
    let said = check::described(request);
    let answer = WorkDone {
        request_id: said.request_id.to_owned(),
        conversation_id: said.conversation_id.to_owned(),
        ..WorkDone::default()
    };
    match done {
        Done::Sent(sent) => WorkDone {
            conversation_id: sent.conversation.to_string(),
            sequence: sent.sequence.0,
            ..answer
        },
        Done::Owned(owned) => WorkDone {
            conversation_id: owned.conversation.to_string(),
            owner_epoch: owned.owner_epoch.0,
            ..answer
        },
        Done::Nothing
        | Done::Opened(_)
        | Done::LoggedIn(_)
        | Done::Ticked(_)
        | Done::Claimed(_) => answer,
    }
}

/// Handles an agent action sent as a unary call. Heartbeats and indicators do not produce a log
/// entry.
pub(super) async fn unary(
    owner: &CellOwner,
    request: Request,
    edge: NodeId,
) -> Result<WorkDone, Refusal> {
    check::act(&request)?;
    let agent = convert::agent_name(check::described(&request).agent)?;
    let handle = &owner.handle;
    let failed = |error: ActError| act_error(&error);
    match &request {
        Request::Heartbeat(beat) => {
            handle
                .heartbeat(&agent, Session(beat.session), edge)
                .map_err(failed)?;
            return Ok(work_done(&request, Done::Nothing));
        }
        Request::Mark(mark) => {
            handle
                .heartbeat(&agent, Session(mark.session), edge)
                .map_err(failed)?;
            let id = check::conversation(&mark.conversation_id)?;
            let owns = handle.view().with(|cell, _| {
                cell.conversation(id)
                    .is_some_and(|found| found.phase.owner() == Some(&agent))
            });
            if !owns {
                return Err(refused_by_domain(&Domain::NotOwner { agent, owner: None }));
            }
            let marked = handle.mark(
                id,
                MarkFrom::Agent(agent),
                mark.typing,
                Sequence(mark.read_sequence),
            );
            marked.map_err(failed)?;
            return Ok(work_done(&request, Done::Nothing));
        }
        _ => {}
    }
    let whose = Whose {
        agent: agent.clone(),
        session: Session(0),
    };
    let command = convert::act(&request, &whose, || present_intent(handle, &agent))?;
    let Some(command) = open_for(owner, &request, command)? else {
        return Err(internal("an action that needs no log entry was not handled"));
    };
    let done = owner.act(command).await?;
    Ok(work_done(&request, done))
}

fn told(response: Response) -> StreamDown {
    StreamDown::Message(Box::new(forward_down::Response::Work(WorkResponse {
        number: 0,
        response: Some(response),
    })))
}
