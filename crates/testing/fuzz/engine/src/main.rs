//! Runs libFuzzer on one target, selected with `--target=NAME`. libFuzzer ignores flags that start
//! with `--`.
//!
//! Three flags manage the corpus instead of fuzzing. `--fill=DIR` writes the target's seeds and
//! saved corpus to a directory. `--pack=DIR` packs a directory of inputs, smallest first, into
//! `--into=FILE`. `--add=DIR` adds all inputs in a directory to that pack.
//!
//! The targets are in the `fuzz` crate. `run.sh` builds this binary with coverage instrumentation.

#![no_main]

use std::path::Path;
use std::process::exit;
use std::sync::OnceLock;

use fuzz::{Target, pack};
use libfuzzer_sys::fuzz_target;

/// Maximum size of the file that stores one fuzz target's corpus.
const PACK_BYTES_MAX: usize = 9 * 1024;

static TARGET: OnceLock<&Target> = OnceLock::new();

fn argument(name: &str) -> Option<String> {
    std::env::args().find_map(|argument| Some(argument.strip_prefix(name)?.to_owned()))
}

/// Parses the arguments. Exits the process if they request anything other than fuzzing.
fn begin() {
    let name = argument("--target=").unwrap_or_default();
    let Some(target) = fuzz::target(&name) else {
        fuzz::TARGETS.iter().for_each(|target| println!("{}", target.name));
        exit(i32::from(!name.is_empty()));
    };
    let into = argument("--into=");
    let done = if let Some(folder) = argument("--fill=") {
        fill(target, Path::new(&folder))
    } else if let (Some(folder), Some(file)) = (argument("--pack="), &into) {
        keep(Path::new(&folder), Path::new(file))
    } else if let (Some(folder), Some(file)) = (argument("--add="), &into) {
        add(Path::new(&folder), Path::new(file))
    } else {
        TARGET.get_or_init(|| target);
        return;
    };
    if let Err(error) = done {
        eprintln!("{error}");
        exit(1);
    }
    exit(0);
}

fn fill(target: &Target, folder: &Path) -> std::io::Result<()> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus");
    let corpus = std::fs::read(corpus.join(format!("{}.pack", target.name))).unwrap_or_default();
    let seeds = (target.seeds)().into_iter();
    std::fs::create_dir_all(folder)?;
    for (number, input) in seeds.chain(pack::unpack(&corpus).unwrap_or_default()).enumerate() {
        std::fs::write(folder.join(format!("kept-{number}")), input)?;
    }
    Ok(())
}

/// Reads all inputs in a directory.
fn inputs(folder: &Path) -> std::io::Result<Vec<Vec<u8>>> {
    let mut inputs = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        inputs.push(std::fs::read(entry?.path())?);
    }
    Ok(inputs)
}

/// Adds failing inputs to a pack, a file that stores many inputs. Unlike the corpus, this pack has
/// no size limit, so no input is dropped.
fn add(folder: &Path, file: &Path) -> std::io::Result<()> {
    let mut all = match std::fs::read(file) {
        Ok(known) => pack::unpack(&known)
            .ok_or_else(|| std::io::Error::other("the file is not a valid pack"))?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error),
    };
    all.extend(inputs(folder)?);
    all.sort();
    all.dedup();
    std::fs::write(file, pack::pack(&all))
}

fn keep(folder: &Path, file: &Path) -> std::io::Result<()> {
    let mut inputs = inputs(folder)?;
    inputs.sort_by_key(|input| (input.len(), input.clone()));
    let mut bytes = pack::pack(&[]).len();
    inputs.retain(|input| {
        bytes += input.len() + 4;
        bytes <= PACK_BYTES_MAX
    });
    std::fs::write(file, pack::pack(&inputs))
}

fuzz_target!(
    init: begin(),
    |data: &[u8]| {
        if let Some(target) = TARGET.get() {
            (target.run)(data);
        }
    }
);
