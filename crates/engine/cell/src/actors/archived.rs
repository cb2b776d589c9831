//! Serves requests for conversations that were evicted from the state to the archive.
//!
//! A retried request gets the same reply as the original, and a conversation is never reported as
//! missing before the archives have been checked. Storage is behind `ports::Archive`, and `acd`
//! decides the replies.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use acd::archive::ArchivedUpto;
use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use acd::command::{Command, Open};
use acd::conversation::{Conversation, Phase, redaction};
use acd::{RECENT_CONVERSATIONS_MAX, replay_archived_open};
use bytes::Bytes;
use ports::{Archive, ArchiveCursor, ArchiveFilter, ArchiveQuery, NoArchive};
use tokio::sync::{SemaphorePermit, watch};
use tokio::time::{Instant, timeout_at};
use types::ids::{AccountId, AgentId, CellId, ConversationId, CustomerKey, LogIndex};

use crate::actors::error::CellActionError;
use crate::actors::event_targets;
use crate::actors::handle::CellHandle;
use crate::actors::redactions::RedactionPages;

/// Maximum number of concurrent actions and reads that query the archive. Each costs a quorum round
/// trip, a lookup and at most one request to every peer. That takes a few milliseconds, so the
/// limit allows thousands per second. Excess requests get a retry hint.
pub(crate) const ARCHIVE_READS_MAX: usize = 64;
/// Maximum number of concurrent lookups of a customer's earlier conversations. Each loads up to
/// [`RECENT_CONVERSATIONS_MAX`] conversations, for a total of 13 MiB typically, and stops reading
/// after [`HISTORY_TIMEOUT`]. Excess requests get a retry hint.
///
/// This limit is separate from [`ARCHIVE_READS_MAX`] and from the limit on actions without a conversation.
/// If the archives are slow, these lookups block for [`HISTORY_TIMEOUT`], and they must not delay
/// sign-ins or opens by known customers.
pub(crate) const HISTORY_LOOKUPS_MAX: usize = 256;
/// Maximum time that an open waits for the customer's earlier conversations. It allows for one
/// round trip around the world, plus another if the first copy of a record is corrupt.
const HISTORY_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time to wait for earlier conversations when they are only used as a routing hint.
const HINT_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum number of archive pages that are read to fill one page of a filtered listing. They hold
/// up to 4,096 conversations and about 16 MiB.
const FILTERED_READS_MAX: usize = 16;
/// Retry delay suggested when the archive is unavailable, in milliseconds.
const ARCHIVE_RETRY_MS: u64 = 500;

/// The leader's access to the archives of a cell's replicas.
#[derive(Clone)]
pub struct Archives {
    /// Reads ended conversations that were moved from the cell's in-memory state to the on-disk
    /// archive.
    pub store: Arc<dyn Archive>,
    /// The next range of ended conversations that enough replicas have archived for it to be
    /// removed from memory. It is only updated while this node is the leader.
    pub evictable: watch::Receiver<Option<EvictableRange>>,
}

/// Confirmation that enough replicas have archived the next range of ended conversations for it to
/// be evicted from memory. It is valid only in one Raft term and until the next eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EvictableRange {
    /// The Raft term in which the replicas' archives were queried.
    pub term: u64,
    /// The log index up to which archived conversations had been evicted from memory when the
    /// archives were queried.
    pub after: LogIndex,
    /// The range of archived conversations that may be evicted from memory.
    pub next: ArchivedUpto,
}

impl Archives {
    /// Returns a configuration without archives, in which nothing is ever evicted from the state.
    pub fn none() -> Self {
        Self { store: Arc::new(NoArchive), evictable: watch::channel(None).1 }
    }
}

/// A page of ended conversations, newest first.
#[derive(Debug, Clone, Default)]
pub struct EndedPage {
    /// The conversations that could be read.
    pub conversations: Vec<Arc<Conversation>>,
    /// The number of conversations omitted from this page because the local copy is corrupt and is
    /// being fetched from peers.
    pub damaged: u32,
    /// The conversations of this page that are unreadable in every archive.
    pub lost: Vec<ConversationId>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<ArchiveCursor>,
}

/// The reason that a customer's archived conversations could not be loaded.
enum HistoryError {
    /// Too many lookups are in progress.
    Exhausted(CellActionError),
    /// No archive responded in time, or none is readable.
    Unavailable(ports::ArchiveError),
}

/// Returns the key under which the archive indexes a customer's conversations.
pub fn archive_key(account: &AccountId, customer: &CustomerKey) -> Bytes {
    // Names cannot contain a zero byte, so distinct pairs have distinct keys.
    Bytes::from(format!("{account}\0{customer}"))
}

/// Returns the customer that a filter names. This is the inverse of [`archive_key`].
fn customer_of(filter: &ArchiveFilter) -> Option<(AccountId, CustomerKey)> {
    let ArchiveFilter::Customer(key) = filter else {
        return None;
    };
    let (account, customer) = str::from_utf8(key).ok()?.split_once('\0')?;
    Some((AccountId::new(account).ok()?, CustomerKey::new(customer).ok()?))
}

/// Returns the sort position of an ended conversation, in the order that the archive uses.
pub fn archive_position(ended: &Conversation) -> ArchiveCursor {
    ArchiveCursor { closed_ms: ended.last_wall_ms(), conversation: ended.id.index.0 }
}

/// Returns true if an ended conversation that is still in the state matches the query.
fn matches_query(ended: &Conversation, query: &ArchiveQuery) -> bool {
    let at = archive_position(ended);
    let within = (query.from_ms..query.to_ms).contains(&at.closed_ms);
    let follows = query.after.is_none_or(|after| at < after);
    let matches_query = || match &query.by {
        ArchiveFilter::Customer(key) => archive_key(&ended.account, &ended.customer) == *key,
        ArchiveFilter::Agent(name) => {
            ended.participants().iter().any(|agent| agent.as_str() == name)
        }
        ArchiveFilter::Time => true,
    };
    within && follows && matches_query()
}

/// Merges results from the state and the archive, which may overlap, into one page. Also returns
/// the cursor for the next page.
fn merge_page(
    in_state: Vec<Arc<Conversation>>,
    archived: Vec<Arc<Conversation>>,
    next: Option<ArchiveCursor>,
    size: usize,
) -> (Vec<Arc<Conversation>>, Option<ArchiveCursor>) {
    // Conversations beyond the end of the archive's page belong to the next page.
    let reached =
        |found: &Arc<Conversation>| next.is_none_or(|next| archive_position(found) >= next);
    let in_state = in_state.into_iter().filter(reached);
    let mut by_sequence: BTreeMap<ArchiveCursor, Arc<Conversation>> = BTreeMap::new();
    by_sequence
        .extend(archived.into_iter().chain(in_state).map(|one| (archive_position(&one), one)));
    let more = by_sequence.len() > size;
    let page: Vec<_> = by_sequence.into_values().rev().take(size).collect();
    let next = if more { page.last().map(|last| archive_position(last)) } else { next };
    (page, next)
}

impl CellHandle {
    /// Returns a conversation from the state or from the archive.
    ///
    /// # Errors
    /// See [`CellActionError`]; never `OutcomeUnknown`.
    pub async fn conversation(
        &self,
        id: ConversationId,
    ) -> Result<Arc<Conversation>, CellActionError> {
        self.read(|_| ()).await?;
        let in_state = self.view().with(|cell, _| cell.conversation(id).cloned());
        match in_state {
            Some(found) => Ok(found),
            None => self.load_archived(id).await,
        }
    }

    /// Returns the agent who last served a customer in a conversation that ended at or after
    /// `from_ms` (Unix milliseconds).
    ///
    /// The result is only a hint. It is `None` if the archive does not respond quickly, or if the
    /// thread has an open conversation, unless that conversation is still to be routed by its first
    /// message.
    pub async fn last_agent(&self, open: &Open, from_ms: u64) -> Option<AgentId> {
        let (account, customer) = (&open.account, &open.customer);
        let in_state = self.view().with(|cell, _| {
            let state = cell.state();
            let joined = state.joined_by(open);
            if joined.is_some_and(|joined| joined.unclassified_first_message().is_none()) {
                return ControlFlow::Break(None);
            }
            let newest = state.customer_conversations(account, customer);
            let mut newest = newest.take(RECENT_CONVERSATIONS_MAX);
            if let Some(agent) = newest.find_map(|found| served_by(found, from_ms)) {
                return ControlFlow::Break(Some(agent));
            }
            ControlFlow::Continue(state.meta().cell)
        });
        let cell = match in_state {
            ControlFlow::Break(agent) => return agent,
            ControlFlow::Continue(cell) => cell,
        };
        let lookup = self.recent_archived(cell, account, customer, from_ms, HINT_TIMEOUT);
        let earlier = lookup.await.ok()?;
        earlier.iter().find_map(|found| served_by(found, from_ms))
    }

    /// Returns a customer's last 8 conversations that ended at or after `from_ms` (Unix
    /// milliseconds), newest first.
    ///
    /// The result is only a hint. If the archive does not respond quickly, it contains only the
    /// conversations that are still in the state.
    pub async fn recent_conversations(
        &self,
        account: &AccountId,
        customer: &CustomerKey,
        from_ms: u64,
    ) -> Vec<Arc<Conversation>> {
        let (cell, mut found) = self.view().with(|cell, _| {
            let state = cell.state();
            let newest = state.customer_conversations(account, customer);
            let newest = newest.take(RECENT_CONVERSATIONS_MAX);
            let recent = newest.filter(|past| past.last_wall_ms() >= from_ms);
            let found: Vec<Arc<Conversation>> = recent.cloned().collect();
            (state.meta().cell, found)
        });
        if found.len() >= RECENT_CONVERSATIONS_MAX {
            return found;
        }
        let archived_record = self.recent_archived(cell, account, customer, from_ms, HINT_TIMEOUT);
        for past in archived_record.await.unwrap_or_default() {
            // A conversation that is about to be evicted is in both the state and the archive.
            if found.len() < RECENT_CONVERSATIONS_MAX
                && found.iter().all(|known| known.id != past.id)
            {
                found.push(past);
            }
        }
        found
    }

    /// Returns a page of the ended conversations in the state and the archive that match `query`
    /// and `wanted`. The search is bounded, so if few are wanted, the page can be short or empty
    /// although another one follows.
    ///
    /// # Errors
    /// Fails if no archive is currently readable.
    pub async fn list_ended(
        &self,
        mut query: ArchiveQuery,
        wanted: impl Fn(&Conversation) -> bool + Send + Sync,
    ) -> Result<EndedPage, ports::ArchiveError> {
        self.archive_read_barrier().await?;
        // Read the state first, so that a conversation evicted in between is found in the archive.
        let (cell, mut in_state) = self.view().with(|cell, _| {
            let state = cell.state();
            // A desk reads a customer's history with every thread, so that must not scan the cell.
            let ended: Vec<_> = match &customer_of(&query.by) {
                Some((account, customer)) => state
                    .customer_conversations(account, customer)
                    .filter(|found| matches!(found.phase, Phase::Closed(_)))
                    .cloned()
                    .collect(),
                None => state.ended_conversations().cloned().collect(),
            };
            (state.meta().cell, ended)
        });
        in_state.retain(|found| wanted(found) && matches_query(found, &query));
        let size = query.size;
        let mut ended = EndedPage::default();
        for _ in 0..FILTERED_READS_MAX {
            let page = self.core.archive.find(cell.0, query.clone()).await?;
            let mut archived = decode_all(&page.records)?;
            let read = archived.len();
            archived.retain(|found| wanted(found));
            let is_filtered = archived.len() < read;
            ended.conversations.extend(archived);
            ended.damaged += page.damaged;
            ended.lost.extend(
                page.lost.iter().map(|index| ConversationId { cell, index: LogIndex(*index) }),
            );
            ended.next = page.next;
            if !is_filtered || page.next.is_none() || ended.conversations.len() >= size {
                break;
            }
            (query.after, query.size) = (page.next, ports::ARCHIVE_PAGE_MAX);
        }
        (ended.conversations, ended.next) =
            merge_page(in_state, ended.conversations, ended.next, size);
        Ok(ended)
    }

    /// Waits for a linearizable read barrier, so that the archive query covers all recently evicted
    /// conversations.
    async fn archive_read_barrier(&self) -> Result<(), ports::ArchiveError> {
        if self.reads_replica {
            return Ok(());
        }
        let current = self.core.group.linearize().await;
        current.map_err(|error| ports::ArchiveError::Unreachable { reason: error.to_string() })?;
        Ok(())
    }

    /// Loads an archived conversation. The caller must have confirmed leadership with a quorum.
    pub(crate) async fn load_archived(
        &self,
        id: ConversationId,
    ) -> Result<Arc<Conversation>, CellActionError> {
        let _permit = self.acquire_archive_permit()?;
        self.load_archived_with_permit(id).await
    }

    /// Like `load_archived`, but for a caller that already holds a permit of the semaphore that
    /// limits concurrent archive reads.
    async fn load_archived_with_permit(
        &self,
        id: ConversationId,
    ) -> Result<Arc<Conversation>, CellActionError> {
        let missing = || Refusal::ConversationNotFound { conversation: id }.into();
        let may_be_archived = self.view().with(|cell, _| cell.state().may_be_archived(id));
        if !may_be_archived {
            return Err(missing());
        }
        match self.read_redacted(id).await {
            Ok(Some(archived_record)) => Ok(Arc::new(archived_record)),
            Ok(None) => Err(missing()),
            Err(ports::ArchiveError::Lost) => Err(CellActionError::Lost { conversation: id }),
            Err(error) => {
                tracing::warn!(conversation = %id, %error, "failed to read an archived conversation");
                let retry_after_ms = ARCHIVE_RETRY_MS;
                Err(Refusal::JustArchived { conversation: id, retry_after_ms }.into())
            }
        }
    }

    /// Reads a conversation from the archive, and applies the redactions that its files may still lack.
    async fn read_redacted(
        &self,
        id: ConversationId,
    ) -> Result<Option<Conversation>, ports::ArchiveError> {
        let Some(bytes) = self.core.archive.conversation(id.cell.0, id.index.0).await? else {
            return Ok(None);
        };
        let mut found = decode(&bytes)?;
        let mut pages = RedactionPages::new(&redaction::record_prefix(id.index));
        let unreadable = |reason| ports::ArchiveError::Unreachable { reason };
        while let Some(page) = pages.next(self.env(), &self.view()).await.map_err(unreadable)? {
            for redaction in page {
                redaction.apply(&mut found);
            }
        }
        Ok(Some(found))
    }

    /// Answers a command from the archive. Returns `None` if the conversation is in the cell's
    /// in-memory state after all, so that the command must be proposed.
    pub(crate) async fn answer_from_archive(
        &self,
        id: ConversationId,
        command: &Command,
    ) -> Result<Option<CommandResult>, CellActionError> {
        self.rate_limit_archived(id)?;
        let _permit = self.acquire_archive_permit()?;
        // Confirm leadership first. A stale leader must not report that an existing conversation is
        // missing.
        self.core.group.linearize().await?;
        if self.view().with(|cell, _| event_targets::exists(cell, id)) {
            return Ok(None);
        }
        let archived_record = self.load_archived_with_permit(id).await?;
        let reply =
            self.view().with(|cell, _| cell.state().reply_for_archived(&archived_record, command));
        Ok(Some(reply?))
    }

    /// Checks the customer's archived conversations before an open is proposed.
    ///
    /// If the open is a retry of one whose conversation was archived, returns the original reply.
    /// If the state does not know the thread, links the open to their last conversation. A slow
    /// or unreadable archive never blocks the open.
    pub(crate) async fn check_customer_history(
        &self,
        open: &mut Open,
    ) -> Result<Option<CommandResult>, CellActionError> {
        let (any_archived, known) = self.view().with(|cell, _| {
            let state = cell.state();
            let known = state.customer_for(open).is_some();
            (state.meta().archive.upto.0 > 0, known)
        });
        if !any_archived || (known && open.body.is_none()) {
            return Ok(None);
        }
        let cell = self.view().with(|cell, _| cell.state().meta().cell);
        let (account, customer) = (&open.account, &open.customer);
        let earlier = match self.recent_archived(cell, account, customer, 0, HISTORY_TIMEOUT).await
        {
            Ok(earlier) => earlier,
            Err(HistoryError::Exhausted(error)) => return Err(error),
            Err(HistoryError::Unavailable(error)) => {
                tracing::warn!(%error, "failed to read a customer's earlier conversations");
                return Ok(None);
            }
        };
        for archived_record in &earlier {
            if let Some(done) = replay_archived_open(archived_record, open)? {
                return Ok(Some(done));
            }
        }
        if !known {
            open.previous = earlier.first().map(|last| last.id);
        }
        Ok(None)
    }

    /// Returns a customer's latest archived conversations that ended at or after `from_ms` (Unix
    /// milliseconds), newest first. Waits at most `within` for the archive.
    async fn recent_archived(
        &self,
        cell: CellId,
        account: &AccountId,
        customer: &CustomerKey,
        from_ms: u64,
        within: Duration,
    ) -> Result<Vec<Arc<Conversation>>, HistoryError> {
        let _permit = self.acquire_history_permit().map_err(HistoryError::Exhausted)?;
        let deadline = Instant::now() + within;
        let (mut found, mut after) = (Vec::new(), None);
        // A page ends early at a large conversation, which must not hide the older ones.
        for _ in 0..RECENT_CONVERSATIONS_MAX {
            let query = ArchiveQuery {
                by: ArchiveFilter::Customer(archive_key(account, customer)),
                from_ms,
                to_ms: u64::MAX,
                after,
                size: RECENT_CONVERSATIONS_MAX - found.len(),
            };
            let page = timeout_at(deadline, self.core.archive.find(cell.0, query)).await;
            let page = page.unwrap_or_else(|_| {
                let reason = format!("no response within {} ms", within.as_millis());
                Err(ports::ArchiveError::Unreachable { reason })
            });
            let page = match page {
                Ok(page) => page,
                Err(error) if found.is_empty() => return Err(HistoryError::Unavailable(error)),
                Err(_) => break,
            };
            if page.damaged > 0 || !page.lost.is_empty() {
                tracing::warn!(
                    "ignoring earlier conversations of a customer because their records are corrupt"
                );
            }
            found.extend(decode_all(&page.records).map_err(HistoryError::Unavailable)?);
            after = page.next;
            if after.is_none() || found.len() >= RECENT_CONVERSATIONS_MAX {
                break;
            }
        }
        Ok(found)
    }

    /// Applies the customer rate limit to a conversation that is not in the cell's in-memory state
    /// and so has no actor to enforce it.
    fn rate_limit_archived(&self, id: ConversationId) -> Result<(), CellActionError> {
        let (max, window_ms) = self.core.customer_rate_limit();
        let now_ms = self.core.view.shared.mono_ms();
        let mut windows = self.core.archived_limiter.lock();
        let taken = windows.try_acquire("", &id.to_string(), now_ms, max, window_ms);
        taken.map_err(|retry_after_ms| Refusal::TooManyRequests { retry_after_ms }.into())
    }

    /// Acquires a permit to look up a customer's earlier conversations.
    fn acquire_history_permit(&self) -> Result<SemaphorePermit<'_>, CellActionError> {
        let permit = self.core.history_permits.try_acquire();
        permit.map_err(|_| CellActionError::Exhausted { retry_after_ms: ARCHIVE_RETRY_MS })
    }

    /// Acquires a permit to query the archive.
    fn acquire_archive_permit(&self) -> Result<SemaphorePermit<'_>, CellActionError> {
        let permit = self.core.archive_permits.try_acquire();
        permit.map_err(|_| CellActionError::Exhausted { retry_after_ms: ARCHIVE_RETRY_MS })
    }
}

/// Returns the last agent of an ended conversation, if it ended at or after `from_ms`.
fn served_by(ended: &Conversation, from_ms: u64) -> Option<AgentId> {
    let agent = match &ended.phase {
        Phase::Closed(closed) => closed.agent.as_ref(),
        phase => phase.owner(),
    };
    agent.filter(|_| ended.last_wall_ms() >= from_ms).cloned()
}

fn decode_all(records: &[Bytes]) -> Result<Vec<Arc<Conversation>>, ports::ArchiveError> {
    let read = records.iter().map(|bytes| decode(bytes).map(Arc::new));
    read.collect()
}

fn decode(bytes: &[u8]) -> Result<Conversation, ports::ArchiveError> {
    codec::archive::decode(bytes)
        .map_err(|error| ports::ArchiveError::Unreachable { reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_is_read_back_from_the_archive_key() {
        let account = AccountId::new("mail-de").unwrap();
        let customer = CustomerKey::new("ann@example.com").unwrap();
        let filter = ArchiveFilter::Customer(archive_key(&account, &customer));
        assert_eq!(customer_of(&filter), Some((account, customer)));
        assert_eq!(customer_of(&ArchiveFilter::Time), None);
    }
}
