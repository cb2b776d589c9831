//! Fetches the files that suspended messages have left at their messenger, which keeps them for only a
//! few days.
//!
//! This is a loop, because a node of release 0.3.0 takes the timer of a suspended message for its release.

use std::sync::Arc;
use std::time::Duration;

use channel_adapter::{FileContent, InboundFile};
use kit::{Entity as _, Scan, Stored, Transaction, group_name};
use proto_api::v1::Refusal;
use tokio::time::{Instant, sleep};

use crate::inbound::files::{FileFailure, delay_remark, refusal_remark};
use crate::service::Channels;
use crate::stored::{FileReference, SuspendedBody};

/// The index key of the suspended messages that have files at their messenger.
pub(crate) const INDEX_KEY: &str = "remote_files";
const INTERVAL: Duration = Duration::from_secs(60);
/// The time for downloading one file.
const FILE_TIMEOUT: Duration = Duration::from_secs(30);

/// Fetches the files in the cells that this node leads, and reports those that remain. Never returns.
pub(crate) async fn run(service: Arc<Channels>) {
    let context = &service.context;
    loop {
        sleep(INTERVAL).await;
        if context.store.is_outbound_paused() {
            continue;
        }

        let mut short_cells = Vec::new();
        for (cell, records) in service.led_cells() {
            if records.0.usage_of(SuspendedBody::KIND).records == 0 {
                continue;
            }
            let fetched = Box::pin(service.fetch_while_there_is_room(cell)).await;
            if context.tolerate("fetch the files of suspended messages", fetched) == Some(false) {
                short_cells.push(group_name(cell));
            }
        }

        let problem = (!short_cells.is_empty()).then(|| {
            format!(
                "suspended messages in {} have files only at their messenger, which deletes them \
                 within days; release or delete some messages to make room",
                short_cells.join(", ")
            )
        });
        *service.suspended_files_problem.lock() = problem;
    }
}

impl Channels {
    /// Tries each remote file of a cell once. Returns false if some have no room.
    async fn fetch_while_there_is_room(&self, cell: u32) -> Result<bool, Refusal> {
        let scan = Scan { limit: 20, ..Scan::index_key(SuspendedBody::KIND, INDEX_KEY) };
        let mut pages = self.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<SuspendedBody>().await? {
            for read in page {
                if !self.cell_has_room_for_content(cell).await? {
                    return Ok(false);
                }
                self.fetch_remote_files(cell, &read).await?;
            }
        }
        Ok(true)
    }

    async fn fetch_remote_files(
        &self,
        cell: u32,
        read: &Stored<SuspendedBody>,
    ) -> Result<(), Refusal> {
        let mut body = read.value.clone();
        let Some(incoming) = &mut body.message else {
            return Ok(());
        };

        for download in std::mem::take(&mut body.remote_files) {
            let content = FileContent::Remote(download.reference.clone());
            let file =
                InboundFile { name: download.name.clone(), content, content_id: String::new() };
            // The attempt selects the site, and not every site may reach the messenger.
            let attempt = self.context.env.random.next_u64() as u8;
            let deadline = Instant::now() + FILE_TIMEOUT;
            match self.store_file(incoming, &file, false, attempt.into(), deadline).await {
                Ok(attachment) => incoming.files.push(FileReference::new(attachment, "")),
                Err(FileFailure::Refused(reason)) => {
                    incoming.remarks.push(refusal_remark(&file.name, &reason));
                }
                Err(FileFailure::NotStored(_) | FileFailure::NotDownloaded(_)) => {
                    body.remote_files.push(download);
                    continue;
                }
            }

            let delayed = delay_remark(&file.name);
            if let Some(index) = incoming.remarks.iter().position(|remark| *remark == delayed) {
                incoming.remarks.remove(index);
            }
        }
        if body.remote_files.len() == read.value.remote_files.len() {
            return Ok(());
        }

        // After a conflict, a release has taken over, or the next round tries again.
        let mut writes = Transaction::default();
        writes.update(read, &body);
        self.context.store.commit(cell, writes).await.map(drop)
    }
}
