//! Conversations that have left the state: what is asked of them is answered from the archive.
//! Promise: a copy of what was asked before has its first answer; nobody is told that something does not
//! exist before the archives were asked.
//! Not here: the archives (`ports::Archive`), judging (`domain`).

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

/// Episodes that are followed from the one that a command names: of 2,000 messages each.
const EPISODES_MAX: usize = 64;
/// Acts and reads that ask an archive at once on one node: each costs a quorum's word, a look-up and at most
/// a question to every peer, some milliseconds, so that thousands a second pass. Full means come again.
pub(crate) const LEFT_MAX: usize = 64;
/// Opens that look for the customer's earlier conversations at once on one node, each with a page of
/// [`EARLIER_MAX`] conversations: 13 MiB of usual ones, 256 MiB of the largest. They are not among
/// [`LEFT_MAX`], nor among the acts outside any conversation: where no archive answers at once, these wait
/// for [`EARLIER_WAIT`], and neither logins nor opens of known customers wait with them. Full means come again.
pub(crate) const EARLIER_LOOKS_MAX: usize = 256;
/// Who opens a conversation waits no longer for the customer's earlier ones: the time of a question around the earth and
/// of another one for a record that is damaged where it was found.
const EARLIER_WAIT: Duration = Duration::from_millis(500);
/// Where they are only a hint, they are not waited for any longer than this.
const HINT_WAIT: Duration = Duration::from_millis(250);
/// An archive that cannot be read is asked again after this long, in milliseconds.
const ARCHIVE_RETRY_MS: u64 = 500;

/// The archives of a cell's replicas, as its leader uses them.
#[derive(Clone)]
pub struct Archives {
    /// Where conversations are that have left the state.
    pub kept: Arc<dyn Archive>,
    /// What enough archives are known to hold, while this node leads.
    pub safe: watch::Receiver<Option<Safe>>,
}

/// The word that enough archives hold what is to leave next, for one leader and one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Safe {
    /// The term in which the archives were asked.
    pub term: u64,
    /// What had left then.
    pub after: LogIndex,
    /// What may leave.
    pub next: ArchivedUpto,
}

impl Archives {
    /// None: nothing ever leaves the state.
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
    /// Those that can be read.
    pub conversations: Vec<Arc<Conversation>>,
    /// How many more of this page are damaged here and being fetched from others.
    pub damaged: u32,
    /// Those of this page that no archive can read any more.
    pub lost: Vec<ConversationId>,
    /// Where to go on; `None` at the end.
    pub next: Option<ArchivePlace>,
}

/// Why a customer's conversations that have left are not known.
enum NotFound {
    /// Too many ask.
    Exhausted(ActError),
    /// No archive has answered in time, or none can be read.
    Unread(ports::ArchiveError),
}

/// What came of asking the archive.
pub(crate) enum Asked {
    /// It has the answer.
    Answered(Done),
    /// The conversation goes on in one that the state has: the command is for that.
    GoesOn(ConversationId, Box<Command>),
}

/// The key under which an archive finds the conversations of a customer.
pub fn archive_key(account: &AccountId, customer: &CustomerKey) -> Bytes {
    // Names hold no zero byte, so no two pairs have one key.
    Bytes::from(format!("{account}\0{customer}"))
}

/// Where an ended conversation stands among others, as in the archive.
pub fn archive_place(ended: &Conversation) -> ArchivePlace {
    ArchivePlace {
        closed_ms: ended.last_wall_ms(),
        conversation: ended.id.index.0,
    }
}

/// Whether an ended conversation that is still in the state is looked for.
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

/// One page of what the state and the archive have, which may both have the same, and where the next begins.
fn merged(
    here: Vec<Arc<Conversation>>,
    archived: Vec<Arc<Conversation>>,
    next: Option<ArchivePlace>,
    size: usize,
) -> (Vec<Arc<Conversation>>, Option<ArchivePlace>) {
    // What the archive's page does not reach is of the next page.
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
    /// A conversation, from the state or from the archive.
    ///
    /// # Errors
    /// See [`ActError`]; never `OutcomeUnknown`.
    pub async fn conversation(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        self.read(|_| ()).await?;
        self.here_or_left(id).await
    }

    /// The same without asking a quorum: for a caller that has.
    async fn here_or_left(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        let here = self.view().with(|cell, _| cell.conversation(id).cloned());
        match here {
            Some(found) => Ok(found),
            None => self.left(id).await,
        }
    }

    /// The conversations before one, newest first, at most `limit`: the chain of episodes.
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
                // Older than what archives keep.
                Err(ActError::Refused(Refusal::ConversationNotFound { .. })) => break,
                // Which one was before it, it alone said.
                Err(ActError::Lost { conversation }) => {
                    tracing::warn!(%conversation, "what was before a lost conversation is not known");
                    break;
                }
                Err(error) => return Err(error),
            };
            next = before.previous;
            found.push(before);
        }
        Ok(found)
    }

    /// The agent who served a customer last, in a conversation that ended at `from_ms`, Unix milliseconds, or later. Only a
    /// hint: nobody, where an archive cannot be read soon, and for a customer whose conversation is still open, unless its first
    /// words are to find the queue.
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

    /// A customer's conversations that ended at `from_ms`, Unix milliseconds, or later: the last 8, newest first. Only a hint:
    /// where an archive cannot be read soon, those that the state still has.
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
            // What is about to leave the state is in both.
            if found.len() < EARLIER_MAX && found.iter().all(|known| known.id != past.id) {
                found.push(past);
            }
        }
        found
    }

    /// A page of conversations that have ended, from the state and from the archive.
    ///
    /// # Errors
    /// When no archive can be read at present.
    pub async fn ended(&self, query: ArchiveQuery) -> Result<EndedPage, ports::ArchiveError> {
        self.know_what_has_left().await?;
        // Read before the archive, which then has what leaves meanwhile.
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

    /// What ended on days that were, summed up, as far as it has left the state.
    ///
    /// # Errors
    /// When no archive can be read at present.
    pub async fn report(
        &self,
        query: ReportQuery,
    ) -> Result<GetReportResponse, ports::ArchiveError> {
        self.know_what_has_left().await?;
        let cell = self.view().with(|cell, _| cell.state().meta().cell);
        self.core.archive.report(cell.0, query).await
    }

    /// What has left since must be asked for as well.
    async fn know_what_has_left(&self) -> Result<(), ports::ArchiveError> {
        let current = self.core.group.linearize().await;
        current.map_err(|error| ports::ArchiveError::Unreachable {
            reason: error.to_string(),
        })?;
        Ok(())
    }

    /// The copy of a conversation that has left the state. The caller has asked a quorum.
    pub(crate) async fn left(&self, id: ConversationId) -> Result<Arc<Conversation>, ActError> {
        let _permit = self.permit_for_left()?;
        self.left_within(id).await
    }

    /// The same for whoever has a place among those who ask.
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
                tracing::warn!(conversation = %id, %error, "a conversation that has left cannot be read");
                let retry_after_ms = ARCHIVE_RETRY_MS;
                Err(Refusal::LookAgain {
                    conversation: id,
                    retry_after_ms,
                }
                .into())
            }
        }
    }

    /// Answers a command for a conversation that the state does not have.
    pub(crate) async fn ask_archive(
        &self,
        mut id: ConversationId,
        mut command: Command,
    ) -> Result<Asked, ActError> {
        self.admit_to_left(id)?;
        let _permit = self.permit_for_left()?;
        // A leader that was deposed without knowing it must not end an id for good.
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

    /// For an `open` that may repeat one whose conversation has left: the first answer. For a customer
    /// whom the state does not know: the last conversation. An archive that cannot be read, or not soon, keeps
    /// nobody from opening.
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
                tracing::warn!(%error, "a customer's earlier conversations cannot be read");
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

    /// A customer's last conversations that have left and ended at `from_ms`, Unix milliseconds, or later, newest first. No
    /// archive is waited for any longer than `within`.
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
            let reason = format!("no answer within {} ms", within.as_millis());
            Err(ports::ArchiveError::Unreachable { reason })
        });
        let page = found.map_err(NotFound::Unread)?;
        if page.damaged > 0 || !page.lost.is_empty() {
            tracing::warn!(
                "earlier conversations of a customer are damaged, and are not looked at"
            );
        }
        decoded(&page.records).map_err(NotFound::Unread)
    }

    /// The limit for acts on one conversation that is not in the state and has no actor to keep one.
    fn admit_to_left(&self, id: ConversationId) -> Result<(), ActError> {
        let limit = self.core.customer_limit();
        let now_ms = self.core.view.shared.mono_ms();
        let mut windows = self.core.left_windows.lock();
        let taken = windows.take("", &id.to_string(), now_ms, limit);
        taken.map_err(|retry_after_ms| Refusal::TooManyRequests { retry_after_ms }.into())
    }

    /// One of the places for opens that look for earlier conversations.
    fn permit_for_look(&self) -> Result<SemaphorePermit<'_>, ActError> {
        let permit = self.core.looks.try_acquire();
        permit.map_err(|_| ActError::Exhausted {
            retry_after_ms: ARCHIVE_RETRY_MS,
        })
    }

    /// One of the places for those who ask an archive.
    fn permit_for_left(&self) -> Result<SemaphorePermit<'_>, ActError> {
        let permit = self.core.left.try_acquire();
        permit.map_err(|_| ActError::Exhausted {
            retry_after_ms: ARCHIVE_RETRY_MS,
        })
    }
}

/// The agent who had an ended conversation last, if it ended at that time or later.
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
