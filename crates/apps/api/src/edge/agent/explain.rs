//! Explains why an agent is not receiving work, using data from all cells.
//!
//! The agent's home cell (where the agent logs in) reports what the agent can accept, and every
//! cell reports what is waiting in its queues. Cells that do not respond are listed in
//! `missing_cells`. The ACD determines the causes within one cell and the CLI turns them into
//! sentences.

use std::cmp::Reverse;

use ports::requests::validate;
use proto_api::v1::idle_cause::Kind;
use proto_api::v1::{
    ExplainAgentRequest, ExplainAgentResponse, IdleCause, IneligibleReason, Refusal, WaitingWork,
};
use proto_internal::raft::v1::ForwardCall;

use crate::edge::Edge;

/// Maximum number of routing decisions in the merged response, the same as for a single cell.
const DECISIONS_MAX: usize = acd::matching::explain::MENTIONS_MAX;

impl Edge {
    /// Queries the cell where the agent logs in, then all other cells for their waiting work, and
    /// merges the responses.
    pub(crate) async fn explain_agent(
        &self,
        request: &ExplainAgentRequest,
        call: &ForwardCall,
    ) -> Result<ExplainAgentResponse, Refusal> {
        validate::name("agent", &request.agent)?;
        let locator = self.locator();
        let home = locator.cell_for_agent(&request.agent);
        let mut own = self.forward(home.0, request, call).await?;
        for work in &mut own.work {
            work.cell = locator.cell_name(home);
        }
        let others = self.cells().await.into_iter().filter(|cell| *cell != home);
        let others: Vec<_> = others.collect();
        let requests = others.iter().map(|cell| (*cell, request.clone()));
        let mut given = Vec::new();
        match self.fan_out(requests.collect(), call).await {
            Ok(answers) => {
                own.missing_cells = answers.missing;
                let named = answers.responses.into_iter();
                given.extend(named.map(|(cell, answer)| (locator.cell_name(cell), answer)));
            }
            Err(_) => {
                own.missing_cells = others.iter().map(|cell| locator.cell_name(*cell)).collect()
            }
        }
        Ok(merge_explanations(own, given))
    }
}

/// Merges the other cells' waiting work and routing decisions into the response from the cell where
/// the agent logs in.
fn merge_explanations(
    mut own: ExplainAgentResponse,
    others: Vec<(String, ExplainAgentResponse)>,
) -> ExplainAgentResponse {
    for (cell, other) in others {
        let work = other.work.into_iter().map(|mut work| {
            work.cell.clone_from(&cell);
            apply_home_availability(&own, work)
        });
        let work: Vec<WaitingWork> = work.collect();
        own.work.extend(work);
        // Each cell has its own clock, so convert timestamps to the home cell's time.
        let decided = other.routing_decisions.into_iter().map(|mut one| {
            if let Some(receipt) = &mut one.decision {
                let ago_ms = other.at_ms.saturating_sub(receipt.at_ms);
                receipt.at_ms = own.at_ms.saturating_sub(ago_ms);
            }
            one
        });
        own.routing_decisions.extend(decided);
    }
    own.routing_decisions
        .sort_by_key(|one| Reverse(one.decision.as_ref().map_or(0, |receipt| receipt.at_ms)));
    own.routing_decisions.truncate(DECISIONS_MAX);
    own.causes.retain(|cause| !matches!(cause.kind(), Kind::NoWaitingWork | Kind::NoMatchingWork));
    let nothing = if own.work.is_empty() {
        Some(Kind::NoWaitingWork)
    } else {
        let lacks =
            |work: &WaitingWork| work.ineligible_reason() == IneligibleReason::MissingRequirement;
        own.work.iter().all(lacks).then_some(Kind::NoMatchingWork)
    };
    own.causes.extend(nothing.map(|kind| IdleCause { kind: kind.into(), ..IdleCause::default() }));
    own
}

/// Corrects the reason why an agent cannot take another cell's work. That cell sees the agent as
/// unreachable, because only the cell where the agent is logged in knows the agent's availability.
fn apply_home_availability(own: &ExplainAgentResponse, mut work: WaitingWork) -> WaitingWork {
    if work.ineligible_reason() != IneligibleReason::Unreachable {
        return work;
    }
    let channel_usage = own.channels.iter().find(|one| one.channel == work.channel);
    let busy = channel_usage
        .filter(|verdict| verdict.ineligible_reason() != IneligibleReason::Unspecified);
    let (why, ends_in_ms) = busy.map_or((IneligibleReason::LocalAgentsFirst, 0), |verdict| {
        (verdict.ineligible_reason(), verdict.ends_in_ms)
    });
    work.set_ineligible_reason(why);
    work.ends_in_ms = ends_in_ms;
    work
}

#[cfg(test)]
mod explain_agent_test;
