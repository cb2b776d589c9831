//! Pure rules: what a thread from another help desk makes of a ticket.
//!
//! Invariant: an import changes a ticket's values only while no one has changed the ticket here.
//! Afterward it adds messages, and reopens the ticket for one that the customer wrote later.

use proto_api::v1::Priority;
use requests::limits::{SHORT_BYTES_MAX, TEXT_BYTES_MAX};
use requests::{normalize, validate};
use service_kit::portable::{self, Author, MBOX_ID_PREFIX, Mailbox, Message, Status, Thread};
use service_kit::{MailAddress, MailEnvelope, queue_config, truncate};
use text::is_blank;
use ticket_records::check::{self, SUBJECT_BYTES_MAX, TAGS_MAX};
use ticket_records::entities::cause_key;
use ticket_records::model::{Policy, one_line};

use crate::copy::{DEFAULT_SUBJECT, subject_of};
use crate::create::from_identity;
use crate::link::mail_of;
use crate::stored::{EntryRecord, Imported, RoutingState, TicketRecord};
use crate::v1::{ActorKind, EntryKind, Ticket, TicketSource, TicketStatus};

/// The limits of `TicketChanges.fields`.
const FIELDS_MAX: usize = 50;
const FIELD_BYTES_MAX: usize = 512;

/// Returns the unique key of a thread's ticket.
pub(crate) fn import_key(thread: &Thread) -> String {
    cause_key(&thread.customer.to_address(), &format!("import/{}", thread.id))
}

/// Returns the record with which a thread's ticket starts. It has no ID and no entry yet.
pub(crate) fn first_record(policy: &Policy, thread: &Thread) -> TicketRecord {
    let mut ticket = from_identity(policy, &thread.customer.to_address());
    ticket.problem = ticket.customer.is_empty();
    ticket.internal = thread.internal || thread.for_supervisors || ticket.problem;
    ticket.tier = 1;
    ticket.created_wall_ms = thread.created_ms;
    ticket.set_source(if thread.for_supervisors {
        TicketSource::Survey
    } else if ticket.problem {
        TicketSource::Manual
    } else {
        TicketSource::Conversation
    });
    // It gets a conversation when its customer writes, and sends no notices about its status.
    let routing = RoutingState {
        is_routed: !ticket.internal,
        is_dormant: !ticket.internal,
        ..RoutingState::default()
    };
    TicketRecord {
        cause: import_key(thread),
        routing: Some(routing),
        is_doubtful: thread.doubtful,
        shows_customer: !ticket.internal,
        imported: Some(Imported { source_id: thread.id.clone(), sequence: 0 }),
        ticket: Some(ticket),
        ..TicketRecord::default()
    }
}

/// Returns the first entry of an imported timeline.
pub(crate) fn creation(wall_ms: u64) -> EntryRecord {
    let mut content = EntryRecord::comment("", false);
    let entry = content.entry_mut();
    entry.set_kind(EntryKind::Created);
    entry.set_actor_kind(ActorKind::System);
    entry.wall_ms = wall_ms;
    content
}

fn mail_address(mailbox: &Mailbox) -> MailAddress {
    MailAddress { address: mailbox.address.clone(), name: mailbox.name.clone() }
}

/// Returns true for an internal message by staff, unless it went only to third parties. It must not
/// become a mail, which a reply could quote or staff could forward.
fn is_note(message: &Message, customer: &str) -> bool {
    let all = message.mail.iter().flat_map(|mail| mail.to.iter().chain(&mail.cc));
    let recipients = Vec::from_iter(all.map(|mailbox| normalize::customer(&mailbox.address)));
    let is_for_others =
        !recipients.is_empty() && recipients.iter().all(|address| address != customer);
    message.internal && message.author != Author::Customer && !is_for_others
}

/// Converts a message to an entry without files.
pub(crate) fn comment(message: &Message, customer: &str) -> EntryRecord {
    let mut content =
        EntryRecord::comment(truncate(&message.text, TEXT_BYTES_MAX), !message.internal);
    content.source_id.clone_from(&message.id);
    if let Some(mail) = message.mail.as_ref().filter(|_| !is_note(message, customer)) {
        let envelope = MailEnvelope {
            from: mail.from.as_ref().map(mail_address).unwrap_or_default(),
            to: mail.to.iter().map(mail_address).collect(),
            cc: mail.cc.iter().map(mail_address).collect(),
            subject: mail.subject.clone(),
            message_id: mail.message_id.clone(),
            references: mail.references.clone(),
            ..MailEnvelope::default()
        };
        let (mut headers, parts) = mail_of(&envelope, false);
        headers.from.take_if(|from| from.address.is_empty());
        headers.from_participant = message.author == Author::Customer
            && headers.from.is_some()
            && headers.sender() != customer;
        content.entry_mut().mail = Some(headers);
        content.mail = Some(parts);
    }
    let entry = content.entry_mut();
    entry.wall_ms = message.created_ms;
    entry.set_actor_kind(match message.author {
        Author::Customer => ActorKind::Customer,
        Author::Staff => ActorKind::Staff,
        Author::Bot => ActorKind::Bot,
        Author::System => ActorKind::System,
    });
    if let Some(staff) = message.staff.as_ref().filter(|_| message.author == Author::Staff) {
        entry.actor.clone_from(&staff.user);
        entry.actor_name = one_line(&staff.name, SHORT_BYTES_MAX);
    }
    content
}

/// Adds a thread's valid tags to `kept`, and notes the others.
fn tags(mut kept: Vec<String>, thread: &Thread, omissions: &mut Vec<String>) -> Vec<String> {
    for given in &thread.tags {
        let mut tag = [given.replace(',', " ")];
        match check::tags("a tag", &mut tag) {
            Err(refused) => omissions.push(refused.message),
            Ok(()) if kept.contains(&tag[0]) => {}
            Ok(()) if kept.len() < TAGS_MAX => kept.extend(tag),
            Ok(()) => omissions.push(format!("a tag is beyond the first {TAGS_MAX}")),
        }
    }
    kept.sort();
    kept
}

fn set_fields(ticket: &mut Ticket, thread: &Thread, omissions: &mut Vec<String>) {
    ticket.fields.clear();
    for (key, value) in thread.fields.iter().filter(|(_, value)| !value.is_empty()) {
        if ticket.fields.len() == FIELDS_MAX || validate::name("fields", key).is_err() {
            omissions.push(format!("a field has no valid key or is beyond the first {FIELDS_MAX}"));
            continue;
        }
        if value.len() > FIELD_BYTES_MAX {
            omissions.push(format!("the field {key} is shortened to {FIELD_BYTES_MAX} bytes"));
        }
        ticket.fields.insert(key.clone(), truncate(value, FIELD_BYTES_MAX).to_owned());
    }
}

/// Takes over a thread's assignee, queue and type, as far as the cluster has them.
fn set_responsible(
    ticket: &mut Ticket,
    policy: &Policy,
    thread: &Thread,
    omissions: &mut Vec<String>,
) {
    let mut assignee = thread.assignee.clone().unwrap_or_default();
    if policy.user(&assignee.user).is_some()
        && policy.eligible(&assignee.user, &ticket.account).is_none()
    {
        omissions.push("the account's residency excludes the assignee's site".to_owned());
        assignee.user.clear();
    }
    ticket.assignee_name = if assignee.user.is_empty() {
        String::new()
    } else {
        one_line(&assignee.name, SHORT_BYTES_MAX)
    };
    ticket.assignee = assignee.user;
    let queue = policy.routing.as_deref().and_then(|config| queue_config(config, &thread.queue));
    ticket.queue =
        queue.map_or_else(|| policy.default_queue(&ticket.account), |_| thread.queue.clone());
    let types = &policy.settings.types;
    let known = types.iter().find(|known| known.key == thread.type_key).or(types.first());
    ticket.r#type = known.map(|known| known.key.clone()).unwrap_or_default();
}

fn set_status(ticket: &mut Ticket, thread: &Thread, now_ms: u64) {
    let status = match thread.status {
        Status::New => TicketStatus::New,
        Status::Snoozed if thread.snoozed_until_ms == 0 => TicketStatus::Pending,
        Status::Snoozed if thread.snoozed_until_ms > now_ms => TicketStatus::Snoozed,
        Status::Open | Status::Snoozed => TicketStatus::Open,
        Status::Pending => TicketStatus::Pending,
        Status::Resolved => TicketStatus::Resolved,
    };
    ticket.set_status(status);
    ticket.resolved_wall_ms = if status == TicketStatus::Resolved { thread.resolved_ms } else { 0 };
    ticket.snoozed_until_wall_ms =
        if status == TicketStatus::Snoozed { thread.snoozed_until_ms } else { 0 };
    ticket.set_priority(match thread.priority {
        portable::Priority::Low => Priority::Low,
        portable::Priority::Normal => Priority::Normal,
        portable::Priority::High => Priority::High,
        portable::Priority::Urgent => Priority::Urgent,
    });
}

/// Takes over the values for which a part of a thread is the earliest or the latest so far.
/// Returns what was left out.
pub(crate) fn take_values(
    record: &mut TicketRecord,
    policy: &Policy,
    thread: &Thread,
) -> Vec<String> {
    let mut omissions = Vec::new();
    let ticket = record.ticket.get_or_insert_default();
    if thread.created_ms <= ticket.created_wall_ms {
        ticket.created_wall_ms = thread.created_ms;
        if !is_blank(&thread.subject) {
            ticket.subject = one_line(&thread.subject, SUBJECT_BYTES_MAX);
        }
    }
    if ticket.subject.is_empty() {
        let first = thread.messages.iter().find(|message| !message.internal);
        let derived = first.and_then(|first| subject_of(&comment(first, "")));
        ticket.subject = derived.unwrap_or_else(|| DEFAULT_SUBJECT.to_owned());
    }
    for (value, given) in [
        (&mut ticket.customer_name, &thread.customer_name),
        (&mut ticket.language, &thread.language),
    ] {
        if value.is_empty() {
            *value = one_line(given, SHORT_BYTES_MAX);
        }
    }
    // In a mailbox file, each mail has its own labels.
    if thread.id.starts_with(MBOX_ID_PREFIX) {
        ticket.tags = tags(std::mem::take(&mut ticket.tags), thread, &mut omissions);
    } else if thread.updated_ms >= ticket.updated_wall_ms {
        ticket.tags = tags(Vec::new(), thread, &mut omissions);
    }
    if thread.updated_ms >= ticket.updated_wall_ms {
        ticket.updated_wall_ms = thread.updated_ms;
        set_fields(ticket, thread, &mut omissions);
        set_responsible(ticket, policy, thread, &mut omissions);
        set_status(ticket, thread, policy.now_ms);
        policy.unassign_import(ticket);
        if !ticket.is_active() {
            ticket.wait_since(0);
        }
        record.public_wall_ms = thread.updated_ms;
    }
    omissions
}
