//! Explains why an agent is not receiving work, using data from all cells.
//!
//! The agent's home cell reports what the agent can accept, and every cell reports what is waiting
//! in its queues. Cells that do not respond are listed in `missing_cells`. The ACD determines the
//! causes within one cell and the CLI turns them into sentences.

use std::cmp::Reverse;

use pb::api::v1::idle_cause::Kind;
use pb::api::v1::{ExplainAgentRequest, ExplainAgentResponse, IdleCause, WaitingWork, WhyNot};
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use tonic::Status;

use super::Floors;
use super::calls::{Patience, ask};

/// Maximum number of routing decisions in the merged response, the same as for a single cell.
const RECEIPTS_MAX: usize = domain::cell::explain::MENTIONS_MAX;

impl Floors {
    /// Queries the agent's home cell, then all other cells for their waiting work, and merges the
    /// responses.
    pub(super) async fn explain(
        &self,
        request: ExplainAgentRequest,
        patience: Patience,
    ) -> Result<ExplainAgentResponse, Status> {
        let homes = self.0.homes();
        let home = homes.of_agent(&request.agent);
        let mut own = ask!(self.0, home.0, patience, ExplainAgent(request.clone()))?;
        for work in &mut own.work {
            work.cell = homes.name_of(home);
        }
        let others = self.cells().await.into_iter().filter(|cell| *cell != home);
        let others: Vec<_> = others.collect();
        let asked = others
            .iter()
            .map(|cell| (*cell, Request::ExplainAgent(request.clone())));
        let take = |response| match response {
            Response::ExplainAgent(answer) => Some(answer),
            _ => None,
        };
        let mut given = Vec::new();
        match self.ask_each(asked.collect(), patience, take).await {
            Ok(answers) => {
                own.missing_cells = answers.missing;
                let named = answers.given.into_iter();
                given.extend(named.map(|(cell, answer)| (homes.name_of(cell), answer)));
            }
            Err(_) => own.missing_cells = others.iter().map(|cell| homes.name_of(*cell)).collect(),
        }
        Ok(joined(own, given))
    }
}

/// Merges the other cells' waiting work and routing decisions into the home cell's response.
fn joined(
    mut own: ExplainAgentResponse,
    others: Vec<(String, ExplainAgentResponse)>,
) -> ExplainAgentResponse {
    for (cell, other) in others {
        let work = other.work.into_iter().map(|mut work| {
            work.cell.clone_from(&cell);
            seen_from_home(&own, work)
        });
        let work: Vec<WaitingWork> = work.collect();
        own.work.extend(work);
        // Each cell has its own clock, so convert timestamps to the home cell's time.
        let decided = other.receipts.into_iter().map(|mut one| {
            if let Some(receipt) = &mut one.receipt {
                let ago_ms = other.at_ms.saturating_sub(receipt.at_ms);
                receipt.at_ms = own.at_ms.saturating_sub(ago_ms);
            }
            one
        });
        own.receipts.extend(decided);
    }
    own.receipts
        .sort_by_key(|one| Reverse(one.receipt.as_ref().map_or(0, |receipt| receipt.at_ms)));
    own.receipts.truncate(RECEIPTS_MAX);
    own.causes
        .retain(|cause| !matches!(cause.kind(), Kind::NothingWaits | Kind::NothingFits));
    let nothing = match own.work.is_empty() {
        true => Some(Kind::NothingWaits),
        false => {
            let lacks = |work: &WaitingWork| work.why() == WhyNot::Lacks;
            own.work.iter().all(lacks).then_some(Kind::NothingFits)
        }
    };
    own.causes.extend(nothing.map(|kind| IdleCause {
        kind: kind.into(),
        ..IdleCause::default()
    }));
    own
}

/// Corrects the reason why an agent cannot take another cell's work. That cell sees the agent as
/// unreachable, because only the home cell knows the agent's availability.
fn seen_from_home(own: &ExplainAgentResponse, mut work: WaitingWork) -> WaitingWork {
    if work.why() != WhyNot::Unreachable {
        return work;
    }
    let at_home = own.channels.iter().find(|one| one.channel == work.channel);
    let busy = at_home.filter(|verdict| verdict.why() != WhyNot::Unspecified);
    let (why, ends_in_ms) = busy.map_or((WhyNot::OthersFirst, 0), |verdict| {
        (verdict.why(), verdict.ends_in_ms)
    });
    work.set_why(why);
    work.ends_in_ms = ends_in_ms;
    work
}

#[cfg(test)]
#[path = "explained_test.rs"]
mod explained_test;
