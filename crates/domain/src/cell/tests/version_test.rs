//! Tests for machine versions. A log entry raises the version, and commands that need a newer
//! version are neither proposed nor applied.

use std::sync::Arc;

use super::support::*;
use crate::cell::Cell;
use crate::cell::command::*;
use crate::cell::event::Event;
use crate::cell::version::{FIRST_VERSION, NEWEST_VERSION, TooNew};
use crate::ids::*;

fn newer() -> Command {
    Command::HoldBuckets(Arc::default())
}

#[test]
fn a_version_is_raised_once_and_never_lowered() {
    let mut floor = Floor::new();
    assert_eq!(floor.cell.version(), FIRST_VERSION);
    let raised = floor.apply(Command::RaiseVersion(MachineVersion(2)));
    assert_eq!(
        raised.events,
        [Event::VersionRaised {
            version: MachineVersion(2)
        }]
    );
    for repeated in [2, 1] {
        let again = floor.apply(Command::RaiseVersion(MachineVersion(repeated)));
        assert!(again.events.is_empty());
        assert_eq!(floor.cell.version(), MachineVersion(2));
    }
}

#[test]
fn command_is_too_new_until_its_version_is_active() {
    let mut floor = Floor::new();
    assert_eq!(
        floor.cell.check_version(&newer()),
        Err(TooNew {
            needs: MachineVersion(2),
            in_force: FIRST_VERSION
        })
    );
    assert_eq!(floor.cell.check_version(&Command::MatchMore), Ok(()));
    floor.apply(Command::RaiseVersion(NEWEST_VERSION));
    assert_eq!(floor.cell.check_version(&newer()), Ok(()));
}

#[test]
fn version_raise_is_always_proposable_but_readable_only_by_new_version() {
    let raise = Command::RaiseVersion(MachineVersion(7));
    assert_eq!(raise.since(), FIRST_VERSION);
    assert_eq!(raise.readable_since(), MachineVersion(7));
    assert_eq!(newer().readable_since(), newer().since());
}

#[test]
fn version_and_buckets_survive_snapshot() {
    let mut floor = Floor::new();
    let first = floor.cell.clone();
    floor.apply(Command::RaiseVersion(MachineVersion(2)));
    floor.apply(newer());
    let restored = Cell::from_parts(floor.cell.freeze().parts()).unwrap();
    assert_eq!(restored.version(), MachineVersion(2));
    assert_eq!(restored, floor.cell);
    assert_ne!(restored, first);
}
