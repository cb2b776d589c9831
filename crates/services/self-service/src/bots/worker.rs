//! The records of conversations, and the two things that wake a bot: events and a periodic sweep.
//!
//! Invariant: a session exists only together with its wakeup, whose timer deletes both when the bot
//! is done. They are separate records, so that a new message never conflicts with a turn.

use std::collections::{BTreeMap, BTreeSet};

use kit::{
    DAY_MS, DataSubject, Entity as _, FeedEvent, Job, Next, Order, PersonalData, Redaction, Scan,
    ServiceContext, SingleRequest, Snapshot, Stored, Transaction, Worker,
};
use ports::requests::shared_records::bot_records::BOT_ACCOUNT;
use ports::requests::validate;
use proto_api::v1::{ConversationState, ListConversationsRequest, Refusal};
use records::Key;
use serde_json::{Value, json};

use crate::bots::Service;
use crate::bots::stored::{Session, Sweep, Wakeup};

const SWEEP_INTERVAL_MS: u64 = 60_000;
/// The interval for one minute after a change, while replicas may disagree about it.
const EAGER_SWEEP_INTERVAL_MS: u64 = 3_000;
const SESSION_RETENTION_MS: u64 = 30 * DAY_MS;

kit::entity!(|session| Session {
    kind: "bot_session",
    id: session.conversation_id.clone(),
    expires_at_ms: session.turn_wall_ms + SESSION_RETENTION_MS,
});

kit::entity!(|wakeup| Wakeup {
    kind: "bot_wakeup",
    // In a full store, conversations must still reach their queues.
    reserved: true,
    id: wakeup.conversation_id.clone(),
    due_at_ms: wakeup.due_wall_ms,
});

kit::entity!(|sweep| Sweep {
    kind: "bot_sweep",
    reserved: true,
    id: "sweep".to_owned(),
    due_at_ms: sweep.due_wall_ms,
});

fn has_bot(context: &ServiceContext, account: &str) -> bool {
    let control = context.store.local_control().0;
    control.get(&Key::new(BOT_ACCOUNT, account)).is_some()
}

fn has_any_bot(context: &ServiceContext) -> bool {
    let control = context.store.local_control().0;
    control.of_kind(BOT_ACCOUNT).next().is_some()
}

/// Returns a wakeup that is due on any node's clock.
fn wakeup(conversation_id: &str) -> Wakeup {
    Wakeup { conversation_id: conversation_id.to_owned(), due_wall_ms: 1 }
}

impl Worker for Service {
    fn name(&self) -> &'static str {
        "bots"
    }

    fn wants_message_events(&self) -> bool {
        has_any_bot(&self.context)
    }

    fn handle(
        &self,
        _group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        let fact = |name: &str| kit::event_fact(event, name);
        // A wakeup that is only in `writes` is already due.
        let is_served = || (records.0.get(&Key::new(Wakeup::KIND, &event.subject))).is_some();
        let wakes = match event.kind.as_str() {
            "conversation.opened" => has_bot(&self.context, fact("account")),
            "message.created" => fact("author") == "customer" && is_served(),
            "conversation.assigned" | "conversation.closed" | "conversation.abandoned" => {
                is_served()
            }
            _ => false,
        };
        if wakes {
            writes.overwrite(&Wakeup {
                due_wall_ms: entry.wall_ms.min(self.context.now_ms()).max(1),
                ..wakeup(&event.subject)
            });
        }
        Ok(())
    }
}

/// Wakes the conversations whose bot is disabled, and those that the worker has missed. It runs
/// while there is a bot or a conversation with one.
pub(crate) struct Sweeper(pub(crate) ServiceContext);

impl Sweeper {
    /// Returns the IDs of a cell's conversations that have a wakeup.
    async fn served(&self, cell: u32) -> Result<BTreeSet<String>, Refusal> {
        let scan = Scan::prefix(Wakeup::KIND, Order::Id, "");
        let wakeups = self.0.store.scan_values::<Wakeup>(cell, scan).await?;
        Ok(wakeups.into_iter().map(|wakeup| wakeup.conversation_id).collect())
    }

    /// Returns true if some conversation may still be with a bot.
    async fn sweep(&self) -> Result<bool, Refusal> {
        let mut request = ListConversationsRequest {
            state: ConversationState::Bot.into(),
            page_size: 1_000,
            ..ListConversationsRequest::default()
        };
        let mut served = BTreeMap::new();
        let mut has_any = false;
        loop {
            let page = self.0.api.call_as_system(&request).await?;
            has_any |= !page.conversations.is_empty() || !page.missing_cells.is_empty();
            let mut by_cell: BTreeMap<u32, Transaction> = BTreeMap::new();
            for found in &page.conversations {
                let cell = validate::conversation(&found.conversation_id)?.cell.0;
                let ids: &BTreeSet<String> = match served.get(&cell) {
                    Some(ids) => ids,
                    None => served.entry(cell).or_insert(self.served(cell).await?),
                };
                if !ids.contains(&found.conversation_id) || !has_bot(&self.0, &found.account) {
                    (by_cell.entry(cell).or_default()).put(&wakeup(&found.conversation_id));
                }
            }
            for (cell, writes) in by_cell {
                self.0.store.commit(cell, writes).await?;
            }
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                return Ok(has_any);
            }
        }
    }
}

#[dyn_async::dyn_async]
impl Job for Sweeper {
    type Record = Sweep;

    const HORIZON_MS: Option<u64> = Some(SWEEP_INTERVAL_MS);

    async fn run(
        &self,
        _group: u32,
        due: &Stored<Sweep>,
        _writes: &mut Transaction,
    ) -> Result<Next<Sweep>, Refusal> {
        let is_needed = self.sweep().await? || has_any_bot(&self.0);
        let now_ms = self.0.env.clock.now_ms();
        let is_recent = now_ms < due.value.changed_wall_ms + SWEEP_INTERVAL_MS;
        if !is_needed && !is_recent {
            return Ok(Next::Done);
        }

        let interval_ms = if is_recent { EAGER_SWEEP_INTERVAL_MS } else { SWEEP_INTERVAL_MS };
        Ok(Next::Again(Sweep { due_wall_ms: now_ms + interval_ms, ..due.value }))
    }
}

fn redact_session(session: &mut Session, redaction: &Redaction) {
    let labels = session.choices.iter_mut().map(|choice| &mut choice.label);
    let values = session.fields.iter_mut().map(|field| &mut field.value);
    let call = session.request.as_mut().and_then(|request| request.call.as_mut());
    let arguments = call.into_iter().flat_map(|call| call.values.values_mut());
    let lines = session.questions.iter_mut().chain(&mut session.actions);
    let answers = [&mut session.last_answer, &mut session.farewell];
    for text in labels.chain(values).chain(arguments).chain(lines).chain(answers) {
        redaction.mask_excerpt(text);
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Service {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let export = |(_, session): (u32, Session)| {
            let summary = session.summary();
            let value = json!({"conversationId": session.conversation_id, "summary": summary});
            (Session::KIND, value)
        };
        let sessions = self.context.store.get_by_conversation(&subject.conversation_ids).await?;
        let runs = self.export_runs(&subject.identity).await?;
        Ok(sessions.into_iter().map(export).chain(runs).collect())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let sessions = store.get_by_conversation::<Session>(&subject.conversation_ids).await?;
        futures::try_join!(store.delete_all(sessions), self.erase_runs(&subject.identity, None))?;
        Ok(())
    }

    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let mut runs = self.export_runs(&request.customer).await?;
        runs.retain(|(_, run)| request.is_named_in(run));
        Ok([self.export(&request.conversations_only()).await?, runs].concat())
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        self.erase(&request.conversations_only()).await?;
        self.erase_runs(&request.customer, Some(request)).await
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let store = &self.context.store;
        let sessions = store.get_by_conversation::<Session>(&subject.conversation_ids).await?;
        for (cell, session) in sessions {
            let redact = |session: &mut Session| redact_session(session, redaction);
            store.amend(cell, &session.conversation_id, redact).await?;
        }
        self.redact_runs(subject, redaction).await
    }
}
