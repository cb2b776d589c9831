//! The synchronous logic of a conversation actor: stream fan-out, customer presence and
//! passivation.
//!
//! Each stream receives transcript items in order, without gaps or duplicates. The async loop is in
//! `run`.

use std::sync::{Arc, OnceLock};

use domain::cell::transcript::Item;
use domain::ids::{NodeId, Sequence};
use runtime::mailbox;

use super::{IDLE_MS, STREAMS_MAX};
use crate::limits::Window;
use crate::stream::{ATTACH_EVENTS_MAX, AttachEvent, EndReason, MarkFrom, Outlet};

/// Minimum interval between two indicators from the same party, in milliseconds. More frequent
/// updates are of no use to the recipient.
const MARK_MS: u64 = 100;

struct Stream {
    key: u64,
    observe: bool,
    last: Sequence,
    outlet: Outlet<AttachEvent>,
}

/// Options for a stream that is being attached.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewReader {
    /// True for an observer, whose stream does not affect customer presence.
    pub(crate) observe: bool,
    /// The edge node through which the stream is connected.
    pub(crate) edge: NodeId,
}

/// The receiving half of a newly attached stream.
pub(crate) struct Reader {
    pub(crate) events: mailbox::Receiver<AttachEvent>,
    pub(crate) why: Arc<OnceLock<EndReason>>,
}

/// A change in customer presence that must be proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Presence {
    pub(crate) attached: bool,
    pub(crate) our_fault: bool,
}

/// An actor's streams, rate limit and idle timer. None of this needs to survive a leader change.
pub(crate) struct Streams {
    streams: Vec<Stream>,
    /// The edge of the customer's most recent stream.
    pub(crate) edge: Option<NodeId>,
    /// The customer's commands in the current rate limit window.
    pub(crate) window: Window,
    idle_since_ms: u64,
    /// Time without work or streams after which the actor is passivated, in milliseconds.
    rests_after_ms: u64,
    marked_ms: [u64; 2],
}

impl Streams {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            streams: Vec::new(),
            edge: None,
            window: Window::default(),
            idle_since_ms: now_ms,
            rests_after_ms: IDLE_MS,
            marked_ms: [0; 2],
        }
    }

    /// Returns true if another stream may be attached.
    pub(crate) fn has_room(&self) -> bool {
        self.streams.len() < STREAMS_MAX
    }

    /// Adds a stream whose reader already has all items up to `last`.
    pub(crate) fn attach(&mut self, key: u64, new: NewReader, last: Sequence) -> Reader {
        let (sender, events) = mailbox::bounded("attachment", ATTACH_EVENTS_MAX);
        let why = Arc::new(OnceLock::new());
        let outlet = Outlet {
            sender,
            why: why.clone(),
        };
        self.streams.push(Stream {
            key,
            observe: new.observe,
            last,
            outlet,
        });
        if !new.observe {
            self.edge = Some(new.edge);
        }
        Reader { events, why }
    }

    /// Removes a stream. Returns true if it was the customer's last one.
    pub(crate) fn leave(&mut self, key: u64) -> bool {
        let before = self.customer_streams();
        self.streams.retain(|stream| stream.key != key);
        before > 0 && self.customer_streams() == 0
    }

    /// Removes streams whose reader was dropped without a detach message reaching the actor.
    pub(crate) fn sweep(&mut self) {
        self.streams
            .retain(|stream| !stream.outlet.sender.is_closed());
    }

    pub(crate) fn customer_streams(&self) -> usize {
        self.streams.iter().filter(|stream| !stream.observe).count()
    }

    /// Sends `item` to every stream for which it is the next item. Returns false if a stream is
    /// missing an earlier item.
    pub(crate) fn item(&mut self, item: &Arc<Item>) -> bool {
        let mut complete = true;
        self.streams.retain_mut(|stream| {
            if item.sequence <= stream.last {
                return true;
            }
            if item.sequence.0 != stream.last.0 + 1 {
                complete = false;
                return true;
            }
            stream.last = item.sequence;
            stream.outlet.give(AttachEvent::Item(item.clone()))
        });
        complete
    }

    /// Returns the highest sequence number that every stream has received, or `None` if there are
    /// no streams.
    pub(crate) fn complete_to(&self) -> Option<Sequence> {
        self.streams.iter().map(|stream| stream.last).min()
    }

    /// Sends an event other than a transcript item to every stream.
    pub(crate) fn tell(&mut self, event: &AttachEvent) {
        self.streams
            .retain(|stream| stream.outlet.give(event.clone()));
    }

    /// Sends an event other than a transcript item to one stream.
    pub(crate) fn tell_one(&mut self, key: u64, event: AttachEvent) {
        let stream = self.streams.iter().find(|stream| stream.key == key);
        // If the send fails, the next broadcast removes the stream.
        let _ = stream.map(|stream| stream.outlet.give(event));
    }

    /// Returns true if the party may send an indicator at `now_ms`. Allows at most one per
    /// [`MARK_MS`].
    pub(crate) fn may_mark(&mut self, from: &MarkFrom, now_ms: u64) -> bool {
        let side = &mut self.marked_ms[usize::from(*from != MarkFrom::Customer)];
        let may = *side == 0 || now_ms.saturating_sub(*side) >= MARK_MS;
        if may {
            *side = now_ms.max(1);
        }
        may
    }

    /// Sends an indicator to the streams. A customer's indicator is not echoed to the customer's
    /// own streams.
    pub(crate) fn mark(&mut self, from: &MarkFrom, typing: bool, read: Sequence) {
        let own = *from == MarkFrom::Customer;
        self.streams.retain(|stream| {
            (own && !stream.observe)
                || stream.outlet.give(AttachEvent::Marker {
                    from: from.clone(),
                    typing,
                    read,
                })
        });
    }

    /// Ends every stream with the given reason.
    pub(crate) fn end(&mut self, why: EndReason) {
        for stream in self.streams.drain(..) {
            stream.outlet.end(why);
        }
    }

    /// Records activity at `now_ms`, which restarts the idle timer.
    pub(crate) fn worked(&mut self, now_ms: u64) {
        self.idle_since_ms = now_ms;
    }

    /// Shortens the idle timeout after the conversation has ended. The actor then only needs to
    /// outlive the customer's rate limit window of `window_ms`.
    pub(crate) fn is_over(&mut self, window_ms: u64) {
        self.rests_after_ms = window_ms.min(IDLE_MS);
    }

    /// Returns the time without work or streams after which the actor is passivated, in
    /// milliseconds.
    pub(crate) fn rests_after_ms(&self) -> u64 {
        self.rests_after_ms
    }

    /// Returns true if the actor may be passivated at `now_ms`.
    pub(crate) fn may_rest(&self, now_ms: u64) -> bool {
        self.streams.is_empty() && now_ms.saturating_sub(self.idle_since_ms) >= self.rests_after_ms
    }
}

/// Tracks whether a customer's connect or disconnect must be proposed to the state machine. It is
/// level-triggered, so the state converges even after rapid reconnects and failed proposals.
#[derive(Debug, Default)]
pub(crate) struct PresenceWatch {
    /// True once a customer stream has been attached to this actor. Until then, having no stream
    /// does not imply that the customer disconnected.
    met: bool,
    our_fault: bool,
    under_way: bool,
    look: bool,
    here: bool,
    /// True if the presence in the state machine was found to match since the last change.
    agreed: bool,
}

impl PresenceWatch {
    /// Records that a customer stream was attached.
    pub(crate) fn came(&mut self) {
        self.met = true;
        self.our_fault = false;
        self.look = true;
    }

    /// Records that the customer's last stream was closed.
    pub(crate) fn left(&mut self, our_fault: bool) {
        self.our_fault = our_fault;
        self.look = true;
    }

    /// Requests another comparison because the presence may have changed.
    pub(crate) fn look_again(&mut self) {
        self.look = true;
    }

    /// Records that the proposal finished. After a failure, the comparison waits for the next timer
    /// tick.
    pub(crate) fn settled(&mut self, failed: bool) {
        self.under_way = false;
        self.look = !failed;
    }

    /// Records whether the customer is currently connected, regardless of what caused the change.
    pub(crate) fn notice(&mut self, here: bool) {
        if here != self.here {
            self.here = here;
            self.met |= here;
            self.look = true;
            self.agreed = false;
        }
    }

    /// Skips the comparison because the conversation has ended and the state machine no longer
    /// tracks presence.
    pub(crate) fn over(&mut self) {
        self.look = false;
        self.agreed = true;
    }

    /// Returns true if no presence change remains to be proposed.
    pub(crate) fn is_settled(&self) -> bool {
        !self.met || self.agreed
    }

    /// Returns true if a comparison is due and no proposal is in flight.
    pub(crate) fn may_look(&self) -> bool {
        self.look && self.met && !self.under_way
    }

    /// Attributes the disconnect to our side because the edge of the customer's last stream is
    /// unreachable.
    pub(crate) fn cut_off(&mut self) {
        self.our_fault = true;
    }

    /// Returns the change to propose if the actual presence differs from the presence recorded in
    /// the state machine.
    pub(crate) fn differs(&mut self, here: bool, believed: bool) -> Option<Presence> {
        self.look = false;
        self.agreed = here == believed;
        if self.agreed {
            return None;
        }
        self.under_way = true;
        Some(Presence {
            attached: here,
            our_fault: self.our_fault && !here,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_before_commit_converges_to_connected() {
        let mut watch = PresenceWatch::default();
        watch.came();
        watch.left(false);
        let gone = watch.differs(false, true).expect("the disconnect is proposed");
        assert!(!gone.attached);
        watch.came();
        assert!(!watch.may_look(), "only one proposal is in flight at a time");
        watch.settled(false);
        assert!(watch.may_look());
        let back = watch
            .differs(true, false)
            .expect("the state machine still records a disconnect");
        assert!(back.attached);
    }

    #[test]
    fn failed_proposal_is_retried_on_next_tick() {
        let mut watch = PresenceWatch::default();
        watch.came();
        assert!(watch.differs(true, false).is_some());
        watch.settled(true);
        assert!(!watch.may_look());
        watch.look_again();
        assert!(watch.may_look());
    }

    #[test]
    fn new_actor_reports_nothing_before_customer_attaches() {
        let mut watch = PresenceWatch::default();
        watch.look_again();
        assert!(!watch.may_look());
    }
}
