//! Escalation, problem reports, compensations and follow-up contacts.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use kit::{Address, CELL_WAIT, DAY_MS, Stored, not_allowed, principal, require};
use ports::requests::errors::{not_found, permission_denied};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use tokio::time::{Instant, timeout_at};

use crate::edit::events::TicketEvent;
use crate::edit::{Actor, Edit};
use crate::model::entities::{PAYOUT_WINDOW_MS, customer_key};
use crate::model::policy::{TIER_MAX, label};
use crate::model::{agent_payouts, check};
use crate::stored::{AgentPayout, Job, JobKind, Payout, Payouts};
use crate::v1::{
    self, CompensationState, EntryKind, FieldChange, NotificationKind, TicketFollowUpState,
};
use crate::{Shared, Tickets};

/// Maximum number of compensations, and of follow-ups, of one ticket.
const ITEMS_MAX: usize = 20;

/// Applies a pure rule to the request's ticket, and responds with the ticket.
macro_rules! change {
    ($service:ident, $request:ident, $call:ident, $rule:ident, $response:ident) => {{
        let rule = |edit: &mut Edit| $rule(edit, $request);
        let ticket = $service.change($call, &$request.request_id, &$request.ticket_id, rule);
        Ok(v1::$response { ticket: Some(ticket.await?) })
    }};
}

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::EscalateTicketRequest where cell = service.cell_of(&request.ticket_id)
        => change!(service, request, call, escalate, EscalateTicketResponse),
    v1::ReportProblemRequest where cell = service.cell_of(&request.ticket_id)
        => change!(service, request, call, report, ReportProblemResponse),
    v1::RequestCompensationRequest where cell = service.cell_of(&request.ticket_id)
        => request_compensation(service, request, call).await,
    v1::DecideCompensationRequest where cell = service.cell_of(&request.ticket_id)
        => change!(service, request, call, decide, DecideCompensationResponse),
    v1::ScheduleFollowUpRequest where cell = service.cell_of(&request.ticket_id)
        => change!(service, request, call, schedule, ScheduleFollowUpResponse),
    v1::CancelFollowUpRequest where cell = service.cell_of(&request.ticket_id)
        => change!(service, request, call, cancel, CancelFollowUpResponse),
});

fn escalate(edit: &mut Edit, request: &v1::EscalateTicketRequest) -> Result<(), Refusal> {
    if !edit.ticket.is_active() {
        return Err(not_allowed("a resolved or merged ticket cannot be escalated"));
    }
    if request.to_supervisor {
        if edit.ticket.with_supervisor {
            return Err(not_allowed("the ticket is already with the supervisors"));
        }
        let before = edit.ticket.clone();
        edit.ticket.with_supervisor = true;
        edit.notify_supervisors(NotificationKind::Escalated);
        edit.log_escalation(&before, &request.reason);
    } else if edit.ticket.tier >= TIER_MAX {
        return Err(not_allowed(
            "the ticket is at the highest tier; escalate it to the supervisors",
        ));
    } else {
        edit.raise_tier(&request.reason);
    }
    Ok(())
}

fn report(edit: &mut Edit, request: &v1::ReportProblemRequest) -> Result<(), Refusal> {
    if !edit.ticket.problem || !edit.ticket.is_active() {
        return Err(not_allowed("only an active problem can be reported"));
    }
    let policy = edit.policy;
    edit.ticket.reported_wall_ms = policy.now_ms;
    edit.log(EntryKind::ProblemReported, &request.note);
    edit.notify_or_supervisors(NotificationKind::ProblemReported, &policy.settings.product_team);
    edit.emit(TicketEvent::ProblemReported);
    Ok(())
}

/// Checks that a ticket can have one more compensation or follow-up, and returns its number.
fn next_number(edit: &Edit, what: &str, numbers: &[u32]) -> Result<u32, Refusal> {
    if edit.ticket.customer.is_empty() {
        return Err(not_allowed(format!("a ticket without a customer cannot have {what}")));
    }
    if numbers.len() >= ITEMS_MAX {
        return Err(not_allowed(format!("a ticket can have at most {ITEMS_MAX} {what}")));
    }
    Ok(edit.next_number(numbers.last().copied().unwrap_or(0)))
}

/// Records that a compensation or a follow-up has reached a state.
fn log_state(edit: &mut Edit, kind: EntryKind, number: u32, state: &str, text: &str) {
    let entry = edit.log(kind, text);
    entry.number = number;
    entry.changes.push(FieldChange {
        field: "state".to_owned(),
        from: String::new(),
        to: label(state),
    });
}

async fn request_compensation(
    service: &Tickets,
    request: &v1::RequestCompensationRequest,
    call: &ForwardCall,
) -> Result<v1::RequestCompensationResponse, Refusal> {
    let caller = principal(call)?;
    let (cell, _) = service.locate(&request.ticket_id)?;
    let store = &service.context.store;
    let rule = || async {
        let (_, found) = service.visible(&request.ticket_id, caller).await?;
        let identity = found.value.ticket().identity();
        // An unknown total is no reason to refuse: a supervisor decides instead.
        let deadline = Instant::now() + CELL_WAIT;
        let payouts = timeout_at(deadline, read_payouts(service, cell, &identity)).await;
        let payouts = payouts.ok().and_then(Result::ok);
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        let number = compensation_number(&edit)?;
        let amount_minor = request.amount_minor;
        let mut is_paid = false;
        if let Some(payouts) = &payouts
            && edit.record.customer_access().allows_acting(caller)
            && is_within_limit(&edit, payouts, amount_minor)
        {
            let ticket_id = edit.ticket.ticket_id.clone();
            let payout = AgentPayout { ticket_id, number, amount_minor, wall_ms: policy.now_ms };
            let limit_minor = policy.settings.agent_limit_minor();
            let reserved = agent_payouts::reserve(store, &edit.actor.user, &payout, limit_minor);
            is_paid = matches!(timeout_at(deadline, reserved).await, Ok(Ok(true)));
            if is_paid {
                pay_out(&mut edit, payouts, amount_minor);
            }
        }
        compensate(&mut edit, request, number, is_paid);
        service.finish(edit)
    };
    let ticket = Some(service.write_ticket(call, cell, &request.request_id, rule).await?);
    Ok(v1::RequestCompensationResponse { ticket })
}

/// The payouts of one person. They are stored for each identity, so they follow merges and unmerges.
struct PersonPayouts {
    /// Those of the ticket's identity, in the ticket's cell.
    own: Option<Stored<Payouts>>,
    /// All others, each with its ID if it is in the ticket's cell.
    others: Vec<(Option<String>, Option<Stored<Payouts>>)>,
}

/// Reads the payouts of every identity in a customer's profile. `cell` is the ticket's.
async fn read_payouts(
    service: &Tickets,
    cell: u32,
    identity: &Address,
) -> Result<PersonPayouts, Refusal> {
    let store = &service.context.store;
    let cluster = &service.context.cluster;
    let profile = service.profile(identity).await?.unwrap_or_default();
    let own_key = customer_key(identity);
    let mut places = BTreeSet::new();
    for address in profile.identities.iter().chain([identity]) {
        let cells = cluster.account_cells(&address.account)?.into_iter();
        places.extend(cells.map(|cell| (cell, customer_key(address))));
    }
    places.remove(&(cell, own_key.clone()));
    let mut reads = Vec::new();
    for (cell, key) in &places {
        reads.push(store.get::<Payouts>(*cell, key));
    }
    let found = try_join_all(reads).await?;
    let local_ids = places.into_iter().map(|(home, key)| (home == cell).then_some(key));
    Ok(PersonPayouts {
        others: local_ids.zip(found).collect(),
        own: store.get(cell, &own_key).await?,
    })
}

fn is_recent(payout: &Payout, now_ms: u64) -> bool {
    now_ms < payout.wall_ms + PAYOUT_WINDOW_MS
}

/// Returns true if an amount keeps the ticket's total and the customer's recent total within the limit.
fn is_within_limit(edit: &Edit, payouts: &PersonPayouts, amount_minor: u64) -> bool {
    let earlier = edit.ticket.compensations.iter();
    let counted = earlier.filter(|other| other.state() != CompensationState::Rejected);
    let of_ticket = counted.map(|other| other.amount_minor).sum::<u64>();
    let all = payouts.others.iter().flat_map(|(_, stored)| stored).chain(payouts.own.as_ref());
    let days = all.flat_map(|stored| &stored.value.days);
    let recent = days.filter(|payout| is_recent(payout, edit.policy.now_ms));
    let of_customer = recent.map(|payout| payout.amount_minor).sum::<u64>();
    of_ticket.max(of_customer) + amount_minor <= edit.policy.settings.compensation_limit_minor
}

/// Adds an amount to the customer's recent payouts. Concurrent requests on different tickets conflict
/// if they are in the same cell.
fn pay_out(edit: &mut Edit, payouts: &PersonPayouts, mut amount_minor: u64) {
    let wall_ms = edit.policy.now_ms;
    let read = payouts.own.as_ref();
    for other in &payouts.others {
        match other {
            (Some(_), Some(found)) => edit.writes.require_unchanged(found),
            (Some(id), None) => edit.writes.require_absent::<Payouts>(id),
            (None, _) => continue,
        };
    }
    let days = read.into_iter().flat_map(|stored| &stored.value.days);
    let mut days = Vec::from_iter(days.filter(|payout| is_recent(payout, wall_ms)).copied());
    let today = days.pop_if(|payout| payout.wall_ms / DAY_MS == wall_ms / DAY_MS);
    amount_minor += today.map_or(0, |payout| payout.amount_minor);
    days.push(Payout { wall_ms, amount_minor });
    let customer_key = customer_key(&edit.ticket.identity());
    edit.writes.create_or_update(read, &Payouts { customer_key, days });
}

/// Checks that a ticket can have one more compensation, and returns its number.
fn compensation_number(edit: &Edit) -> Result<u32, Refusal> {
    edit.require_editable()?;
    if !edit.ticket.parent_id.is_empty() {
        // Each sub-task would otherwise have a limit of its own.
        return Err(not_allowed("record the compensation on the sub-task's ticket"));
    }
    let numbers = Vec::from_iter(edit.ticket.compensations.iter().map(|other| other.number));
    next_number(edit, "compensations", &numbers)
}

fn compensate(
    edit: &mut Edit,
    request: &v1::RequestCompensationRequest,
    number: u32,
    is_paid: bool,
) {
    let state = if is_paid { CompensationState::Approved } else { CompensationState::Pending };
    let new = v1::Compensation {
        number,
        amount_minor: request.amount_minor,
        currency: edit.policy.settings.currency.clone(),
        reason: request.reason.clone(),
        state: state.into(),
        requested_by: edit.actor.user.clone(),
        decided_by: String::new(),
        wall_ms: edit.policy.now_ms,
    };
    log_state(edit, EntryKind::Compensation, new.number, state.as_str_name(), &new.reason);
    edit.emit(TicketEvent::CompensationRequested(&new));
    match state {
        CompensationState::Pending => edit.notify_supervisors(NotificationKind::ApprovalRequested),
        _ => edit.emit(TicketEvent::CompensationDecided(&new)),
    }
    edit.ticket.compensations.push(new);
}

/// Decides a compensation. The RPC's access rule admits only supervisors and admins.
fn decide(edit: &mut Edit, request: &v1::DecideCompensationRequest) -> Result<(), Refusal> {
    let found = (edit.ticket.compensations.iter_mut())
        .find(|compensation| compensation.number == request.number);
    let found = found.ok_or_else(|| not_found("compensation", &request.number.to_string()))?;
    if found.state() != CompensationState::Pending {
        return Err(not_allowed("the compensation is already decided"));
    }
    if found.requested_by == edit.actor.user {
        return Err(permission_denied("another supervisor must decide your own request"));
    }
    found.set_state(if request.approve {
        CompensationState::Approved
    } else {
        CompensationState::Rejected
    });
    found.decided_by.clone_from(&edit.actor.user);
    let found = found.clone();
    log_state(
        edit,
        EntryKind::Compensation,
        found.number,
        found.state().as_str_name(),
        &request.note,
    );
    edit.emit(TicketEvent::CompensationDecided(&found));
    if edit.may_remind(&found.requested_by) {
        edit.notify(NotificationKind::ApprovalDecided, &[found.requested_by]);
    }
    Ok(())
}

fn follow_up_job_id(edit: &Edit, number: u32) -> String {
    format!("{}/follow-up/{number}", edit.ticket.ticket_id)
}

fn schedule(edit: &mut Edit, request: &v1::ScheduleFollowUpRequest) -> Result<(), Refusal> {
    edit.require_editable()?;
    let now_ms = edit.policy.now_ms;
    // The caller's clock may be behind.
    let is_valid =
        (now_ms.saturating_sub(DAY_MS)..=now_ms + 366 * DAY_MS).contains(&request.due_wall_ms);
    require(is_valid, "due_wall_ms", "must be in the future, and within a year")?;
    let users = [&request.user, &edit.ticket.assignee, &edit.actor.user];
    let user = users.into_iter().find(|user| !user.is_empty()).cloned().unwrap_or_default();
    check::eligible(edit.policy, "user", &user, &edit.ticket.account)?;
    let numbers = Vec::from_iter(edit.ticket.follow_ups.iter().map(|other| other.number));
    let number = next_number(edit, "follow-ups", &numbers)?;
    // In a private queue, a follow-up reaches only a user who sees the ticket when it is due.
    if edit.policy.is_private(&edit.ticket.queue) {
        edit.involve(&user);
    }
    edit.ticket.follow_ups.push(v1::TicketFollowUp {
        number,
        due_wall_ms: request.due_wall_ms,
        user,
        note: request.note.clone(),
        ..v1::TicketFollowUp::default()
    });
    move_follow_up(edit, number, TicketFollowUpState::Scheduled);
    plan_follow_ups(edit);
    Ok(())
}

/// Writes the job of each scheduled follow-up.
pub(crate) fn plan_follow_ups(edit: &mut Edit) {
    for follow_up in &edit.ticket.follow_ups {
        if follow_up.state() == TicketFollowUpState::Scheduled {
            let job = Job {
                id: follow_up_job_id(edit, follow_up.number),
                due_wall_ms: follow_up.due_wall_ms,
                created_wall_ms: follow_up.due_wall_ms,
                number: follow_up.number,
                ..edit.job(JobKind::FollowUp)
            };
            edit.writes.put(&job);
        }
    }
}

/// Moves a ticket's compensations and follow-ups to a new ticket. The former jobs then do nothing.
pub(crate) fn move_commitments(former: &mut Edit, successor: &mut Edit) {
    successor.ticket.compensations = std::mem::take(&mut former.ticket.compensations);
    successor.ticket.follow_ups = std::mem::take(&mut former.ticket.follow_ups);
}

fn cancel(edit: &mut Edit, request: &v1::CancelFollowUpRequest) -> Result<(), Refusal> {
    let found = edit.ticket.follow_ups.iter().find(|follow_up| follow_up.number == request.number);
    let found = found.ok_or_else(|| not_found("follow_up", &request.number.to_string()))?;
    if found.state() != TicketFollowUpState::Scheduled {
        return Err(not_allowed("the follow-up has already started or is canceled"));
    }
    move_follow_up(edit, request.number, TicketFollowUpState::Canceled);
    let job_id = follow_up_job_id(edit, request.number);
    edit.writes.delete::<Job>(&job_id);
    Ok(())
}

/// Sets a follow-up's state, and records it in the timeline.
pub(crate) fn move_follow_up(edit: &mut Edit, number: u32, state: TicketFollowUpState) {
    if let Some(found) =
        (edit.ticket.follow_ups.iter_mut()).find(|follow_up| follow_up.number == number)
    {
        found.set_state(state);
        let note = found.note.clone();
        log_state(edit, EntryKind::FollowUp, number, state.as_str_name(), &note);
    }
}
