//! Decides which events are recorded, so that a flood cannot fill the disk or the record store.
//!
//! Anyone can cause a refusal, so refusals are rate limited, and those over the limit are only
//! counted. Reads and sign-ins are cheap to repeat, so identical ones are recorded once a minute.
//! Successful changes are always recorded.

use std::collections::BTreeSet;
use std::time::Duration;

use ports::AuditEvent;
use tokio::time::Instant;

use crate::entry::is_refusal;

/// How many refusals of one class a node records in a burst.
pub(crate) const REFUSAL_BURST: u32 = 120;
/// The time in which a node earns the right to record one more refusal of a class.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);
/// The period in which identical reads and sign-ins are recorded once.
const REPEAT_PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of events that are remembered in a period.
const REMEMBERED_MAX: usize = 4_096;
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

/// The recent events of one node.
pub(crate) struct Admission {
    /// Failed sign-ins have their own allowance, so that they cannot hide refused staff actions.
    failed_sign_ins: Allowance,
    other_refusals: Allowance,
    /// The principal, address, action and target of the reads and sign-ins in this period.
    remembered: BTreeSet<[String; 4]>,
    period_started_at: Instant,
}

impl Admission {
    pub(crate) fn new(now: Instant) -> Self {
        let full = || Allowance {
            tokens: REFUSAL_BURST,
            refilled_at: now,
        };
        Self {
            failed_sign_ins: full(),
            other_refusals: full(),
            remembered: BTreeSet::new(),
            period_started_at: now,
        }
    }

    pub(crate) fn admit(&mut self, event: &AuditEvent, now: Instant) -> Verdict {
        let (service, method) = event.action.split_once('.').unwrap_or_default();
        if is_refusal(event) {
            let allowance = match service {
                SIGN_IN_SERVICE => &mut self.failed_sign_ins,
                _ => &mut self.other_refusals,
            };
            return match allowance.take(now) {
                true => Verdict::Record,
                false => Verdict::Suppress,
            };
        }
        let is_read = ["Get", "List", "Explain"]
            .iter()
            .any(|verb| method.starts_with(verb));
        if !is_read && service != SIGN_IN_SERVICE {
            return Verdict::Record;
        }
        if now - self.period_started_at >= REPEAT_PERIOD || self.remembered.len() >= REMEMBERED_MAX
        {
            self.remembered.clear();
            self.period_started_at = now;
        }
        let key = [
            &event.principal,
            &event.address,
            &event.action,
            &event.target,
        ];
        match self.remembered.insert(key.map(String::clone)) {
            true => Verdict::Record,
            false => Verdict::Repeat,
        }
    }
}
