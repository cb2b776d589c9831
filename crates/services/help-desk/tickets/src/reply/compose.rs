//! Composes the mails of staff, starts a ticket with one, and shows a stored mail. The rules are in
//! [`crate::reply::mail`].

use channels::OutboxMail;
use channels::mail_fields::{Recipients, is_own};
use customers::CustomerRequests as _;
use kit::{Address, Entity as _, Transaction, not_allowed, principal, require, truncate};
use ports::requests::errors::{field_invalid, not_found, refusal};
use ports::requests::{limits, validate};
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use types::text::is_blank;

use crate::edit::messages::{Comment, UNDO_MS};
use crate::edit::update::public_comment;
use crate::edit::writes::Changed;
use crate::edit::{Actor, Edit};
use crate::model::entities::newest_entries;
use crate::model::policy::{Policy, user_of};
use crate::model::start::from_identity;
use crate::model::state::TicketState;
use crate::model::{Correspondents, in_order_of_time};
use crate::reply::files::PATH_MS;
use crate::reply::mail::{company_zone, mailboxes, quote_heading, quoted_mail};
use crate::reply::thread::{ComposedMail, prefixed};
use crate::stored::{EntryRecord, MailParts, MailThread, TicketRecord};
use crate::v1::{
    self, EntryKind, MailHeaders, NewComment, NewMail, Ticket, TicketChanges, TicketChannel,
    TicketSource, TicketStatus,
};
use crate::{Shared, Tickets};

/// The number of a ticket's latest entries among which a reply looks for a mail to quote.
pub(crate) const QUOTABLE_ENTRIES: u32 = 50;
/// The total size of the inline images that a reply quotes. That fits logos, and leaves photos out.
const QUOTED_IMAGE_BYTES_MAX: u64 = 256 * 1024;
const BODY_NAME: &str = "message.html";

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::SendNewMailRequest where cell = recipient_cell(service, request)
        => send_new(service, request, call).await,
    v1::GetTicketMailRequest => get_mail(service, request, call).await,
});

/// Returns true if answering a mail continues another thread than the ticket's own: one with third
/// parties, or one that a merge has brought.
fn is_of_other_thread(earlier: &EntryRecord) -> bool {
    let entry = earlier.entry();
    let is_question = entry.actor_kind() == v1::ActorKind::Customer && !entry.is_doubtful();
    !entry.public || (is_question && !entry.copied_from.is_empty())
}

/// Returns the subject of a mail that answers or forwards `earlier`.
fn subject_of(record: &TicketRecord, mail: &NewMail, earlier: Option<&EntryRecord>) -> String {
    let ticket = record.ticket();
    let headers = earlier.and_then(|earlier| earlier.entry().mail.as_ref());
    let quoted = headers.map(|headers| &headers.subject).filter(|subject| !is_blank(subject));
    match quoted {
        _ if !mail.subject.is_empty() => mail.subject.clone(),
        _ if mail.forward_sequence != 0 => prefixed("Fwd", quoted.unwrap_or(&ticket.subject)),
        Some(subject) if earlier.is_some_and(is_of_other_thread) => prefixed("Re", subject),
        _ => record.mail().reply_subject(&ticket.subject),
    }
}

/// Removes files from a mail that is to be forwarded. A mistyped ID is refused, because the file that
/// it was meant for would be sent.
fn omit_files(forwarded: &mut EntryRecord, ids: &[String]) -> Result<(), Refusal> {
    let files = &mut forwarded.entry_mut().attachments;
    let are_known = ids.iter().all(|id| files.iter().any(|file| file.id == *id));
    require(are_known, "mail.omitted_attachment_ids", "must be files of the forwarded mail")?;
    files.retain(|file| !ids.contains(&file.id));
    Ok(())
}

/// Adds the mail that a mail quotes or forwards.
fn quote(comment: &mut Comment, mail: &mut ComposedMail, earlier: &EntryRecord) {
    let is_forward = mail.headers.forwarded;
    let parts = earlier.mail.clone().unwrap_or_default();
    if parts.html_file_id.is_empty() {
        mail.outbox.quoted_text.clone_from(&earlier.entry().text);
    }
    mail.outbox.quoted_html_file_id = parts.html_file_id;
    let mut files = earlier.entry().attachments.clone();
    files.retain(|file| comment.attachments.iter().all(|own| own.id != file.id));
    if is_forward {
        comment.attachments.extend(files);
        return;
    }

    let mut bytes_left = QUOTED_IMAGE_BYTES_MAX;
    for file in files {
        if !file.content_id.is_empty() && file.size_bytes <= bytes_left {
            bytes_left -= file.size_bytes;
            mail.quoted_images.push(file);
        }
    }
}

fn propose<'a>(
    thread: &MailThread,
    customer: &str,
    entries: impl ExactSizeIterator<Item = &'a v1::TicketEntry>,
    own: &[String],
) -> v1::ProposedRecipients {
    let author = (!thread.needs_recipient).then(|| thread.author(customer));
    let people = Correspondents { customer, author, merged_senders: &thread.merged_senders };
    let older = entries.len().saturating_sub(QUOTABLE_ENTRIES as usize);
    people.propose(entries.skip(older), |address| is_own(address, own))
}

impl Edit<'_> {
    /// Addresses a reply that was written in a mail's conversation. `earlier` has the stored entries,
    /// oldest first. Returns `None` if no one but the customer is proposed.
    pub(crate) fn address_reply(&self, earlier: &[EntryRecord]) -> Option<ComposedMail> {
        let ticket = &self.ticket;
        if ticket.channel() != TicketChannel::Email {
            return None;
        }
        let own = self.policy.channels.as_ref()?.own_addresses();
        let entries = Vec::from_iter(earlier.iter().chain(self.entries()));
        let entries = entries.into_iter().map(EntryRecord::entry);
        let v1::ProposedRecipients { to, cc, .. } =
            propose(&self.mail, &ticket.customer, entries, &own);
        if to.is_empty() || to.iter().chain(&cc).all(|address| *address == ticket.customer) {
            return None;
        }
        let subject = self.mail.reply_subject(&ticket.subject);
        let headers = MailHeaders {
            to: mailboxes(&to),
            cc: mailboxes(&cc),
            subject: subject.clone(),
            ..MailHeaders::default()
        };
        let references = self.mail.references.clone();
        let outbox = OutboxMail { subject, to, cc, references, ..OutboxMail::default() };
        Some(ComposedMail { headers, outbox, ..ComposedMail::default() })
    }
}

impl Tickets {
    /// Validates a message to a ticket's customer, and its files. On an email ticket, it
    /// composes the mail.
    pub(crate) async fn checked_reply(
        &self,
        record: &TicketRecord,
        given: &NewComment,
        mail: &NewMail,
        caller: &Principal,
    ) -> Result<Comment, Refusal> {
        let ticket = record.ticket();
        ticket.require_writable()?;
        let is_email = ticket.channel() == TicketChannel::Email;
        let has_recipients = !mail.to.is_empty() || !mail.cc.is_empty() || !mail.bcc.is_empty();
        let is_forward = mail.forward_sequence != 0;
        let problem = "can have recipients only on an email ticket";
        require(is_email || !(has_recipients || is_forward), "mail", problem)?;
        if !mail.omitted_attachment_ids.is_empty() {
            require(is_forward, "mail.omitted_attachment_ids", "can be set only for a forward")?;
            // A leader of the previous release would ignore the field, and send the files.
            if !self.policy()?.has_format_11() {
                return Err(not_allowed("a forward can omit files once the upgrade is finalized"));
            }
        }

        // Channels without HTML, previews and search need a text, so it is derived if it is missing.
        let (html, html_text) = self.render(&mail.html).await;
        let text = if is_blank(&given.text) && !html.is_empty() {
            truncate(&html_text, limits::TEXT_BYTES_MAX).to_owned()
        } else {
            given.text.clone()
        };
        if given.attachment_ids.is_empty() && !is_forward {
            validate::text(&text)?;
        }

        let attachments = self.checked_files(ticket, &given.attachment_ids, caller).await?;
        let mut comment = Comment { text, is_public: true, attachments, ..Comment::default() };
        if is_email {
            let mut composed = self.compose(record, mail, &mut comment).await?;
            self.attach_body(ticket, html, &mut comment, &mut composed, caller).await?;
            comment.mail = Some(composed);
        }
        Ok(comment)
    }

    /// Returns sanitized HTML and its text.
    async fn render(&self, html: &str) -> (String, String) {
        if html.is_empty() {
            return (String::new(), String::new());
        }
        let html = html.to_owned();
        let convert = move || {
            let clean = channel_adapter::html::sanitize_written(&html);
            let text = channel_adapter::html::to_text(&clean);
            (clean, text)
        };
        self.context.env.compute.run(convert).await
    }

    /// Addresses a mail, and adds its subject and its history.
    async fn compose(
        &self,
        record: &TicketRecord,
        mail: &NewMail,
        comment: &mut Comment,
    ) -> Result<ComposedMail, Refusal> {
        let ticket = record.ticket();
        let thread = record.mail();
        let own = self.own_addresses()?;
        let is_forward = mail.forward_sequence != 0;
        let mut recipients = mail.recipients(&own)?;
        let mut latest = self.latest_entries(record, QUOTABLE_ENTRIES).await?;
        // A redaction of 0.3.0 has marked only its entries.
        let is_redacted =
            thread.is_redacted || latest.iter().any(|content| content.entry().redactions > 0);

        let is_answered = |content: &EntryRecord| {
            mail.answered_sequence == 0 || content.entry().sequence <= mail.answered_sequence
        };
        if recipients.to.is_empty() {
            require(!is_forward, "mail.to", "is required to forward a mail")?;
            let proposed = self.default_recipients(record, &latest, is_answered)?;
            recipients.default_to(proposed.to, proposed.cc);
        }
        latest.retain(is_answered);

        let is_private = is_forward || thread.is_private(&ticket.customer, &recipients);
        let earlier = if is_forward {
            let mut forwarded = self.forwarded(record, mail.forward_sequence).await?;
            omit_files(&mut forwarded, &mail.omitted_attachment_ids)?;
            Some(forwarded)
        } else {
            quoted_mail(latest.into_iter().rev(), &ticket.customer, &recipients)
                .filter(|earlier| !thread.would_disclose(earlier, &recipients))
        };
        let continued =
            earlier.as_ref().filter(|earlier| is_private || is_of_other_thread(earlier));
        let references = match continued.and_then(|earlier| earlier.mail.as_ref()) {
            Some(parts) if !is_forward => parts.answer_references(),
            _ if is_private => Vec::new(),
            _ => thread.references.clone(),
        };

        // Nothing remembers a redacted secret, so no later mail can be searched for it. A reply
        // therefore repeats none.
        let earlier = if is_redacted && !is_forward { None } else { earlier };
        let subject = subject_of(record, mail, earlier.as_ref());
        let headers = MailHeaders {
            from: self.sender_address(record),
            to: mailboxes(&recipients.to),
            cc: mailboxes(&recipients.cc),
            bcc: mailboxes(&recipients.bcc),
            subject: subject.clone(),
            forwarded: is_forward,
            ..MailHeaders::default()
        };

        // Only a mail without chosen recipients can fail over to another channel.
        if !is_private && recipients.all().all(|address| *address == ticket.customer) {
            recipients = Recipients::default();
        }

        let Recipients { to, cc, bcc } = recipients;
        let outbox = OutboxMail { subject, to, cc, bcc, references, ..OutboxMail::default() };
        let mut composed = ComposedMail { headers, outbox, is_private, ..ComposedMail::default() };
        if let Some(earlier) = &earlier {
            let zone = company_zone(self.context.cluster.routing_config().as_deref(), ticket);
            composed.outbox.quote_heading =
                quote_heading(earlier, &ticket.language, &zone, is_forward);
            quote(comment, &mut composed, earlier);
        }
        Ok(composed)
    }

    /// Signs a mail, and stores its HTML if it needs any. The time to undo it starts now.
    async fn attach_body(
        &self,
        ticket: &Ticket,
        mut html: String,
        comment: &mut Comment,
        mail: &mut ComposedMail,
        caller: &Principal,
    ) -> Result<(), Refusal> {
        let author = self.author(caller).await?;
        let template = self.signature_template(&ticket.account)?;

        // A signature's template is HTML, so it turns a plain reply into HTML.
        if html.is_empty() && template.is_some() {
            html = format!("<div>{}</div>", channel_adapter::html::from_text(&comment.text));
        }
        if html.is_empty() {
            if !is_blank(&author.signature) {
                mail.signature = format!("\n\n{}", author.signature);
            }
        } else {
            let (signature, text) = author.sign(template.as_ref());
            html.push_str(&signature);
            mail.signature = text;
            if let Some(logo) = template.as_ref().and_then(crate::reply::signature::logo) {
                let id = &logo.attachment.id;
                mail.quoted_images.retain(|file| file.id != *id);
                comment.attachments.retain(|file| file.id != *id);
                comment.attachments.push(v1::TicketAttachment::from_file(logo.attachment.clone()));
                mail.small_files.push(logo);
            }

            // A file that the HTML shows is sent inline.
            for file in &mut comment.attachments {
                if html.contains(&format!("cid:{}", file.id)) {
                    file.content_id.clone_from(&file.id);
                }
            }

            // A small body commits with the reply. A large one is stored first, as a file.
            let (files, owner, html) = (&self.files, ticket.identity(), html.into());
            let file = match files.small_mail(BODY_NAME, &html) {
                Some(small) => {
                    let file = small.attachment.clone();
                    mail.small_files.push(small);
                    file
                }
                None => {
                    let id = files.put_mail(&owner, BODY_NAME, html).await?.id;
                    files.keep(&owner, &id, &ticket.ticket_id).await?
                }
            };
            mail.headers.has_html = true;
            mail.outbox.html_file_id.clone_from(&file.id);
            mail.parts = MailParts { html_file_id: file.id, ..MailParts::default() };
        }

        mail.undo_until_ms = self.context.now_ms() + UNDO_MS;
        Ok(())
    }

    /// Returns the writes that store the small files of a comment's mail.
    pub(crate) async fn body_writes(
        &self,
        ticket: &Ticket,
        comment: &Comment,
    ) -> Result<Transaction, Refusal> {
        let mut writes = Transaction::default();
        for file in comment.mail.iter().flat_map(|mail| &mail.small_files) {
            let (cell, id) = self.locate(&ticket.ticket_id)?;
            let files = &self.files;
            files.add_small(&mut writes, cell, &ticket.identity(), file, &id).await?;
        }
        Ok(writes)
    }

    async fn forwarded(
        &self,
        record: &TicketRecord,
        sequence: u32,
    ) -> Result<EntryRecord, Refusal> {
        let (cell, id) = self.locate(&record.id())?;
        let found = self.entry(cell, &id, sequence).await?.map(|found| found.value);
        let is_message = |content: &EntryRecord| {
            let entry = content.entry();
            entry.kind() == EntryKind::Comment && (entry.public || entry.mail.is_some())
        };
        let found = found.filter(|content| is_message(content) && content.owner.is_none());
        let problem = "must be a message of this ticket's customer or to them, and not a note";
        found.ok_or_else(|| field_invalid("mail.forward_sequence", problem))
    }

    /// Returns a ticket's `count` newest entries, oldest first.
    pub(crate) async fn latest_entries(
        &self,
        record: &TicketRecord,
        count: u32,
    ) -> Result<Vec<EntryRecord>, Refusal> {
        if record.last_sequence == 0 {
            return Ok(Vec::new());
        }
        let (cell, id) = self.locate(&record.id())?;
        let mut pages = self.context.store.pages(cell, newest_entries(&id, count));
        let count = count as usize;

        // A merge can have put any number of old copies after the newest mail. Whatever precedes
        // the ticket's own entries is older than those.
        let mut latest = Vec::new();
        let mut own_count = 0;
        while own_count < count
            && let Some(page) = pages.next_page::<EntryRecord>().await?
        {
            let earlier = page.into_iter().rev().map(|stored| stored.value);
            let earlier = Vec::from_iter(earlier);
            own_count +=
                earlier.iter().filter(|content| content.entry().copied_from.is_empty()).count();
            latest = in_order_of_time(earlier.into_iter().chain(latest), EntryRecord::entry);
            latest.drain(..latest.len().saturating_sub(count));
        }
        Ok(latest)
    }

    /// Returns who receives a reply that names no recipients, unless that has changed since the entries
    /// that it answers.
    fn default_recipients(
        &self,
        record: &TicketRecord,
        latest: &[EntryRecord],
        is_answered: impl Fn(&EntryRecord) -> bool,
    ) -> Result<v1::ProposedRecipients, Refusal> {
        let (answered, later): (Vec<_>, Vec<_>) =
            latest.iter().partition(|content| is_answered(content));
        let proposed = self.proposed_recipients(record, latest.iter().map(EntryRecord::entry))?;
        let expected =
            self.proposed_recipients(record, answered.into_iter().map(EntryRecord::entry))?;

        let is_merge = |content: &&EntryRecord| content.entry().kind() == EntryKind::Merged;
        let adds_senders = !record.mail().merged_senders.is_empty() && later.iter().any(is_merge);
        if adds_senders || proposed.to != expected.to || proposed.cc != expected.cc {
            let message = "a later mail has changed who would receive the reply; read the ticket \
                           again, or name the recipients";
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let problem = "is required, because the customer's address may not reach the author";
        require(!proposed.to.is_empty(), "mail.to", problem)?;
        Ok(proposed)
    }

    /// Returns who receives a reply that names no recipients. `entries` are in order of time.
    pub(crate) fn proposed_recipients<'a>(
        &self,
        record: &TicketRecord,
        entries: impl ExactSizeIterator<Item = &'a v1::TicketEntry>,
    ) -> Result<v1::ProposedRecipients, Refusal> {
        Ok(propose(record.mail(), &record.ticket().customer, entries, &self.own_addresses()?))
    }

    /// Returns the record with which a new mail to `recipient` starts, without an ID.
    pub(crate) async fn new_mail_record(
        &self,
        policy: &Policy,
        recipient: &Address,
        caller: &Principal,
    ) -> Result<TicketRecord, Refusal> {
        self.context.channel_account(&recipient.account)?;
        let channel = self.channels.info(&recipient.account);
        if !channel.as_ref().is_some_and(|channel| channel.is_email) {
            return Err(not_allowed("the channel account is not a mailbox"));
        }
        let mut ticket = from_identity(policy, recipient);
        ticket.set_source(TicketSource::Manual);
        ticket.connect(channel.as_ref(), TicketChannel::Email);
        self.check_contact(caller, recipient).await?;
        Ok(TicketRecord {
            ticket: Some(ticket),
            routing: Some(TicketState::offerable().into()),
            shows_customer: Box::pin(self.sees_customer(caller, recipient)).await,
            staff_creator: caller.label(),
            ..TicketRecord::default()
        })
    }
}

/// Returns the cell of a new mail's first recipient, who becomes the ticket's customer.
fn recipient_cell(service: &Tickets, request: &v1::SendNewMailRequest) -> Option<u32> {
    let recipients = request.mail.as_ref()?.recipients(&service.own_addresses().ok()?).ok()?;
    service.context.cluster.cell_for_customer(&request.account, recipients.to.first()?).ok()
}

async fn send_new(
    service: &Tickets,
    request: &v1::SendNewMailRequest,
    call: &ForwardCall,
) -> Result<v1::SendNewMailResponse, Refusal> {
    if let Some(Changed { ticket, entry }) = service.repeated(call, &request.request_id).await? {
        return Ok(v1::SendNewMailResponse { ticket, entry });
    }
    let caller = principal(call)?;
    let mail = request.mail.clone().unwrap_or_default();
    require(!is_blank(&mail.subject), "mail.subject", "is required")?;
    require(mail.forward_sequence == 0, "mail.forward_sequence", "must be 0 for a new mail")?;
    let recipients = mail.recipients(&service.own_addresses()?)?;
    let others = Vec::from_iter(recipients.all().skip(1).cloned());
    let customer = recipients.to.into_iter().next();
    let customer = customer.ok_or_else(|| field_invalid("mail.to", "is required"))?;
    let recipient = Address { account: request.account.clone(), customer };
    let policy = service.policy()?;
    let mut template = service.new_mail_record(&policy, &recipient, caller).await?;
    for customer in others {
        let other = Address { account: request.account.clone(), customer };
        service.check_contact(caller, &other).await?;
    }
    let ticket = template.ticket.get_or_insert_default();
    ticket.subject.clone_from(&mail.subject);
    // The author is involved, so they need not serve the queue.
    ticket.queue = service.context.channel_account(&recipient.account)?.queue.to_string();
    service.personalize(ticket, "", "").await;
    let context = &service.context;
    let home = context.cluster.cell_for_customer(&recipient.account, &recipient.customer)?;
    let cell =
        context.cell_for_request(call, &request.request_id, &recipient.account, home).await?;
    let given = public_comment(request.text.clone(), request.attachment_ids.clone());
    let changes = TicketChanges {
        status: TicketStatus::Pending.into(),
        assignee: Some(user_of(caller)),
        ..TicketChanges::default()
    };
    Box::pin(service.route_as_arrival(&policy, ticket, cell, &changes, &request.text)).await;

    let rule = || async {
        let mut record = template.clone();
        record.ticket.get_or_insert_default().ticket_id = service.next_id(cell).await?;
        let mut comment = service.checked_reply(&record, &given, &mail, caller).await?;
        comment.message_id.clone_from(&request.request_id);
        let body = service.body_writes(record.ticket(), &comment).await?;
        let mut edit = Edit::create(&policy, record, &changes, Actor::of(caller, &policy));
        edit.writes.append(body);
        let sequence = edit.comment(&comment)?;
        let (mut writes, ticket) = service.finish(edit)?;
        writes.audit_detail("ticket_id", ticket.ticket_id.clone());
        if request.from_draft {
            let sent = v1::Draft { version_id: request.request_id.clone(), ..Default::default() };
            writes.append(service.empty_draft(cell, sent, caller).await?);
        }
        let entry = Some(v1::TicketEntry { sequence, ..v1::TicketEntry::default() });
        Ok((writes, Changed { ticket: Some(ticket), entry }))
    };
    let sent = service.write_entry(call, cell, &request.request_id, rule).await?;
    let Changed { ticket, entry } = service.with_entry(sent).await?;
    Ok(v1::SendNewMailResponse { ticket, entry })
}

async fn get_mail(
    service: &Tickets,
    request: &v1::GetTicketMailRequest,
    call: &ForwardCall,
) -> Result<v1::GetTicketMailResponse, Refusal> {
    let (cell, found) = service.visible(&request.ticket_id, principal(call)?).await?;
    let read = service.entry(cell, &found.value.id(), request.sequence).await?;
    let content = read.map(|read| read.value).filter(|content| content.entry().mail.is_some());
    let content = content.ok_or_else(|| not_found("mail", &request.sequence.to_string()))?;
    let owner = content.owner_in(found.value.ticket());
    let parts = content.mail.clone().unwrap_or_default();
    let files = &service.files;
    let mut response = v1::GetTicketMailResponse::default();
    if !parts.original_file_id.is_empty() {
        response.original_url = files.url(&owner, &parts.original_file_id, PATH_MS)?;
    }
    if !parts.html_file_id.is_empty() {
        let (_, bytes) = files.get(&owner, &parts.html_file_id).await?;
        response.html = String::from_utf8_lossy(&bytes).into_owned();
    }
    for file in content.entry().attachments.iter().filter(|file| !file.content_id.is_empty()) {
        let url = files.url(&owner, &file.id, PATH_MS)?;
        response.image_urls.insert(file.content_id.clone(), url);
    }
    Ok(response)
}
