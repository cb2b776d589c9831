//! Serves requests for conversations that were evicted from the state to the archive.
//!
//! A retried request gets the same reply as the original, and a conversation is never reported as
//! missing before the archives have been checked. Storage is behind `ports::Archive`, and `acd`
//! decides the replies.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use domain::cell::archive::ArchivedUpto;
use domain::cell::command::{Command, Open};
use domain::cell::conversation::{Conversation, Phase};
use domain::cell::refusal::Refusal;
use domain::cell::reply::Done;
use domain::cell::{EARLIER_MAX, opened_before};
use domain::ids::{AccountId, AgentId, CellId, ConversationId, CustomerKey, LogIndex};
use ports::{
    Archive, ArchiveBy, ArchivePlace, ArchiveQuery, GetReportResponse, NoArchive, ReportQuery,
};
use tokio::sync::{SemaphorePermit, watch};
use tokio::time::timeout;

use crate::concern;
use crate::error::ActError;
use crate::handle::CellHandle;

/// Maximum number of successor conversations to follow from the one that a command names. Each
/// holds up to 2,000 messages.
const EPISODES_MAX: usize = 64;
/// Maximum number of concurrent actions and reads that query the archive. Each costs a quorum round
/// trip, a lookup and at most one request to every peer. That takes a few milliseconds, so the
/// limit allows thousands per second. Excess requests get a retry hint.
pub(crate) const LEFT_MAX: usize = 64;
/// Maximum number of concurrent lookups of a customer's earlier conversations. Each loads a page of
/// [`EARLIER_MAX`] conversations, for a total of 13 MiB typically and 256 MiB at worst. Excess
/// requests get a retry hint.
///
/// This limit is separate from [`LEFT_MAX`] and from the limit on actions without a conversation.
/// If the archives are slow, these lookups block for [`EARLIER_WAIT`], and they must not delay
/// sign-ins or opens by known customers.
pub(crate) const EARLIER_LOOKS_MAX: usize = 256;
/// Maximum time that an open waits for the customer's earlier conversations. It allows for one
/// round trip around the world, plus another if the first copy of a record is corrupt.
const EARLIER_WAIT: Duration = Duration::from_millis(500);
/// Maximum time to wait for earlier conversations when they are only used as a routing hint.
const HINT_WAIT: Duration = Duration::from_millis(250);
/// Retry delay suggested when the archive is unavailable, in milliseconds.
const ARCHIVE_RETRY_MS: u64 = 500;

/// The leader's access to the archives of a cell's replicas.
#[derive(Clone)]
pub struct Archives {
    /// Reads conversations that were evicted from the state.
    pub kept: Arc<dyn Archive>,
    /// The range that enough archives have confirmed. It is only updated while this node is the
    /// leader.
    pub safe: watch::Receiver<Option<Safe>>,
}

/// Confirmation that enough archives store the next range to evict. It is valid only for one term
/// and one eviction position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Safe {
    /// The term in which the archives were queried.
    pub term: u64,
    /// The log index up to which conversations had been evicted at that time.
    pub after: LogIndex,
    /// The range that may be evicted.
    pub next: ArchivedUpto,
}

impl Archives {
    /// Returns a configuration without archives, in which nothing is ever evicted from the state.
    pub fn none() -> Self {
        Self {
            kept: Arc::new(NoArchive),
            safe: watch::channel(None).1,
        }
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
    pub next: Option<ArchivePlace>,
}

/// The reason that a customer's archived conversations could not be loaded.
enum NotFound {
    /// Too many lookups are in progress.
    Exhausted(ActError),
    /// No archive responded in time, or none is readable.
    Unread(ports::ArchiveError),
}

/// The result of resolving a command against the archive.
pub(crate) enum Asked {
    /// The archived record determined the reply.
    Answered(Done),
    /// The conversation has a successor in the state, and the command must be sent to that.
    GoesOn(ConversationId, Box<Command>),
}

/// Returns the key under which the archive indexes a customer's conversations.
pub fn archive_key(account: &AccountId, customer: &CustomerKey) -> Bytes {
    // Names cannot contain a zero byte, so distinct pairs have distinct keys.
    Bytes::from(format!("{account}\0{customer}"))
}

/// Returns the sort position of an ended conversation, in the order that the archive uses.
pub fn archive_place(ended: &Conversation) -> ArchivePlace {
    ArchivePlace {
        closed_ms: ended.last_wall_ms(),
        conversation: ended.id.index.0,
    }
}

/// Returns true if an ended conversation that is still in the state matches the query.
fn fits(ended: &Conversation, query: &ArchiveQuery) -> bool {
    let at = archive_place(ended);
    let within = (query.from_ms..query.to_ms).contains(&at.closed_ms);
    let follows = query.after.is_none_or(|after| at < after);
    let is_of = || match &query.by {
        ArchiveBy::Customer(key) => archive_key(&ended.account, &ended.customer) == *key,
        ArchiveBy::Agent(name) => ended.took_part().iter().any(|agent| agent.as_str() == name),
        ArchiveBy::Time => true,
    };
    within && follows && is_of()
}

/// Merges results from the state and the archive, which may overlap, into one page. Also returns
/// the cursor for the next page.
fn merged(
    here: Vec<Arc<Conversation>>,
    archived: Vec<Arc<Conversation>>,
    next: Option<ArchivePlace>,
    size: usize,
) -> (Vec<Arc<Conversation>>, Option<ArchivePlace>) {
    // Conversations beyond the end of the archive's page belong to the next page.
    let reached = |found: &Arc<Conversation>| next.is_none_or(|next| archive_place(found) >= next);
    let here = here.into_iter().filter(reached);
    let mut by_place: BTreeMap<ArchivePlace, Arc<Conversation>> = BTreeMap::new();
    by_place.extend(
        archived
            .into_iter()
            .chain(here)
            .map(|one| (archive_place(&one), one)),
    );
    let more = by_place.len() > size;
    let page: Vec<_> = by_place.into_values().rev().take(size).collect();
    let next = match more {
        true => page.last().map(|last| archive_place(last)),
        false => next,
    };
    (page, next)
}

impl CellHandle {
    /// Returns a conversation from the state or from the archive.
    ///
    /// # Errors
    /// See [`ActError`]; never `OutcomeUnknown`.
    pub async fn conversation(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        self.read(|_| ()).await?;
        self.here_or_left(id).await
    }

    /// Like `conversation`, but for a caller that has already confirmed leadership with a quorum.
    async fn here_or_left(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        let here = self.view().with(|cell, _| cell.conversation(id).cloned());
        match here {
            Some(found) => Ok(found),
            None => self.left(id).await,
        }
    }

    /// Returns up to `limit` predecessors of a conversation, newest first.
    ///
    /// # Errors
    /// See [`ActError`]; never `OutcomeUnknown`.
    pub async fn earlier(
        &self,
        id: ConversationId,
        limit: usize,
    ) -> Result<Vec<Arc<Conversation>>, ActError> {
        let mut found = Vec::new();
        let mut next = self.conversation(id).await?.previous;
        while found.len() < limit
            && let Some(id) = next
        {
            let before = match self.here_or_left(id).await {
                Ok(before) => before,
                // The predecessor is older than the archive's retention period.
                Err(ActError::Refused(Refusal::ConversationNotFound { .. })) => break,
                // Only the lost record had the link to its predecessor.
                Err(ActError::Lost { conversation }) => {
                    tracing::warn!(%conversation, "cannot find the predecessors of a lost conversation");
                    break;
                }
                Err(error) => return Err(error),
            };
            next = before.previous;
            found.push(before);
        }
        Ok(found)
    }

    /// Returns the agent who last served a customer in a conversation that ended at or after
    /// `from_ms` (Unix milliseconds).
    ///
    /// The result is only a hint. It is `None` if the archive does not respond quickly, or if the
    /// customer has an open conversation, unless that conversation is still to be routed by its
    /// first message.
    pub async fn served_last(
        &self,
        (account, customer): (&AccountId, &CustomerKey),
        from_ms: u64,
    ) -> Option<AgentId> {
        let here = self.view().with(|cell, _| {
            let state = cell.state();
            let record = state.customer(account, customer);
            let open = record.and_then(|record| state.conversation(record.open?));
            if open.is_some_and(|open| open.first_words().is_none()) {
                return ControlFlow::Break(None);
            }
            let mut next = record.and_then(|record| record.last);
            for _ in 0..EARLIER_MAX {
                let Some(found) = next.and_then(|id| state.conversation(id)) else {
                    break;
                };
                let agent = served_by(found, from_ms);
                if agent.is_some() || found.last_wall_ms() < from_ms {
                    return ControlFlow::Break(agent);
                }
                next = found.previous;
            }
            ControlFlow::Continue(state.meta().cell)
        });
        let cell = match here {
            ControlFlow::Break(agent) => return agent,
            ControlFlow::Continue(cell) => cell,
        };
        let asked = self.last_left(cell, (account, customer), from_ms, HINT_WAIT);
        let earlier = asked.await.ok()?;
        earlier.iter().find_map(|found| served_by(found, from_ms))
    }

    /// Returns a customer's last 8 conversations that ended at or after `from_ms` (Unix
    /// milliseconds), newest first.
    ///
    /// The result is only a hint. If the archive does not respond quickly, it contains only the
    /// conversations that are still in the state.
    pub async fn lately(
        &self,
        (account, customer): (&AccountId, &CustomerKey),
        from_ms: u64,
    ) -> Vec<Arc<Conversation>> {
        let (cell, mut found) = self.view().with(|cell, _| {
            let state = cell.state();
            let record = state.customer(account, customer);
            let mut next = record.and_then(|record| record.last);
            let mut found: Vec<Arc<Conversation>> = Vec::new();
            while found.len() < EARLIER_MAX
                && let Some(past) = next.and_then(|id| cell.conversation(id))
                && past.last_wall_ms() >= from_ms
            {
                next = past.previous;
                found.push(past.clone());
            }
            (state.meta().cell, found)
        });
        if found.len() >= EARLIER_MAX {
            return found;
        }
        let left = self.last_left(cell, (account, customer), from_ms, HINT_WAIT);
        for past in left.await.unwrap_or_default() {
            // A conversation that is about to be evicted is in both the state and the archive.
            if found.len() < EARLIER_MAX && found.iter().all(|known| known.id != past.id) {
                found.push(past);
            }
        }
        found
    }

    /// Returns a page of ended conversations from the state and the archive.
    ///
    /// # Errors
    /// Fails if no archive is currently readable.
    pub async fn ended(&self, query: ArchiveQuery) -> Result<EndedPage, ports::ArchiveError> {
        self.know_what_has_left().await?;
        // Read the state first, so that a conversation evicted in between is found in the archive.
        let (cell, here) = self.view().with(|cell, _| {
            let state = cell.state();
            let ended: Vec<_> = state.ended_conversations().cloned().collect();
            (state.meta().cell, ended)
        });
        let size = query.size;
        let here = here.into_iter().filter(|found| fits(found, &query));
        let here: Vec<_> = here.collect();
        let page = self.core.archive.find(cell.0, query).await?;
        let lost = page.lost.iter().map(|index| ConversationId {
            cell,
            index: LogIndex(*index),
        });
        let (conversations, next) = merged(here, decoded(&page.records)?, page.next, size);
        Ok(EndedPage {
            conversations,
            damaged: page.damaged,
            lost: lost.collect(),
            next,
        })
    }

    /// Returns a historical report, aggregated over the conversations that have been archived.
    ///
    /// # Errors
    /// Fails if no archive is currently readable.
    pub async fn report(
        &self,
        query: ReportQuery,
    ) -> Result<GetReportResponse, ports::ArchiveError> {
        self.know_what_has_left().await?;
        let cell = self.view().with(|cell, _| cell.state().meta().cell);
        self.core.archive.report(cell.0, query).await
    }

    /// Waits for a linearizable read barrier, so that the archive query covers all recently evicted
    /// conversations.
    async fn know_what_has_left(&self) -> Result<(), ports::ArchiveError> {
        let current = self.core.group.linearize().await;
        current.map_err(|error| ports::ArchiveError::Unreachable {
            reason: error.to_string(),
        })?;
        Ok(())
    }

    /// Loads an archived conversation. The caller must have confirmed leadership with a quorum.
    pub(crate) async fn left(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        let _permit = self.permit_for_left()?;
        self.left_within(id).await
    }

    /// Like `load_archived`, but for a caller that already holds an archive permit.
    async fn left_within(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        let missing = || Refusal::ConversationNotFound { conversation: id }.into();
        let may = self.view().with(|cell, _| cell.state().may_have_left(id));
        if !may {
            return Err(missing());
        }
        let found = self.core.archive.conversation(id.cell.0, id.index.0).await;
        match found.and_then(|bytes| bytes.map(|bytes| decode(&bytes)).transpose()) {
            Ok(Some(left)) => Ok(Arc::new(left)),
            Ok(None) => Err(missing()),
            Err(ports::ArchiveError::Lost) => Err(ActError::Lost { conversation: id }),
            Err(error) => {
                tracing::warn!(conversation = %id, %error, "failed to read an archived conversation");
                let retry_after_ms = ARCHIVE_RETRY_MS;
                Err(Refusal::LookAgain {
                    conversation: id,
                    retry_after_ms,
                }
                .into())
            }
        }
    }

    /// Resolves a command for a conversation that is not in the state.
    pub(crate) async fn ask_archive(
        &self,
        mut id: ConversationId,
        mut command: Command,
    ) -> Result<Asked, ActError> {
        self.admit_to_left(id)?;
        let _permit = self.permit_for_left()?;
        // Confirm leadership first. A stale leader must not report that an existing conversation is
        // missing.
        self.core.group.linearize().await?;
        for _ in 0..EPISODES_MAX {
            if self.view().with(|cell, _| concern::exists(cell, id)) {
                return Ok(Asked::GoesOn(id, Box::new(command)));
            }
            let left = self.left_within(id).await?;
            let reply = self
                .view()
                .with(|cell, _| cell.state().answer_for_left(&left, &command));
            let next = left
                .continued_to
                .filter(|_| matches!(reply, Err(Refusal::ConversationClosed { .. })));
            let Some(next) = next else {
                return Ok(Asked::Answered(reply?));
            };
            let Some(of_next) = command.for_episode(next) else {
                return Err(Refusal::ConversationClosed { conversation: id }.into());
            };
            (id, command) = (next, of_next);
        }
        Err(Refusal::ConversationClosed { conversation: id }.into())
    }

    /// Checks the customer's archived conversations before an open is proposed.
    ///
    /// If the open is a retry of one whose conversation was archived, returns the original reply.
    /// If the state does not know the customer, links the open to their last conversation. A slow
    /// or unreadable archive never blocks the open.
    pub(crate) async fn look_for_earlier(&self, open: &mut Open) -> Result<Option<Done>, ActError> {
        let (any_left, known) = self.view().with(|cell, _| {
            let state = cell.state();
            let known = state.customer(&open.account, &open.customer).is_some();
            (state.meta().archive.upto.0 > 0, known)
        });
        if !any_left || (known && open.body.is_none()) {
            return Ok(None);
        }
        let cell = self.view().with(|cell, _| cell.state().meta().cell);
        let customer = (&open.account, &open.customer);
        let earlier = match self.last_left(cell, customer, 0, EARLIER_WAIT).await {
            Ok(earlier) => earlier,
            Err(NotFound::Exhausted(error)) => return Err(error),
            Err(NotFound::Unread(error)) => {
                tracing::warn!(%error, "failed to read a customer's earlier conversations");
                return Ok(None);
            }
        };
        for left in &earlier {
            if let Some(done) = opened_before(left, open)? {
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
    async fn last_left(
        &self,
        cell: CellId,
        (account, customer): (&AccountId, &CustomerKey),
        from_ms: u64,
        within: Duration,
    ) -> Result<Vec<Arc<Conversation>>, NotFound> {
        let _permit = self.permit_for_look().map_err(NotFound::Exhausted)?;
        let query = ArchiveQuery {
            by: ArchiveBy::Customer(archive_key(account, customer)),
            from_ms,
            to_ms: u64::MAX,
            after: None,
            size: EARLIER_MAX,
        };
        let found = timeout(within, self.core.archive.find(cell.0, query)).await;
        let found = found.unwrap_or_else(|_| {
            let reason = format!("no response within {} ms", within.as_millis());
            Err(ports::ArchiveError::Unreachable { reason })
        });
        let page = found.map_err(NotFound::Unread)?;
        if page.damaged > 0 || !page.lost.is_empty() {
            tracing::warn!(
                "ignoring earlier conversations of a customer because their records are corrupt"
            );
        }
        decoded(&page.records).map_err(NotFound::Unread)
    }

    /// Applies the rate limit to a conversation that is not in the state and so has no actor to
    /// enforce it.
    fn admit_to_left(&self, id: ConversationId) -> Result<(), ActError> {
        let limit = self.core.customer_limit();
        let now_ms = self.core.view.shared.mono_ms();
        let mut windows = self.core.left_windows.lock();
        let taken = windows.take("", &id.to_string(), now_ms, limit);
        taken.map_err(|retry_after_ms| Refusal::TooManyRequests { retry_after_ms }.into())
    }

    /// Acquires a permit to look up a customer's earlier conversations.
    fn permit_for_look(&self) -> Result<SemaphorePermit<'_>, ActError> {
        let permit = self.core.looks.try_acquire();
        permit.map_err(|_| ActError::Exhausted {
            retry_after_ms: ARCHIVE_RETRY_MS,
        })
    }

    /// Acquires a permit to query the archive.
    fn permit_for_left(&self) -> Result<SemaphorePermit<'_>, ActError> {
        let permit = self.core.left.try_acquire();
        permit.map_err(|_| ActError::Exhausted {
            retry_after_ms: ARCHIVE_RETRY_MS,
        })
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

fn decoded(records: &[Bytes]) -> Result<Vec<Arc<Conversation>>, ports::ArchiveError> {
    let read = records.iter().map(|bytes| decode(bytes).map(Arc::new));
    read.collect()
}

fn decode(bytes: &[u8]) -> Result<Conversation, ports::ArchiveError> {
    wire::archive::decode(bytes).map_err(|error| ports::ArchiveError::Unreachable {
        reason: error.to_string(),
    })
}
