//! Holds an account's messages while its provider refuses all of them, as after a daily quota.
//!
//! The node that sends records the hold in the control group. From time to time, it lets one waiting
//! message through as a trial.
//!
//! Invariants: only an accepted message or new settings end a hold. A probe or a poll never does,
//! because a provider that refuses to send still lets the account sign in. A bounce, which a customer
//! can forge, stops only messages that have bounced.

use std::collections::BTreeMap;
use std::time::Duration;

use channel_adapter::{Cause, ProviderError, Retry};
use kit::{DAY_MS, MINUTE_MS, RetryPolicy, Transaction};
use parking_lot::Mutex;
use ports::requests::CONTROL_GROUP;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::accounts::breaker::RETRY_INTERVAL;
use crate::accounts::problems::{from_public, to_problem};
use crate::outbound::rules::millis;
use crate::service::Channels;
use crate::stored::{Account, Hold};
use crate::v1::{ChannelHealth, SendingHold};

/// The shortest delays after refusals of the whole account. Providers lock an account after about
/// ten wrong passwords in a few minutes.
pub(crate) const REFUSED: RetryPolicy = RetryPolicy::growing(30_000, 15 * MINUTE_MS).with_factor(4);
/// How long a provider that accepts a message first has to report its refusal.
const CONFIRMATION_MS: u64 = 2 * MINUTE_MS;
/// If no trial has ended this long after it was due, no message is waiting.
const TRIAL_MS_MAX: u64 = 3 * MINUTE_MS;
/// How much later a message is tried for each time that it was refused, so that others go first.
const YIELD_MS: u64 = 10_000;
/// The most refused messages that the sending node remembers for one account.
const REFUSED_KEYS_MAX: usize = 1_024;

// A daily quota has passed when the record expires. Any other refusal creates it again.
kit::entity!(|hold| Hold {
    kind: "channel_hold",
    reserved: true,
    id: hold.account.clone(),
    expires_at_ms: hold.next_attempt_wall_ms + DAY_MS,
});

/// How a refusal of the account became known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The provider has refused a call.
    Response,
    /// It has returned a message that it had accepted.
    Report,
    /// The same, but the report may be forged, or concern only some messages.
    DoubtfulReport,
}

impl Hold {
    /// Returns true if a message must wait for its turn as a trial.
    pub(crate) fn stops(&self, was_returned: bool) -> bool {
        was_returned || !self.is_partial
    }

    /// Returns true if a message may be tried. No delay exceeds a day, unless the clock has stepped
    /// back.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        !(1..=DAY_MS).contains(&self.next_attempt_wall_ms.saturating_sub(now_ms))
    }

    /// Returns when a message may be tried that has failed `attempts` times. The refusal may concern
    /// only messages like it, which another one's success would show.
    pub(crate) fn trial_ms(&self, attempts: u32) -> u64 {
        self.next_attempt_wall_ms + YIELD_MS * u64::from(attempts.min(6))
    }

    /// Returns the account's health. Without a message to try, it is only degraded, so that
    /// messages come its way again.
    pub(crate) fn health(&self, now_ms: u64) -> ChannelHealth {
        let is_idle = self.is_due(now_ms.saturating_sub(TRIAL_MS_MAX)) && self.is_due(now_ms);
        if is_idle || self.is_partial { ChannelHealth::Degraded } else { ChannelHealth::Down }
    }

    /// Counts a refusal, and schedules the next trial.
    fn refuse(&mut self, error: &ProviderError, now_ms: u64) {
        // The other messages that were in flight meet the same refusal.
        if self.is_due(now_ms) || self.is_confirming {
            self.refusals = self.refusals.saturating_add(1);
            self.next_attempt_wall_ms = REFUSED.due_ms(self.refusals, now_ms);
        }
        if let Retry::After(asked) = error.retry {
            let asked_ms = now_ms + millis(asked).min(DAY_MS);
            self.next_attempt_wall_ms = self.next_attempt_wall_ms.max(asked_ms);
        }
        self.is_confirming = false;
        self.problem = Some(to_problem(error));
    }

    /// Returns the error of a message that the provider has refused, with the time until the next trial.
    pub(crate) fn to_error(&self, now_ms: u64) -> ProviderError {
        let mut error = self.problem.clone().unwrap_or_default().to_error();
        let delay_ms = self.next_attempt_wall_ms.saturating_sub(now_ms);
        error.retry = Retry::After(Duration::from_millis(delay_ms));
        // A rate limit that lasts this long holds messages as a quota does.
        if error.cause == Cause::RateLimit {
            error.cause = Cause::Quota;
        }
        error
    }

    /// Returns why a message waits, for its agent.
    pub(crate) fn reason(&self) -> &'static str {
        held_reason(from_public(self.problem.clone().unwrap_or_default().cause()))
    }
}

/// Returns why a message waits after a refusal of its account. The console translates these texts.
pub(crate) fn held_reason(cause: Cause) -> &'static str {
    match cause {
        Cause::Quota | Cause::RateLimit => {
            "the provider's sending limit is reached; the message leaves when the limit has passed"
        }
        _ => "the provider refuses the account; the message leaves when an admin has repaired it",
    }
}

/// A change that the control group does not have yet.
#[derive(Clone, PartialEq)]
enum Change {
    Put(Hold),
    End,
}

/// What the sending node knows ahead of the record. It protects the provider even while the control
/// group has no quorum.
#[derive(Default)]
pub(crate) struct Unrecorded {
    change: Mutex<Option<Change>>,
    changed: Notify,
    /// The revision of the settings under which messages were refused, by their idempotency keys.
    refused_keys: Mutex<BTreeMap<String, u64>>,
}

impl Unrecorded {
    /// Notes that a message was refused. Returns true if it was before, under the same settings.
    pub(crate) fn note_refused(&self, key: &str, settings_revision: u64) -> bool {
        let mut keys = self.refused_keys.lock();
        if keys.len() >= REFUSED_KEYS_MAX {
            keys.clear();
        }
        keys.insert(key.to_owned(), settings_revision) == Some(settings_revision)
    }
}

impl Channels {
    /// Returns the revision of an account's settings, or 0 if it has no adapter.
    pub(crate) fn settings_revision(&self, account: &str) -> u64 {
        let stored = self.context.store.local_control().get::<Account>(account);
        stored.ok().flatten().map_or(0, |stored| stored.revision)
    }

    fn is_active(&self, hold: &Hold) -> bool {
        let is_confirmed = hold.is_confirming && hold.is_due(self.context.now_ms());
        !is_confirmed && hold.settings_revision >= self.settings_revision(&hold.account)
    }

    /// Returns an account's hold as every node knows it.
    pub(crate) fn recorded_hold(&self, account: &str) -> Option<Hold> {
        self.control::<Hold>(account).filter(|hold| self.is_active(hold))
    }

    /// Returns an account's hold as the sending node knows it.
    pub(crate) fn latest_hold(&self, account: &str) -> Option<Hold> {
        let change = self.local(account).unrecorded_hold.change.lock().clone();
        match change {
            Some(Change::Put(hold)) => Some(hold).filter(|hold| self.is_active(hold)),
            Some(Change::End) => None,
            None => self.recorded_hold(account),
        }
    }

    /// Describes an account's hold for the API.
    pub(crate) fn sending_hold(&self, account: &str) -> Option<SendingHold> {
        let hold = self.recorded_hold(account)?;
        Some(SendingHold {
            problem: hold.problem,
            since_wall_ms: hold.since_wall_ms,
            next_attempt_wall_ms: hold.next_attempt_wall_ms,
        })
    }

    fn change_hold(&self, account: &str, change: Change) {
        let unrecorded = &self.local(account).unrecorded_hold;
        *unrecorded.change.lock() = Some(change);
        unrecorded.changed.notify_one();
    }

    /// Starts or extends a hold after a refusal under the settings with `settings_revision`.
    pub(crate) fn hold_account(
        &self,
        account: &str,
        settings_revision: u64,
        error: &ProviderError,
        evidence: Evidence,
    ) -> Hold {
        let now_ms = self.context.now_ms();
        let is_doubtful = evidence == Evidence::DoubtfulReport;
        let known = self.latest_hold(account).filter(|hold| is_doubtful || !hold.is_partial);
        let mut hold = match known {
            // A forged bounce must not put off the trial of a real hold.
            Some(hold) if is_doubtful && !hold.is_reported => return hold,
            Some(hold) => hold,
            None => {
                let code = error.code();
                tracing::warn!(account, cause = ?error.cause, code, "a provider refuses an account");
                Hold {
                    account: account.to_owned(),
                    settings_revision,
                    since_wall_ms: now_ms,
                    is_partial: is_doubtful,
                    ..Hold::default()
                }
            }
        };
        hold.refuse(error, now_ms);
        hold.is_reported = evidence != Evidence::Response;
        self.change_hold(account, Change::Put(hold.clone()));
        hold
    }

    /// Ends a hold after the provider has accepted its trial. If the provider reports its refusals
    /// later, the hold ends only when the time for such a report has passed.
    pub(crate) fn end_hold(&self, hold: Hold) {
        if hold.is_confirming {
            return;
        }
        let account = hold.account.clone();
        let change = if hold.is_reported {
            let next_attempt_wall_ms = self.context.now_ms() + CONFIRMATION_MS;
            Change::Put(Hold { is_confirming: true, next_attempt_wall_ms, ..hold })
        } else {
            Change::End
        };
        self.change_hold(&account, change);
    }

    /// Commits this node's changes of an account's hold.
    pub(crate) async fn run_hold_records(&self, account: &str) {
        let local = self.local(account);
        let unrecorded = &local.unrecorded_hold;
        loop {
            let change = unrecorded.change.lock().clone();
            let Some(change) = change else {
                unrecorded.changed.notified().await;
                continue;
            };
            if self.control::<Hold>(account).map_or(Change::End, Change::Put) == change {
                unrecorded.change.lock().take_if(|latest| *latest == change);
                continue;
            }
            let mut writes = Transaction::default();
            match &change {
                Change::Put(hold) => writes.put(hold).use_reserve(),
                Change::End => writes.delete::<Hold>(account),
            };
            let committed = self.commit(CONTROL_GROUP, writes).await;
            // The local replica catches up meanwhile.
            sleep(RETRY_INTERVAL).await;
            // Only a failed write is repeated, or two senders would overwrite each other forever.
            if self.context.tolerate("record a channel's hold", committed).is_some() {
                unrecorded.change.lock().take_if(|latest| *latest == change);
            }
        }
    }
}
