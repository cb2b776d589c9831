//! Finds a byte of a data file whose corruption a node must detect.

pub use platform::written_len;

/// Size of a sync marker, the log frame that follows each batch of writes as evidence that the
/// batch was synced.
pub const MARKER_BYTES: usize = 24;
/// Alignment of a frame.
const FRAME_ALIGNMENT: usize = 8;
/// Offset of the kind in a frame's header. The magic number follows it.
const KIND_OFFSET: usize = 9;
/// The kind of a sync marker, followed by the magic number of a log frame.
const MARKER_SIGNATURE: [u8; 3] = [2, 0x7f, 0xa4];

/// Returns the offset of the first byte of data at or after the middle of the written part of a
/// file, or `None` if there is no such byte.
///
/// Skips zeros, which may be padding between two frames, and the log's sync markers. Neither holds
/// data, so a node rightly starts although they are damaged.
pub fn middle_data_byte(bytes: &[u8]) -> Option<usize> {
    let end = written_len(bytes);
    (end / 2..end).find(|at| bytes[*at] != 0 && !is_in_marker(bytes, *at))
}

fn is_in_marker(bytes: &[u8], at: usize) -> bool {
    let first = (at + 1).saturating_sub(MARKER_BYTES).next_multiple_of(FRAME_ALIGNMENT);
    (first..=at).step_by(FRAME_ALIGNMENT).any(|start| {
        bytes.get(start + KIND_OFFSET..).is_some_and(|rest| rest.starts_with(&MARKER_SIGNATURE))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_and_preallocated_space_are_skipped() {
        assert_eq!(middle_data_byte(&[7, 7, 7, 0, 0, 0, 7, 7, 0, 0, 0, 0, 0, 0, 0]), Some(6));
        assert_eq!(middle_data_byte(&[0; 8]), None);
    }

    #[test]
    fn sync_marker_is_skipped_wherever_the_middle_falls_in_it() {
        let mut marker = [7; MARKER_BYTES];
        marker[KIND_OFFSET..][..MARKER_SIGNATURE.len()].copy_from_slice(&MARKER_SIGNATURE);
        for middle in 64..64 + MARKER_BYTES {
            let mut log = [&[7; 64][..], &marker].concat();
            log.resize(2 * middle, 7);
            assert_eq!(middle_data_byte(&log), Some(64 + MARKER_BYTES), "{middle}");
        }
    }
}
