//! The directory of peer addresses and cluster membership.
//!
//! A new address takes effect with the next connection. Once the directory records that a node was
//! removed, its traffic is rejected. Addresses are never stored in the Raft log. The node keeps the
//! directory up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;

/// Maps node IDs to peer addresses (`host:port`) and tracks cluster membership. Clones share the
/// same data.
#[derive(Debug, Clone, Default)]
pub struct Directory {
    entries: Arc<RwLock<BTreeMap<u64, String>>>,
    members: Arc<watch::Sender<Option<Members>>>,
}

/// The cluster membership as last known to this node. IDs are allocated in increasing order and
/// never reused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The IDs of the nodes that have not been removed.
    pub living: BTreeSet<u64>,
    /// The highest node ID known to have been allocated.
    pub newest: u64,
}

/// A peer's membership status, as known to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The peer is a member, or the membership is not known yet.
    Member,
    /// The peer's ID is higher than any in the local member list. It may have a newer list, so its
    /// calls for the control group are accepted. Otherwise a node that was offline while others
    /// joined could never catch up.
    Newer,
    /// The peer was removed or was never a member.
    Gone,
}

impl Members {
    fn standing(&self, node: u64) -> Standing {
        if self.living.contains(&node) {
            Standing::Member
        } else if node > self.newest {
            Standing::Newer
        } else {
            Standing::Gone
        }
    }
}

impl Directory {
    /// Creates an empty directory.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the peer address of `node`.
    pub fn set(&self, node: u64, address: impl Into<String>) {
        self.entries.write().insert(node, address.into());
    }

    /// Removes the peer address of `node`.
    pub fn remove(&self, node: u64) {
        self.entries.write().remove(&node);
    }

    /// Returns the peer address of `node`, if known.
    #[must_use]
    pub fn address(&self, node: u64) -> Option<String> {
        self.entries.read().get(&node).cloned()
    }

    /// Sets the cluster membership. Until the first call, every node of the cluster is accepted.
    pub fn set_members(&self, members: Members) {
        self.members.send_if_modified(|known| {
            let news = known.as_ref() != Some(&members);
            *known = Some(members);
            news
        });
    }

    /// Returns the membership status of `node`.
    pub(crate) fn standing(&self, node: u64) -> Standing {
        let members = self.members.borrow();
        members
            .as_ref()
            .map_or(Standing::Member, |members| members.standing(node))
    }

    /// Subscribes to membership changes.
    pub(crate) fn watch_members(&self) -> watch::Receiver<Option<Members>> {
        self.members.subscribe()
    }

    /// Waits until `node` is known to have been removed.
    pub(crate) async fn gone(&self, node: u64) {
        let mut members = self.watch_members();
        let gone = |members: &Option<Members>| {
            let known = members.as_ref();
            known.is_some_and(|members| members.standing(node) == Standing::Gone)
        };
        if members.wait_for(gone).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_node_is_newer_or_removed_depending_on_its_id() {
        let directory = Directory::new();
        assert_eq!(directory.standing(4), Standing::Member, "no list yet");
        let list = |living: &[u64], newest| Members {
            living: living.iter().copied().collect(),
            newest,
        };
        directory.set_members(list(&[1, 2, 3], 3));
        assert_eq!(directory.standing(3), Standing::Member);
        assert_eq!(directory.standing(4), Standing::Newer);
        directory.set_members(list(&[1, 2, 4], 4));
        assert_eq!(directory.standing(3), Standing::Gone);
        assert_eq!(directory.standing(4), Standing::Member);
        assert_eq!(directory.standing(0), Standing::Gone);
    }
}
