//! Fuzzes the log entries and snapshots of the cell and control group state machines, and archived
//! conversations.
//!
//! Decoded values must round-trip, and the state machine must apply decoded entries without
//! panicking. The files that contain them are fuzzed in `wals`, `snapshots` and `archived`.

use acd::command::Command;
use codec::cell::HashChainApplier;
use codec::snapshot::{CellChunks, ControlChunks, decode_cell, decode_control};
use topology::ControlCommand;
use types::ids::LogIndex;

use crate::fixtures;

/// Fuzzes a log entry of a cell.
pub fn cell_entry(data: &[u8]) {
    let Ok((entry, trace)) = codec::cell::decode_traced(data) else {
        return;
    };
    let written = codec::cell::encode_traced(&entry, trace.clone());
    assert_eq!(codec::cell::decode_traced(&written), Ok((entry.clone(), trace)));
    // Only valid routing configurations are ever proposed.
    if let Command::ActivateRoutingConfig(adopted) = &entry.command
        && !codec::routing_config::validate_routing_config(&adopted.config).is_empty()
    {
        return;
    }
    fixtures::with_cell(|cell| {
        let index = LogIndex(cell.applied().0 + 1);
        HashChainApplier::default().apply(cell, index, &entry);
    });
}

/// Fuzzes a log entry of the control group.
pub fn control_entry(data: &[u8]) {
    let Ok(entry) = codec::control::decode_entry(data) else {
        return;
    };
    let written = codec::control::encode_entry(&entry);
    assert_eq!(codec::control::decode_entry(&written), Ok(entry.clone()));
    if let ControlCommand::ApplyRoutingConfig(apply) = &entry.command {
        let stored = codec::routing_config::encode_routing_config(&apply.config);
        assert_eq!(
            codec::routing_config::decode_routing_config(&stored).as_ref(),
            Ok(&*apply.config)
        );
    }
    fixtures::with_control(|control| {
        let index = LogIndex(control.state().applied.0 + 1);
        control.apply(index, &entry);
    });
}

/// Splits an input into chunks. The first byte selects the chunk size.
fn chunks(data: &[u8]) -> Option<Vec<&[u8]>> {
    let (size, bytes) = data.split_first()?;
    // Prefer large chunks. Short inputs still exercise chunk boundaries.
    let size = match size % 8 {
        0 => bytes.len().max(1),
        size => 1 << (size + 3),
    };
    Some(bytes.chunks(size).collect())
}

/// Fuzzes a cell snapshot.
pub fn cell_snapshot(data: &[u8]) {
    let Some(Ok(cell)) = chunks(data).map(|chunks| decode_cell(&chunks)) else {
        return;
    };
    let written: Vec<_> = CellChunks::new(cell.freeze()).collect();
    let again = decode_cell(&written).expect("encoded output must decode");
    // Without its table, a cell cannot be compared.
    assert!(
        cell.state().records().has_table() || again == cell,
        "the cell must round-trip unchanged"
    );
    let twice: Vec<_> = CellChunks::new(again.freeze()).collect();
    assert_eq!(twice, written);
}

/// Fuzzes a control group snapshot.
pub fn control_snapshot(data: &[u8]) {
    let Some(Ok(control)) = chunks(data).map(|chunks| decode_control(&chunks)) else {
        return;
    };
    let written: Vec<_> = ControlChunks::new(&control).collect();
    let again = decode_control(&written).expect("encoded output must decode");
    assert_eq!(again.state(), control.state());
}

/// Fuzzes a conversation in its archive encoding.
pub fn archived_conversation(data: &[u8]) {
    let Ok(conversation) = codec::archive::decode(data) else {
        return;
    };
    let written = codec::archive::encode(&conversation);
    let again = codec::archive::decode(&written);
    assert_eq!(again.as_ref(), Ok(&conversation));
    // Exercise the accessors that readers use.
    let last = conversation.last_sequence();
    let items = conversation.items_after(types::ids::Sequence(0), usize::MAX).count() as u64;
    assert!(items <= last.0, "sequence numbers start at 1");
}
