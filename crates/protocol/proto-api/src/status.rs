//! Tells the problems of a cluster's nodes from those of its services.

use crate::v1::GetStatusResponse;

impl GetStatusResponse {
    /// Returns the problems that are a reason not to stop a node, which are all but the
    /// `service_problems`.
    pub fn cluster_problems(&self) -> impl Iterator<Item = &String> {
        self.problems.iter().filter(|problem| !self.service_problems.contains(problem))
    }

    /// Returns true if the cluster is healthy, apart from its channels, backups and webhooks.
    pub fn is_sound(&self) -> bool {
        use crate::v1::Health::{Degraded, Down, Ok, Unspecified};

        match self.health() {
            Ok => true,
            Degraded => !self.service_problems.is_empty() && self.cluster_problems().count() == 0,
            Down | Unspecified => false,
        }
    }
}
