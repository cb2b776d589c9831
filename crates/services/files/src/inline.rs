//! Small bodies of mails, whose bytes are a record in their owner's cell.
//!
//! Raft replicates them, so they need no reservation and no copies, and can commit together with their
//! message. In every other respect they are ordinary files.

use bytes::Bytes;
use kit::{Entity as _, Transaction};
use ports::requests::errors::not_found;
use proto_api::v1::{Attachment, Refusal};

use crate::stored::{File, FileContent, Owner};
use crate::{Files, content, model};

/// The size of the largest body that is a record.
const INLINE_BYTES_MAX: usize = 32 * 1024;

/// A file that can commit together with the change that uses it.
#[derive(Debug, Clone)]
pub struct SmallFile {
    /// Its description, with the ID that it will have.
    pub attachment: Attachment,
    /// Its content.
    pub bytes: Bytes,
}

kit::entity!(|content| FileContent { kind: "attachment_content", id: content.id.clone() });

/// Describes a mail's body, unless it is empty or too large.
pub(crate) fn describe(name: &str, bytes: &Bytes) -> Option<SmallFile> {
    if !(1..=INLINE_BYTES_MAX).contains(&bytes.len()) {
        return None;
    }
    let description = content::describe_mail(name);
    let attachment = Attachment {
        id: model::sha256(bytes),
        name: description.name,
        content_type: description.media_type.to_owned(),
        size_bytes: bytes.len() as u64,
    };
    Some(SmallFile { attachment, bytes: bytes.clone() })
}

impl Files {
    /// Adds the writes that store a small file in one of its owner's cells.
    pub(crate) async fn add_inline(
        &self,
        writes: &mut Transaction,
        cell: u32,
        owner: &Owner,
        small: &SmallFile,
        ticket_id: &str,
    ) -> Result<(), Refusal> {
        let id = model::file_id(&owner.hash, &small.attachment.id);
        let found = self.context.store.get::<File>(cell, &id).await?;
        let now_ms = self.context.now_ms();
        let mut file = match &found {
            Some(found) => {
                writes.require_unchanged(found);
                found.value.clone()
            }
            None => {
                writes.require_absent::<File>(&id);
                File {
                    owner: owner.hash.clone(),
                    sha256: small.attachment.id.clone(),
                    account: owner.account.clone(),
                    name: small.attachment.name.clone(),
                    content_type: small.attachment.content_type.clone(),
                    size_bytes: small.attachment.size_bytes,
                    is_exempt: true,
                    created_wall_ms: now_ms,
                    ..File::default()
                }
            }
        };
        if !file.is_inline {
            // The same bytes may have been uploaded as an attachment.
            if !file.blob.is_empty() {
                writes.overwrite(&file.removal(now_ms));
            }
            file.move_inline();
            writes.overwrite(&FileContent { id, content: small.bytes.clone() });
        }
        self.hold(&mut file, ticket_id);
        writes.overwrite(&file);
        Ok(())
    }

    /// Reads the bytes of an inline file from its cell.
    pub(crate) async fn read_inline(&self, cell: u32, file: &File) -> Result<Bytes, Refusal> {
        let found = self.context.store.get::<FileContent>(cell, &file.id()).await?;
        let found = found.ok_or_else(|| not_found(File::KIND, &file.sha256))?;
        Ok(found.value.content)
    }
}

impl File {
    fn move_inline(&mut self) {
        self.is_inline = true;
        self.is_complete = true;
        self.is_lost = false;
        self.in_bucket = false;
        self.was_in_bucket = false;
        self.blob.clear();
        self.holders.clear();
    }
}
