//! Exports and erases a customer's calls. Their stored audio belongs to the attachments service.
//!
//! A `Recording` names no customer, and outlives an erased call so that its timer deletes the files
//! on Asterisk.

use futures::future::try_join_all;
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, DataSubject, Entity as _, PersonalData, Redaction, Scan, Stored, Transaction,
    contended,
};
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::flow::finished_recording;
use crate::notes::CallRecords;
use crate::stored::Call;

/// How long the controller may take to hang up the channels of a deleted call.
const HANG_UP_MS: u64 = 10_000;
/// The calls that an erasure deletes concurrently.
const ERASED_AT_ONCE: usize = 128;

fn to_json(call: &Call) -> Value {
    let choices = (call.choices.iter())
        .map(|choice| json!({ "menu": choice.menu, "key": choice.key, "value": choice.value }));
    let events = call
        .events
        .iter()
        .map(|event| json!({ "kind": event.kind().as_str_name(), "wallMs": event.wall_ms }));
    json!({
        "callId": call.id,
        "conversationId": call.conversation_id,
        "number": call.number,
        "displayName": call.display_name,
        "language": call.language,
        "direction": call.direction().as_str_name(),
        "outcome": call.outcome().as_str_name(),
        "startedWallMs": call.started_wall_ms,
        "answeredWallMs": call.answered_wall_ms,
        "endedWallMs": call.ended_wall_ms,
        "choices": Vec::from_iter(choices),
        "events": Vec::from_iter(events),
    })
}

impl CallRecords {
    /// Returns a customer's calls with their cells.
    async fn of_customer(&self, identity: &Address) -> Result<Vec<(u32, Stored<Call>)>, Refusal> {
        let context = &self.0;
        let key = identity.index_key();
        let mut calls = Vec::new();
        for cell in context.store.cells() {
            let found = context.store.scan_all(cell, Scan::index_key(Call::KIND, &key)).await?;
            calls.extend(found.into_iter().map(|call| (cell, call)));
        }
        Ok(calls)
    }
}

#[dyn_async::dyn_async]
impl PersonalData for CallRecords {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let calls = self.of_customer(&subject.identity).await?;
        Ok(calls.iter().map(|(_, call)| (Call::KIND, to_json(&call.value))).collect())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let calls = self.of_customer(&subject.identity).await?;
        for batch in calls.chunks(ERASED_AT_ONCE) {
            let mut commits = Vec::new();
            for (cell, call) in batch {
                let mut writes = Transaction::default();
                writes.require_unchanged(call).delete::<Call>(&call.value.id);
                // The controller hangs up a call that is gone, and then the timer deletes its files.
                let unfinished =
                    finished_recording(&call.value, &Call::default(), self.0.now_ms() + HANG_UP_MS);
                if let Some(recording) = unfinished {
                    writes.put(&recording);
                }
                commits.push(self.0.store.commit(*cell, writes));
            }
            if try_join_all(commits).await?.contains(&None) {
                return Err(contended());
            }
        }
        Ok(())
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        search.scan::<Call>(&self.0.store, |call| vec![call.identity()]).await
    }

    /// A call has no message text.
    async fn redact(&self, _: &DataSubject, _: &Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}
