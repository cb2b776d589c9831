//! The rules and the lead's decisions that give tickets their queues, owners and priorities.

use client::CallError;
use client::api::{Priority, Role};
use tickets::v1::{
    Comparison, ConditionField, ListRulesRequest, Rule, RuleActions, RuleCondition, RuleConditions,
    RuleTrigger, SetRulesRequest, Ticket, TicketChanges, TicketChannel, UpdateTicketRequest,
};

use super::ClientCtx;
use super::inbox::rest;
use super::routing_config::{MAIL_QUEUE, QUEUES};
use super::staff::{self, User};
use crate::invariants::owners_kept::ABSENTEE;
use crate::invariants::routing::offers_private::PRIVATE_QUEUE;
use crate::invariants::routing::waiting_noticed::LEAD;

/// A rule moves a ticket to the private queue if its customer writes this word.
const PRIVATE_TOPIC: &str = "complaint";
/// A rule assigns a ticket to the absent agent if its customer writes this word.
pub(super) const ABSENTEE_TOPIC: &str = "invoice";
/// The topics of each customer's successive messages. A short run reaches only the first few.
pub(super) const TOPICS: [&str; 5] = ["order", "parcel", PRIVATE_TOPIC, ABSENTEE_TOPIC, "refund"];

fn rule(topic: &str, changes: TicketChanges) -> Rule {
    let condition = RuleCondition {
        field: ConditionField::Text.into(),
        comparison: Comparison::Contains.into(),
        values: vec![topic.to_owned()],
        ..RuleCondition::default()
    };
    Rule {
        name: topic.to_owned(),
        trigger: RuleTrigger::CustomerWrote.into(),
        conditions: Some(RuleConditions { all: vec![condition], ..RuleConditions::default() }),
        actions: Some(RuleActions { changes: Some(changes), ..RuleActions::default() }),
        ..Rule::default()
    }
}

/// Creates the absent agent's user and the rules, however long the faults delay that.
pub(super) async fn add_rules(ctx: ClientCtx) {
    staff::add_user(&ctx, ABSENTEE, Role::Agent).await;
    let hide = TicketChanges { queue: Some(PRIVATE_QUEUE.to_owned()), ..Default::default() };
    let assign = TicketChanges { assignee: Some(ABSENTEE.to_owned()), ..Default::default() };
    let rules = vec![rule(PRIVATE_TOPIC, hide), rule(ABSENTEE_TOPIC, assign)];
    let mut set = SetRulesRequest { rules, ..SetRulesRequest::default() };
    while staff::call(&ctx, &ctx.client, set.clone()).await.is_err() {
        rest(&ctx, staff::CLERK_SPEEDUP).await;
        // An attempt whose response was lost makes the later ones conflict.
        if let Ok(stored) = staff::call(&ctx, &ctx.client, ListRulesRequest::default()).await {
            set.revision = stored.revision;
        }
    }
}

/// Changes the owner, the priority or the queue of an email or messenger ticket.
pub(super) async fn change(lead: &User<'_>, ticket: &Ticket) -> Result<(), CallError> {
    let mut changes = TicketChanges::default();
    match lead.ctx.random.below(7) {
        0 => changes.assignee = Some(LEAD.to_owned()),
        1 => changes.assignee = Some(ABSENTEE.to_owned()),
        2 => changes.set_priority(Priority::Urgent),
        3 => changes.set_priority(Priority::High),
        4 => changes.set_priority(Priority::Low),
        _ if ticket.queue != PRIVATE_QUEUE => changes.queue = Some(PRIVATE_QUEUE.to_owned()),
        _ if ticket.channel() == TicketChannel::Email => {
            changes.queue = Some(MAIL_QUEUE.to_owned())
        }
        _ => changes.queue = Some(QUEUES[0].to_owned()),
    }
    if let Some(assignee) = &changes.assignee {
        lead.record_assignment(&ticket.ticket_id, assignee);
    }
    let request = UpdateTicketRequest {
        ticket_id: ticket.ticket_id.clone(),
        revision: ticket.revision,
        changes: Some(changes),
        ..UpdateTicketRequest::default()
    };
    lead.call(request).await.map(drop)
}
