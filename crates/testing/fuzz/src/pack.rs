//! The pack format, which stores many fuzz inputs in one file in the repository.
//!
//! A pack is `MAGIC` followed by the inputs, each prefixed with its length as four little-endian
//! bytes. Truncated or foreign files are rejected. `run.sh` decides which inputs to save.

/// The first bytes of a pack. They are not valid UTF-8, so tools do not mistake a pack for text.
const MAGIC: &[u8] = b"\xffinputs\x01";

/// Encodes `inputs` as a pack.
#[must_use]
pub fn pack(inputs: &[Vec<u8>]) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    for input in inputs {
        out.extend_from_slice(&(input.len() as u32).to_le_bytes());
        out.extend_from_slice(input);
    }
    out
}

/// Decodes a pack. Returns `None` if it is invalid.
#[must_use]
pub fn unpack(pack: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut rest = pack.strip_prefix(MAGIC)?;
    let mut inputs = Vec::new();
    while let Some((len, tail)) = rest.split_first_chunk() {
        let len = u32::from_le_bytes(*len) as usize;
        let (input, tail) = tail.split_at_checked(len)?;
        inputs.push(input.to_vec());
        rest = tail;
    }
    rest.is_empty().then_some(inputs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pack_round_trips_and_rejects_truncation() {
        let inputs = vec![b"one".to_vec(), Vec::new(), vec![0; 300]];
        let packed = pack(&inputs);
        assert_eq!(unpack(&packed), Some(inputs));
        assert_eq!(unpack(&packed[..packed.len() - 1]), None);
        assert_eq!(unpack(b"text"), None);
    }
}
