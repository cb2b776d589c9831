//! Schedules Sync for the conversations whose events were dropped from a full feed.
//!
//! A rescan lists the cell's open conversations, and then those that ended during the gap, whether
//! or not they are archived. Sync ignores what it has copied, so waking too many does no harm.

use proto_api::v1::{ConversationSummary, ListConversationsRequest, Refusal, SearchArchiveRequest};
use records::Record;
use requests::errors::read_timed_out;
use service_kit::{
    Entity as _, MINUTE_MS, Snapshot, Stored, Timer, Transaction, group_name, locate_conversation,
};
use ticket_records::entities::SINGLETON_ID;

use crate::Shared;
use crate::stored::{Rescan, SyncTask};

const PAGE_SIZE: u32 = 250;
/// How far the clocks of a cell's leaders may differ.
const MARGIN_MS: u64 = 5 * MINUTE_MS;

/// Starts a rescan for the events between two times, which includes an unfinished one.
pub(crate) fn schedule(
    records: &Snapshot,
    gap_ms: std::ops::Range<u64>,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let unfinished = records.get::<Rescan>(SINGLETON_ID)?;
    let earlier_ms = unfinished.map_or(u64::MAX, |rescan| rescan.value.from_wall_ms);
    writes.overwrite(&Rescan {
        due_wall_ms: 1,
        from_wall_ms: gap_ms.start.saturating_sub(MARGIN_MS).min(earlier_ms),
        to_wall_ms: gap_ms.end + MARGIN_MS,
        ..Rescan::default()
    });
    Ok(())
}

/// The timer of [`Rescan`].
pub(crate) struct Rescanner(pub(crate) Shared);

impl Rescanner {
    /// Returns a page that lacks none of this cell's conversations, and the next page's token.
    async fn page(
        &self,
        cell: u32,
        rescan: &Rescan,
    ) -> Result<(Vec<ConversationSummary>, String), Refusal> {
        let api = &self.0.context.api;
        let name = group_name(cell);
        if rescan.lists_ended {
            let request = SearchArchiveRequest {
                from_ms: rescan.from_wall_ms,
                to_ms: rescan.to_wall_ms,
                page_size: PAGE_SIZE,
                page_token: rescan.page_token.clone(),
                ..SearchArchiveRequest::default()
            };
            let page = api.call_as_system(&request).await?;
            if page.damaged > 0 || page.missing_cells.contains(&name) {
                return Err(read_timed_out());
            }
            return Ok((page.conversations, page.next_page_token));
        }
        let request = ListConversationsRequest {
            page_size: PAGE_SIZE,
            page_token: rescan.page_token.clone(),
            ..ListConversationsRequest::default()
        };
        let page = api.call_as_system(&request).await?;
        if page.missing_cells.contains(&name) {
            return Err(read_timed_out());
        }
        Ok((page.conversations, page.next_page_token))
    }
}

#[async_trait::async_trait]
impl Timer for Rescanner {
    fn kind(&self) -> &'static str {
        Rescan::KIND
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let due = Stored::<Rescan>::decode(due)?;
        let (conversations, page_token) = self.page(cell, &due.value).await?;
        let now_ms = self.0.context.now_ms().max(1);
        let mut writes = Transaction::default();
        for found in conversations.into_iter().filter(|found| !found.synthetic) {
            let (home, conversation_id) = locate_conversation(&found.conversation_id)?;
            if home == cell {
                writes.overwrite(&SyncTask {
                    conversation_id,
                    due_wall_ms: now_ms,
                    requested_wall_ms: now_ms,
                });
            }
        }
        writes.require_unchanged(&due);
        let lists_ended = due.value.lists_ended || page_token.is_empty();
        if due.value.lists_ended && page_token.is_empty() {
            writes.delete::<Rescan>(SINGLETON_ID);
        } else {
            writes.put(&Rescan { lists_ended, page_token, ..due.value.clone() });
        }
        self.0.context.store.commit(cell, writes).await.map(drop)
    }
}
