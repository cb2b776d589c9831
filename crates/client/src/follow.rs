//! The event loop shared by all resumable streams. It performs the I/O that a stream's state
//! machine requests.
//!
//! The loop ends when the handle is dropped, the server refuses the stream, or all endpoints are
//! down for too long. It applies backpressure: the stream is not read while the event channel is
//! full.
//!
//! The state machines are in `conversation_stream::state` and `agent_session::state`. Reconnection
//! is in `reconnect`.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::BoxFuture;
use pb::api::v1 as api;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use crate::call::Core;
use crate::error::CallError;
use crate::link::{Link, Opening};

/// The protocol logic of one type of stream, as a state machine without I/O.
pub(crate) trait Steps: Sized + Send + 'static {
    /// A message from the client to the server.
    type Up: Send + 'static;
    /// A message from the server to the client.
    type Down: Send + 'static;
    /// A command from the caller's handle.
    type Command: Send + 'static;
    /// An event delivered to the caller.
    type Event: Send + 'static;
    /// The result of a command.
    type Settled: Send + 'static;
    /// A request that can be sent as a unary call while the stream is down.
    type Aside: Send + 'static;

    /// Returns the first message to send on a new stream.
    fn begin(&self) -> Self::Up;
    /// Handles a command from the caller.
    fn on_command(&mut self, command: Self::Command) -> Vec<Step<Self>>;
    /// Handles a message from the server.
    fn on_message(&mut self, now: Instant, message: Self::Down) -> Vec<Step<Self>>;
    /// Handles a broken stream. In-flight requests must be resent.
    fn on_broke(&mut self, error: &CallError) -> Vec<Step<Self>>;
    /// Handles the timer set by [`StreamStateMachine::next_deadline`].
    fn on_clock(&mut self, now: Instant) -> Vec<Step<Self>>;
    /// Returns the next time at which [`StreamStateMachine::on_timer`] or
    /// [`StreamStateMachine::next_request`] has work to do.
    fn wakes_at(&self) -> Option<Instant>;
    /// Returns when the client started waiting for a response that a live node would send promptly.
    /// Returns `None` if no response is pending, or if the node may have to wait for other nodes.
    fn answer_due_since(&self) -> Option<Instant>;
    /// Returns the next message to send. The event loop calls this until it returns `None`.
    fn due(&mut self, now: Instant) -> Option<Self::Up>;
    /// Ends the stream permanently. Fails all pending requests, then emits the final event.
    fn end(&mut self, error: CallError) -> Vec<Step<Self>>;
    /// Returns the event reporting that the stream connected or reconnected to `address`.
    fn resumed(&self, address: String) -> Self::Event;
    /// Returns the final event of the stream.
    fn ended(error: CallError) -> Self::Event;
}

/// The gRPC calls behind one type of stream.
pub(crate) trait Followed: Steps {
    /// Capacity of the buffer for outgoing messages.
    const UP_BOUND: usize;

    /// Opens a stream on a connection.
    fn open(channel: Channel, up: Request<ReceiverStream<Self::Up>>) -> Opening<Self::Down>;
    /// Sends `request` as a unary call while the stream is down. The result comes back as a
    /// command.
    fn aside(core: Arc<Core>, asked: Self::Aside) -> BoxFuture<'static, Self::Command>;
}

/// An instruction from a state machine to the event loop, which runs them in order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "steps are short-lived")]
pub(crate) enum Step<K: Steps> {
    /// Deliver an event to the caller.
    Emit(K::Event),
    /// Return the result of a command to the caller.
    Settle(oneshot::Sender<K::Settled>, K::Settled),
    /// Send a message that may be dropped if the stream is down.
    Say(K::Up),
    /// Send a request as a unary call. Only one runs at a time.
    Aside(K::Aside),
    /// The server accepted the stream and listed these endpoints.
    Welcomed(Vec<api::Endpoint>),
    /// Close the current stream and open a new one.
    Reconnect(CallError, Vec<api::Endpoint>),
    /// Stop permanently.
    End(CallError),
}

/// An input that wakes the event loop.
enum Input<K: Steps> {
    Asked(K::Command),
    Answered(K::Command),
    HandleDropped,
    Heard(K::Down),
    Broke(CallError),
    Clock,
    Delivered,
}

struct Follower<K: Steps> {
    core: Arc<Core>,
    state: K,
    link: Link<K::Up, K::Down>,
    commands: mpsc::Receiver<K::Command>,
    events: mpsc::Sender<K::Event>,
    /// The unary fallback call in flight, if any.
    aside: Option<BoxFuture<'static, K::Command>>,
    /// Events that did not fit in the event channel. The stream is not read until they are
    /// delivered.
    backlog: VecDeque<K::Event>,
    ended: bool,
}

/// Runs the event loop of one stream until it ends.
pub(crate) async fn follow<K: Followed>(
    core: Arc<Core>,
    state: K,
    commands: mpsc::Receiver<K::Command>,
    events: mpsc::Sender<K::Event>,
) {
    let mut follower = Follower {
        state,
        link: Link::new(core.clone(), K::UP_BOUND, K::open),
        core,
        commands,
        events,
        aside: None,
        backlog: VecDeque::new(),
        ended: false,
    };
    while !(follower.ended && follower.backlog.is_empty()) {
        match follower.next().await {
            Input::HandleDropped => return,
            input => follower.on(input),
        }
    }
}

impl<K: Followed> Follower<K> {
    async fn next(&mut self) -> Input<K> {
        let wakes_at = self.state.wakes_at();
        let clock = async move {
            match wakes_at {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        let aside = &mut self.aside;
        let answered = async move {
            match aside {
                Some(asking) => asking.await,
                None => std::future::pending().await,
            }
        };
        let state = &self.state;
        let due_since = state.answer_due_since();
        let reads = self.backlog.is_empty() && !self.ended;
        tokio::select! {
            biased;
            () = self.events.closed() => Input::HandleDropped,
            // Check the timer before commands, so that a busy caller cannot starve heartbeats.
            () = clock => Input::Clock,
            command = self.commands.recv(), if !self.ended => {
                command.map_or(Input::HandleDropped, Input::Asked)
            }
            command = answered, if !self.ended => Input::Answered(command),
            Ok(permit) = self.events.reserve(), if !self.backlog.is_empty() => {
                if let Some(event) = self.backlog.pop_front() {
                    permit.send(event);
                }
                Input::Delivered
            }
            heard = self.link.next(due_since, || state.begin()), if reads => match heard {
                Ok(message) => Input::Heard(message),
                Err(error) => Input::Broke(error),
            },
        }
    }

    fn on(&mut self, input: Input<K>) {
        let now = Instant::now();
        let steps = match input {
            Input::Asked(command) => self.state.on_command(command),
            Input::Answered(command) => {
                self.aside = None;
                self.state.on_command(command)
            }
            Input::Heard(message) => self.state.on_message(now, message),
            Input::Broke(error) if self.link.is_hopeless() => self.state.end(error),
            Input::Broke(error) => self.state.on_broke(&error),
            Input::Clock => self.state.on_clock(now),
            Input::Delivered | Input::HandleDropped => Vec::new(),
        };
        for step in steps {
            self.perform(step);
        }
        if self.ended {
            return;
        }
        while let Some(message) = self.state.due(now) {
            // A full buffer means that the connection is stalled. The attempt timeout will trigger
            // a reconnect.
            self.link.send(message);
        }
    }

    fn perform(&mut self, step: Step<K>) {
        match step {
            Step::Emit(event) => self.emit(event),
            Step::Settle(answer, result) => {
                // The caller may have stopped waiting. The request is complete either way.
                answer.send(result).ok();
            }
            Step::Say(message) => {
                self.link.send(message);
            }
            Step::Aside(asked) => self.aside = Some(K::aside(self.core.clone(), asked)),
            Step::Welcomed(endpoints) => {
                self.link.welcomed();
                self.core.pool.learn(&endpoints);
                let address = self.link.address().unwrap_or_default().to_owned();
                self.emit(self.state.resumed(address));
            }
            Step::Reconnect(error, endpoints) => {
                self.core.pool.learn(&endpoints);
                self.link.broke(error);
            }
            Step::End(error) => {
                self.emit(K::ended(error));
                self.ended = true;
                self.commands.close();
            }
        }
    }

    fn emit(&mut self, event: K::Event) {
        if !self.backlog.is_empty() {
            return self.backlog.push_back(event);
        }
        if let Err(mpsc::error::TrySendError::Full(event)) = self.events.try_send(event) {
            self.backlog.push_back(event);
        }
    }
}
