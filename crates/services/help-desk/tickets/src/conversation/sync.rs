//! Sync: copies what conversations gain into their tickets. The rules are in [`crate::conversation::copy`].
//!
//! 1. A conversation's event puts a [`SyncTask`] into its cell. A reader that cannot wait for the task
//!    asks through [`crate::conversation::current`].
//! 2. `position` finds the conversation's [`CopyCursor`], and reads the next batch of its transcript.
//! 3. `copy_batch` finds the ticket: the cursor's, the one that the conversation joins, or a new one.
//! 4. `commit_batch` replaces each mail's plain text with its envelope, and runs [`copy`].
//! 5. The entries commit together with the cursor, in the ticket's cell. That differs from the
//!    conversation's cell after a region has moved.
//! 6. The edit adds a job by which [`crate::conversation::follow`] routes the conversation. Only then is it offered.
//!
//! Invariant: every item is copied exactly once, however often and wherever Sync runs. A message
//! that is in two of a ticket's transcripts, or twice in one, becomes one entry.

use channels::ChannelInfo;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use kit::recovery::erasures::Tombstone;
use kit::{
    Address, CELL_WAIT, Entity as _, FeedEvent, Headroom, Job, Next, Order, Scan, Stored,
    Transaction, event_fact, has_ended, locate_conversation, retry_on_conflict,
};
use ports::requests::errors::is_conversation_gone;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::{
    ConversationSummary, ErrorReason, Refusal, SupervisorServiceGetTranscriptRequest,
};

use crate::conversation::copy::{Batch, Piece, copy, is_proven_request, is_started_by_staff};
use crate::conversation::jobs::RETRY;
use crate::conversation::threads::{JOIN_WINDOW_MS, Located};
use crate::edit::bulk::CONCURRENT_UPDATES;
use crate::edit::create::{ProfileRead, from_conversation};
use crate::edit::{Actor, Edit};
use crate::model::entities::{cause_key, customer_key, envelope_id, tickets_of};
use crate::model::policy::TICKET_THREAD;
use crate::model::start::DEFAULT_SUBJECT;
use crate::model::state::TicketState;
use crate::stored::{CopyCursor, EnvelopeRecord, LatestTicket, SyncTask, TicketRecord};
use crate::v1::{ActorKind, Ticket, TicketChanges, TicketChannel, TicketSource};
use crate::{Shared, Tickets};

/// The number of envelopes that one batch reads.
const ENVELOPES_MAX: usize = 32;
/// The number of a customer's tickets that are examined for a repeated message. Open ones come first.
const DESTINATIONS_MAX: u32 = 50;

/// Returns the task that an event calls for, if any. Messages between two connected people call for
/// none.
pub(crate) fn sync_task_for(entry: &FeedEvent) -> Option<SyncTask> {
    let has = |name: &str| !event_fact(&entry.event, name).is_empty();
    let is_asynchronous = has("asynchronous");
    let is_arrival = match entry.event.kind.as_str() {
        "conversation.opened" => true,
        "notice.created" if is_asynchronous => true,
        "message.created" if is_asynchronous || has("first") || has("missed") => {
            event_fact(&entry.event, "author") == "customer"
        }
        // An agent can add notes during the wrap-up.
        "segment.wrapped_up" => false,
        "conversation.abandoned"
        | "conversation.assigned"
        | "conversation.closed"
        | "conversation.made_asynchronous"
        | "conversation.queued"
        | "conversation.transferred"
        | "message.unread"
        | "note.created" => false,
        _ => return None,
    };
    Some(SyncTask {
        conversation_id: entry.event.subject.clone(),
        // Live chats and replies do not wait behind a burst of mail.
        due_wall_ms: if is_asynchronous && is_arrival { entry.wall_ms.max(1) } else { 1 },
        requested_wall_ms: entry.wall_ms,
    })
}

/// The job of [`SyncTask`].
pub(crate) struct SyncJob(pub(crate) Shared);

#[dyn_async::dyn_async]
impl Job for SyncJob {
    type Record = SyncTask;

    const READS_AS_LEADER: bool = true;
    const HORIZON_MS: Option<u64> = Some(RETRY.delay_ms_max);

    fn postpone(failed: &SyncTask, now_ms: u64) -> Option<SyncTask> {
        let due_wall_ms = RETRY.due_by_age_ms(failed.requested_wall_ms, now_ms);
        Some(SyncTask { due_wall_ms, ..failed.clone() })
    }

    async fn run(
        &self,
        _group: u32,
        due: &Stored<SyncTask>,
        writes: &mut Transaction,
    ) -> Result<Next<SyncTask>, Refusal> {
        let options = Options { sync_task: Some(due), ..Options::default() };
        let result = match self.0.run_sync(&due.value.conversation_id, options).await {
            Ok(synced) if synced.has_deleted_task => return Ok(Next::Written),
            Ok(Synced { conversation, ticket_id, .. }) if conversation.unrouted => {
                Box::pin(self.0.route_uncopied(&conversation, ticket_id.as_deref())).await
            }
            synced => synced.map(drop),
        };

        writes.use_reserve().may_wait();
        match result {
            Err(refused) if !is_conversation_gone(&refused) => Err(refused),
            _ => Ok(Next::Done),
        }
    }
}

/// A conversation after everything in it was copied.
pub(crate) struct Synced {
    pub(crate) conversation: ConversationSummary,
    /// `None` if it has no ticket.
    pub(crate) ticket_id: Option<String>,
    has_deleted_task: bool,
}

#[derive(Clone, Copy, Default)]
struct Options<'a> {
    /// True to create the ticket even if the conversation is still empty.
    is_forced: bool,
    /// A task to delete with the last batch, which saves a commit.
    sync_task: Option<&'a Stored<SyncTask>>,
    /// True to leave the customer's previous conversation alone, which bounds the recursion.
    skips_previous: bool,
}

/// What became of one batch.
enum Step {
    Done { ticket_id: Option<String>, has_deleted_task: bool },
    More,
    Conflict,
}

impl Step {
    fn unchanged(ticket_id: Option<String>) -> Self {
        Self::Done { ticket_id, has_deleted_task: false }
    }
}

/// The next batch of a conversation, and where it goes.
struct Position {
    /// The conversation's cell.
    home: u32,
    /// The cell of the cursor and the ticket.
    cell: u32,
    cursor: Option<Stored<CopyCursor>>,
    batch: Batch,
}

impl Tickets {
    /// Brings a conversation's ticket up to date.
    ///
    /// # Errors
    /// Returns a refusal for which [`is_conversation_gone`] holds, or a failure to reach a cell.
    pub(crate) async fn sync(&self, conversation_id: &str) -> Result<Synced, Refusal> {
        self.run_sync(conversation_id, Options::default()).await
    }

    /// Copies a conversation into its ticket, for a program that runs no jobs.
    ///
    /// # Errors
    /// Fails if the conversation or the ticket cannot be read.
    pub async fn copy_conversation(&self, conversation_id: &str) -> Result<(), Refusal> {
        self.sync(conversation_id).await.map(drop)
    }

    /// Like [`Self::sync`], but also creates a ticket for an empty conversation. Returns the ticket's
    /// ID, or `None` for test traffic and for a conversation that is gone.
    pub(crate) async fn ticket_of(&self, conversation_id: &str) -> Result<Option<String>, Refusal> {
        let options = Options { is_forced: true, ..Options::default() };
        match self.run_sync(conversation_id, options).await {
            Ok(synced) => Ok(synced.ticket_id),
            Err(refused) if is_conversation_gone(&refused) => Ok(None),
            Err(refused) => Err(refused),
        }
    }

    /// Returns the ID of the ticket into which a conversation has been copied. This writes nothing.
    pub(crate) async fn known_ticket_of(
        &self,
        conversation_id: &str,
    ) -> Result<Option<String>, Refusal> {
        let (home, id) = locate_conversation(conversation_id)?;
        let cursor = match self.context.store.get::<CopyCursor>(home, &id).await? {
            None => Box::pin(self.position(&id)).await?.cursor,
            found => found,
        };
        Ok(cursor.map(|cursor| cursor.value.ticket_id))
    }

    /// Syncs a conversation that a ticket lists as open, and returns it if it still is. This is for
    /// code that has just written into that conversation. Readers call [`Self::up_to_date`].
    pub(crate) async fn sync_open(
        &self,
        ticket_id: &str,
        conversation_id: &str,
    ) -> Result<Option<ConversationSummary>, Refusal> {
        match self.sync(conversation_id).await {
            Ok(synced) if has_ended(synced.conversation.state()) => Ok(None),
            Ok(synced) => Ok(Some(synced.conversation)),
            Err(refused) if is_conversation_gone(&refused) => {
                let forget = |edit: &mut Edit| Ok(edit.forget(conversation_id));
                self.change_as(Actor::system(), ticket_id, forget).await.map(|()| None)
            }
            Err(refused) => Err(refused),
        }
    }

    /// Copies batches until none is left.
    fn run_sync<'a>(
        &'a self,
        id: &'a str,
        mut options: Options<'a>,
    ) -> BoxFuture<'a, Result<Synced, Refusal>> {
        Box::pin(async move {
            retry_on_conflict!({
                loop {
                    let position = self.position(id).await?;
                    let conversation = position.batch.conversation.clone();
                    match self.copy_batch(position, options).await? {
                        Step::Done { ticket_id, has_deleted_task } => {
                            return Ok(Synced { conversation, ticket_id, has_deleted_task });
                        }
                        Step::More => {}
                        Step::Conflict => break,
                    }
                }

                // The conflict may mean that the task was renewed, and then it must run again.
                options.sync_task = None;
            })
        })
    }

    /// Finds a conversation's cursor, and reads what follows it.
    async fn position(&self, id: &str) -> Result<Position, Refusal> {
        let store = &self.context.store;
        let (home, id) = locate_conversation(id)?;
        let cursor = store.get::<CopyCursor>(home, &id).await?;
        let batch = self.read_batch(&id, cursor.as_ref()).await?;

        // The cursor is with the ticket, which may be in another of the customer's cells.
        if cursor.is_none() && !batch.conversation.synthetic {
            let mut cells = self.cells_of(&Address::of(&batch.conversation))?;
            cells.extend(self.named_ticket(&batch.conversation).map(|(cell, _)| cell));
            for cell in cells.into_iter().filter(|cell| *cell != home) {
                if let Some(cursor) = store.get::<CopyCursor>(cell, &id).await? {
                    let batch = self.read_batch(&id, Some(&cursor)).await?;
                    return Ok(Position { home, cell, cursor: Some(cursor), batch });
                }
            }
        }

        Ok(Position { home, cell: home, cursor, batch })
    }

    async fn read_batch(
        &self,
        id: &str,
        cursor: Option<&Stored<CopyCursor>>,
    ) -> Result<Batch, Refusal> {
        let api = &self.context.api;
        let mut request = SupervisorServiceGetTranscriptRequest {
            conversation_id: id.to_owned(),
            after_sequence: cursor.map_or(0, |cursor| cursor.value.sequence),
            after_note: cursor.map_or(0, |cursor| cursor.value.note),
            page_size: 0,
            ..Default::default()
        };

        let page = match api.call_as_system(&request).await {
            // A restore has taken the conversation further back than the ticket.
            Err(refused) if refused.reason() == ErrorReason::CursorOutOfRange => {
                let last_sequence = api.conversation_as_system(id).await?.last_sequence;
                request.after_sequence = request.after_sequence.min(last_sequence);
                api.call_as_system(&request).await?
            }
            page => page?,
        };

        let mut batch = Batch::new(page);
        batch.call = self.call_in(&Address::of(&batch.conversation), id).await?;
        Ok(batch)
    }

    /// Returns the cell and the ID of the ticket that a conversation's thread names.
    fn named_ticket(&self, conversation: &ConversationSummary) -> Option<(u32, String)> {
        self.locate(conversation.thread.strip_prefix(TICKET_THREAD)?).ok()
    }

    /// Returns the existing ticket that a new conversation joins, with its cell.
    pub(crate) async fn joined_ticket(
        &self,
        conversation: &ConversationSummary,
        home: u32,
        channel: Option<&ChannelInfo>,
    ) -> Result<Option<Located>, Refusal> {
        let store = &self.context.store;
        let customer = Address::of(conversation);

        // A messenger has no threads, so its message continues the customer's latest ticket.
        if conversation.thread.is_empty() {
            return if joins_latest(conversation, channel) {
                self.latest_ticket(&customer, conversation.opened_wall_ms).await
            } else {
                Ok(None)
            };
        }

        // A thread can name a ticket, but only one that its own customer may see.
        if let Some((cell, id)) = self.named_ticket(conversation)
            && let Some(found) = store.get::<TicketRecord>(cell, &id).await?
            && found.value.ticket().identity() == customer
            && !found.value.ticket().internal
        {
            return Ok(Some((cell, found)));
        }

        // Any other thread, such as that of a mail, leads to the ticket that it has started.
        let key = cause_key(&customer, &thread_cause(conversation));
        let mut cells = self.cells_of(&customer)?;
        cells.insert(home);
        for cell in cells {
            if let Some(found) = store.find::<TicketRecord>(cell, &key).await? {
                return Ok(Some((cell, found)));
            }
        }
        Ok(None)
    }

    /// Keeps two conversations of a messenger's customer from starting a ticket each. The previous
    /// one is copied first, so that the timeline is in order. Returns the precondition that no
    /// ticket has started since.
    async fn guard_latest(
        &self,
        position: &Position,
        options: Options<'_>,
    ) -> Result<Transaction, Refusal> {
        let conversation = &position.batch.conversation;
        let previous = &conversation.previous_conversation_id;
        if !previous.is_empty() && !options.skips_previous {
            let options = Options { skips_previous: true, ..Options::default() };
            // A message out of order is better than a delayed one.
            if let Ok(result) =
                tokio::time::timeout(CELL_WAIT, self.run_sync(previous, options)).await
            {
                self.context.tolerate("sync the previous conversation", result);
            }
        }

        let key = customer_key(&Address::of(conversation));
        let latest = self.context.store.get::<LatestTicket>(position.home, &key).await?;
        let mut guard = Transaction::default();
        match &latest {
            Some(latest) => guard.require_unchanged(latest),
            None => guard.require_absent::<LatestTicket>(&key),
        };
        Ok(guard)
    }

    /// Finds a batch's ticket, and copies the batch unless there is nothing to do.
    async fn copy_batch(
        &self,
        mut position: Position,
        options: Options<'_>,
    ) -> Result<Step, Refusal> {
        let conversation = &position.batch.conversation;
        let cursor = position.cursor.as_ref().map(|cursor| &cursor.value);
        let is_wanted = options.is_forced || position.batch.has_request();

        // In a ticket, it would go to the assignee instead of the agent who has started it.
        let awaits_agent = cursor.is_none() && !is_wanted && is_started_by_staff(conversation);
        if conversation.synthetic || awaits_agent {
            return Ok(Step::unchanged(None));
        }
        if let Some(cursor) = cursor.filter(|cursor| position.batch.is_known(cursor)) {
            return Ok(Step::unchanged(Some(cursor.ticket_id.clone())));
        }

        self.context.store.before_write().await;
        let channel = self.channels.info(&conversation.account);
        // The guard is read first, so that it also covers a ticket that starts during the search.
        let mut guard = Transaction::default();
        if cursor.is_none() && joins_latest(conversation, channel.as_ref()) {
            guard = self.guard_latest(&position, options).await?;
        }

        let mut existing = None;
        if let Some(cursor) = cursor {
            existing =
                self.context.store.get::<TicketRecord>(position.cell, &cursor.ticket_id).await?;
        } else if let Some((cell, joined)) =
            self.joined_ticket(conversation, position.home, channel.as_ref()).await?
        {
            position.cell = cell;
            existing = Some(joined);
        }

        // A new ticket must not bring back one that was deleted, or a customer who was erased.
        if existing.is_none() {
            if let Some(cursor) = &position.cursor
                && has_ended(conversation.state())
            {
                return self.retire(position.cell, cursor, conversation).await;
            }
            if !is_wanted || self.is_erased(position.cell, conversation, &mut guard).await? {
                return Ok(Step::unchanged(None));
            }
        }

        let writes = if existing.is_none() { guard } else { Transaction::default() };
        self.commit_batch(position, existing, channel, writes, options).await
    }

    /// Lets the cursor of a deleted ticket expire with its conversation.
    async fn retire(
        &self,
        cell: u32,
        read: &Stored<CopyCursor>,
        conversation: &ConversationSummary,
    ) -> Result<Step, Refusal> {
        if read.value.expires_wall_ms == 0 {
            let expires_wall_ms = self.context.expiry_after_archive_ms(conversation.ended_wall_ms);
            let mut writes = Transaction::default();
            writes.update(read, &CopyCursor { expires_wall_ms, ..read.value.clone() });
            self.context.store.commit(cell, writes).await?;
        }
        Ok(Step::unchanged(None))
    }

    /// Returns true if a conversation was erased, by itself or with its customer. Otherwise it makes
    /// `writes` conflict with an erasure.
    async fn is_erased(
        &self,
        cell: u32,
        conversation: &ConversationSummary,
        writes: &mut Transaction,
    ) -> Result<bool, Refusal> {
        let (_, own_id) = kit::SingleRequest::tombstone_of(conversation)?;
        if self.context.store.get::<Tombstone>(cell, &own_id).await?.is_some() {
            return Ok(true);
        }
        writes.require_absent::<Tombstone>(&own_id);

        let id = identity_id(&conversation.account, &conversation.customer);
        let Some(tombstone) = self.context.store.get::<Tombstone>(cell, &id).await? else {
            writes.require_absent::<Tombstone>(&id);
            return Ok(false);
        };
        writes.require_unchanged(&tombstone);
        Ok(conversation.opened_wall_ms <= tombstone.value.erased_wall_ms)
    }

    /// Replaces the customer's messages with their envelopes, and shortens the batch so that it fits
    /// one transaction. Returns the IDs of the envelopes that remain in it.
    async fn open_envelopes(&self, home: u32, batch: &mut Batch) -> Result<Vec<String>, Refusal> {
        let store = &self.context.store;
        let customer = Address::of(&batch.conversation);
        let mut positions = Vec::from_iter(0..batch.pieces.len());
        positions.retain(|position| batch.pieces[*position].is_from_customer());

        // One read shows that a chat has no envelopes.
        if positions.len() > 1 {
            let prefix = envelope_id(&customer, "");
            let any = Scan { limit: 1, ..Scan::prefix(EnvelopeRecord::KIND, Order::Id, &prefix) };
            if store.scan::<EnvelopeRecord>(home, any).await?.items.is_empty() {
                positions.clear();
            }
        }
        if let Some(first_left_out) = positions.get(ENVELOPES_MAX) {
            batch.truncate(*first_left_out);
            positions.truncate(ENVELOPES_MAX);
        }

        let mut ids = Vec::new();
        for position in &positions {
            ids.push(envelope_id(&customer, &batch.pieces[*position].content.entry().message_id));
        }
        let mut reads = Vec::new();
        for id in &ids {
            reads.push(store.get::<EnvelopeRecord>(home, id));
        }

        let mut opened = Vec::new();
        for (position, envelope) in positions.into_iter().zip(try_join_all(reads).await?) {
            if let Some(Stored { value, .. }) = envelope {
                batch.pieces[position].content = value.content.unwrap_or_default();
                batch.pieces[position].has_envelope = true;
                opened.push((position, value.id));
            }
        }

        // An envelope is larger than the text that it replaces.
        batch.fit();
        opened.retain(|(position, _)| *position < batch.pieces.len());
        Ok(opened.into_iter().map(|(_, id)| id).collect())
    }

    /// Returns true if one of these tickets has an entry for a piece's message.
    async fn has_entry(
        &self,
        cell: u32,
        ticket_ids: &[String],
        piece: &Piece,
    ) -> Result<bool, Refusal> {
        let Some((sender, message_id)) = piece.origin() else {
            return Ok(false);
        };
        let text = &piece.content.entry().text;
        for ticket_id in ticket_ids {
            let earlier = self.message(cell, ticket_id, sender, message_id).await?;
            let earlier = earlier.and_then(|earlier| earlier.entry);
            // A repeat of a redacted message would bring its secret back.
            if earlier.is_some_and(|earlier| earlier.text == *text || earlier.redactions > 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the IDs of the tickets that can already have a message for `ticket`, starting with its own.
    /// On a messenger, a redelivery goes to the customer's latest ticket, which a split can have changed.
    async fn earlier_destinations(
        &self,
        cell: u32,
        ticket: &Ticket,
        channel: Option<&ChannelInfo>,
    ) -> Result<Vec<String>, Refusal> {
        let mut ids = vec![ticket.ticket_id.clone()];
        if channel.is_none_or(|channel| channel.is_email) {
            return Ok(ids);
        }

        let scan = Scan { limit: DESTINATIONS_MAX, ..tickets_of(&ticket.identity()) };
        let now_ms = self.context.now_ms();
        for found in self.context.store.scan::<TicketRecord>(cell, scan).await?.items {
            let other = found.value.ticket();
            let is_recent = now_ms <= other.updated_wall_ms + JOIN_WINDOW_MS;
            if is_recent && other.ticket_id != ticket.ticket_id {
                ids.push(other.ticket_id.clone());
            }
        }
        Ok(ids)
    }

    /// Marks the messages that one of these tickets already has. The engine recognizes a retry only from
    /// the same author in the same thread. That misses the redelivery of a spooled message, and a reply
    /// that one attempt wrote as the conversation's agent and another next to its agent.
    async fn find_repeats(
        &self,
        position: &mut Position,
        ticket_ids: &[String],
    ) -> Result<(), Refusal> {
        let mut lookups = Vec::new();
        for piece in &position.batch.pieces {
            // Staff choose the ticket of a reply, and may send the same one to several.
            let ids = if piece.is_from_customer() { ticket_ids } else { &ticket_ids[..1] };
            lookups.push(self.has_entry(position.cell, ids, piece));
        }
        let copied: Vec<bool> =
            stream::iter(lookups).buffered(CONCURRENT_UPDATES).try_collect().await?;
        position.batch.mark_repeats(&copied);
        Ok(())
    }

    /// Returns the record with which a conversation's ticket starts.
    async fn first_record(
        &self,
        position: &Position,
        channel: Option<&ChannelInfo>,
    ) -> Result<TicketRecord, Refusal> {
        let conversation = &position.batch.conversation;
        let mut ticket = from_conversation(&self.policy()?, conversation.clone());
        ticket.ticket_id = self.next_id(position.cell).await?;
        ticket.priority = conversation.priority;
        ticket.created_wall_ms = position.batch.first_wall_ms();
        DEFAULT_SUBJECT.clone_into(&mut ticket.subject);

        ticket.connect(channel, TicketChannel::Chat);
        if position.batch.call.is_some() {
            Box::pin(self.describe_call(&mut ticket, &position.batch)).await;
        }
        self.look_up_reach(&mut ticket).await;

        // Anyone can forge a mail, so its sender's profile waits for `after_first_proof`.
        if is_proven_request(conversation) || ticket.channel() != TicketChannel::Email {
            self.add_level_and_tags(&mut ticket, ProfileRead::LevelAndTags).await;
        }
        if ticket.channel() == TicketChannel::Chat && conversation.asynchronous {
            ticket.set_source(TicketSource::OfflineMessage);
        }

        let thread = &conversation.thread;
        let cause = cause_key(&ticket.identity(), &thread_cause(conversation));
        Ok(TicketRecord {
            ticket: Some(ticket),
            // Without a thread, the cursor keeps the ticket from being created twice.
            cause: if thread.is_empty() { String::new() } else { cause },
            routing: Some(TicketState::offerable_in(thread).into()),
            ..TicketRecord::default()
        })
    }

    /// Returns a ticket with its customer's level and tags, if a batch has the first mail that is
    /// proven to be theirs. Until then, rules and staff must not learn these.
    async fn after_first_proof(
        &self,
        existing: Option<&Stored<TicketRecord>>,
        batch: &Batch,
    ) -> Option<Ticket> {
        let record = &existing?.value;
        let is_mail = record.ticket().channel() == TicketChannel::Email;
        if !is_mail || record.shows_customer || !is_proven_request(&batch.conversation) {
            return None;
        }
        let mut ticket = record.ticket().clone();
        self.add_level_and_tags(&mut ticket, ProfileRead::LevelAndTags).await;
        Some(ticket)
    }

    /// Looks up what a batch's pieces refer to, and makes `writes` keep their files.
    async fn complete_pieces(
        &self,
        position: &mut Position,
        record: &TicketRecord,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let ticket = record.ticket();
        for piece in &mut position.batch.pieces {
            self.keep_with(writes, position.cell, ticket, &piece.content).await?;
            self.resolve_relation(position.cell, ticket, &mut piece.content).await?;
            self.identify_sender(ticket, &mut piece.content).await?;
        }

        // The ticket's earlier mails decide who receives a reply that was written in the conversation.
        let is_reply = |piece: &Piece| matches!(piece.origin(), Some((ActorKind::Staff, _)));
        if position.batch.pieces.iter().any(is_reply) && ticket.channel() == TicketChannel::Email {
            position.batch.earlier =
                self.latest_entries(record, crate::reply::compose::QUOTABLE_ENTRIES).await?;
        }
        Ok(())
    }

    /// Copies a batch into the `existing` ticket, or else into a new one.
    async fn commit_batch(
        &self,
        mut position: Position,
        existing: Option<Stored<TicketRecord>>,
        channel: Option<ChannelInfo>,
        mut writes: Transaction,
        options: Options<'_>,
    ) -> Result<Step, Refusal> {
        // The copy itself is pure, so everything that it needs is read first.
        let envelope_ids = self.open_envelopes(position.home, &mut position.batch).await?;
        let record = match &existing {
            Some(existing) => existing.value.clone(),
            None => self.first_record(&position, channel.as_ref()).await?,
        };
        let ticket_id = record.id();
        if existing.is_some() && position.batch.conversation.asynchronous {
            let ids = self.earlier_destinations(position.cell, record.ticket(), channel.as_ref());
            let ids = Box::pin(ids).await?;
            self.find_repeats(&mut position, &ids).await?;
        }
        self.complete_pieces(&mut position, &record, &mut writes).await?;
        let proven = Box::pin(self.after_first_proof(existing.as_ref(), &position.batch)).await;

        let Position { home, cell, cursor: stored_cursor, batch } = position;
        let conversation = &batch.conversation;
        let mut cursor =
            stored_cursor.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
        cursor.conversation_id.clone_from(&conversation.conversation_id);
        cursor.ticket_id.clone_from(&ticket_id);
        cursor.is_first |= existing.is_none();

        // Channels stop at `Traffic`, so what they have accepted has room. Chats have no such limit.
        let headroom = if existing.is_some() {
            Headroom::Reserve
        } else if conversation.asynchronous {
            Headroom::Upkeep
        } else {
            Headroom::Traffic
        };

        let policy = self.policy()?;
        let mut edit = match existing {
            Some(existing) => Edit::resume(&policy, existing, Actor::system()),
            None => Edit::create(&policy, record, &TicketChanges::default(), Actor::customer()),
        };
        edit.writes = writes;
        if let Some(proven) = proven {
            edit.ticket.customer_level = proven.customer_level;
            edit.ticket.customer_tags = proven.customer_tags;
            edit.ticket.organization = proven.organization;
        }
        // The account can have gained its adapter since the ticket was created.
        if channel.is_some() && edit.record.channel_version == 0 {
            edit.ticket.connect(channel.as_ref(), TicketChannel::Chat);
        }
        copy(&mut edit, &mut cursor, &batch);
        let (mut writes, _) = self.finish(edit)?;

        // The cursor commits with the entries, so that no item is copied twice.
        cursor.expires_wall_ms = if cursor.is_ended {
            self.context.expiry_after_archive_ms(conversation.ended_wall_ms)
        } else {
            0
        };
        writes.create_or_update(stored_cursor.as_ref(), &cursor).use_headroom(headroom);

        let mut has_deleted_task = false;
        if let Some(task) = options.sync_task
            && batch.is_complete
            && cell == home
        {
            writes.require_unchanged(task).delete::<SyncTask>(&task.value.conversation_id);
            has_deleted_task = true;
        }

        if !self.commit_copy(cell, writes, home, &envelope_ids).await? {
            return Ok(Step::Conflict);
        }
        if stored_cursor.is_none() && channel.is_some() {
            log_ticket(&conversation.conversation_id, &ticket_id);
        }
        if !batch.is_complete {
            return Ok(Step::More);
        }
        Ok(Step::Done { ticket_id: Some(ticket_id), has_deleted_task })
    }

    /// Commits a copy and deletes its envelopes. Returns false after a conflict.
    async fn commit_copy(
        &self,
        cell: u32,
        mut writes: Transaction,
        home: u32,
        envelope_ids: &[String],
    ) -> Result<bool, Refusal> {
        let store = &self.context.store;
        let mut afterward = Transaction::default();
        let deletions = if cell == home { &mut writes } else { &mut afterward };
        for id in envelope_ids {
            deletions.delete::<EnvelopeRecord>(id);
        }

        let is_committed = store.commit(cell, writes).await?.is_some();
        if is_committed && !afterward.is_empty() {
            // An envelope that is left over expires.
            self.context.tolerate("delete envelopes", store.commit(home, afterward).await);
        }
        Ok(is_committed)
    }
}

/// Completes the log's trail of a message that has opened a conversation before it had a ticket.
fn log_ticket(conversation: &str, ticket: &str) {
    tracing::info!(target: channels::MESSAGE_LOG, conversation, ticket, "conversation has a ticket");
}

/// Returns true if a conversation belongs to its customer's latest ticket, as on a messenger.
fn joins_latest(conversation: &ConversationSummary, channel: Option<&ChannelInfo>) -> bool {
    conversation.thread.is_empty() && channel.is_some_and(|channel| !channel.is_email)
}

fn thread_cause(conversation: &ConversationSummary) -> String {
    format!("thread/{}", conversation.thread)
}
