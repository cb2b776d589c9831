//! The records' keys and retention.
//!
//! Invariant: an ID or an index key contains a hash of a customer's address, never the address.

use kit::block_list::without_alias;
use kit::{Address, DAY_MS, DataClass, HOUR_MS, MINUTE_MS, hex};
use ports::requests::access::staff_mailbox::CHANNEL;
use ring::digest;

use crate::stored::{
    Account, Alias, Contact, DedupMarker, Health, InboundBacklog, Incoming, LastInbound, MailClaim,
    MailThread, OptOut, OutboxTask, PollCursor, Queued, RedeemedLink, Report, Routing, Sent,
    SiteState, SuspendedBody, SweepState, Synonym, Usage, WebhookLog,
};
use crate::v1::{ChannelSettings, Route, SuspendedMessage, SuspensionCause};

pub(crate) const WEEK_MS: u64 = 7 * DAY_MS;
/// How long reply windows, the IDs of sent messages and suspended automatic mail are kept.
pub(crate) const RETENTION_MS: u64 = 30 * DAY_MS;
/// How long an accepted message is kept, so that it can be sent again if the provider returns it.
const RETURNABLE_MS: u64 = HOUR_MS;

/// Returns 32 hexadecimal digits that identify a sequence of values.
pub(crate) fn hash(values: &[&str]) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for value in values {
        context.update(&(value.len() as u64).to_be_bytes());
        context.update(value.as_bytes());
    }
    hex(&context.finish().as_ref()[..16])
}

/// Returns an identity in the normal form that the engine uses.
pub(crate) fn identity(account: &str, customer: &str) -> Address {
    Address {
        account: account.to_owned(),
        customer: ports::requests::normalize::customer(customer),
    }
}

/// Returns the ID of the records that belong to an identity.
pub(crate) fn identity_id(identity: &Address) -> String {
    hash(&[&identity.account, &identity.customer])
}

/// Returns the index key of the records that are erased with an identity.
pub(crate) fn identity_key(identity: &Address) -> String {
    format!("identity/{}", identity_id(identity))
}

/// Returns the index key of the records that depend on an account.
pub(crate) fn account_key(account: &str) -> String {
    format!("account/{account}")
}

/// Returns the index key of the threads with a message that waits for an account's provider.
pub(crate) fn pending_key(account: &str) -> String {
    format!("pending/{account}")
}

/// Returns the prefix of the index keys that sort an account's contacts by time.
pub(crate) fn recent_prefix(account: &str) -> String {
    format!("recent/{account}/")
}

/// Returns the prefix of the IDs of a thread's messages. Those that wait have their ID as an index key.
pub(crate) fn queue_prefix(thread: &str) -> String {
    format!("{}/", hash(&[thread]))
}

pub(crate) fn queued_id(thread: &str, sequence: u32) -> String {
    format!("{}{sequence:010}", queue_prefix(thread))
}

/// Returns the prefix of the index keys of one account's suspended messages, or of all accounts' if
/// it is empty.
pub(crate) fn suspended_prefix(account: &str, is_automatic: bool) -> String {
    let list = if is_automatic { "automatic" } else { "waiting" };
    format!("{list}/{account}/")
}

/// Returns the cell that a ticket's ID names, such as 1 for `T1-1042`.
pub(crate) fn ticket_cell(ticket_id: &str) -> Option<u32> {
    ticket_id.strip_prefix('T')?.split_once('-')?.0.parse().ok()
}

/// Returns the name of the sealed value that holds an account's secret options.
pub(crate) fn secret_name(account: &str) -> String {
    format!("channel/{account}")
}

impl Account {
    pub(crate) fn settings(&self) -> ChannelSettings {
        self.settings.clone().unwrap_or_default()
    }
}

impl ChannelSettings {
    /// Returns every address that leads to a mailbox.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let main = self.options.get("address").into_iter().chain([&self.public_address]);
        main.chain(&self.aliases).filter(|address| !address.is_empty()).cloned().collect()
    }

    /// Returns how customers reach the account. The default is a mailbox's own address.
    pub(crate) fn public_address_or_own(&self) -> String {
        match self.options.get("address") {
            Some(own) if self.public_address.is_empty() => own.clone(),
            _ => self.public_address.clone(),
        }
    }
}

impl Route {
    pub(crate) fn identity(&self) -> Address {
        Address { account: self.account.clone(), customer: self.address.clone() }
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.account == other.account && self.address == other.address
    }
}

impl Routing {
    pub(crate) fn owner(&self) -> Address {
        Address { account: self.account.clone(), customer: self.customer.clone() }
    }

    pub(crate) fn route(&self) -> Route {
        self.route.clone().unwrap_or_default()
    }
}

impl Queued {
    pub(crate) fn customer(&self) -> Address {
        let owner = self.content.as_ref().map(|content| Address {
            account: content.owner_account.clone(),
            customer: content.owner_customer.clone(),
        });
        owner.unwrap_or_default()
    }

    /// Returns the only address that the message may go to, if it has one.
    pub(crate) fn fixed_recipient(&self) -> Option<Address> {
        let is_fixed = !self.recipient_account.is_empty();
        is_fixed.then(|| identity(&self.recipient_account, &self.recipient))
    }

    /// Returns the first of the mail addresses that staff have chosen.
    pub(crate) fn chosen_address(&self) -> Option<&str> {
        self.content.as_ref()?.mail.as_ref()?.to.first().map(String::as_str)
    }

    /// Returns true if the message goes wherever its customer is reached.
    pub(crate) fn follows_route(&self) -> bool {
        self.recipient_account.is_empty() && self.chosen_address().is_none()
    }

    /// Returns the ticket that an answer continues: the message's own, or the one of a transcript,
    /// whose thread is `transcript/TICKET/NUMBER`.
    pub(crate) fn continued_ticket(&self) -> Option<&str> {
        if self.is_ticket {
            return Some(&self.thread);
        }
        let (ticket_id, _) = self.thread.strip_prefix("transcript/")?.split_once('/')?;
        Some(ticket_id)
    }

    /// Returns true if the message is sent, and is kept only in case the provider returns it.
    pub(crate) fn is_accepted(&self) -> bool {
        self.accepted_wall_ms != 0
    }

    /// Returns true for a mail to a staff user.
    pub(crate) fn is_for_staff(&self) -> bool {
        self.thread.starts_with(crate::STAFF_THREAD_PREFIX)
    }

    /// Returns true if the message is an entry of a ticket, which shows its state.
    pub(crate) fn is_entry(&self) -> bool {
        self.is_ticket && self.sequence > 0
    }
}

impl Incoming {
    pub(crate) fn identity(&self) -> Address {
        Address { account: self.account.clone(), customer: self.sender.clone() }
    }

    pub(crate) fn owner(&self) -> Address {
        Address { account: self.owner_account.clone(), customer: self.owner_customer.clone() }
    }
}

impl OutboxTask {
    /// Creates a record that makes the outbox look at a ticket at `now_ms`.
    pub(crate) fn of_ticket(ticket_id: &str, account: &str, now_ms: u64) -> Self {
        Self {
            thread: ticket_id.to_owned(),
            is_ticket: true,
            account: account.to_owned(),
            due_wall_ms: now_ms.max(1),
            ..Self::default()
        }
    }
}

impl SuspendedMessage {
    /// Returns the value by which listings are sorted.
    pub(crate) fn position(&self) -> String {
        format!("{:013}/{}", self.received_wall_ms, self.id)
    }

    fn is_automatic(&self) -> bool {
        self.cause() == SuspensionCause::Automatic
    }

    /// Returns 0 for anything that could be a request, which only a person deletes.
    fn expiry_ms(&self) -> u64 {
        if self.is_automatic() { self.received_wall_ms + RETENTION_MS } else { 0 }
    }
}

impl SuspendedBody {
    pub(crate) fn entry(&self) -> SuspendedMessage {
        self.entry.clone().unwrap_or_default()
    }
}

impl DedupMarker {
    pub(crate) fn new(id: String, wall_ms: u64) -> Self {
        Self { id, wall_ms, message_cell: 0 }
    }
}

/// A record of which each of an account's cells can have a version.
pub(crate) trait Timestamped: kit::Entity {
    /// Returns the time of this version, in Unix milliseconds.
    fn wall_ms(&self) -> u64;
}

macro_rules! timestamped {
    ($($record:ty),*) => {$(
        impl Timestamped for $record {
            fn wall_ms(&self) -> u64 {
                self.wall_ms
            }
        }
    )*};
}

timestamped!(Alias, Contact, MailThread, DedupMarker, Synonym);

// These kinds are bounded by the number of accounts and sites.
kit::entity!(|account| Account { kind: CHANNEL, id: account.name.clone() });
kit::entity!(|health| Health {
    kind: "channel_health",
    reserved: true,
    id: health.account.clone(),
});
kit::entity!(|state| SiteState {
    kind: "channel_site",
    reserved: true,
    id: format!("{}/{}", state.account, state.site),
    index_keys: vec![account_key(&state.account)],
});
kit::entity!(|backlog| InboundBacklog {
    kind: "channel_backlog",
    reserved: true,
    id: format!("{}/{}", backlog.account, backlog.node),
});
kit::entity!(|log| WebhookLog {
    kind: "channel_webhooks",
    reserved: true,
    id: format!("{}/{}", log.account, log.node),
});
kit::entity!(|swept| SweepState {
    kind: "channel_swept",
    reserved: true,
    id: swept.account.clone(),
});
kit::entity!(|cursor| PollCursor {
    kind: "channel_cursor",
    reserved: true,
    id: cursor.account.clone(),
});

// Their timers delete these kinds.
kit::entity!(|queued| Queued {
    kind: "channel_queued",
    reserved: true,
    id: queued_id(&queued.thread, queued.sequence),
    index_keys: queued_keys(queued),
    // Many expire together, in one log entry.
    expires_at_ms: match queued.accepted_wall_ms {
        0 => 0,
        accepted_ms => (accepted_ms + RETURNABLE_MS).next_multiple_of(10 * MINUTE_MS),
    },
});
kit::entity!(|task| OutboxTask {
    kind: "channel_wake",
    reserved: true,
    id: task.thread.clone(),
    index_keys: task_keys(task),
    due_at_ms: task.due_wall_ms,
});
kit::entity!(|report| Report {
    kind: "channel_delivery",
    reserved: true,
    // The outbox's report replaces its previous one, so that a ticket gets them in order.
    id: if report.sent_id.is_empty() {
        hash(&[&report.ticket_id, &report.sequence.to_string()])
    } else {
        let state = report.reported_state.to_string();
        hash(&[&report.sent_id, &state, &report.recipient_hashes.concat()])
    },
    due_at_ms: report.due_wall_ms,
});

// Only the customer ends this kind.
kit::entity!(|opt_out| OptOut { kind: "channel_opt_out", reserved: true, id: opt_out.id.clone() });

// These kinds expire.
kit::entity!(|routing| Routing {
    kind: "channel_route",
    reserved: true,
    id: routing.ticket_id.clone(),
    index_keys: vec![identity_key(&routing.owner())],
    expires_at_ms: DataClass::Tickets.expiry(routing.used_wall_ms + RETENTION_MS),
});
kit::entity!(|marker| DedupMarker {
    kind: "channel_seen",
    reserved: true,
    id: marker.id.clone(),
    expires_at_ms: marker.wall_ms + WEEK_MS,
});
kit::entity!(|thread| MailThread {
    kind: "channel_mail_thread",
    reserved: true,
    id: thread.id.clone(),
    expires_at_ms: thread.wall_ms + RETENTION_MS,
});
kit::entity!(|claim| MailClaim {
    kind: "channel_mail_claim",
    reserved: true,
    id: claim.id.clone(),
    expires_at_ms: claim.wall_ms + WEEK_MS,
});
kit::entity!(|contact| Contact {
    kind: "channel_contact",
    reserved: true,
    id: contact.id.clone(),
    index_keys: contact_keys(contact),
    due_at_ms: contact.link_wall_ms,
    expires_at_ms: if contact.is_mailbox {
        DataClass::Profiles.expiry(contact.wall_ms)
    } else {
        contact.wall_ms + RETENTION_MS
    },
});
kit::entity!(|synonym| Synonym {
    kind: "channel_synonym",
    reserved: true,
    id: synonym.id.clone(),
    index_keys: vec![identity_key(&identity(&synonym.account, &synonym.customer))],
    expires_at_ms: DataClass::Profiles.expiry(synonym.wall_ms + RETENTION_MS),
});
kit::entity!(|usage| Usage {
    kind: "channel_usage",
    reserved: true,
    id: usage.id.clone(),
    expires_at_ms: usage.wall_ms + RETENTION_MS,
});
kit::entity!(|last_inbound| LastInbound {
    kind: "channel_heard",
    reserved: true,
    id: last_inbound.id.clone(),
    index_keys: Vec::from_iter(
        last_inbound.route.iter().map(|route| identity_key(&route.identity()))
    ),
    expires_at_ms: last_inbound.wall_ms + WEEK_MS,
});
kit::entity!(|alias| Alias {
    kind: "channel_alias",
    reserved: true,
    id: alias.id.clone(),
    expires_at_ms: alias.wall_ms + RETENTION_MS,
});
kit::entity!(|sent| Sent {
    kind: "channel_sent",
    reserved: true,
    id: sent.id.clone(),
    expires_at_ms: sent.wall_ms + RETENTION_MS + DAY_MS,
});
kit::entity!(|redeemed| RedeemedLink {
    kind: "channel_redeemed",
    reserved: true,
    id: redeemed.id.clone(),
    expires_at_ms: redeemed.expires_wall_ms + DAY_MS,
});
kit::entity!(|body| SuspendedBody {
    kind: "suspended_body",
    reserved: true,
    id: body.entry().id,
    index_keys: {
        let entry = body.entry();
        let mut keys = sender_keys(&identity(&entry.account, &entry.sender));
        keys.extend(body.size_key());
        if !body.remote_files.is_empty() && body.release_wall_ms == 0 {
            keys.push(crate::inbound::screening::suspended_files::INDEX_KEY.to_owned());
        }
        keys
    },
    due_at_ms: body.release_wall_ms,
    expires_at_ms: if body.release_wall_ms == 0 { body.entry().expiry_ms() } else { 0 },
});
kit::entity!(|entry| SuspendedMessage {
    kind: "suspended_message",
    reserved: true,
    id: entry.id.clone(),
    index_keys: vec![
        suspended_prefix("", entry.is_automatic()) + &entry.position(),
        suspended_prefix(&entry.account, entry.is_automatic()) + &entry.position(),
    ],
    expires_at_ms: entry.expiry_ms(),
});

/// Returns the keys of a sender and of the address that it is an alias of, which is erased with it.
fn sender_keys(sender: &Address) -> Vec<String> {
    let base = identity(&sender.account, &without_alias(&sender.customer));
    let mut keys = vec![identity_key(sender), identity_key(&base)];
    keys.dedup();
    keys
}

fn queued_keys(queued: &Queued) -> Vec<String> {
    let mut keys = vec![identity_key(&queued.customer())];
    keys.extend(queued.fixed_recipient().as_ref().map(identity_key));
    keys.dedup();
    keys.extend((!queued.is_accepted()).then(|| queued_id(&queued.thread, queued.sequence)));
    keys
}

/// The first key names the account on which the thread sends.
fn task_keys(task: &OutboxTask) -> Vec<String> {
    let accounts = [&task.account, &task.home_account].into_iter();
    let named = accounts.filter(|account| !account.is_empty());
    let mut keys = Vec::from_iter(named.map(|account| account_key(account)));
    keys.dedup();
    keys.extend(task.is_pending.then(|| pending_key(&task.account)));
    keys
}

/// The sender of a new mail does not wait at their screen, so an outage is not announced to them.
fn contact_keys(contact: &Contact) -> Vec<String> {
    if contact.is_mailbox && contact.ticket_id.is_empty() {
        Vec::new()
    } else {
        vec![format!("{}{:013}", recent_prefix(&contact.account), contact.wall_ms)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspended_mail_from_an_alias_is_found_under_the_plain_address() {
        let plain = identity("mail-us", "ann@example.com");
        let alias = identity("mail-us", "Ann+shop@example.com");
        assert_eq!(sender_keys(&alias), [identity_key(&alias), identity_key(&plain)]);
        assert_eq!(sender_keys(&plain), [identity_key(&plain)]);
    }
}
