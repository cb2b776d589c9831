//! Serves an agent's session stream and unary actions on the leader.
//!
//! The stream sends a welcome, the agent's assigned conversations, open offers, `Ready`, and then
//! live changes. Every action that has a request ID gets a response.
//!
//! `session_view` turns events into messages, `stream_driver` runs and ends the stream, and
//! `edge::agent_stream` adds the edge's own messages.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};

use acd::command::refusal::Refusal as Domain;
use acd::command::reply::{CommandResult, LoggedIn};
use acd::command::{AgentStatus, Command};
use acd::conversation::transcript::Author as By;
use acd::event::Event;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use ports::requests::errors::internal;
use ports::requests::validate;
use ports::{OpenedStream, StreamResponse};
use proto_api::v1::agent_session_request::Request;
use proto_api::v1::agent_session_response::Response;
use proto_api::v1::{
    ActionDone, AgentServiceSendIndicatorRequest, AgentSessionRequest, AgentSessionResponse,
    AgentSessionWelcome, Interrupted, LogInRequest, LogInResponse, Principal, Refusal,
    SnapshotComplete, StreamEnded,
};
use proto_internal::raft::v1::{
    RemoteAgentSessionRequest, RemoteWork, forward_stream_request, forward_stream_response,
};
use types::ids::{AgentId, CellId, ConversationId, NodeId, Sequence, Session};

use super::access::{acts_as_self, check_note_author, missing};
use super::direct_transfer::ActionFailure;
use super::session_view::{AgentResponses, AgentSessionView, SessionEnded, SnapshotSection};
use super::site_transfer::names_site;
use crate::actors::{
    AgentStreamEvent, AgentSubscription, CellActionError, CellHandle, IndicatorSender,
};
use crate::handlers::LeaderHandler;
use crate::handlers::actions::{ActionResult, InFlightActions};
use crate::handlers::convert::{self, AgentIdentity, StateAt};
use crate::handlers::customers::stream::end_refusal;
use crate::handlers::stream_driver::{Described, Outbox, StreamDriver, StreamHandler};
use crate::requests::{acd_refusal as refused_by_domain, action_error};

/// Maximum number of events processed during one read of the state.
const BATCH_EVENTS_MAX: usize = 64;
/// Number of output bytes after which a batch of events ends. The last event may add one more
/// conversation of up to 4 MiB.
const BATCH_BYTES_MAX: usize = 256 * 1024;

/// Logs in an agent's device.
pub(crate) async fn log_in(
    leader: &LeaderHandler,
    hello: &LogInRequest,
    site: &str,
) -> Result<LogInResponse, Refusal> {
    let mut login = convert::log_in(hello, site)?;
    login.placement = leader.placement_index(&login.agent).await?;
    let agent = login.agent.clone();
    let done =
        leader.handle.execute(Command::LogIn(login)).await.map_err(|error| action_error(&error))?;
    let CommandResult::LoggedIn(LoggedIn { session, resumed }) = done else {
        return Err(internal("logging in produced an unexpected result type"));
    };
    let (summary, heartbeat_ms) = leader.handle.view().with(|cell, _| {
        let state = cell.state();
        let heartbeat_ms =
            state.routing_config().map_or(5_000, |config| config.policy.heartbeat_ms);
        let summary = convert::agent_summary(StateAt::at_last_entry(state), &agent);
        (summary, heartbeat_ms)
    });
    Ok(LogInResponse { session: session.0, resumed, agent: summary, heartbeat_ms })
}

/// Opens an agent stream. The agent is logged in when this returns.
pub async fn open(
    leader: &LeaderHandler,
    hello: &LogInRequest,
    site: &str,
    edge: NodeId,
    principal: Option<&Principal>,
) -> Result<OpenedStream, Refusal> {
    let agent = convert::agent_name(&hello.agent)?;
    let logged_in = log_in(leader, hello, site).await?;
    let session = Session(logged_in.session);
    let subscription = leader
        .handle
        .subscribe_agent(&agent, session, edge)
        .map_err(|error| action_error(&error))?;
    let session_view = AgentSessionView::new(agent.clone(), session, logged_in.agent.as_ref());
    let identity = AgentIdentity { agent, session };
    let view = leader.handle.view();
    let remote_cells = view.with(|cell, _| cell.state().cells_reserving(&identity.agent));
    let handler =
        AgentSessionStream::new(leader, identity, edge, principal, session_view, subscription);
    let welcome = work_message(Response::Welcome(AgentSessionWelcome {
        session: logged_in.session,
        resumed: logged_in.resumed,
        agent: logged_in.agent,
        heartbeat_ms: logged_in.heartbeat_ms,
        endpoints: Vec::new(),
    }));
    let actions = InFlightActions::new(leader.handle.clone());
    let first = [welcome].into_iter().chain(remote_cells.into_iter().map(remote_work_hint));
    Ok(OpenedStream::new(move |requests| {
        Box::pin(StreamDriver::new(handler, actions, first, requests))
    }))
}

/// Opens a stream of this cell's work for a remote agent, who is logged in to another cell. The
/// stream has no welcome message. It ends immediately if there is no work and none is expected.
pub(crate) fn open_remote(
    leader: &LeaderHandler,
    asked: &RemoteAgentSessionRequest,
    edge: NodeId,
    principal: Option<&Principal>,
) -> Result<OpenedStream, Refusal> {
    let agent = convert::agent_name(&asked.agent)?;
    let subscription = leader.handle.subscribe_remote_agent(&agent);
    let subscription = subscription.map_err(|error| action_error(&error))?;
    let session_view = AgentSessionView::for_remote_agent(agent.clone());
    let identity = AgentIdentity { agent, session: Session(asked.session) };
    let handler =
        AgentSessionStream::new(leader, identity, edge, principal, session_view, subscription);
    if handler.snapshot.is_empty() && !asked.expected {
        let all = [
            work_message(Response::SnapshotComplete(SnapshotComplete::default())),
            AgentSessionStream::clean_end(),
        ];
        return Ok(OpenedStream::new(|_| Box::pin(stream::iter(all))));
    }
    let actions = InFlightActions::new(leader.handle.clone());
    Ok(OpenedStream::new(move |requests| {
        Box::pin(StreamDriver::new(handler, actions, [], requests))
    }))
}

struct AgentSessionStream {
    identity: AgentIdentity,
    edge: NodeId,
    /// The agent, or an admin or a program that acts for them.
    principal: Option<Arc<Principal>>,
    session_view: AgentSessionView,
    leader: LeaderHandler,
    /// The parts of the initial snapshot (assigned conversations and offers) that are still to be
    /// sent.
    snapshot: VecDeque<(SnapshotSection, ConversationId)>,
    /// True once the agent's existing conversations and offers have all been sent, followed by the
    /// `Ready` message.
    ready: bool,
    subscription: AgentSubscription,
    /// True if the agent requested a logout on this stream, so the end of the session is not an
    /// error.
    logging_out: bool,
    /// True once the session has ended. Further events belong to a later session and are ignored.
    is_over: bool,
}

impl StreamHandler for AgentSessionStream {
    type Tag = Request;
    type Event = AgentStreamEvent;

    fn effect_in(&self, message: &forward_stream_response::Response) -> Option<ports::Effect> {
        let forward_stream_response::Response::AgentSession(message) = message else {
            return None;
        };
        let index_of = |id: &str| Some(validate::conversation(id).ok()?.index.0);
        match message.response.as_ref()? {
            Response::Offer(offer) => {
                let conversation = index_of(&offer.conversation.as_ref()?.conversation_id)?;
                Some(ports::Effect::Wait { conversation })
            }
            Response::Item(added) => Some(ports::Effect::Item {
                conversation: index_of(&added.conversation_id)?,
                sequence: added.item.as_ref()?.sequence,
            }),
            _ => None,
        }
    }

    /// Sends the agent's existing conversations and offers one at a time, at the reader's pace,
    /// because each can be large. Concurrent changes follow as events, without duplicates.
    fn backlog(&mut self, out: &mut Outbox) -> bool {
        if self.session_view.has_unsent_parts() {
            let mut output = AgentResponses::new();
            let (session_view, view) = (&mut self.session_view, self.leader.handle.view());
            view.with(|cell, _| session_view.emit_next_part(cell.state(), &mut output));
            out.extend(output.into_iter().map(work_message));
            return true;
        }
        if let Some((part, id)) = self.snapshot.pop_front() {
            let mut output = AgentResponses::new();
            let session_view = &mut self.session_view;
            self.leader.handle.view().with(|cell, _| {
                session_view.emit_snapshot_entry(cell.state(), id, part, &mut output)
            });
            out.extend(output.into_iter().map(work_message));
            return true;
        }
        if !self.ready {
            self.ready = true;
            out.push_back(work_message(Response::SnapshotComplete(SnapshotComplete::default())));
            return true;
        }
        false
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<AgentStreamEvent>> {
        self.subscription.events.poll_next_unpin(context)
    }

    /// Converts an event, and a batch of those queued behind it, into responses.
    fn on_event(&mut self, first: AgentStreamEvent, out: &mut Outbox) -> Result<(), Refusal> {
        if self.is_over {
            return Ok(());
        }
        let (session_view, events) = (&mut self.session_view, &mut self.subscription.events);
        let result = self.leader.handle.view().with(|cell, _| {
            let mut next = Some(first);
            let (mut seen, mut bytes) = (0, 0);
            while let Some(event) = next {
                let mut output = AgentResponses::new();
                let result = translate_event(session_view, cell.state(), &event, &mut output);
                out.extend(reserved_for(&event).map(remote_work_hint));
                for response in output {
                    let message = work_message(response);
                    bytes += message.estimated_bytes();
                    out.push_back(message);
                }
                result?;
                seen += 1;
                let has_budget = seen < BATCH_EVENTS_MAX && bytes < BATCH_BYTES_MAX;
                next = has_budget.then(|| events.try_recv()).flatten();
            }
            Ok(())
        });
        match result {
            Err(SessionEnded { current }) if !self.logging_out => {
                let AgentIdentity { agent, session } = self.identity.clone();
                Err(refused_by_domain(&Domain::StaleSession { agent, session, current }))
            }
            Err(SessionEnded { .. }) => {
                self.is_over = true;
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn look_up_files(
        &self,
        message: &forward_stream_request::Request,
    ) -> Option<BoxFuture<'static, Described>> {
        let forward_stream_request::Request::AgentSession(message) = message else {
            return None;
        };
        let mut reply = match &message.request {
            Some(Request::Reply(reply)) if !reply.attachments.is_empty() => reply.clone(),
            _ => return None,
        };
        let leader = self.leader.clone();
        let sender = self.principal.clone();
        Some(Box::pin(async move {
            let id = &reply.conversation_id;
            let result = leader.describe_files(sender.as_deref(), id, &mut reply.attachments).await;
            let request = Request::Reply(reply);
            if let Err(refusal) = result {
                return Err(refused(&request, refusal));
            }
            let message = AgentSessionRequest { request: Some(request) };
            Ok(Box::new(forward_stream_request::Request::AgentSession(message)))
        }))
    }

    fn on_request(
        &mut self,
        message: forward_stream_request::Request,
        actions: &mut InFlightActions<Request>,
        out: &mut Outbox,
    ) {
        let forward_stream_request::Request::AgentSession(message) = message else {
            return;
        };
        let Some(request) = message.request else {
            return;
        };
        match &request {
            Request::Heartbeat(beat) => {
                let session = match beat.session {
                    0 => self.identity.session,
                    named => Session(named),
                };
                let handle = &self.leader.handle;
                let renewed = handle.heartbeat(&self.identity.agent, session, self.edge);
                out.extend(renewed.err().map(|error| refused(&request, action_error(&error))));
            }
            Request::Indicator(mark) => {
                let marked = self.send_indicator(mark);
                out.extend(marked.err().map(|refusal| refused(&request, refusal)));
            }
            Request::Transfer(action) if names_site(action) => {
                let (leader, identity) = (self.leader.clone(), self.identity.clone());
                let action = action.clone();
                let answer = async move { leader.agent_transfer_to_site(&action, &identity).await };
                actions.track(request, answer.boxed());
            }
            _ => self.start_action(request, actions, out),
        }
    }

    fn on_completed(&mut self, request: Request, outcome: ActionResult, out: &mut Outbox) {
        match outcome {
            // The client expects no response to an offer acknowledgment. If the offer ended in the
            // meantime, the stream reports that separately.
            _ if matches!(request, Request::AckOffer(_)) => {}
            Ok(done) => out.push_back(work_message(Response::Done(work_done(&request, done)))),
            Err(failed) => {
                self.logging_out &= !ends_session(&request);
                out.push_back(refused(&request, failed.into_refusal()));
            }
        }
    }

    /// Does nothing, because heartbeats, which renew the agent's presence lease, determine whether
    /// an agent is connected. The state of this stream does not.
    fn set_server_fault(&mut self, _our_fault: bool) {}

    fn end_reason(&self) -> Refusal {
        end_refusal(self.subscription.end_reason())
    }

    fn clean_end() -> StreamResponse {
        work_message(Response::Ended(StreamEnded::default()))
    }
}

impl AgentSessionStream {
    /// Creates the stream from an existing subscription to the agent's events. Subscribing before
    /// listing the agent's current work ensures that no event is missed.
    fn new(
        leader: &LeaderHandler,
        identity: AgentIdentity,
        edge: NodeId,
        principal: Option<&Principal>,
        session_view: AgentSessionView,
        subscription: AgentSubscription,
    ) -> Self {
        let view = leader.handle.view();
        let ids = view.with(|cell, _| session_view.conversation_ids(cell.state()));
        let sections = [SnapshotSection::Assigned, SnapshotSection::Offered]
            .map(|part| ids.iter().map(move |id| (part, *id)));
        Self {
            identity,
            edge,
            principal: principal.cloned().map(Arc::new),
            session_view,
            leader: leader.clone(),
            snapshot: sections.into_iter().flatten().collect(),
            ready: false,
            subscription,
            logging_out: false,
            is_over: false,
        }
    }

    fn send_indicator(&self, mark: &AgentServiceSendIndicatorRequest) -> Result<(), Refusal> {
        let id = validate::conversation(&mark.conversation_id)?;
        check_indicator_sender(&self.leader.handle, id, &self.identity.agent)?;
        let from = IndicatorSender::Agent(self.identity.agent.clone());
        let handle = &self.leader.handle;
        let marked = handle.send_indicator(id, from, mark.typing, Sequence(mark.read_sequence));
        marked.map_err(|error| action_error(&error))
    }

    /// Refuses a note on a conversation in which the caller takes no part.
    fn check_note(&self, request: &Request) -> Result<(), Refusal> {
        let (Request::Note(note), true) = (request, acts_as_self(self.principal.as_deref())) else {
            return Ok(());
        };
        let id = validate::conversation(&note.conversation_id)?;
        let view = self.leader.handle.view();
        let found = view.with(|cell, _| cell.conversation(id).cloned());
        let found = found.ok_or_else(|| missing(id))?;
        check_note_author(self.identity.agent.as_str(), &found)
    }

    fn start_action(
        &mut self,
        request: Request,
        actions: &mut InFlightActions<Request>,
        out: &mut Outbox,
    ) {
        let (leader, agent) = (&self.leader, &self.identity.agent);
        let present = || current_status(&leader.handle, agent);
        let allowed = self.check_note(&request);
        let command = allowed.and_then(|()| convert::action(&request, &self.identity, present));
        match command.and_then(|command| check_transfer_hours(leader, &request, command)) {
            Ok(Some(mut command)) => {
                // The event that ends the session may arrive before the result of the logout.
                self.logging_out |= ends_session(&request);
                if leader.needs_home_cell(&mut command) {
                    let leader = leader.clone();
                    let answer = async move { leader.perform(command).await };
                    actions.track(request, answer.boxed());
                } else if ends_session(&request) && !actions.is_empty() {
                    // The agent's earlier replies would be refused if the logout overtook them.
                    actions.start_when_idle(request, command);
                } else if let Some((request, outcome)) = actions.start(request, command) {
                    self.on_completed(request, outcome, out);
                }
            }
            Ok(None) => {}
            Err(refusal) => out.push_back(refused(&request, refusal)),
        }
    }
}

/// Returns the command unchanged, or a refusal if it transfers a conversation to a closed queue.
fn check_transfer_hours(
    leader: &LeaderHandler,
    request: &Request,
    command: Option<Command>,
) -> Result<Option<Command>, Refusal> {
    if let (Some(command), Request::Transfer(action)) = (&command, request) {
        leader.check_queue_open(command, action.wait)?;
    }
    Ok(command)
}

/// Returns true if the request logs the agent out on all devices.
fn ends_session(request: &Request) -> bool {
    matches!(request, Request::LogOut(leave) if leave.device_id.is_empty())
}

fn refused(request: &Request, refusal: Refusal) -> StreamResponse {
    let refused = action_refused(request, refusal);
    StreamResponse::Message(Box::new(forward_stream_response::Response::AgentSession(refused)))
}

/// Converts one event into responses for the agent.
fn translate_event(
    session_view: &mut AgentSessionView,
    state: &acd::State,
    event: &AgentStreamEvent,
    output: &mut AgentResponses,
) -> Result<(), SessionEnded> {
    match event {
        AgentStreamEvent::Event(event) => return session_view.on_event(state, event, output),
        AgentStreamEvent::Indicator { conversation, from, typing, read } => {
            let by = match from {
                IndicatorSender::Customer => By::Customer,
                IndicatorSender::Agent(agent) => By::Agent(agent.clone()),
            };
            output.extend(session_view.indicator(state, *conversation, &by, *typing, read.0));
        }
        AgentStreamEvent::Interrupted { since_ms } => {
            output.push(Response::Interrupted(Interrupted { since_ms: *since_ms }))
        }
        // Any message after an interruption signals that it is over, so send one immediately.
        AgentStreamEvent::Resumed => session_view.on_resumed(state, output),
    }
    Ok(())
}

/// If the event reserves the agent's capacity for another cell's conversation, returns that cell.
fn reserved_for(event: &AgentStreamEvent) -> Option<CellId> {
    match event {
        AgentStreamEvent::Event(event) => match &**event {
            Event::ReservationAnswered { offer, reservation: Some(_), .. } => Some(offer.cell),
            _ => None,
        },
        _ => None,
    }
}

/// Builds the message that instructs the edge to open a stream to `cell` for this agent.
fn remote_work_hint(cell: CellId) -> StreamResponse {
    let cell = RemoteWork { cell: cell.0 };
    StreamResponse::Message(Box::new(forward_stream_response::Response::RemoteWork(cell)))
}

/// Refuses a typing or read indicator unless `agent` owns the conversation.
fn check_indicator_sender(
    handle: &CellHandle,
    conversation: ConversationId,
    agent: &AgentId,
) -> Result<(), Refusal> {
    let checked = handle.view().with(|cell, _| {
        let found = cell.conversation(conversation);
        let found = found.ok_or(Domain::ConversationNotFound { conversation })?;
        match found.phase.owner() {
            Some(owner) if owner == agent => Ok(()),
            _ if found.phase.is_over() => Err(Domain::ConversationClosed { conversation }),
            owner => Err(Domain::NotOwner { agent: agent.clone(), owner: owner.cloned() }),
        }
    });
    checked.map_err(|refused| refused_by_domain(&refused))
}

/// Returns the agent's current status, or `Ready` if the agent is unknown.
pub(crate) fn current_status(handle: &CellHandle, agent: &AgentId) -> AgentStatus {
    let intent =
        handle.view().with(|cell, _| cell.state().agent(agent).map(|found| found.status.clone()));
    intent.unwrap_or(AgentStatus::Ready)
}

/// Builds the response to a successful action.
pub(crate) fn work_done(request: &Request, done: CommandResult) -> ActionDone {
    let output = validate::action_fields(request);
    let answer = ActionDone {
        request_id: output.request_id.to_owned(),
        conversation_id: output.conversation_id.to_owned(),
        ..ActionDone::default()
    };
    match done {
        CommandResult::Sent(sent) => ActionDone {
            conversation_id: sent.conversation.to_string(),
            sequence: sent.sequence.0,
            ..answer
        },
        CommandResult::Owned(owned) => ActionDone {
            conversation_id: owned.conversation.to_string(),
            owner_epoch: owned.owner_epoch.0,
            ..answer
        },
        CommandResult::Nothing
        | CommandResult::Opened(_)
        | CommandResult::LoggedIn(_)
        | CommandResult::Ticked(_)
        | CommandResult::Txn(_)
        | CommandResult::Batch(_)
        | CommandResult::Reservation(_) => answer,
    }
}

/// Handles an agent action sent as a unary call. Heartbeats and typing or read indicators do not
/// produce a Raft log entry.
pub(crate) async fn unary(
    leader: &LeaderHandler,
    request: Request,
    edge: NodeId,
) -> Result<ActionDone, Refusal> {
    validate::action(&request)?;
    let agent = convert::agent_name(validate::action_fields(&request).agent)?;
    let handle = &leader.handle;
    let failed = |error: CellActionError| action_error(&error);
    match &request {
        Request::Heartbeat(beat) => {
            handle.heartbeat(&agent, Session(beat.session), edge).map_err(failed)?;
            return Ok(work_done(&request, CommandResult::Nothing));
        }
        Request::Indicator(mark) => {
            // The lease of an agent of another cell is renewed there.
            let (session, view) = (Session(mark.session), handle.view());
            if !view.with(|cell, _| cell.state().is_remote_agent_session(&agent, session)) {
                handle.heartbeat(&agent, session, edge).map_err(failed)?;
            }
            let id = validate::conversation(&mark.conversation_id)?;
            check_indicator_sender(handle, id, &agent)?;
            let marked = handle.send_indicator(
                id,
                IndicatorSender::Agent(agent),
                mark.typing,
                Sequence(mark.read_sequence),
            );
            marked.map_err(failed)?;
            return Ok(work_done(&request, CommandResult::Nothing));
        }
        _ => {}
    }
    // The edge lets only a reply, a hold, a resume and a close omit the session.
    let id = validate::conversation(validate::action_fields(&request).conversation_id).ok();
    let current = handle.view().with(|cell, _| cell.state().current_session(&agent, id?));
    let identity = AgentIdentity { agent: agent.clone(), session: current.unwrap_or_default() };
    if let Request::Transfer(action) = &request
        && names_site(action)
    {
        let done = leader.agent_transfer_to_site(action, &identity).await;
        return Ok(work_done(&request, done.map_err(ActionFailure::into_refusal)?));
    }
    let command = convert::action(&request, &identity, || current_status(handle, &agent))?;
    let Some(command) = check_transfer_hours(leader, &request, command)? else {
        return Err(internal("an action that needs no log entry was not handled"));
    };
    let done = leader.execute(command).await?;
    Ok(work_done(&request, done))
}

fn work_message(response: Response) -> StreamResponse {
    StreamResponse::Message(Box::new(forward_stream_response::Response::AgentSession(
        AgentSessionResponse { number: 0, response: Some(response) },
    )))
}

/// Builds the response to a refused action. The action's text is returned as a draft.
pub fn action_refused(request: &Request, refusal: Refusal) -> AgentSessionResponse {
    let fields = ports::requests::validate::action_fields(request);
    let refused = proto_api::v1::ActionRefused {
        request_id: fields.request_id.to_owned(),
        refusal: Some(refusal),
        conversation_id: fields.conversation_id.to_owned(),
        draft: fields.draft.to_owned(),
    };
    AgentSessionResponse { number: 0, response: Some(Response::Refused(refused)) }
}
