//! The `half-broken` scenario: links and disks that work only in part.
//!
//! Each site has one of the `desks`, which uses only its own node, so no client's failover hides a
//! node that cannot work. Meanwhile, `probes` asks each node whether it is ready and what is wrong,
//! and each fault has a `dismissal`. All of them write to one `log`, which `verdict` judges.
//! `run::half_broken` applies the faults.

pub(crate) mod desks;
pub(crate) mod dismissal;
pub(crate) mod log;
pub(crate) mod probes;
pub(crate) mod verdict;
#[cfg(test)]
mod verdict_test;

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};
use workload::stats::RecoveryTimes;

/// One way in which a part of the cluster fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Case {
    /// The link between the first and the last site drops all packets.
    LinkCut,
    /// Like `LinkCut`, with the control group's leader at one end.
    ControlLinkCut,
    /// The link between the first and the last site drops large packets only.
    LargePackets,
    /// A firewall drops what the other nodes send to the peer port of the cell's leader.
    InboundBlocked,
    /// A firewall drops what the cell's leader sends to the peer ports of the other nodes.
    OutboundBlocked,
    /// No file sync returns at the cell's leader.
    HungDisk,
}

/// What a case has broken. The numbers are indexes of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breakage {
    /// Neither node can connect to the other.
    Link(usize, usize),
    /// No other node can connect to this one.
    Inbound(usize),
    /// This node can connect to no other.
    Outbound(usize),
    Disk(usize),
}

impl Breakage {
    /// Returns true if users must notice nothing at this node. Any other node may stop being ready instead.
    pub(crate) fn spares(self, node: usize) -> bool {
        match self {
            Self::Link(..) => true,
            Self::Inbound(broken) | Self::Outbound(broken) | Self::Disk(broken) => node != broken,
        }
    }

    /// Returns true if the node `from` cannot connect to the node `to`.
    pub(crate) fn blocks(self, from: usize, to: usize) -> bool {
        match self {
            Self::Link(one, other) => [(one, other), (other, one)].contains(&(from, to)),
            Self::Inbound(broken) => to == broken && from != broken,
            Self::Outbound(broken) => from == broken && to != broken,
            Self::Disk(_) => false,
        }
    }
}

/// The metrics that only `half-broken` measures.
#[derive(Debug, Clone, Default, Serialize)]
pub struct HalfBrokenMetrics {
    /// Number of tickets, chats and files that a desk had acknowledged, and that are missing at the end.
    pub requests_lost: usize,
    /// The sum over `cases`.
    pub false_healthy: usize,
    /// The sum over `cases`.
    pub revoked_accepted: usize,
    /// The longest time until a desk's task worked again after a disk began to hang. It has its own limit,
    /// because an upload waits for such a disk until the node has noticed it.
    pub disk_served_again_max_ms: Option<f64>,
    /// The results of each fault.
    pub cases: Vec<CaseMetrics>,
}

/// The results of one fault.
#[derive(Debug, Clone, Default, Serialize)]
pub struct CaseMetrics {
    /// What was broken.
    pub fault: String,
    /// Time from the fault until each task of each desk at a sound node worked again for good.
    pub served_again_ms: RecoveryTimes,
    /// Number of answers that call a node ready although it cannot work, or that do not name the fault.
    pub false_healthy: usize,
    /// Number of calls that succeeded with a credential that had been revoked.
    pub revoked_accepted: usize,
    /// The slowest task, and one example of each kind of failure at each node.
    pub findings: Vec<String>,
}

impl HalfBrokenMetrics {
    /// Returns the value of the named metric, or `None` if it is not one of these.
    pub fn get(&self, name: &str) -> Option<f64> {
        let count = match name {
            "requests_lost" => self.requests_lost,
            "false_healthy" => self.false_healthy,
            "revoked_accepted" => self.revoked_accepted,
            "disk_served_again_max_ms" => return self.disk_served_again_max_ms,
            _ => return None,
        };
        Some(count as f64)
    }
}

impl Display for HalfBrokenMetrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "  requests lost {}, false claims of health {}, revoked credentials accepted {}",
            self.requests_lost, self.false_healthy, self.revoked_accepted
        )?;
        self.cases.iter().try_for_each(|case| write!(formatter, "\n    {case}"))
    }
}

impl Display for CaseMetrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let served = &self.served_again_ms;
        write!(
            formatter,
            "{}: served again after {:.0} ms, {} of {} tasks never, false claims of health {}, \
             revoked credentials accepted {}",
            self.fault,
            served.max,
            served.never,
            served.conversations,
            self.false_healthy,
            self.revoked_accepted
        )?;
        self.findings.iter().try_for_each(|finding| write!(formatter, "\n      {finding}"))
    }
}
