//! The files of comments. They belong to the ticket's customer, as those of conversations do.
//!
//! An upload path is `/ticket-files/` and then a token whose payload is the grant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use files::FileKeepers;
use futures::future::{join_all, try_join_all};
use kit::token::TokenPurpose;
use kit::{
    Address, Entity as _, MINUTE_MS, Transaction, not_allowed, principal, require, sees_everything,
};
use ports::requests::errors::{
    REASON_HEADER, exhausted, field_invalid, is_transient, not_found, permission_denied,
    reason_text, refusal,
};
use ports::requests::limits::FILE_TRANSFER_WAIT;
use prost::Message as _;
use proto_api::v1::{Attachment, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::edit::bulk;
use crate::stored::{EntryRecord, Owner, UploadGrant};
use crate::v1::{self, Ticket, TicketAttachment};
use crate::{Shared, Tickets};

const PREFIX: &str = "/ticket-files/";
const PURPOSE: TokenPurpose = TokenPurpose::TicketUpload;
pub(crate) const PATH_MS: u64 = 10 * MINUTE_MS;
/// The number of uploads that a node holds in memory.
const UPLOADS_MAX: usize = 8;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::CreateTicketUploadRequest => create_upload(service, request, call).await,
    v1::GetTicketDownloadRequest => get_download(service, request, call).await,
});

pub(crate) fn router(service: Shared) -> Router {
    let router = Router::new().route("/ticket-files/{token}", axum::routing::put(upload));
    router.with_state((service, Arc::new(Semaphore::new(UPLOADS_MAX))))
}

fn owner(ticket: &Ticket) -> Result<Address, Refusal> {
    if ticket.customer.is_empty() {
        return Err(not_allowed("a ticket without a customer cannot have files"));
    }
    Ok(ticket.identity())
}

#[dyn_async::dyn_async]
impl FileKeepers for Tickets {
    async fn ticket_exists(&self, ticket_id: &str) -> Result<bool, Refusal> {
        Ok(self.find(ticket_id).await?.is_some())
    }

    async fn shows_ticket(&self, caller: &Principal, ticket_id: &str) -> Result<bool, Refusal> {
        match self.visible(ticket_id, caller).await {
            Err(refused) if refused.reason() == ErrorReason::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }
}

impl Tickets {
    /// Describes the customer's files with these IDs, which the caller must be able to read already.
    /// The commit of their entry keeps them, through [`Self::keep_written`].
    pub(crate) async fn checked_files(
        &self,
        ticket: &Ticket,
        ids: &[String],
        caller: &Principal,
    ) -> Result<Vec<TicketAttachment>, Refusal> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let mut seen = BTreeSet::new();
        for id in ids {
            let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            require(is_id && seen.insert(id), "attachment_ids", "must be distinct IDs of files")?;
        }
        let files = &self.files;
        let owner = owner(ticket)?;
        if caller.role() != Role::Customer && !sees_everything(caller) {
            try_join_all(ids.iter().map(|id| files.check_access(caller, &owner, id))).await?;
        }
        let described = try_join_all(ids.iter().map(|id| files.attachment(&owner, id))).await?;
        Ok(described.into_iter().map(TicketAttachment::from_file).collect())
    }

    /// Keeps those of an entry's files that still exist for as long as a ticket.
    pub(crate) async fn keep_existing(
        &self,
        owner: &Address,
        content: &EntryRecord,
        ticket_id: &str,
    ) -> Result<(), Refusal> {
        self.keep_each(owner, content.file_ids(), ticket_id).await
    }

    /// Like [`Self::keep_with`], for all entries that a transaction gives a ticket.
    pub(crate) async fn keep_written(
        &self,
        writes: &mut Transaction,
        cell: u32,
        ticket: &Ticket,
    ) -> Result<(), Refusal> {
        let entries = writes.written::<EntryRecord>()?;
        let mut by_owner = BTreeMap::<Address, BTreeSet<String>>::new();
        for content in entries.iter().map(|written| &written.value) {
            if content.ticket_id == ticket.ticket_id {
                let ids = content.file_ids().into_iter().cloned();
                by_owner.entry(content.owner_in(ticket)).or_default().extend(ids);
            }
        }

        for (owner, ids) in by_owner {
            let ids = Vec::from_iter(ids);
            let others = self.files.keep_with(writes, cell, &owner, ids, &ticket.ticket_id).await?;
            self.keep_each(&owner, others.iter().collect(), &ticket.ticket_id).await?;
        }
        Ok(())
    }

    /// Like [`Self::keep_existing`], but as far as possible in a transaction of the ticket's `cell`.
    pub(crate) async fn keep_with(
        &self,
        writes: &mut Transaction,
        cell: u32,
        ticket: &Ticket,
        content: &EntryRecord,
    ) -> Result<(), Refusal> {
        let ids = Vec::from_iter(content.file_ids().into_iter().cloned());
        if ids.is_empty() {
            return Ok(());
        }
        let (owner, ticket_id) = (ticket.identity(), &ticket.ticket_id);
        let files = &self.files;
        let others = files.keep_with(writes, cell, &owner, ids, ticket_id).await?;
        self.keep_each(&owner, others.iter().collect(), ticket_id).await
    }

    async fn keep_each(
        &self,
        owner: &Address,
        ids: BTreeSet<&String>,
        ticket_id: &str,
    ) -> Result<(), Refusal> {
        if ids.is_empty() {
            return Ok(());
        }
        let files = &self.files;
        let mut keeps = Vec::new();
        for id in ids {
            keeps.push(files.keep(owner, id, ticket_id));
        }
        bulk::ignore_permanent(join_all(keeps).await)
    }

    /// Returns the owner of a new mail's files, if the caller may write to that customer.
    async fn new_mail_owner(
        &self,
        account: &str,
        customer: &str,
        caller: &Principal,
    ) -> Result<Address, Refusal> {
        let mail = v1::NewMail { to: vec![customer.to_owned()], ..v1::NewMail::default() };
        let recipients = mail.recipients(&self.own_addresses()?)?;
        let recipient = Address { account: account.to_owned(), customer: recipients.to.concat() };
        self.new_mail_record(&self.policy()?, &recipient, caller).await?;
        Ok(recipient)
    }

    /// Returns the grant in an upload path, unless it is forged or has expired.
    fn verify(&self, path: &str) -> Option<UploadGrant> {
        let token = self.context.verify_token(PURPOSE, path.strip_prefix(PREFIX)?).ok()?;
        UploadGrant::decode(token.payload.as_slice()).ok()
    }
}

async fn create_upload(
    service: &Tickets,
    request: &v1::CreateTicketUploadRequest,
    call: &ForwardCall,
) -> Result<v1::CreateTicketUploadResponse, Refusal> {
    let caller = principal(call)?;
    let mut grant = UploadGrant {
        name: request.name.clone(),
        size_bytes: request.size_bytes,
        expires_wall_ms: service.context.now_ms() + PATH_MS,
        uploader: caller.label(),
        ..UploadGrant::default()
    };
    if request.ticket_id.is_empty() && !request.account.is_empty() {
        let recipient = service.new_mail_owner(&request.account, &request.customer, caller).await?;
        grant.owner = Some(Owner { account: recipient.account, customer: recipient.customer });
    } else {
        let (_, found) = service.visible(&request.ticket_id, caller).await?;
        owner(found.value.ticket())?;
        grant.ticket_id = found.value.id();
    }
    let limit = service.files.size_bytes_max();
    if request.size_bytes > limit {
        let message = format!("the file exceeds the limit of {limit} bytes");
        return Err(refusal(ErrorReason::MessageTooLarge, message));
    }
    let token = service.context.sign_token(PURPOSE, &grant.encode_to_vec(), grant.expires_wall_ms);
    let path = format!("{PREFIX}{token}");
    Ok(v1::CreateTicketUploadResponse { path })
}

async fn store(
    service: &Tickets,
    uploads: &Semaphore,
    request: Request,
) -> Result<Attachment, Refusal> {
    let grant = service.verify(request.uri().path());
    let grant = grant.ok_or_else(|| permission_denied("the path is invalid or has expired"))?;
    let permit = timeout(Duration::from_secs(10), uploads.acquire()).await;
    let _permit = permit.map_err(|_| exhausted("uploads", UPLOADS_MAX))?;
    let size = grant.size_bytes as usize;
    let bytes = timeout(FILE_TRANSFER_WAIT, axum::body::to_bytes(request.into_body(), size)).await;
    let late = |_| refusal(ErrorReason::RequestTimeout, "the file did not arrive in time");
    let bytes = bytes.map_err(late)?.ok().filter(|bytes| bytes.len() == size);
    let bytes = bytes.ok_or_else(|| field_invalid("size_bytes", "differs from the body's size"))?;
    let (cell, owner) = match grant.owner {
        Some(Owner { account, customer }) => (None, Address { account, customer }),
        None => {
            let (cell, found) = service.read(&grant.ticket_id).await?;
            (Some(cell), owner(found.value.ticket())?)
        }
    };
    let files = &service.files;
    files.put_draft(&owner, cell, &grant.name, bytes, &grant.uploader).await
}

async fn upload(
    State((service, uploads)): State<(Shared, Arc<Semaphore>)>,
    request: Request,
) -> Response {
    let headers = [("content-type", "application/json"), ("cache-control", "no-store")];
    let refused = match store(&service, &uploads, request).await {
        Ok(file) => {
            let body = json!({
                "id": file.id, "name": file.name, "contentType": file.content_type,
                "sizeBytes": file.size_bytes.to_string(),
            });
            return (headers, body.to_string()).into_response();
        }
        Err(refused) => refused,
    };
    let (status, code) = match refused.reason() {
        _ if is_transient(&refused) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ErrorReason::PermissionDenied => (StatusCode::FORBIDDEN, "permission_denied"),
        _ => (StatusCode::BAD_REQUEST, "invalid_argument"),
    };
    let reason = reason_text(refused.reason());
    let body = json!({ "code": code, "message": refused.message, "reason": reason, "metadata": refused.metadata });
    (status, headers, [(REASON_HEADER, reason)], body.to_string()).into_response()
}

async fn get_download(
    service: &Tickets,
    request: &v1::GetTicketDownloadRequest,
    call: &ForwardCall,
) -> Result<v1::GetTicketDownloadResponse, Refusal> {
    let caller = principal(call)?;
    let id = &request.attachment_id;
    let files = &service.files;
    if request.sequence == 0
        && matches!(caller.role(), Role::Agent | Role::Supervisor | Role::Admin)
    {
        let owner = if request.ticket_id.is_empty() && !request.account.is_empty() {
            service.new_mail_owner(&request.account, &request.customer, caller).await?
        } else {
            owner(service.visible(&request.ticket_id, caller).await?.1.value.ticket())?
        };
        service.files.check_access(caller, &owner, id).await?;
        return Ok(v1::GetTicketDownloadResponse { url: files.url(&owner, id, PATH_MS)? });
    }
    let is_customer = caller.role() == Role::Customer;
    let (cell, found) = if is_customer {
        service.own_ticket(&request.ticket_id, caller).await?
    } else {
        service.visible(&request.ticket_id, caller).await?
    };
    let read = service.entry(cell, &found.value.id(), request.sequence).await?;
    let content = read.map(|read| read.value).unwrap_or_default();
    let entry = content.entry();
    let is_visible =
        !is_customer || found.value.ticket().shows_customer(entry, service.context.now_ms());
    if !is_visible || entry.attachments.iter().all(|file| file.id != *id) {
        return Err(not_found("attachment", id));
    }
    let url = files.url(&content.owner_in(found.value.ticket()), id, PATH_MS)?;
    Ok(v1::GetTicketDownloadResponse { url })
}
