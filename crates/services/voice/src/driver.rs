//! Drives one call: it gathers the facts, runs the rules, stores the result, and then makes Asterisk
//! and the conversation follow.
//!
//! Invariant: a decision is committed before it is carried out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::{Entity as _, Order, Scan, ServiceContext, Stored, Transaction, has_ended};
use parking_lot::Mutex;
use ports::requests::errors::is_conversation_gone;
use proto_api::v1::{ConversationState, ConversationSummary, Refusal};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::asterisk::media::Media;
use crate::asterisk::site::{Connection, Link, Site};
use crate::audio::prompts;
use crate::call::{conversation_key, current_key, owed_prefix};
use crate::controller::Cell;
use crate::flow::{self, Facts, requests};
use crate::stored::leg::Role;
use crate::stored::{Call, Stage};
use crate::v1::{CallDirection, CallOutcome};
use crate::{engine, lines, notes, softphone};

/// How often a call is checked without a reason, which covers lost events.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a browser that has joined is checked for its first audio, which causes no event.
const AUDIO_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a pass that has failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long an Asterisk may be silent before its calls count as cut off.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);
/// How long the controls of a call wait for its tickets.
const TICKET_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of keys that wait for a pass.
const KEYS_MAX: usize = 64;
/// The number of a caller's latest promised callbacks that are checked when they call again.
const EARLIER_CALLS_MAX: u32 = 3;

/// How a channel has ended, according to the first event that said so.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HangUp {
    /// The cause by ITU-T Q.850.
    pub(crate) cause: u32,
    /// True if Asterisk ended the channel, and not its party.
    pub(crate) is_soft: bool,
}

/// The keys and channel events that wait for a driver's next pass.
#[derive(Default)]
pub(crate) struct Mailbox {
    notify: Notify,
    state: Mutex<MailboxState>,
}

#[derive(Default)]
struct MailboxState {
    /// The keys, with the ID of their channel.
    keys: Vec<(String, char)>,
    hang_ups: BTreeMap<String, HangUp>,
    /// The ID of the latest playback that has failed.
    failed_playback: String,
    /// The latest revision of the call that the driver knows.
    revision: u64,
    is_done: bool,
}

impl Mailbox {
    pub(crate) fn wake(&self) {
        self.notify.notify_one();
    }

    /// Wakes the driver, unless it has made this revision of the call itself.
    pub(crate) fn wake_for(&self, revision: u64) {
        if self.state.lock().revision < revision {
            self.wake();
        }
    }

    pub(crate) fn press(&self, channel_id: &str, key: char) {
        let mut state = self.state.lock();
        if state.keys.len() < KEYS_MAX {
            state.keys.push((channel_id.to_owned(), key));
        }
        self.wake();
    }

    pub(crate) fn hung_up(&self, channel_id: &str, cause: u32, is_soft: bool) {
        let mut state = self.state.lock();
        let known =
            state.hang_ups.entry(channel_id.to_owned()).or_insert(HangUp { cause, is_soft });
        if known.cause == 0 {
            known.cause = cause;
        }
        self.wake();
    }

    pub(crate) fn playback_failed(&self, playback_id: String) {
        self.state.lock().failed_playback = playback_id;
        self.wake();
    }

    pub(crate) fn has_failed(&self, playback_id: &str) -> bool {
        self.state.lock().failed_playback == playback_id
    }

    pub(crate) fn hang_up_of(&self, channel_id: &str) -> Option<HangUp> {
        self.state.lock().hang_ups.get(channel_id).copied()
    }

    /// Returns true if the call has ended or was deleted.
    pub(crate) fn is_done(&self) -> bool {
        self.state.lock().is_done
    }
}

/// When the driver makes its next pass.
enum Next {
    /// Another pass at once, because this one has changed something.
    Again,
    Wait(Duration),
    Done,
}

/// The task of one call.
pub(crate) struct Driver {
    cell: Arc<Cell>,
    site: Arc<Site>,
    call_id: String,
    mailbox: Arc<Mailbox>,
    media: Media,
    /// What the driver follows.
    subjects: BTreeSet<String>,
    /// Whether the ticket that the call was started from names it.
    has_noted_source: bool,
    /// Whether the call's own ticket knows that it was answered.
    has_noted_answer: bool,
}

impl Driver {
    pub(crate) fn new(cell: Arc<Cell>, call: &Call, mailbox: Arc<Mailbox>) -> Self {
        let site = cell.site(&call.site);
        Self {
            media: Media::new(cell.clone(), site.clone(), mailbox.clone()),
            cell,
            site,
            call_id: call.id.clone(),
            mailbox,
            subjects: BTreeSet::new(),
            has_noted_source: call.source_conversation_id.is_empty()
                && call.source_ticket_id.is_empty(),
            has_noted_answer: call.answered_wall_ms != 0,
        }
    }

    fn context(&self) -> &ServiceContext {
        &self.cell.service.context
    }

    pub(crate) async fn run(mut self) {
        let mut link = self.site.link.subscribe();
        let mut is_failing = false;
        loop {
            let current = link.borrow_and_update().clone();
            let next = Box::pin(self.pass(current)).await;
            let was_failing = std::mem::replace(&mut is_failing, next.is_err());
            match next {
                Ok(Next::Again) => {}
                Ok(Next::Wait(duration)) => tokio::select! {
                    biased;
                    () = self.mailbox.notify.notified() => {}
                    _ = timeout(duration, link.changed()) => {}
                },
                Ok(Next::Done) => break,
                Err(refused) => {
                    if !was_failing {
                        let (call, reason) = (&self.call_id, refused.reason());
                        tracing::info!(call, ?reason, "a call cannot advance, and tries again");
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
        self.mailbox.state.lock().is_done = true;
    }

    async fn pass(&mut self, link: Link) -> Result<Next, Refusal> {
        let read = self.context().store.get::<Call>(self.cell.number, &self.call_id).await?;
        // The sweep removes the channels of an erased customer.
        let Some(mut read) = read.filter(|read| read.value.stage() != Stage::Ended) else {
            return Ok(Next::Done);
        };
        self.mailbox.state.lock().revision = read.revision;
        let mut call = read.value.clone();
        self.follow(&call);
        let mut facts = self.facts(&call).await?;
        let connection = self.decide(&mut call, &mut facts, link).await?;
        if !self.commit(&mut read, &call).await? {
            return Ok(Next::Again);
        }
        self.follow(&call);
        // Neither side's failure may hold up the other.
        let applied = match &connection {
            Some(connection) => self.media.apply(connection, &call, &facts.line).await,
            None => Ok(()),
        };
        let request = requests::next(&call, &facts);
        if let Some(request) = &request {
            self.cell.confirm_leadership().await?;
            engine::send(self.context(), &mut call, request, &facts).await?;
        } else if call.stage() == Stage::Settling {
            self.end(&mut call, &facts).await;
        }
        let is_stored = self.commit(&mut read, &call).await?;
        if is_stored && call.stage() == Stage::Ended {
            self.cell.service.health.count_end(call.outcome());
            return Ok(Next::Done);
        }
        applied?;
        self.inform_tickets(&call).await;
        if request.is_some()
            || !is_stored
            || facts.conversation.conversation_id != call.conversation_id
        {
            return Ok(Next::Again);
        }
        if connection.is_some() && call.legs.iter().any(|leg| leg.is_browser() && !leg.is_up) {
            return Ok(Next::Wait(AUDIO_POLL_INTERVAL));
        }
        let due_ms = flow::next_due_ms(&call, facts.now_ms);
        let wait = due_ms.map(|due_ms| due_ms.saturating_sub(self.context().now_ms()));
        Ok(Next::Wait(wait.map_or(POLL_INTERVAL, Duration::from_millis).min(POLL_INTERVAL)))
    }

    /// Runs the rules that fit the state of Asterisk. Returns the connection if it has the call.
    async fn decide(
        &mut self,
        call: &mut Call,
        facts: &mut Facts,
        link: Link,
    ) -> Result<Option<Arc<Connection>>, Refusal> {
        match link {
            Link::Up(connection) if connection.started == call.server_started => {
                self.media.observe(&connection, call, facts).await?;
                let customer = call.leg(Role::Customer).and_then(|leg| self.media.channel_id(leg));
                let keys = std::mem::take(&mut self.mailbox.state.lock().keys);
                let keys = keys.into_iter().filter(|(id, _)| Some(id.as_str()) == customer);
                facts.keys = keys.map(|(_, key)| key).collect();
                flow::advance(call, facts);
                return Ok(Some(connection));
            }
            Link::Up(_) => flow::finish(call, CallOutcome::Lost, facts.now_ms),
            Link::Down { since } if since.elapsed() >= CUT_OFF_AFTER => flow::cut_off(call, facts),
            Link::Down { .. } => {}
        }
        Ok(None)
    }

    /// Stores a changed call, with the recording that the change has ended. Returns false if
    /// another writer was first.
    async fn commit(&self, read: &mut Stored<Call>, call: &Call) -> Result<bool, Refusal> {
        if read.value == *call {
            return Ok(true);
        }
        let context = self.context();
        let mut writes = Transaction::default();
        writes.update(read, call).use_reserve();
        if let Some(recording) = flow::finished_recording(&read.value, call, context.now_ms()) {
            writes.put(&recording);
        }
        self.cell.confirm_leadership().await?;
        let Some(revision) = context.store.commit(self.cell.number, writes).await? else {
            return Ok(false);
        };
        *read = Stored { value: call.clone(), revision };
        self.mailbox.state.lock().revision = revision;
        Ok(true)
    }

    /// Updates the call's ticket and the one that it was started from. A later pass tries again.
    async fn inform_tickets(&mut self, call: &Call) {
        let service = &self.cell.service;
        if !self.has_noted_source && !call.agent.is_empty() {
            let noted = timeout(TICKET_WAIT, notes::note_source(service, call)).await;
            self.has_noted_source = matches!(noted, Ok(Ok(())));
        }
        if !self.has_noted_answer && call.answered_wall_ms != 0 {
            let noted = timeout(TICKET_WAIT, notes::note_answer(service, call)).await;
            self.has_noted_answer = matches!(noted, Ok(Ok(())));
        }
    }

    async fn end(&self, call: &mut Call, facts: &Facts) {
        engine::resume_source(self.context(), call).await;
        call.set_stage(Stage::Ended);
        call.expires_wall_ms = self.context().expiry_after_archive_ms(facts.now_ms);
    }

    /// Follows the call's record, its conversations and its channels.
    fn follow(&mut self, call: &Call) {
        let channels = Vec::from_iter(self.media.locate(call).cloned());
        self.mailbox.state.lock().hang_ups.retain(|id, _| channels.contains(id));
        let mut subjects = BTreeSet::from_iter(channels.iter().map(|id| self.site.subject(id)));
        subjects.insert(call.id.clone());
        subjects.insert(call.conversation_id.clone());
        subjects.extend(call.consultation.iter().map(|party| party.conversation_id.clone()));
        subjects.remove("");
        self.cell.follow(&self.mailbox, &self.subjects, &subjects);
        self.subjects = subjects;
    }

    /// Gathers what the cluster knows about a call. The conversation is read after the call, so it
    /// is at least as new as the legs that agents have added.
    async fn facts(&self, call: &Call) -> Result<Facts, Refusal> {
        let context = self.context();
        let line = lines::get(context, &call.account)?;
        let conversation = self.conversation(&call.conversation_id).await?;
        let mut facts = Facts {
            is_open: lines::is_open(context, &line),
            is_recorded: lines::is_recorded(context, &conversation.queue),
            agent_phone: softphone::phone_of(context, call.agent_in(&conversation))?,
            ..Facts::default()
        };
        if let Some(consultation) = &call.consultation {
            facts.consultation = self.conversation(&consultation.conversation_id).await?;
            facts.colleague_phone = softphone::phone_of(context, &consultation.agent)?;
        }
        if call.stage() == Stage::Unspecified {
            facts.incident_audio =
                prompts::incident_audio(&self.cell.service, &call.account, &line);
        }
        if matches!(call.stage(), Stage::Unspecified | Stage::Entering) && call.waiting_wall_ms == 0
        {
            facts.earlier_conversation_id = self.earlier_conversation(call).await?;
        }
        if call.is_cut_off && !call.conversation_id.is_empty() {
            let scan = Scan::index_key(Call::KIND, &conversation_key(&call.conversation_id));
            let calls = context.store.scan_all::<Call>(self.cell.number, scan).await?;
            facts.is_superseded =
                calls.iter().any(|other| other.value.started_wall_ms > call.started_wall_ms);
        }
        Ok(Facts { now_ms: context.now_ms(), line, conversation, ..facts })
    }

    /// Reads a conversation. One that no longer exists counts as closed.
    async fn conversation(&self, id: &str) -> Result<ConversationSummary, Refusal> {
        if id.is_empty() {
            return Ok(ConversationSummary::default());
        }
        match self.context().api.conversation_as_system(id).await {
            Err(refused) if is_conversation_gone(&refused) => Ok(ConversationSummary {
                conversation_id: id.to_owned(),
                state: ConversationState::Closed.into(),
                ..ConversationSummary::default()
            }),
            read => read,
        }
    }

    /// Returns the conversation that waits to call this caller back, if its queue is open.
    async fn earlier_conversation(&self, call: &Call) -> Result<Option<String>, Refusal> {
        if call.direction() != CallDirection::Inbound || call.number.is_empty() {
            return Ok(None);
        }
        let (context, cell) = (self.context(), self.cell.number);
        let scan = Scan::prefix(Call::KIND, Order::IndexKey, &owed_prefix(&call.identity()));
        let scan = Scan { reverse: true, limit: EARLIER_CALLS_MAX, ..scan };
        let config = context.routing_config()?;
        for earlier in context.store.scan::<Call>(cell, scan).await?.items {
            let id = earlier.value.conversation_id;
            let conversation = self.conversation(&id).await?;
            let hours = kit::queue_hours(&config, &conversation.queue);
            if !id.is_empty()
                && !has_ended(conversation.state())
                && hours.is_none_or(|hours| hours.at(context.now_ms()).is_open())
                && context.store.find::<Call>(cell, &current_key(&id)).await?.is_none()
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.cell.follow(&self.mailbox, &self.subjects, &BTreeSet::new());
    }
}
