//! Routing decisions: a record of why each conversation was routed as it was, written when the
//! decision is made.
//!
//! Each record has a bounded size and is enough to explain the decision from the log alone.
//! `matching` makes the decisions and `explain` reads them.

use std::sync::Arc;

use serde::Serialize;
use types::ids::{AgentId, CellId, CellTime, LogIndex, QueueId, RoutingConfigVersion};
use types::routing_config::Strategy;

use super::cell_selection::CellSelection;
use crate::conversation::transcript::Author;
use crate::state::queue_stats::OfferOutcome;

/// Maximum number of routing decisions kept per conversation, which covers every offer of a typical
/// one. The oldest is evicted first; supervisor actions remain in the transcript and notes.
pub const ROUTING_DECISIONS_MAX: usize = 8;
/// Maximum number of excluded agents listed in one routing decision. Each takes 24 bytes in every
/// open conversation.
pub const EXCLUSIONS_MAX: usize = 8;
/// Maximum number of available agents listed in one routing decision, in offer order. Each takes 56
/// bytes in every open conversation.
pub const CONSIDERED_MAX: usize = 4;

/// The reason that an eligible agent was not considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Exclusion {
    /// The agent is not ready, or will not be after their current work.
    NotReady,
    /// The agent's client has stopped responding.
    Unreachable,
    /// The agent has no capacity for this conversation.
    AtCapacity,
    /// The agent let too many consecutive offers on this channel expire (RONA, redirect on no
    /// answer).
    NotResponding,
    /// The agent is in a backoff period after a missed offer.
    BackOff,
    /// The agent signed in recently, so their offers are spaced out, and the last one was too
    /// recent.
    Ramp,
    /// The agent's shift is over, or they are on a scheduled break.
    OffShift,
    /// The agent recently declined this conversation.
    RecentlyDeclined,
    /// The agent was removed from the routing configuration and is only finishing current work.
    Retired,
    /// The agent's site may not serve this customer.
    Residency,
    /// The outsourced agents at the agent's site have reached their concurrent or hourly contract
    /// limit.
    Contract,
    /// The agent is needed for a waiting call.
    KeptForCall,
}

/// An available agent who was a candidate, with the values that the strategy compared. Its times are
/// durations, because the clocks of two cells cannot be compared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RankedCandidate {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The strategy's primary ranking value.
    pub metric: RankMetric,
    /// The agent's number of current conversations if the strategy compares it, otherwise 0.
    pub count: u32,
    /// The milliseconds since the agent last finished handling a conversation.
    pub idle_ms: u64,
    /// Whether the agent's shift would probably end before the conversation, which ranks them last.
    pub is_short_on_time: bool,
}

/// The primary value by which a strategy ranks agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum RankMetric {
    /// Agents are ranked by their number of conversations, then by idle time.
    Idle,
    /// The share of the agent's capacity that is in use.
    Load {
        /// The number of capacity units in use.
        used: u32,
        /// The total number of capacity units.
        capacity: u32,
    },
    /// The milliseconds since the last offer to the agent, or `None` if there was none.
    SinceOffer(Option<u64>),
    /// The sum of the agent's levels in the skills and languages that the queue requires.
    Levels(u32),
    /// The agent's tier.
    Tier(u8),
    /// The agent's idle time adjusted by the configured weights, in milliseconds.
    Weighted(i64),
}

/// The agents who were considered or excluded when an agent was chosen.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct RoutingAlternatives {
    /// The number of available, eligible agents, including the chosen one.
    pub candidates: u32,
    /// The top candidates in offer order, at most 4.
    pub considered: Vec<RankedCandidate>,
    /// Eligible agents who were not available, with the reason, at most 8.
    pub excluded: Vec<(AgentId, Exclusion)>,
    /// The number of additional excluded agents that are not listed.
    pub excluded_more: u32,
}

impl RoutingAlternatives {
    /// Returns the value for a decision in which the chosen agent was the only candidate.
    pub(crate) fn single_candidate() -> Self {
        Self { candidates: 1, ..Self::default() }
    }

    /// Lists an excluded agent, or only counts them if the list is full.
    pub(crate) fn exclude(&mut self, agent: &AgentId, reason: Exclusion) {
        if self.excluded.len() < EXCLUSIONS_MAX {
            self.excluded.push((agent.clone(), reason));
        } else {
            self.excluded_more += 1;
        }
    }
}

/// How a routing decision was made: the rule that selected the agent, or the action that moved the
/// conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum RoutingMethod {
    /// The queue's strategy selected one of the available agents.
    ByStrategy(Strategy),
    /// The agent was the conversation's preferred agent.
    Preferred,
    /// A transfer specified the agent.
    Named,
    /// A supervisor assigned the waiting conversation to the agent.
    Assigned,
    /// The conversation was transferred to a queue.
    ToQueue,
    /// The conversation was put in an agent's personal queue on request.
    ToPersonalQueue,
    /// A supervisor took the conversation from the agent who owned it or that it was waiting for.
    Requeued,
    /// A supervisor returned the conversation to its queue after a state machine panic had frozen
    /// (quarantined) it.
    Unquarantined,
    /// A supervisor ended the conversation.
    Ended,
    /// Another cell selected one of its available agents.
    RemoteCell(CellId),
    /// The intake table routed the conversation by the customer's first message. If no target queue
    /// is recorded, it stayed in its queue.
    ByFirstMessage,
    /// The conversation was accepted, but customer details that the routing configuration does not
    /// define were dropped.
    UnknownDetailsDropped,
}

impl RoutingMethod {
    /// Returns true if a transfer or assignment specified the agent.
    pub fn is_by_name(self) -> bool {
        matches!(self, Self::Named | Self::Assigned)
    }
}

/// Records the outcome of an offer on the newest routing decision that chose `agent`.
pub(crate) fn record_offer_outcome(
    decisions: &mut [Arc<RoutingDecision>],
    agent: &AgentId,
    outcome: OfferOutcome,
) {
    let mut newest_first = decisions.iter_mut().rev();
    let latest_for_agent = newest_first.find(|decision| decision.chosen.as_ref() == Some(agent));
    if let Some(decision) = latest_for_agent.filter(|decision| decision.outcome.is_none()) {
        Arc::make_mut(decision).outcome = Some(outcome);
    }
}

/// The details of a routing decision that a person or rule made directly, rather than through a
/// queue's strategy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RoutingDirective {
    /// The party that made the decision, or `Author::System` if it was automatic.
    pub by: Author,
    /// The reason given by the supervisor or the system, at most 1 KiB. Empty for a transfer by an
    /// agent.
    pub reason: Box<str>,
    /// The queue that the conversation was moved to, if any.
    pub to: Option<QueueId>,
    /// Whether a supervisor took the conversation over for their own agent, or an agent picked it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
}

/// The record of one routing decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RoutingDecision {
    /// The log index at which the decision was made.
    pub index: LogIndex,
    /// When the decision was made.
    pub at: CellTime,
    /// The routing configuration version whose requirements applied.
    pub config_version: RoutingConfigVersion,
    /// The number of overflow steps, each of which makes more agents eligible, that applied.
    pub overflow_steps: u8,
    /// The conversation's wait since it first entered a queue, in milliseconds.
    pub waited_ms: u64,
    /// The number of available, eligible agents at the time.
    pub candidates: u32,
    /// The top candidates in offer order with their ranking values, at most 4.
    pub considered: Vec<RankedCandidate>,
    /// The chosen agent, or `None` if the conversation was queued or ended.
    pub chosen: Option<AgentId>,
    /// How the decision was made.
    pub method: RoutingMethod,
    /// Eligible agents who were not available, with the reason, at most 8.
    pub excluded: Vec<(AgentId, Exclusion)>,
    /// The number of additional excluded agents that are not listed.
    pub excluded_more: u32,
    /// The chosen agent's reason for declining, if they gave one. At most 128 bytes.
    pub declined: Option<Box<str>>,
    /// How the resulting offer ended, once it has.
    pub outcome: Option<OfferOutcome>,
    /// The party that made the decision and their reason, if a strategy did not make it.
    pub directive: Option<Box<RoutingDirective>>,
    /// The cells that were compared, if others could have served the conversation.
    pub selection: Option<Arc<CellSelection>>,
}
