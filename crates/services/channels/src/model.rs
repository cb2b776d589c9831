//! The records' keys and retention.
//!
//! Invariant: an ID or an index key contains a hash of a customer's address, never the address.

use ring::digest;
use service_kit::{Address, DAY_MS, hex};

use crate::stored::{
    Account, Alias, Contact, Health, Heard, InboundBacklog, PollCursor, Progress, Redeemed,
    RejectedBody, Report, Rescan, Routing, Seen, Sent, SiteState, Status, Swept, Template, Usage,
    Wake,
};
use crate::v1::{ChannelSettings, RejectedMessage, Route};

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

// These kinds are bounded by the number of accounts and sites.
service_kit::entity!(|account| Account { kind: "channel", id: account.name.clone() });
service_kit::entity!(|health| Health {
    kind: "channel_health",
    reserved: true,
    id: health.account.clone(),
});
service_kit::entity!(|state| SiteState {
    kind: "channel_site",
    reserved: true,
    id: format!("{}/{}", state.account, state.site),
    index_keys: vec![account_key(&state.account)],
});
service_kit::entity!(|backlog| InboundBacklog {
    kind: "channel_backlog",
    reserved: true,
    id: format!("{}/{}", backlog.account, backlog.node),
});
service_kit::entity!(|swept| Swept {
    kind: "channel_swept",
    reserved: true,
    id: swept.account.clone(),
});
service_kit::entity!(|cursor| PollCursor {
    kind: "channel_cursor",
    reserved: true,
    id: cursor.account.clone(),
});

// Their timers delete these kinds.
service_kit::entity!(|rescan| Rescan {
    kind: "channel_rescan",
    reserved: true,
    id: "rescan".to_owned(),
    due_at_ms: rescan.due_wall_ms,
});
service_kit::entity!(|wake| Wake {
    kind: "channel_outbox",
    reserved: true,
    id: wake.conversation_id.clone(),
    index_keys: Vec::from_iter(wake.is_pending.then(|| account_key(&wake.account))),
    due_at_ms: wake.due_wall_ms,
});
service_kit::entity!(|report| Report {
    kind: "channel_report",
    reserved: true,
    id: format!("{}/{}", report.sent_id, report.state),
    due_at_ms: report.due_wall_ms,
});

// These kinds expire.
service_kit::entity!(|routing| Routing {
    kind: "channel_routing",
    reserved: true,
    id: routing.conversation_id.clone(),
    index_keys: routing_keys(routing),
    expires_at_ms: after_finish(routing.finished_wall_ms),
});
service_kit::entity!(|progress| Progress {
    kind: "channel_progress",
    reserved: true,
    id: progress.conversation_id.clone(),
    expires_at_ms: after_finish(progress.finished_wall_ms),
});
service_kit::entity!(|seen| Seen {
    kind: "channel_seen",
    reserved: true,
    id: seen.id.clone(),
    expires_at_ms: seen.wall_ms + WEEK_MS,
});
service_kit::entity!(|contact| Contact {
    kind: "channel_contact",
    reserved: true,
    id: contact.id.clone(),
    expires_at_ms: contact.wall_ms + RETENTION_MS,
});
service_kit::entity!(|usage| Usage {
    kind: "channel_usage",
    reserved: true,
    id: usage.id.clone(),
    expires_at_ms: usage.wall_ms + RETENTION_MS,
});
service_kit::entity!(|heard| Heard {
    kind: "channel_heard",
    reserved: true,
    id: heard.id.clone(),
    expires_at_ms: heard.wall_ms + WEEK_MS,
});
service_kit::entity!(|alias| Alias {
    kind: "channel_alias",
    reserved: true,
    id: alias.id.clone(),
    expires_at_ms: alias.expires_wall_ms,
});
service_kit::entity!(|status| Status {
    kind: "channel_status",
    reserved: true,
    id: status_id(&status.conversation_id, status.sequence),
    expires_at_ms: status.wall_ms + RETENTION_MS,
});
service_kit::entity!(|sent| Sent {
    kind: "channel_sent",
    reserved: true,
    id: sent.id.clone(),
    expires_at_ms: sent.wall_ms + WEEK_MS,
});
service_kit::entity!(|template| Template {
    kind: "channel_template",
    id: template.id.clone(),
    expires_at_ms: template.wall_ms + WEEK_MS + DAY_MS,
});
service_kit::entity!(|redeemed| Redeemed {
    kind: "channel_redeemed",
    reserved: true,
    id: redeemed.id.clone(),
    expires_at_ms: redeemed.expires_wall_ms + DAY_MS,
});
service_kit::entity!(|body| RejectedBody {
    kind: "rejected_body",
    reserved: true,
    id: body.id.clone(),
    expires_at_ms: body.wall_ms + RETENTION_MS,
});
service_kit::entity!(|message| RejectedMessage {
    kind: "rejected_message",
    reserved: true,
    id: message.id.clone(),
    index_keys: rejected_keys(message),
    expires_at_ms: message.received_wall_ms + RETENTION_MS,
});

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
