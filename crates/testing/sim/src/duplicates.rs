//! Redelivers old cross-cell requests, simulating duplicates that were delayed in the network.
//!
//! Only requests that a cell has already logged are redelivered, unchanged, to its current leader.
//! The duplicates must have no effect. This is checked by `acd::invariants` and by the
//! requirement that no reservations remain at the end of a run.

use std::time::Duration;

use acd::command::Command;
use acd::cross_cell::Exchange;
use codec::cell::balancing::exchange_to_wire;
use codec::cell::cross_cell::remote_agent_presence_to_wire;
use codec::cell::migration::{give_agents_to_wire, take_region_to_wire};
use platform::Random;
use proto_internal::raft::v1::ForwardCall;
use server::NodeInspector;
use tokio::time::sleep;
use types::ids::CellId;

use crate::checker::Checker;

/// Maximum interval between two redeliveries on a node, in milliseconds.
const PAUSE_MS_MAX: u64 = 20_000;
/// Maximum age of a redelivered request, in log entries.
const AGE_ENTRIES_MAX: u64 = 2_000;
/// Number of log bytes to read when choosing a request to redeliver.
const SCAN_BYTES: usize = 64 * 1024;
/// Deadline for a redelivered request, in milliseconds.
const DEADLINE_MS: u64 = 2_000;

/// Redelivers old requests to the cells that this node leads, at random intervals. Never returns.
pub async fn redeliver(checker: &Checker, inspector: &NodeInspector, random: &Random) {
    loop {
        sleep(Duration::from_millis(1 + random.below(PAUSE_MS_MAX))).await;
        // In a single-cell cluster there are no cross-cell requests, so nothing is redelivered.
        let groups = inspector.groups();
        let cells = groups.into_iter().filter(|group| *group != 0);
        let leads = |cell: &u32| {
            let leadership = inspector.leadership(*cell);
            leadership.is_some_and(|leadership| leadership.is_self)
        };
        for cell in cells.filter(leads) {
            let Some(request) = pick_old_request(inspector, CellId(cell), random).await else {
                continue;
            };
            checker.trace(|| format!("redelivering to cell {cell}: {}", request.method));
            let call = ForwardCall { group: cell, deadline_ms: DEADLINE_MS, ..request };
            // The response is discarded because the original sender received one long ago.
            inspector.inject_call(call).await;
        }
    }
}

/// Picks a random cross-cell request from the recent log of `cell`.
async fn pick_old_request(
    inspector: &NodeInspector,
    cell: CellId,
    random: &Random,
) -> Option<ForwardCall> {
    let last = inspector.last_log(cell.0);
    let from = last.saturating_sub(random.below(AGE_ENTRIES_MAX));
    let commands = inspector.commands(cell, from, SCAN_BYTES).await;
    let mut requested: Vec<ForwardCall> = commands.into_iter().filter_map(request_of).collect();
    let count = requested.len() as u64;
    (count > 0).then(|| requested.swap_remove(random.below(count) as usize))
}

/// Reconstructs the cross-cell request that produced `command`, or returns `None` for a local
/// command.
fn request_of(command: Command) -> Option<ForwardCall> {
    match command {
        Command::Batch(parts) => {
            let mut exchange = Exchange::default();
            for part in parts {
                match part {
                    Command::Reserve(request) => exchange.requests.push(request),
                    Command::ReleaseReservation(release) => exchange.releases.push(release),
                    _ => {}
                }
            }
            (!exchange.is_empty()).then(|| ForwardCall::new(&exchange_to_wire(&exchange)))
        }
        Command::RemoteAgentPresence(away) => {
            Some(ForwardCall::new(&remote_agent_presence_to_wire(&away)))
        }
        Command::TakeRegion(taken) => Some(ForwardCall::new(&take_region_to_wire(&taken))),
        Command::GiveAgents(given) => Some(ForwardCall::new(&give_agents_to_wire(&given))),
        _ => None,
    }
}
