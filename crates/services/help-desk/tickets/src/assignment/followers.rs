//! Staff who follow a ticket, and are notified of its messages, notes and changes of the status.
//!
//! Invariants: following gives no access. A follower is not notified of a ticket that they may not
//! see, or of their own act, and receives at most one notification for each edit.

use kit::{Entity as _, not_allowed};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::edit::{Actor, Edit};
use crate::model::entities::parts_prefix;
use crate::stored::{EntryRecord, Followers};
use crate::v1::{self, ActorKind, NotificationKind, Ticket, TicketEntry, TicketStatus};
use crate::{Shared, Tickets};

/// Each follower takes one of a record's index keys.
const FOLLOWERS_MAX: usize = 30;
const _: () = assert!(FOLLOWERS_MAX <= records::limits::INDEX_KEYS_MAX);

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::SetTicketFollowingRequest where cell = service.cell_of(&request.ticket_id)
        => set_following(service, request, call).await,
});

impl Edit<'_> {
    /// Returns true if a user is enabled, and may see the ticket as it is now.
    pub(crate) fn has_access(&self, user: &str) -> bool {
        let audience = self.record.audience_of(&self.ticket);
        let found = self.policy.staff.limited_principal(user);
        matches!(found, Ok(Some(principal)) if self.policy.admits(&principal, &audience))
    }

    fn with_access(&self, users: &[String]) -> Vec<String> {
        users.iter().filter(|user| self.has_access(user)).cloned().collect()
    }

    fn set_following(&mut self, is_following: bool) -> Result<(), Refusal> {
        self.require_editable()?;
        let user = self.actor.user.clone();
        let mut followers = self.with_access(&self.ticket.followers);
        followers.retain(|follower| *follower != user);
        followers.extend(is_following.then_some(user));
        if followers.len() > FOLLOWERS_MAX {
            return Err(not_allowed(format!("a ticket can have {FOLLOWERS_MAX} followers")));
        }
        self.ticket.followers = followers;
        Ok(())
    }

    /// Takes over the followers of a merged ticket, as far as there is room.
    pub(crate) fn absorb_followers(&mut self, source: &Ticket) {
        let mut added = self.with_access(&source.followers);
        added.retain(|user| !self.ticket.followers.contains(user));
        self.ticket.followers.extend(added);
        self.ticket.followers.truncate(FOLLOWERS_MAX);
    }

    /// Notifies the followers of this edit, and keeps their index current.
    pub(crate) fn conclude_following(&mut self, before: Option<&Ticket>) {
        if before.is_some_and(|before| before.queue != self.ticket.queue) {
            self.ticket.followers = self.with_access(&self.ticket.followers);
        }
        // The ticket into which this one was merged has its followers, and gets its messages.
        if !self.ticket.followers.is_empty() && self.ticket.status() != TicketStatus::Merged {
            self.inform_followers();
        }
        let users = self.ticket.active_followers();
        if users == before.map(Ticket::active_followers).unwrap_or_default() {
            return;
        }
        let ticket_id = self.ticket.ticket_id.clone();
        let index = Followers { ticket_id, users: users.to_vec(), wall_ms: self.policy.now_ms };
        if users.is_empty() {
            self.writes.delete::<Followers>(&index.id());
        } else {
            self.writes.put(&index);
        }
    }

    /// Returns this edit's most important news for followers, with its entry.
    fn news_for_followers(&self) -> Option<(NotificationKind, &TicketEntry)> {
        NotificationKind::FOR_FOLLOWERS.into_iter().find_map(|kind| {
            let mut entries = self.entries().iter().map(EntryRecord::entry);
            let customer_sequence = self.exchange.customer_sequence;
            let found = entries.rfind(|it| it.news_for_followers(customer_sequence) == Some(kind));
            Some((kind, found?))
        })
    }

    fn inform_followers(&mut self) {
        let Some((kind, entry)) = self.news_for_followers() else { return };
        let actor = match entry.actor_kind() {
            ActorKind::Staff => Actor::staff(&entry.actor, self.policy),
            _ => Actor::system(),
        };
        // What the rules do in answer to a person's act is part of that act.
        let has_acted = |user: &String| {
            *user == actor.user
                || (kind != NotificationKind::FollowedMessage && *user == self.actor.user)
        };
        // The assignee reads a live chat as it happens.
        let is_present = |user: &String| entry.live && *user == self.ticket.assignee;
        let is_notified =
            |user: &String| self.notifications.iter().any(|it| it.users.contains(user));
        let mut users = self.with_access(&self.ticket.followers);
        users.retain(|user| !has_acted(user) && !is_present(user) && !is_notified(user));
        if users.is_empty() {
            return;
        }
        let is_chat_line = entry.live && entry.public;
        self.acting_as(actor, |edit| edit.add_notification(kind, users));
        // The lines of a live chat renew one notification, so that they do not crowd out the others.
        if is_chat_line && let Some(added) = self.notifications.last_mut() {
            let id = format!("{}chat", parts_prefix(&self.ticket.ticket_id));
            added.notification.get_or_insert_default().notification_id = id;
        }
    }
}

async fn set_following(
    service: &Tickets,
    request: &v1::SetTicketFollowingRequest,
    call: &ForwardCall,
) -> Result<v1::SetTicketFollowingResponse, Refusal> {
    let change = |edit: &mut Edit| edit.set_following(request.following);
    let ticket = service.change(call, &request.request_id, &request.ticket_id, change).await?;
    Ok(v1::SetTicketFollowingResponse { ticket: Some(ticket) })
}
