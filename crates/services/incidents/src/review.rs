//! The RPCs for the time after an incident: its customers, the follow-up and the review.

use std::sync::Arc;

use futures::future::join_all;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{already_exists, field_invalid};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{CONTROL_GROUP, Scan, group_name, principal};

use crate::model::{self, label, parts_of};
use crate::stored::{Affected, EntryRecord, IncidentRecord};
use crate::texts::{self, format_time};
use crate::v1::{self, FollowUpState, Impact, IncidentState};
use crate::{Service, promptly};

const PAGE_ITEMS: u32 = 200;

pub(crate) fn declare(handlers: &mut Handlers<Arc<Service>>) {
    handlers.add::<v1::ListAffectedCustomersRequest>(|service, request, call| {
        Box::pin(list(service, request, call))
    });
    handlers.add::<v1::SendFollowUpRequest>(|service, request, call| {
        Box::pin(send(service, request, call))
    });
    handlers.add::<v1::GetIncidentReviewRequest>(|service, request, _| {
        Box::pin(review(service, request))
    });
}

/// Splits a page token into a cell and that cell's cursor.
fn parse_token(token: &str) -> Result<(u32, &str), Refusal> {
    if token.is_empty() {
        return Ok((0, ""));
    }
    validate::max_bytes("page_token", token, 4_096)?;
    let parts = token.split_once(':');
    let parts = parts.and_then(|(cell, cursor)| Some((cell.parse().ok()?, cursor)));
    parts.ok_or_else(|| field_invalid("page_token", "is not the token of a previous page"))
}

async fn list(
    service: &Service,
    request: &v1::ListAffectedCustomersRequest,
    call: &ForwardCall,
) -> Result<v1::ListAffectedCustomersResponse, Refusal> {
    let incident = service.incident(&request.incident_id).await?;
    service.require_control(principal(call)?, incident.scope())?;
    let (first, cursor) = parse_token(&request.page_token)?;
    let mut listed = v1::ListAffectedCustomersResponse::default();
    for cell in service.cells().into_iter().filter(|cell| *cell >= first) {
        let scan = Scan {
            cursor: if cell == first { cursor } else { "" }.to_owned(),
            limit: PAGE_ITEMS.saturating_sub(listed.customers.len() as u32),
            ..parts_of::<Affected>(incident.number)
        };
        if scan.limit == 0 {
            listed.next_page_token = format!("{cell}:");
            break;
        }
        let Ok(page) = promptly(service.context.store.scan::<Affected>(cell, scan)).await else {
            listed.missing_cells.push(group_name(cell));
            continue;
        };
        let customers = page.items.into_iter().map(|stored| to_api(stored.value, &incident));
        listed.customers.extend(customers);
        if !page.next_cursor.is_empty() {
            listed.next_page_token = format!("{cell}:{}", page.next_cursor);
            break;
        }
    }
    Ok(listed)
}

fn to_api(mut found: Affected, incident: &IncidentRecord) -> v1::AffectedCustomer {
    // The cell has yet to schedule this customer.
    if let (FollowUpState::Unspecified, Some(follow_up)) = (found.follow_up(), &incident.follow_up)
    {
        found.set_follow_up(FollowUpState::Pending);
        found.compensation.clone_from(&follow_up.compensation);
    }
    v1::AffectedCustomer {
        account: found.account,
        customer: found.customer,
        display_name: found.display_name,
        conversation_id: found.conversation_id,
        follow_up: found.follow_up,
        compensation: found.compensation,
    }
}

async fn send(
    service: &Service,
    request: &v1::SendFollowUpRequest,
    call: &ForwardCall,
) -> Result<v1::SendFollowUpResponse, Refusal> {
    let follow_up = request.follow_up.as_ref();
    let follow_up = follow_up.ok_or_else(|| field_invalid("follow_up", "is required"))?;
    texts::check_some("follow_up.texts", &follow_up.texts, 2_048)?;
    validate::max_bytes("follow_up.compensation", &follow_up.compensation, 256)?;
    let rule = || async {
        let mut edit = service.manage(&request.incident_id, call).await?;
        if edit.record.state() != IncidentState::Resolved {
            return Err(edit.wrong_state("resolve it before you send the follow-up"));
        }
        if edit.record.follow_up.replace(follow_up.clone()).is_some() {
            return Err(already_exists("follow-up of", &request.incident_id));
        }
        (edit.record.is_follow_up_pending, edit.record.work_wall_ms) = (true, edit.now_ms);
        edit.log("follow_up", &follow_up.compensation);
        Ok((edit.finish(), v1::SendFollowUpResponse {}))
    };
    let target = (CONTROL_GROUP, &*request.request_id);
    service.context.store.write(call, target, rule).await
}

/// Counts an incident's customers in one cell.
async fn count(service: &Service, cell: u32, incident: u64) -> Result<Impact, Refusal> {
    let mut scan = parts_of::<Affected>(incident);
    let mut impact = Impact::default();
    loop {
        let page = promptly(service.context.store.scan::<Affected>(cell, scan.clone())).await?;
        for found in page.items.iter().map(|found| &found.value) {
            impact.customers += 1;
            impact.abandoned += u64::from(found.abandoned);
            impact.moved += u64::from(found.moved);
            impact.follow_ups_sent += u64::from(found.follow_up() == FollowUpState::Sent);
        }
        if page.next_cursor.is_empty() {
            return Ok(impact);
        }
        scan.cursor = page.next_cursor;
    }
}

async fn review(
    service: &Service,
    request: &v1::GetIncidentReviewRequest,
) -> Result<v1::GetIncidentReviewResponse, Refusal> {
    let incident = service.incident(&request.incident_id).await?;
    let entries = service.parts::<EntryRecord>(incident.number).await?;
    let end_ms = match incident.state() {
        IncidentState::Open => service.now_ms(),
        _ if incident.has_opened => incident.resolved_wall_ms,
        _ => 0,
    };
    let mut impact =
        Impact { duration_ms: end_ms.saturating_sub(incident.opened_wall_ms), ..Impact::default() };
    let cells = service.cells();
    let mut missing_cells = Vec::new();
    let counts = (cells.iter()).map(|cell| count(service, *cell, incident.number));
    for (cell, counted) in cells.iter().zip(join_all(counts).await) {
        let Ok(counted) = counted else {
            missing_cells.push(group_name(*cell));
            continue;
        };
        impact.customers += counted.customers;
        impact.abandoned += counted.abandoned;
        impact.moved += counted.moved;
        impact.follow_ups_sent += counted.follow_ups_sent;
    }
    Ok(v1::GetIncidentReviewResponse {
        markdown: markdown(&incident, (&impact, &missing_cells), entries),
        impact: Some(impact),
        missing_cells,
    })
}

/// Makes a text safe for one line of Markdown, including a table cell.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if "\\`*_[]<>|#".contains(character) {
            escaped.push('\\');
        }
        escaped.push(if character.is_control() { ' ' } else { character });
    }
    escaped
}

fn markdown(
    incident: &IncidentRecord,
    (impact, missing_cells): (&Impact, &[String]),
    entries: Vec<EntryRecord>,
) -> String {
    let details = incident.details();
    let words = |value: &str| label(value).replace('_', " ");
    let scope = incident.scope().map_or("everything".to_owned(), |scope| {
        [&*scope.sites, &scope.accounts, &scope.queues].concat().join(", ")
    });
    let follow_up = incident.follow_up.clone().unwrap_or_default();
    let facts = [
        ("State", words(incident.state().as_str_name())),
        ("Kind", words(details.kind().as_str_name())),
        ("Severity", words(details.severity().as_str_name())),
        ("Scope", scope),
        ("Response team", details.responders.join(", ")),
        ("Description", details.description),
        ("Resolution", incident.resolution.clone()),
    ];
    let figures = [
        (
            "Minutes from first opening to resolution",
            impact.duration_ms.div_ceil(60_000).to_string(),
        ),
        ("Affected customers", impact.customers.to_string()),
        ("Left while waiting", impact.abandoned.to_string()),
        ("Moved to another channel", impact.moved.to_string()),
        ("Follow-ups sent", impact.follow_ups_sent.to_string()),
        ("Compensation", follow_up.compensation),
        ("Cells that were not counted", missing_cells.join(", ")),
    ];
    let bullets = |items: &[(&str, String)]| -> String {
        let items = items.iter().filter(|(_, value)| !value.is_empty());
        let lines = items.map(|(name, value)| format!("- {name}: {}\n", escape(value)));
        lines.collect::<Vec<_>>().concat()
    };
    let rows = entries.into_iter().filter_map(|record| record.entry).map(|entry| {
        let time = format_time(entry.wall_ms);
        let by = escape(&entry.by);
        let kind = words(&entry.kind);
        let text = escape(&entry.text);
        format!("| {time} | {by} | {kind} | {text} |\n")
    });
    format!(
        "# {}: {}\n\n{}\n## Impact\n\n{}\n## Timeline\n\n\
         | Time | By | Event | Details |\n| --- | --- | --- | --- |\n{}",
        model::public_id(incident.number),
        escape(&details.title),
        bullets(&facts),
        bullets(&figures),
        rows.collect::<Vec<_>>().concat(),
    )
}
