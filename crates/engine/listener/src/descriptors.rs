//! Divides the process's file descriptors among the listeners and the rest of the node.
//!
//! Half of the open file limit, but at least 192 and at most 2,048 descriptors, is reserved. Clients
//! get the remainder. The peer listener may use a quarter of the reserve and the admin listener a
//! sixteenth, so no number of inbound connections can use up what storage and outbound connections
//! need.

use std::fmt;
use std::sync::Arc;

use platform::ResourceUsage;

/// The lowest open file limit with which a node can run. It leaves 64 connections for clients.
pub const OPEN_FILES_MIN: u64 = 256;
/// The smallest reserve. It leaves 132 descriptors for log segments, archive files and outbound
/// connections.
const RESERVE_MIN: u64 = 192;
/// The largest reserve, at which the peer and admin listeners reach their own limits.
const RESERVE_MAX: u64 = 2_048;

/// One of a node's listeners.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// The client API.
    Api,
    /// Traffic between nodes.
    Peer,
    /// Metrics and health checks.
    Admin,
}

impl Port {
    /// Returns how many connections this listener may hold in a process that is limited to
    /// `open_files_max` file descriptors.
    pub fn connections_max(self, open_files_max: u64) -> usize {
        let reserve = (open_files_max / 2).clamp(RESERVE_MIN, RESERVE_MAX);
        let share = match self {
            Self::Api => open_files_max.saturating_sub(reserve),
            Self::Peer => reserve / 4,
            Self::Admin => reserve / 16,
        };
        usize::try_from(share).unwrap_or(usize::MAX)
    }
}

/// One listener's share of the open file limit, which can change while the process runs.
#[derive(Clone)]
pub(crate) struct DescriptorShare {
    pub(crate) port: Port,
    pub(crate) usage: Arc<dyn ResourceUsage>,
}

impl DescriptorShare {
    /// Returns how many connections the listener may hold now, or `None` if there is no limit.
    pub(crate) fn connections_max(&self) -> Option<usize> {
        Some(self.port.connections_max(self.usage.open_files_max()?))
    }
}

impl fmt::Debug for DescriptorShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.port.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_together_leave_descriptors_for_storage() {
        for limit in (OPEN_FILES_MIN..5_000).chain([65_536, 1 << 20]) {
            let shares = [Port::Api, Port::Peer, Port::Admin];
            let shares = shares.map(|port| port.connections_max(limit) as u64);
            assert!(shares.iter().all(|share| *share >= 12), "{limit}");
            assert!(shares.iter().sum::<u64>() + 132 <= limit, "{limit}");
        }
    }
}
