//! The package dependency graph, loaded from `cargo metadata`.
//!
//! The graph covers every platform and the features of the whole workspace, so target-specific
//! dependencies are included. The parent module defines what is allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// The manifest section that declares a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DependencyKind {
    /// `[dependencies]`: linked into the product.
    Normal,
    /// `[build-dependencies]`: runs on the build host.
    Build,
    /// `[dev-dependencies]`: used by tests, examples and benchmarks.
    Dev,
}

/// A dependency of one package on another.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// The package ID of the dependency.
    pub to: String,
    /// The manifest section that declares it.
    pub kind: DependencyKind,
}

/// A package in the dependency graph.
#[derive(Clone, Debug)]
pub struct Package {
    /// The package name, without the version.
    pub name: String,
    /// The manifest path relative to the repository root. `None` for external packages.
    pub manifest: Option<String>,
    /// True for a proc macro, whose own dependencies are not linked into its users.
    pub proc_macro: bool,
    /// The direct dependencies.
    pub edges: Vec<Dependency>,
}

impl Package {
    /// Returns the group of a workspace crate: `model` for `crates/model/acd`, and `testing` for `chaos`.
    pub fn group(&self) -> Option<&str> {
        match self.manifest.as_deref()?.split('/').collect::<Vec<_>>()[..] {
            ["crates", group, _, _] | ["crates", group @ "services", _, _, _] => Some(group),
            ["chaos", _] => Some("testing"),
            _ => None,
        }
    }

    /// Returns true if `selectors` contains the name of this package, or its group followed by `/`.
    pub fn is_in(&self, selectors: &[&str]) -> bool {
        selectors.iter().any(|selector| match selector.strip_suffix('/') {
            Some(group) => self.group() == Some(group),
            None => self.name == *selector,
        })
    }
}

/// All packages, keyed by package ID, which is unique per version.
#[derive(Clone, Debug, Default)]
pub struct Graph {
    packages: BTreeMap<String, Package>,
}

impl Graph {
    /// Runs `cargo metadata` for the workspace at `root` and parses the result.
    pub fn read(root: &Path) -> Result<Self> {
        let mut cargo = Command::new(crate::gate::cargo());
        cargo.current_dir(root).args(["metadata", "--format-version", "1", "--locked"]);
        let output = cargo.output().context("cannot start cargo")?;
        if !output.status.success() {
            bail!("cargo metadata failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Self::parse(&serde_json::from_slice(&output.stdout)?)
            .context("unexpected output format from cargo metadata")
    }

    fn parse(metadata: &Value) -> Option<Self> {
        let root = format!("{}/", metadata["workspace_root"].as_str()?);
        let members: BTreeSet<&str> =
            metadata["workspace_members"].as_array()?.iter().filter_map(Value::as_str).collect();
        let mut packages = BTreeMap::new();
        for package in metadata["packages"].as_array()? {
            let key = package["id"].as_str()?;
            let manifest = package["manifest_path"].as_str()?;
            packages.insert(
                key.to_owned(),
                Package {
                    name: package["name"].as_str()?.to_owned(),
                    manifest: members
                        .contains(key)
                        .then(|| manifest.strip_prefix(&root).unwrap_or(manifest).to_owned()),
                    proc_macro: is_proc_macro(package),
                    edges: Vec::new(),
                },
            );
        }
        for node in metadata["resolve"]["nodes"].as_array()? {
            let edges = node["deps"].as_array()?.iter().flat_map(parse_edges).collect();
            packages.get_mut(node["id"].as_str()?)?.edges = edges;
        }
        Some(Self { packages })
    }

    /// Returns the workspace members.
    pub fn members(&self) -> impl Iterator<Item = &Package> {
        self.packages.values().filter(|package| package.manifest.is_some())
    }

    /// Returns the direct dependencies of `package` as (package, kind).
    pub fn direct<'a>(
        &'a self,
        package: &'a Package,
    ) -> impl Iterator<Item = (&'a Package, DependencyKind)> {
        package.edges.iter().filter_map(|edge| Some((self.packages.get(&edge.to)?, edge.kind)))
    }

    /// Returns every package that is linked into `package`, each with the chain of package names
    /// that leads to it.
    pub fn closure(&self, package: &Package) -> Vec<(&Package, Vec<String>)> {
        let mut seen = BTreeSet::new();
        let mut reached: Vec<(&Package, Vec<String>)> = Vec::new();
        let mut next = vec![(package, vec![package.name.clone()])];
        while let Some((from, path)) = next.pop() {
            for edge in from.edges.iter().filter(|edge| edge.kind == DependencyKind::Normal) {
                let Some(to) = self.packages.get(&edge.to).filter(|_| seen.insert(&edge.to)) else {
                    continue;
                };
                let path: Vec<String> = path.iter().cloned().chain([to.name.clone()]).collect();
                reached.push((to, path.clone()));
                if !to.proc_macro {
                    next.push((to, path));
                }
            }
        }
        reached
    }

    /// Builds a test graph from one line per package: `group/name: dependency, build dependency,
    /// dev dependency`. Packages without a group are external, and `name!` marks a proc macro.
    #[cfg(test)]
    pub fn from_lines(lines: &str) -> Self {
        let mut packages = BTreeMap::new();
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (path, dependencies) = line.split_once(':').unwrap();
            let name = crate::tree::file_name(path);
            let (name, proc_macro) =
                name.strip_suffix('!').map_or((name, false), |name| (name, true));
            let edges: Vec<Dependency> = dependencies
                .split(',')
                .map(str::trim)
                .filter(|text| !text.is_empty())
                .map(test_edge)
                .collect();
            for edge in &edges {
                packages.entry(edge.to.clone()).or_insert_with(|| test_package(&edge.to));
            }
            let manifest = path.contains('/').then(|| format!("crates/{path}/Cargo.toml"));
            packages.insert(
                name.to_owned(),
                Package { manifest, proc_macro, edges, ..test_package(name) },
            );
        }
        Self { packages }
    }
}

#[cfg(test)]
fn test_package(name: &str) -> Package {
    Package { name: name.to_owned(), manifest: None, proc_macro: false, edges: Vec::new() }
}

#[cfg(test)]
fn test_edge(text: &str) -> Dependency {
    match text.split_once(' ') {
        Some(("build", name)) => Dependency { to: name.to_owned(), kind: DependencyKind::Build },
        Some(("dev", name)) => Dependency { to: name.to_owned(), kind: DependencyKind::Dev },
        _ => Dependency { to: text.to_owned(), kind: DependencyKind::Normal },
    }
}

fn is_proc_macro(package: &Value) -> bool {
    let targets = package["targets"].as_array().into_iter().flatten();
    targets
        .filter_map(|target| target["kind"].as_array())
        .flatten()
        .any(|kind| kind == "proc-macro")
}

/// Returns one edge for each manifest section that lists the dependency.
fn parse_edges(dependency: &Value) -> Vec<Dependency> {
    let to = dependency["pkg"].as_str().unwrap_or_default();
    let kinds = dependency["dep_kinds"].as_array().into_iter().flatten();
    let kind = |value: &Value| match value["kind"].as_str() {
        Some("build") => DependencyKind::Build,
        Some("dev") => DependencyKind::Dev,
        _ => DependencyKind::Normal,
    };
    let mut edges: Vec<Dependency> =
        kinds.map(|value| Dependency { to: to.to_owned(), kind: kind(value) }).collect();
    edges.dedup_by_key(|edge| edge.kind);
    edges
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_dependency_kinds_and_proc_macros() {
        let package = |name: &str, kind: &str| {
            json!({
                "id": format!("id-{name}"), "name": name, "manifest_path": format!("/r/crates/{name}/Cargo.toml"), "targets": [{"kind": [kind]}],
            })
        };
        let kinds = |kind: Value| json!([{"kind": kind, "target": null}]);
        let metadata = json!({
            "workspace_root": "/r",
            "workspace_members": ["id-a"],
            "packages": [package("a", "lib"), package("m", "proc-macro"), package("t", "lib"), package("deep", "lib")],
            "resolve": {"nodes": [
                {"id": "id-a", "deps": [{"pkg": "id-m", "dep_kinds": kinds(Value::Null)}, {"pkg": "id-t", "dep_kinds": kinds(json!("dev"))}]},
                {"id": "id-m", "deps": [{"pkg": "id-deep", "dep_kinds": kinds(Value::Null)}]},
            ]},
        });

        let graph = Graph::parse(&metadata).unwrap();

        let members: Vec<&Package> = graph.members().collect();
        assert_eq!(members.len(), 1);
        assert_eq!(members[0].manifest.as_deref(), Some("crates/a/Cargo.toml"));
        let direct: Vec<(&str, DependencyKind)> =
            graph.direct(members[0]).map(|(to, kind)| (to.name.as_str(), kind)).collect();
        assert_eq!(direct, [("m", DependencyKind::Normal), ("t", DependencyKind::Dev)]);
        let closure: Vec<Vec<String>> =
            graph.closure(members[0]).into_iter().map(|(_, path)| path).collect();
        assert_eq!(
            closure,
            [["a", "m"]],
            "dev-dependencies and the dependencies of proc macros are not linked"
        );
    }
}
