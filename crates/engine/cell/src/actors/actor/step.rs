//! The synchronous logic of a conversation actor: stream fan-out, customer presence and
//! passivation.
//!
//! Each stream receives transcript items in order, without gaps or duplicates. The async loop is in
//! `run`.

use std::sync::{Arc, OnceLock};

use acd::conversation::transcript::Item;
use platform::tasks::mailbox;
use types::ids::{NodeId, Sequence};

use super::{IDLE_MS, STREAMS_MAX};
use crate::actors::rate_limit::SlidingWindow;
use crate::actors::stream::{
    CONVERSATION_STREAM_CAPACITY, ConversationStreamEvent, EventSink, IndicatorSender,
    StreamEndReason,
};

/// Minimum interval between two typing or read indicators from the same party, in milliseconds.
/// More frequent updates are of no use to the recipient.
const INDICATOR_INTERVAL_MS: u64 = 100;

struct AttachedStream {
    key: u64,
    observe: bool,
    last: Sequence,
    sink: EventSink<ConversationStreamEvent>,
}

/// Options for a stream that is being attached.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AttachOptions {
    /// True for a read-only stream, which does not count as the customer being connected.
    pub(crate) observe: bool,
    /// The edge node through which the stream is connected.
    pub(crate) edge: NodeId,
}

/// The receiving half of a newly attached stream.
pub(crate) struct StreamReceiver {
    pub(crate) events: mailbox::Receiver<ConversationStreamEvent>,
    pub(crate) end_reason: Arc<OnceLock<StreamEndReason>>,
}

/// A customer's connect or disconnect that must be proposed to the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PresenceChange {
    pub(crate) attached: bool,
    pub(crate) our_fault: bool,
}

/// An actor's streams, rate limit and idle timer. None of this needs to survive a leader change.
pub(crate) struct Streams {
    streams: Vec<AttachedStream>,
    /// The edge of the customer's most recent stream.
    pub(crate) edge: Option<NodeId>,
    /// The customer's commands in the current rate limit window.
    pub(crate) window: SlidingWindow,
    idle_since_ms: u64,
    /// Time without work or streams after which the actor stops, in milliseconds.
    idle_timeout_ms: u64,
    last_indicator_ms: [u64; 2],
}

impl Streams {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            streams: Vec::new(),
            edge: None,
            window: SlidingWindow::default(),
            idle_since_ms: now_ms,
            idle_timeout_ms: IDLE_MS,
            last_indicator_ms: [0; 2],
        }
    }

    /// Returns true if another stream may be attached.
    pub(crate) fn has_capacity(&self) -> bool {
        self.streams.len() < STREAMS_MAX
    }

    /// Adds a stream whose reader already has all items up to `last`.
    pub(crate) fn attach(
        &mut self,
        key: u64,
        new: AttachOptions,
        last: Sequence,
    ) -> StreamReceiver {
        let (sender, events) = mailbox::bounded("attachment", CONVERSATION_STREAM_CAPACITY);
        let end_reason = Arc::new(OnceLock::new());
        let sink = EventSink { sender, end_reason: end_reason.clone() };
        self.streams.push(AttachedStream { key, observe: new.observe, last, sink });
        if !new.observe {
            self.edge = Some(new.edge);
        }
        StreamReceiver { events, end_reason }
    }

    /// Removes a stream. Returns true if it was the customer's last one.
    pub(crate) fn detach(&mut self, key: u64) -> bool {
        let before = self.customer_streams();
        self.streams.retain(|stream| stream.key != key);
        before > 0 && self.customer_streams() == 0
    }

    /// Removes streams whose reader was dropped without a detach message reaching the actor.
    pub(crate) fn remove_closed(&mut self) {
        self.streams.retain(|stream| !stream.sink.sender.is_closed());
    }

    pub(crate) fn customer_streams(&self) -> usize {
        self.streams.iter().filter(|stream| !stream.observe).count()
    }

    /// Sends `item` to every stream for which it is the next item. Returns false if a stream is
    /// missing an earlier item.
    pub(crate) fn send_item(&mut self, item: &Arc<Item>) -> bool {
        let mut complete = true;
        self.streams.retain_mut(|stream| {
            if item.sequence <= stream.last {
                return true;
            }
            if !records::Era::follows(stream.last.0, item.sequence.0) {
                complete = false;
                return true;
            }
            stream.last = item.sequence;
            stream.sink.send(ConversationStreamEvent::Item(item.clone()))
        });
        complete
    }

    /// Returns the highest sequence number that every stream has received, or `None` if there are
    /// no streams.
    pub(crate) fn min_delivered(&self) -> Option<Sequence> {
        self.streams.iter().map(|stream| stream.last).min()
    }

    /// Sends an event other than a transcript item to every stream.
    pub(crate) fn broadcast(&mut self, event: &ConversationStreamEvent) {
        self.streams.retain(|stream| stream.sink.send(event.clone()));
    }

    /// Sends an event other than a transcript item to one stream.
    pub(crate) fn send_to(&mut self, key: u64, event: ConversationStreamEvent) {
        let stream = self.streams.iter().find(|stream| stream.key == key);
        // If the send fails, the next broadcast removes the stream.
        let _ = stream.map(|stream| stream.sink.send(event));
    }

    /// Returns true if the party may send a typing or read indicator at `now_ms`. Allows at most
    /// one per [`INDICATOR_INTERVAL_MS`].
    pub(crate) fn allow_indicator(&mut self, from: &IndicatorSender, now_ms: u64) -> bool {
        let side = &mut self.last_indicator_ms[usize::from(*from != IndicatorSender::Customer)];
        let allowed = *side == 0 || now_ms.saturating_sub(*side) >= INDICATOR_INTERVAL_MS;
        if allowed {
            *side = now_ms.max(1);
        }
        allowed
    }

    /// Sends an indicator to the streams. A customer's indicator is not echoed to the customer's
    /// own streams.
    pub(crate) fn send_indicator(&mut self, from: &IndicatorSender, typing: bool, read: Sequence) {
        let own = *from == IndicatorSender::Customer;
        self.streams.retain(|stream| {
            (own && !stream.observe)
                || stream.sink.send(ConversationStreamEvent::Indicator {
                    from: from.clone(),
                    typing,
                    read,
                })
        });
    }

    /// Ends every stream with the given reason.
    pub(crate) fn end(&mut self, end_reason: StreamEndReason) {
        for stream in self.streams.drain(..) {
            stream.sink.set_end_reason(end_reason);
        }
    }

    /// Records activity at `now_ms`, which restarts the idle timer.
    pub(crate) fn record_activity(&mut self, now_ms: u64) {
        self.idle_since_ms = now_ms;
    }

    /// Shortens the idle timeout after the conversation has ended. The actor then only needs to
    /// outlive the customer's rate limit window of `window_ms`.
    pub(crate) fn on_conversation_ended(&mut self, window_ms: u64) {
        self.idle_timeout_ms = window_ms.min(IDLE_MS);
    }

    /// Returns the time without work or streams after which the actor stops, in milliseconds.
    pub(crate) fn idle_timeout_ms(&self) -> u64 {
        self.idle_timeout_ms
    }

    /// Returns true if the actor has been idle for long enough at `now_ms` that it may stop.
    pub(crate) fn may_passivate(&self, now_ms: u64) -> bool {
        self.streams.is_empty() && now_ms.saturating_sub(self.idle_since_ms) >= self.idle_timeout_ms
    }
}

/// Tracks whether a customer's connect or disconnect must be proposed to the state machine. It is
/// level-triggered, so the state converges even after rapid reconnects and failed proposals.
#[derive(Debug, Default)]
pub(crate) struct PresenceTracker {
    /// True once a customer stream has been attached to this actor. Until then, having no stream
    /// does not imply that the customer disconnected.
    has_seen_customer: bool,
    our_fault: bool,
    in_flight: bool,
    needs_check: bool,
    connected: bool,
    /// True if the state machine's record of whether the customer is connected was found to be
    /// correct since the last change.
    in_sync: bool,
}

impl PresenceTracker {
    /// Records that a customer stream was attached.
    pub(crate) fn on_attach(&mut self) {
        self.has_seen_customer = true;
        self.our_fault = false;
        self.needs_check = true;
    }

    /// Records that the customer's last stream was closed.
    pub(crate) fn on_detach(&mut self, our_fault: bool) {
        self.our_fault = our_fault;
        self.needs_check = true;
    }

    /// Requests another comparison of the customer's open streams with the connection status in the
    /// state machine, because either may have changed.
    pub(crate) fn request_check(&mut self) {
        self.needs_check = true;
    }

    /// Records that the proposal of a connect or disconnect finished. After a failure, the
    /// customer's connection status is not compared again until the next timer tick.
    pub(crate) fn on_proposal_done(&mut self, failed: bool) {
        self.in_flight = false;
        self.needs_check = !failed;
    }

    /// Records whether the customer is currently connected, regardless of what caused the change.
    pub(crate) fn observe_connected(&mut self, connected: bool) {
        if connected != self.connected {
            self.connected = connected;
            self.has_seen_customer |= connected;
            self.needs_check = true;
            self.in_sync = false;
        }
    }

    /// Skips the pending check of the customer's connection status, which the state machine no
    /// longer tracks once the conversation has ended.
    pub(crate) fn skip_check(&mut self) {
        self.needs_check = false;
        self.in_sync = true;
    }

    /// Returns true if no presence change remains to be proposed.
    pub(crate) fn is_in_sync(&self) -> bool {
        !self.has_seen_customer || self.in_sync
    }

    /// Returns true if the customer's connection status is due to be compared with the state
    /// machine's, and no proposal is in flight.
    pub(crate) fn should_check(&self) -> bool {
        self.needs_check && self.has_seen_customer && !self.in_flight
    }

    /// Attributes the disconnect to a server-side outage rather than to the customer, because the
    /// edge of the customer's last stream is unreachable.
    pub(crate) fn mark_edge_unreachable(&mut self) {
        self.our_fault = true;
    }

    /// Returns the change to propose if the actual presence differs from the presence recorded in
    /// the state machine.
    pub(crate) fn reconcile(&mut self, connected: bool, recorded: bool) -> Option<PresenceChange> {
        self.needs_check = false;
        self.in_sync = connected == recorded;
        if self.in_sync {
            return None;
        }
        self.in_flight = true;
        Some(PresenceChange { attached: connected, our_fault: self.our_fault && !connected })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_before_commit_converges_to_connected() {
        let mut watch = PresenceTracker::default();
        watch.on_attach();
        watch.on_detach(false);
        let gone = watch.reconcile(false, true).expect("the disconnect is proposed");
        assert!(!gone.attached);
        watch.on_attach();
        assert!(!watch.should_check(), "only one proposal is in flight at a time");
        watch.on_proposal_done(false);
        assert!(watch.should_check());
        let back =
            watch.reconcile(true, false).expect("the state machine still records a disconnect");
        assert!(back.attached);
    }

    #[test]
    fn failed_proposal_is_retried_on_next_tick() {
        let mut watch = PresenceTracker::default();
        watch.on_attach();
        assert!(watch.reconcile(true, false).is_some());
        watch.on_proposal_done(true);
        assert!(!watch.should_check());
        watch.request_check();
        assert!(watch.should_check());
    }

    #[test]
    fn new_actor_reports_nothing_before_customer_attaches() {
        let mut watch = PresenceTracker::default();
        watch.request_check();
        assert!(!watch.should_check());
    }
}
