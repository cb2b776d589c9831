//! A customer whose mails no one answers, so that some requests still wait when the inbox is audited.
//!
//! Clerks and the lead finish the other tickets within seconds. These grow overdue instead: one is
//! released from the absent agent, and the lead merges another into its reminder.

use client::CallError;
use tickets::v1::{MergeTicketsRequest, Ticket};

use super::ClientCtx;
use super::inbox::{identity, rest};
use super::staff::User;
use super::triage::ABSENTEE_TOPIC;
use crate::invariants::requests_answered::INDIRECT_PREFIX;
use crate::provider::{MAILBOX, Provider};

/// The customer's address.
pub(super) const CUSTOMER: &str = "cy@example.com";

/// Writes each of the customer's mails in a thread of its own. The rules must exist already.
pub(super) async fn write_mails(ctx: ClientCtx, provider: Provider) {
    for topic in [ABSENTEE_TOPIC, "question", "reminder"] {
        rest(&ctx, 1).await;
        if ctx.winding_down() {
            return;
        }
        let text = format!("{INDIRECT_PREFIX} {CUSTOMER} {topic}");
        ctx.checker().inbox(|facts| facts.messages.insert(text.clone(), identity(&ctx, MAILBOX)));
        provider.add_mail(CUSTOMER, &text, &text);
    }
}

/// Returns true if staff must leave a ticket alone until the inbox is cleared.
pub(super) fn is_neglected(ctx: &ClientCtx, ticket: &Ticket) -> bool {
    ticket.customer == CUSTOMER && !ctx.is_clearing_inbox()
}

/// Merges the customer's question into its reminder, once both are among the `open` tickets, which
/// are ordered oldest first.
pub(super) async fn merge_reminder(lead: &User<'_>, open: &[Ticket]) -> Result<(), CallError> {
    let is_unassigned =
        |ticket: &&Ticket| ticket.customer == CUSTOMER && ticket.assignee.is_empty();
    let mut unassigned = open.iter().filter(is_unassigned);
    let (Some(question), Some(reminder)) = (unassigned.next(), unassigned.next()) else {
        return Ok(());
    };
    let merge = MergeTicketsRequest {
        ticket_id: question.ticket_id.clone(),
        into_ticket_id: reminder.ticket_id.clone(),
        ..MergeTicketsRequest::default()
    };
    lead.call(merge).await.map(drop)
}
