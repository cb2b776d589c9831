//! Redelivers old cross-cell requests, simulating duplicates that were delayed in the network.
//!
//! Only requests that a cell has already logged are redelivered, unchanged, to its current leader.
//! The duplicates must have no effect. This is checked by `domain::cell::invariants` and by the
//! requirement that no reservations remain at the end of a run.

use std::time::Duration;

use domain::cell::command::Command;
use domain::ids::CellId;
use node::Inside;
use pb::raft::v1::ForwardCall;
use pb::raft::v1::forward_call::Request;
use runtime::Random;
use tokio::time::sleep;
use wire::cell::across::{agent_away_to_wire, reserve_to_wire, settle_to_wire};
use wire::cell::moves::{give_agents_to_wire, take_region_to_wire};

use crate::judge::Judge;

/// Maximum interval between two redeliveries on a node, in milliseconds.
const PAUSE_MS_MAX: u64 = 20_000;
/// Maximum age of a redelivered request, in log entries.
const OLD_MAX: u64 = 2_000;
/// Number of log bytes to read when choosing a request to redeliver.
const LOOK_BYTES: usize = 64 * 1024;
/// Deadline for a redelivered request, in milliseconds.
const ANSWER_MS: u64 = 2_000;

/// Redelivers old requests to the cells that this node leads, at random intervals. Never returns.
pub async fn say(judge: &Judge, inside: &Inside, random: &Random) {
    loop {
        sleep(Duration::from_millis(1 + random.below(PAUSE_MS_MAX))).await;
        // In a single-cell cluster there are no cross-cell requests, so nothing is redelivered.
        let groups = inside.groups();
        let cells = groups.into_iter().filter(|group| *group != 0);
        let leads = |cell: &u32| {
            let leadership = inside.leadership(*cell);
            leadership.is_some_and(|leadership| leadership.is_self)
        };
        for cell in cells.filter(leads) {
            let Some(request) = old(inside, CellId(cell), random).await else {
                continue;
            };
            judge.note(|| format!("redelivering to cell {cell}: {request:?}"));
            let call = ForwardCall {
                group: cell,
                deadline_ms: ANSWER_MS,
                request: Some(request),
                ..ForwardCall::default()
            };
            // The response is discarded because the original sender received one long ago.
            inside.hear(call).await;
        }
    }
}

/// Picks a random cross-cell request from the recent log of `cell`.
async fn old(inside: &Inside, cell: CellId, random: &Random) -> Option<Request> {
    let last = inside.last_log(cell.0);
    let from = last.saturating_sub(random.below(OLD_MAX));
    let commands = inside.commands(cell, from, LOOK_BYTES).await;
    let mut asked: Vec<Request> = commands.into_iter().filter_map(request_of).collect();
    let count = asked.len() as u64;
    (count > 0).then(|| asked.swap_remove(random.below(count) as usize))
}

/// Reconstructs the cross-cell request that produced `command`, or returns `None` for a local
/// command.
fn request_of(command: Command) -> Option<Request> {
    match command {
        Command::Reserve(asked) => Some(Request::Reserve(reserve_to_wire(&asked))),
        Command::Settle(said) => Some(Request::Settle(settle_to_wire(said))),
        Command::AgentAway(away) => Some(Request::AgentAway(agent_away_to_wire(&away))),
        Command::TakeRegion(taken) => Some(Request::TakeRegion(take_region_to_wire(&taken))),
        Command::GiveAgents(given) => Some(Request::GiveAgents(give_agents_to_wire(&given))),
        _ => None,
    }
}
