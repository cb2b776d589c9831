//! The records of files, and the names under which their bytes are stored.

use bytes::Bytes;
use platform::Env;
use proto_api::v1::Attachment;
use ring::digest;
use service_kit::{Address, Entity, Stored, Transaction};

use crate::stored::{Claim, File, Removal};
use crate::{DAY_MS, SIZE_BYTES_MAX};

/// The prefix of the index key of unclaimed files. The account follows it.
pub(crate) const UNCLAIMED: &str = "unclaimed/";
/// The owner of the images that belong to no customer. No customer's hash equals it.
pub(crate) const IMAGES_OWNER: &str = "images";
/// How long the deletion of a file's bytes is retried.
const REMOVAL_MS: u64 = 30 * DAY_MS;

impl Entity for File {
    const KIND: &'static str = "attachment";

    fn id(&self) -> String {
        file_id(&self.owner, &self.sha256)
    }

    fn index_keys(&self) -> Vec<String> {
        let key = || format!("{UNCLAIMED}{}", self.account);
        Vec::from_iter(self.is_unclaimed.then(key))
    }

    fn due_at_ms(&self) -> u64 {
        self.expires_wall_ms
    }
}

impl Entity for Removal {
    const KIND: &'static str = "attachment_removal";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        self.blob.clone()
    }

    fn due_at_ms(&self) -> u64 {
        self.due_wall_ms
    }

    fn expires_at_ms(&self) -> u64 {
        self.expires_wall_ms
    }
}

impl Entity for Claim {
    const KIND: &'static str = "attachment_claim";
    const RESERVED: bool = true;

    fn id(&self) -> String {
        self.conversation_id.clone()
    }

    fn due_at_ms(&self) -> u64 {
        self.due_wall_ms
    }

    fn expires_at_ms(&self) -> u64 {
        self.due_wall_ms + DAY_MS
    }
}

impl File {
    pub(crate) fn to_attachment(&self) -> Attachment {
        Attachment {
            id: self.sha256.clone(),
            name: self.name.clone(),
            content_type: self.content_type.clone(),
            size_bytes: self.size_bytes,
        }
    }

    /// Returns the record that deletes this file's bytes.
    pub(crate) fn removal(&self, now_ms: u64) -> Removal {
        Removal {
            blob: self.blob.clone(),
            in_bucket: self.in_bucket || self.was_in_bucket,
            holders: self.holders.clone(),
            due_wall_ms: now_ms,
            expires_wall_ms: now_ms + REMOVAL_MS,
        }
    }
}

/// Adds the writes that delete a file and then its bytes.
pub(crate) fn delete(writes: &mut Transaction, file: &Stored<File>, now_ms: u64) {
    writes.require_unchanged(file);
    writes.delete::<File>(&file.value.id());
    writes.put(&file.value.removal(now_ms));
}

pub(crate) fn file_id(owner: &str, sha256: &str) -> String {
    format!("{owner}/{sha256}")
}

pub(crate) fn is_content_hash(id: &str) -> bool {
    id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(crate) fn owner_hash(owner: &Address) -> String {
    let Address { account, customer } = owner;
    sha256(format!("{}:{account}{customer}", account.len()).as_bytes())
}

/// Returns a new name for a file's bytes: `CELL-HASH-NONCE-SIZE`.
pub(crate) fn new_blob(cell: u32, file: &File, nonce: u64) -> String {
    let hash = sha256(file.id().as_bytes());
    format!("{cell}-{hash:.32}-{nonce:016x}-{}", file.size_bytes)
}

/// Returns the cell and the size in a name from [`new_blob`], or `None` for any other name.
pub(crate) fn parse_blob(blob: &str) -> Option<(u32, u64)> {
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    match *blob.split('-').collect::<Vec<_>>() {
        [cell, hash, nonce, size] if is_hex(hash) && is_hex(nonce) => {
            let size = size.parse().ok().filter(|size| *size <= SIZE_BYTES_MAX)?;
            Some((cell.parse().ok()?, size))
        }
        _ => None,
    }
}

fn sha256(bytes: &[u8]) -> String {
    let hash = digest::digest(&digest::SHA256, bytes);
    let digits = hash.as_ref().iter().map(|byte| format!("{byte:02x}"));
    digits.collect()
}

/// Returns the SHA-256 hash of a file's content in hexadecimal, without blocking the executor.
pub(crate) async fn content_hash(env: &Env, bytes: &Bytes) -> String {
    let bytes = bytes.clone();
    env.compute.run(move || sha256(&bytes)).await
}
