//! The records' keys and retention.
//!
//! Invariant: an ID or an index key contains a hash of a customer's address, never the address.

use ring::digest;
use service_kit::{Address, Entity};

use crate::stored::{
    Account, Alias, Contact, Health, Heard, InboundBacklog, PollCursor, Progress, Redeemed,
    RejectedBody, Report, Rescan, Routing, Seen, Sent, SiteState, Status, Swept, Template, Usage,
    Wake,
};
use crate::v1::{ChannelSettings, RejectedMessage, Route};

pub(crate) const HOUR_MS: u64 = 3_600_000;
pub(crate) const DAY_MS: u64 = 24 * HOUR_MS;
pub(crate) const WEEK_MS: u64 = 7 * DAY_MS;
/// How long delivery state and rejected data are kept.
pub(crate) const RETENTION_MS: u64 = 30 * DAY_MS;

/// Returns 32 hexadecimal digits that identify a sequence of values.
pub(crate) fn hash(values: &[&str]) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for value in values {
        context.update(&(value.len() as u64).to_be_bytes());
        context.update(value.as_bytes());
    }
    hex(&context.finish().as_ref()[..16])
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns an identity in the normal form that the engine uses.
pub(crate) fn identity(account: &str, customer: &str) -> Address {
    Address { account: account.to_owned(), customer: requests::normalize::customer(customer) }
}

/// Returns the ID of the records that belong to an identity.
pub(crate) fn identity_id(identity: &Address) -> String {
    hash(&[&identity.account, &identity.customer])
}

/// Returns the index key of the open conversation that an identity owns.
pub(crate) fn open_key(owner: &Address) -> String {
    format!("open/{}", identity_id(owner))
}

/// Returns the index key of the unfinished conversations that depend on an account.
pub(crate) fn account_key(account: &str) -> String {
    format!("account/{account}")
}

/// Returns the index key of the rejected data from an identity.
pub(crate) fn sender_key(sender: &Address) -> String {
    format!("sender/{}", identity_id(sender))
}

pub(crate) fn status_id(conversation_id: &str, sequence: u64) -> String {
    format!("{conversation_id}/{sequence:020}")
}

pub(crate) fn template_id(conversation_id: &str, text: &str) -> String {
    format!("{conversation_id}/{}", hash(&[text]))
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

impl Wake {
    /// Creates a record that is due at `now_ms`.
    pub(crate) fn due(conversation_id: &str, account: &str, now_ms: u64) -> Self {
        Self {
            conversation_id: conversation_id.to_owned(),
            account: account.to_owned(),
            due_wall_ms: now_ms.max(1),
            is_pending: true,
        }
    }
}

impl RejectedMessage {
    /// Returns the value by which listings are sorted.
    pub(crate) fn position(&self) -> String {
        format!("{:013}/{}", self.received_wall_ms, self.id)
    }
}

fn after_finish(finished_wall_ms: u64) -> u64 {
    match finished_wall_ms {
        0 => 0,
        finished => finished + RETENTION_MS,
    }
}

/// Implements [`Entity`] from a kind, an ID and any of the trait's other methods.
macro_rules! entity {
    ($type:ty, $kind:literal, reserved: $reserved:literal, |$entity:ident| $id:expr
        $(, $method:ident -> $output:ty = $value:expr)*) => {
        impl Entity for $type {
            const KIND: &'static str = $kind;
            const RESERVED: bool = $reserved;

            fn id(&self) -> String {
                let $entity = self;
                $id
            }

            $(fn $method(&self) -> $output {
                let $entity = self;
                $value
            })*
        }
    };
}

// These kinds are bounded by the number of accounts and sites.
entity!(Account, "channel", reserved: false, |account| account.name.clone());
entity!(Health, "channel_health", reserved: true, |health| health.account.clone());
entity!(SiteState, "channel_site", reserved: true, |state| format!("{}/{}", state.account, state.site),
    index_keys -> Vec<String> = vec![account_key(&state.account)]);
entity!(InboundBacklog, "channel_backlog", reserved: true,
    |backlog| format!("{}/{}", backlog.account, backlog.node));
entity!(Swept, "channel_swept", reserved: true, |swept| swept.account.clone());
entity!(PollCursor, "channel_cursor", reserved: true, |cursor| cursor.account.clone());

// Their timers delete these kinds.
entity!(Rescan, "channel_rescan", reserved: true, |_rescan| "rescan".to_owned(),
    due_at_ms -> u64 = _rescan.due_wall_ms);
entity!(Wake, "channel_outbox", reserved: true, |wake| wake.conversation_id.clone(),
    due_at_ms -> u64 = wake.due_wall_ms,
    index_keys -> Vec<String> = Vec::from_iter(wake.is_pending.then(|| account_key(&wake.account))));
entity!(Report, "channel_report", reserved: true, |report| format!("{}/{}", report.sent_id, report.state),
    due_at_ms -> u64 = report.due_wall_ms);

// These kinds expire.
entity!(Routing, "channel_routing", reserved: true, |routing| routing.conversation_id.clone(),
    index_keys -> Vec<String> = routing_keys(routing),
    expires_at_ms -> u64 = after_finish(routing.finished_wall_ms));
entity!(Progress, "channel_progress", reserved: true, |progress| progress.conversation_id.clone(),
    expires_at_ms -> u64 = after_finish(progress.finished_wall_ms));
entity!(Seen, "channel_seen", reserved: true, |seen| seen.id.clone(),
    expires_at_ms -> u64 = seen.wall_ms + WEEK_MS);
entity!(Contact, "channel_contact", reserved: true, |contact| contact.id.clone(),
    expires_at_ms -> u64 = contact.wall_ms + RETENTION_MS);
entity!(Usage, "channel_usage", reserved: true, |usage| usage.id.clone(),
    expires_at_ms -> u64 = usage.wall_ms + RETENTION_MS);
entity!(Heard, "channel_heard", reserved: true, |heard| heard.id.clone(),
    expires_at_ms -> u64 = heard.wall_ms + WEEK_MS);
entity!(Alias, "channel_alias", reserved: true, |alias| alias.id.clone(),
    expires_at_ms -> u64 = alias.expires_wall_ms);
entity!(Status, "channel_status", reserved: true, |status| status_id(&status.conversation_id, status.sequence),
    expires_at_ms -> u64 = status.wall_ms + RETENTION_MS);
entity!(Sent, "channel_sent", reserved: true, |sent| sent.id.clone(),
    expires_at_ms -> u64 = sent.wall_ms + WEEK_MS);
entity!(Template, "channel_template", reserved: false, |template| template.id.clone(),
    expires_at_ms -> u64 = template.wall_ms + WEEK_MS + DAY_MS);
entity!(Redeemed, "channel_redeemed", reserved: true, |redeemed| redeemed.id.clone(),
    expires_at_ms -> u64 = redeemed.expires_wall_ms + DAY_MS);
entity!(RejectedBody, "rejected_body", reserved: true, |body| body.id.clone(),
    expires_at_ms -> u64 = body.wall_ms + RETENTION_MS);
entity!(RejectedMessage, "rejected_message", reserved: true, |message| message.id.clone(),
    index_keys -> Vec<String> = rejected_keys(message),
    expires_at_ms -> u64 = message.received_wall_ms + RETENTION_MS);

fn routing_keys(routing: &Routing) -> Vec<String> {
    if routing.finished_wall_ms != 0 {
        return Vec::new();
    }
    let routes = routing.route.iter().chain(&routing.home);
    let mut keys = Vec::from_iter(routes.map(|route| account_key(&route.account)));
    keys.dedup();
    keys.extend((!routing.is_closed).then(|| open_key(&routing.owner())));
    keys
}

/// Returns the prefix of the index keys of one account's rejected data, or of all if it is empty.
pub(crate) fn rejected_prefix(account: &str) -> String {
    format!("time/{account}/")
}

fn rejected_keys(entry: &RejectedMessage) -> Vec<String> {
    vec![
        rejected_prefix("") + &entry.position(),
        rejected_prefix(&entry.account) + &entry.position(),
        sender_key(&identity(&entry.account, &entry.sender)),
    ]
}
