//! Marks tickets as spam, blocks their senders, and undoes both.
//!
//! A ticket and its entry of the block list are in different groups. Each has its own receipt and its
//! own audit entry, so a retry repeats only what is missing.
//!
//! Invariant: only a person, or a message in a new conversation, opens a ticket that is spam.

pub(crate) mod blocks;
mod entries;
pub(crate) mod portable_blocks;
#[cfg(test)]
mod spam_test;
pub(crate) mod sweep;

use futures::future::{join, join_all};
use kit::block_list::{Blocked, phone_digits, visitor_network};
use kit::recovery::endings::Ending;
use kit::{
    Address, CELL_WAIT, CONTROL_GROUP, DAY_MS, Entity as _, Order, Scan, Transaction, not_allowed,
    principal,
};
use ports::requests::errors::{outcome_unknown, permission_denied};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::edit::{Actor, Edit, bulk, require_editable};
use crate::model::entities::{Dimension, alias_key, base_of, customer_key};
use crate::model::policy::{self, is_supervisor};
use crate::stored::{BlockRecord, BlockSweep, SpamMark, TicketRecord};
use crate::v1::{self, Block, BlockKind, SpamBlock, TicketChannel, TicketStatus};
use crate::{CustomerAccess, Shared, Tickets};

const SENDER_BLOCK_MS: u64 = 30 * DAY_MS;
/// Short, because a network can have many users, and they change.
const NETWORK_BLOCK_MS: u64 = DAY_MS;

// These run at the edge, which reaches both groups at once. The schema bounds their tickets.
kit::declare_handlers!(|service: &Shared, request, call| {
    v1::MarkAsSpamRequest
        => bulk::by_cell(service, request, call, mark_all(service, request, call)).await,
    v1::RestoreFromSpamRequest
        => bulk::by_cell(service, request, call, restore_all(service, request, call)).await,
});

/// Returns true if a ticket came from its customer, as opposed to being created by staff.
pub(crate) fn can_be_spam(record: &TicketRecord) -> bool {
    !record.ticket().internal && record.exchange().customer_sequence != 0
}

impl Edit<'_> {
    /// Resolves the ticket as spam. `block_id` is the entry that it belongs to, and may be empty.
    pub(crate) fn mark_as_spam(&mut self, block_id: &str) {
        let before = self.ticket.clone();
        let earlier = self.record.spam.take().unwrap_or_else(|| SpamMark {
            status: before.status,
            snoozed_until_wall_ms: before.snoozed_until_wall_ms,
            awaits_reply: before.awaits_reply,
            conversation_id: before.conversation_id.clone(),
            block_id: String::new(),
        });
        self.record.spam = Some(match block_id {
            "" => earlier,
            _ => SpamMark { block_id: block_id.to_owned(), ..earlier },
        });
        self.ticket.spam = true;
        self.ticket.set_status(TicketStatus::Resolved);
        self.ticket.snoozed_until_wall_ms = 0;
        self.log_changes(&before);
    }

    /// Takes the ticket out of spam, and returns it to its earlier status unless it is active again.
    pub(crate) fn restore_from_spam(&mut self) {
        let Some(mark) = self.record.spam.take() else {
            return;
        };
        let before = self.ticket.clone();
        self.ticket.spam = false;
        self.record.restored_wall_ms = self.policy.now_ms;
        if before.status() == TicketStatus::Resolved {
            self.ticket.status = mark.status;
            self.ticket.snoozed_until_wall_ms = mark.snoozed_until_wall_ms;
        }
        if self.ticket.is_active() {
            self.ticket.resolved_wall_ms = 0;
            if mark.awaits_reply {
                self.resume_wait();
            }
        }
        self.log_changes(&before);
    }
}

/// Returns the entry with which a caller blocks a ticket's sender, or `None` if that could hit an
/// honest customer.
fn entry_for(record: &TicketRecord, wanted: SpamBlock, caller: &Principal) -> Option<Block> {
    let ticket = record.ticket();
    let is_protected = ticket.is_signed_in() && !is_supervisor(caller.role());
    // Anyone can put another person's address into a form or a forged mail.
    if wanted == SpamBlock::None || record.is_doubtful || is_protected {
        return None;
    }
    let identity = ticket.identity();
    let sender = ticket.customer.as_str();
    let is_phone = sender.starts_with('+') && phone_digits(sender).is_some();
    let network = visitor_network(sender).filter(|_| wanted == SpamBlock::Network);
    let (kind, blocked) = match (network, ticket.channel()) {
        (Some(tag), _) => (BlockKind::Network, Blocked::Network(tag)),
        (None, TicketChannel::Email) if sender.contains('@') => {
            (BlockKind::Email, Blocked::Email(sender))
        }
        (None, TicketChannel::Messenger) if is_phone => (BlockKind::Phone, Blocked::Phone(sender)),
        (None, _) => (BlockKind::Customer, Blocked::Customer(&identity)),
    };
    Some(Block {
        id: blocked.id(),
        kind: kind.into(),
        account: if kind == BlockKind::Customer { ticket.account.clone() } else { String::new() },
        ticket_id: ticket.ticket_id.clone(),
        ..Block::default()
    })
}

/// Returns true if the caller removes an entry by restoring one of its tickets. A network's entry
/// stays unless it was added for this ticket, because the others can still be spam.
fn is_lifted_with(record: &BlockRecord, ticket_id: &str, caller: &Principal) -> bool {
    let block = record.block();
    let belongs_to_ticket = match block.kind() {
        BlockKind::Network => block.ticket_id == ticket_id,
        _ => !block.ticket_id.is_empty(),
    };
    belongs_to_ticket && (is_supervisor(caller.role()) || !record.is_by_supervisor)
}

/// Returns the request ID with which the tickets of a cell change an entry. A sender can have tickets
/// in several cells, and [`bulk::by_cell`] makes a different request for each.
fn entry_request_id(request_id: &str, cell: u32, block_id: &str) -> String {
    policy::hash(&[request_id, &cell.to_string(), block_id])
}

impl Tickets {
    /// Adds the entry of a ticket in `cell`. An existing one is only extended.
    async fn block_sender(
        &self,
        cell: u32,
        block: &Block,
        request: &v1::MarkAsSpamRequest,
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let caller = principal(call)?;
        let store = &self.context.store;
        let duration_ms = match request.duration_ms {
            0 if block.kind() == BlockKind::Network => NETWORK_BLOCK_MS,
            0 => SENDER_BLOCK_MS,
            given_ms => given_ms,
        };
        let rule = || async {
            let now_ms = self.context.now_ms();
            let read = store.get::<BlockRecord>(CONTROL_GROUP, &block.id).await?;
            let existing = read.as_ref().map(|read| read.value.clone());
            let mut record = match existing.filter(|record| !record.block().has_expired(now_ms)) {
                Some(existing) => existing,
                None => self.new_block(block.clone(), duration_ms, caller),
            };
            let entry = record.block.get_or_insert_default();
            if entry.expires_wall_ms != 0 {
                entry.expires_wall_ms = entry.expires_wall_ms.max(now_ms + duration_ms);
            }
            let mut writes = Transaction::default();
            writes
                .create_or_update(read.as_ref(), &record)
                .outlast_restores(&record.to_ending(now_ms));
            writes.audit_detail("block", block.id.clone());
            if request.clean_up {
                writes.put(&BlockSweep::marking(&block.id, caller, now_ms));
            }
            Ok((writes, ()))
        };
        let request_id = entry_request_id(&request.request_id, cell, &block.id);
        store.write(call, CONTROL_GROUP, &request_id, rule).await
    }

    /// Returns true if a ticket's customer may be blocked because of it.
    ///
    /// Staff can put any address on a ticket, and anyone can put one on a mail. Most spam proves no
    /// sender, though, so such a mail blocks an address unless that is known to be a customer's.
    async fn is_attributable(&self, record: &TicketRecord) -> bool {
        if record.customer_access() == CustomerAccess::FromCustomer {
            return true;
        }
        if !record.began_with_mail() {
            return false;
        }
        let lookup = timeout(CELL_WAIT, self.has_proven_request(&record.ticket().customer)).await;
        matches!(lookup, Ok(Ok(false)))
    }

    /// Returns true if a mail address, or an alias that a block of it covers, has made a request to
    /// any mailbox with proof.
    async fn has_proven_request(&self, address: &str) -> Result<bool, Refusal> {
        let channels = &self.channels;
        let config = self.context.routing_config()?;
        let mut mailboxes = Vec::from_iter(config.channel_accounts.keys().map(ToString::to_string));
        mailboxes.retain(|account| channels.info(account).is_some_and(|info| info.is_email));

        for account in mailboxes {
            let base = base_of(&Address { account, customer: address.to_owned() });
            let prefix = Dimension::Customer(&customer_key(&base)).prefix();
            let own = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
            let aliases = Scan::index_key(TicketRecord::KIND, &alias_key(&base));
            for scan in [own, aliases] {
                let found = self.context.scan_account::<TicketRecord>(&base.account, scan).await?;
                let mut accesses = found.iter().map(|found| found.value.customer_access());
                if accesses.any(|access| access == CustomerAccess::FromCustomer) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Marks one ticket, and returns true if its sender is blocked.
    async fn mark_one(
        &self,
        id: &str,
        request: &v1::MarkAsSpamRequest,
        call: &ForwardCall,
    ) -> Result<bool, Refusal> {
        let caller = principal(call)?;
        let (cell, found) = self.visible(id, caller).await?;
        let ticket = found.value.ticket();
        require_editable(ticket)?;
        ticket.check_may_set_aside(caller)?;
        if !can_be_spam(&found.value) {
            return Err(not_allowed("only a ticket that a customer has written can be spam"));
        }
        let channels = &self.channels;
        let is_allowed = channels.always_allows(&ticket.identity());
        let mut block = entry_for(&found.value, request.block(), caller).filter(|_| !is_allowed);
        if block.is_some() && !Box::pin(self.is_attributable(&found.value)).await {
            block = None;
        }
        if let Some(block) = &block
            && self.context.store.local_control().get::<BlockRecord>(&block.id)?.is_none()
        {
            self.check_room_for_block()?;
        }

        let block_id = block.as_ref().map_or("", |block| block.id.as_str());
        let rule = || async {
            let (_, found) = self.read(id).await?;
            // The entry's sweep may have been faster, and an edit would conflict with its effects.
            if found.value.spam.as_ref().is_some_and(|mark| mark.block_id == block_id) {
                return Ok((Transaction::default(), ()));
            }
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
            edit.require_editable()?;
            edit.mark_as_spam(block_id);
            let (mut writes, _) = self.finish(edit)?;
            writes.use_reserve();
            Ok((writes, ()))
        };
        let request_id = policy::hash(&[&request.request_id, id]);
        let marking = self.context.store.write(call, cell, &request_id, rule);
        let blocking = block.iter().map(|block| self.block_sender(cell, block, request, call));
        let (marked, blocked) = join(marking, join_all(blocking)).await;
        marked?;

        // The ticket has changed, which any other refusal would deny.
        if blocked.iter().any(Result::is_err) {
            return Err(outcome_unknown());
        }
        Ok(block.is_some())
    }

    /// Removes an entry, and has its tickets restored.
    async fn unblock_sender(
        &self,
        cell: u32,
        block_id: &str,
        request: &v1::RestoreFromSpamRequest,
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let caller = principal(call)?;
        let rule = || async {
            let mut writes = Transaction::default();
            let ending = Ending::without::<BlockRecord>(block_id, self.context.now_ms());
            writes.delete::<BlockRecord>(block_id).outlast_restores(&ending);
            writes.put(&BlockSweep::restoring(block_id, caller, self.context.now_ms()));
            writes.audit_detail("block", block_id.to_owned());
            Ok((writes, ()))
        };
        let request_id = entry_request_id(&request.request_id, cell, block_id);
        self.context.store.write(call, CONTROL_GROUP, &request_id, rule).await
    }

    /// Restores one ticket, and returns true if its sender is still blocked.
    async fn restore_one(
        &self,
        id: &str,
        request: &v1::RestoreFromSpamRequest,
        call: &ForwardCall,
    ) -> Result<bool, Refusal> {
        let caller = principal(call)?;
        let store = &self.context.store;
        let (cell, found) = self.visible(id, caller).await?;

        // The entries go first, because a retry lifts them only while the ticket is spam.
        let mut is_still_blocked = false;
        for block_id in found.value.ticket().block_ids() {
            let Some(entry) = store.get_or_local::<BlockRecord>(&block_id).await? else {
                continue;
            };
            if found.value.ticket().spam && is_lifted_with(&entry.value, id, caller) {
                self.unblock_sender(cell, &block_id, request, call).await?;
            } else {
                is_still_blocked |= !entry.value.block().has_expired(self.context.now_ms());
            }
        }

        let rule = || async {
            let (_, found) = self.read(id).await?;
            // The entry's sweep may have been faster, and an edit would conflict with its effects.
            if !found.value.ticket().spam {
                return Ok((Transaction::default(), ()));
            }
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, Actor::of(caller, &policy));
            edit.restore_from_spam();
            let (mut writes, _) = self.finish(edit)?;
            writes.use_reserve();
            Ok((writes, ()))
        };
        let request_id = policy::hash(&[&request.request_id, id]);
        store.write(call, cell, &request_id, rule).await?;
        Ok(is_still_blocked)
    }
}

/// Returns a request's ticket IDs in the canonical form.
fn canonical_ids(given: &[String]) -> Result<Vec<String>, Refusal> {
    given.iter().map(|id| Ok(policy::parse_id(id)?.1)).collect()
}

async fn mark_all(
    service: &Tickets,
    request: &v1::MarkAsSpamRequest,
    call: &ForwardCall,
) -> Result<v1::MarkAsSpamResponse, Refusal> {
    if request.block() == SpamBlock::Network && !is_supervisor(principal(call)?.role()) {
        return Err(permission_denied("only supervisors and admins can block a network"));
    }
    let ids = canonical_ids(&request.ticket_ids)?;
    let mut steps = Vec::new();
    for id in &ids {
        steps.push(service.mark_one(id, request, call));
    }
    let (done, failures) = bulk::partition(&ids, join_all(steps).await);
    let blocked = done.iter().filter(|is_blocked| **is_blocked).count() as u32;
    Ok(v1::MarkAsSpamResponse { marked: done.len() as u32, blocked, failures })
}

async fn restore_all(
    service: &Tickets,
    request: &v1::RestoreFromSpamRequest,
    call: &ForwardCall,
) -> Result<v1::RestoreFromSpamResponse, Refusal> {
    let ids = canonical_ids(&request.ticket_ids)?;
    let mut steps = Vec::new();
    for id in &ids {
        steps.push(service.restore_one(id, request, call));
    }
    let (done, failures) = bulk::partition(&ids, join_all(steps).await);
    let still_blocked = done.iter().filter(|is_blocked| **is_blocked).count() as u32;
    Ok(v1::RestoreFromSpamResponse { restored: done.len() as u32, still_blocked, failures })
}
