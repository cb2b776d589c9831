//! The entries of the block list, and the RPCs that manage them. Services look senders up with
//! [`kit::block_list`].
//!
//! Invariant: the control group holds a customer's address only if an operator has entered it, and no
//! residency can apply to it.

use customers::AddressForm;
use futures::future::join_all;
use kit::block_list::{
    BLOCK_KIND, Blocked, is_blockable_email, names_of, parse_domain, parse_network,
};
use kit::recovery::endings::Ending;
use kit::{
    Address, CELL_WAIT, CONTROL_GROUP, Entity as _, Order, ResidentText, Scan, Transaction,
    is_unlimited, not_allowed, principal, require,
};
use ports::requests::errors::{field_invalid, permission_denied};
use ports::requests::limits::PageLimits;
use ports::requests::{normalize, validate};
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::model::entities::{Dimension, customer_key};
use crate::model::policy::{is_supervisor, user_of};
use crate::stored::{BlockRecord, BlockSweep, TicketRecord};
use crate::v1::{self, Block, BlockKind};
use crate::{Shared, Tickets};

/// The length of the list. Every node keeps it in memory, at about 600 bytes for an entry.
const BLOCKS_MAX: u64 = 20_000;
const PAGE: PageLimits = PageLimits { default: 100, max: 100 };

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::AddBlockRequest => add(service, request, call).await,
    v1::ListBlocksRequest => list(service, request, call).await,
    v1::RemoveBlockRequest => remove(service, request, call).await,
});

impl Tickets {
    /// Returns the record of an entry that the caller adds now. A `duration_ms` of 0 never ends.
    pub(crate) fn new_block(
        &self,
        block: Block,
        duration_ms: u64,
        caller: &Principal,
    ) -> BlockRecord {
        let now_ms = self.context.now_ms();
        BlockRecord {
            block: Some(Block {
                created_by: user_of(caller),
                created_wall_ms: now_ms,
                expires_wall_ms: if duration_ms == 0 { 0 } else { now_ms + duration_ms },
                ..block
            }),
            is_by_supervisor: is_supervisor(caller.role()),
            value_cell: 0,
        }
    }

    /// Checks that the list has room. Concurrent requests can exceed the limit by their own number.
    pub(crate) fn check_room_for_block(&self) -> Result<(), Refusal> {
        let control = self.context.store.local_control().0;
        if control.usage_of(BLOCK_KIND).records < BLOCKS_MAX {
            return Ok(());
        }
        Err(not_allowed(format!("the block list already has {BLOCKS_MAX} entries; remove some")))
    }

    /// Returns the entries that name a customer.
    pub(crate) async fn blocks_of(&self, identity: &Address) -> Result<Vec<Block>, Refusal> {
        let mut blocks = Vec::new();
        for name in names_of(identity) {
            let found = self.context.store.get_or_local::<BlockRecord>(&name.id()).await?;
            blocks.extend(found.map(|stored| stored.value.block()));
        }
        Ok(blocks)
    }

    /// Deletes the entries that name a customer.
    pub(crate) async fn erase_blocks(&self, identity: &Address) -> Result<(), Refusal> {
        let mut writes = Transaction::default();
        for block in self.blocks_of(identity).await? {
            writes.delete::<BlockRecord>(&block.id).delete::<BlockSweep>(&block.id);
            writes.outlast_restores(&Ending::without::<BlockRecord>(
                &block.id,
                self.context.now_ms(),
            ));
        }
        if !writes.is_empty() {
            self.context.store.commit(CONTROL_GROUP, writes).await?;
        }
        // The value of an entry that was removed or has expired can still be in a cell.
        for name in names_of(identity) {
            self.context.erase_text(&name.id()).await?;
        }
        Ok(())
    }

    /// Returns an entry with its value, unless that is in a cell that does not answer.
    pub(crate) async fn with_value(&self, record: BlockRecord) -> Block {
        let mut block = record.block();
        if record.value_cell != 0 {
            let read = self.context.store.get::<ResidentText>(record.value_cell, &block.id);
            if let Ok(Ok(Some(text))) = timeout(CELL_WAIT, read).await {
                block.value = text.value.values.concat();
            }
        } else if !block.ticket_id.is_empty()
            && block.kind() != BlockKind::Network
            && let Ok(Ok((_, found))) = timeout(CELL_WAIT, self.read(&block.ticket_id)).await
        {
            block.value.clone_from(&found.value.ticket().customer);
        }
        block
    }

    /// Returns the cell for an entry's value, if that can be a customer with a residency.
    async fn home_of_value(&self, block: &Block) -> Result<Option<u32>, Refusal> {
        let context = &self.context;
        let home = match block.kind() {
            _ if block.value.is_empty() => None,
            BlockKind::Customer => context.home_for_text(|account| account == block.account),
            BlockKind::Email | BlockKind::Phone => context.home_for_text(|_| true),
            BlockKind::Domain | BlockKind::Network | BlockKind::Unspecified => None,
        };
        let Some(divided) = home.filter(|home| !home.is_within_all) else {
            return Ok(home.map(|home| home.cell));
        };

        // No cell suits every residency, so the account to which the sender has written decides.
        for (account, _) in context.cluster.residencies() {
            let Some(own) = context.home_for_text(|other| other == account.as_str()) else {
                continue;
            };
            let sender = Address { account: account.to_string(), customer: block.value.clone() };
            let prefix = Dimension::Customer(&customer_key(&sender)).prefix();
            let scan =
                Scan { limit: 1, ..Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix) };
            for cell in context.cluster.account_cells(&sender.account)? {
                if !context.store.scan::<TicketRecord>(cell, scan.clone()).await?.items.is_empty() {
                    return Ok(Some(own.cell));
                }
            }
        }
        Ok(Some(divided.cell))
    }

    /// Stores an entry's value in a cell if it belongs there, and returns what the control group may
    /// have.
    pub(crate) async fn store_value(
        &self,
        mut record: BlockRecord,
    ) -> Result<BlockRecord, Refusal> {
        let block = record.block.get_or_insert_default();
        if let Some(cell) = self.home_of_value(block).await? {
            let values = vec![std::mem::take(&mut block.value)];
            self.context.store_text::<BlockRecord>(cell, &block.id, &block.id, values).await?;
            record.value_cell = cell;
        }
        Ok(record)
    }

    /// Moves the values that are in the control group, and belong in a cell.
    pub(crate) async fn move_block_values(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        for read in store.local_control().all::<BlockRecord>()? {
            let moved = self.store_value(read.value.clone()).await?;
            if moved != read.value {
                let mut writes = Transaction::default();
                writes.update(&read, &moved);
                // After a conflict, the next pass moves it.
                store.commit(CONTROL_GROUP, writes).await?;
            }
        }
        Ok(())
    }
}

/// Returns the caller, unless they are limited. The list applies to all sites and queues.
fn manager(call: &ForwardCall) -> Result<&Principal, Refusal> {
    let caller = principal(call)?;
    if caller.role() == Role::Agent || !is_unlimited(caller) {
        let message = "only admins and supervisors without limits can manage the block list";
        return Err(permission_denied(message));
    }
    Ok(caller)
}

/// Returns the ID and the normal form of what a request names.
pub(crate) async fn parse(
    service: &Tickets,
    request: &v1::AddBlockRequest,
) -> Result<(String, String), Refusal> {
    let kind = request.kind();
    let has_account = !request.account.is_empty();
    let problem = "is required for a customer, and must otherwise be empty";
    require(has_account == (kind == BlockKind::Customer), "account", problem)?;
    // A sender's exact ID can look like another's, who must not be blocked in their place.
    let value = match kind {
        BlockKind::Customer | BlockKind::Email => normalize::customer(&request.value),
        _ => normalize::typed_customer(&request.value),
    };
    match kind {
        BlockKind::Customer => {
            service.context.channel_account(&request.account)?;
            validate::customer_id(&value)?;
            let identity = service.customers.identity(&request.account, &value).await;
            Ok((Blocked::Customer(&identity).id(), identity.customer))
        }
        BlockKind::Network => {
            let invalid = || field_invalid("value", "must be an IPv4 or IPv6 address");
            let (address, shown) = parse_network(&value).ok_or_else(invalid)?;
            Ok((Blocked::Network(&service.context.network_tag(address)).id(), shown))
        }
        BlockKind::Email => {
            require(is_blockable_email(&value), "value", "must be an email address")?;
            Ok((Blocked::Email(&value).id(), value))
        }
        BlockKind::Domain => {
            let invalid = || field_invalid("value", "must be a domain, such as example.com");
            let domain = parse_domain(&request.value).ok_or_else(invalid)?;
            Ok((Blocked::Domain(&domain).id(), domain))
        }
        BlockKind::Phone => {
            require(
                value.starts_with('+'),
                "value",
                "must be in international format, such as +49 69 1234567",
            )?;
            let number = AddressForm::Phone.parse(&service.context.env.compute, &value).await;
            let number = number.map_err(|problem| field_invalid("value", problem))?;
            Ok((Blocked::Phone(&number).id(), number))
        }
        BlockKind::Unspecified => Err(field_invalid("kind", "is required")),
    }
}

async fn add(
    service: &Tickets,
    request: &v1::AddBlockRequest,
    call: &ForwardCall,
) -> Result<v1::AddBlockResponse, Refusal> {
    let caller = manager(call)?;
    let store = &service.context.store;
    let (id, value) = parse(service, request).await?;
    let account = request.account.clone();
    let block = Block { id: id.clone(), kind: request.kind, value, account, ..Block::default() };
    let rule = || async {
        if store.get::<BlockRecord>(CONTROL_GROUP, &id).await?.is_none() {
            service.check_room_for_block()?;
        }
        let record = service.new_block(block.clone(), request.duration_ms, caller);
        let mut writes = Transaction::default();
        writes.outlast_restores(&record.to_ending(service.context.now_ms()));
        writes.put(&service.store_value(record).await?);
        writes.audit_detail("block", id.clone()).use_reserve();
        if request.clean_up {
            writes.put(&BlockSweep::marking(&id, caller, service.context.now_ms()));
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let read = async {
        let Some(stored) = store.get::<BlockRecord>(CONTROL_GROUP, &id).await? else {
            return Ok(None);
        };
        Ok(Some(service.with_value(stored.value).await))
    };
    let block = store.read_back(read).await?;
    Ok(v1::AddBlockResponse { id, block })
}

async fn list(
    service: &Tickets,
    request: &v1::ListBlocksRequest,
    call: &ForwardCall,
) -> Result<v1::ListBlocksResponse, Refusal> {
    manager(call)?;
    let scan = Scan {
        end: request.page_token.clone(),
        reverse: true,
        limit: PAGE.size(request.page_size) as u32,
        ..Scan::prefix(BlockRecord::KIND, Order::IndexKey, "")
    };
    let page = service.context.store.scan::<BlockRecord>(CONTROL_GROUP, scan).await?;
    let last = page.items.last().filter(|_| !page.next_cursor.is_empty());
    let next_page_token = last.map(|stored| stored.value.block().position()).unwrap_or_default();
    let now_ms = service.context.now_ms();
    let mut reads = Vec::new();
    for stored in page.items {
        if !stored.value.block().has_expired(now_ms) {
            reads.push(service.with_value(stored.value));
        }
    }
    Ok(v1::ListBlocksResponse { blocks: join_all(reads).await, next_page_token })
}

async fn remove(
    service: &Tickets,
    request: &v1::RemoveBlockRequest,
    call: &ForwardCall,
) -> Result<v1::RemoveBlockResponse, Refusal> {
    let caller = manager(call)?;
    let store = &service.context.store;
    let id = &request.id;
    let rule = || async {
        let found = store.existing::<BlockRecord>(CONTROL_GROUP, id).await?;
        let mut writes = Transaction::default();
        writes.require_unchanged(&found).delete::<BlockRecord>(id);
        writes.outlast_restores(&Ending::without::<BlockRecord>(id, service.context.now_ms()));
        if request.restore {
            writes.put(&BlockSweep::restoring(id, caller, service.context.now_ms()));
        }
        Ok((writes, v1::RemoveBlockResponse {}))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}
