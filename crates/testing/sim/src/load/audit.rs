//! Reads the whole inbox through the public API after the faults, as an agent sees it.
//!
//! The checks are in `invariants::requests_answered`.

use std::collections::BTreeSet;
use std::time::Duration;

use channels::v1::ListSuspendedMessagesRequest;
use client::CallError;
use client::api::{ListConversationsRequest, Role};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use tickets::v1::{GetTicketRequest, TicketFilter};
use tokio::time::sleep;

use super::ClientCtx;
use super::routing_config::clerk_name;
use super::staff::{self, PAGE_SIZE, User};
use crate::checker::{Checker, ViolationReport};
use crate::invariants::CheckFailure;
use crate::invariants::requests_answered::{self, InboxSnapshot, REQUEST_RULE, Timeline};

/// Time limit for the inbox to settle, in microseconds. When the last fault ends, the cluster's time
/// can step back by 20 minutes, which delays every timer that is set.
const SETTLE_TIMEOUT_US: u64 = 30 * 60 * 1_000_000;
/// The pause between the first two readings. It doubles after each further one.
const PAUSE_MIN: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(240);
/// The number of tickets that are read at the same time.
const READS_IN_FLIGHT: usize = 16;

/// The reason that a reading is incomplete.
struct Unreadable(String);

impl From<CallError> for Unreadable {
    fn from(error: CallError) -> Self {
        Self(error.message)
    }
}

fn require_complete(is_complete: bool) -> Result<(), Unreadable> {
    is_complete.then_some(()).ok_or_else(|| Unreadable("a cell does not answer".to_owned()))
}

/// Reads the inbox until it has settled, and reports a violation if it does not. `are_disks_intact` is
/// false if a fault may have destroyed a spooled message.
pub async fn audit_inbox(ctx: ClientCtx, are_disks_intact: bool) {
    let ctx = ClientCtx { name: clerk_name(0), ..ctx };
    let checker = ctx.checker();
    let agent = User::sign_in(&ctx, Role::Agent).await;
    let deadline_us = ctx.now_us() + SETTLE_TIMEOUT_US;
    let mut pause = PAUSE_MIN;
    loop {
        let is_last = ctx.now_us() > deadline_us;
        let read = read_inbox(&agent).await;
        add_accepted_messages(checker, are_disks_intact);
        let unsettled = match read {
            Ok(snapshot) => {
                let always =
                    checker.inbox(|facts| requests_answered::check_always(facts, &snapshot));
                if let Err(broken) = always {
                    return report(checker, broken);
                }
                match checker.inbox(|facts| requests_answered::check_settled(facts, &snapshot)) {
                    Ok(()) => return,
                    Err(unsettled) => unsettled,
                }
            }
            Err(Unreadable(reason)) => (REQUEST_RULE, format!("it cannot be read: {reason}")),
        };
        if is_last {
            return report(checker, unsettled);
        }
        checker.trace(|| format!("the inbox has not settled: {}", unsettled.1));
        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

fn report(checker: &Checker, failure: CheckFailure) {
    let (rule, detail) = failure;
    checker.report(ViolationReport::new(rule, "the inbox", detail));
}

/// Adds every message that a transcript has stored to the facts, and those that a spool must deliver.
fn add_accepted_messages(checker: &Checker, are_disks_intact: bool) {
    let stored = checker.groups(|groups| groups.stored_messages());
    checker.inbox(|facts| {
        if are_disks_intact {
            facts.messages.append(&mut facts.spoolable);
        }
        for (text, customer) in stored {
            // The real sender counts, in case the message has entered another customer's conversation.
            let sender = facts.spoolable.get(&text).cloned().unwrap_or(customer);
            facts.messages.entry(text).or_insert(sender);
        }
    });
}

async fn read_inbox(agent: &User<'_>) -> Result<InboxSnapshot, Unreadable> {
    let suspended = read_suspended(agent).await?;
    let mut reads = Vec::new();
    for id in read_view(agent, "all").await? {
        reads.push(read_timeline(agent, id));
    }
    let timelines: Vec<Timeline> =
        stream::iter(reads).buffered(READS_IN_FLIGHT).try_collect().await?;
    let mut snapshot = InboxSnapshot {
        active: read_view(agent, "active").await?,
        unassigned: read_view(agent, "unassigned").await?,
        conversations: read_conversations(agent.ctx).await?,
        suspended,
        ..InboxSnapshot::default()
    };
    for timeline in timelines {
        snapshot.timelines.insert(timeline.ticket.ticket_id.clone(), timeline);
    }
    Ok(snapshot)
}

async fn read_view(agent: &User<'_>, view_id: &str) -> Result<BTreeSet<String>, Unreadable> {
    let (tickets, is_complete) = agent.list_all(view_id, TicketFilter::default()).await?;
    require_complete(is_complete)?;
    Ok(tickets.into_iter().map(|ticket| ticket.ticket_id).collect())
}

async fn read_timeline(agent: &User<'_>, ticket_id: String) -> Result<Timeline, Unreadable> {
    let mut request = GetTicketRequest { ticket_id, ..GetTicketRequest::default() };
    let newest = agent.call(request.clone()).await?;
    let mut entries = newest.entries;
    let mut has_earlier = newest.has_earlier_entries;
    while has_earlier && !entries.is_empty() {
        request.before_sequence = entries[0].sequence;
        let mut earlier = agent.call(request.clone()).await?;
        has_earlier = earlier.has_earlier_entries;
        earlier.entries.append(&mut entries);
        entries = earlier.entries;
    }
    Ok(Timeline { ticket: newest.ticket.unwrap_or_default(), entries })
}

/// Returns the subjects of the suspended mails, which are also their texts.
async fn read_suspended(agent: &User<'_>) -> Result<BTreeSet<String>, Unreadable> {
    let mut request = ListSuspendedMessagesRequest::default();
    let mut subjects = BTreeSet::new();
    loop {
        let page = agent.call(request.clone()).await?;
        require_complete(page.missing_cells.is_empty())?;
        subjects.extend(page.messages.into_iter().map(|message| message.subject));
        if page.next_page_token.is_empty() {
            return Ok(subjects);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns the IDs of the conversations that need a ticket. Only an admin sees them all.
async fn read_conversations(ctx: &ClientCtx) -> Result<BTreeSet<String>, Unreadable> {
    let mut request = ListConversationsRequest { page_size: PAGE_SIZE, ..Default::default() };
    let mut ids = BTreeSet::new();
    loop {
        let page = staff::call(ctx, &ctx.client, request.clone()).await?;
        require_complete(page.missing_cells.is_empty())?;
        for found in page.conversations {
            if !found.synthetic && !service_kit::has_ended(found.state()) {
                ids.insert(found.conversation_id);
            }
        }
        if page.next_page_token.is_empty() {
            return Ok(ids);
        }
        request.page_token = page.next_page_token;
    }
}
