//! Inbound messages that wait for a person's decision, and the RPCs with which staff make it.
//!
//! Invariant: a mail with a valid reply token has the audience of its ticket, whose text it may quote.
//!
//! Invariant: only automatic mail expires, and no entry is dropped to make room. If the store is
//! full, the message stays at its provider, and for a mailbox one entry says so.

use std::sync::Arc;

use bytes::Bytes;
use channel_adapter::{InboundMessage, SenderCheck, Suspended, Suspicion};
use futures::future::join_all;
use kit::recovery::endings::Ending;
use kit::{
    CELL_WAIT, CONTROL_GROUP, Entity as _, Headroom, Merged, Order, Scan, Stored, Transaction,
    group_name, merged_page, not_allowed, principal, scan_below, sees_everything, truncate,
};
use ports::requests::errors::{is_transient, not_found, permission_denied, read_timed_out};
use ports::requests::limits::PageLimits;
use ports::requests::{normalize, validate};
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::inbound::compose::ID_BYTES_MAX;
use crate::inbound::files::ORIGINAL_NAME;
use crate::inbound::masking::{mask_mail, mask_text};
use crate::inbound::screening::Screening;
use crate::inbound::screening::suspended_room::no_room;
use crate::inbound::senders::form_user;
use crate::inbound::trail::Fate;
use crate::model::{hash, identity, suspended_prefix, ticket_cell};
use crate::outbound::reports::REASON_BYTES_MAX;
use crate::service::Channels;
use crate::stored::{DedupMarker, Download, Incoming, SuspendedBody};
use crate::tokens;
use crate::v1::{self, SuspendedMessage, SuspensionCause};

pub(crate) const RAW_BYTES_MAX: usize = 192 * 1024;
const TEXT_BYTES_MAX: usize = 16 * 1024;
/// The text that is kept of a mail that is only listed.
const EXCERPT_BYTES_MAX: usize = 512;
const SUBJECT_BYTES_MAX: usize = 256;
const PAGE: PageLimits = PageLimits { default: 100, max: 100 };
/// The pages of one cell that a listing reads to find entries that the caller may see.
const PAGES_MAX: usize = 10;
const UNLISTED_SUBJECT: &str = "More suspended mail is only in the mailbox";
const UNLISTED_REASON: &str = "this list was full, so later doubtful mail is missing from it";
const UNLISTED_ADVICE: &str = "Other mail still arrives. Delete or release suspended messages to \
    make room. Then look in the mailbox for requests that have arrived since the time of this \
    entry and have no ticket. To have one read again, move it to another folder and back.";

kit::declare_handlers!(|service: &Arc<Channels>, request, call| {
    v1::ListSuspendedMessagesRequest => list(service, request, call).await,
    v1::GetSuspendedMessageRequest => get(service, request, call).await,
    // Allowing the sender also writes to the control group, which is no nearer to the cell's leader.
    v1::ReleaseSuspendedMessageRequest
        where cell = cell_of(service, &request.id).ok().filter(|_| !request.always_allow)
        => release(service, request, call).await,
    v1::DeleteSuspendedMessageRequest where cell = cell_of(service, &request.id).ok()
        => delete(service, request, call).await,
});

pub(crate) fn remove(writes: &mut Transaction, id: &str) {
    writes.delete::<SuspendedMessage>(id).delete::<SuspendedBody>(id);
}

pub(crate) fn to_cause(cause: channel_adapter::SuspensionCause) -> SuspensionCause {
    match cause {
        channel_adapter::SuspensionCause::TooLarge => SuspensionCause::TooLarge,
        channel_adapter::SuspensionCause::Unreadable => SuspensionCause::Unreadable,
        channel_adapter::SuspensionCause::Automatic => SuspensionCause::Automatic,
    }
}

/// Describes a mail that is suspended as its `original`.
pub(crate) fn whole_mail(message: &InboundMessage, original: Bytes, reason: &str) -> Suspended {
    Suspended {
        sender: message.sender.clone(),
        reason: reason.to_owned(),
        size_bytes: original.len() as u64,
        raw: original,
        received_ms: message.mail.as_ref().map_or(0, |mail| mail.received_ms),
        reply_tokens: message.reply_tokens.clone(),
        reference: message.files_reference.clone(),
        ..Suspended::default()
    }
}

impl Channels {
    /// Reads suspended data as a request, or returns `None` if it has no usable sender.
    pub(crate) async fn read_suspended(
        &self,
        account: &str,
        raw: Bytes,
        cause: SuspensionCause,
    ) -> Result<Option<InboundMessage>, Refusal> {
        let adapter = self.connect(account).await?.adapter;
        let Some(mut message) = self.context.env.compute.run(move || adapter.release(&raw)).await
        else {
            return Ok(None);
        };
        if let Some(mail) = &mut message.mail {
            if cause == SuspensionCause::Forged {
                mail.sender_check = SenderCheck::Failed;
            }
            mail.is_bulk |= message.is_automatic;
            mail.is_generated |= cause == SuspensionCause::Automatic;
        }
        message.is_automatic = false;
        let has_sender = validate::customer_id(&normalize::customer(&message.sender)).is_ok();
        Ok(has_sender.then_some(message))
    }

    /// Returns the address under which a message is listed, allowed, exported and erased: that of a
    /// contact form's user, or else the sender's.
    fn author_of<'a>(&self, account: &str, message: &'a InboundMessage) -> &'a str {
        match form_user(message, &self.settings(account).form_senders) {
            Some(user) => &user.address,
            None => &message.sender,
        }
    }

    /// Suspends what an adapter could not read, or not read whole.
    pub(crate) async fn suspend_unread(
        &self,
        account: &str,
        data: Suspended,
    ) -> Result<Fate, Refusal> {
        let cause = to_cause(data.cause);
        let read = self.read_suspended(account, data.raw.clone(), cause).await?;

        // The words of a large answer reach its ticket at once. Its files wait for a release.
        if cause == SuspensionCause::TooLarge
            && let Some(mut start) = read.clone()
            && !self.is_own_mail(&start)
            && let Some(mail) = &mut start.mail
        {
            mail.suspicion = Some(Suspicion::TooLarge);
            mail.received_ms = data.received_ms;
            Box::pin(self.accept(account, &start, Screening::Required)).await?;
        }
        self.suspend_data(Transaction::default(), account, data, cause, read.as_ref()).await
    }

    /// Returns true if a mail says that one of the cluster's mailboxes has sent it. `From` does not
    /// show that, because contact forms and forgers use the same address.
    pub(crate) fn is_own_mail(&self, message: &InboundMessage) -> bool {
        let mailbox = message.mail.as_ref().map_or("", |mail| mail.sending_mailbox.as_str());
        !mailbox.is_empty() && self.is_own_address(mailbox)
    }

    /// Suspends a mail from one of the cluster's mailboxes, so that it opens and reopens nothing. A
    /// copy is automatic mail. A mail to one of them may hand a request over, and so never expires.
    pub(crate) async fn suspend_own_mail(
        &self,
        account: &str,
        message: &InboundMessage,
    ) -> Result<Fate, Refusal> {
        let Some(mail) = &message.mail else {
            return Ok(Fate::Ignored);
        };
        let cause = if mail.to.iter().any(|to| self.is_own_address(&to.address)) {
            SuspensionCause::Refused
        } else {
            SuspensionCause::Automatic
        };
        let reason = "one of your own mailboxes has sent the mail";
        self.suspend_whole_mail(account, message, cause, reason).await
    }

    /// Suspends an answer to a notification or an invitation. A person's answer never expires, because
    /// they may have meant it for a customer.
    pub(crate) async fn suspend_staff_answer(
        &self,
        account: &str,
        message: &InboundMessage,
    ) -> Result<Fate, Refusal> {
        let cause = if message.is_automatic {
            SuspensionCause::Automatic
        } else {
            SuspensionCause::Refused
        };
        let reason = "it answers a notification to staff, and has reached no customer";
        self.suspend_whole_mail(account, message, cause, reason).await
    }

    async fn suspend_whole_mail(
        &self,
        account: &str,
        message: &InboundMessage,
        cause: SuspensionCause,
        reason: &str,
    ) -> Result<Fate, Refusal> {
        let raw = message.mail.as_ref().map(|mail| mail.original.clone()).unwrap_or_default();
        let data = whole_mail(message, raw, reason);
        self.suspend_data(Transaction::default(), account, data, cause, Some(message)).await
    }

    /// Lists a mail that may quote a credential, with nothing but its sender and its size.
    pub(crate) async fn suspend_without_content(
        &self,
        account: &str,
        sender: &str,
        raw: &[u8],
        cause: SuspensionCause,
    ) -> Result<Fate, Refusal> {
        let start = String::from_utf8_lossy(&raw[..raw.len().min(RAW_BYTES_MAX)]);
        let key = hash(&[account, sender, &start]);
        let reason = "it may quote a personal link or code, so its content was not kept";
        let entry = SuspendedMessage {
            sender: truncate(sender, ID_BYTES_MAX).to_owned(),
            size_bytes: raw.len() as u64,
            cause: cause.into(),
            ..self.new_entry(account, &key, reason)?
        };
        let mut writes = Transaction::default();
        writes.create(&DedupMarker::new(key, entry.received_wall_ms));
        self.store_suspended(writes, entry, SuspendedBody::default()).await
    }

    /// Suspends a message that no customer can be found for.
    pub(crate) async fn suspend_senderless(
        &self,
        account: &str,
        message: &InboundMessage,
        reason: String,
    ) -> Result<Fate, Refusal> {
        let original = message.mail.as_ref().map(|mail| mail.original.clone());
        let original = original.filter(|original| !original.is_empty());
        let raw = original.unwrap_or_else(|| Bytes::from(message.text.clone()));
        let data = Suspended {
            sender: message.sender.clone(),
            reason,
            size_bytes: raw.len() as u64,
            raw,
            reply_tokens: message.reply_tokens.clone(),
            ..Suspended::default()
        };
        self.suspend_data(Transaction::default(), account, data, SuspensionCause::Unreadable, None)
            .await
    }

    /// Returns a new entry without its cause and its content. `key` is the same for a redelivery.
    fn new_entry(
        &self,
        account: &str,
        key: &str,
        reason: &str,
    ) -> Result<SuspendedMessage, Refusal> {
        // An account that has left the routing configuration has no cell, and its data is refused.
        let cell = self.account_cell(account)?;
        Ok(SuspendedMessage {
            id: format!("{cell}-{key}"),
            account: account.to_owned(),
            reason: truncate(reason, REASON_BYTES_MAX).to_owned(),
            received_wall_ms: self.context.now_ms(),
            ..SuspendedMessage::default()
        })
    }

    /// Keeps data, with the message that it could become, and commits `writes` with it. A
    /// redelivery is ignored, even after a person has decided about the first one.
    pub(crate) async fn suspend_data(
        &self,
        mut writes: Transaction,
        account: &str,
        data: Suspended,
        cause: SuspensionCause,
        read: Option<&InboundMessage>,
    ) -> Result<Fate, Refusal> {
        let start = data.raw.slice(..data.raw.len().min(RAW_BYTES_MAX));
        let content = String::from_utf8_lossy(&start).into_owned();
        let key = hash(&[account, &data.sender, &data.size_bytes.to_string(), &content]);
        let sender = read.map_or(data.sender.as_str(), |message| self.author_of(account, message));
        let mail = read.and_then(|message| message.mail.as_deref());
        let subject = mail.map_or(&data.subject, |mail| &mail.subject);
        let references = mail.map(|mail| mail.ticket_references.as_slice()).unwrap_or_default();
        let entry = SuspendedMessage {
            sender: truncate(sender, ID_BYTES_MAX).to_owned(),
            size_bytes: data.size_bytes,
            cause: cause.into(),
            subject: mask_text(truncate(subject, SUBJECT_BYTES_MAX)),
            releasable: read.is_some(),
            ticket_id: self.answered_ticket(account, sender, &data.reply_tokens, references).await,
            ..self.new_entry(account, &key, &data.reason)?
        };
        let mut file_id = String::new();
        let has_room = self.has_room_for_content(account).await?;
        let is_only_listed = !has_room && !data.reference.is_empty();
        if start.len() < data.raw.len() && !is_only_listed {
            if !has_room {
                return Err(no_room());
            }
            let owner = identity(account, &entry.sender);
            match self.files.put_inbound(&owner, ORIGINAL_NAME, data.raw.clone(), true).await {
                Ok(file) => file_id = file.id,
                Err(refused) if is_transient(&refused) && data.reference.is_empty() => {
                    return Err(refused);
                }
                // The provider keeps the rest, or it can never be stored.
                Err(refused) => self.context.log_failure("keep a suspended mail whole", &refused),
            }
        }
        writes.create(&DedupMarker::new(key, entry.received_wall_ms));
        let text_bytes_max = if is_only_listed { EXCERPT_BYTES_MAX } else { TEXT_BYTES_MAX };
        let body = SuspendedBody {
            raw: if is_only_listed { Bytes::new() } else { start },
            file_id,
            reference: data.reference,
            received_ms: data.received_ms,
            text: read.map_or("", |message| truncate(&message.text, text_bytes_max)).to_owned(),
            ..SuspendedBody::default()
        };
        self.store_suspended(writes, entry, body).await
    }

    /// Keeps an automatic mail without a ticket, or a message that the cluster has refused.
    pub(crate) async fn suspend_incoming(
        &self,
        incoming: &Incoming,
        reason: &str,
    ) -> Result<Fate, Refusal> {
        let cause = if incoming.is_automatic {
            SuspensionCause::Automatic
        } else {
            incoming.objection().map_or(SuspensionCause::Refused, |(cause, _)| cause)
        };
        self.suspend_incoming_as(Transaction::default(), incoming, Vec::new(), cause, reason).await
    }

    /// Keeps a message whose files are stored or among `remote_files`, and commits `writes` with it.
    pub(crate) async fn suspend_incoming_as(
        &self,
        writes: Transaction,
        incoming: &Incoming,
        remote_files: Vec<Download>,
        cause: SuspensionCause,
        reason: &str,
    ) -> Result<Fate, Refusal> {
        let mail = incoming.mail.as_ref();
        let original = mail.and_then(|mail| mail.original.as_ref());
        let references = mail.map(|mail| mail.ticket_references.as_slice()).unwrap_or_default();
        let Incoming { account, sender, reply_tokens, .. } = incoming;
        let entry = SuspendedMessage {
            sender: sender.clone(),
            size_bytes: original.map_or(incoming.text.len() as u64, |file| file.size_bytes),
            cause: cause.into(),
            subject: mail.map_or("", |mail| truncate(&mail.subject, SUBJECT_BYTES_MAX)).to_owned(),
            releasable: true,
            ticket_id: self.answered_ticket(account, sender, reply_tokens, references).await,
            ..self.new_entry(account, &incoming.id, reason)?
        };
        let body = SuspendedBody {
            message: Some(incoming.clone()),
            remote_files,
            ..SuspendedBody::default()
        };
        self.store_suspended(writes, entry, body).await
    }

    /// Skips a mail that there is no room to suspend, so that later mail still arrives. One
    /// entry for each account, which may exceed the quota, tells staff to look in the mailbox.
    pub(crate) async fn leave_in_mailbox(&self, account: &str) -> Result<Fate, Refusal> {
        let cell = self.account_cell(account)?;
        let entry = SuspendedMessage {
            cause: SuspensionCause::Refused.into(),
            subject: UNLISTED_SUBJECT.to_owned(),
            ..self.new_entry(account, &hash(&[account, "unlisted"]), UNLISTED_REASON)?
        };
        if self.context.store.get::<SuspendedMessage>(cell, &entry.id).await?.is_none() {
            let mut writes = Transaction::default();
            writes.create(&entry).use_reserve();
            let text = UNLISTED_ADVICE.to_owned();
            writes.put(&SuspendedBody { entry: Some(entry), text, ..SuspendedBody::default() });
            // A conflict means that another lane has created the entry.
            self.context.store.commit(cell, writes).await?;
        }
        self.metrics.count_inbound(account, "unlisted");
        Ok(Fate::Unlisted)
    }

    /// Returns true if another of the account's cells has received the message of an entry.
    async fn was_suspended_elsewhere(
        &self,
        cell: u32,
        entry: &SuspendedMessage,
    ) -> Result<bool, Refusal> {
        let (_, key) = entry.id.split_once('-').unwrap_or_default();
        let mut others = self.context.cluster.account_cells(&entry.account)?;
        others.retain(|other| *other != cell);
        for other in others {
            let id = format!("{other}-{key}");
            let (seen, listed) = futures::try_join!(
                self.get_available::<DedupMarker>(other, key),
                self.get_available::<SuspendedMessage>(other, &id),
            )?;
            if seen.is_some() || listed.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stores an entry, unless a precondition in `writes` shows that it is a redelivery.
    async fn store_suspended(
        &self,
        mut writes: Transaction,
        entry: SuspendedMessage,
        mut body: SuspendedBody,
    ) -> Result<Fate, Refusal> {
        let account = entry.account.clone();
        let cell = self.account_cell(&account)?;
        if self.was_suspended_elsewhere(cell, &entry).await? {
            self.metrics.count_inbound(&account, "duplicate");
            return Ok(Fate::Duplicate);
        }
        self.check_room_to_suspend(cell)?;
        writes.put(&entry);
        body.entry = Some(entry.clone());
        // A flood of spam must not use the room that replies and workers need.
        writes.put(&body).use_headroom(Headroom::Traffic);
        if self.context.store.commit(cell, writes).await?.is_none() {
            self.metrics.count_inbound(&account, "duplicate");
            return Ok(Fate::Duplicate);
        }

        self.metrics.count_inbound(&account, "suspended");
        self.context
            .tolerate("note a suspended mail in its ticket", self.tell_ticket(&entry).await);
        Ok(Fate::Suspended { cause: entry.cause(), id: entry.id })
    }

    /// Returns the ticket of the first valid reply token, or else of a quoted reference if the sender
    /// takes part in it, or else an empty string. A ticket that cannot be read counts, so that the mail
    /// is shown to no one else.
    async fn answered_ticket(
        &self,
        account: &str,
        sender: &str,
        reply_tokens: &[String],
        references: &[String],
    ) -> String {
        let mut named = Vec::new();
        for token in reply_tokens {
            named.extend(tokens::replied_to(&self.context, token).map(|id| (id, true)));
        }
        for reference in references {
            named.extend(tokens::referenced(&self.context, reference).map(|id| (id, false)));
        }

        for (id, has_token) in named {
            let found = timeout(CELL_WAIT, async { self.tickets.get()?.thread(&id).await }).await;
            match found {
                Ok(Ok(Some(thread)))
                    if self.shares_residency(&thread.customer.account, account)
                        && (has_token || thread.lists(&normalize::customer(sender))) =>
                {
                    return thread.ticket_id;
                }
                Ok(Ok(_)) => {}
                Ok(Err(_)) | Err(_) => return id,
            }
        }
        String::new()
    }

    /// Shows in an entry's ticket that it is suspended, unless no person has written it.
    async fn tell_ticket(&self, entry: &SuspendedMessage) -> Result<(), Refusal> {
        if entry.ticket_id.is_empty()
            || entry.cause() == SuspensionCause::Automatic
            || !self.finds_ticket_first()
        {
            return Ok(());
        }
        let tickets = self.tickets.get()?;
        let may_be_request = entry.cause() != SuspensionCause::Blocked;
        let noting = tickets.note_suspended(&entry.ticket_id, may_be_request);
        timeout(CELL_WAIT, noting).await.map_err(|_| read_timed_out())?
    }

    /// Returns true if a caller sees an entry: with its ticket if it has one, and else with its account.
    async fn shows(&self, caller: &Principal, entry: &SuspendedMessage) -> Result<bool, Refusal> {
        let mut sees_ticket = None;
        if !entry.ticket_id.is_empty() && !sees_everything(caller) {
            let tickets = self.tickets.get()?;
            let found = timeout(CELL_WAIT, tickets.is_visible(&entry.ticket_id, caller)).await;
            sees_ticket = found.map_err(|_| read_timed_out())??;
        }
        Ok(match sees_ticket {
            Some(sees_ticket) => sees_ticket && self.context.may_serve(caller, &entry.account),
            None => self.context.may_see_account(caller, &entry.account),
        })
    }
}

impl SuspendedBody {
    /// Returns the start of the message's plain text.
    pub(crate) fn plain_text(&self) -> String {
        self.message.as_ref().map_or_else(|| self.text.clone(), |message| message.text.clone())
    }
}

async fn list(
    service: &Channels,
    request: &v1::ListSuspendedMessagesRequest,
    call: &ForwardCall,
) -> Result<v1::ListSuspendedMessagesResponse, Refusal> {
    let caller = principal(call)?;
    let prefix = suspended_prefix(&request.account, request.automatic);
    let size = PAGE.size(request.page_size);
    let scan = Scan {
        reverse: true,
        limit: size as u32,
        ..Scan::prefix(SuspendedMessage::KIND, Order::IndexKey, &prefix)
    };
    let store = &service.context.store;
    let position = |entry: &SuspendedMessage| entry.position();
    let select = |entry: SuspendedMessage| {
        let has_ticket = !entry.ticket_id.is_empty();
        (has_ticket || service.context.may_see_account(caller, &entry.account)).then_some(entry)
    };
    let read = |cell, below: String| {
        store.scan_run(cell, scan_below(&scan, &prefix, &below), PAGES_MAX, position, select)
    };
    let Merged { rows, next_page_token, mut missing_cells } =
        merged_page(&store.cells(), &request.page_token, size, read).await?;

    let mut checks = Vec::new();
    for entry in &rows {
        checks.push(service.shows(caller, entry));
    }
    let verdicts = join_all(checks).await;
    let mut messages = Vec::new();
    for (entry, verdict) in rows.into_iter().zip(verdicts) {
        match verdict {
            Ok(true) => messages.push(entry),
            Ok(false) => {}
            Err(_) => missing_cells.extend(ticket_cell(&entry.ticket_id).map(group_name)),
        }
    }
    missing_cells.sort();
    missing_cells.dedup();
    Ok(v1::ListSuspendedMessagesResponse { messages, next_page_token, missing_cells })
}

/// Returns the cell that an entry's ID names.
fn cell_of(service: &Channels, id: &str) -> Result<u32, Refusal> {
    let cell = id.split_once('-').and_then(|(cell, _)| cell.parse().ok());
    let cell =
        cell.filter(|cell| *cell != CONTROL_GROUP && !service.context.store.lacks_cell(*cell));
    cell.ok_or_else(|| not_found(SuspendedMessage::KIND, id))
}

/// Returns a message that is still suspended, if the caller may see it.
async fn visible(
    service: &Channels,
    id: &str,
    call: &ForwardCall,
) -> Result<Stored<SuspendedBody>, Refusal> {
    let caller = principal(call)?;
    let body = service.context.store.get::<SuspendedBody>(cell_of(service, id)?, id).await?;
    if let Some(body) = body.filter(|body| body.value.release_wall_ms == 0)
        && service.shows(caller, &body.value.entry()).await?
    {
        return Ok(body);
    }
    Err(not_found(SuspendedMessage::KIND, id))
}

async fn get(
    service: &Channels,
    request: &v1::GetSuspendedMessageRequest,
    call: &ForwardCall,
) -> Result<v1::GetSuspendedMessageResponse, Refusal> {
    let body = visible(service, &request.id, call).await?.value;
    let text = mask_text(&body.plain_text());
    // The stored data keeps its reply tokens, with which a released mail finds its ticket.
    let raw = if body.message.is_some() { Bytes::from(text.clone()) } else { mask_mail(&body.raw) };
    Ok(v1::GetSuspendedMessageResponse { message: body.entry, raw, text })
}

async fn release(
    service: &Channels,
    request: &v1::ReleaseSuspendedMessageRequest,
    call: &ForwardCall,
) -> Result<v1::ReleaseSuspendedMessageResponse, Refusal> {
    if request.always_allow && principal(call)?.role() == Role::Agent {
        return Err(permission_denied("only supervisors and admins can always allow a sender"));
    }
    let cell = cell_of(service, &request.id)?;
    let rule = || async {
        let body = visible(service, &request.id, call).await?;
        let entry = body.value.entry();
        if !entry.releasable {
            return Err(not_allowed("a message without a sender or content cannot be released"));
        }
        if request.always_allow {
            service.allow_sender(&entry.account, &entry.sender, call).await?;
        }
        let release_wall_ms = service.context.now_ms();
        let released = SuspendedBody { release_wall_ms, attempts: 0, ..body.value.clone() };
        let mut writes = Transaction::default();
        writes.update(&body, &released).delete::<SuspendedMessage>(&entry.id).use_reserve();
        Ok((writes, v1::ReleaseSuspendedMessageResponse {}))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await
}

async fn delete(
    service: &Channels,
    request: &v1::DeleteSuspendedMessageRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteSuspendedMessageResponse, Refusal> {
    let cell = cell_of(service, &request.id)?;
    let rule = || async {
        let body = visible(service, &request.id, call).await?;
        let mut writes = Transaction::default();
        remove(writes.require_unchanged(&body), &request.id);
        let now_ms = service.context.now_ms();
        writes.outlast_restores(&Ending::without::<SuspendedMessage>(&request.id, now_ms));
        writes.outlast_restores(&Ending::without::<SuspendedBody>(&request.id, now_ms));
        Ok((writes, v1::DeleteSuspendedMessageResponse {}))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await
}
