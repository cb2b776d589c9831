//! Adapts the control state machine to Raft: applies committed entries and publishes the resulting
//! state.
//!
//! State is published only between batches of entries, so readers never see a partially applied
//! entry. The rules are in the `topology` crate, and the `control-plane` crate submits entries.

use std::panic::resume_unwind;
use std::sync::Arc;

use bytes::Bytes;
use ports::{LogPosition, RestoreError, SnapshotView, StateMachine};
use tokio::sync::watch;
use topology::reply::ControlReply;
use topology::{ControlState, ControlStateMachine};
use types::ids::LogIndex;

use super::clock::ControlClock;
use super::{ControlStateWatch, RoutingConfigWatch};

/// The state machine of the control group.
pub struct ControlMachine {
    control: ControlStateMachine,
    clock: Arc<ControlClock>,
    state: watch::Sender<Arc<ControlState>>,
    routing_config: watch::Sender<Option<types::routing_config::VersionedRoutingConfig>>,
}

/// Creates an empty control state machine, with watches on its state and on the active routing
/// configuration.
pub fn control_machine() -> (ControlMachine, ControlStateWatch, RoutingConfigWatch) {
    let (state, states) = watch::channel(Arc::default());
    let (routing_config, config_watch) = watch::channel(None);
    let clock = Arc::<ControlClock>::default();
    let states = ControlStateWatch {
        states,
        clock: Arc::clone(&clock),
    };
    (
        ControlMachine {
            control: ControlStateMachine::new(),
            clock,
            state,
            routing_config,
        },
        states,
        config_watch,
    )
}

impl ControlMachine {
    fn publish(&self) {
        self.state
            .send_replace(Arc::new(self.control.state().clone()));
        let newest = self.control.routing_config();
        self.routing_config.send_if_modified(|current| {
            let changed = current.as_ref().map(|current| current.version)
                != newest.as_ref().map(|current| current.version);
            if changed {
                *current = newest;
            }
            changed
        });
    }
}

impl StateMachine for ControlMachine {
    type Reply = ControlReply;

    fn apply(&mut self, at: LogPosition, payload: &[u8]) -> ControlReply {
        match codec::control::decode_entry(payload) {
            Ok(entry) => {
                self.clock.observe_entry(at.term, entry.at);
                self.control.apply(LogIndex(at.index), &entry).reply
            }
            // The entry is corrupt or was written by a newer release, so this replica must halt
            // (design rule 2).
            Err(error) => {
                let stop = actors::decode_failure(&format!("log entry {}", at.index), &error);
                resume_unwind(Box::new(stop))
            }
        }
    }

    fn flush(&mut self) {
        self.publish();
    }

    fn freeze(&mut self) -> Box<dyn SnapshotView> {
        Box::new(Chunks(codec::snapshot::ControlChunks::new(
            self.control.state(),
        )))
    }

    fn reset(&mut self) {
        self.control = ControlStateMachine::new();
        self.publish();
    }

    fn restore(&mut self, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        self.control = codec::snapshot::decode_control(&chunks).map_err(|error| RestoreError {
            reason: error.to_string(),
        })?;
        self.publish();
        Ok(())
    }
}

struct Chunks<I>(I);

impl<I: Iterator<Item = Vec<u8>> + Send> SnapshotView for Chunks<I> {
    fn next_chunk(&mut self) -> Option<Vec<u8>> {
        self.0.next()
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use ports::{HaltRemedy, HaltRequest};
    use types::version::NEWEST_VERSION;

    use super::*;

    #[test]
    fn replica_halts_with_upgrade_advice_on_command_from_newer_release() {
        let (mut machine, _states, _configs) = control_machine();
        // Encodes only the format and a state machine version. A command that this release does not
        // know decodes as absent.
        let newer = [8, 1, 32, NEWEST_VERSION.0 as u8 + 1];
        let at = LogPosition { index: 1, term: 1 };
        let stopped = catch_unwind(AssertUnwindSafe(|| machine.apply(at, &newer)));
        let stop = stopped.unwrap_err().downcast::<HaltRequest>().unwrap();
        assert_eq!(stop.remedy, HaltRemedy::Upgrade);
        let reason = stop.reason;
        assert!(reason.contains("install the program"), "{reason}");
    }
}
