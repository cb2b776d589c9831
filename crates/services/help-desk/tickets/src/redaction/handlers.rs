//! Redacts an entry, and edits or deletes a note. The rules and the work are in [`crate::redaction`].

use kit::principal;
use ports::requests::errors::not_found;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::edit::{Actor, Edit};
use crate::redaction::{await_completion, ending_of_edit, has_hidden_tickets, request};
use crate::v1::{self, EntryKind, NotificationKind};
use crate::{Shared, Tickets};

kit::declare_handlers!(|service: &Shared, given, call| {
    v1::RedactEntryRequest where cell = service.cell_of(&given.ticket_id)
        => redact(service, given, call).await,
    v1::EditNoteRequest where cell = service.cell_of(&given.ticket_id)
        => edit_note(service, given, call).await,
    v1::DeleteNoteRequest where cell = service.cell_of(&given.ticket_id)
        => change_note(service, call, &given.request_id, &given.ticket_id, given.sequence,
            None).await.map(|()| v1::DeleteNoteResponse {}),
});

async fn redact(
    service: &Shared,
    given: &v1::RedactEntryRequest,
    call: &ForwardCall,
) -> Result<v1::RedactEntryResponse, Refusal> {
    let caller = principal(call)?;
    let context = &service.context;
    let (cell, id) = service.locate(&given.ticket_id)?;
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        let read = service.entry(cell, &id, given.sequence).await?;
        let content = read.ok_or_else(|| not_found("entry", &given.sequence.to_string()))?.value;
        let job =
            request::redaction(context, &service.files, caller, given, &found.value, &content)
                .await?;
        let policy = service.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        edit.log(EntryKind::Redacted, "").number = given.sequence;
        let (mut writes, _) = service.finish(edit)?;
        writes.create(&job).use_reserve();
        writes.audit_detail("entry", given.sequence.to_string());
        writes.audit_detail("texts", job.texts.len().to_string());
        writes.audit_detail("files", job.files.len().to_string());
        Ok((writes, ()))
    };
    context.store.write(call, cell, &given.request_id, rule).await?;
    let job_id = request::job_id(caller, &given.request_id);
    let (complete, has_hidden_tickets) = tokio::join!(
        await_completion(context, cell, &job_id),
        Box::pin(has_hidden_tickets(service, caller, &id))
    );
    let entry = service.written_entry(&id, given.sequence, call).await?;
    Ok(v1::RedactEntryResponse { complete, entry, has_hidden_tickets })
}

async fn edit_note(
    service: &Tickets,
    given: &v1::EditNoteRequest,
    call: &ForwardCall,
) -> Result<v1::EditNoteResponse, Refusal> {
    let id = &given.ticket_id;
    change_note(service, call, &given.request_id, id, given.sequence, Some(&given.text)).await?;
    Ok(v1::EditNoteResponse { entry: service.written_entry(id, given.sequence, call).await? })
}

/// Gives a note a new text, or deletes it if there is none.
async fn change_note(
    service: &Tickets,
    call: &ForwardCall,
    request_id: &str,
    ticket_id: &str,
    sequence: u32,
    text: Option<&str>,
) -> Result<(), Refusal> {
    let caller = principal(call)?;
    let (cell, id) = service.locate(ticket_id)?;
    let rule = || async {
        let (_, found) = service.visible(&id, caller).await?;
        let read = service.entry(cell, &id, sequence).await?;
        let read = read.ok_or_else(|| not_found("entry", &sequence.to_string()))?;
        let policy = service.policy()?;
        let mut note = read.value.clone();
        let job = request::change_note(caller, request_id, &mut note, text, policy.now_ms)?;
        let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
        edit.log(EntryKind::NoteChanged, "").number = sequence;
        edit.ticket.redactions += 1;
        let known = policy.mentions(&job.former_note, &edit.ticket);
        let mut mentions = policy.mentions(&note.entry().text, &edit.ticket);
        note.entry_mut().mentions.clone_from(&mentions);
        mentions.retain(|user| !known.contains(user));
        edit.notify(NotificationKind::Mention, &mentions);
        let (mut writes, _) = service.finish(edit)?;
        writes.update(&read, &note).create(&job).audit_detail("entry", sequence.to_string());
        if let Some(ending) = text.and_then(|text| ending_of_edit(&job, &read.value, text)) {
            writes.outlast_restores(&ending);
        }
        Ok((writes, ()))
    };
    service.context.store.write(call, cell, request_id, rule).await
}
