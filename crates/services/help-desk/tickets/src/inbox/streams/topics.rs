//! Maps changed records to the lists that show them, and to the staff who have those lists.
//!
//! Most of the records belong to other services. Only their kinds and the forms of their IDs are
//! known here, and a test checks that the kinds exist.

use std::collections::{BTreeSet, VecDeque};

use kit::{Entity as _, Snapshot, agent_profile};
use ports::requests::CONVERSATION_GRANT;
use proto_api::v1::{Principal, Refusal};
use records::Query;

use crate::model::policy::{Policy, is_supervisor, user_of};
use crate::stored::{Notification, TicketRecord, TopicChange};
use crate::v1::InboxTopic;

/// The recipient that stands for all staff.
pub const STAFF: &str = "staff";
const SUPERVISORS: &str = "supervisors";
/// The number of recipients beyond which a topic goes to all staff.
const RECIPIENTS_MAX: usize = 100;
/// The number of changes for viewers that a node keeps, which suffices for 100 a second while a client
/// takes ten seconds to report its open ticket.
const VIEWER_CHANGES_MAX: usize = 1_000;
const VIEWERS_PREFIX: &str = "conversation/";

/// The kind of a staff user's record. It also changes when the user signs in.
pub const USER_KIND: &str = "user";

/// Returns the recipients of a change to the record with this ID.
pub type Recipients = fn(&str) -> Vec<String>;

/// The record kinds, each with its list and its recipients.
pub const SOURCES: [(&str, InboxTopic, Recipients); 21] = [
    (CONVERSATION_GRANT, InboxTopic::Consultations, invited_user_and_viewers),
    ("team_room", InboxTopic::Team, room_members),
    ("team_read_positions", InboxTopic::Team, named_user),
    ("incident", InboxTopic::Incidents, all_staff),
    ("incident_entry", InboxTopic::Incidents, all_staff),
    ("incident_script", InboxTopic::Incidents, all_staff),
    ("suspended_message", InboxTopic::Suspended, all_staff),
    ("channel", InboxTopic::Channels, all_staff),
    ("channel_health", InboxTopic::Channels, all_staff),
    ("channel_webhooks", InboxTopic::Channels, |_| vec![SUPERVISORS.to_owned()]),
    ("channel_backlog", InboxTopic::Channels, |_| vec![SUPERVISORS.to_owned()]),
    ("channel_hold", InboxTopic::Channels, all_staff),
    ("address_book", InboxTopic::Settings, all_staff),
    ("display_name", InboxTopic::Settings, all_staff),
    ("desk_settings", InboxTopic::Settings, all_staff),
    ("ticket_settings", InboxTopic::Settings, all_staff),
    ("ticket_macros", InboxTopic::Settings, all_staff),
    ("mailbox_signature", InboxTopic::Settings, all_staff),
    ("canned_reply", InboxTopic::Settings, reply_owner),
    ("shift_request", InboxTopic::ShiftRequests, all_staff),
    ("visitor_details", InboxTopic::Visitor, |conversation_id| vec![viewers(conversation_id)]),
];

fn user(name: &str) -> String {
    format!("user/{name}")
}

fn team(name: &str) -> String {
    format!("team/{name}")
}

/// Returns the recipient that stands for the staff who have a conversation's ticket open.
pub fn viewers(conversation_id: &str) -> String {
    format!("{VIEWERS_PREFIX}{conversation_id}")
}

/// The latest changes for the viewers of conversations, oldest first.
///
/// A client reads a conversation's lists before its stream knows that it has the ticket open. The
/// stream then finds here what it has skipped in between.
#[derive(Default)]
pub struct ViewerChanges(VecDeque<TopicChange>);

impl ViewerChanges {
    /// Keeps those of the changes that are for viewers.
    pub fn extend(&mut self, changes: &[TopicChange]) {
        let for_viewers =
            changes.iter().filter(|change| change.recipient.starts_with(VIEWERS_PREFIX));
        self.0.extend(for_viewers.cloned());
        self.0.drain(..self.0.len().saturating_sub(VIEWER_CHANGES_MAX));
    }

    /// Returns the topics that have changed for the viewers of a conversation.
    pub fn topics_of(&self, conversation_id: &str) -> impl Iterator<Item = i32> {
        let recipient = viewers(conversation_id);
        self.0.iter().filter(move |change| change.recipient == recipient).map(|change| change.topic)
    }
}

fn all_staff(_id: &str) -> Vec<String> {
    vec![STAFF.to_owned()]
}

fn named_user(id: &str) -> Vec<String> {
    vec![user(id)]
}

/// Takes an ID of the form `CONVERSATION/USER`.
fn invited_user_and_viewers(id: &str) -> Vec<String> {
    match id.split_once('/') {
        Some((conversation_id, name)) => vec![user(name), viewers(conversation_id)],
        None => Vec::new(),
    }
}

/// Takes an ID of the form `OWNER/SHORTCUT`. A shared reply has no owner.
fn reply_owner(id: &str) -> Vec<String> {
    match id.split_once('/') {
        Some((owner, _)) if !owner.is_empty() => named_user(owner),
        _ => all_staff(id),
    }
}

/// Takes `all`, `team:NAME` or `direct:USER/USER`.
fn room_members(id: &str) -> Vec<String> {
    match id.split_once(':') {
        Some(("direct", users)) => users.split('/').map(user).collect(),
        Some(("team", name)) => vec![team(name), SUPERVISORS.to_owned()],
        _ => all_staff(id),
    }
}

/// Returns the recipients that include the caller.
pub fn recipients_of(policy: &Policy, caller: &Principal) -> Vec<String> {
    let config = policy.routing.as_deref();
    let profile = config.and_then(|config| agent_profile(config, &caller.agent));
    let mut recipients = vec![STAFF.to_owned(), user(&user_of(caller))];
    recipients.extend(profile.map(|profile| team(&profile.team)));
    recipients.extend(is_supervisor(caller.role()).then(|| SUPERVISORS.to_owned()));
    recipients
}

/// Returns a change that concerns all staff.
pub fn for_all_staff(topic: InboxTopic) -> TopicChange {
    TopicChange { topic: topic.into(), recipient: STAFF.to_owned() }
}

/// Returns true if the store has forgotten some of the changes after a revision.
pub fn has_gap(records: &Snapshot, after: u64) -> bool {
    records.0.query(&Query::Changes { kind: TicketRecord::KIND.to_owned(), after }).truncated
}

/// Returns the IDs of the records of a kind that were written or deleted after a revision.
pub fn changed_ids(records: &Snapshot, kind: &str, after: u64) -> BTreeSet<String> {
    let result = records.0.query(&Query::Changes { kind: kind.to_owned(), after });
    result.changed.iter().map(|key| key.id().to_owned()).collect()
}

/// Returns the recipients of the notifications that were written after a revision.
fn notified(records: &Snapshot, after: u64) -> Result<BTreeSet<String>, Refusal> {
    let mut recipients = BTreeSet::new();
    for id in changed_ids(records, Notification::KIND, after) {
        if let Some(found) = records.get::<Notification>(&id)? {
            recipients.extend(found.value.users.iter().map(|name| user(name)));
            recipients.extend(found.value.to_supervisors.then(|| SUPERVISORS.to_owned()));
        }
    }
    Ok(recipients)
}

/// Returns the lists that a group's changes after a revision affect.
pub fn changed(records: &Snapshot, after: u64) -> Result<Vec<TopicChange>, Refusal> {
    let mut changes = Vec::new();
    let mut add = |topic: InboxTopic, recipients: BTreeSet<String>| {
        if recipients.len() > RECIPIENTS_MAX {
            changes.push(for_all_staff(topic));
            return;
        }
        for recipient in recipients {
            changes.push(TopicChange { topic: topic.into(), recipient });
        }
    };
    add(InboxTopic::Notifications, notified(records, after)?);
    for (kind, topic, recipients) in SOURCES {
        let ids = changed_ids(records, kind, after);
        add(topic, ids.iter().flat_map(|id| recipients(id)).collect());
    }
    Ok(changes)
}
