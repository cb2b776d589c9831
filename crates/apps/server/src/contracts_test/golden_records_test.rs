//! Tests that every record kind reads, writes and indexes the values in its golden file as it did
//! when the file was written. See `tests/data/golden/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kit::store::kinds::Kind;
use prost::encoding;

/// Voice is experimental, and the kinds of the test fixtures never reach a disk.
const UNFROZEN_MODULES: [&str; 2] = ["voice::", "kit::testing"];
/// The part of `voice` whose kinds are frozen.
const HOTLINE: &str = "voice::hotline";
/// The highest field number in a sample.
const FIELD_MAX: u32 = 100;
/// Ends the sample of a recursive message.
const DEPTH_MAX: usize = 5;
/// The highest enum value in a sample.
const VARIANT_MAX: u64 = 8;

/// Builds a value by offering each field number to the kind's decoder, with one type after another.
/// That also works for the kinds that have no `.proto` file.
struct Sampler<'a> {
    kind: &'a Kind,
    /// The value of enums and 32-bit numbers.
    variant: u64,
    /// Whether booleans are true.
    has_flags: bool,
    /// Whether 64-bit numbers, which are mostly times, are set.
    has_times: bool,
}

impl Sampler<'_> {
    /// Returns the fields of the message that the field numbers in `path` lead to.
    fn message(&self, path: &[u32]) -> Vec<u8> {
        let empty = self.reencode(path, &[]);
        let is_known = |tag: &u32| self.reencode(path, &number(*tag, 1)) != empty;
        (1..=FIELD_MAX).filter(is_known).flat_map(|tag| self.field(path, tag)).collect()
    }

    fn field(&self, path: &[u32], tag: u32) -> Vec<u8> {
        let read = |field: &[u8]| self.reencode(path, field);
        if let Some(one) = read(&number(tag, 1)) {
            let is_read_as_one = |value| read(&number(tag, value)).as_ref() == Some(&one);
            let value = if is_read_as_one(2) {
                u64::from(self.has_flags)
            } else if is_read_as_one((1 << 32) + 1) {
                self.variant
            } else {
                u64::from(self.has_times) * (5_000_000_000 + u64::from(tag) * 1_000)
            };
            return number(tag, value);
        }
        let path = [path, &[tag]].concat();
        let mut double = Vec::new();
        encoding::double::encode(tag, &f64::from(tag), &mut double);
        let mut float = Vec::new();
        encoding::float::encode(tag, &(tag as f32), &mut float);
        // No message can start with the byte `t`.
        let text = path.iter().fold("t".to_owned(), |text, tag| format!("{text}-{tag}"));
        let scalars = [double, float, delimited(tag, text.into_bytes())];
        match scalars.into_iter().find(|field| read(field).is_some()) {
            Some(field) => field,
            None if path.len() < DEPTH_MAX => delimited(tag, self.message(&path)),
            None => Vec::new(),
        }
    }

    fn reencode(&self, path: &[u32], fields: &[u8]) -> Option<Vec<u8>> {
        let value = path.iter().rfold(fields.to_vec(), |inner, tag| delimited(*tag, inner));
        (self.kind.reencode)(&value)
    }
}

fn number(tag: u32, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    encoding::uint64::encode(tag, &value, &mut field);
    field
}

fn delimited(tag: u32, content: Vec<u8>) -> Vec<u8> {
    let mut field = Vec::new();
    encoding::bytes::encode(tag, &content, &mut field);
    field
}

/// Returns a value that has every field, and then variations of it that have other keys.
fn samples(kind: &Kind) -> Vec<Vec<u8>> {
    let mut values = Vec::new();
    for (has_flags, has_times) in [(true, true), (false, true), (false, false)] {
        for variant in 1..=VARIANT_MAX {
            let value = Sampler { kind, variant, has_flags, has_times }.message(&[]);
            values.push((kind.reencode)(&value).expect(kind.name));
        }
    }
    let mut seen = BTreeSet::new();
    values.retain(|value| seen.insert((kind.keys)(value)));
    values
}

/// Prints the fields of the first value, and the encoding and the keys of each.
fn render(kind: &Kind, values: &[Vec<u8>]) -> Option<String> {
    let mut text = (kind.fields)(values.first()?)? + "\n";
    for value in values {
        let encoded = BASE64_STANDARD.encode((kind.reencode)(value)?);
        text += &format!("\nvalue={encoded}\n{}\n", (kind.keys)(value)?);
    }
    Some(text)
}

/// Checks that the stored values still give every line of the file. New fields may add lines.
fn check(kind: &Kind, golden: &str) -> Result<(), String> {
    let values = golden.lines().filter_map(|line| line.strip_prefix("value="));
    let values = Vec::from_iter(values.map(|value| BASE64_STANDARD.decode(value).unwrap()));
    let current = render(kind, &values).ok_or("a stored value no longer decodes")?;
    let mut lines = current.lines();
    match golden.lines().find(|expected| !lines.any(|line| line == *expected)) {
        Some(lost) => Err(format!("expected `{lost}` in:\n{current}")),
        None => Ok(()),
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a developer sets UPDATE_GOLDEN to add files")]
fn every_record_kind_matches_its_golden_file() {
    let directory =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/data/golden/records");
    let is_frozen = |kind: &&Kind| {
        let is_in = |module: &str| kind.module.starts_with(module);
        is_in(HOTLINE) || !UNFROZEN_MODULES.into_iter().any(is_in)
    };
    let mut paths = BTreeSet::new();
    let mut problems = Vec::new();
    for kind in Kind::all().filter(is_frozen) {
        let path = directory.join(format!("{}.txt", kind.name));
        assert!(paths.insert(path.clone()), "two types have the kind {}", kind.name);
        if !path.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&path, render(kind, &samples(kind)).unwrap()).unwrap();
        }
        let checked = match fs::read_to_string(&path) {
            Ok(golden) => check(kind, &golden),
            Err(_) => Err("no golden file; run this test with UPDATE_GOLDEN=1".to_owned()),
        };
        problems.extend(checked.err().map(|problem| format!("{}: {problem}", kind.name)));
    }
    for entry in fs::read_dir(&directory).unwrap() {
        let path = entry.unwrap().path();
        if !paths.contains(&path) {
            problems.push(format!("{}: the kind was removed or renamed", path.display()));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a release sets UPDATE_GOLDEN to renew the file")]
fn released_event_types_still_exist() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/data/golden/event-types.txt");
    if !path.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, admin::webhooks::EVENT_TYPES.join("\n") + "\n").unwrap();
    }
    for released in fs::read_to_string(&path).unwrap().lines() {
        assert!(
            admin::webhooks::EVENT_TYPES.contains(&released),
            "{released} was removed or renamed"
        );
    }
}
