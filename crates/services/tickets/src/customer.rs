//! The customer's own view of their tickets.
//!
//! Invariant: these handlers read only the index of public comments, and return only the customer
//! messages, which have no field for staff data.

use std::cmp::Reverse;

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use service_kit::{Entity as _, Scan, ask_groups, principal};

use crate::edit::Edit;
use crate::list::{ENTRIES_PER_PAGE, Selection, merge};
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{self, ActorKind, Ticket};
use crate::{Service, Shared};

const LISTED_MAX: usize = 50;

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::ListMyTicketsRequest => list(service, call).await,
    v1::GetMyTicketRequest => get(service, request, call).await,
    v1::ReplyToMyTicketRequest => reply(service, request, call).await,
});

fn summary(ticket: &Ticket, updated_wall_ms: u64) -> v1::CustomerTicket {
    v1::CustomerTicket {
        ticket_id: ticket.ticket_id.clone(),
        subject: ticket.subject.clone(),
        status: ticket.status,
        created_wall_ms: ticket.created_wall_ms,
        updated_wall_ms,
    }
}

fn show(record: &TicketRecord) -> v1::CustomerTicket {
    summary(record.ticket(), record.public_wall_ms)
}

async fn list(service: &Service, call: &ForwardCall) -> Result<v1::ListMyTicketsResponse, Refusal> {
    let caller = principal(call)?;
    let policy = service.policy()?;
    let cluster = &service.context.cluster;
    let filter = v1::TicketFilter {
        account: caller.account.clone(),
        customer: caller.name.clone(),
        ..v1::TicketFilter::default()
    };
    let selection = Selection::new(service, &policy, caller, filter);
    let home = cluster.cell_for_customer(&caller.account, &caller.name)?;
    let cells = [vec![home], cluster.previous_cells(&caller.account)].concat();
    let answers = ask_groups(&cells, |cell| selection.scan(cell, "", LISTED_MAX)).await;
    answers.require_all()?;
    let (found, _) = merge(answers.found, LISTED_MAX);
    let mut tickets = Vec::from_iter(found.iter().map(show));
    tickets.sort_by_key(|ticket| Reverse(ticket.updated_wall_ms));
    Ok(v1::ListMyTicketsResponse { tickets })
}

async fn get(
    service: &Service,
    request: &v1::GetMyTicketRequest,
    call: &ForwardCall,
) -> Result<v1::GetMyTicketResponse, Refusal> {
    let (cell, found) = service.visible(&request.ticket_id, principal(call)?).await?;
    let mut scan = Scan::index_key(EntryRecord::KIND, &found.value.id());
    scan.reverse = true;
    scan.limit = ENTRIES_PER_PAGE;
    let page = service.context.store.scan::<EntryRecord>(cell, scan).await?;
    let entries = page.items.into_iter().rev().filter_map(|stored| stored.value.entry);
    let comments = entries.map(|entry| {
        // A user without a display name, and an API key, would show their login name.
        let is_login = entry.actor.trim_start_matches("key:") == entry.actor_name;
        v1::CustomerComment {
            sequence: entry.sequence,
            from_customer: entry.actor_kind() == ActorKind::Customer,
            author_name: if is_login { String::new() } else { entry.actor_name },
            text: entry.text,
            attachments: entry.attachments,
            wall_ms: entry.wall_ms,
        }
    });
    Ok(v1::GetMyTicketResponse { ticket: Some(show(&found.value)), comments: comments.collect() })
}

async fn reply(
    service: &Service,
    request: &v1::ReplyToMyTicketRequest,
    call: &ForwardCall,
) -> Result<v1::ReplyToMyTicketResponse, Refusal> {
    let (_, found) = service.visible(&request.ticket_id, principal(call)?).await?;
    let given = v1::NewComment {
        text: request.text.clone(),
        public: true,
        attachment_ids: request.attachment_ids.clone(),
    };
    let comment = service.checked_comment(found.value.ticket(), Some(&given), false).await?;
    let reply = |edit: &mut Edit| comment.iter().try_for_each(|comment| edit.comment(comment));
    let ticket = service.change(call, (&request.request_id, &request.ticket_id), reply).await?;
    Ok(v1::ReplyToMyTicketResponse { ticket: Some(summary(&ticket, ticket.updated_wall_ms)) })
}
