//! The fields of a ticket's records that can repeat a message, and how a redaction changes each.

use kit::Redaction;
use kit::redaction::MARK;
use serde_json::Value;

use crate::redaction::html;
use crate::stored::{DraftRecord, EntryRecord, TicketRecord};
use crate::v1::{EntryKind, TicketEntry};

/// Returns true for an internal note. A forwarded mail and a canceled reply are not public either.
pub(crate) fn is_note(entry: &TicketEntry) -> bool {
    let is_message = entry.public
        || entry.public_elsewhere
        || entry.mail.is_some()
        || entry.delivery.is_some()
        || entry.conversation_sequence != 0;
    entry.kind() == EntryKind::Comment && !is_message
}

/// What an entry has in common with the copies that merges and splits have made of it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    ticket_id: String,
    wall_ms: u64,
    actor: String,
    message_id: String,
    number: u32,
}

impl Origin {
    pub(crate) fn of(content: &EntryRecord) -> Self {
        let entry = content.entry();
        let is_copy = !entry.copied_from.is_empty();
        Self {
            ticket_id: if is_copy { &entry.copied_from } else { &content.ticket_id }.clone(),
            wall_ms: entry.wall_ms,
            actor: entry.actor.clone(),
            message_id: entry.message_id.clone(),
            number: entry.number,
        }
    }
}

/// Returns true if a merge has put `note` in another ticket, and that copy lacks its latest change.
pub(crate) fn is_stale_copy(content: &EntryRecord, note: &EntryRecord) -> bool {
    content.ticket_id != note.ticket_id
        && is_note(content.entry())
        && Origin::of(content) == Origin::of(note)
        && content.entry().edited_wall_ms < note.entry().edited_wall_ms
}

/// Gives a note the text of its `latest` version. A deleted one also loses its files.
pub(crate) fn update_note(content: &mut EntryRecord, latest: &TicketEntry) {
    let entry = content.entry_mut();
    entry.text.clone_from(&latest.text);
    entry.edited_wall_ms = latest.edited_wall_ms;
    entry.deleted = latest.deleted;
    if latest.deleted {
        entry.mentions.clear();
        let files = std::mem::take(&mut entry.attachments);
        content.replaced_files.extend(files.into_iter().map(|file| (file.id, String::new())));
    }
}

/// Redacts an entry, except for a mail's HTML and its original.
pub(crate) fn redact_entry(content: &mut EntryRecord, redaction: &Redaction) {
    let entry = content.entry_mut();
    let is_typed = matches!(
        entry.kind(),
        EntryKind::Comment
            | EntryKind::Escalated
            | EntryKind::Compensation
            | EntryKind::FollowUp
            | EntryKind::ProblemReported
    );
    if is_typed {
        redaction.mask(&mut entry.text);
    }
    for change in &mut entry.changes {
        if change.field == "subject" || change.field.starts_with("fields.") {
            redaction.mask_excerpt(&mut change.from);
            redaction.mask_excerpt(&mut change.to);
        }
    }
    let subject = entry.mail.iter_mut().map(|headers| &mut headers.subject);
    let quoted = entry.relation.iter_mut().map(|relation| &mut relation.excerpt);
    let bounce = entry.delivery.iter_mut().map(|delivery| &mut delivery.reason);
    for text in subject.chain(quoted).chain(bounce) {
        redaction.mask_excerpt(text);
    }
    let removed =
        entry.attachments.extract_if(.., |file| redaction.removed_files.contains_key(&file.id));
    let removed = Vec::from_iter(removed);
    for file in &mut entry.attachments {
        redaction.mask(&mut file.name);
    }
    if !removed.is_empty() && entry.attachments.is_empty() && types::text::is_blank(&entry.text) {
        MARK.clone_into(&mut entry.text);
    }
    content.replaced_files.extend(removed.into_iter().map(|file| (file.id, String::new())));
    if let Some(undo) = &mut content.undo {
        redaction.mask_excerpt(&mut undo.preview);
    }
}

/// Redacts a ticket's own record.
pub(crate) fn redact_ticket(record: &mut TicketRecord, redaction: &Redaction) {
    if !redaction.secrets.is_empty() || !redaction.removed_files.is_empty() {
        record.mail.get_or_insert_default().is_redacted = true;
    }

    let thread = record.mail.iter_mut().map(|thread| &mut thread.subject);
    let inverse = record.status_undo.as_mut().and_then(|undo| undo.inverse.as_mut());
    let undone = inverse.into_iter();
    let undone = undone.flat_map(|inverse| inverse.fields.values_mut().chain(&mut inverse.subject));
    let ticket = record.ticket.get_or_insert_default();
    let reasons = ticket.compensations.iter_mut().map(|compensation| &mut compensation.reason);
    let notes = ticket.follow_ups.iter_mut().map(|follow_up| &mut follow_up.note);
    let typed = ticket.fields.values_mut().chain(reasons).chain(notes);
    for text in thread.chain(undone).chain(typed).chain([&mut ticket.subject, &mut ticket.preview])
    {
        redaction.mask_excerpt(text);
    }
}

/// Redacts a draft. It becomes a new version, which its author's browsers then load.
pub(crate) fn redact_draft(record: &mut DraftRecord, redaction: &Redaction) {
    let Some(draft) = &mut record.draft else {
        return;
    };
    let mut content = draft.content.clone();
    match serde_json::from_str::<Value>(&content) {
        Ok(parsed) => {
            let mut changed = parsed.clone();
            redact_json(&mut changed, "", redaction);
            if changed != parsed {
                content = changed.to_string();
            }
        }
        Err(_) => redaction.mask(&mut content),
    }
    if content != draft.content {
        draft.content = content;
        draft.saved_wall_ms += 1;
        draft.version_id = format!("redacted-{}", draft.saved_wall_ms);
    }
}

/// The parser has limited the depth of `value`.
fn redact_json(value: &mut Value, name: &str, redaction: &Redaction) {
    match value {
        Value::String(_) if name == "id" => {}
        Value::String(text) if name == "html" => *text = html::mask(text, &redaction.secrets),
        Value::String(text) => redaction.mask(text),
        Value::Array(items) => items.iter_mut().for_each(|item| redact_json(item, name, redaction)),
        Value::Object(members) => {
            members.iter_mut().for_each(|(name, member)| redact_json(member, name, redaction));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use crate::v1::{Draft, TicketAttachment};
    use kit::redaction::Secrets;

    use super::*;

    #[test]
    fn message_with_only_a_redacted_file_shows_the_mark_and_releases_the_file() {
        let mut content = EntryRecord::comment("", true);
        let file = TicketAttachment { id: "f".into(), ..TicketAttachment::default() };
        content.entry_mut().attachments.push(file);
        let removed_files = [("f".to_owned(), "card.png".to_owned())].into();
        redact_entry(&mut content, &Redaction { removed_files, ..Redaction::default() });
        assert_eq!((content.entry().text.as_str(), content.entry().attachments.len()), (MARK, 0));
        assert!(content.replaced_files.contains_key("f"));
    }

    #[test]
    fn draft_stays_valid_json_and_becomes_a_new_version() {
        let content = r#"{"html":"<b>a\"b</b>c-1234","reply":"a\"bc-1234!"}"#.to_owned();
        let draft = Draft { content, saved_wall_ms: 5, ..Draft::default() };
        let mut record = DraftRecord { draft: Some(draft), ..DraftRecord::default() };
        let secrets = Secrets::new(&["a\"bc-1234".to_owned()]);
        redact_draft(&mut record, &Redaction { secrets, ..Redaction::default() });
        assert_eq!(record.draft().content, r#"{"html":"<b>███</b>","reply":"███!"}"#);
        assert_eq!(record.draft().saved_wall_ms, 6);
    }
}
