//! Stores, reads and erases files. The record in the owner's cell is the authority.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join_all;
use kit::{
    Address, DAY_MS, DataClass, DataSubject, Entity, MINUTE_MS, Order, PersonalData, Redaction,
    Scan, SingleRequest, Snapshot, Stored, Transaction, contended, not_allowed, retry_on_conflict,
};
use ports::requests::errors::{exhausted, field_invalid, is_permanent, not_found, refusal};
use proto_api::v1::customer_transcript_item::Content;
use proto_api::v1::{Attachment, ErrorReason, GetTranscriptRequest, Refusal};
use serde_json::{Value, json};
use types::routing_config::Residency;

use crate::content::Description;
use crate::model::{self, IMAGES_OWNER, REPLIES_OWNER, SOUNDS_OWNER, UNCLAIMED};
use crate::storage::copies::{COPIES_MIN, Spread};
use crate::stored::{File, Grant, Owner};
use crate::{Files, MAIL_BYTES_MAX, MIB, SmallFile, content, inline, settings};

/// How long the record of an unfinished upload is kept.
const INCOMPLETE_MS: u64 = 15 * MINUTE_MS;
/// How long a file is kept if its owner starts no conversation.
pub(crate) const UNCLAIMED_MS: u64 = 6 * 60 * MINUTE_MS;
/// How long any other upload is kept if no message uses it. Deleting its bytes must fit into the rest
/// of the day.
pub(crate) const UNSENT_MS: u64 = 23 * 60 * MINUTE_MS;
/// How long a file counts against its owner's quota. Files can be kept forever.
const COUNTED_MS: u64 = 365 * DAY_MS;
/// The number of an owner's files that one transaction changes.
const CHANGED_FILES_MAX: usize = 500;
/// How long the URLs in an export are valid.
const EXPORT_URL_MS: u64 = DAY_MS;

/// A limit on a set of files. Uploads that run at the same time can each add one file above it.
struct Quota {
    files: usize,
    bytes: u64,
}

impl Quota {
    const ANONYMOUS_OWNER: Self = Self::new(50, 100);
    const OWNER_UNCLAIMED: Self = Self::new(10, 25);
    const IMAGES: Self = Self::new(5_000, 4_096);
    const SOUNDS: Self = Self::new(2_000, 2_048);
    const REPLIES: Self = Self::new(5_000, 4_096);
    const NETWORK_UNCLAIMED: Self = Self::new(250, 128);
    const CELL_UNCLAIMED: Self = Self::new(1_000, 512);

    const fn new(files: usize, mib: u64) -> Self {
        let bytes = mib * MIB;
        Self { files, bytes }
    }

    fn admits<'a>(&self, existing: impl Iterator<Item = &'a Stored<File>>, new: &File) -> bool {
        let sizes = Vec::from_iter(existing.map(|file| file.value.size_bytes));
        sizes.len() < self.files && sizes.iter().sum::<u64>() + new.size_bytes <= self.bytes
    }
}

/// Returns the ID of the record of an owner's attachment.
pub(crate) fn record_id(owner: &Owner, attachment_id: &str) -> Result<String, Refusal> {
    if !model::is_content_hash(attachment_id) {
        return Err(field_invalid("attachment_id", "must have 64 hexadecimal digits"));
    }
    Ok(model::file_id(&owner.hash, attachment_id))
}

impl Files {
    /// Locates an owner's records.
    pub(crate) fn owner(&self, address: &Address) -> Result<Owner, Refusal> {
        let cells = self.context.cluster.account_cells(&address.account)?;
        Ok(Owner { account: address.account.clone(), hash: model::owner_hash(address), cells })
    }

    /// Returns an owner with only the cell for new files. The account must exist.
    pub(crate) fn uploading_owner(&self, address: &Address) -> Result<Owner, Refusal> {
        let cell = self.context.cluster.cell_for_customer(&address.account, &address.customer)?;
        Ok(Owner { cells: vec![cell], ..self.owner(address)? })
    }

    /// Returns true if `cell`, in which an account's tickets stay after it moves, may store new bytes
    /// for it. A restricted account is excluded, because its residency may be newer than the move,
    /// and the cell may then have replicas at other sites.
    fn may_use_former_cell(&self, address: &Address, cell: u32) -> Result<bool, Refusal> {
        let residency = self.residency(&address.account)?;
        let is_unrestricted = residency.is_some_and(|residency| residency.is_anywhere());
        Ok(is_unrestricted && self.owner(address)?.cells.contains(&cell))
    }

    /// Returns true if this node's replica of an owner's first cell has a record of these bytes.
    async fn has_local_record(&self, owner: &Owner, bytes: &Bytes) -> Result<bool, Refusal> {
        let Some(&cell) = owner.cells.first() else {
            return Ok(false);
        };
        let id = model::file_id(&owner.hash, &model::content_hash(&self.context.env, bytes).await);
        let read = move |records: &Snapshot| Ok(records.get::<File>(&id)?.is_some());
        self.context.store.read_local(cell, read).await
    }

    /// Returns the grant for a file that has arrived through a channel.
    fn inbound_grant(&self, address: &Address) -> Result<Grant, Refusal> {
        let owner = Some(self.uploading_owner(address)?);
        Ok(Grant { owner, is_inbound: true, ..Grant::default() })
    }

    /// Returns the sites that may store an account's files, or `None` if the account is unknown.
    /// Images have no account, and may be stored at every site.
    pub(crate) fn residency(&self, account: &str) -> Result<Option<Residency>, Refusal> {
        if account.is_empty() {
            return Ok(Some(Residency::ANYWHERE.clone()));
        }
        // A node without a configuration knows no account yet, so the caller must try again.
        self.context.routing_config()?;
        Ok(self.context.cluster.account_residency(account))
    }

    /// Checks and stores the file that an upload grant describes.
    pub(crate) async fn store(&self, grant: &Grant, bytes: Bytes) -> Result<Attachment, Refusal> {
        let description = self.describe_allowed(&grant.name, &bytes).await?;
        self.store_checked(grant, description, bytes).await
    }

    /// Describes a file, unless the settings refuse its size or its type.
    async fn describe_allowed(&self, name: &str, bytes: &Bytes) -> Result<Description, Refusal> {
        let settings = self.settings()?;
        settings.check_size(bytes.len() as u64)?;
        let description = self.examine(name, bytes, settings.allowed_types).await;
        description.ok_or_else(|| not_allowed("this type of file is not allowed"))
    }

    /// Runs [`content::describe`] on the compute pool.
    pub(crate) async fn examine(
        &self,
        name: &str,
        bytes: &Bytes,
        allowed_types: Vec<String>,
    ) -> Option<Description> {
        let name = name.to_owned();
        let bytes = bytes.clone();
        self.context.env.compute.run(move || content::describe(&name, &bytes, &allowed_types)).await
    }

    /// Stores a file whose size and type are allowed.
    pub(crate) async fn store_checked(
        &self,
        grant: &Grant,
        description: Description,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal> {
        let env = &self.context.env;
        let owner = grant.owner.clone().unwrap_or_default();
        let unknown = || refusal(ErrorReason::AccountNotFound, "the account does not exist");
        let residency = self.residency(&owner.account)?.ok_or_else(unknown)?;
        let cell = *owner.cells.first().ok_or_else(unknown)?;
        let mut new = File {
            owner: owner.hash,
            sha256: model::content_hash(env, &bytes).await,
            account: owner.account,
            name: description.name,
            content_type: description.media_type.to_owned(),
            is_exempt: description.is_exempt,
            created_wall_ms: self.context.now_ms(),
            size_bytes: bytes.len() as u64,
            in_bucket: self.bucket.is_within(&residency),
            is_unclaimed: grant.is_unclaimed,
            is_draft: grant.is_draft,
            network_group: grant.network_group,
            expires_wall_ms: self.context.now_ms() + INCOMPLETE_MS,
            ..File::default()
        };
        if new.is_unclaimed {
            new.conversation_id.clone_from(&grant.conversation_id);
        }
        new.blob = model::new_blob(cell, &new, env.random.next_u64());
        // A repeated upload writes the bytes again, which also replaces copies that were lost.
        let reserved = self.reserve(cell, &new, grant.is_anonymous).await?;
        let mut file = reserved.value.clone();
        // The same bytes may have been stored under another name, and a download has that one.
        let attachment = if new.is_exempt { new.to_attachment() } else { file.named(&new.name) };
        file.is_unclaimed = grant.is_unclaimed;
        file.is_draft = grant.is_draft;
        file.uploaders =
            Vec::from_iter((!grant.uploader.is_empty()).then(|| grant.uploader.clone()));
        file.conversation_id.clone_from(&new.conversation_id);
        if file.in_bucket {
            self.bucket.put(&file.blob, bytes.clone()).await?;
        }
        if file.in_bucket || file.is_inline {
            self.complete(cell, &reserved, &file).await?;
            return Ok(attachment);
        }
        let spread = || Spread::over(&self.nodes_within(&residency), COPIES_MIN);
        let is_anonymous = grant.is_anonymous || grant.is_inbound;
        retry_on_conflict!({
            let before = spread();
            file.holders = self.replicate(&file, &residency, &bytes, is_anonymous, &[]).await?;
            self.complete(cell, &reserved, &file).await?;
            // The sweep after a join does not see a file that was still incomplete.
            if spread() == before {
                self.complete_later(cell, &file, &residency);
                return Ok(attachment);
            }
        })
    }

    /// Returns the record of this content, after creating it if the quotas allow that.
    async fn reserve(
        &self,
        cell: u32,
        new: &File,
        is_anonymous: bool,
    ) -> Result<Stored<File>, Refusal> {
        let store = &self.context.store;
        // The files of a known customer are bounded only by their daily budget, and by the disks.
        let has_quota = !new.is_exempt && (is_anonymous || new.is_asset() || new.is_early());
        // An exempt file is almost always new, and the read for the quotas finds the same content.
        let mut needs_lookup = !new.is_exempt && !has_quota;
        retry_on_conflict!({
            if needs_lookup && let Some(same) = store.get::<File>(cell, &new.id()).await? {
                return Ok(same);
            }
            needs_lookup = true;
            if has_quota {
                let key = model::counted_key(&new.owner);
                let scan = Scan::prefix(File::KIND, Order::IndexKey, &key);
                let owned: Vec<Stored<File>> = store.scan_all(cell, scan).await?;
                if let Some(same) = owned.iter().find(|file| file.value.id() == new.id()) {
                    return Ok(same.clone());
                }
                self.check_quotas(cell, new, &owned, is_anonymous).await?;
            }
            let mut writes = Transaction::default();
            writes.create(new);
            if let Some(revision) = store.commit(cell, writes).await? {
                return Ok(Stored { value: new.clone(), revision });
            }
        })
    }

    /// Checks that there is room for `new` next to its owner's files that count against a quota.
    async fn check_quotas(
        &self,
        cell: u32,
        new: &File,
        owned: &[Stored<File>],
        is_anonymous: bool,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        if is_anonymous {
            store.check_room_for_anonymous(cell)?;
        }

        let (quota, owner) = match new.owner.as_str() {
            IMAGES_OWNER => (Some(Quota::IMAGES), "the knowledge base"),
            SOUNDS_OWNER => (Some(Quota::SOUNDS), "the phone menu"),
            REPLIES_OWNER => (Some(Quota::REPLIES), "the list of canned replies"),
            _ => (is_anonymous.then_some(Quota::ANONYMOUS_OWNER), "the customer"),
        };
        let unclaimed = owned.iter().filter(|file| file.value.is_early());
        let since = DataClass::Files.expiry(self.context.now_ms().saturating_sub(COUNTED_MS));
        let recent = (owned.iter())
            .filter(|file| !file.value.is_retained() || file.value.expires_wall_ms >= since);
        if quota.is_some_and(|quota| !quota.admits(recent, new))
            || (new.is_early() && !Quota::OWNER_UNCLAIMED.admits(unclaimed, new))
        {
            return Err(not_allowed(format!("{owner} has reached the limit for stored files")));
        }

        if new.is_early() && is_anonymous {
            let scan = Scan::prefix(File::KIND, Order::IndexKey, UNCLAIMED);
            let mut all: Vec<Stored<File>> = store.scan_all(cell, scan).await?;
            all.retain(|file| file.value.is_early());
            let nearby = all.iter().filter(|file| file.value.network_group == new.network_group);
            if !Quota::NETWORK_UNCLAIMED.admits(nearby, new) {
                let what = "files without a conversation from this address";
                return Err(exhausted(what, Quota::NETWORK_UNCLAIMED.files));
            }
            if !Quota::CELL_UNCLAIMED.admits(all.iter(), new) {
                let what = "files without a conversation";
                return Err(exhausted(what, Quota::CELL_UNCLAIMED.files));
            }
        }
        Ok(())
    }

    /// Records that a file's bytes are durable, and starts its retention. The record is read only if
    /// it has changed since it was `reserved`.
    async fn complete(
        &self,
        cell: u32,
        reserved: &Stored<File>,
        written: &File,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let mut known = Some(reserved.clone());
        retry_on_conflict!({
            let mut writes = Transaction::default();
            let found = match known.take() {
                Some(known) => Some(known),
                None => store.get::<File>(cell, &written.id()).await?,
            };
            let Some(found) = found.filter(|found| found.value.blob == written.blob) else {
                // The file expired or was erased during the upload.
                if !written.is_inline {
                    writes.put(&written.removal(self.context.now_ms()));
                    store.commit(cell, writes).await?;
                }
                return Err(contended());
            };
            let mut file = found.value.clone();
            let holders = BTreeSet::from_iter(file.holders.iter().chain(&written.holders));
            file.holders = holders.into_iter().cloned().collect();
            file.is_complete = true;
            file.is_lost = false;
            for uploader in &written.uploaders {
                file.add_uploader(uploader);
            }
            file.is_draft |= file.is_unclaimed && written.is_draft;
            if !written.is_unclaimed {
                file.claim();
            } else if file.is_unclaimed && !written.conversation_id.is_empty() {
                file.conversation_id.clone_from(&written.conversation_id);
            }
            file.expires_wall_ms = file.expires_wall_ms.max(self.expiry(&file));
            writes.update(&found, &file);
            if store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }

    /// Returns when `file` expires if its period starts now.
    pub(crate) fn expiry(&self, file: &File) -> u64 {
        let now_ms = self.context.now_ms();
        if !file.is_unclaimed && file.is_asset() {
            u64::MAX
        } else if !file.is_unclaimed {
            DataClass::Files.expiry(now_ms)
        } else if file.is_early() {
            now_ms + UNCLAIMED_MS
        } else {
            now_ms + UNSENT_MS
        }
    }

    /// Gives the normal retention to those of an owner's unclaimed files that a message in their
    /// conversation uses. The others that had no conversation now wait for a message in this one.
    pub(crate) async fn claim(
        &self,
        cell: u32,
        owner: &str,
        conversation_id: &str,
    ) -> Result<(), Refusal> {
        if !self.owned(cell, owner).await?.iter().any(|file| file.value.is_unclaimed) {
            return Ok(());
        }
        let sent = self.sent_files(conversation_id).await?;
        self.change_owned(cell, owner, |writes, found| {
            let mut file = found.value.clone();
            let expires_wall_ms = if file.is_unclaimed && sent.contains(&file.sha256) {
                file.claim();
                self.expiry(&file)
            } else if file.lacks_conversation() {
                conversation_id.clone_into(&mut file.conversation_id);
                file.expires_wall_ms.max(file.created_wall_ms + UNSENT_MS)
            } else {
                return;
            };
            if file.is_complete {
                file.expires_wall_ms = expires_wall_ms;
            }
            writes.update(found, &file);
        })
        .await
    }

    /// Returns the IDs of the files in a conversation's messages. One that is gone has none.
    pub(crate) async fn sent_files(&self, id: &str) -> Result<BTreeSet<String>, Refusal> {
        let mut sent = BTreeSet::new();
        let mut request =
            GetTranscriptRequest { conversation_id: id.to_owned(), ..Default::default() };
        loop {
            let page = match self.context.api.call_as_system(&request).await {
                Ok(page) => page,
                Err(refused) if !is_permanent(&refused) => return Err(refused),
                Err(_) => return Ok(sent),
            };
            for item in page.items {
                request.after_sequence = item.sequence;
                if let Some(Content::Message(message)) = item.content {
                    sent.extend(message.attachments.into_iter().map(|file| file.id));
                }
            }
            if page.next_page_token.is_empty() {
                return Ok(sent);
            }
        }
    }

    /// Commits the writes that `change` adds for each of an owner's files.
    pub(crate) async fn change_owned(
        &self,
        cell: u32,
        owner: &str,
        change: impl Fn(&mut Transaction, &Stored<File>),
    ) -> Result<(), Refusal> {
        retry_on_conflict!({
            let owned = self.owned(cell, owner).await?;
            let mut is_done = true;
            for files in owned.chunks(CHANGED_FILES_MAX) {
                let mut writes = Transaction::default();
                for file in files {
                    change(&mut writes, file);
                }
                if !writes.is_empty() {
                    is_done &= self.context.store.commit(cell, writes).await?.is_some();
                }
            }
            if is_done {
                return Ok(());
            }
        })
    }

    /// Returns an owner's records in one cell.
    async fn owned(&self, cell: u32, owner: &str) -> Result<Vec<Stored<File>>, Refusal> {
        let scan = Scan::prefix(File::KIND, Order::Id, &model::file_id(owner, ""));
        self.context.store.scan_all(cell, scan).await
    }

    /// Returns a stored file's cell and record.
    pub(crate) async fn find(&self, owner: &Owner, id: &str) -> Result<(u32, File), Refusal> {
        let key = record_id(owner, id)?;
        for &cell in &owner.cells {
            let found = self.context.store.get::<File>(cell, &key).await?;
            if let Some(found) = found.filter(|found| self.is_available(&found.value)) {
                return Ok((cell, found.value));
            }
        }
        Err(not_found(File::KIND, id))
    }

    /// Returns the bytes of a file whose record is in `cell`.
    pub(crate) async fn content(&self, cell: u32, file: &File) -> Result<Bytes, Refusal> {
        if file.is_inline { self.read_inline(cell, file).await } else { self.fetch(file).await }
    }

    pub(crate) fn is_available(&self, file: &File) -> bool {
        let clock = &self.context.env.clock;
        file.is_complete && (clock.now_ms() < file.expires_wall_ms || !clock.may_delete())
    }
}

impl Files {
    /// Returns the size limit of a file, which is 0 if attachments are disabled.
    pub fn size_bytes_max(&self) -> u64 {
        self.settings().map_or(0, |found| found.size_bytes_max)
    }

    /// Checks a file's size and type, and stores it durably. This is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE` or `NOT_ALLOWED` for a file that is never accepted, and a refusal
    /// with a retry hint otherwise.
    pub async fn put(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal> {
        let grant = Grant {
            owner: Some(self.uploading_owner(owner)?),
            name: name.to_owned(),
            ..Grant::default()
        };
        self.store(&grant, bytes).await
    }

    /// Makes the checks of [`Self::put`], and stores nothing.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE` or `NOT_ALLOWED` for a file that is never accepted.
    pub async fn check(&self, name: &str, bytes: &Bytes) -> Result<(), Refusal> {
        self.describe_allowed(name, bytes).await.map(drop)
    }

    /// Like [`Self::put`], for a file that is deleted within a day unless a message uses it or a
    /// ticket keeps it. The uploader is the label of the staff user or the API key.
    ///
    /// A new file for a ticket is stored in that ticket's cell even after the account has moved,
    /// unless its residency is restricted. That spares the reply a commit in another cell.
    pub async fn put_draft(
        &self,
        address: &Address,
        ticket_cell: Option<u32>,
        name: &str,
        bytes: Bytes,
        uploader: &str,
    ) -> Result<Attachment, Refusal> {
        let mut owner = self.uploading_owner(address)?;
        if let Some(cell) = ticket_cell
            && !owner.cells.contains(&cell)
            && self.may_use_former_cell(address, cell)?
            // Lookups try the current cell first, so a lost file there must be repaired there.
            && !self.has_local_record(&owner, &bytes).await?
        {
            owner.cells = vec![cell];
        }
        let grant = Grant {
            owner: Some(owner),
            name: name.to_owned(),
            is_unclaimed: true,
            is_draft: true,
            uploader: uploader.to_owned(),
            ..Grant::default()
        };
        self.store(&grant, bytes).await
    }

    /// Stores a mail's original or its HTML durably, up to 64 MiB, regardless of the settings for
    /// attachments. This is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or a refusal with a retry hint.
    pub async fn put_mail(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal> {
        settings::check_size(bytes.len() as u64, MAIL_BYTES_MAX as u64)?;
        let grant = Grant { owner: Some(self.uploading_owner(owner)?), ..Grant::default() };
        self.store_checked(&grant, content::describe_mail(name), bytes).await
    }

    /// Like [`Self::put`] or, with `is_mail`, like [`Self::put_mail`], for a file that has arrived
    /// through a channel. Anyone can send one, so it leaves the room that is reserved for staff and
    /// signed-in customers.
    pub async fn put_inbound(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
        is_mail: bool,
    ) -> Result<Attachment, Refusal> {
        let description = if is_mail {
            settings::check_size(bytes.len() as u64, MAIL_BYTES_MAX as u64)?;
            content::describe_mail(name)
        } else {
            self.describe_allowed(name, &bytes).await?
        };
        self.store_checked(&self.inbound_grant(owner)?, description, bytes).await
    }

    /// Describes a mail's original or its HTML if it is small enough to be a record. Nothing is stored
    /// until [`Self::add_small`]. By default, no file is.
    pub fn small_mail(&self, name: &str, bytes: &Bytes) -> Option<SmallFile> {
        inline::describe(name, bytes)
    }

    /// Makes a transaction of `cell` store a small file, and keep it for a ticket unless `ticket_id`
    /// is empty. If the file belongs in another cell, it is stored at once.
    pub async fn add_small(
        &self,
        writes: &mut Transaction,
        cell: u32,
        address: &Address,
        file: &SmallFile,
        ticket_id: &str,
    ) -> Result<(), Refusal> {
        let owner = self.uploading_owner(address)?;
        if owner.cells.contains(&cell) || self.may_use_former_cell(address, cell)? {
            return self.add_inline(writes, cell, &owner, file, ticket_id).await;
        }
        let mut description = content::describe_mail(&file.attachment.name);
        if let Some(known) = content::file_type(&file.attachment.content_type) {
            description.media_type = known.media_type;
            description.name.clone_from(&file.attachment.name);
        }
        let grant = Grant { owner: Some(owner), ..Grant::default() };
        let stored = self.store_checked(&grant, description, file.bytes.clone()).await?;
        self.keep(address, &stored.id, ticket_id).await.map(drop)
    }

    /// Like [`Self::put_inbound`] for a mail, for the WAV file of a call's recording or of a voicemail.
    pub async fn put_recording(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal> {
        settings::check_size(bytes.len() as u64, MAIL_BYTES_MAX as u64)?;
        let grant = self.inbound_grant(owner)?;
        self.store_checked(&grant, content::describe_recording(name), bytes).await
    }

    /// Returns a file with its detected type.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the owner has no such file.
    pub async fn get(&self, owner: &Address, id: &str) -> Result<(Attachment, Bytes), Refusal> {
        let (cell, file) = self.find(&self.owner(owner)?, id).await?;
        Ok((file.to_attachment(), self.content(cell, &file).await?))
    }

    /// Returns a signed absolute URL of a file, which works for `ttl_ms`.
    pub fn url(&self, owner: &Address, id: &str, ttl_ms: u64) -> Result<String, Refusal> {
        let path = self.sign(&Grant {
            owner: Some(self.owner(owner)?),
            expires_wall_ms: self.context.now_ms().saturating_add(ttl_ms),
            attachment_id: id.to_owned(),
            ..Grant::default()
        });
        Ok(format!("{}{path}", self.context.public_url()))
    }
}

impl Files {
    /// Exports a customer's files, or only those of one request.
    async fn export_files(
        &self,
        customer: &Address,
        only: Option<&SingleRequest>,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let owner = model::owner_hash(customer);
        let is_wanted = |file: &File| {
            only.is_none_or(|request| file.ticket_ids.iter().any(|id| request.covers(id)))
        };

        let mut exported = Vec::new();
        for cell in self.context.store.cells() {
            let owned = self.owned(cell, &owner).await?.into_iter();
            for file in
                owned.filter(|file| self.is_available(&file.value) && is_wanted(&file.value))
            {
                let mut value = crate::routes::to_json(&file.value.to_attachment());
                value["url"] = json!(self.url(customer, &file.value.sha256, EXPORT_URL_MS)?);
                exported.push((File::KIND, value));
            }
        }
        Ok(exported)
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Files {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        self.export_files(&subject.identity, None).await
    }

    /// A request's files are erased when its tickets release them.
    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        self.export_files(&request.customer, Some(request)).await
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let owner = model::owner_hash(&subject.identity);
        let now_ms = self.context.now_ms();
        let delete = |writes: &mut Transaction, file: &Stored<File>| {
            model::delete(writes, file, now_ms);
        };
        let mut deletions = Vec::new();
        for cell in self.context.store.cells() {
            deletions.push(self.change_owned(cell, &owner, delete));
        }
        try_join_all(deletions).await.map(drop)
    }

    /// Changes only names, and none of a file that only other tickets have. A redacted file is deleted
    /// when its tickets release it.
    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let owner = model::owner_hash(&subject.identity);
        let rename = |writes: &mut Transaction, found: &Stored<File>| {
            let mut file = found.value.clone();
            let tickets = &found.value.ticket_ids;
            if tickets.is_empty() || tickets.iter().any(|id| redaction.ticket_ids.contains(id)) {
                redaction.mask(&mut file.name);
            }
            if file != found.value {
                writes.update(found, &file).use_reserve();
            }
        };
        for cell in self.context.store.cells() {
            self.change_owned(cell, &owner, rename).await?;
        }
        Ok(())
    }
}
