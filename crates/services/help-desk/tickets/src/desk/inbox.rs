//! Mentions and consultations.
//!
//! Invariant: both are stored in the grant that lets the colleague read the conversation. The grant
//! therefore exists exactly as long as one of them needs it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::future::try_join_all;
use kit::{
    DAY_MS, Entity as _, Order, Scan, Transaction, locate_conversation, not_allowed, principal,
    truncate,
};
use ports::requests::errors::{RefusalExt as _, field_invalid, not_found};
use ports::requests::{CONVERSATION_GRANT, conversation_grant_id, validate};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::ChatMention;
use crate::desk::Desk;
use crate::desk::stored::{Grant, Invitation};
use crate::desk::v1::{self, InboxItem, InboxKind};

/// How long a mention or a consultation gives access, in milliseconds.
const ACCESS_MS: u64 = DAY_MS;
pub(crate) const TEXT_BYTES_MAX: usize = 512;
const INBOX_ITEMS_MAX: u32 = 100;

kit::entity!(|grant| Grant {
    kind: CONVERSATION_GRANT,
    id: conversation_grant_id(&grant.conversation_id, &grant.user),
    index_keys: vec![format!("{}/{:020}", grant.user, grant.newest_ms())],
    expires_at_ms: grant.newest_ms() + ACCESS_MS,
});

impl Invitation {
    fn is_live(&self, now_ms: u64) -> bool {
        now_ms < self.wall_ms + ACCESS_MS
    }
}

impl Grant {
    fn newest_ms(&self) -> u64 {
        let invitations = self.mention.iter().chain(&self.consultation);
        invitations.map(|invitation| invitation.wall_ms).max().unwrap_or(0)
    }

    /// Returns the mention and the consultation, unless they have expired.
    fn items(&self, now_ms: u64) -> impl Iterator<Item = InboxItem> {
        let both =
            [(InboxKind::Mention, &self.mention), (InboxKind::Consultation, &self.consultation)];
        both.into_iter().filter_map(move |(kind, invitation)| {
            let invitation = invitation.clone().filter(|invitation| invitation.is_live(now_ms))?;
            Some(InboxItem {
                kind: kind.into(),
                conversation_id: self.conversation_id.clone(),
                customer_display_name: self.customer_display_name.clone(),
                user: self.user.clone(),
                user_display_name: self.user_display_name.clone(),
                from_user: invitation.from_user,
                from_display_name: invitation.from_display_name,
                text: invitation.text,
                wall_ms: invitation.wall_ms,
                read: invitation.read,
            })
        })
    }
}

kit::declare_handlers!(|desk: &Desk, request, call| {
    v1::MentionColleaguesRequest where cell = kit::conversation_cell(&request.conversation_id)
        => mention(desk, request, call).await,
    v1::StartConsultationRequest where cell = kit::conversation_cell(&request.conversation_id)
        => start_consultation(desk, request, call).await,
    v1::EndConsultationRequest where cell = kit::conversation_cell(&request.conversation_id)
        => end_consultation(desk, request, call).await,
    v1::ListInboxRequest => list(desk, call).await,
    v1::MarkMentionReadRequest where cell = kit::conversation_cell(&request.conversation_id)
        => mark_read(desk, request, call).await,
});

/// Returns a conversation's open consultations. The caller must have checked access.
pub(crate) async fn consultations(
    desk: &Desk,
    cell: u32,
    id: &str,
) -> Result<Vec<InboxItem>, Refusal> {
    let scan = Scan::prefix(Grant::KIND, Order::Id, &conversation_grant_id(id, ""));
    let grants = desk.context.store.scan::<Grant>(cell, scan).await?.items;
    let now_ms = desk.context.now_ms();
    let items = grants.iter().flat_map(|grant| grant.value.items(now_ms));
    Ok(items.filter(|item| item.kind() == InboxKind::Consultation).collect())
}

async fn mention(
    desk: &Desk,
    request: &v1::MentionColleaguesRequest,
    call: &ForwardCall,
) -> Result<v1::MentionColleaguesResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let users = colleagues("users", &request.users, call)?;
    validate::text_or_empty(&request.text)?;
    let text = truncate(&request.text, TEXT_BYTES_MAX);
    let rule = || async {
        let writes = invite(desk, call, cell, &id, &users, InboxKind::Mention, text).await?;
        Ok((writes, v1::MentionColleaguesResponse {}))
    };
    desk.context.store.write(call, cell, &request.request_id, rule).await
}

async fn start_consultation(
    desk: &Desk,
    request: &v1::StartConsultationRequest,
    call: &ForwardCall,
) -> Result<v1::StartConsultationResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let users = colleagues("user", std::slice::from_ref(&request.user), call)?;
    let rule = || async {
        let writes =
            invite(desk, call, cell, &id, &users, InboxKind::Consultation, &request.text).await?;
        Ok((writes, v1::StartConsultationResponse {}))
    };
    desk.context.store.write(call, cell, &request.request_id, rule).await
}

/// Drops repeated user names. Callers cannot name themselves, because that would extend
/// their own access beyond a transfer.
fn colleagues(
    field: &'static str,
    users: &[String],
    call: &ForwardCall,
) -> Result<BTreeSet<String>, Refusal> {
    if users.contains(&principal(call)?.name) {
        return Err(field_invalid(field, "must not name the caller"));
    }
    Ok(users.iter().cloned().collect())
}

/// Returns the writes that put a conversation in the inboxes of `users`, if the caller manages it.
async fn invite(
    desk: &Desk,
    call: &ForwardCall,
    cell: u32,
    id: &str,
    users: &BTreeSet<String>,
    kind: InboxKind,
    text: &str,
) -> Result<Transaction, Refusal> {
    let conversation = desk.context.managed_conversation(id, call).await?;
    let caller = &principal(call)?.name;
    let invitation = Invitation {
        from_user: caller.clone(),
        from_display_name: desk.staff.display_name(caller)?,
        text: text.to_owned(),
        wall_ms: desk.context.now_ms(),
        read: false,
    };
    let ids: Vec<_> = users.iter().map(|user| conversation_grant_id(id, user)).collect();
    let reads: Vec<_> = ids.iter().map(|id| desk.context.store.get::<Grant>(cell, id)).collect();
    let found = try_join_all(reads).await?;
    let mut writes = Transaction::default();
    for (name, found) in users.iter().zip(found) {
        let user = desk.staff.get(name)?.ok_or_else(|| not_found("user", name))?;
        if !desk.context.may_serve(&user.principal(), &conversation.account) {
            return Err(not_allowed(format!(
                "{name} works at a site that the channel account's residency excludes"
            )));
        }
        if desk.context.is_private_from(&user.principal(), &conversation).await? {
            let message = format!("{name} is not a member of this private queue");
            return Err(not_allowed(message).with("cause", "notMember"));
        }
        let mut grant = Grant {
            conversation_id: id.to_owned(),
            account: conversation.account.clone(),
            user: user.name,
            user_display_name: user.display_name,
            customer_display_name: conversation.customer_display_name.clone(),
            ..found.clone().map(|found| found.value).unwrap_or_default()
        };
        match kind {
            InboxKind::Consultation => grant.consultation = Some(invitation.clone()),
            _ => grant.mention = Some(invitation.clone()),
        }
        writes.create_or_update(found.as_ref(), &grant);
        if kind == InboxKind::Mention {
            let mention = ChatMention {
                conversation_id: id,
                account: &grant.account,
                user: &grant.user,
                author_name: &invitation.from_display_name,
            };
            desk.tickets.announce_mention(&mut writes, &mention);
        }
    }
    Ok(writes)
}

async fn end_consultation(
    desk: &Desk,
    request: &v1::EndConsultationRequest,
    call: &ForwardCall,
) -> Result<v1::EndConsultationResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let store = &desk.context.store;
    let rule = || async {
        if principal(call)?.name == request.user {
            desk.context.api.conversation_as_caller(&id, call).await?;
        } else {
            desk.context.managed_conversation(&id, call).await?;
        }
        let grant_id = conversation_grant_id(&id, &request.user);
        let mut writes = Transaction::default();
        if let Some(found) = store.get::<Grant>(cell, &grant_id).await? {
            let grant = Grant { consultation: None, ..found.value.clone() };
            match &grant.mention {
                Some(mention) if mention.is_live(desk.context.now_ms()) => {
                    writes.update(&found, &grant).use_reserve()
                }
                _ => writes.require_unchanged(&found).delete::<Grant>(&grant_id),
            };
        }
        Ok((writes, v1::EndConsultationResponse {}))
    };
    store.write(call, cell, &request.request_id, rule).await
}

async fn list(desk: &Desk, call: &ForwardCall) -> Result<v1::ListInboxResponse, Refusal> {
    let caller = principal(call)?;
    let prefix = format!("{}/", caller.name);
    let scan = Scan {
        reverse: true,
        limit: INBOX_ITEMS_MAX,
        ..Scan::prefix(Grant::KIND, Order::IndexKey, &prefix)
    };
    let store = &desk.context.store;
    let answers = store.ask_cells(|cell| store.scan::<Grant>(cell, scan.clone())).await;
    let now_ms = desk.context.now_ms();
    let grants = answers.found.into_iter().flat_map(|page| page.items).map(|stored| stored.value);
    let grants = grants.filter(|grant| desk.context.may_serve(caller, &grant.account));
    let grants = Vec::from_iter(grants);
    let missing_cells = answers.missing_cells;
    let grants = desk
        .context
        .without_private(caller, grants, |grant| &grant.conversation_id, &missing_cells)
        .await?;
    let mut items = Vec::from_iter(grants.iter().flat_map(|grant| grant.items(now_ms)));
    items.sort_by_key(|item| Reverse(item.wall_ms));
    items.truncate(INBOX_ITEMS_MAX as usize);
    Ok(v1::ListInboxResponse { items, missing_cells })
}

async fn mark_read(
    desk: &Desk,
    request: &v1::MarkMentionReadRequest,
    call: &ForwardCall,
) -> Result<v1::MarkMentionReadResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let grant_id = conversation_grant_id(&id, &principal(call)?.name);
    let store = &desk.context.store;
    let rule = || async {
        let mut writes = Transaction::default();
        let Some(found) = store.get::<Grant>(cell, &grant_id).await? else {
            desk.context.api.conversation_as_caller(&id, call).await?;
            return Ok((writes, v1::MarkMentionReadResponse {}));
        };
        let mut grant = found.value.clone();
        if let Some(mention) = &mut grant.mention {
            mention.read = true;
            writes.update(&found, &grant);
            desk.tickets.withdraw_mention(&mut writes, &id, &grant.user);
        }
        Ok((writes, v1::MarkMentionReadResponse {}))
    };
    store.write(call, cell, &request.request_id, rule).await
}
