//! Checks that the public API declares no enum value that the server never uses.
//!
//! A client that waits for such a value waits forever.

use std::path::Path;

use prost_reflect::DescriptorPool;

/// The directories, relative to `crates/`, whose code reads requests and builds responses.
const SERVER_CODE: [&str; 5] =
    ["engine", "services", "apps/api", "apps/server", "protocol/proto-api"];

/// Appends the Rust source under `path`, except for tests and the table of gRPC codes, which lists
/// every error reason.
fn read_sources(path: &Path, sources: &mut String) {
    let name = path.file_name().unwrap().to_str().unwrap();
    if let Ok(entries) = std::fs::read_dir(path) {
        entries.for_each(|entry| read_sources(&entry.unwrap().path(), sources));
    } else if name.ends_with(".rs") && !name.contains("test") && name != "codes.rs" {
        let source = std::fs::read_to_string(path).unwrap();
        sources.push_str(source.split("mod tests {").next().unwrap());
    }
}

/// Converts `HANDED_OFF` to `HandedOff`.
fn variant_name(value: &str) -> String {
    let capitalize = |word: &str| word[..1].to_owned() + &word[1..].to_lowercase();
    value.split('_').map(capitalize).collect()
}

#[test]
fn server_uses_every_public_enum_value() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut sources = String::new();
    for directory in SERVER_CODE {
        read_sources(&crates.join(directory), &mut sources);
    }
    let words = sources.split(|c: char| !c.is_alphanumeric() && c != ':');
    let paths: Vec<_> = words.filter_map(|word| word.rsplit_once("::")).collect();
    let pool = DescriptorPool::decode(proto_api::DESCRIPTORS).unwrap();
    // Only the options of RPCs have an exemption, so no client waits for one.
    let public = pool.all_enums().filter(|one| one.name() != "AuditExemption");
    let mut unused = Vec::new();
    for declared in public.filter(|one| one.package_name() == crate::requests::PUBLIC_PACKAGE) {
        let unspecified = declared.default_value();
        let prefix = unspecified.name().trim_end_matches("UNSPECIFIED");
        // `ErrorReason` is often imported as `R`.
        let is_enum = |path: &str| path.ends_with(declared.name()) || path == "R";
        for value in declared.values().filter(|value| value.number() != 0) {
            let variant = variant_name(value.name().strip_prefix(prefix).unwrap());
            if !(paths.iter()).any(|(path, name)| *name == variant && is_enum(path)) {
                unused.push(value.full_name().to_owned());
            }
        }
    }
    assert_eq!(unused, [""; 0], "send these values or remove them");
}
