//! Decides which events are recorded, so that a flood cannot fill the disk or the record store.
//!
//! Anyone can cause a refusal, so refusals are rate limited, and those over the limit are only
//! counted. Sign-ins and periodic events, such as reads and calls that a role forbids, are cheap to
//! repeat, so identical ones are recorded once per period. Any other success is always recorded.

use std::collections::BTreeSet;
use std::time::Duration;

use ports::AuditEvent;
use tokio::time::Instant;

use crate::audit::entry::{is_refusal, shorten};

/// How many refusals of one class a node records in a burst.
pub(crate) const REFUSAL_BURST: u32 = 120;
/// The time in which a node earns the right to record one more refusal of a class.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);
/// The period in which identical sign-ins are recorded once.
const SIGN_IN_PERIOD: Duration = Duration::from_secs(60);
/// The period in which identical reads, and identical calls that a role forbids, are recorded once.
pub(crate) const POLLING_PERIOD: Duration = Duration::from_secs(600);
/// Maximum number of events that are remembered in a period.
const REMEMBERED_MAX: usize = 16_384;
const SIGN_IN_SERVICE: &str = "AuthService";

/// What to do with an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Record,
    /// An identical event was just recorded.
    Repeat,
    /// The event is a refusal over the limit.
    Suppress,
}

/// A token bucket.
struct Allowance {
    tokens: u32,
    refilled_at: Instant,
}

impl Allowance {
    fn take(&mut self, now: Instant) -> bool {
        let earned = (now - self.refilled_at).as_secs() / REFUSAL_INTERVAL.as_secs();
        if earned > 0 {
            let earned = u32::try_from(earned).unwrap_or(u32::MAX);
            self.tokens = self.tokens.saturating_add(earned).min(REFUSAL_BURST);
            self.refilled_at = now;
        }
        let has_token = self.tokens > 0;
        self.tokens = self.tokens.saturating_sub(1);
        has_token
    }
}

/// The principal, address, action and target of an event, and its details.
type Identity = ([String; 4], Vec<(String, String)>);

/// The events of one class in the current period.
struct DedupWindow {
    period: Duration,
    started_at: Instant,
    events: BTreeSet<Identity>,
}

impl DedupWindow {
    /// Remembers an event, and returns true if it is the first of its kind in this period.
    fn is_first(&mut self, event: &AuditEvent, now: Instant) -> bool {
        if now - self.started_at >= self.period || self.events.len() >= REMEMBERED_MAX {
            self.events.clear();
            self.started_at = now;
        }
        let key = [&event.principal, &event.address, &event.action, &event.target];
        // A request's fields can be large, so only the part that an entry stores is remembered.
        let details = event.details.iter().map(|(name, value)| (name.clone(), shorten(value)));
        self.events.insert((key.map(|text| shorten(text)), details.collect()))
    }
}

/// The recent events of one node.
pub(crate) struct Admission {
    /// Failed sign-ins have their own allowance, so that they cannot hide refused staff actions.
    failed_sign_ins: Allowance,
    other_refusals: Allowance,
    sign_ins: DedupWindow,
    reads: DedupWindow,
    denials: DedupWindow,
}

impl Admission {
    pub(crate) fn new(now: Instant) -> Self {
        let full = || Allowance { tokens: REFUSAL_BURST, refilled_at: now };
        let window = |period| DedupWindow { period, started_at: now, events: BTreeSet::new() };
        Self {
            failed_sign_ins: full(),
            other_refusals: full(),
            sign_ins: window(SIGN_IN_PERIOD),
            reads: window(POLLING_PERIOD),
            denials: window(POLLING_PERIOD),
        }
    }

    pub(crate) fn admit(&mut self, event: &AuditEvent, now: Instant) -> Verdict {
        let (service, _) = event.action.split_once('.').unwrap_or_default();
        if is_refusal(event) {
            if event.is_periodic && !self.denials.is_first(event, now) {
                return Verdict::Repeat;
            }
            let allowance = match service {
                SIGN_IN_SERVICE => &mut self.failed_sign_ins,
                _ => &mut self.other_refusals,
            };
            return if allowance.take(now) { Verdict::Record } else { Verdict::Suppress };
        }
        let window = match service {
            SIGN_IN_SERVICE => &mut self.sign_ins,
            _ if event.is_periodic => &mut self.reads,
            _ => return Verdict::Record,
        };
        if window.is_first(event, now) { Verdict::Record } else { Verdict::Repeat }
    }
}
