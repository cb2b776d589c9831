//! Lists and reads a cell's files for a backup.

use bytes::Bytes;
use proto_api::v1::Refusal;
use service_kit::{Entity as _, Snapshot, Stored, StoredFile, StoredFiles};

use crate::Attachments;
use crate::local::DIRECTORY;
use crate::stored::File;

#[async_trait::async_trait]
impl StoredFiles for Attachments {
    fn list(&self, records: &Snapshot) -> Result<Vec<StoredFile>, Refusal> {
        let mut files = Vec::new();
        for record in records.0.of_kind(File::KIND) {
            let file = Stored::<File>::decode(record)?.value;
            if file.is_complete {
                let id = file.id();
                let path = format!("{DIRECTORY}/{}", file.blob);
                files.push(StoredFile { id, path });
            }
        }
        Ok(files)
    }

    async fn read(&self, cell: u32, id: &str) -> Result<Option<Bytes>, Refusal> {
        let store = &self.context.store;
        let records = store.replica(cell).map(|replica| replica.records());
        let Some(file) = Snapshot(records.unwrap_or_default()).get::<File>(id)? else {
            return Ok(None);
        };
        match self.fetch(&file.value).await {
            Err(_) if store.get::<File>(cell, id).await?.is_none() => Ok(None),
            fetched => fetched.map(Some),
        }
    }
}
