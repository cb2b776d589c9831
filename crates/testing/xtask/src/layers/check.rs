//! Checks the dependency graph against the layer rules.
//!
//! Reports one finding per crate, rule and package. The parent module defines the rules, and
//! `graph` loads the graph.

use super::graph::{DependencyKind, Graph, Package};
use super::{ALLOWED_IMPORTS, CONFINED_PACKAGES, FORBIDDEN_DEPS, ORDER, PURE, Sections};
use crate::finding::Finding;

/// Returns a finding for every dependency that violates a rule.
pub fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in graph.members() {
        check_order(graph, package, &mut findings);
        check_allowed_imports(graph, package, &mut findings);
        check_forbidden_deps(graph, package, &mut findings);
        check_confined_packages(graph, package, &mut findings);
        check_purity(graph, package, &mut findings);
    }
    findings.sort();
    findings.dedup();
    findings
}

fn add(findings: &mut Vec<Finding>, package: &Package, rule: &'static str, text: String) {
    let manifest = package.manifest.as_deref().unwrap_or(&package.name);
    findings.push(Finding::for_file(manifest, rule, text));
}

fn layer_index(name: &str) -> Option<usize> {
    ORDER.iter().position(|listed| *listed == name)
}

fn check_order(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    let Some(own_index) = layer_index(&package.name) else {
        let text = format!(
            "`{}` is missing from the layer order: add it to ORDER in crates/xtask/src/layers.rs",
            package.name
        );
        add(findings, package, "layer-unlisted", text);
        return;
    };
    for (to, _) in graph
        .direct(package)
        .filter(|(to, _)| to.manifest.is_some())
    {
        if layer_index(&to.name).is_some_and(|its_index| its_index >= own_index) {
            let text = format!(
                "`{}` depends on `{}`, which is not earlier in the layer order: move the shared \
                 code to an earlier crate, or invert the dependency",
                package.name, to.name
            );
            add(findings, package, "layer-order", text);
        }
    }
}

fn check_allowed_imports(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in ALLOWED_IMPORTS
        .iter()
        .filter(|rule| rule.name == package.name)
    {
        let product = graph
            .direct(package)
            .filter(|(to, kind)| to.manifest.is_some() && *kind != DependencyKind::Dev);
        for (to, _) in product.filter(|(to, _)| !rule.imports.contains(&to.name.as_str())) {
            let text = format!(
                "`{}` depends on `{}`, but its only allowed workspace dependencies are {:?}: {}",
                rule.name, to.name, rule.imports, rule.reason
            );
            add(findings, package, "layer-only", text);
        }
    }
}

fn check_forbidden_deps(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in FORBIDDEN_DEPS
        .iter()
        .filter(|rule| rule.crates.contains(&package.name.as_str()))
    {
        for (to, path) in graph.closure(package) {
            if rule
                .forbidden
                .iter()
                .any(|pattern| matches_pattern(pattern, &to.name))
            {
                let text = format!(
                    "must not depend on `{}` ({}): {}",
                    to.name,
                    path.join(" -> "),
                    rule.reason
                );
                add(findings, package, "layer-wall", text);
            }
        }
    }
}

fn check_confined_packages(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in CONFINED_PACKAGES
        .iter()
        .filter(|rule| !rule.allowed_in.contains(&package.name.as_str()))
    {
        let in_section =
            |kind: DependencyKind| rule.sections == Sections::All || kind != DependencyKind::Dev;
        let external = graph
            .direct(package)
            .filter(|(to, kind)| to.manifest.is_none() && in_section(*kind));
        for (to, _) in external.filter(|(to, _)| matches_pattern(rule.package, &to.name)) {
            let text = format!(
                "depends directly on `{}`, which is allowed only in {:?}: {}",
                to.name, rule.allowed_in, rule.reason
            );
            add(findings, package, "layer-named", text);
        }
    }
}

fn check_purity(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in PURE.iter().filter(|rule| rule.name == package.name) {
        for (to, path) in graph.closure(package) {
            if !rule.allowed.contains(&to.name.as_str()) {
                let text = format!(
                    "`{}` ({}) is not on the list of pure packages: remove the dependency, or \
                     verify that it uses no clock, randomness, async runtime or I/O and add it to \
                     PURE in crates/xtask/src/layers.rs",
                    to.name,
                    path.join(" -> ")
                );
                add(findings, package, "layer-pure", text);
            }
        }
    }
}

/// Returns true if `name` matches `pattern`. For example, `tonic*` matches `tonic` and `tonic-web`,
/// while `sled` matches only itself.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => {
            name == start
                || name
                    .strip_prefix(start)
                    .is_some_and(|rest| rest.starts_with(['-', '_']))
        }
        None => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the graph described by `lines` and returns the findings as (crate, rule).
    fn found(lines: &str) -> Vec<(String, &'static str)> {
        let name = |file: &str| {
            file.trim_start_matches("crates/")
                .trim_end_matches("/Cargo.toml")
                .to_owned()
        };
        check(&Graph::from_lines(lines))
            .into_iter()
            .map(|finding| (name(&finding.file), finding.rule))
            .collect()
    }

    fn one(name: &str, rule: &'static str) -> Vec<(String, &'static str)> {
        vec![(name.to_owned(), rule)]
    }

    const VALID_WORKSPACE: &str = "
        pb: prost
        domain: thiserror, dev proptest
        wire: pb, domain, toml
        rpc: pb, tonic, build tonic-prost-build
        client: pb, rpc, tonic, dev cli
        runtime: tokio, rand
        ports: runtime, domain
        store: runtime, sled
        raft: ports, store, openraft, tonic
        conversation: ports, runtime
        api: ports, rpc, tonic
        node: raft, store, api, conversation
        cli: client, node
        xtask: syn
    ";

    #[test]
    fn valid_workspace_has_no_findings() {
        let valid = VALID_WORKSPACE.replace(", dev cli", "");
        assert_eq!(found(&valid), []);
    }

    #[test]
    fn layer_order_applies_to_dev_and_build_dependencies() {
        assert_eq!(found("ports: raft\nraft:\n"), one("ports", "layer-order"));
        assert_eq!(
            found("ports: dev raft\nraft:\n"),
            one("ports", "layer-order")
        );
        assert_eq!(
            found("ports: build raft\nraft:\n"),
            one("ports", "layer-order")
        );
        assert_eq!(found(VALID_WORKSPACE), one("client", "layer-order"));
    }

    #[test]
    fn unlisted_crate_is_reported() {
        assert_eq!(found("extras: tokio\n"), one("extras", "layer-unlisted"));
    }

    #[test]
    fn restricted_crates_may_use_only_allowed_imports() {
        assert_eq!(found("wire:\nclient: wire\n"), one("client", "layer-only"));
        assert_eq!(found("wire:\nclient: dev wire\n"), []);
        assert_eq!(
            found("pb:\ndomain: pb\n"),
            [
                ("domain".into(), "layer-only"),
                ("domain".into(), "layer-pure")
            ]
        );
    }

    #[test]
    fn message_crate_cannot_reach_network_stack_transitively() {
        assert_eq!(
            found("pb: helpful\noutside helpful: tonic\n"),
            one("pb", "layer-wall")
        );
        assert_eq!(
            found("pb: prost\noutside prost: tokio-util\n"),
            one("pb", "layer-wall")
        );
        assert_eq!(
            found("pb: m\noutside m!: tokio\n"),
            [],
            "the dependencies of a proc macro are not linked"
        );
    }

    #[test]
    fn conversation_crates_cannot_reach_raft_or_storage() {
        for name in ["conversation", "router", "channels", "api"] {
            for refused in ["raft", "store"] {
                let lines = format!("ports: {refused}\n{refused}:\n{name}: ports\n");
                let check_forbidden_deps = found(&lines)
                    .into_iter()
                    .filter(|(_, rule)| *rule == "layer-wall")
                    .collect::<Vec<_>>();
                assert_eq!(
                    check_forbidden_deps,
                    one(name, "layer-wall"),
                    "{name} to {refused} through ports"
                );
            }
        }
    }

    #[test]
    fn confined_package_is_reported_in_other_crates() {
        assert_eq!(found("node: openraft\n"), one("node", "layer-named"));
        assert_eq!(
            found("node: openraft-memstore\n"),
            one("node", "layer-named")
        );
        assert_eq!(found("raft: dev sled\n"), one("raft", "layer-named"));
        assert_eq!(
            found("conversation: tonic-types\n"),
            one("conversation", "layer-named")
        );
        assert_eq!(found("node: rand\n"), one("node", "layer-named"));
        assert_eq!(found("node: turmoil\n"), one("node", "layer-named"));
        assert_eq!(found("node: anyhow\n"), one("node", "layer-named"));
        assert_eq!(
            found("node: dev anyhow\n"),
            [],
            "anyhow is allowed in tests"
        );
    }

    #[test]
    fn impure_packages_are_reported_in_pure_crates() {
        let impure = [
            "tokio",
            "mio",
            "async-std",
            "futures-core",
            "rand",
            "rand_core",
            "getrandom",
            "socket2",
            "chrono",
            "time",
            "fastrand",
            "hyper",
            "winapi",
        ];
        for package in impure {
            let direct = found(&format!("domain: {package}\n"));
            assert!(
                direct.contains(&("domain".into(), "layer-pure")),
                "{package}: {direct:?}"
            );
            let through = found(&format!("wire: toml\noutside toml: {package}\n"));
            assert_eq!(through, one("wire", "layer-pure"), "{package} through toml");
            assert_eq!(
                found(&format!(
                    "domain: dev proptest\noutside proptest: {package}\n"
                )),
                [],
                "{package} in tests"
            );
        }
    }

    #[test]
    fn finding_includes_dependency_path_and_fix() {
        let findings = check(&Graph::from_lines("wire: toml\noutside toml: tokio\n"));
        let text = findings[0].to_string();
        assert!(
            text.starts_with("crates/wire/Cargo.toml: layer-pure: "),
            "{text}"
        );
        assert!(text.contains("wire -> toml -> tokio"), "{text}");
        assert!(text.contains("remove the dependency"), "{text}");
    }
}
