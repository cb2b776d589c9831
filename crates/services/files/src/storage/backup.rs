//! Lists and reads a cell's files for a backup.

use bytes::Bytes;
use kit::{Entity as _, Order, Scan, Snapshot};
use proto_api::v1::Refusal;

use crate::Files;
use crate::storage::local::path_of;
use crate::stored::File;

/// A file whose record is in a cell, and whose bytes are not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// The ID of the file's record.
    pub id: String,
    /// Where a restore puts the bytes, relative to the data directory. A path is never reused for
    /// other bytes.
    pub path: String,
}

impl Files {
    /// Returns one page of the files that a cell's records describe, ordered by ID, and the cursor of
    /// the next page. The cursor is empty before the first page and after the last.
    pub fn list(
        &self,
        records: &Snapshot,
        cursor: &str,
    ) -> Result<(Vec<StoredFile>, String), Refusal> {
        let scan = Scan { cursor: cursor.to_owned(), ..Scan::prefix(File::KIND, Order::Id, "") };
        let page = records.scan::<File>(scan)?;
        let complete = page
            .items
            .iter()
            .map(|found| &found.value)
            // The backup has the bytes of an inline file with the records.
            .filter(|file| file.is_complete && !file.is_inline);
        let files = complete.map(|file| StoredFile { id: file.id(), path: path_of(&file.blob) });
        Ok((files.collect(), page.next_cursor))
    }

    /// Returns true unless each file of this unreachable node is known to have a reachable copy.
    pub fn depend_on(&self, node: &str) -> bool {
        self.stranded_files().is_none_or(|stranded| stranded.contains_key(node))
    }

    /// Returns a file's verified bytes, or `None` if it has been deleted.
    pub async fn read(&self, cell: u32, id: &str) -> Result<Option<Bytes>, Refusal> {
        let store = &self.context.store;
        let key = id.to_owned();
        let mut found = store.read_local(cell, move |records| records.get::<File>(&key)).await?;
        if found.is_none() {
            // This node may have lost its replica since the file was listed.
            found = store.get::<File>(cell, id).await?;
        }
        let Some(file) = found else {
            return Ok(None);
        };
        match self.content(cell, &file.value).await {
            Err(_) if file.value.is_lost => Ok(None),
            Err(_) if store.get::<File>(cell, id).await?.is_none() => Ok(None),
            fetched => fetched.map(Some),
        }
    }
}
