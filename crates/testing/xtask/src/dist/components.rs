//! Lists the third-party software in the released binary, with its license texts.
//!
//! The crates come from `cargo tree`, because `cargo metadata` merges the features of the whole
//! workspace. Build dependencies and procedural macros are not linked, and so are not listed.
//!
//! Invariant: every component has a license text. Otherwise, no package is built.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::system::{self, output};
use super::{SELECTION, text};
use crate::gate::cargo;

/// The names of license files and directories start with one of these words, in any case.
const LICENSE_NAMES: [&str; 6] =
    ["license", "licence", "unlicense", "copying", "copyright", "notice"];
/// Directories of a crate whose contents are not compiled into the binary.
const NOT_LINKED: [&str; 4] = ["benches/", "examples/", "resources/eml/", "tests/"];

/// One third-party library or data set.
#[derive(Debug, Default)]
pub struct Component {
    pub name: String,
    /// Empty if the source has no version.
    pub version: String,
    /// The package URL, which also identifies the component within the SBOM.
    pub purl: String,
    /// An SPDX license expression.
    pub license: String,
    pub license_texts: Vec<String>,
    /// The SHA-256 checksum of a crate's archive.
    pub sha256: Option<String>,
    /// The package URLs of its direct dependencies.
    pub dependencies: BTreeSet<String>,
}

/// Everything in the binary that comes from other projects.
#[derive(Debug, Default)]
pub struct Inventory {
    pub components: Vec<Component>,
    /// The package URLs of the components that Antiphon's own code uses.
    pub direct: BTreeSet<String>,
}

/// Each crate's direct dependencies. A crate is identified by its name and version.
type Graph<'a> = BTreeMap<(&'a str, &'a str), BTreeSet<(&'a str, &'a str)>>;

/// Collects the crates, the console's vendored modules and the other embedded works.
pub fn read(root: &Path, metadata: &Value) -> Result<Inventory> {
    let mut command = Command::new(cargo());
    command.arg("tree").args(SELECTION).current_dir(root);
    command.args(["--edges=normal,no-proc-macro", "--prefix=depth", "--color=never"]);
    let tree = output(&mut command)?;
    let lock: Value = toml::from_str(&system::read(&root.join("Cargo.lock"))?)?;
    let apache = system::read(&root.join("LICENSE"))?;
    let purl = |&(name, version): &(&str, &str)| purl("cargo", name, version);
    // Only the crates of this workspace have no checksum.
    let checksum = |(name, version)| find(&lock["package"], name, version)?["checksum"].as_str();

    let mut inventory = Inventory::default();
    for (id, dependencies) in parse_tree(&tree)? {
        let external = dependencies.iter().filter(|id| checksum(**id).is_some());
        let Some(sha256) = checksum(id) else {
            inventory.direct.extend(external.map(purl));
            continue;
        };
        let context = || format!("cannot determine the license of {} {}", id.0, id.1);
        let package = find(&metadata["packages"], id.0, id.1).with_context(context)?;
        let license = spdx(text(package, "license").with_context(context)?);
        inventory.components.push(Component {
            name: id.0.to_owned(),
            version: id.1.to_owned(),
            purl: purl(&id),
            license_texts: license_texts(package, &license, &apache).with_context(context)?,
            license,
            sha256: Some(sha256.to_owned()),
            dependencies: external.map(purl).collect(),
        });
    }
    for component in vendored(root)?.into_iter().chain(embedded(&apache)?) {
        inventory.direct.insert(component.purl.clone());
        inventory.components.push(component);
    }
    Ok(inventory)
}

/// Parses lines such as `2bytes v1.0.0 (*)`, which start with the crate's depth in the tree.
fn parse_tree(tree: &str) -> Result<Graph<'_>> {
    let mut graph = Graph::new();
    let mut ancestors = Vec::new();
    for line in tree.lines() {
        let rest = line.trim_start_matches(|c: char| c.is_ascii_digit());
        let depth = line[..line.len() - rest.len()].parse();
        let (Ok(depth), Some((name, rest))) = (depth, rest.split_once(" v")) else {
            bail!("cargo tree printed an unexpected line: {line}");
        };
        let id = (name, rest.split(' ').next().unwrap_or(rest));
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            graph.entry(*parent).or_default().insert(id);
        }
        graph.entry(id).or_default();
        ancestors.push(id);
    }
    Ok(graph)
}

fn find<'a>(packages: &'a Value, name: &str, version: &str) -> Option<&'a Value> {
    let mut packages = packages.as_array()?.iter();
    packages.find(|package| package["name"] == name && package["version"] == version)
}

fn purl(kind: &str, name: &str, version: &str) -> String {
    let (name, version) = (name.replace('@', "%40"), version.replace('+', "%2B"));
    format!("pkg:{kind}/{name}@{version}")
}

/// Converts Cargo's old `MIT/Apache-2.0` notation to an SPDX expression.
fn spdx(license: &str) -> String {
    let choices: Vec<&str> = license.split('/').map(str::trim).collect();
    choices.join(" OR ")
}

/// Returns the crate's license files, including those of the code that it bundles.
fn license_texts(package: &Value, license: &str, apache: &str) -> Result<Vec<String>> {
    let manifest = Path::new(text(package, "manifest_path")?);
    let dir = manifest.parent().unwrap_or(manifest);
    let mut paths = system::files(dir)?;
    paths.retain(|path| is_license_file(path));
    let texts = paths.iter().map(|path| system::read(&dir.join(path)));
    let mut texts = texts.collect::<Result<Vec<_>>>()?;
    if !paths.iter().any(|path| has_license_name(path)) {
        let authors = package["authors"].as_array().into_iter().flatten();
        let authors: Vec<&str> = authors.filter_map(Value::as_str).collect();
        texts.push(standard_text(license, &authors, apache)?);
    }
    Ok(texts)
}

fn is_license_file(path: &str) -> bool {
    path.split('/').any(has_license_name)
        && !path.ends_with(".rs")
        && !NOT_LINKED.iter().any(|dir| path.starts_with(dir))
}

fn has_license_name(path: &str) -> bool {
    let path = path.to_lowercase();
    LICENSE_NAMES.iter().any(|name| path.starts_with(name))
}

/// Returns the text for a crate that declares a license, but was published without the file.
fn standard_text(license: &str, authors: &[&str], apache: &str) -> Result<String> {
    let offers = |name| !license.contains(" AND ") && license.split(" OR ").any(|id| id == name);
    if offers("Apache-2.0") {
        Ok(apache.to_owned())
    } else if offers("MIT") {
        let terms = include_str!("mit.txt");
        // The `authors` of a manifest are optional.
        let holders = match authors {
            [] => "the project's authors".to_owned(),
            _ => authors.join(", "),
        };
        Ok(format!("Copyright (c) {holders}\n\n{terms}"))
    } else {
        bail!("the crate has no license file, and there is no standard text for `{license}`")
    }
}

/// Returns the console's JavaScript modules and icons. `tests/console/tools/vendor.js` writes them
/// and their licenses.
fn vendored(root: &Path) -> Result<Vec<Component>> {
    let licenses = system::read(&root.join("crates/apps/console/ui/vendor/LICENSES.txt"))?;
    let lock = system::read(&root.join("tests/console/package-lock.json"))?;
    let lock: Value = serde_json::from_str(&lock)?;
    let mut components = Vec::new();
    for section in format!("\n{licenses}").split("\n==== ").skip(1) {
        let heading = section.split_once(" ====\n");
        let (name, license_text) = heading.context("LICENSES.txt has an invalid heading")?;
        let package = &lock["packages"][format!("node_modules/{name}")];
        let version = text(package, "version").with_context(|| format!("{name} is not locked"))?;
        components.push(Component {
            name: name.to_owned(),
            version: version.to_owned(),
            purl: purl("npm", name, version),
            license: text(package, "license")?.to_owned(),
            license_texts: vec![license_text.to_owned()],
            ..Component::default()
        });
    }
    Ok(components)
}

/// Returns the works that no package manager lists.
fn embedded(apache: &str) -> Result<[Component; 3]> {
    let rustc = output(Command::new("rustc").arg("--version"))?;
    let version = rustc.split(' ').nth(1).context("rustc has no version")?;
    let standard_library = Component {
        name: "Rust standard library".to_owned(),
        version: version.to_owned(),
        purl: purl("github", "rust-lang/rust", version),
        license: "MIT OR Apache-2.0".to_owned(),
        license_texts: vec![apache.to_owned()],
        ..Component::default()
    };
    // The source of `crates/base/types/src/simplified.txt`.
    let character_table = Component {
        name: "OpenCC character table".to_owned(),
        purl: "pkg:github/byvoid/opencc".to_owned(),
        license: "Apache-2.0".to_owned(),
        license_texts: vec![apache.to_owned()],
        ..Component::default()
    };
    // The source of `crates/services/auth/src/password/common_passwords.txt`.
    let holders = ["2012-2016 Dan Wheeler and Dropbox, Inc."];
    let password_list = Component {
        name: "zxcvbn password list".to_owned(),
        version: "4.4.2".to_owned(),
        purl: purl("npm", "zxcvbn", "4.4.2"),
        license: "MIT".to_owned(),
        license_texts: vec![standard_text("MIT", &holders, apache)?],
        ..Component::default()
    };
    Ok([standard_library, character_table, password_list])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_crate_keeps_the_dependencies_of_its_first_occurrence() {
        let tree =
            "0cli v1.0.0 (/a v2)\n1h2 v0.4.0\n2bytes v1.1.0\n1tonic v0.1.0\n2h2 v0.4.0 (*)\n";
        let graph = parse_tree(tree).unwrap();
        let (h2, tonic) = (("h2", "0.4.0"), ("tonic", "0.1.0"));
        assert_eq!(graph[&("cli", "1.0.0")], [h2, tonic].into());
        assert_eq!(graph[&h2], [("bytes", "1.1.0")].into());
        assert_eq!(graph[&tonic], [h2].into());
    }

    #[test]
    fn licenses_of_bundled_code_count_and_those_of_test_data_do_not() {
        assert!(is_license_file("third_party/fiat/LICENSE"));
        assert!(is_license_file("LICENSES/MIT.txt"));
        assert!(!is_license_file("tests/data/COPYING"));
        assert!(!is_license_file("src/notice.rs"));
    }

    #[test]
    fn missing_license_file_is_replaced_only_by_a_text_that_suffices() {
        let text = |license| standard_text(&spdx(license), &["Ada"], "apache");
        assert_eq!(text("MIT / Apache-2.0").unwrap(), "apache");
        assert!(text("MIT").unwrap().starts_with("Copyright (c) Ada\n"));
        let unnamed = standard_text("MIT", &[], "apache").unwrap();
        assert!(unnamed.starts_with("Copyright (c) the project's authors\n"));
        assert!(text("ISC AND (Zlib OR MIT OR 0BSD)").is_err());
        assert!(text("BSD-3-Clause").is_err());
    }
}
