//! State machine versions, shared by the ACD and the topology.
//!
//! To introduce a version, add a constant here, make it [`NEWEST_VERSION`], and return it from
//! `required_version` for each new cell command and from `min_version` for each new control command.

use crate::ids::MachineVersion;

/// Precedes every release. The commands that carry out an upgrade require it, so they are never
/// blocked. Tests also use it to stand for an older release.
pub const NO_VERSION: MachineVersion = MachineVersion(0);
/// The version that every cell starts with.
pub const FIRST_VERSION: MachineVersion = MachineVersion(1);
/// The newest version that this binary supports.
pub const NEWEST_VERSION: MachineVersion = FIRST_VERSION;
