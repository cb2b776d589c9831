//! Rejects local copies of the units of time, the classification of refusals, and the loop that
//! repeats a conflicting write.

use crate::finding::Finding;
use crate::rust_code::RustCode;
use crate::tidy::is_under;
use crate::tree::TextFile;

/// The paths that may define a unit of time: `time-units`, and code that does not use it yet.
pub const UNIT_DEFINITIONS: &[&str] = &[
    "crates/base/time-units/",
    "crates/apps/cli-services/",
    "crates/consensus/storage/src/archive/",
    "crates/model/codec/",
    "crates/node/archive/",
    "crates/testing/bench/benches/archive.rs",
    "crates/testing/fuzz/src/archived.rs",
];
/// The file that classifies refusals.
pub const CLASSIFICATION: &str = "crates/node/requests/src/errors/classify.rs";

/// Reports each copy in `file`.
pub fn check(file: &TextFile, code: &RustCode, findings: &mut Vec<Finding>) {
    let mut report = |line: usize, text: String| {
        findings.push(Finding::at(&file.path, line, "duplicate", text));
    };
    if !is_under(&file.path, UNIT_DEFINITIONS) {
        for unit in ["MINUTE_MS", "HOUR_MS", "DAY_MS"] {
            for line in code.find_sequence(&["const", unit]) {
                // A conversion to another type is not a copy.
                if !code.find_sequence(&["=", "time_units"]).contains(&line) {
                    report(line, format!("use `time_units::{unit}`"));
                }
            }
        }
    }
    for function in &code.functions {
        let name = function.name.as_str();
        if file.path != CLASSIFICATION && ["is_permanent", "is_transient"].contains(&name) {
            report(function.lines.first, format!("use `requests::errors::{name}`"));
        }
    }
    for line in code.find_sequence(&["}", "Err", "(", "contended"]) {
        let has = |word: &str| function_has_word(code, line, word);
        if has("commit") && (has("for") || has("while")) {
            report(line, "use `service_kit::retry_on_conflict!`".to_owned());
        }
    }
}

/// Returns true if the function around `line` contains the token `word`.
fn function_has_word(code: &RustCode, line: usize, word: &str) -> bool {
    code.function_at(line).is_some_and(|function| {
        code.find_sequence(&[word]).into_iter().any(|found| function.lines.contains(found))
    })
}

#[cfg(test)]
mod tests {
    use super::CLASSIFICATION;
    use crate::tidy::fixture::found_in_code;

    const UNIT: &str = "const DAY_MS: u64 = 86_400_000;\n";
    const CLASSIFIER: &str = "fn is_permanent() {}\n";

    #[test]
    fn copies_are_reported() {
        let attempts = "fn a() { for _ in 0..8 { store.commit(); } Err(contended()) }\n";
        for code in [UNIT, CLASSIFIER, attempts] {
            assert_eq!(found_in_code("a.rs", code), [(2, "duplicate")], "{code}");
        }
    }

    #[test]
    fn originals_and_conversions_are_allowed() {
        assert_eq!(found_in_code("crates/base/time-units/src/lib.rs", UNIT), []);
        assert_eq!(found_in_code(CLASSIFICATION, CLASSIFIER), []);
        let signed = "const DAY_MS: i64 = time_units::DAY_MS.cast_signed();\n";
        assert_eq!(found_in_code("a.rs", signed), []);
    }
}
