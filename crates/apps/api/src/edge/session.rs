//! Session tokens at the edge: chooses how a client's call reads, and reports what it has seen.
//!
//! Invariant: a replica never decides that something does not exist or is forbidden. The client may
//! have learned of it outside its session, from a link, a stream or a webhook.

use bytes::Bytes;
use ports::requests::errors::field_invalid;
use ports::requests::methods::Method;
use ports::{CONTROL_GROUP, CallResult, Caller, Scope, catch_up};
use proto_api::session::{Positions, SESSION_HEADER, SessionToken};
use proto_api::v1::{ErrorReason, Refusal};
use tonic::metadata::MetadataMap;

use super::Edge;

/// Returns true if a more recent state might not have caused this refusal.
fn may_be_stale(refused: &Refusal) -> bool {
    use ErrorReason::{ConversationNotFound, CursorOutOfRange, NotFound, PermissionDenied};
    matches!(
        refused.reason(),
        NotFound | ConversationNotFound | CursorOutOfRange | PermissionDenied
    )
}

impl Edge {
    /// Like [`Self::call`], and also returns the session token of the result. With `reads_replicas`,
    /// the call is first tried on this node's replicas.
    pub(crate) async fn call_in_session(
        &self,
        method: &Method,
        reads_replicas: bool,
        payload: Bytes,
        metadata: &MetadataMap,
        caller: Caller,
    ) -> (CallResult, SessionToken) {
        let era = self.control().records().era().number();
        let session = match self.session(metadata, era, reads_replicas).await {
            Ok(session) => session,
            Err(refused) => return (Err(refused), SessionToken { era, ..SessionToken::default() }),
        };
        let scope = Scope::request(method.path, session);
        let call = || self.call(method, payload.clone(), metadata, caller.clone());
        let mut result = None;
        if reads_replicas {
            result = scope.read_replicas(call()).await;
        }
        let result = match result.filter(|result| !result.as_ref().is_err_and(may_be_stale)) {
            Some(result) => result,
            None => scope.run(call()).await,
        };
        let mut positions = scope.seen();
        // Handlers read users and settings directly from this replica.
        positions.advance(CONTROL_GROUP, self.control().records().revision());
        (result, SessionToken { era, positions })
    }

    /// Returns the positions in a call's token, or `None` if it has none that this node can honor.
    async fn session(
        &self,
        metadata: &MetadataMap,
        era: u64,
        reads_replicas: bool,
    ) -> Result<Option<Positions>, Refusal> {
        let Some(header) = metadata.get(SESSION_HEADER) else {
            return Ok(None);
        };
        let token = header.to_str().ok().and_then(|text| text.parse::<SessionToken>().ok());
        let token = token.ok_or_else(|| field_invalid(SESSION_HEADER, "is not a session token"))?;
        let control_position = token.positions.of(CONTROL_GROUP);
        let is_usable = token.era == era
            && (!reads_replicas || catch_up(self.control().revisions(), control_position).await);
        Ok(is_usable.then_some(token.positions))
    }
}

#[cfg(test)]
mod tests {
    use proto_api::session::{InvalidToken, SessionToken};

    fn merged(texts: &[&str]) -> String {
        let mut token = SessionToken::default();
        for text in texts {
            token.merge(text.parse().unwrap());
        }
        token.to_string()
    }

    #[test]
    fn late_response_does_not_lower_a_position() {
        assert_eq!(merged(&["0;0=5;1=90", "0;0=7;1=80;2=3"]), "0;0=7;1=90;2=3");
    }

    #[test]
    fn another_era_replaces_all_positions() {
        assert_eq!(merged(&["0;0=5;1=90", "700;1=3"]), "700;1=3");
    }

    #[test]
    fn malformed_text_is_refused() {
        for text in ["", "x", "0;", "0;1", "0;1=-1", "0;a=1", &"0;1=1".repeat(1_000)] {
            assert_eq!(text.parse::<SessionToken>(), Err(InvalidToken), "{text}");
        }
    }
}
