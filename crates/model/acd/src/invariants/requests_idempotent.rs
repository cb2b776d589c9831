//! Invariant: requests are idempotent. No message is stored twice, no result is recorded twice, and
//! idempotency tables are bounded.

use super::InvariantKind;
use super::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, ViolationSubject, violated,
};
use super::shadow::ShadowState;
use crate::command::idempotency::{
    FINAL_REQUESTS_MAX, IdempotencyRecord, REQUESTS_MAX, ROLE_REQUESTS_MAX,
};
use crate::conversation::Conversation;
use crate::conversation::transcript::{Author, Item};
use crate::event::{Event, IdempotencyScope};
use crate::state::{CustomerRecordKey, State};

#[derive(Default)]
pub(super) struct RequestsIdempotent;

impl Invariant for RequestsIdempotent {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        let state = whole.state;
        for found in state.conversations() {
            check_messages(found)?;
            check_table(&found.requests, || found.id.into())?;
        }
        for agent in state.agents.values() {
            check_table(&agent.requests, || (&agent.name).into())?;
        }
        for queue in state.queues.values() {
            check_table(&queue.requests, || (&queue.name).into())?;
        }
        Ok(())
    }

    fn on_event(&mut self, _: &ShadowState, at: &AppliedEntry<'_>, event: &Event) -> CheckResult {
        match event {
            Event::ReplyRecorded { object, row } => check_recorded_once(at.state, object, row),
            _ => Ok(()),
        }
    }
}

/// Checks that no two messages by the same author have the same ID.
fn check_messages(conversation: &Conversation) -> CheckResult {
    let mut tags: Vec<u32> = conversation.items.tags().to_vec();
    tags.retain(|tag| *tag != 0);
    tags.sort_unstable();
    // Equal IDs have equal tags, which `TranscriptsGapless` verifies. If all tags differ, the
    // transcript does not need to be unpacked.
    if tags.windows(2).all(|pair| pair[0] != pair[1]) {
        return Ok(());
    }
    let items: Vec<Item> = conversation.items.iter().collect();
    let messages = items.iter().filter_map(|item| item.message());
    let mut ids: Vec<_> =
        messages.map(|message| (&message.id, author_key(&message.author))).collect();
    ids.sort_unstable();
    if ids.windows(2).all(|pair| pair[0] != pair[1]) {
        return Ok(());
    }
    let what = format!("a message of {} is stored twice", conversation.id);
    violated(InvariantKind::RequestsIdempotent, conversation.id, what)
}

/// Returns a sortable key for a message's author. Message IDs are unique per author.
fn author_key(author: &Author) -> (u8, &str) {
    match author {
        Author::Customer => (0, ""),
        Author::Agent(agent) => (1, agent.as_str()),
        Author::Bot => (2, ""),
        Author::Supervisor(supervisor) => (3, supervisor.as_str()),
        Author::System => (4, ""),
    }
}

fn check_table(rows: &[IdempotencyRecord], subject: impl Fn() -> ViolationSubject) -> CheckResult {
    if rows.len() <= REQUESTS_MAX {
        return Ok(());
    }
    for IdempotencyRecord { principal, .. } in rows {
        let of_caller = rows.iter().filter(|row| row.principal == *principal);
        let role = principal.role();
        let of_role = rows.iter().filter(|row| row.principal.role() == role);
        if of_caller.count() > REQUESTS_MAX + FINAL_REQUESTS_MAX
            || of_role.count() > ROLE_REQUESTS_MAX + FINAL_REQUESTS_MAX
        {
            let what = format!("the idempotency table of {} exceeds its size limit", subject());
            return violated(InvariantKind::RequestsIdempotent, subject(), what);
        }
    }
    Ok(())
}

/// Checks that a recorded result appears only once in its idempotency table.
fn check_recorded_once(
    state: &State,
    object: &IdempotencyScope,
    row: &IdempotencyRecord,
) -> CheckResult {
    let (rows, about) = match object {
        IdempotencyScope::Conversation(id) => {
            let found = state.conversation(*id);
            (found.map(|found| &found.requests), (*id).into())
        }
        IdempotencyScope::Agent(name) => {
            let found = state.agents.get(name);
            (found.map(|found| &found.requests), name.into())
        }
        IdempotencyScope::Queue(name) => {
            let found = state.queues.get(name);
            (found.map(|found| &found.requests), name.into())
        }
        IdempotencyScope::Customer(thread) => {
            let found = state.customers.get(&CustomerRecordKey::named(thread));
            let last = found.and_then(|found| found.last);
            let about = last.map_or(ViolationSubject::Cell, ViolationSubject::from);
            (found.map(|found| &found.requests), about)
        }
    };
    let same = |other: &&IdempotencyRecord| other.principal == row.principal && other.id == row.id;
    let times = rows.map_or(1, |rows| rows.iter().filter(same).count());
    if times <= 1 {
        return Ok(());
    }
    let what = format!("request {} is recorded {times} times in its idempotency table", row.id);
    violated(InvariantKind::RequestsIdempotent, about, what)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use crate::testing::rid;
    use types::ids::ConversationId;

    fn record_accept_again(fixture: &mut EntryFixture, id: ConversationId) -> IdempotencyRecord {
        let row = fixture
            .after(id)
            .requests
            .first()
            .expect("the accept request should be recorded")
            .clone();
        fixture.events = vec![Event::ReplyRecorded {
            object: IdempotencyScope::Conversation(id),
            row: Box::new(row.clone()),
        }];
        row
    }

    #[test]
    fn detects_result_recorded_twice() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        let row = record_accept_again(&mut fixture, ann);
        assert_eq!(fixture.check_all(), Ok(()), "once");
        fixture.after(ann).requests.push(row);
        assert_eq!(fixture.violated_rule(), InvariantKind::RequestsIdempotent);
    }

    #[test]
    fn detects_message_stored_twice() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        assert_eq!(check_state(&RequestsIdempotent, &state), Ok(()));
        let found = conversation_mut(&mut state, ann);
        let stored = found.items.iter().find(|item| item.message().is_some());
        found.items.push(&stored.expect("hello"));
        let broken = check_state(&RequestsIdempotent, &state);
        assert_eq!(rule_of(broken), Some(InvariantKind::RequestsIdempotent));
    }

    #[test]
    fn detects_oversized_idempotency_table() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        let found = conversation_mut(&mut state, ann);
        let row = found.requests.first().expect("the accept request should be recorded").clone();
        let more = (0..REQUESTS_MAX + FINAL_REQUESTS_MAX)
            .map(|n| IdempotencyRecord { id: rid(&format!("more{n}")), ..row.clone() });
        found.requests.extend(more);
        assert_eq!(violated_rule(&state), InvariantKind::RequestsIdempotent);
    }
}
