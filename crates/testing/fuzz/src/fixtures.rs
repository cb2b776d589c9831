//! Seed inputs produced by the real encoders: log entries and states from two short histories,
//! requests and frames.
//!
//! The seeds are deterministic. Targets that decode files create their own seeds through `storage`.

mod histories;
mod requests;

use acd::Cell;
use bytes::Bytes;
use codec::snapshot::{CellChunks, ControlChunks};
use prost::Message;
use topology::ControlStateMachine;

use histories::{cell_history, control_history, other_commands};
pub use requests::{calls, forward_frames, raft_frames};

thread_local! {
    static CELL: Cell = cell_history().0;
    static CONTROL: ControlStateMachine = control_history().0;
}

/// Returns `len` bytes of deterministic filler.
pub fn blob(len: usize) -> Bytes {
    (0..len).map(|at| (at * 37 + 11) as u8).collect()
}

/// Calls the closure with a temporary copy of a cell that has a short history.
pub fn with_cell(action: impl FnOnce(&mut Cell)) {
    action(&mut CELL.with(Cell::clone));
}

/// Calls the closure with a temporary copy of a control group that has a short history.
pub fn with_control(action: impl FnOnce(&mut ControlStateMachine)) {
    action(&mut CONTROL.with(ControlStateMachine::clone));
}

/// Returns one encoded cell log entry of each kind.
pub fn cell_entries() -> Vec<Vec<u8>> {
    let (_, entries) = cell_history();
    entries.iter().chain(&other_commands()).map(codec::cell::encode_entry).collect()
}

/// Returns one encoded control group log entry of each kind.
pub fn control_entries() -> Vec<Vec<u8>> {
    let (_, entries) = control_history();
    entries.iter().map(codec::control::encode_entry).collect()
}

/// Returns cell snapshots, each as a single chunk and as small chunks.
pub fn cell_snapshots() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for cell in [Cell::new(types::ids::CellId(1)), CELL.with(Cell::clone)] {
        let whole: Vec<u8> = CellChunks::new(cell.freeze()).flatten().collect();
        seeds.extend([0, 3].map(|size| [&[size], &whole[..]].concat()));
    }
    seeds
}

/// Returns control group snapshots, each as a single chunk and as small chunks.
pub fn control_snapshots() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for control in [ControlStateMachine::new(), CONTROL.with(ControlStateMachine::clone)] {
        let whole: Vec<u8> = ControlChunks::new(&control).flatten().collect();
        seeds.extend([0, 3].map(|size| [&[size], &whole[..]].concat()));
    }
    seeds
}

/// Returns every conversation of the sample history in its archive encoding, regardless of its
/// phase.
pub fn archived_conversations() -> Vec<Vec<u8>> {
    CELL.with(|cell| {
        let all = cell.state().conversations();
        all.map(|found| codec::archive::encode(found)).collect()
    })
}

/// Encodes a message, prefixed with the byte that selects its type.
fn kind(kind: u8, message: &impl Message) -> Vec<u8> {
    [&[kind], &message.encode_to_vec()[..]].concat()
}
