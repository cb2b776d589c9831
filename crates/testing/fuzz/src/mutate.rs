//! Deterministic input mutations for tests that run without the fuzzing engine.
//!
//! The same number always produces the same mutation. Coverage-guided fuzzing is in `engine`.

use platform::Random;

use crate::INPUT_BYTES_MAX;

/// Boundary values that are likely to break a length, count or offset.
const BOUNDARY_VALUES: [u64; 8] =
    [0, 1, 0x7f, 0xff, 0xffff, 0x7fff_ffff, u32::MAX as u64, u64::MAX];
/// Maximum number of changes applied to one input.
const CHANGES_MAX: u64 = 4;

/// Returns a random number in `0..bound`, or 0 if `bound` is 0.
fn below(random: &Random, bound: usize) -> usize {
    random.below(bound as u64) as usize
}

/// Returns a mutation of one of `seeds`, determined by `number`.
#[must_use]
pub fn mutated(seeds: &[Vec<u8>], number: u64) -> Vec<u8> {
    let random = Random::from_seed(number);
    let empty = Vec::new();
    let other = seeds.get(below(&random, seeds.len())).unwrap_or(&empty);
    let mut input = seeds.get(below(&random, seeds.len())).unwrap_or(&empty).clone();
    for _ in 0..=random.next_u64() % CHANGES_MAX {
        change(&mut input, other, &random);
    }
    input.truncate(INPUT_BYTES_MAX);
    input
}

fn change(input: &mut Vec<u8>, other: &[u8], random: &Random) {
    let at = below(random, input.len());
    let end = (at + 1 + below(random, 16)).min(input.len());
    match random.next_u64() % 8 {
        0 if !input.is_empty() => input[at] ^= 1 << below(random, 8),
        1 if !input.is_empty() => input[at] = random.next_u64() as u8,
        2 => input.insert(at, random.next_u64() as u8),
        3 if !input.is_empty() => drop(input.drain(at..end)),
        4 => {
            let edge = BOUNDARY_VALUES[below(random, BOUNDARY_VALUES.len())].to_le_bytes();
            let width = 1 << below(random, 4);
            let spot = input.iter_mut().skip(at);
            spot.zip(&edge[..width]).for_each(|(byte, new)| *byte = *new);
        }
        5 => input.truncate(at),
        6 => {
            let from = below(random, other.len());
            let part = &other[from..(from + 1 + below(random, 64)).min(other.len())];
            input.splice(at..at, part.iter().copied());
        }
        _ => {
            let twice = input[at.min(end)..end].to_vec();
            input.splice(at..at, twice);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutations_are_deterministic_and_varied() {
        let seeds = vec![b"one seed".to_vec(), b"another".to_vec()];
        let made: Vec<_> = (0..64).map(|number| mutated(&seeds, number)).collect();
        assert_eq!(made[7], mutated(&seeds, 7));
        let mut distinct = made.clone();
        distinct.sort();
        distinct.dedup();
        assert!(distinct.len() > 48, "{} of 64 differ", distinct.len());
        assert!((0..64).all(|number| mutated(&[], number).len() <= INPUT_BYTES_MAX));
    }
}
