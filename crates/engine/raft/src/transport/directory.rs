//! The directory of peer addresses, the paths that lead to them, and cluster membership.
//!
//! A new address takes effect with the next connection. Once the directory records that a node was
//! removed, its traffic is rejected. Addresses are never stored in the Raft log. The node keeps the
//! directory up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::transport::dial::PeerPath;

/// Maps node IDs to peer addresses (`host:port`) and tracks cluster membership. Clones share the
/// same data.
#[derive(Debug, Clone, Default)]
pub struct Directory {
    entries: Arc<RwLock<BTreeMap<u64, String>>>,
    /// Addresses at which nodes were found to be running. They take precedence over `entries`,
    /// which cannot be updated while the control group has no quorum.
    discovered: Arc<RwLock<BTreeMap<u64, String>>>,
    /// The path that is known to work, for each peer that has one.
    paths: Arc<watch::Sender<BTreeMap<u64, PeerPath>>>,
    members: Arc<watch::Sender<Option<Members>>>,
    /// Canceled when a peer says that this node was removed.
    pub(crate) own_removal: CancellationToken,
}

/// The cluster membership as last known to this node. IDs are allocated in increasing order and
/// never reused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The IDs of the nodes that have not been removed.
    pub active: BTreeSet<u64>,
    /// The highest node ID known to have been allocated.
    pub highest_id: u64,
}

/// A peer's membership status, as known to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MembershipStatus {
    /// The peer is a member, or the membership is not known yet.
    Member,
    /// The peer's ID is higher than any in the local member list. It may have a newer list, so its
    /// calls for the control group are accepted. Otherwise a node that was offline while others
    /// joined could never catch up.
    Newer,
    /// The peer was removed or was never a member.
    Removed,
}

impl Members {
    fn membership_status(&self, node: u64) -> MembershipStatus {
        if self.active.contains(&node) {
            MembershipStatus::Member
        } else if node > self.highest_id {
            MembershipStatus::Newer
        } else {
            MembershipStatus::Removed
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

    /// Records that `node` was found at `address`. This overrides earlier and later calls to
    /// [`Self::set`], which may come from a stale replica of the control state.
    pub fn set_discovered(&self, node: u64, address: String) {
        self.discovered.write().insert(node, address);
    }

    /// Returns the current address of every known peer.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let mut addresses = self.entries.read().clone();
        addresses.extend(self.discovered.read().clone());
        addresses.into_values().collect()
    }

    /// Removes the peer address of `node`.
    pub fn remove(&self, node: u64) {
        self.entries.write().remove(&node);
        self.discovered.write().remove(&node);
    }

    /// Returns the peer address of `node`, if known.
    #[must_use]
    pub fn address(&self, node: u64) -> Option<String> {
        let discovered = self.discovered.read().get(&node).cloned();
        discovered.or_else(|| self.entries.read().get(&node).cloned())
    }

    /// Records which path to `node` works, or that none is known to.
    pub fn set_path(&self, node: u64, path: Option<PeerPath>) {
        self.paths.send_if_modified(|paths| {
            let before = match path {
                Some(path) => paths.insert(node, path),
                None => paths.remove(&node),
            };
            before != path
        });
    }

    /// Returns the path for a new connection to `node`.
    pub(crate) fn path(&self, node: u64) -> PeerPath {
        self.paths.borrow().get(&node).copied().unwrap_or(PeerPath::Direct)
    }

    /// Waits until a path to `node` is known to work, and `is_wanted` accepts it.
    pub(crate) async fn wait_for_path(&self, node: u64, is_wanted: impl Fn(PeerPath) -> bool) {
        let mut paths = self.paths.subscribe();
        let found = paths.wait_for(|paths| paths.get(&node).copied().is_some_and(&is_wanted));
        // tidy: allow(dropped-error) the wait cannot fail, because `self` holds the sender
        drop(found.await);
    }

    /// Sets the cluster membership. Until the first call, every node of the cluster is accepted.
    pub fn set_members(&self, members: Members) {
        self.members.send_if_modified(|known| {
            let changed = known.as_ref() != Some(&members);
            *known = Some(members);
            changed
        });
    }

    /// Returns the membership status of `node`.
    pub(crate) fn membership_status(&self, node: u64) -> MembershipStatus {
        let members = self.members.borrow();
        members.as_ref().map_or(MembershipStatus::Member, |members| members.membership_status(node))
    }

    /// Returns the IDs of the nodes that are known to be members.
    pub(crate) fn active_members(&self) -> BTreeSet<u64> {
        let members = self.members.borrow();
        let active = members.as_ref().map(|members| members.active.clone());
        active.unwrap_or_default()
    }

    /// Subscribes to membership changes.
    pub(crate) fn watch_members(&self) -> watch::Receiver<Option<Members>> {
        self.members.subscribe()
    }

    /// Waits until this node, whose ID is `own`, learns that it was removed. It usually hears that
    /// from a peer, because replication to it ends with the entry that removes it.
    pub async fn wait_for_own_removal(&self, own: u64) {
        self.own_removal.run_until_cancelled(self.wait_until_removed(own)).await;
    }

    /// Waits until `node` is known to have been removed.
    pub(crate) async fn wait_until_removed(&self, node: u64) {
        let mut members = self.watch_members();
        let gone = |members: &Option<Members>| {
            let known = members.as_ref();
            known
                .is_some_and(|members| members.membership_status(node) == MembershipStatus::Removed)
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
        assert_eq!(directory.membership_status(4), MembershipStatus::Member, "no list yet");
        let list = |active: &[u64], highest_id| Members {
            active: active.iter().copied().collect(),
            highest_id,
        };
        directory.set_members(list(&[1, 2, 3], 3));
        assert_eq!(directory.membership_status(3), MembershipStatus::Member);
        assert_eq!(directory.membership_status(4), MembershipStatus::Newer);
        directory.set_members(list(&[1, 2, 4], 4));
        assert_eq!(directory.membership_status(3), MembershipStatus::Removed);
        assert_eq!(directory.membership_status(4), MembershipStatus::Member);
        assert_eq!(directory.membership_status(0), MembershipStatus::Removed);
    }
}
