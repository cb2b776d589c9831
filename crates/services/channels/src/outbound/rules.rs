//! What may be sent, in how many messages, and how routes change.

use std::time::Duration;

use channel_adapter::Capabilities;
use kit::{DAY_MS, RetryPolicy, Stored};

use crate::inbound::compose::split_text;
use crate::model::WEEK_MS;
use crate::stored::{Contact, Outgoing, Purpose, Routing, Usage};
use crate::v1::{ChannelSettings, RouteChange, RouteChangeCause};

/// The delays after failed calls to a provider or to another cell.
pub(crate) const RETRY: RetryPolicy = RetryPolicy::growing(1_000, 64_000);
/// The replies of a quota that notices leave for the agent.
const AGENT_RESERVE: u32 = 4;
/// The automatic messages that one address receives in a day, if senders can be forged.
const AUTOMATIC_PER_DAY_MAX: u32 = 5;
const CHANGES_MAX: usize = 20;

/// Applies an account's overrides to its adapter's capabilities.
pub(crate) fn limits(mut defaults: Capabilities, settings: &ChannelSettings) -> Capabilities {
    if settings.reply_window_ms > 0 {
        defaults.reply_window = Some(Duration::from_millis(settings.reply_window_ms));
    }
    if settings.reply_quota > 0 {
        defaults.reply_quota = Some(settings.reply_quota);
    }
    defaults
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns when a messenger's customer wrote, which starts their reply window: the provider's
/// `sent_ms`, limited to the week before the message was received. A `sent_ms` of 0 is unknown.
pub(crate) fn written_ms(sent_ms: u64, received_ms: u64) -> u64 {
    match sent_ms {
        0 => received_ms,
        _ => sent_ms.clamp(received_ms.saturating_sub(WEEK_MS), received_ms),
    }
}

impl Purpose {
    pub(crate) fn is_automatic(self) -> bool {
        matches!(self, Self::Notice | Self::Announcement)
    }
}

/// Why a message may not be sent to an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendRestriction {
    OptedOut,
    WindowClosed,
    QuotaUsed,
    QuotaReserved,
    DailyLimit,
}

impl SendRestriction {
    /// Returns the reason that staff see.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::OptedOut => "the customer has asked for no more messages at this address",
            Self::WindowClosed => "the reply window is closed until the customer writes again",
            Self::QuotaUsed => "the reply quota is used up until the customer writes again",
            Self::QuotaReserved => "the rest of the reply quota is reserved for the agent",
            Self::DailyLimit => "the address has received too many automatic messages today",
        }
    }
}

/// What the provider still accepts for one address.
#[derive(Debug, Clone)]
pub(crate) struct Allowance {
    pub(crate) limits: Capabilities,
    pub(crate) contact: Contact,
    pub(crate) usage: Usage,
    /// The record that `usage` replaces.
    pub(crate) stored_usage: Option<Stored<Usage>>,
    pub(crate) is_opted_out: bool,
}

impl Allowance {
    /// Returns when the reply window ends, if there is one. It has ended if the customer has never
    /// written.
    pub(crate) fn window_end_ms(&self) -> Option<u64> {
        let window = self.limits.reply_window?;
        Some(self.contact.wall_ms.saturating_add(millis(window)))
    }

    pub(crate) fn replies_left(&self) -> Option<u32> {
        Some(self.limits.reply_quota?.saturating_sub(self.replies()))
    }

    fn replies(&self) -> u32 {
        let is_current = self.usage.window_wall_ms == self.contact.wall_ms;
        if is_current { self.usage.replies } else { 0 }
    }

    /// Drops the counts of an earlier reply window and of an earlier day.
    fn advance(&mut self, now_ms: u64) {
        self.usage.replies = self.replies();
        self.usage.window_wall_ms = self.contact.wall_ms;
        if self.usage.wall_ms / DAY_MS != now_ms / DAY_MS {
            self.usage.automatic = 0;
        }
        self.usage.wall_ms = now_ms;
    }

    /// Checks that `count` messages may be sent. A reply with more parts than the whole quota may
    /// begin, because it could otherwise never be sent.
    pub(crate) fn check(
        &self,
        purpose: Purpose,
        count: usize,
        now_ms: u64,
    ) -> Result<(), SendRestriction> {
        if self.is_opted_out {
            return Err(SendRestriction::OptedOut);
        }
        let quota = self.limits.reply_quota.unwrap_or(u32::MAX) as usize;
        let (needed, restriction) = match purpose {
            Purpose::Template => return Ok(()),
            Purpose::Reply | Purpose::Unspecified => (count.min(quota), SendRestriction::QuotaUsed),
            Purpose::Announcement => (count + 1, SendRestriction::QuotaReserved),
            Purpose::Notice => (count + AGENT_RESERVE as usize, SendRestriction::QuotaReserved),
        };
        if self.window_end_ms().is_some_and(|end| end <= now_ms) {
            return Err(SendRestriction::WindowClosed);
        }
        if self.replies_left().is_some_and(|left| (left as usize) < needed) {
            return Err(restriction);
        }
        Ok(())
    }

    /// Counts a message against the daily limit of automatic mail. Returns false if that limit does
    /// not apply to it.
    pub(crate) fn spend_daily(
        &mut self,
        purpose: Purpose,
        now_ms: u64,
    ) -> Result<bool, SendRestriction> {
        if !purpose.is_automatic() || !self.limits.sender_is_forgeable {
            return Ok(false);
        }
        self.advance(now_ms);
        if self.usage.automatic >= AUTOMATIC_PER_DAY_MAX {
            return Err(SendRestriction::DailyLimit);
        }
        self.usage.automatic += 1;
        Ok(true)
    }

    /// Counts a message that the provider has accepted against the reply quota. Returns false if no
    /// quota applies to it.
    pub(crate) fn spend_quota(&mut self, purpose: Purpose, now_ms: u64) -> bool {
        let is_counted = self.limits.reply_quota.is_some() && purpose != Purpose::Template;
        if is_counted {
            self.advance(now_ms);
            self.usage.replies = self.usage.replies.saturating_add(1);
        }
        is_counted
    }

    /// Returns true if a reply from `queued_ms` needs the reopening template. One template serves
    /// all replies until the customer writes, or for a week, unless the provider returns it.
    pub(crate) fn needs_reopening(&self, queued_ms: u64, now_ms: u64) -> bool {
        let reopened_ms = self.usage.reopened_wall_ms;
        reopened_ms <= self.contact.wall_ms
            || reopened_ms + WEEK_MS <= queued_ms
            || self.usage.reopening_retry_wall_ms.is_some_and(|retry_ms| retry_ms <= now_ms)
    }

    /// Notes that the reopening template was sent, or refused with `error`.
    pub(crate) fn note_reopening(&mut self, error: String, now_ms: u64) {
        self.advance(now_ms);
        self.usage.reopened_wall_ms = now_ms;
        self.usage.reopening_error = error;
        self.usage.reopening_retry_wall_ms = None;
    }

    /// Returns the address that the provider expects for the customer who is known as `address`.
    pub(crate) fn recipient(&self, address: &str) -> String {
        match self.contact.reply_address.as_str() {
            "" => address.to_owned(),
            latest => latest.to_owned(),
        }
    }
}

/// Splits a message into those that a messenger accepts.
pub(crate) fn split(mut whole: Outgoing, limits: &Capabilities) -> Vec<Outgoing> {
    whole.mail = None;
    if whole.template.is_some() {
        return vec![whole];
    }
    let text = std::mem::take(&mut whole.text);
    let files = std::mem::take(&mut whole.files);
    let texts = split_text(&text, limits.text_bytes_max).into_iter();
    let with_text = |text: &str| Outgoing { text: text.to_owned(), ..whole.clone() };
    let mut parts = Vec::from_iter(texts.map(with_text));
    for file in files {
        match parts.last_mut() {
            Some(last) if limits.combines_files => last.files.push(file),
            _ => parts.push(Outgoing { files: vec![file], ..whole.clone() }),
        }
    }
    parts
}

impl Routing {
    /// Moves to `change.to`, unless that is the current route. Every cause except a failover cancels
    /// the failback.
    pub(crate) fn apply(&mut self, mut change: RouteChange) {
        let to = change.to.clone().unwrap_or_default();
        let is_failover = change.cause() == RouteChangeCause::Failover;
        let home = self.home.take().or_else(|| self.route.clone());
        self.home = home.filter(|home| is_failover && !home.is_same(&to));
        let is_current = match &self.route {
            Some(route) => route.is_same(&to) && route.is_widget == to.is_widget,
            None => to.is_widget && to.identity() == self.owner(),
        };
        if is_current {
            return;
        }
        self.version += 1;
        change.from = self.route.replace(to);
        self.changes.push(change);
        if self.changes.len() > CHANGES_MAX {
            self.changes.remove(0);
        }
    }

    /// Returns the changes after a version, oldest first, each with its own version.
    pub(crate) fn changes_after(&self, version: u32) -> Vec<(u32, &RouteChange)> {
        let versions = (version + 1..=self.version).rev();
        let mut changes = Vec::from_iter(versions.zip(self.changes.iter().rev()));
        changes.reverse();
        changes
    }
}

impl RouteChange {
    /// Returns the cause as events and timelines name it.
    pub(crate) fn cause_name(&self) -> &'static str {
        match self.cause() {
            RouteChangeCause::Failover => "failover",
            RouteChangeCause::Failback => "failback",
            RouteChangeCause::Staff => "staff",
            RouteChangeCause::Customer | RouteChangeCause::Unspecified => "customer",
        }
    }

    /// Returns true if the customer receives a message about the change.
    pub(crate) fn is_announced(&self) -> bool {
        matches!(self.cause(), RouteChangeCause::Failover | RouteChangeCause::Staff)
            && self.to.as_ref().is_some_and(|to| !to.is_widget)
    }
}
