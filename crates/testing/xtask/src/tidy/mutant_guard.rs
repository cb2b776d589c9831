//! Checks that mutants (deliberately injected bugs) cannot reach production.
//!
//! Only the simulation's own Cargo feature may enable them, and the `antiphon` binary must fail to
//! compile when they are enabled. The check reads every `Cargo.toml` and the binary's `main.rs`.
//! The `mutants` crate lists the mutants, and `sim` detects them.

use toml::{Table, Value};

use crate::finding::Finding;
use crate::tree::{TextFile, Tree, file_name};

/// The manifest and name of the only feature that may enable mutants.
const ENABLING_FEATURE: (&str, &str) = ("crates/testing/sim/Cargo.toml", "mutants");
/// The manifest of the `mutants` crate. If it exists, the binary must contain the compile-time
/// guard.
pub const MUTANTS_MANIFEST: &str = "crates/base/mutants/Cargo.toml";
/// The entry point of the production binary.
const BINARY_MAIN: &str = "crates/apps/cli/src/main.rs";
/// The compile-time assertion that fails the build when mutants are enabled.
const GUARD_ASSERTION: &str = "const _: () = assert!(\n    !mutants::MUTANTS_AVAILABLE,";

/// Reports manifests that enable mutants, and a missing compile-time guard.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for file in tree.files() {
        if file_name(&file.path) == "Cargo.toml" {
            check_manifest(file, findings);
        }
    }
    let has_guard = |file: &TextFile| file.text.contains(GUARD_ASSERTION);
    if tree.contains(MUTANTS_MANIFEST) && !tree.file(BINARY_MAIN).is_some_and(has_guard) {
        let text = "add a `const _` assertion at the top of this file that `mutants::MUTANTS_AVAILABLE` is false";
        findings.push(Finding::for_file(BINARY_MAIN, "mutant-guard", text));
    }
}

fn check_manifest(file: &TextFile, findings: &mut Vec<Finding>) {
    // The `manifests` lint reports invalid TOML.
    let Ok(manifest) = file.text.parse::<Table>() else {
        return;
    };
    for (section, value) in &manifest {
        if section != "package" && enables_mutants(file, &[section], value) {
            let text = format!(
                "`[{section}]` enables mutants: only the `{}` feature in {} may do that",
                ENABLING_FEATURE.1, ENABLING_FEATURE.0
            );
            findings.push(Finding::for_file(&file.path, "mutant-guard", text));
        }
    }
}

/// Returns true if `value`, found at the TOML path `keys`, enables mutants where that is not
/// allowed.
fn enables_mutants(file: &TextFile, keys: &[&str], value: &Value) -> bool {
    match value {
        Value::String(word) => {
            let switch = ["enabled", "mutants"]
                .iter()
                .any(|feature| word.rsplit('/').next() == Some(*feature));
            switch
                && (file.path.as_str(), keys)
                    != (ENABLING_FEATURE.0, &["features", ENABLING_FEATURE.1])
        }
        Value::Array(values) => values.iter().any(|value| enables_mutants(file, keys, value)),
        Value::Table(table) => table
            .iter()
            .filter(|(key, _)| *key != "path")
            .any(|(key, value)| enables_mutants(file, &[keys, &[key]].concat(), value)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(pairs: &[(&str, &str)]) -> Vec<String> {
        let mut findings = Vec::new();
        check(&Tree::from_pairs(pairs), &mut findings);
        findings.into_iter().map(|finding| finding.file).collect()
    }

    #[test]
    fn simulation_feature_may_enable_mutants() {
        let switch = "[features]\nmutants = [\"mutants/enabled\"]\n";
        assert_eq!(found(&[(ENABLING_FEATURE.0, switch)]), [""; 0]);
        let list = "[package]\nname = \"mutants\"\n[features]\nenabled = []\n";
        let guarded = format!("{GUARD_ASSERTION}\n    \"no\"\n);\n");
        assert_eq!(found(&[(MUTANTS_MANIFEST, list), (BINARY_MAIN, &guarded)]), [""; 0]);
        let workspace = "[workspace.dependencies]\nmutants = { path = \"crates/base/mutants\" }\n";
        assert_eq!(found(&[("Cargo.toml", workspace)]), [""; 0]);
    }

    #[test]
    fn enabling_mutants_elsewhere_is_reported() {
        for manifest in [
            "[features]\ndefault = [\"mutants/enabled\"]\n",
            "[features]\nmutants = [\"sim/mutants\"]\n",
            "[dependencies]\nmutants = { workspace = true, features = [\"enabled\"] }\n",
            "[dev-dependencies]\nsim = { path = \"../sim\", features = [\"mutants\"] }\n",
            "[target.'cfg(unix)'.dependencies]\nmutants = { path = \"../m\", features = [\"enabled\"] }\n",
        ] {
            assert_eq!(found(&[("crates/a/Cargo.toml", manifest)]).len(), 1);
        }
        let always = "[features]\ndefault = [\"mutants\"]\nmutants = [\"mutants/enabled\"]\n";
        assert_eq!(found(&[(ENABLING_FEATURE.0, always)]), [ENABLING_FEATURE.0]);
    }

    #[test]
    fn missing_compile_time_guard_is_reported() {
        let list = "[package]\nname = \"mutants\"\n";
        assert_eq!(
            found(&[(MUTANTS_MANIFEST, list), (BINARY_MAIN, "fn main() {}\n")]),
            [BINARY_MAIN]
        );
        assert_eq!(found(&[(MUTANTS_MANIFEST, list)]), [BINARY_MAIN]);
    }
}
