//! Finds the tickets whose owner has changed against the policy.
//!
//! A ticket belongs to the agent at whose desk it has appeared. The week has no rules, and no agent takes
//! or hands over a ticket, so only the policy of `docs/concepts/tickets.md` may move one, with the default
//! timeouts. A run is too short for the release of a mail. The cluster's own record of a release is no
//! excuse.

use std::collections::BTreeMap;
use std::ops::Range;

use tickets::v1::TicketStatus;

use super::checks::{Check, Findings};
use super::observed::{Observed, Timeline};
use super::record::{Act, Action, Channel, DeskState, Message, Record, SECOND_US};

/// How long a customer of a messenger waits for the assignee.
const MESSENGER_WAIT_US: u64 = 300 * SECOND_US;
/// The silence after which an agent is lost, and the same while a site is down.
const AGENT_LOST_US: u64 = 60 * SECOND_US;
const AGENT_LOST_SITE_DOWN_US: u64 = 15 * SECOND_US;
/// A silence starts with the last heartbeat, up to this long before the connection fails.
const HEARTBEAT_US: u64 = 5 * SECOND_US;
/// The longest that a desk takes to notice a silent node.
const NOTICE_US: u64 = 20 * SECOND_US;
const OWNED_MIN: usize = 3;

/// What has happened to one ticket.
struct Story<'a> {
    record: &'a Record,
    timeline: &'a Timeline,
    messages: Vec<&'a Message>,
    actions: Vec<&'a Action>,
    /// True if the timeline is from before an erasure, and so may precede an agent's removal.
    is_erased: bool,
}

pub(super) fn check(record: &Record, observed: &Observed, findings: &mut Findings) {
    let mut by_thread = BTreeMap::<&str, Vec<&Action>>::new();
    for action in &record.actions {
        by_thread.entry(&action.thread).or_default().push(action);
    }
    let mut owned = 0;
    for timeline in observed.tickets() {
        let actions = timeline.threads().filter_map(|thread| by_thread.get(thread)).flatten();
        let mut actions = Vec::from_iter(actions.copied());
        actions.sort_by_key(|action| action.at_us);
        let messages = timeline.messages().filter_map(|id| record.messages.get(id.0)).collect();
        let mut erased = observed.erased.iter().flat_map(|erased| &erased.tickets);
        let is_erased = erased.any(|ticket| ticket.id() == timeline.id());
        let story = Story { record, timeline, messages, actions, is_erased };
        owned += usize::from(story.check(observed.ended_us, findings));
    }
    findings.require(owned, OWNED_MIN, "tickets with an owner");
}

impl Story<'_> {
    /// Checks each change of the owner, up to the final assignee. Returns false if there was no owner.
    fn check(&self, ended_us: u64, findings: &mut Findings) -> bool {
        let accepts = self.actions.iter().filter(|action| action.act == Act::Accepted);
        let owners = accepts.map(|action| (action.at_us, action.agent.as_str()));
        let owners = Vec::from_iter(owners.chain([(ended_us, &*self.timeline.ticket.assignee)]));
        let (mut since_us, mut owner) = owners[0];
        for &(at_us, next) in &owners[1..] {
            if next == owner {
                continue;
            }
            if !self.is_justified(owner, &(since_us..at_us)) {
                let id = self.timeline.id();
                let desk = self.record.desks.get(owner);
                let text = format!(
                    "{id} has gone from {owner} to \"{next}\": {:?}, with the desk {desk:?}",
                    self.actions
                );
                findings.add(Check::OwnersChanged, at_us, text);
            }
            since_us = at_us;
            owner = next;
        }
        let is_active = !self.is_erased && self.timeline.ticket.status() != TicketStatus::Resolved;
        if let Some(at_us) = self.removed_us(owner).filter(|_| is_active) {
            let text = format!("{} has stayed with {owner}, who was removed", self.timeline.id());
            findings.add(Check::OwnersChanged, at_us, text);
        }
        owners.len() > 1
    }

    fn is_justified(&self, owner: &str, during_us: &Range<u64>) -> bool {
        let channel = self.messages.first().map(|message| self.record.channel_of(message));
        self.removed_us(owner).is_some_and(|at_us| at_us <= during_us.end)
            || (channel == Some(Channel::Chat) && self.was_lost(owner, during_us))
            || (channel == Some(Channel::Messenger) && self.was_kept_waiting(during_us))
    }

    fn removed_us(&self, agent: &str) -> Option<u64> {
        let last = self.record.desks.get(agent)?.last()?;
        (last.state == DeskState::Removed).then_some(last.at_us)
    }

    /// Returns true if a live chat has lost its agent, who signed out or was away for the timeout.
    fn was_lost(&self, owner: &str, during_us: &Range<u64>) -> bool {
        let changes = self.record.desks.get(owner).map_or(&[][..], Vec::as_slice);
        changes.iter().enumerate().any(|(position, change)| {
            let next_us = changes.get(position + 1).map_or(u64::MAX, |next| next.at_us);
            let away_us = change.at_us..next_us.min(during_us.end);
            let is_during = away_us.start <= during_us.end && away_us.end >= during_us.start;
            match change.state {
                DeskState::SignedOut => is_during,
                DeskState::Disconnected => is_during && self.outlasts_timeout(&away_us),
                _ => false,
            }
        })
    }

    fn outlasts_timeout(&self, away_us: &Range<u64>) -> bool {
        let lasts =
            |since_us: u64, timeout_us: u64| away_us.end + HEARTBEAT_US >= since_us + timeout_us;
        lasts(away_us.start, AGENT_LOST_US)
            || self.record.cluster_outages().any(|outage| {
                let is_cause =
                    (outage.began_us..outage.began_us + NOTICE_US).contains(&away_us.start);
                let since_us = if is_cause { outage.began_us } else { away_us.start };
                let overlaps = outage.began_us <= away_us.end && away_us.start <= outage.ended_us;
                overlaps && lasts(since_us, AGENT_LOST_SITE_DOWN_US)
            })
    }

    /// Returns true if a request had waited for its answer for five minutes.
    fn was_kept_waiting(&self, during_us: &Range<u64>) -> bool {
        self.messages.iter().enumerate().any(|(position, request)| {
            let released_us = request.sent_us + MESSENGER_WAIT_US;
            let answer = self.messages[position..].iter().find(|message| message.reply.is_some());
            let answered_us = answer.and_then(|answer| answer.settled_us).unwrap_or(u64::MAX);
            request.reply.is_none()
                && released_us <= during_us.end.min(answered_us)
                && answered_us >= during_us.start
        })
    }
}
