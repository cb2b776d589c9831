//! Reads pages of transcripts, for customers and for staff.
//!
//! Reads are linearizable and fall back to the archive.

use acd::conversation::Conversation;
use engine_requests::acd_refusal;
use proto_api::v1::{
    GetTranscriptRequest, GetTranscriptResponse, InternalNote, Refusal,
    SupervisorServiceGetTranscriptRequest, SupervisorServiceGetTranscriptResponse, TranscriptItem,
};
use proto_internal::raft::v1::ForwardCall;
use requests::customer_access::CustomerAccess;
use requests::methods::{Handlers, Target};
use requests::{limits, validate};
use types::ids::Sequence;

use super::LeaderHandler;
use super::customer::display_name;
use crate::convert::{self, AuthorCache};

/// Declares the transcript reads.
pub(super) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.routed::<GetTranscriptRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.customer_transcript(request, call)),
    );
    handlers.routed::<SupervisorServiceGetTranscriptRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.staff_transcript(request, call)),
    );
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
        let (items, has_more) = self.page(&found, request.after_sequence, request.page_size)?;
        Ok(GetTranscriptResponse {
            conversation: Some(convert::customer_summary(self.summary(&found))),
            items: items.into_iter().map(convert::customer_item).collect(),
            has_more,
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
        let (items, has_more) = self.page(&found, request.after_sequence, request.page_size)?;
        let mut speakers = AuthorCache::for_conversation(&found);
        let notes = convert::notes_within(&found, request.after_note, limits::NOTES_PAGE_BYTES);
        let notes: Vec<InternalNote> = notes
            .map(|note| {
                convert::note(note, &mut speakers, |agent| display_name(&self.handle, agent))
            })
            .collect();
        let last_note = found.last_note();
        Ok(SupervisorServiceGetTranscriptResponse {
            conversation: Some(self.current_summary(&found)?),
            items,
            has_more,
            has_more_notes: notes.last().is_some_and(|note| note.number < last_note),
            notes,
        })
    }

    /// Returns one page of the items after sequence number `after`, and whether more remain.
    fn page(
        &self,
        found: &Conversation,
        after: u64,
        page_size: u32,
    ) -> Result<(Vec<TranscriptItem>, bool), Refusal> {
        found.check_cursor(Sequence(after)).map_err(|refusal| acd_refusal(&refusal))?;
        let mut speakers = AuthorCache::for_conversation(found);
        let page = convert::items_within(found, after, limits::TRANSCRIPT_PAGE_BYTES);
        let items: Vec<TranscriptItem> = page
            .take(limits::TRANSCRIPT_PAGE.size(page_size))
            .map(|item| {
                convert::item(&item, &mut speakers, |agent| display_name(&self.handle, agent))
            })
            .collect();
        let has_more = items.last().map_or(after, |item| item.sequence) < found.last_sequence().0;
        Ok((items, has_more))
    }
}
