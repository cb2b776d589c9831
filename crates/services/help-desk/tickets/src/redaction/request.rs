//! Checks what staff ask to redact, edit or delete, and turns it into a job.

use files::Files;
use kit::redaction::Secrets;
use kit::{ServiceContext, require, sees_everything};
use ports::requests::errors::{RefusalExt as _, field_invalid, permission_denied};
use proto_api::v1::{Principal, Refusal, Role};

use crate::model::policy::{hash, user_of};
use crate::redaction::{fields, html, timeline};
use crate::stored::{EntryRecord, RedactionJob, TicketRecord};
use crate::v1::{ActorKind, EntryKind, RedactEntryRequest, TicketEntry};

/// Returns the ID of the job of a request, which is the same in each attempt.
pub fn job_id(caller: &Principal, request_id: &str) -> String {
    hash(&[&caller.label(), request_id])
}

pub(crate) fn new_job(id: &str, ticket_id: &str, now_ms: u64) -> RedactionJob {
    RedactionJob {
        id: id.to_owned(),
        ticket_id: ticket_id.to_owned(),
        created_wall_ms: now_ms,
        due_wall_ms: 1,
        ..RedactionJob::default()
    }
}

fn is_author(caller: &Principal, entry: &TicketEntry) -> bool {
    entry.actor_kind() == ActorKind::Staff && entry.actor == user_of(caller)
}

/// Returns true unless an agent would change a colleague's work. The agent who finds a card number
/// must be able to remove it at once, so there is no separate permission.
///
/// Any agent can assign themselves a ticket that they see, so that does not count. Neither does being
/// an entry's author: they could write into it whatever they want to remove from the ticket.
pub(crate) fn may_redact(caller: &Principal, record: &TicketRecord) -> bool {
    let is_colleagues =
        record.ticket().is_held_by_other(&caller.name) || record.taken_by.contains(&caller.name);
    caller.role() != Role::Agent || !is_colleagues
}

/// Returns the job that redacts an entry of a ticket that the caller sees.
///
/// # Errors
/// Returns `PERMISSION_DENIED`, or `FIELD_INVALID` for a text or a file that the entry lacks. No
/// error repeats a text.
pub async fn redaction(
    context: &ServiceContext,
    files: &Files,
    caller: &Principal,
    request: &RedactEntryRequest,
    record: &TicketRecord,
    content: &EntryRecord,
) -> Result<RedactionJob, Refusal> {
    let entry = content.entry();
    require(entry.kind() == EntryKind::Comment, "sequence", "must be a message or a note")?;
    if !may_redact(caller, record) {
        let message =
            "a colleague has this ticket, or you have taken it from one; ask a supervisor";
        return Err(permission_denied(message).with("cause", "colleaguesTicket"));
    }
    let is_empty = request.texts.is_empty() && request.attachment_ids.is_empty();
    require(!is_empty, "texts", "or attachment_ids is required")?;
    let mut job =
        new_job(&job_id(caller, &request.request_id), &content.ticket_id, context.now_ms());
    job.limited_caller = (!sees_everything(caller)).then(|| caller.clone());
    for id in &request.attachment_ids {
        let file = entry.attachments.iter().find(|file| file.id == *id);
        let missing = || field_invalid("attachment_ids", "must be files of the entry");
        job.files.push(file.ok_or_else(missing)?.clone());
    }
    let body = timeline::read_body(files, &content.owner_in(record.ticket()), content).await?;
    let texts = request.texts.clone();
    let entry = entry.clone();
    let check = move || texts.iter().try_for_each(|text| check_text(text, &entry, &body));
    context.env.compute.run(check).await?;
    Ok(RedactionJob { texts: request.texts.clone(), needs_purge: true, ..job })
}

fn check_text(text: &str, entry: &TicketEntry, body: &str) -> Result<(), Refusal> {
    let secrets = Secrets::new(&[text.to_owned()]);
    require(!secrets.is_empty(), "texts", "must each have at least 3 visible bytes")?;
    let subject = entry.mail.iter().map(|headers| &headers.subject);
    let names = entry.attachments.iter().map(|file| &file.name);
    let mut parts = subject.chain(names).chain([&entry.text]);
    let is_found = parts.any(|part| secrets.occur_in(part)) || html::mask(body, &secrets) != body;
    require(is_found, "texts", "must each occur in the entry, and a short one as a whole word")
}

/// Gives the caller's own note a new text, or deletes it if `text` is `None`. Returns the job that
/// changes its copies.
///
/// # Errors
/// Returns `PERMISSION_DENIED` for another author's note, `FIELD_INVALID` for any other entry, and
/// `MESSAGE_EMPTY` if nothing would be left of it.
pub fn change_note(
    caller: &Principal,
    request_id: &str,
    content: &mut EntryRecord,
    text: Option<&str>,
    now_ms: u64,
) -> Result<RedactionJob, Refusal> {
    let entry = content.entry();
    require(fields::is_note(entry) && !entry.deleted, "sequence", "must be a note")?;
    if !is_author(caller, entry) {
        return Err(permission_denied("only its author can change a note; redact it instead"));
    }
    match text {
        Some(text) if entry.attachments.is_empty() => {
            ports::requests::validate::text(text).map(drop)?
        }
        Some(text) => ports::requests::validate::text_or_empty(text).map(drop)?,
        None => {}
    }
    Ok(replace_note(&job_id(caller, request_id), content, text, now_ms))
}

/// Like [`change_note`], without its checks.
pub(crate) fn replace_note(
    job_id: &str,
    content: &mut EntryRecord,
    text: Option<&str>,
    now_ms: u64,
) -> RedactionJob {
    let entry = content.entry();
    let job = RedactionJob {
        note_sequence: entry.sequence,
        former_note: entry.text.clone(),
        needs_purge: text.is_none(),
        ..new_job(job_id, &content.ticket_id, now_ms)
    };
    let latest = TicketEntry {
        text: text.unwrap_or_default().to_owned(),
        deleted: text.is_none(),
        edited_wall_ms: now_ms.max(entry.edited_wall_ms + 1),
        ..TicketEntry::default()
    };
    fields::update_note(content, &latest);
    job
}
