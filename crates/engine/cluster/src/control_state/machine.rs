//! Adapts the control state machine to Raft: applies committed entries and publishes the resulting
//! state.
//!
//! State is published only between batches of entries, so readers never see a partially applied
//! entry. The rules are in the `topology` crate, and `control_plane` submits entries.

use std::panic::resume_unwind;
use std::sync::Arc;

use bytes::Bytes;
use platform::TimerClock;
use ports::{LogPosition, RestoreError, SnapshotView, StateMachine};
use records::Records;
use tokio::sync::watch;
use topology::reply::ControlReply;
use topology::{ControlCommand, ControlState, ControlStateMachine};
use types::ids::LogIndex;

use super::clock::ControlClock;
use super::{ControlStateWatch, RoutingConfigWatch};

/// The state machine of the control group.
pub struct ControlMachine {
    control: ControlStateMachine,
    clock: Arc<ControlClock>,
    state: watch::Sender<Arc<ControlState>>,
    routing_config: watch::Sender<Option<types::routing_config::VersionedRoutingConfig>>,
    records: watch::Sender<Records>,
    record_revision: watch::Sender<u64>,
    /// Whether every entry of the current batch was a record transaction. `None` if it has none yet.
    has_only_txns: Option<bool>,
}

/// Creates an empty control state machine, with watches on its state and on the active routing
/// configuration. Control time follows `timer_clock`.
pub fn control_machine(
    timer_clock: TimerClock,
) -> (ControlMachine, ControlStateWatch, RoutingConfigWatch) {
    let (state, states) = watch::channel(Arc::default());
    let (routing_config, config_watch) = watch::channel(None);
    let clock = Arc::new(ControlClock::new(timer_clock));
    let (records, record_watch) = watch::channel(Records::default());
    let (record_revision, record_revisions) = watch::channel(0);
    let states = ControlStateWatch {
        states,
        records: record_watch,
        record_revisions,
        clock: Arc::clone(&clock),
    };
    (
        ControlMachine {
            control: ControlStateMachine::new(),
            clock,
            state,
            routing_config,
            records,
            record_revision,
            has_only_txns: None,
        },
        states,
        config_watch,
    )
}

impl ControlMachine {
    fn publish_records(&self) {
        self.records.send_replace(self.control.records().clone());
        self.publish_revision();
    }

    fn publish_revision(&self) {
        let revision = self.control.records().revision();
        self.record_revision
            .send_if_modified(|known| std::mem::replace(known, revision) != revision);
    }

    fn publish(&self) {
        let state = Arc::new(self.control.state().clone());
        self.records.send_replace(self.control.records().clone());
        self.state.send_replace(state);
        // A read that waits for a session's revision may go on to read the state.
        self.publish_revision();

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
                let is_txn = matches!(entry.command, ControlCommand::Txn(_));
                self.has_only_txns = Some(is_txn && self.has_only_txns.unwrap_or(true));
                self.control.apply(LogIndex(at.index), &entry).reply
            }
            // The entry is corrupt or was written by a newer release, so this replica must halt
            // (design rule 2).
            Err(error) => {
                let stop = cell::actors::decode_failure(&format!("log entry {}", at.index), &error);
                resume_unwind(Box::new(stop))
            }
        }
    }

    fn flush(&mut self) {
        match self.has_only_txns.take() {
            Some(true) => self.publish_records(),
            Some(false) | None => self.publish(),
        }
    }

    fn freeze(&mut self) -> Box<dyn SnapshotView> {
        Box::new(Chunks(codec::snapshot::ControlChunks::new(&self.control)))
    }

    fn reset(&mut self) {
        self.control = ControlStateMachine::new();
        self.publish();
    }

    fn restore(
        &mut self,
        chunks: Vec<Bytes>,
        _: Option<std::sync::Arc<dyn records::Table>>,
    ) -> Result<(), RestoreError> {
        self.control = codec::snapshot::decode_control(&chunks)
            .map_err(|error| RestoreError { reason: error.to_string() })?;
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
    fn record_write_survives_a_snapshot_and_does_not_republish_the_topology() {
        let (mut machine, states, _configs) = control_machine(TimerClock::default());
        let key = records::Key::new("user", "ann");
        let txn = records::Txn {
            puts: vec![records::Record::new(key.clone(), vec![1])],
            quota_bytes: 1_024,
            ..Default::default()
        };
        let entry = codec::control::encode_entry(&topology::ControlEntry {
            at: types::ids::CellTime(1),
            wall_ms: 1,
            command: ControlCommand::Txn(Arc::new(txn)),
        });
        let before = states.latest();
        assert!(machine.apply(LogPosition { index: 1, term: 1 }, &entry).is_ok());
        machine.flush();
        assert!(states.records().get(&key).is_some());
        assert!(Arc::ptr_eq(&before, &states.latest()));

        let mut view = machine.freeze();
        let chunks = std::iter::from_fn(|| view.next_chunk().map(Bytes::from));
        let (mut other, restored, _configs) = control_machine(TimerClock::default());
        other.restore(chunks.collect(), None).unwrap();
        assert_eq!(restored.records(), states.records());
    }

    #[test]
    fn replica_halts_with_upgrade_advice_on_command_from_newer_release() {
        let (mut machine, _states, _configs) = control_machine(TimerClock::default());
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
