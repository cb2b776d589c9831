//! Marks all active tickets of a blocked sender as spam, and restores them after an undo.
//!
//! A sweep commits together with its change of the block list. It runs twice, because tickets can be
//! created or marked while it runs.
//!
//! Invariant: a sweep changes only the tickets that its caller may see.

use futures::future::join_all;
use kit::block_list::without_alias;
use kit::{Address, Entity as _, Job, Next, Order, Scan, Stored, Transaction};
use proto_api::v1::Refusal;
use types::ids::AccountId;

use crate::Shared;
use crate::conversation::jobs::RETRY;
use crate::edit::{Actor, Edit, bulk};
use crate::model::entities::{Dimension, alias_key, customer_key, spam_key};
use crate::model::policy::ACTIVE;
use crate::spam::can_be_spam;
use crate::stored::{BlockRecord, BlockSweep, TicketRecord};
use crate::v1::BlockKind;

/// The time between the two passes, in which Sync creates the tickets of the last conversations.
const REPEAT_MS: u64 = 15_000;

/// A range of a cell's index.
struct Range {
    cell: u32,
    scan: Scan,
}

fn with_prefix(prefix: &str) -> Scan {
    Scan::prefix(TicketRecord::KIND, Order::IndexKey, prefix)
}

fn selects(sweep: &BlockSweep, record: &TicketRecord) -> bool {
    let ticket = record.ticket();
    // The second pass leaves a ticket alone that a person has restored since the first.
    let is_restored = record.restored_wall_ms > sweep.created_wall_ms;
    sweep.restores
        || (ticket.is_active()
            && can_be_spam(record)
            && !is_restored
            && ticket.block_ids().contains(&sweep.block_id))
}

/// The job of [`BlockSweep`].
pub(crate) struct Sweeper(pub(crate) Shared);

#[dyn_async::dyn_async]
impl Job for Sweeper {
    type Record = BlockSweep;

    const HORIZON_MS: Option<u64> = Some(RETRY.delay_ms_max);

    fn postpone(failed: &BlockSweep, now_ms: u64) -> Option<BlockSweep> {
        let due_wall_ms = RETRY.due_by_age_ms(failed.created_wall_ms, now_ms);
        Some(BlockSweep { due_wall_ms, ..failed.clone() })
    }

    async fn run(
        &self,
        _group: u32,
        due: &Stored<BlockSweep>,
        writes: &mut Transaction,
    ) -> Result<Next<BlockSweep>, Refusal> {
        let context = &self.0.context;
        let sweep = &due.value;
        let mut passes = Vec::new();
        for Range { cell, scan } in self.ranges(sweep).await? {
            passes.push(self.sweep_range(sweep, cell, scan));
        }
        // A cell that is down does not delay the others.
        for swept in join_all(passes).await {
            swept?;
        }

        writes.use_reserve();
        if sweep.is_repeat {
            return Ok(Next::Done);
        }
        let due_wall_ms = context.now_ms() + REPEAT_MS;
        Ok(Next::Again(BlockSweep { due_wall_ms, is_repeat: true, ..sweep.clone() }))
    }
}

impl Sweeper {
    /// Returns the ranges that contain all tickets of a sweep.
    async fn ranges(&self, sweep: &BlockSweep) -> Result<Vec<Range>, Refusal> {
        let context = &self.0.context;
        let in_every_cell = |scan: Scan| {
            context.store.cells().into_iter().map(move |cell| Range { cell, scan: scan.clone() })
        };
        if sweep.restores {
            let marked = Scan::index_key(TicketRecord::KIND, &spam_key(&sweep.block_id));
            return Ok(in_every_cell(marked).collect());
        }

        let Some(senders) = self.senders(sweep).await? else {
            let active = ACTIVE.map(|status| with_prefix(&Dimension::Oldest.status_prefix(status)));
            return Ok(active.into_iter().flat_map(in_every_cell).collect());
        };
        let mut ranges = Vec::new();
        for sender in senders {
            let own = with_prefix(&Dimension::Customer(&customer_key(&sender)).prefix());
            let aliases = Scan::index_key(TicketRecord::KIND, &alias_key(&sender));
            for cell in self.0.cells_of(&sender)? {
                ranges.extend([own.clone(), aliases.clone()].map(|scan| Range { cell, scan }));
            }
        }
        Ok(ranges)
    }

    /// Returns the identities that a sweep's entry blocks, apart from their aliases. Returns `None`
    /// if the entry does not name them, as for a domain, or if its value cannot be read.
    async fn senders(&self, sweep: &BlockSweep) -> Result<Option<Vec<Address>>, Refusal> {
        let context = &self.0.context;
        let Some(entry) = context.store.local_control().get::<BlockRecord>(&sweep.block_id)? else {
            return Ok(None);
        };
        let block = self.0.with_value(entry.value).await;
        Ok(match block.kind() {
            _ if block.value.is_empty() => None,
            BlockKind::Customer => {
                Some(vec![Address { account: block.account, customer: block.value }])
            }
            BlockKind::Email => {
                let customer = without_alias(&block.value);
                let on = |account: AccountId| Address {
                    account: account.to_string(),
                    customer: customer.clone(),
                };
                Some(context.cluster.residencies().into_keys().map(on).collect())
            }
            BlockKind::Domain | BlockKind::Network | BlockKind::Phone | BlockKind::Unspecified => {
                None
            }
        })
    }

    /// Returns false once the change that caused a sweep has been reversed.
    fn is_wanted(&self, sweep: &BlockSweep) -> Result<bool, Refusal> {
        let entry = self.0.context.store.local_control().get::<BlockRecord>(&sweep.block_id)?;
        Ok(entry.is_none() == sweep.restores)
    }

    async fn sweep_range(&self, sweep: &BlockSweep, cell: u32, scan: Scan) -> Result<(), Refusal> {
        let caller = sweep.caller.clone().unwrap_or_default();
        let mut pages = self.0.context.store.pages(cell, scan);
        while self.is_wanted(sweep)?
            && let Some(page) = pages.next_page::<TicketRecord>().await?
        {
            let policy = self.0.policy()?;
            let actor = Actor::of(&caller, &policy);
            let mut changes = Vec::new();
            for found in &page {
                if selects(sweep, &found.value) && policy.shows(&caller, &found.value) {
                    changes.push(self.change_one(sweep, actor.clone(), found.value.id()));
                }
            }
            bulk::ignore_permanent(bulk::run(changes).await)?;
        }
        Ok(())
    }

    async fn change_one(
        &self,
        sweep: &BlockSweep,
        actor: Actor,
        id: String,
    ) -> Result<(), Refusal> {
        let change = |edit: &mut Edit| {
            let applies = if sweep.restores { edit.ticket.spam } else { edit.ticket.is_active() };
            if !applies || !self.is_wanted(sweep)? {
                return Ok(false);
            }
            if sweep.restores {
                edit.restore_from_spam();
            } else {
                edit.mark_as_spam(&sweep.block_id);
            }
            Ok(true)
        };
        self.0.change_as(actor, &id, change).await
    }
}
