//! Connects the `search` and `reporting` services to the node's replicas and archives.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use acd::conversation::{Conversation, Phase};
use search::{ArchivePage, Conversations, Heading, Position, Retained};
use storage::archive::SealPosition;
use types::ids::{Body, CellId};

use crate::backups::LocalReplicas;

/// How long the archive needs to notice damage that a read has found, and to start a repair.
const DAMAGE_NOTICE_WAIT: Duration = Duration::from_secs(2);

fn describe(found: Arc<Conversation>) -> Option<search::Conversation> {
    if found.synthetic {
        return None;
    }
    let agents = match &found.phase {
        Phase::Offered(offered) => offered.to.iter().map(|offer| &offer.agent).collect(),
        Phase::Closed(closed) => Vec::from_iter(&closed.agent),
        phase => Vec::from_iter(phase.holder()),
    };
    let heading = Heading {
        id: found.id.to_string(),
        account: found.account.as_str().to_owned(),
        customer: found.customer.as_str().to_owned(),
        display_name: found.display_name.to_string(),
        queue: found.queue.to_string(),
        site: found.site.to_string(),
        agents: agents.iter().map(ToString::to_string).collect(),
        opened_wall_ms: found.created_wall_ms,
        is_over: found.phase.is_over(),
        entries: found.entries(),
    };
    let texts = Box::new(move || {
        let text = |body: &Body| String::from_utf8_lossy(&body.bytes).into_owned();
        let items = found.items.iter();
        let messages = items.filter_map(|item| Some(text(&item.message()?.body)));
        let notes = found.remarks.iter().map(|note| text(&note.body));
        messages.chain(notes).collect()
    });
    Some(search::Conversation { heading, texts })
}

impl reporting::Placement for LocalReplicas {
    fn hosts(&self, cell: u32) -> Vec<String> {
        backup::Replicas::members(self, cell)
    }

    fn home_site(&self, cell: u32) -> Option<String> {
        let state = self.state.latest();
        Some(state.cells.get(&CellId(cell))?.home.to_string())
    }
}

#[async_trait::async_trait]
impl search::Cells for LocalReplicas {
    fn hosts(&self, cell: u32) -> Vec<String> {
        backup::Replicas::members(self, cell)
    }

    fn recent(&self, cell: u32) -> Conversations {
        let Some(local) = self.cells.voting_replica(CellId(cell)) else {
            return Box::new(std::iter::empty());
        };
        let view = local.view.clone();
        let shards = view.with(|cell, _| cell.state().conversation_shard_count());
        // Reading one shard at a time keeps the apply loop running.
        let all = (0..shards).flat_map(move |shard| {
            view.with(|cell, _| Vec::from_iter(cell.state().conversations_in_shard(shard).cloned()))
        });
        Box::new(all.filter_map(describe))
    }

    fn retained(&self, cell: u32) -> Retained {
        let Some(local) = self.cells.voting_replica(CellId(cell)) else {
            return Retained::default();
        };
        let (record, dropped_upto) = (local.archive.archive_record(), local.archive.dropped_upto());
        let kept = record.ranges.iter().filter(|range| range.after.0 >= dropped_upto);
        let days = Vec::from_iter(kept.map(|range| range.after.0 + 1..range.upto.0 + 1));
        Retained { expired_upto: days.first().map_or(record.upto.0, |day| day.start - 1), days }
    }

    async fn archived(&self, cell: u32, after: Position, upto: u64) -> io::Result<ArchivePage> {
        let incomplete = || io::Error::other("the node has no complete archive of the cell");
        let local = self.cells.voting_replica(CellId(cell));
        let local = local.filter(|local| local.archive.is_complete());
        let archive = local.ok_or_else(incomplete)?.archive.clone();
        let after = SealPosition { sealed: after.0, conversation: after.1 };
        let store = &archive.shared.node_archive.store;
        let mut page = store.in_seal_order(cell, after, upto).await;
        if page.as_ref().is_ok_and(|page| page.damaged > 0) {
            // A record that is still damaged in a complete archive is lost on every node.
            tokio::time::sleep(DAMAGE_NOTICE_WAIT).await;
            page = store.in_seal_order(cell, after, upto).await;
        }
        let page = page.ok().filter(|_| archive.is_complete());
        let page = page.ok_or_else(incomplete)?;
        let records = page.records.into_iter();
        let decoded = records.filter_map(|record| codec::archive::decode(&record.blob).ok());
        Ok(ArchivePage {
            conversations: Box::new(decoded.map(Arc::new).filter_map(describe)),
            next: page.next.map(|next| (next.sealed, next.conversation)),
        })
    }
}
