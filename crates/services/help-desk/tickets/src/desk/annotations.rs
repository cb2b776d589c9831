//! A conversation's disposition and late notes, which last as long as the archive keeps it, and its
//! tags, which are those of its ticket. [`crate::history`] copies the first two into that ticket.
//!
//! Invariant: events contain no text that staff typed, so they name neither tags nor summaries.

use kit::{
    Event, Reference, Store, Stored, Transaction, locate_conversation, not_allowed, principal,
};
use ports::requests::errors::field_invalid;
use ports::requests::validate;
use proto_api::v1::{ConversationState, ConversationSummary, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::desk::stored::{Annotations, LateNote};
use crate::desk::{Desk, inbox, settings, v1};
use crate::history::{COPY_NOW, Copied, Source};
use crate::model::policy::user_of;
use crate::v1::{ActorKind, FieldChange, TicketEntry};

const TAG_BYTES_MAX: usize = 64;
/// With notes of 4 KiB, this keeps the annotations within the 256 KiB of a record.
const NOTES_MAX: usize = 50;
/// The series of notes in the timeline.
const OUTCOMES: &str = "outcome";
const NOTES: &str = "note";

kit::entity!(|annotations| Annotations {
    kind: "conversation_annotations",
    id: annotations.conversation_id.clone(),
    due_at_ms: annotations.copy_due_wall_ms.unwrap_or_default(),
    expires_at_ms: annotations.expires_wall_ms,
});

impl LateNote {
    fn new(author: &Principal, text: &str, wall_ms: u64) -> Self {
        let has_display_name = !author.display_name.is_empty();
        let display_name = if has_display_name { &author.display_name } else { &author.name };
        Self {
            author: author.name.clone(),
            author_display_name: display_name.clone(),
            text: text.to_owned(),
            wall_ms,
            is_by_key: user_of(author) != author.name,
        }
    }

    /// Gives a note of the timeline this one's author and time.
    fn sign(&self, note: TicketEntry) -> TicketEntry {
        TicketEntry {
            actor_kind: ActorKind::Staff.into(),
            actor: format!("{}{}", if self.is_by_key { "key:" } else { "" }, self.author),
            actor_name: self.author_display_name.clone(),
            wall_ms: self.wall_ms,
            ..note
        }
    }
}

impl Annotations {
    /// Returns the note for the outcome, unless the timeline's latest outcome is this one.
    fn missing_outcome(&self, copied: &Copied) -> Option<TicketEntry> {
        let earlier = copied.series(OUTCOMES);
        let mut note = TicketEntry {
            changes: vec![FieldChange::new("disposition", "", &self.disposition)],
            wall_ms: copied.ended_wall_ms,
            ..copied.note(OUTCOMES, earlier.len(), &self.summary)
        };
        if let Some(origin) = &self.outcome_origin {
            note = origin.sign(note);
        }

        // An edit or a redaction reaches this record after the timeline, and must not be undone.
        let is_copied = earlier.last().is_some_and(|latest| {
            let is_rewritten = latest.edited_wall_ms != 0 || latest.redactions != 0;
            latest.changes == note.changes
                && (latest.text == note.text || (is_rewritten && note.wall_ms <= latest.wall_ms))
        });
        (!self.disposition.is_empty() && !is_copied).then_some(note)
    }
}

impl Source for Annotations {
    fn subject(&self) -> &str {
        &self.conversation_id
    }

    fn copy_due(&self) -> Option<u64> {
        self.copy_due_wall_ms
    }

    fn with_copy_due(&self, wall_ms: u64) -> Self {
        Self { copy_due_wall_ms: Some(wall_ms), ..self.clone() }
    }

    fn missing(&self, copied: &Copied) -> Vec<TicketEntry> {
        let late = self.late_notes.iter().enumerate().skip(copied.series(NOTES).len());
        let late = late.map(|(position, note)| note.sign(copied.note(NOTES, position, &note.text)));
        self.missing_outcome(copied).into_iter().chain(late).collect()
    }
}

/// Gives a summary or a late note the text that its author has given its `note` in the timeline.
pub(crate) async fn change_annotation(
    store: &Store,
    note: &TicketEntry,
    former: &str,
) -> Result<(), Refusal> {
    let change = |annotations: &mut Annotations| {
        if note.changes.is_empty() {
            let is_same =
                |late: &&mut LateNote| late.wall_ms == note.wall_ms && late.text == former;
            if let Some(late) = annotations.late_notes.iter_mut().find(is_same) {
                late.text.clone_from(&note.text);
            }
        } else if annotations.summary == former {
            annotations.summary.clone_from(&note.text);
        }
    };
    let (cell, id) = locate_conversation(&note.conversation_id)?;
    store.amend(cell, &id, change).await
}

kit::declare_handlers!(|desk: &Desk, request, call| {
    v1::GetAnnotationsRequest => get(desk, request, call).await,
    v1::TagConversationRequest where cell = kit::conversation_cell(&request.conversation_id)
        => tag(desk, request, call).await,
    v1::AddLateNoteRequest where cell = kit::conversation_cell(&request.conversation_id)
        => add_late_note(desk, request, call).await,
    v1::SetDispositionRequest where cell = kit::conversation_cell(&request.conversation_id)
        => set_disposition(desk, request, call).await,
});

/// Trims, lowercases and validates tags, and drops repeats.
pub(crate) fn normalize_tags(
    field: &'static str,
    given: &[String],
) -> Result<Vec<String>, Refusal> {
    let mut tags = Vec::new();
    for tag in given.iter().map(|tag| tag.trim().to_lowercase()) {
        validate::max_bytes(field, &tag, TAG_BYTES_MAX)?;
        validate::name(field, &tag)?;
        if !tags.contains(&tag) {
            tags.push(tag);
        }
    }
    Ok(tags)
}

async fn get(
    desk: &Desk,
    request: &v1::GetAnnotationsRequest,
    call: &ForwardCall,
) -> Result<v1::GetAnnotationsResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let conversation = desk.context.api.conversation_as_caller(&id, call).await?;
    let found = desk.context.store.get::<Annotations>(cell, &id);
    let consultations = inbox::consultations(desk, cell, &id);
    let (found, mut consultations, tags) =
        futures::future::try_join3(found, consultations, desk.tickets.conversation_tags(&id))
            .await?;
    let mut annotations = found.map(|found| found.value).unwrap_or_default();
    // A deleted note keeps its place, because the timeline's copies are counted.
    annotations.late_notes.retain(|note| !note.text.is_empty());
    let has_text = !annotations.summary.is_empty()
        || !annotations.late_notes.is_empty()
        || !consultations.is_empty();
    if has_text && !desk.may_read_text(&conversation, call).await? {
        annotations.summary.clear();
        annotations.late_notes.clear();
        consultations.clear();
    }
    Ok(v1::GetAnnotationsResponse {
        tags,
        disposition: annotations.disposition,
        summary: annotations.summary,
        consultations,
        late_notes: annotations.late_notes.into_iter().map(describe).collect(),
    })
}

fn describe(note: LateNote) -> v1::LateNote {
    v1::LateNote {
        author: note.author,
        author_display_name: note.author_display_name,
        text: note.text,
        wall_ms: note.wall_ms,
    }
}

/// Returns a conversation's annotations, for a retry.
async fn current(
    desk: &Desk,
    id: &str,
    call: &ForwardCall,
) -> Result<v1::GetAnnotationsResponse, Refusal> {
    get(desk, &v1::GetAnnotationsRequest { conversation_id: id.to_owned() }, call).await
}

async fn tag(
    desk: &Desk,
    request: &v1::TagConversationRequest,
    call: &ForwardCall,
) -> Result<v1::TagConversationResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let add = normalize_tags("add", &request.add)?;
    let remove = normalize_tags("remove", &request.remove)?;
    if add.iter().any(|tag| remove.contains(tag)) {
        return Err(field_invalid("remove", "contains a tag that is also added"));
    }
    let store = &desk.context.store;
    let rule = || async {
        desk.context.managed_conversation(&id, call).await?;
        let caller = principal(call)?;
        let mut writes = Transaction::default();
        let tags =
            desk.tickets.change_conversation_tags(&mut writes, &id, &add, &remove, caller).await?;
        Ok((writes, tags))
    };
    let refer = |_: &Vec<String>| Reference::default();
    let written = store.write_object(call, cell, &request.request_id, refer, rule).await?;
    let read = |_| async { Ok(current(desk, &id, call).await?.tags) };
    Ok(v1::TagConversationResponse { tags: written.or_read(store, read).await? })
}

async fn add_late_note(
    desk: &Desk,
    request: &v1::AddLateNoteRequest,
    call: &ForwardCall,
) -> Result<v1::AddLateNoteResponse, Refusal> {
    use ConversationState::{Abandoned, Closed};
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    validate::text(&request.text)?;
    let store = &desk.context.store;
    let author = principal(call)?;
    let rule = || async {
        let conversation = desk.context.managed_conversation(&id, call).await?;
        if !matches!(conversation.state(), Closed | Abandoned) {
            let message = "the conversation has not ended; add the note to its transcript";
            return Err(not_allowed(message));
        }
        let found = store.get::<Annotations>(cell, &id).await?;
        let mut annotations = renewed(desk, &conversation, found.as_ref());
        if annotations.late_notes.len() >= NOTES_MAX {
            let message = format!("the conversation already has {NOTES_MAX} late notes");
            return Err(not_allowed(message));
        }
        annotations.late_notes.push(LateNote::new(author, &request.text, desk.context.now_ms()));
        let mut writes = Transaction::default();
        writes.create_or_update(found.as_ref(), &annotations);
        Ok((writes, annotations.late_notes.pop().map(describe)))
    };
    let refer = |note: &Option<v1::LateNote>| Reference {
        number: note.as_ref().map_or(0, |note| note.wall_ms),
        ..Reference::default()
    };
    let written = store.write_object(call, cell, &request.request_id, refer, rule).await?;
    let id = &id;
    let read = |earlier: Reference| async move {
        let mut notes = current(desk, id, call).await?.late_notes.into_iter();
        Ok(notes.find(|note| note.wall_ms == earlier.number && note.author == author.name))
    };
    Ok(v1::AddLateNoteResponse { note: written.or_read(store, read).await? })
}

async fn set_disposition(
    desk: &Desk,
    request: &v1::SetDispositionRequest,
    call: &ForwardCall,
) -> Result<v1::SetDispositionResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let choices = settings::current(desk).await?.value.dispositions;
    let store = &desk.context.store;
    let rule = || async {
        let code = &request.disposition;
        if !choices.iter().any(|choice| choice.code == *code) {
            let problem = "is not one of the codes that GetDeskSettings returns";
            return Err(field_invalid("disposition", problem));
        }
        let conversation = desk.context.managed_conversation(&id, call).await?;
        let found = store.get::<Annotations>(cell, &id).await?;
        let annotations = Annotations {
            disposition: code.clone(),
            summary: request.summary.clone(),
            outcome_origin: Some(LateNote::new(principal(call)?, "", desk.context.now_ms())),
            ..renewed(desk, &conversation, found.as_ref())
        };
        let mut event = event("conversation.disposition_set", conversation, call)?;
        event.data.push(("disposition".to_owned(), code.clone()));
        let mut writes = Transaction::default();
        writes.create_or_update(found.as_ref(), &annotations).event(event).use_reserve();
        let Annotations { disposition, summary, .. } = annotations;
        Ok((writes, v1::SetDispositionResponse { disposition, summary }))
    };
    let refer = |_: &v1::SetDispositionResponse| Reference::default();
    let written = store.write_object(call, cell, &request.request_id, refer, rule).await?;
    let read = |_| async {
        let shown = current(desk, &id, call).await?;
        Ok(v1::SetDispositionResponse { disposition: shown.disposition, summary: shown.summary })
    };
    written.or_read(store, read).await
}

/// Returns the stored annotations, or empty ones, with the times for a write that happens now.
fn renewed(
    desk: &Desk,
    conversation: &ConversationSummary,
    found: Option<&Stored<Annotations>>,
) -> Annotations {
    Annotations {
        conversation_id: conversation.conversation_id.clone(),
        expires_wall_ms: desk.context.expiry_after_archive_ms(conversation.ended_wall_ms),
        copy_due_wall_ms: COPY_NOW,
        ..found.map(|found| found.value.clone()).unwrap_or_default()
    }
}

fn event(
    kind: &str,
    conversation: ConversationSummary,
    call: &ForwardCall,
) -> Result<Event, Refusal> {
    let mut data = vec![
        ("queue".to_owned(), conversation.queue),
        ("account".to_owned(), conversation.account),
    ];
    if conversation.synthetic {
        data.push(("synthetic".to_owned(), "true".to_owned()));
    }
    Ok(Event {
        kind: kind.to_owned(),
        subject: conversation.conversation_id,
        principal: principal(call)?.label(),
        data,
    })
}
