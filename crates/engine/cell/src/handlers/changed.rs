//! Shows what a command has changed, for the response to its unary call.
//!
//! The leader has applied the command, so its own state serves the read without a round trip. The
//! command has succeeded, so an object that cannot be shown is left out instead of failing the call.

use acd::conversation::transcript::Author;
use ports::requests::validate;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::{ActionDone, AddNoteRequest, AgentSummary, ConversationSummary, InternalNote};
use proto_internal::raft::v1::{AgentActionResponse, ForwardCall};

use super::LeaderHandler;
use crate::handlers::convert::{self, AuthorCache};

impl LeaderHandler {
    /// Returns the response to an agent's action.
    pub(super) async fn action_response(
        &self,
        action: &Action,
        done: ActionDone,
        call: &ForwardCall,
    ) -> AgentActionResponse {
        let mut response = AgentActionResponse::default();
        match action {
            Action::Accept(_)
            | Action::Hold(_)
            | Action::Resume(_)
            | Action::Transfer(_)
            | Action::Close(_)
            | Action::FinishWrapUp(_) => {
                response.conversation =
                    self.changed_conversation(&done.conversation_id, call).await;
            }
            Action::SetStatus(_) | Action::SetNextStatus(_) => {
                response.agent = self.changed_agent(validate::action_fields(action).agent);
            }
            Action::Note(request) => response.note = self.added_note(request),
            _ => {}
        }
        AgentActionResponse { done: Some(done), ..response }
    }

    /// Returns a conversation, unless it is archived or the caller may no longer see it.
    pub(super) async fn changed_conversation(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Option<ConversationSummary> {
        let id = validate::conversation(id).ok()?;
        let found = self.handle.view().with(|cell, _| cell.conversation(id).cloned())?;
        let is_shown = !self.is_erased(&found) && self.still_shows(call, &found).await;
        is_shown.then(|| self.summary(&found))
    }

    pub(super) fn changed_agent(&self, agent: &str) -> Option<AgentSummary> {
        let agent = convert::agent_name(agent).ok()?;
        self.read_local(|state| convert::agent_summary(state, &agent))
    }

    fn added_note(&self, request: &AddNoteRequest) -> Option<InternalNote> {
        let id = validate::conversation(&request.conversation_id).ok()?;
        let request_id = validate::parse_request_id(&request.request_id).ok()?;
        let author = Author::Agent(convert::agent_name(&request.agent).ok()?);
        let found = self.handle.view().with(|cell, _| cell.conversation(id).cloned());
        let found = found.filter(|found| !self.is_erased(found))?;
        let mut notes = found.remarks.iter();
        let note = notes
            .find(|note| note.author == author && note.request_id.as_ref() == Some(&request_id))?;
        let mut authors = AuthorCache::for_conversation(&found);
        Some(self.read_local(|state| {
            convert::note(note, &mut authors, |agent| convert::agent_display_name(&state, agent))
        }))
    }
}
