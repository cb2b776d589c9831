//! Runs every fuzz target on its seeds, its saved corpus, and mutations of both.
//!
//! The inputs are deterministic, and the tests finish in seconds. New inputs are found by `engine`.

use std::path::Path;

use crate::mutate::mutated;
use crate::pack::unpack;
use crate::{TARGETS, Target};

/// Number of mutations per target, chosen so that all targets together take a few seconds.
const MUTATIONS: u64 = 400;

/// Returns the saved corpus of a target and all inputs that have ever failed it.
fn saved_inputs(target: &Target) -> Vec<Vec<u8>> {
    let name = target.name;
    let packs = [format!("{name}.pack"), format!("{name}.broke.pack")];
    packs.iter().flat_map(|pack| inputs(pack)).collect()
}

/// Returns the fuzz inputs stored together in one file, or none if the file does not exist.
fn inputs(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    match std::fs::read(folder.join(name)) {
        Ok(pack) => unpack(&pack).expect("checked-in packs are valid"),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => panic!("{name} cannot be read: {error}"),
    }
}

#[test]
fn seeds_corpus_and_mutations_pass_all_targets() {
    for target in TARGETS {
        let mut inputs = (target.seeds)();
        assert!(!inputs.is_empty(), "{} has no seeds", target.name);
        inputs.extend(saved_inputs(target));
        inputs.iter().for_each(|input| (target.run)(input));
        (0..MUTATIONS).for_each(|number| (target.run)(&mutated(&inputs, number)));
    }
}

#[test]
fn targets_handle_very_short_inputs() {
    for target in TARGETS {
        for input in [&[][..], &[0], &[1], &[0xff], &[0; 64]] {
            (target.run)(input);
        }
    }
}
