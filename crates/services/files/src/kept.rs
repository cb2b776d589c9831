//! Files that outlive a conversation: those that a ticket keeps, and assets.
//!
//! An asset is an ordinary file of a reserved owner in the first cell, without an account and
//! without an expiry. It is therefore copied, repaired, backed up and restored like any other.

use bytes::Bytes;
use futures::future::try_join_all;
use kit::{
    Address, Entity as _, Stored, Transaction, not_allowed, retry_on_conflict, sees_everything,
};
use ports::requests::errors::{no_routing_config, not_found};
use proto_api::v1::{Attachment, Principal, Refusal, Role};

use crate::files::record_id;
use crate::handlers::PATH_MS;
use crate::model::{self, IMAGES_OWNER, REPLIES_OWNER, SOUNDS_OWNER};
use crate::stored::{File, Grant, Owner};
use crate::{Files, MIB, content, settings};

/// The largest asset, regardless of the settings for customers' files.
const ASSET_BYTES_MAX: u64 = 10 * MIB;
/// The number of tickets that a file remembers. Each further one restarts its retention period.
const TICKETS_MAX: usize = 256;
/// The size up to which another service's transaction takes the records of files.
const SHARED_BYTES_MAX: u64 = 128 * 1024;

/// The kinds of files that belong to no customer. Each has its own IDs and its own quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssetKind {
    /// A raster image of an article.
    Image,
    /// A WAV file that callers hear.
    Sound,
    /// A file of a canned reply. The settings for attachments apply to it.
    ReplyFile,
}

/// Tells whether a file from [`Files::keep`] is still needed, and who may read it.
#[dyn_async::dyn_async]
pub trait FileKeepers: Send + Sync {
    /// Returns true if a ticket exists. The read is linearizable, because false can delete a file.
    async fn ticket_exists(&self, ticket_id: &str) -> Result<bool, Refusal>;

    /// Returns true if a ticket exists, and the caller may see it.
    async fn shows_ticket(&self, caller: &Principal, ticket_id: &str) -> Result<bool, Refusal>;
}

fn owner_of(kind: AssetKind) -> &'static str {
    match kind {
        AssetKind::Image => IMAGES_OWNER,
        AssetKind::Sound => SOUNDS_OWNER,
        AssetKind::ReplyFile => REPLIES_OWNER,
    }
}

impl Files {
    /// Restarts the retention period of a file that is in use, by a ticket unless `ticket_id` is empty.
    pub(crate) fn hold(&self, file: &mut File, ticket_id: &str) {
        file.claim();
        file.expires_wall_ms = file.expires_wall_ms.max(self.expiry(file));
        if !ticket_id.is_empty() {
            file.ticket_ids.retain(|other| other != ticket_id);
            file.ticket_ids.insert(0, ticket_id.to_owned());
            file.ticket_ids.truncate(TICKETS_MAX);
        }
    }

    /// Returns true if the caller may read a file of a customer that they act for or see. See
    /// [`Files::check_access`].
    pub(crate) async fn may_read(&self, caller: &Principal, file: &File) -> Result<bool, Refusal> {
        if caller.role() == Role::Customer
            || sees_everything(caller)
            || file.uploaders.contains(&caller.label())
        {
            return Ok(true);
        }
        let keepers = self.keepers.get()?;
        for ticket_id in &file.ticket_ids {
            if keepers.shows_ticket(caller, ticket_id).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds a ticket to a file, or returns `None` if the cell does not have the file. One that is
    /// overdue counts too, because its conversation may not have claimed it yet.
    async fn keep_in(
        &self,
        cell: u32,
        key: &str,
        ticket_id: &str,
    ) -> Result<Option<File>, Refusal> {
        let store = &self.context.store;
        retry_on_conflict!({
            let found = store.get::<File>(cell, key).await?;
            let Some(found) = found.filter(|found| found.value.is_complete) else {
                return Ok(None);
            };
            let mut file = found.value.clone();
            self.hold(&mut file, ticket_id);
            let mut writes = Transaction::default();
            writes.update(&found, &file);
            if file == found.value || store.commit(cell, writes).await?.is_some() {
                return Ok(Some(file));
            }
        })
    }

    /// Removes a ticket from a file, and deletes the file if none of its other tickets exists.
    async fn release_in(&self, cell: u32, key: &str, ticket_id: &str) -> Result<(), Refusal> {
        let store = &self.context.store;
        let keepers = self.keepers.get()?;
        retry_on_conflict!({
            let Some(found) = store.get::<File>(cell, key).await? else {
                return Ok(());
            };
            let mut file = found.value.clone();
            file.ticket_ids.retain(|other| other != ticket_id);
            let mut is_kept = false;
            for other in &file.ticket_ids {
                is_kept = is_kept || keepers.ticket_exists(other).await?;
            }
            let mut writes = Transaction::default();
            if is_kept {
                writes.update(&found, &file).use_reserve();
            } else {
                model::delete(&mut writes, &found, self.context.now_ms());
            }
            if store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }

    fn assets_cell(&self) -> Result<u32, Refusal> {
        (self.context.cluster.first_cell()).ok_or_else(no_routing_config)
    }

    /// Returns a grant for the assets of a kind, which is valid for as long as a path.
    pub(crate) fn asset_grant(&self, kind: AssetKind) -> Result<Grant, Refusal> {
        let owner = Owner {
            account: String::new(),
            hash: owner_of(kind).to_owned(),
            cells: vec![self.assets_cell()?],
        };
        let expires_wall_ms = self.context.now_ms() + PATH_MS;
        Ok(Grant { owner: Some(owner), expires_wall_ms, ..Grant::default() })
    }

    /// Returns an asset's record. A local replica that has it answers without a quorum.
    async fn asset(&self, kind: AssetKind, id: &str) -> Result<Option<File>, Refusal> {
        let cell = self.assets_cell()?;
        let store = &self.context.store;
        let key = model::file_id(owner_of(kind), id);
        let complete = |found: Stored<File>| Some(found.value).filter(|file| file.is_complete);
        let local_key = key.clone();
        let local = store.read_local(cell, move |records| records.get::<File>(&local_key)).await?;
        match local.and_then(complete) {
            Some(file) => Ok(Some(file)),
            None => Ok(store.get(cell, &key).await?.and_then(complete)),
        }
    }
}

impl Files {
    /// Keeps an owner's file for as long as a ticket exists, unless files have a shorter retention
    /// period than tickets, and describes it. This is idempotent.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the owner has no such file.
    pub async fn keep(
        &self,
        owner: &Address,
        id: &str,
        ticket_id: &str,
    ) -> Result<Attachment, Refusal> {
        let owner = self.owner(owner)?;
        let key = record_id(&owner, id)?;
        for &cell in &owner.cells {
            if let Some(file) = self.keep_in(cell, &key, ticket_id).await? {
                return Ok(file.to_attachment());
            }
        }
        Err(not_found(File::KIND, id))
    }

    /// Describes a file that [`Self::keep`] would accept.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the owner has no such file.
    pub async fn attachment(&self, owner: &Address, id: &str) -> Result<Attachment, Refusal> {
        let owner = self.owner(owner)?;
        let key = record_id(&owner, id)?;
        for &cell in &owner.cells {
            let found = self.context.store.get::<File>(cell, &key).await?;
            if let Some(found) = found.filter(|found| found.value.is_complete) {
                return Ok(found.value.to_attachment());
            }
        }
        Err(not_found(File::KIND, id))
    }

    /// Checks that a caller who names an owner's file only by its ID may read it. An ID is a hash of
    /// the content, and grants nothing: staff must have uploaded the file, or see a ticket that keeps
    /// it.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if they may not, as for a file that does not exist.
    pub async fn check_access(
        &self,
        caller: &Principal,
        owner: &Address,
        id: &str,
    ) -> Result<(), Refusal> {
        let owner = self.owner(owner)?;
        let key = record_id(&owner, id)?;
        // Unlike `find`, this accepts an overdue file, as `keep` does.
        for &cell in &owner.cells {
            if let Some(found) = self.context.store.get::<File>(cell, &key).await?
                && self.may_read(caller, &found.value).await?
            {
                return Ok(());
            }
        }
        Err(not_found(File::KIND, id))
    }

    /// Makes a transaction of `cell` keep files as [`Self::keep`] does. Returns the IDs for which it
    /// cannot, because they are elsewhere or the transaction is too large.
    pub async fn keep_with(
        &self,
        writes: &mut Transaction,
        cell: u32,
        owner: &Address,
        mut ids: Vec<String>,
        ticket_id: &str,
    ) -> Result<Vec<String>, Refusal> {
        let owner = model::owner_hash(owner);
        // The stored version must not replace one that the transaction writes for this ticket.
        for Stored { value: file, .. } in writes.written::<File>()? {
            if file.owner == owner && file.ticket_ids.iter().any(|other| other == ticket_id) {
                ids.retain(|id| *id != file.sha256);
            }
        }

        let keys = Vec::from_iter(ids.iter().map(|id| model::file_id(&owner, id)));
        let reads = keys.iter().map(|key| self.context.store.get::<File>(cell, key));
        let mut others = Vec::new();
        for (id, found) in ids.into_iter().zip(try_join_all(reads).await?) {
            match found.filter(|found| found.value.is_complete) {
                Some(found) if writes.bytes() < SHARED_BYTES_MAX => {
                    let mut file = found.value.clone();
                    self.hold(&mut file, ticket_id);
                    writes.require_unchanged(&found).overwrite(&file);
                }
                _ => others.push(id),
            }
        }
        Ok(others)
    }

    /// Ends a ticket's hold on an owner's file, and deletes the file unless another ticket keeps
    /// it. This is idempotent.
    pub async fn release(&self, owner: &Address, id: &str, ticket_id: &str) -> Result<(), Refusal> {
        let owner = self.owner(owner)?;
        let key = record_id(&owner, id)?;
        for &cell in &owner.cells {
            self.release_in(cell, &key, ticket_id).await?;
        }
        Ok(())
    }

    /// Stores an asset until it is deleted. Its ID is its SHA-256 hash, so this is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or `NOT_ALLOWED` if the content is not of that kind.
    pub async fn put_asset(&self, kind: AssetKind, bytes: Bytes) -> Result<Attachment, Refusal> {
        settings::check_size(bytes.len() as u64, ASSET_BYTES_MAX)?;
        let (name, types, expected) = match kind {
            AssetKind::Image => {
                ("image", content::INLINE_TYPES.to_vec(), "a PNG, JPEG, GIF or WebP image")
            }
            AssetKind::Sound => ("sound", vec!["audio/x-wav"], "a WAV file"),
            AssetKind::ReplyFile => ("file", Vec::new(), "allowed"),
        };
        let types = types.into_iter().map(str::to_owned).collect();
        let description = self.examine(name, &bytes, types).await;
        let description =
            description.ok_or_else(|| not_allowed(format!("the file is not {expected}")))?;
        self.store_checked(&self.asset_grant(kind)?, description, bytes).await
    }

    /// Returns a signed path for uploading an asset, which is deleted within a day unless
    /// [`Self::keep_asset`] is called.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or `NOT_ALLOWED` if attachments are disabled.
    pub fn asset_upload_path(
        &self,
        kind: AssetKind,
        name: &str,
        bytes: u64,
        uploader: &Principal,
    ) -> Result<String, Refusal> {
        self.settings()?.check_size(bytes)?;
        Ok(self.sign(&Grant {
            name: name.to_owned(),
            size_bytes: bytes,
            is_unclaimed: true,
            is_draft: true,
            uploader: uploader.label(),
            ..self.asset_grant(kind)?
        }))
    }

    /// Returns a signed path for downloading an asset.
    pub fn asset_download_path(&self, kind: AssetKind, id: &str) -> Result<String, Refusal> {
        Ok(self.sign(&Grant { attachment_id: id.to_owned(), ..self.asset_grant(kind)? }))
    }

    /// Checks that a caller has uploaded an asset.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if they have not, as for an asset that does not exist.
    pub async fn check_upload(
        &self,
        kind: AssetKind,
        id: &str,
        uploader: &Principal,
    ) -> Result<(), Refusal> {
        let key = model::file_id(owner_of(kind), id);
        match self.context.store.get::<File>(self.assets_cell()?, &key).await? {
            Some(file)
                if file.value.is_complete && file.value.uploaders.contains(&uploader.label()) =>
            {
                Ok(())
            }
            _ => Err(not_found(File::KIND, id)),
        }
    }

    /// Keeps an uploaded asset until it is deleted. This is idempotent.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is none with this ID.
    pub async fn keep_asset(&self, kind: AssetKind, id: &str) -> Result<(), Refusal> {
        let key = model::file_id(owner_of(kind), id);
        let kept = self.keep_in(self.assets_cell()?, &key, "").await?;
        kept.map(drop).ok_or_else(|| not_found(File::KIND, id))
    }

    /// Returns an asset from [`Self::put_asset`].
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is none with this ID.
    pub async fn get_asset(
        &self,
        kind: AssetKind,
        id: &str,
    ) -> Result<(Attachment, Bytes), Refusal> {
        let found = if model::is_content_hash(id) { self.asset(kind, id).await? } else { None };
        let file = found.ok_or_else(|| not_found(File::KIND, id))?;
        Ok((file.to_attachment(), self.fetch(&file).await?))
    }

    /// Deletes an asset, if it exists.
    pub async fn delete_asset(&self, kind: AssetKind, id: &str) -> Result<(), Refusal> {
        let delete = |writes: &mut Transaction, file: &Stored<File>| {
            if file.value.sha256 == id {
                model::delete(writes, file, self.context.now_ms());
            }
        };
        (self.change_owned(self.assets_cell()?, owner_of(kind), delete)).await
    }
}
