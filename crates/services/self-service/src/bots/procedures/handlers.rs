//! The RPCs of `ProcedureService`.

use std::sync::Arc;

use channels::Threads as _;
use kit::{
    Address, CONTROL_GROUP, Entity as _, NamedSecret, Order, Scan, Stored, Transaction,
    authorize_private_host, check_revision, has_ended, locate_conversation, not_allowed, principal,
};
use ports::requests::errors::{field_invalid, not_found, permission_denied};
use ports::requests::shared_records::receipts;
use ports::requests::validate;
use proto_api::v1::{ConversationState, ConversationSummary, Refusal};
use proto_internal::raft::v1::ForwardCall;
use reqwest::Method;

use super::definition;
use super::gate::{Denial, Requester, Subject};
use crate::bots::stored::{Call, Definition, Proof, Run};
use crate::bots::{Service, v1};

/// Bounds the work of a bot's turn, which compares a message with every procedure.
const PROCEDURES_MAX: usize = 50;

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListProceduresRequest => list(service).await,
    v1::SetProcedureRequest => set(service, request, call).await,
    v1::DeleteProcedureRequest => delete(service, request, call).await,
    v1::ListRunnableProceduresRequest => list_runnable(service, request, call).await,
    v1::RunProcedureRequest where cell = cell_of(service, request)
        => run(service, request, call).await,
});

fn cell_of(service: &Service, request: &v1::RunProcedureRequest) -> Option<u32> {
    let ticket_cell = service.tickets.cell_of(&request.ticket_id);
    ticket_cell.or_else(|| kit::conversation_cell(&request.conversation_id))
}

async fn definitions(service: &Service) -> Result<Vec<Stored<Definition>>, Refusal> {
    let scan = Scan::prefix(Definition::KIND, Order::Id, "");
    service.context.store.scan_all(CONTROL_GROUP, scan).await
}

fn describe(stored: kit::Stored<Definition>) -> v1::StoredProcedure {
    v1::StoredProcedure { procedure: stored.value.procedure, revision: stored.revision }
}

async fn list(service: &Service) -> Result<v1::ListProceduresResponse, Refusal> {
    let procedures = definitions(service).await?.into_iter().map(describe);
    Ok(v1::ListProceduresResponse { procedures: procedures.collect() })
}

async fn set(
    service: &Service,
    request: &v1::SetProcedureRequest,
    call: &ForwardCall,
) -> Result<v1::SetProcedureResponse, Refusal> {
    let store = &service.context.store;
    let mut procedure = request.procedure.clone().unwrap_or_default();
    procedure.changes |= procedure.http_method() != Method::GET;
    let url = definition::check(&procedure)?;
    let rule = || async {
        let read = store.get::<Definition>(CONTROL_GROUP, &procedure.name).await?;
        let revision = read.as_ref().map_or(0, |read| read.revision);
        check_revision(Definition::KIND, revision, request.revision)?;
        if read.is_none() && definitions(service).await?.len() >= PROCEDURES_MAX {
            return Err(not_allowed(format!("there are {PROCEDURES_MAX} procedures; delete one")));
        }
        let before = read.as_ref().and_then(|read| read.value.procedure.as_ref());
        let is_unchanged = before.is_some_and(|before| before.has_same_request(&procedure));
        authorize_private_host(call, procedure.allow_private_host, is_unchanged)?;
        let is_covered = before.is_some_and(|before| before.covers(&procedure));
        let secret = NamedSecret::authorize(call, &procedure.secret_name, is_covered)?;
        // Disabling a procedure must work even if its host, its secret or an account is gone.
        if procedure.enabled {
            let stored = before.map_or(&[][..], |before| &before.accounts);
            for account in Vec::from_iter(kit::added(&procedure.accounts, stored)) {
                service.context.channel_account(account)?;
            }
            service.check_endpoint(&procedure, &url, secret).await?;
        }
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &Definition { procedure: Some(procedure.clone()) });
        writes.audit_detail("procedure", procedure.name.clone());
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, request.request_id.as_str(), rule).await?;
    let shown = store.read_back(store.get::<Definition>(CONTROL_GROUP, &procedure.name)).await?;
    Ok(v1::SetProcedureResponse { procedure: shown.map(describe) })
}

async fn delete(
    service: &Service,
    request: &v1::DeleteProcedureRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteProcedureResponse, Refusal> {
    let store = &service.context.store;
    let rule = || async {
        let read = store.existing::<Definition>(CONTROL_GROUP, &request.name).await?;
        let mut writes = Transaction::default();
        writes.require_unchanged(&read).delete::<Definition>(&request.name);
        Ok((writes, v1::DeleteProcedureResponse {}))
    };
    store.write(call, CONTROL_GROUP, request.request_id.as_str(), rule).await
}

fn proof(is_verified: bool) -> Proof {
    if is_verified { Proof::Verified } else { Proof::Unspecified }
}

/// Returns the cell and the customer of a ticket or a conversation on which the caller may act.
async fn find_subject(
    service: &Service,
    ticket_id: &str,
    conversation_id: &str,
    call: &ForwardCall,
) -> Result<(u32, Subject), Refusal> {
    if ticket_id.is_empty() == conversation_id.is_empty() {
        return Err(field_invalid("ticket_id", "or conversation_id must be set, and not both"));
    }
    if !ticket_id.is_empty() {
        return find_ticket_subject(service, ticket_id, call).await;
    }
    let (cell, id) = locate_conversation(conversation_id)?;
    let found = service.context.managed_conversation(&id, call).await?;
    let subject = Subject {
        customer: Address::of(&found),
        may_act: !found.outbound || may_act_on_ticket(service, &found, call).await?,
        proof: proof(service.is_verified(&found).await?),
        language: found.language,
        conversation_id: id,
        is_synthetic: found.synthetic,
        ..Subject::default()
    };
    Ok((cell, subject))
}

/// Returns true if the caller may act for the customer of a conversation's ticket. A ticket that
/// opens again gets a conversation in which its customer has not written.
async fn may_act_on_ticket(
    service: &Service,
    conversation: &ConversationSummary,
    call: &ForwardCall,
) -> Result<bool, Refusal> {
    let tickets = &service.tickets;
    let Some(thread) = tickets.thread_of_conversation(&conversation.conversation_id).await? else {
        return Ok(false);
    };
    let ticket = tickets.get(&thread.ticket_id).await?.unwrap_or_default();
    // After a merge, the ticket can be that of another identity.
    Ok(ticket.customer == Address::of(conversation)
        && ticket.customer_access.allows_acting(principal(call)?))
}

async fn find_ticket_subject(
    service: &Service,
    id: &str,
    call: &ForwardCall,
) -> Result<(u32, Subject), Refusal> {
    use ConversationState::{Offered, Queued};
    let context = &service.context;
    let caller = principal(call)?;
    let tickets = &service.tickets;
    let missing = || not_found("ticket", id);
    let thread = tickets.thread(id).await?.ok_or_else(missing)?;
    // The tickets service decides whether the caller may see the ticket.
    tickets.dialogue(&thread.ticket_id, caller).await?;
    if thread.is_conversation_open {
        let found = context.api.conversation_as_system(&thread.conversation_id).await?;
        let is_handled = !found.agent.is_empty()
            && !matches!(found.state(), Queued | Offered)
            && !has_ended(found.state());
        if is_handled && !context.manages(caller, &found) {
            let message = "only the conversation's agent and its supervisors can do this";
            return Err(permission_denied(message));
        }
    }
    let ticket = tickets.get(&thread.ticket_id).await?.ok_or_else(missing)?;
    if ticket.customer.customer.is_empty() {
        return Err(not_allowed("the ticket has no customer"));
    }
    let subject = Subject {
        proof: proof(service.is_ticket_verified(&ticket).await?),
        may_act: ticket.customer_access.allows_acting(caller),
        customer: ticket.customer,
        language: ticket.language,
        ticket_id: thread.ticket_id,
        ticket_conversation_ids: ticket.conversation_ids,
        ..Subject::default()
    };
    Ok((thread.cell, subject))
}

async fn list_runnable(
    service: &Service,
    request: &v1::ListRunnableProceduresRequest,
    call: &ForwardCall,
) -> Result<v1::ListRunnableProceduresResponse, Refusal> {
    let (cell, subject) =
        find_subject(service, &request.ticket_id, &request.conversation_id, call).await?;
    let runs = service.runs_in(cell, &subject).await?;
    let customer_verified = subject.proof == Proof::Verified;
    let role = principal(call)?.role();
    let describe = |procedure: v1::Procedure| {
        let is_own = |call: &Call| call.server.is_empty() && call.name == procedure.name;
        let own = || runs.iter().rev().filter(|run| run.call.as_ref().is_some_and(is_own));
        let collected = own().find(|run| run.user.is_empty()).and_then(|run| run.call.clone());
        let is_unknown = |run: &Run| {
            run.changes && matches!(run.state(), v1::RunState::Running | v1::RunState::Unknown)
        };
        let last_outcome_unknown = own().next().is_some_and(is_unknown);
        let mut collected_values = collected.unwrap_or_default().values;
        collected_values.retain(|name, _| procedure.fields.iter().any(|field| field.name == *name));
        v1::RunnableProcedure {
            needs_vouching: procedure.needs_verified() && !customer_verified,
            may_vouch: procedure.allows_vouching_by(role),
            name: procedure.name,
            titles: procedure.titles,
            description: procedure.description,
            fields: procedure.fields,
            changes: procedure.changes,
            collected_values,
            last_outcome_unknown,
        }
    };
    let mut procedures = service.runnable_procedures(&subject.customer.account)?;
    procedures.retain(|procedure| subject.may_act && procedure.is_runnable_by(role));
    let procedures = procedures.into_iter().map(describe).collect();
    Ok(v1::ListRunnableProceduresResponse {
        procedures,
        customer_verified,
        awaits_customer: !subject.may_act,
    })
}

fn denial_refusal(denial: Denial, name: &str) -> Refusal {
    match denial {
        Denial::NotOffered => not_found(Definition::KIND, name),
        Denial::Invalid(field) => {
            field_invalid(&format!("values.{field}"), "is missing or invalid")
        }
        Denial::Unverified => not_allowed(format!("{denial}; check it, and then vouch for it")),
        Denial::Forbidden(reason) => permission_denied(reason),
        Denial::Unconfirmed(_) | Denial::Unavailable(_) => not_allowed(denial.to_string()),
    }
}

async fn run(
    service: &Service,
    request: &v1::RunProcedureRequest,
    call: &ForwardCall,
) -> Result<v1::RunProcedureResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let (cell, mut subject) =
        find_subject(service, &request.ticket_id, &request.conversation_id, call).await?;
    if request.vouched && subject.proof == Proof::Unspecified {
        subject.proof = Proof::Vouched;
    }
    let caller = principal(call)?;
    let requester = Requester::Staff { user: &caller.name, role: caller.role(), request };
    let wanted =
        Call { name: request.name.clone(), server: String::new(), values: request.values.clone() };
    let run_id = service.run_id(&subject, requester, &wanted);
    let earlier = service.context.store.get::<Run>(cell, &run_id).await?;
    let run = match (earlier, service.gate(&subject, requester, &wanted)) {
        (Some(earlier), Ok(admitted)) if admitted.call != earlier.value.call => {
            return Err(receipts::reused());
        }
        // If it is still running, its own request or the timer finishes it.
        (Some(earlier), _) => earlier.value,
        (None, Ok(mut admitted)) => {
            if let Some(procedure) = &admitted.procedure {
                service.count_run(procedure, call).await?;
            }
            admitted.user_display_name.clone_from(&caller.display_name);
            service.start_new_run(cell, admitted, Transaction::default()).await?
        }
        (None, Err(denial)) => return Err(denial_refusal(denial, &request.name)),
    };
    Ok(v1::RunProcedureResponse {
        run_id: run.run_id,
        state: run.state,
        reply: run.reply,
        problem: run.problem,
    })
}
