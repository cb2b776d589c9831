//! Accessors for the request ID, ordering key and text of an agent action.
//!
//! An action keeps the same request ID from its first attempt onward. The `state` module decides
//! when it is sent.

use proto_api::v1::agent_session_request::Request;

use crate::call::ClientCore;

/// Assigns a request ID if the action has none, and returns it. Returns an empty string for
/// requests that carry no ID.
pub(super) fn ensure_request_id(request: &mut Request, core: &ClientCore) -> String {
    let Some(id) = request_id_mut(request) else {
        return String::new();
    };
    if id.is_empty() {
        *id = core.request_id();
    }
    id.clone()
}

pub(super) fn request_id_mut(request: &mut Request) -> Option<&mut String> {
    match request {
        Request::Hello(it) => Some(&mut it.request_id),
        Request::Accept(it) => Some(&mut it.request_id),
        Request::Decline(it) => Some(&mut it.request_id),
        Request::Reply(it) => Some(&mut it.request_id),
        Request::Note(it) => Some(&mut it.request_id),
        Request::Hold(it) => Some(&mut it.request_id),
        Request::Resume(it) => Some(&mut it.request_id),
        Request::Transfer(it) => Some(&mut it.request_id),
        Request::Close(it) => Some(&mut it.request_id),
        Request::FinishWrapUp(it) => Some(&mut it.request_id),
        Request::SetStatus(it) => Some(&mut it.request_id),
        Request::SetNextStatus(it) => Some(&mut it.request_id),
        Request::LogOut(it) => Some(&mut it.request_id),
        Request::Heartbeat(_) | Request::AckOffer(_) | Request::Indicator(_) => None,
    }
}

/// Returns the key within which actions stay in order: the conversation ID, the offer ID, or an
/// empty string for actions on the agent.
pub(super) fn ordering_key(request: &Request) -> &str {
    match request {
        Request::Accept(it) => &it.offer_id,
        Request::Decline(it) => &it.offer_id,
        Request::Reply(it) => &it.conversation_id,
        Request::Note(it) => &it.conversation_id,
        Request::Hold(it) => &it.conversation_id,
        Request::Resume(it) => &it.conversation_id,
        Request::Transfer(it) => &it.conversation_id,
        Request::Close(it) => &it.conversation_id,
        Request::FinishWrapUp(it) => &it.conversation_id,
        _ => "",
    }
}

/// Returns the text to hand back to the caller if the action fails.
pub(super) fn draft(request: &Request) -> Option<String> {
    match request {
        Request::Reply(it) => Some(it.text.clone()),
        Request::Note(it) => Some(it.text.clone()),
        Request::Transfer(it) if !it.note.is_empty() => Some(it.note.clone()),
        _ => None,
    }
}
