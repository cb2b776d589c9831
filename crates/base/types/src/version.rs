//! State machine versions, shared by the ACD and the topology. Operators know them as data formats.
//!
//! To introduce a version, add a constant here, make it [`NEWEST_VERSION`], list its release in
//! [`first_release`], and return it from `required_version` for each new cell command and from
//! `min_version` for each new control command.

use crate::ids::MachineVersion;

/// Precedes every release. The commands that carry out an upgrade require it, so they are never
/// blocked. Tests also use it to stand for an older release.
pub const NO_VERSION: MachineVersion = MachineVersion(0);
/// The version of the first release, which every cell starts with. Lower numbers were never
/// released, and their data is refused.
pub const FIRST_VERSION: MachineVersion = MachineVersion(10);
/// The version of release 0.4.0. Behavior that a node of 0.3.0 would undo waits until the cluster
/// has finalized it.
pub const VERSION_11: MachineVersion = MachineVersion(11);
/// The newest version that this binary supports.
pub const NEWEST_VERSION: MachineVersion = VERSION_11;

/// Returns the oldest release that supports a version, or `None` if this binary does not know it.
pub fn first_release(version: MachineVersion) -> Option<&'static str> {
    match version {
        FIRST_VERSION => Some("0.3.0"),
        VERSION_11 => Some("0.4.0"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_version_has_a_release() {
        let mut supported = (FIRST_VERSION.0..=NEWEST_VERSION.0).map(MachineVersion);
        assert!(supported.all(|version| first_release(version).is_some()));
    }
}
