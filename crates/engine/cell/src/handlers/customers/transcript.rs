//! Reads pages of transcripts, for customers and for staff.
//!
//! Any replica that is recent enough serves them, and they fall back to the archive.

use acd::State;
use acd::conversation::Conversation;
use ports::requests::access::customer_access::CustomerAccess;
use ports::requests::errors::{invalid_page_token, refusal};
use ports::requests::methods::{Handlers, Target};
use ports::requests::{limits, validate};
use proto_api::v1::{
    ErrorReason, GetTranscriptRequest, GetTranscriptResponse, InternalNote, Refusal,
    SupervisorServiceGetTranscriptRequest, SupervisorServiceGetTranscriptResponse, TranscriptItem,
};
use proto_internal::raft::v1::ForwardCall;
use types::ids::{AgentId, Sequence};

use super::stream::display_name;
use crate::handlers::LeaderHandler;
use crate::handlers::convert::{self, AuthorCache, StateAt};
use crate::requests::acd_refusal;

/// Declares the transcript reads.
pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.routed::<GetTranscriptRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.customer_transcript(request, call)),
    );
    handlers.routed::<SupervisorServiceGetTranscriptRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.staff_transcript(request, call)),
    );
}

/// The numbers of the item and of the note after which a page starts.
#[derive(Clone, Copy)]
struct Position {
    sequence: u64,
    note: u64,
}

impl Position {
    /// Parses a page token. The first page starts after `sequence` and `note`.
    fn of(token: &str, sequence: u64, note: u64) -> Result<Self, Refusal> {
        if token.is_empty() {
            return Ok(Self { sequence, note });
        }
        let position = token.split_once('.').and_then(|(sequence, note)| {
            Some(Self { sequence: sequence.parse().ok()?, note: note.parse().ok()? })
        });
        position.ok_or_else(invalid_page_token)
    }

    fn after(self, items: &[TranscriptItem], notes: &[InternalNote]) -> Self {
        Self {
            sequence: items.last().map_or(self.sequence, |item| item.sequence),
            note: notes.last().map_or(self.note, |note| note.number),
        }
    }

    fn token_if(self, has_more: bool) -> String {
        if has_more { format!("{}.{}", self.sequence, self.note) } else { String::new() }
    }
}

impl LeaderHandler {
    async fn customer_transcript(
        &self,
        request: &GetTranscriptRequest,
        call: &ForwardCall,
    ) -> Result<GetTranscriptResponse, Refusal> {
        let access = CustomerAccess::of(call.principal.as_deref())?;
        let id = validate::conversation(&request.conversation_id)?;
        let found = self.find_for(access, id).await?;
        let start = Position::of(&request.page_token, request.after_sequence, 0)?;
        let name_of = |agent: &AgentId| display_name(&self.handle, agent);
        let items = items_after(&found, start.sequence, request.page_size, name_of)?;
        let end = start.after(&items, &[]);
        let has_more = end.sequence < found.last_sequence().0;
        Ok(GetTranscriptResponse {
            conversation: Some(convert::customer_summary(self.current_summary(&found)?)),
            items: items.into_iter().map(convert::customer_item).collect(),
            next_page_token: end.token_if(has_more),
        })
    }

    async fn staff_transcript(
        &self,
        request: &SupervisorServiceGetTranscriptRequest,
        call: &ForwardCall,
    ) -> Result<SupervisorServiceGetTranscriptResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        let found = self.find(id).await?;
        self.authorize_staff_read(call, &found).await?;
        let page = staff_page(&found, request, |agent| display_name(&self.handle, agent))?;
        let conversation = Some(self.current_summary(&found)?);
        Ok(SupervisorServiceGetTranscriptResponse { conversation, ..page })
    }
}

/// Answers a request for a transcript from the state of a cell that is not running.
///
/// # Errors
/// Returns `CONVERSATION_NOT_FOUND` unless the state has the conversation, and refuses a cursor beyond its end.
pub fn stored_transcript(
    state: &State,
    request: &SupervisorServiceGetTranscriptRequest,
) -> Result<SupervisorServiceGetTranscriptResponse, Refusal> {
    let id = &request.conversation_id;
    let found = state.conversation(validate::conversation(id)?);
    let missing =
        || refusal(ErrorReason::ConversationNotFound, format!("{id} is not in the state"));
    let found = found.ok_or_else(missing)?;
    let page = staff_page(found, request, |agent| convert::agent_display_name(state, agent))?;
    let conversation = Some(convert::summary_at(StateAt::at_last_entry(state), found, 0));
    Ok(SupervisorServiceGetTranscriptResponse { conversation, ..page })
}

/// Returns one page of items and notes, without the conversation's summary.
fn staff_page(
    found: &Conversation,
    request: &SupervisorServiceGetTranscriptRequest,
    name_of: impl Fn(&AgentId) -> String + Copy,
) -> Result<SupervisorServiceGetTranscriptResponse, Refusal> {
    let start = Position::of(&request.page_token, request.after_sequence, request.after_note)?;
    let items = items_after(found, start.sequence, request.page_size, name_of)?;
    let mut speakers = AuthorCache::for_conversation(found);
    let notes = convert::notes_within(found, start.note, limits::NOTES_PAGE_BYTES);
    let notes = Vec::from_iter(notes.map(|note| convert::note(note, &mut speakers, name_of)));

    let end = start.after(&items, &notes);
    let has_more = end.sequence < found.last_sequence().0
        || (!notes.is_empty() && end.note < found.last_note());
    Ok(SupervisorServiceGetTranscriptResponse {
        conversation: None,
        items,
        next_page_token: end.token_if(has_more),
        notes,
    })
}

/// Returns one page of the items after sequence number `after`.
fn items_after(
    found: &Conversation,
    after: u64,
    page_size: u32,
    name_of: impl Fn(&AgentId) -> String + Copy,
) -> Result<Vec<TranscriptItem>, Refusal> {
    found.check_cursor(Sequence(after)).map_err(|refusal| acd_refusal(&refusal))?;
    let mut speakers = AuthorCache::for_conversation(found);
    let page = convert::items_within(found, after, limits::TRANSCRIPT_PAGE_BYTES);
    let page = page.take(limits::TRANSCRIPT_PAGE.size(page_size));
    Ok(page.map(|item| convert::item(&item, &mut speakers, name_of)).collect())
}
