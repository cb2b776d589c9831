//! The notification list of a staff user.
//!
//! One record serves all its recipients, and lists those who have read it. A notification for the
//! supervisors names none of them: their limits are applied when they read the list.
//!
//! Notifications also leave the console, by email and by Web Push: `sending` has the timers, and
//! `profiles` each user's choices and devices. The rules are in [`digest`], and the
//! content is in [`digest_texts`].

pub mod digest;
mod digest_texts;
#[cfg(test)]
mod notifications_test;
pub(crate) mod profiles;
pub(crate) mod reviews;
mod sending;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::future::try_join_all;
use kit::{
    Answers, Entity as _, Order, Scan, Stored, Transaction, is_unlimited, principal,
    retry_on_conflict,
};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::edit::{Actor, Edit};
use crate::model::entities::{SUPERVISORS_PREFIX, parts_prefix, user_prefix};
use crate::model::policy::is_supervisor;
use crate::stored::{Audience, EntryRecord, Notification};
use crate::{ChatMention, Shared, Tickets, v1};

pub(crate) use self::digest::put;
pub(crate) use sending::{Collector, DigestSender};

const LISTED_MAX: usize = 100;

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::ListTicketNotificationsRequest => list(service, call).await,
    v1::MarkTicketNotificationsReadRequest
        where cell = kit::conversation_cell(&request.ticket_id).or(service.cell_of(&request.ticket_id))
        => mark_read(service, request, call).await,
});

impl Edit<'_> {
    /// Tells the assignee, once, what a colleague has done to their ticket in this edit. A change
    /// of the assignee has its own notifications.
    pub(crate) fn inform_assignee(&mut self, before: Option<&v1::Ticket>) {
        let assignee = self.ticket.assignee.clone();
        if assignee.is_empty() || before.is_none_or(|before| before.assignee != assignee) {
            return;
        }
        let news = (self.entries().iter().map(EntryRecord::entry))
            .filter(|entry| entry.actor_kind() == v1::ActorKind::Staff && entry.actor != assignee)
            .find_map(|entry| Some((entry.news_for_assignee()?, entry.actor.clone())));
        if let Some((kind, colleague)) = news {
            let colleague = Actor::staff(&colleague, self.policy);
            self.acting_as(colleague, |edit| edit.notify(kind, &[assignee]));
        }
    }
}

/// Returns the caller's newest notifications in one cell.
async fn newest(
    service: &Tickets,
    cell: u32,
    caller: &Principal,
) -> Result<Vec<Stored<Notification>>, Refusal> {
    let scan = |prefix: &str, limit: usize| {
        let mut scan = Scan::prefix(Notification::KIND, Order::IndexKey, prefix);
        scan.reverse = true;
        scan.limit = limit as u32;
        service.context.store.scan::<Notification>(cell, scan)
    };
    let mut scans = vec![scan(&user_prefix(&caller.name), LISTED_MAX)];
    if is_supervisor(caller.role()) {
        let is_limited = !is_unlimited(caller);
        scans.push(scan(SUPERVISORS_PREFIX, LISTED_MAX * if is_limited { 10 } else { 1 }));
    }
    let policy = service.policy()?;
    let mut found = Vec::new();
    for page in try_join_all(scans).await? {
        let is_visible = |stored: &Stored<Notification>| {
            stored.value.audience.iter().all(|audience| policy.admits(caller, audience))
        };
        found.extend(page.items.into_iter().filter(is_visible).take(LISTED_MAX));
    }
    // A notification for the supervisors can also name the caller.
    let mut seen = BTreeSet::new();
    found.retain(|stored| seen.insert(stored.value.id()));
    Ok(found)
}

async fn list(
    service: &Tickets,
    call: &ForwardCall,
) -> Result<v1::ListTicketNotificationsResponse, Refusal> {
    let caller = principal(call)?;
    let Answers { found, missing_cells, .. } =
        service.context.store.ask_cells(|cell| newest(service, cell, caller)).await;
    let show = |stored: Stored<Notification>| {
        let read = stored.value.read_by.contains(&caller.name);
        (stored.value.notification).map(|content| v1::TicketNotification { read, ..content })
    };
    let mut notifications = Vec::from_iter(found.into_iter().flatten().filter_map(show));
    notifications.sort_by_key(|notification| Reverse(notification.wall_ms));
    notifications.truncate(LISTED_MAX);
    Ok(v1::ListTicketNotificationsResponse {
        unread_count: notifications.iter().filter(|notification| !notification.read).count() as u32,
        notifications,
        missing_cells,
    })
}

/// Marks the caller's notifications in one cell whose IDs start with `prefix`.
async fn mark_in_cell(
    service: &Tickets,
    cell: u32,
    caller: &Principal,
    prefix: &str,
) -> Result<(), Refusal> {
    retry_on_conflict!({
        let mut writes = Transaction::default();
        for found in newest(service, cell, caller).await? {
            if found.value.id().starts_with(prefix) && !found.value.read_by.contains(&caller.name) {
                let mut marked = found.value.clone();
                marked.read_by.push(caller.name.clone());
                writes.update(&found, &marked).use_reserve();
            }
        }
        if writes.is_empty() || service.context.store.commit(cell, writes).await?.is_some() {
            return Ok(());
        }
    })
}

async fn mark_read(
    service: &Tickets,
    request: &v1::MarkTicketNotificationsReadRequest,
    call: &ForwardCall,
) -> Result<v1::MarkTicketNotificationsReadResponse, Refusal> {
    let caller = principal(call)?;
    if request.ticket_id.is_empty() {
        // The list does not show what is in a cell that gives no answer, so that stays unread.
        service.context.store.ask_cells(|cell| mark_in_cell(service, cell, caller, "")).await;
    } else if let Ok((cell, review_id)) = kit::locate_conversation(&request.ticket_id) {
        mark_in_cell(service, cell, caller, &reviews::prefix(&review_id)).await?;
    } else {
        let (cell, id) = service.locate(&request.ticket_id)?;
        mark_in_cell(service, cell, caller, &parts_prefix(&id)).await?;
    }
    Ok(v1::MarkTicketNotificationsReadResponse {})
}

/// Returns the ID of the notification for a mention in a chat.
pub(crate) fn mention_id(conversation_id: &str, user: &str) -> String {
    format!("{conversation_id}/{user}")
}

/// Returns the notification for a mention in a chat.
pub(crate) fn of_mention(mention: &ChatMention<'_>, now_ms: u64) -> Notification {
    let users = vec![mention.user.to_owned()];
    let content = v1::TicketNotification {
        notification_id: mention_id(mention.conversation_id, mention.user),
        kind: v1::NotificationKind::Mention.into(),
        ticket_id: mention.conversation_id.to_owned(),
        actor_name: mention.author_name.to_owned(),
        wall_ms: now_ms,
        ..v1::TicketNotification::default()
    };
    let audience = Audience {
        account: mention.account.to_owned(),
        involved: users.clone(),
        ..Audience::default()
    };
    Notification {
        notification: Some(content),
        users,
        audience: Some(audience),
        is_unlisted: true,
        ..Notification::default()
    }
}
