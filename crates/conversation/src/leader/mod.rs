//! Background tasks of a cell's leader: the barrier entry, timers, matching, routing configuration
//! updates, leases and customer presence.
//!
//! The tasks are level-triggered, so a lost or repeated proposal is harmless. Client requests are
//! handled in `actor`.

mod checkpoint;
mod history;
mod run;
mod step;

use std::sync::Arc;

use domain::cell::homes::HeldBuckets;
use domain::ids::{CellId, MachineVersion, NodeId, SiteId};
use domain::plan::VersionedPlan;
use runtime::Stop;
use tokio::sync::watch;

pub(crate) use checkpoint::NoVoters;
pub use checkpoint::{Seen, Voters};
pub(crate) use run::run;

use crate::handle::Core;
use crate::left::Safe;

/// The edge node through which a client was last connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edge {
    /// A specific edge node.
    Node(NodeId),
    /// Any edge of the site where the client last signed in. Used until the client contacts the
    /// current leader.
    AnyOf(SiteId),
}

/// Decides whether a client's silence is caused by an outage on our side. All such decisions use
/// this trait.
pub trait Faults: Send + Sync + 'static {
    /// Returns true if this node has had no connection to the client's edge for two seconds.
    fn our_fault(&self, edge: &Edge) -> bool;
    /// Returns true if a site is declared degraded or down. Its agents may have missed an offer
    /// even though their edges are reachable.
    fn is_degraded(&self, site: &SiteId) -> bool;
}

/// The control group's information about a cell, which the leader copies into the cell's log.
pub trait Registry: Send + Sync + 'static {
    /// Returns the newest state machine version that a node's binary supports, or `None` if the
    /// node is unknown.
    fn machine_version(&self, node: u64) -> Option<MachineVersion>;
    /// Returns the buckets assigned to a cell, or `None` if the shard map has no cells.
    fn buckets(&self, cell: CellId) -> Option<HeldBuckets>;
}

/// An empty registry for a cell without a control group.
pub(crate) struct Unregistered;

impl Registry for Unregistered {
    fn machine_version(&self, _node: u64) -> Option<MachineVersion> {
        None
    }

    fn buckets(&self, _cell: CellId) -> Option<HeldBuckets> {
        None
    }
}

/// The dependencies of the leader tasks.
pub(crate) struct Duties {
    pub(crate) core: Arc<Core>,
    pub(crate) plan: watch::Receiver<Option<VersionedPlan>>,
    pub(crate) archived: watch::Receiver<Option<Safe>>,
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) voters: Arc<dyn Voters>,
    pub(crate) cell: CellId,
    pub(crate) interrupted_after_ms: u64,
    pub(crate) stop: Stop,
}
