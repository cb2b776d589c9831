//! Collects the customers that an incident affects, and posts its notice to those who wait on an
//! external channel.
//!
//! A sweep of the open conversations finds those that were there first. The cells' feeds report the
//! later ones. Events name no customer, so the worker leaves a [`Sighting`] for a timer to look up.
//!
//! Invariant: a sighting counts by the time and the queue of its event, however late it is handled.

use std::sync::Arc;

use futures::StreamExt as _;
use kit::wording::locales;
use kit::{
    Address, CELL_WAIT_MS, DAY_MS, DataClass, DataSubject, Entity as _, FeedEvent, HOUR_MS, Job,
    MINUTE_MS, Next, PersonalData, Redaction, Scan, SingleRequest, Snapshot, Stored, Transaction,
};
use ports::requests::errors::{is_transient, outcome_unknown};
use ports::requests::validate;
use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, ListConversationsRequest,
    PostNoticeRequest, Refusal,
};
use serde_json::{Value, json};

use crate::incidents::notices::{self, VisibleIncident};
use crate::incidents::stored::{Affected, IncidentRecord, Sighting, Sweep};
use crate::incidents::{Incidents, follow_up, model, texts, with_leader_timeout};

/// The days for which release 0.3.0 kept an affected customer.
pub(crate) const FORMER_DAYS: u32 = 90;
/// The number of conversations that one round of a sweep reads.
const SWEEP_PAGE_SIZE: u32 = 500;
const SWEEP_CONCURRENCY: usize = 16;
/// How long a move waits for its channel's incident to open, in milliseconds.
const MOVE_DELAY_MS: u64 = 3_000;
/// How long before an incident opens a move still counts for it, in milliseconds.
const MOVE_LEAD_MS: u64 = MINUTE_MS;
/// How long before an incident opens a waiting message on a messenger still counts for it, in
/// milliseconds.
const MESSENGER_LEAD_MS: u64 = HOUR_MS;

/// Returns the index key of an identity. The length keeps account and customer apart.
pub(crate) fn identity_key(account: &str, customer: &str) -> String {
    format!("{}:{account}/{customer}", account.len())
}

kit::entity!(|affected| Affected {
    kind: "affected_customer",
    id: {
        let identity = identity_key(&affected.account, &affected.customer);
        format!("{}/{identity}", model::record_id(affected.incident))
    },
    index_keys: vec![identity_key(&affected.account, &affected.customer)],
    unique_keys: {
        let key = || format!("person/{}/{}", affected.incident, affected.person);
        (!affected.person.is_empty()).then(key).into_iter().collect()
    },
    due_at_ms: affected.send_wall_ms,
    expires_at_ms: DataClass::Operations.expiry(affected.wall_ms),
});

kit::entity!(|sighting| Sighting {
    kind: "incident_sighting",
    // A full store must not block the worker's cursor.
    reserved: true,
    id: format!("{}/{}", sighting.conversation_id, sighting.wall_ms),
    due_at_ms: sighting.wall_ms + if sighting.moved { MOVE_DELAY_MS } else { 0 },
    // The time is that of the event, which a stalled worker can handle days later.
    expires_at_ms: sighting.wall_ms + 7 * DAY_MS,
});

impl Sighting {
    /// Returns true if the incident was open at the time of the event.
    fn is_during(&self, incident: &IncidentRecord) -> bool {
        let lead_ms = if self.moved { MOVE_LEAD_MS } else { 0 };
        incident.opened_wall_ms <= self.wall_ms + lead_ms
            && (incident.is_open() || self.wall_ms <= incident.resolved_wall_ms)
    }
}

/// Leaves a sighting for an event of a cell's feed that concerns an incident.
pub(crate) fn handle_event(
    service: &Incidents,
    records: &Snapshot,
    entry: &FeedEvent,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let event = &entry.event;
    let (abandoned, moved) = match event.kind.as_str() {
        "conversation.opened" | "conversation.transferred" => (false, false),
        "conversation.abandoned" => (true, false),
        "conversation.channel_changed" => (false, true),
        _ => return Ok(()),
    };
    let fact = |name: &str| event.data.iter().find(|field| field.0 == name).map(|field| &*field.1);
    let account = fact("account").unwrap_or_default();
    let queue = fact("toQueue").or(fact("queue")).unwrap_or_default();
    let view = service.board.view();
    let mut seen = Sighting {
        conversation_id: event.subject.clone(),
        wall_ms: entry.wall_ms,
        abandoned,
        moved,
        queue: queue.to_owned(),
    };
    let concerns = |shown: &VisibleIncident| {
        seen.is_during(&shown.record) && shown.record.covers(view.config.as_deref(), account, queue)
    };
    let is_relevant = moved || view.incidents.iter().any(concerns);
    if !is_relevant || fact("synthetic").is_some() {
        return Ok(());
    }
    if let Some(earlier) = writes.latest::<Sighting>(records, &seen.id())? {
        seen.abandoned |= earlier.abandoned;
        seen.moved |= earlier.moved;
    }
    writes.overwrite(&seen);
    Ok(())
}

pub(crate) struct SightingJob(pub(crate) Arc<Incidents>);

#[dyn_async::dyn_async]
impl Job for SightingJob {
    type Record = Sighting;

    const HORIZON_MS: Option<u64> = Some(MOVE_DELAY_MS);

    async fn run(
        &self,
        _group: u32,
        due: &Stored<Sighting>,
        _writes: &mut Transaction,
    ) -> Result<Next<Sighting>, Refusal> {
        let service = &*self.0;
        let view = service.board.view();
        let seen = &due.value;
        let was_open = |shown: &&VisibleIncident| seen.is_during(&shown.record);
        let incidents: Vec<_> = view.incidents.iter().filter(was_open).collect();
        if !incidents.is_empty()
            && let Some(found) = conversation(service, &seen.conversation_id).await?
        {
            for shown in incidents {
                record(service, shown, &found, seen).await?;
            }
        }
        Ok(Next::Done)
    }
}

/// Returns a conversation, or `None` if it does not exist.
pub(crate) async fn conversation(
    service: &Incidents,
    id: &str,
) -> Result<Option<ConversationSummary>, Refusal> {
    match service.context.api.conversation_as_system(id).await {
        Ok(found) => Ok(Some(found)),
        Err(refused) if is_transient(&refused) => Err(refused),
        Err(_) => Ok(None),
    }
}

/// Records the customers of the sweep's next page, and returns what remains of the sweep. The page
/// token is empty if the sweep has to start again.
pub(crate) async fn sweep(
    service: &Incidents,
    incident: &IncidentRecord,
) -> Result<Option<Sweep>, Refusal> {
    let Some(mut sweep) = incident.sweep.clone() else {
        return Ok(None);
    };
    let request = ListConversationsRequest {
        page_size: SWEEP_PAGE_SIZE,
        page_token: sweep.page_token.clone(),
        ..ListConversationsRequest::default()
    };
    let api = &service.context.api;
    let page = match api.call_as_system_with_deadline(&request, CELL_WAIT_MS).await {
        Ok(page) => page,
        Err(refused) if is_transient(&refused) => return Err(refused),
        // The token is no longer valid, for example because a cell was abandoned.
        Err(_) => proto_api::v1::ListConversationsResponse {
            missing_cells: vec![String::new()],
            ..Default::default()
        },
    };
    let shown = notices::show(service, incident.clone());
    let seen = Sighting::default();
    let calls = page.conversations.iter();
    let calls = calls.filter(|conversation| {
        incident.is_open() || conversation.opened_wall_ms <= incident.resolved_wall_ms
    });
    let calls: Vec<_> =
        calls.map(|conversation| record(service, &shown, conversation, &seen)).collect();
    let results = futures::stream::iter(calls).buffered(SWEEP_CONCURRENCY);
    let results: Vec<_> = results.collect().await;
    sweep.is_incomplete |= !page.missing_cells.is_empty()
        || results.iter().any(|result| result.as_ref().is_err_and(is_transient));
    sweep.page_token = page.next_page_token;
    if !sweep.page_token.is_empty() {
        return Ok(Some(sweep));
    }
    let must_repeat = std::mem::take(&mut sweep.is_incomplete) && incident.is_open();
    Ok(must_repeat.then_some(sweep))
}

/// Returns true for a mail or a message that was already waiting before the incident. Its customer is
/// not watching for an answer, and there can be 100,000 of them.
fn is_backlog(service: &Incidents, incident: &IncidentRecord, found: &ConversationSummary) -> bool {
    if !found.asynchronous || found.state() == ConversationState::Active {
        return false;
    }
    let is_mail = notices::channel_info(service, &found.account).is_some_and(|info| info.is_email);
    let lead_ms = if is_mail { 0 } else { MESSENGER_LEAD_MS };
    found.opened_wall_ms + lead_ms < incident.opened_wall_ms
}

/// Records a conversation's customer if it is in scope, and posts the notice once.
async fn record(
    service: &Incidents,
    shown: &VisibleIncident,
    found: &ConversationSummary,
    seen: &Sighting,
) -> Result<(), Refusal> {
    let config = service.context.cluster.routing_config();
    let covers = |queue: &str| shown.record.covers(config.as_deref(), &found.account, queue);
    let is_in_scope = covers(&found.queue);
    let was_in_scope = if seen.queue.is_empty() { is_in_scope } else { covers(&seen.queue) };
    let is_unaffected = !seen.moved && is_backlog(service, &shown.record, found);
    if found.synthetic || !was_in_scope || is_unaffected {
        return Ok(());
    }
    let store = &service.context.store;
    let cell = validate::conversation(&found.conversation_id)?.cell.0;
    let new = Affected {
        incident: shown.record.number,
        account: found.account.clone(),
        customer: found.customer.clone(),
        display_name: found.customer_display_name.clone(),
        language: found.language.clone(),
        conversation_id: found.conversation_id.clone(),
        queue: found.queue.clone(),
        site: found.site.clone(),
        wall_ms: service.context.now_ms(),
        ..Affected::default()
    };
    let before = with_leader_timeout(store.get::<Affected>(cell, &new.id())).await?;
    let mut after = before.as_ref().map_or(new, |stored| stored.value.clone());
    after.abandoned |= seen.abandoned;
    after.moved |= seen.moved;
    after.is_notified =
        after.is_notified || (is_in_scope && post_notice(service, shown, found).await?);
    if before.as_ref().is_some_and(|stored| stored.value == after) {
        return Ok(());
    }
    let mut writes = Transaction::default();
    writes.create_or_update(before.as_ref(), &after);
    if before.is_none() && !shown.record.is_open() {
        with_leader_timeout(follow_up::restart(service, cell, after.incident, &mut writes)).await?;
    }
    let committed = with_leader_timeout(store.commit(cell, writes)).await?;
    committed.map(drop).ok_or_else(outcome_unknown)
}

/// Posts the notice if the customer waits on an external channel that works. Returns true if so.
async fn post_notice(
    service: &Incidents,
    shown: &VisibleIncident,
    found: &ConversationSummary,
) -> Result<bool, Refusal> {
    let language = locales::closest(&found.language);
    let record = &shown.record;
    let state = found.state();
    let is_source = (record.source.as_ref()).is_some_and(|source| source.account == found.account);
    let is_due = record.is_open()
        && found.asynchronous
        && matches!(state, ConversationState::Queued | ConversationState::Offered)
        && !is_source
        && notices::channel_info(service, &found.account).is_some_and(|info| !info.is_down);
    let Some(notice) = shown.notices.get(language).filter(|_| is_due) else {
        return Ok(false);
    };
    let request = PostNoticeRequest {
        conversation_id: found.conversation_id.clone(),
        // A repeat after a failover has the same key.
        request_id: format!("notice-{}", notice.incident_id),
        text: texts::as_message(notice, language),
    };
    match service.context.api.call_as_system(&request).await {
        Ok(_) => Ok(true),
        Err(refused) if is_transient(&refused) => Err(refused),
        Err(refused) => Ok(refused.reason() == ErrorReason::RequestIdReused),
    }
}

impl Incidents {
    /// Returns an identity's records in every cell.
    pub(crate) async fn records_of(
        &self,
        identity: &Address,
    ) -> Result<Vec<(u32, Affected)>, Refusal> {
        let key = identity_key(&identity.account, &identity.customer);
        self.context.store.scan_cells(Scan::index_key(Affected::KIND, &key)).await
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Incidents {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let describe = |(_, found): (u32, Affected)| {
            let value = json!({
                "incidentId": model::public_id(found.incident),
                "account": found.account,
                "customer": found.customer,
                "displayName": found.display_name,
                "language": found.language,
                "conversationId": found.conversation_id,
                "followUp": found.follow_up().as_str_name(),
                "compensation": found.compensation,
            });
            (Affected::KIND, value)
        };
        let found = self.records_of(&subject.identity).await?;
        Ok(found.into_iter().map(describe).collect())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        self.context.store.delete_all(self.records_of(&subject.identity).await?).await
    }

    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let identity = request.customer.clone();
        let mut all = self.export(&DataSubject { identity, ..DataSubject::default() }).await?;
        all.retain(|(_, value)| request.is_named_in(value));
        Ok(all)
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        for (cell, found) in self.records_of(&request.customer).await? {
            if request.covers(&found.conversation_id) {
                let mut writes = Transaction::default();
                writes.delete::<Affected>(&found.id());
                self.context.store.commit(cell, writes).await?;
            }
        }
        Ok(())
    }

    /// An incident names conversations, and has none of their text.
    async fn redact(&self, _: &DataSubject, _: &Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}
