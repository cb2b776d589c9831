//! The state that the soak benchmark's tasks share: the conversations, the schedule and the counts.
//!
//! Each customer occupies a slot. The schedule visits the slots in turn, and each visit sends the
//! conversation's next message or ends the conversation. A message's request ID contains its number,
//! which determines its scheduled time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cli_services::support::latency::LatencyHistogram;
use client::CallError;
use client::api::{self, agent_session_request, stream_conversation_request};
use demo::scripted::Assignment;
use serde::Serialize;
use testkit::cluster::SITES;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio::time::error::Elapsed;

use super::routing_config::BOT_ACCOUNT_PREFIX;

/// Timeout for a call, and for the first response on a stream.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a failed stream is replaced.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The number of scheduled messages in a conversation.
const MESSAGES_PER_CONVERSATION: usize = 20;
/// Maximum number of slots that are visited to find a sender for one message.
const VISITS_MAX: usize = 256;
/// Maximum number of clients that are connecting at the same time.
const CONNECTING_MAX: usize = 128;

/// Counts that show which parts of the load were active.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Activity {
    pub customer_messages: u64,
    pub agent_messages: u64,
    /// Scheduled messages for which no conversation was ready.
    pub unsent: u64,
    pub opened: u64,
    pub closed: u64,
    pub bot_replies: u64,
    /// Conversations that started with a bot and reached an agent.
    pub bot_handoffs: u64,
    pub tickets_created: u64,
    pub tickets_updated: u64,
    pub webhook_deliveries: u64,
    pub wallboard_polls: u64,
    pub statistics_updates: u64,
}

/// A number of connected clients, and its minimum since the start of the measurement.
#[derive(Default)]
pub struct Connected {
    pub now: usize,
    pub min: usize,
}

impl Connected {
    /// Records that one client has disconnected.
    pub fn remove_one(&mut self) {
        self.now -= 1;
        self.min = self.min.min(self.now);
    }
}

/// An error or a refusal.
pub struct Failure {
    reason: String,
    pub message: String,
    pub is_retryable: bool,
}

impl Failure {
    /// Describes a failure that repeating the request would not cure.
    pub fn new(reason: &str, message: &dyn std::fmt::Display) -> Self {
        Self { reason: reason.to_owned(), message: message.to_string(), is_retryable: false }
    }

    /// Describes a stream that the server has closed, with its last message if there was one.
    pub fn ended(ended: Option<&api::StreamEnded>) -> Self {
        Self {
            reason: ended.map_or("STREAM_CLOSED", |it| client::reason_name(it.reason())).to_owned(),
            message: "the server closed the stream".to_owned(),
            is_retryable: true,
        }
    }

    /// Describes a refused request on a stream.
    pub fn refused(refusal: Option<api::Refusal>) -> Self {
        CallError::from_refusal(&refusal.unwrap_or_default()).into()
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self {
            reason: error.reason_name().to_owned(),
            message: error.to_string(),
            is_retryable: error.is_retryable(),
        }
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        CallError::from_status(&status).into()
    }
}

impl From<Elapsed> for Failure {
    fn from(elapsed: Elapsed) -> Self {
        Self { reason: "TIMED_OUT".to_owned(), message: elapsed.to_string(), is_retryable: true }
    }
}

/// The sending side of a customer's stream.
pub struct CustomerStream {
    pub requests: mpsc::Sender<api::StreamConversationRequest>,
    /// The customer closes the conversation when this is dropped.
    pub _stay: oneshot::Sender<()>,
}

/// The agent who was last assigned to a conversation.
struct Owner {
    /// Weak, so that it does not keep a failed stream open.
    requests: mpsc::WeakSender<api::AgentSessionRequest>,
    assignment: Assignment,
}

/// One customer and their conversation.
#[derive(Default)]
pub struct Slot {
    customer: String,
    pub stream: Option<CustomerStream>,
    owner: Option<Owner>,
    messages_left: usize,
    last_message: Option<u64>,
}

impl Slot {
    /// Returns true if the customer is connected and has an agent.
    fn is_assigned(&self) -> bool {
        self.stream.is_some()
            && self.owner.as_ref().is_some_and(|owner| owner.assignment.is_active())
    }
}

/// The shared part of the benchmark.
pub struct Soak {
    state: Mutex<SoakState>,
    /// A client holds a permit while it connects.
    pub connecting: Semaphore,
}

impl Soak {
    /// Creates the state for `customers` slots and `per_second` messages per second.
    pub fn new(customers: usize, per_second: u32) -> Self {
        let state = SoakState {
            slots: (0..customers).map(|_| Slot::default()).collect(),
            next_slot: 0,
            began: Instant::now(),
            per_second,
            text: String::new(),
            in_flight: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            last_id: 0,
            customers: Connected::default(),
            agents: Connected::default(),
            activity: Activity::default(),
            errors: BTreeMap::new(),
            overall: LatencyHistogram::default(),
            this_minute: LatencyHistogram::default(),
        };
        Self { state: Mutex::new(state), connecting: Semaphore::new(CONNECTING_MAX) }
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, SoakState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a new request ID for anything other than a scheduled message.
    pub fn request_id(&self) -> String {
        let mut state = self.state();
        state.last_id += 1;
        format!("r{}", state.last_id)
    }

    /// Counts a failure, and prints it if it is the first of its kind.
    pub fn count_failure(&self, action: &str, failure: impl Into<Failure>) {
        let Failure { reason, message, .. } = failure.into();
        let mut state = self.state();
        let count = state.errors.entry(format!("{action}: {reason}"));
        let count = count.or_default();
        *count += 1;
        if *count == 1 {
            eprintln!("{action}: {reason}: {message}");
        }
    }
}

/// The mutable state of the benchmark.
pub struct SoakState {
    pub slots: Vec<Slot>,
    next_slot: usize,
    began: Instant,
    per_second: u32,
    text: String,
    /// The numbers of the messages that were sent and have not arrived.
    in_flight: BTreeSet<u64>,
    /// Those of them that the cluster has acknowledged.
    acknowledged: BTreeSet<u64>,
    last_id: u64,
    pub customers: Connected,
    pub agents: Connected,
    pub activity: Activity,
    pub errors: BTreeMap<String, u64>,
    pub overall: LatencyHistogram,
    pub this_minute: LatencyHistogram,
}

/// Returns the slot of a customer ID from [`SoakState::new_customer`].
fn slot_of(customer: &str) -> Option<usize> {
    customer.strip_prefix('c')?.split_once('-')?.0.parse().ok()
}

impl SoakState {
    /// Starts the schedule at `now` and resets the counts. Returns the errors so far.
    pub fn start(&mut self, now: Instant, message_bytes: usize) -> BTreeMap<String, u64> {
        self.began = now;
        self.text = "The parcel was due on Monday. ".chars().cycle().take(message_bytes).collect();
        self.activity = Activity::default();
        (self.customers.min, self.agents.min) = (self.customers.now, self.agents.now);
        std::mem::take(&mut self.errors)
    }

    /// Puts a new customer into a slot and returns their ID. The first conversations have all
    /// lengths in equal shares, so that the same number ends in each round of the schedule.
    pub fn new_customer(&mut self, slot: usize, generation: usize) -> String {
        let customer = format!("c{slot}-{generation}");
        self.slots[slot] = Slot {
            customer: customer.clone(),
            messages_left: match generation {
                0 => slot / SITES.len() % (MESSAGES_PER_CONVERSATION + 1),
                _ => MESSAGES_PER_CONVERSATION,
            },
            ..Slot::default()
        };
        customer
    }

    /// Records the agent of a conversation. Returns false if its customer was replaced.
    pub fn assign(
        &mut self,
        assignment: &Assignment,
        requests: &mpsc::Sender<api::AgentSessionRequest>,
    ) -> bool {
        let conversation = &assignment.state().summary;
        let slot = slot_of(&conversation.customer).and_then(|slot| self.slots.get_mut(slot));
        let Some(slot) = slot.filter(|slot| slot.customer == conversation.customer) else {
            return false;
        };
        let owner = Owner { requests: requests.downgrade(), assignment: assignment.clone() };
        let previous = slot.owner.replace(owner);
        let is_first = previous.is_none() && slot.last_message.is_none();
        if is_first && conversation.account.starts_with(BOT_ACCOUNT_PREFIX) {
            self.activity.bot_handoffs += 1;
        }
        true
    }

    /// Returns the number of connected customers who have an agent.
    pub fn assigned(&self) -> usize {
        self.slots.iter().filter(|slot| slot.is_assigned()).count()
    }

    /// Returns the number of messages that were sent and have not arrived.
    pub fn undelivered(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of messages that were acknowledged and have not arrived.
    pub fn lost(&self) -> usize {
        self.acknowledged.len()
    }

    /// Returns the scheduled time of a message.
    pub fn due(&self, number: u64) -> Instant {
        self.began + Duration::from_secs(number) / self.per_second
    }

    /// Sends a message in the next conversation that is ready for one.
    pub fn send(&mut self, number: u64) {
        for _ in 0..VISITS_MAX.min(self.slots.len()) {
            let slot = self.next_slot;
            self.next_slot = (slot + 1) % self.slots.len();
            if self.slots[slot].messages_left == 0 {
                self.end_conversation(slot);
            } else if self.slots[slot].is_assigned() && self.try_send(slot, number) {
                return;
            }
        }
        self.activity.unsent += 1;
    }

    /// Makes the customer leave, unless the last message may still arrive.
    fn end_conversation(&mut self, slot: usize) {
        let is_awaited = |number: u64| {
            self.in_flight.contains(&number) && self.due(number).elapsed() < CALL_TIMEOUT
        };
        if !self.slots[slot].last_message.is_some_and(is_awaited) {
            self.slots[slot].stream = None;
        }
    }

    /// Sends a conversation's next message. The agent and the customer take turns.
    fn try_send(&mut self, slot: usize, number: u64) -> bool {
        let slot = &mut self.slots[slot];
        let (Some(stream), Some(owner)) = (&slot.stream, &slot.owner) else {
            return false;
        };
        let (request_id, text) = (format!("m{number}"), self.text.clone());
        let (is_sent, count) = if slot.messages_left.is_multiple_of(2) {
            let request = Some(agent_session_request::Request::Reply(api::ReplyRequest {
                request_id,
                conversation_id: owner.assignment.id.clone(),
                owner_epoch: owner.assignment.epoch(),
                text,
                ..Default::default()
            }));
            let request = api::AgentSessionRequest { request };
            let requests = owner.requests.upgrade();
            let is_sent = requests.is_some_and(|requests| requests.try_send(request).is_ok());
            (is_sent, &mut self.activity.agent_messages)
        } else {
            let request = customer_message(request_id, text);
            let is_sent = stream.requests.try_send(request).is_ok();
            (is_sent, &mut self.activity.customer_messages)
        };
        if is_sent {
            *count += 1;
            slot.messages_left -= 1;
            slot.last_message = Some(number);
            self.in_flight.insert(number);
        }
        is_sent
    }

    /// Records that the cluster has stored a scheduled message, which may have arrived already.
    pub fn on_acknowledgment(&mut self, request_id: &str) {
        let awaited = number_of(request_id).filter(|number| self.in_flight.contains(number));
        self.acknowledged.extend(awaited);
    }

    /// Records the latency of a scheduled message when it first reaches the other party.
    pub fn on_delivery(&mut self, request_id: &str) {
        if let Some(number) = number_of(request_id)
            && self.in_flight.remove(&number)
        {
            self.acknowledged.remove(&number);
            let latency = self.due(number).elapsed();
            self.overall.record(latency);
            self.this_minute.record(latency);
        }
    }
}

/// Returns the number of the scheduled message with this request ID.
fn number_of(request_id: &str) -> Option<u64> {
    request_id.strip_prefix('m')?.parse().ok()
}

/// Builds the request that sends a message on a customer's stream.
pub fn customer_message(request_id: String, text: String) -> api::StreamConversationRequest {
    let send = api::SendRequest { request_id, text, ..Default::default() };
    let request = Some(stream_conversation_request::Request::Send(send));
    api::StreamConversationRequest { request }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_acknowledged_message_that_does_not_arrive_is_lost() {
        let soak = Soak::new(1, 1);
        let mut state = soak.state();
        state.in_flight.extend(0..4);
        state.on_delivery("m0");
        for id in ["m0", "m1", "m2", "r3"] {
            state.on_acknowledgment(id);
        }
        state.on_delivery("m1");
        assert_eq!((state.undelivered(), state.lost()), (2, 1));
    }
}
