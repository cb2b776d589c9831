//! State machine versions, shared by the ACD and the topology.

use crate::ids::MachineVersion;

/// The version that every cell starts with.
pub const FIRST_VERSION: MachineVersion = MachineVersion(1);
/// The version from which a cell tracks the buckets that it owns.
pub const BUCKETS_SINCE: MachineVersion = MachineVersion(2);
/// The version from which each entry advances the state machine's hash chain and checkpoints are
/// recorded.
pub const CHAIN_SINCE: MachineVersion = MachineVersion(3);
/// The version that introduced cross-cell routing.
pub const CROSS_CELL_SINCE: MachineVersion = MachineVersion(4);
/// The version from which customers and agents can migrate between cells.
pub const MIGRATION_SINCE: MachineVersion = MachineVersion(5);
/// The version from which classifying a first message also applies last-agent routing. From this
/// version, a conversation also never waits for or returns to an agent whose site may no longer
/// serve the customer.
pub const LAST_AGENT_SINCE: MachineVersion = MachineVersion(6);
/// The version from which outsourced agents under one contract migrate between cells together.
pub const CONTRACTS_SINCE: MachineVersion = MachineVersion(7);
/// The newest version that this binary supports.
pub const NEWEST_VERSION: MachineVersion = CONTRACTS_SINCE;
