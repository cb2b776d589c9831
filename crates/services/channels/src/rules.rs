//! What may be sent, in how many messages, and how routes and statuses change.

use std::time::Duration;

use channel_adapter::Capabilities;
use proto_api::v1::author::Kind as AuthorKind;
use proto_api::v1::customer_transcript_item::Content;
use proto_api::v1::{CustomerTranscriptItem, conversation_change};
use service_kit::{DAY_MS, RetryPolicy};

use crate::compose::split_text;
use crate::stored::{Contact, Outgoing, Progress, Routing, Usage};
use crate::v1::{ChannelSettings, DeliveryState, Route, RouteChange, RouteChangeCause};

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

/// Why a message is sent, which decides the limits that apply to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A person wrote it.
    Reply,
    /// An approved template, which needs no reply window.
    Template,
    /// An automatic notice in a transcript.
    Notice,
    /// An automatic message that the customer needs, such as the announcement of a failover.
    Announcement,
}

impl Purpose {
    pub(crate) fn is_automatic(self) -> bool {
        matches!(self, Self::Notice | Self::Announcement)
    }
}

/// What the provider still accepts for one address.
#[derive(Debug, Clone)]
pub(crate) struct Allowance {
    pub(crate) limits: Capabilities,
    pub(crate) contact: Contact,
    pub(crate) usage: Usage,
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

    fn automatic(&self, now_ms: u64) -> u32 {
        let is_today = self.usage.wall_ms / DAY_MS == now_ms / DAY_MS;
        if is_today { self.usage.automatic } else { 0 }
    }

    /// Checks that `count` messages may be sent, and otherwise returns the reason for the agent.
    pub(crate) fn check(
        &self,
        purpose: Purpose,
        count: usize,
        now_ms: u64,
    ) -> Result<(), &'static str> {
        let reserve = match purpose {
            Purpose::Template => return Ok(()),
            Purpose::Reply => 0,
            Purpose::Announcement => 1,
            Purpose::Notice => AGENT_RESERVE as usize,
        };
        if self.window_end_ms().is_some_and(|end| end <= now_ms) {
            return Err("the reply window is closed until the customer writes again");
        }
        if self.replies_left().is_some_and(|left| (left as usize) < count + reserve) {
            return Err(match purpose {
                Purpose::Reply => "the reply quota is used up until the customer writes again",
                _ => "the rest of the reply quota is reserved for the agent",
            });
        }
        let is_limited = purpose.is_automatic() && self.limits.sender_is_forgeable;
        if is_limited && self.automatic(now_ms) >= AUTOMATIC_PER_DAY_MAX {
            return Err("the address has received too many automatic messages today");
        }
        Ok(())
    }

    /// Counts one message that the provider has accepted.
    pub(crate) fn spend(&mut self, purpose: Purpose, now_ms: u64) {
        self.usage = Usage {
            id: self.usage.id.clone(),
            window_wall_ms: self.contact.wall_ms,
            replies: self.replies().saturating_add(u32::from(purpose != Purpose::Template)),
            automatic: self.automatic(now_ms).saturating_add(u32::from(purpose.is_automatic())),
            wall_ms: now_ms,
        };
    }
}

/// Returns what a transcript item sends to the customer, if anything.
pub(crate) fn outgoing(item: &CustomerTranscriptItem) -> Option<(Purpose, Outgoing)> {
    match item.content.as_ref()? {
        Content::Message(message) => {
            let author = message.author.as_ref()?;
            let purpose = match author.kind() {
                AuthorKind::Agent | AuthorKind::Supervisor => Purpose::Reply,
                AuthorKind::Bot | AuthorKind::System => Purpose::Notice,
                AuthorKind::Customer | AuthorKind::Unspecified => return None,
            };
            let outgoing = Outgoing {
                author_name: author.display_name.clone(),
                text: message.text.clone(),
                file_ids: message.attachments.iter().map(|file| file.id.clone()).collect(),
                ..Outgoing::default()
            };
            Some((purpose, outgoing))
        }
        Content::Change(change) => {
            let is_notice = change.kind() == conversation_change::Kind::Notice;
            let outgoing = Outgoing { text: change.text.clone(), ..Outgoing::default() };
            (is_notice && !change.text.is_empty()).then_some((Purpose::Notice, outgoing))
        }
    }
}

/// Splits a message into those that the provider accepts.
pub(crate) fn split(mut whole: Outgoing, limits: &Capabilities) -> Vec<Outgoing> {
    if whole.template.is_some() {
        return vec![whole];
    }
    let text = std::mem::take(&mut whole.text);
    let file_ids = std::mem::take(&mut whole.file_ids);
    let texts = split_text(&text, limits.text_bytes_max).into_iter();
    let with_text = |text: &str| Outgoing { text: text.to_owned(), ..whole.clone() };
    let mut parts = Vec::from_iter(texts.map(with_text));
    for id in file_ids {
        match parts.last_mut().filter(|_| limits.combines_files) {
            Some(last) => last.file_ids.push(id),
            None => parts.push(Outgoing { file_ids: vec![id], ..whole.clone() }),
        }
    }
    parts
}

/// Returns true if a report may replace a status. A failure is final, because it can concern one
/// part of a reply whose other parts were read.
pub(crate) fn advances(from: DeliveryState, to: DeliveryState) -> bool {
    let rank = |state| match state {
        DeliveryState::Unspecified => 0,
        DeliveryState::Delivered => 1,
        DeliveryState::Read => 2,
        DeliveryState::Failed | DeliveryState::Skipped => 3,
    };
    rank(to) > rank(from)
}

impl Routing {
    /// Moves to `change.to`, and returns true if that is a different route. Every cause except a
    /// failover cancels the failback.
    pub(crate) fn apply(&mut self, mut change: RouteChange) -> bool {
        let to = change.to.clone().unwrap_or_default();
        let is_failover = change.cause() == RouteChangeCause::Failover;
        let home = self.home.take().or_else(|| self.route.clone());
        self.home = home.filter(|home| is_failover && !home.is_same(&to));
        if self
            .route
            .as_ref()
            .is_some_and(|route| route.is_same(&to) && route.is_widget == to.is_widget)
        {
            return false;
        }
        self.announces =
            !to.is_widget && (is_failover || change.cause() == RouteChangeCause::Staff);
        self.version += 1;
        change.from = self.route.replace(to);
        self.changes.push(change);
        if self.changes.len() > CHANGES_MAX {
            self.changes.remove(0);
        }
        true
    }

    /// Returns true if replies have gone to this route, or if it is the conversation's own.
    pub(crate) fn knows(&self, route: &Route) -> bool {
        let earlier = self.changes.iter().flat_map(|change| &change.to);
        let mut known = self.route.iter().chain(&self.home).chain(earlier);
        route.identity() == self.owner() || known.any(|known| known.is_same(route))
    }
}

impl Progress {
    /// Moves the cursor past a transcript item.
    pub(crate) fn pass(&mut self, item: &CustomerTranscriptItem) {
        self.sequence = item.sequence;
        (self.parts_sent, self.attempts, self.retry_wall_ms) = (0, 0, 0);
        if let Some(Content::Message(message)) = &item.content
            && message.author.as_ref().is_some_and(|author| author.kind() == AuthorKind::Customer)
        {
            self.customer_wall_ms = item.wall_ms;
            self.paused_ms = 0;
        }
    }

    /// Stops the idle timer while the channel is down, and restarts it afterwards.
    pub(crate) fn pause(&mut self, is_down: bool, now_ms: u64) {
        match (is_down, self.paused_wall_ms) {
            (true, 0) => self.paused_wall_ms = now_ms,
            (false, since @ 1..) => {
                self.paused_ms += now_ms.saturating_sub(since);
                self.paused_wall_ms = 0;
            }
            _ => {}
        }
    }
}
