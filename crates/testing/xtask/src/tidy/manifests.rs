//! Checks that every crate inherits the workspace's lints and package fields, and that locked
//! packages come from the public registries.
//!
//! Reads each crate's manifest, `Cargo.lock` and `package-lock.json`. Dependencies between crates
//! are checked by `layers`. Licenses and bans are configured in `deny.toml`.

use toml::{Table, Value};

use crate::finding::Finding;
use crate::tree::{TextFile, Tree, file_name};

/// Cargo's source ID for crates.io, the only source allowed in `Cargo.lock`.
const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";
/// The `[package]` fields that every crate must inherit from the workspace.
const SHARED_FIELDS: &[&str] = &["version", "edition", "rust-version", "license", "publish"];

/// Checks all manifests and lock files in the tree.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for file in tree.files() {
        match file_name(&file.path) {
            // The root manifest defines the workspace settings, so it is skipped.
            "Cargo.toml" if file.path != "Cargo.toml" => check_manifest(file, findings),
            "Cargo.lock" => check_cargo_lock(file, findings),
            "package-lock.json" => check_npm_lock(file, findings),
            _ => {}
        }
    }
}

fn check_manifest(file: &TextFile, findings: &mut Vec<Finding>) {
    let manifest: Table = match file.text.parse() {
        Ok(manifest) => manifest,
        Err(error) => {
            findings.push(Finding::for_file(
                &file.path,
                "manifest",
                format!("invalid TOML: {error}"),
            ));
            return;
        }
    };
    if !from_workspace(manifest.get("lints")) {
        findings.push(Finding::for_file(
            &file.path,
            "manifest",
            "add `[lints]` with `workspace = true`",
        ));
    }
    let package = manifest.get("package");
    for field in SHARED_FIELDS {
        if !from_workspace(package.and_then(|package| package.get(field))) {
            findings.push(Finding::for_file(
                &file.path,
                "manifest",
                format!("set `{field}.workspace = true`"),
            ));
        }
    }
}

fn from_workspace(value: Option<&Value>) -> bool {
    value.and_then(|value| value.get("workspace")).and_then(Value::as_bool) == Some(true)
}

fn check_cargo_lock(file: &TextFile, findings: &mut Vec<Finding>) {
    for (at, line) in file.text.lines().enumerate() {
        let Some(source) = line.strip_prefix("source = ") else {
            continue;
        };
        if source.trim_matches('"') != CRATES_IO {
            let text = format!(
                "unsupported source {source}: use the crate from crates.io, publishing it there \
                 first if needed"
            );
            findings.push(Finding::at(&file.path, at + 1, "lock-source", text));
        }
    }
}

fn check_npm_lock(file: &TextFile, findings: &mut Vec<Finding>) {
    for (at, line) in file.text.lines().enumerate() {
        if line.trim_start().starts_with("\"resolved\"") {
            let text = "remove the registry URL with `npm install --omit-lockfile-registry-resolved`; \
                 the checksum is kept";
            findings.push(Finding::at(&file.path, at + 1, "lock-source", text));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::fixture::found;

    fn good() -> String {
        let fields: String =
            SHARED_FIELDS.iter().map(|field| format!("{field}.workspace = true\n")).collect();
        format!("[package]\nname = \"a\"\n{fields}\n[lints]\nworkspace = true\n")
    }

    #[test]
    fn crate_that_inherits_workspace_settings_has_no_findings() {
        assert_eq!(found("crates/a/Cargo.toml", &good()), []);
    }

    #[test]
    fn missing_workspace_lints_are_reported() {
        let bare = good().replace("[lints]\nworkspace = true\n", "");
        assert_eq!(found("crates/a/Cargo.toml", &bare), [(0, "manifest")]);
        let own =
            good().replace("[lints]\nworkspace = true\n", "[lints.rust]\nunused = \"allow\"\n");
        assert_eq!(found("crates/a/Cargo.toml", &own), [(0, "manifest")]);
        assert_eq!(found("crates/a/Cargo.toml", "not toml\n"), [(0, "manifest")]);
    }

    #[test]
    fn field_not_inherited_from_workspace_is_reported() {
        for field in SHARED_FIELDS {
            let own = good().replace(&format!("\n{field}.workspace = true"), "");
            assert_eq!(found("crates/a/Cargo.toml", &own), [(0, "manifest")], "{field}");
        }
    }

    #[test]
    fn source_other_than_crates_io_is_reported() {
        let lock = format!("[[package]]\nname = \"a\"\nsource = \"{CRATES_IO}\"\n");
        assert_eq!(found("Cargo.lock", &lock), []);
        assert_eq!(found("Cargo.lock", &lock.replace("registry+", "git+")), [(3, "lock-source")]);
    }

    #[test]
    fn registry_url_in_npm_lock_is_reported() {
        assert_eq!(
            found("a/package-lock.json", "{\n  \"resolved\": \"https://mirror/a.tgz\"\n}\n"),
            [(2, "lock-source")]
        );
        assert_eq!(found("a/package-lock.json", "{\n  \"integrity\": \"sha512-a\"\n}\n"), []);
    }
}
