//! Checks the dependency graph against the layer rules.
//!
//! Reports one finding per crate, rule and package. The parent module defines the rules, and
//! `graph` loads the graph.

use super::graph::{DependencyKind, Graph, Package};
use super::{
    ALLOWED_IMPORTS, CONFINED_PACKAGES, FORBIDDEN_DEPS, GROUPS, PURE, SERVICES, Sections, TESTKITS,
};
use crate::finding::Finding;

/// Returns a finding for every dependency that violates a rule.
pub fn check(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in graph.members() {
        check_order(graph, package, &mut findings);
        check_service_order(graph, package, &mut findings);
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

fn layer_index(package: &Package) -> Option<usize> {
    GROUPS.iter().position(|group| package.group() == Some(group))
}

fn check_order(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    let name = &package.name;
    let Some(own_index) = layer_index(package) else {
        let text =
            format!("move `{name}` to crates/GROUP/{name}, where GROUP is one of {GROUPS:?}");
        add(findings, package, "unknown-group", text);
        return;
    };
    for (to, kind) in graph.direct(package) {
        let exempt = kind == DependencyKind::Dev && to.is_in(TESTKITS);
        if !exempt && layer_index(to).is_some_and(|index| index > own_index) {
            let text = format!(
                "`{name}` depends on `{}`, which is in a later group: move the shared code to an \
                 earlier group, or invert the dependency",
                to.name
            );
            add(findings, package, "layer-order", text);
        }
    }
}

fn check_service_order(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    if !package.is_in(&["services/"]) {
        return;
    }
    let name = &package.name;
    let Some(own_index) = SERVICES.iter().position(|service| service == name) else {
        let text = format!("add `{name}` to SERVICES in crates/testing/xtask/src/layers.rs");
        add(findings, package, "unknown-service", text);
        return;
    };

    let later = &SERVICES[own_index + 1..];
    for (to, _) in graph.direct(package).filter(|(to, _)| to.is_in(later)) {
        let text = format!(
            "`{name}` depends on the later service `{0}`: declare a trait that `{0}` implements, \
             or emit an event",
            to.name
        );
        add(findings, package, "service-order", text);
    }
}

fn check_allowed_imports(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in ALLOWED_IMPORTS.iter().filter(|rule| rule.name == package.name) {
        let product = graph
            .direct(package)
            .filter(|(to, kind)| to.manifest.is_some() && *kind != DependencyKind::Dev);
        for (to, _) in product.filter(|(to, _)| !rule.imports.contains(&to.name.as_str())) {
            let text = format!(
                "`{}` depends on `{}`, but its only allowed workspace dependencies are {:?}: {}",
                rule.name, to.name, rule.imports, rule.reason
            );
            add(findings, package, "restricted-imports", text);
        }
    }
}

fn check_forbidden_deps(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    let rules = FORBIDDEN_DEPS.iter().filter(|rule| package.is_in(rule.crates));
    for rule in rules.filter(|rule| !package.is_in(rule.except)) {
        for (to, path) in graph.closure(package) {
            if rule.forbidden.iter().any(|pattern| matches_pattern(pattern, &to.name)) {
                let text = format!(
                    "must not depend on `{}` ({}): {}",
                    to.name,
                    path.join(" -> "),
                    rule.reason
                );
                add(findings, package, "forbidden-dependency", text);
            }
        }
    }
}

fn check_confined_packages(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in CONFINED_PACKAGES.iter().filter(|rule| !package.is_in(rule.allowed_in)) {
        let in_section =
            |kind: DependencyKind| rule.sections == Sections::All || kind != DependencyKind::Dev;
        let external =
            graph.direct(package).filter(|(to, kind)| to.manifest.is_none() && in_section(*kind));
        for (to, _) in external.filter(|(to, _)| matches_pattern(rule.package, &to.name)) {
            let text = format!(
                "depends directly on `{}`, which is allowed only in {:?}: {}",
                to.name, rule.allowed_in, rule.reason
            );
            add(findings, package, "confined-package", text);
        }
    }
}

fn check_purity(graph: &Graph, package: &Package, findings: &mut Vec<Finding>) {
    for rule in PURE.iter().filter(|rule| package.is_in(rule.crates)) {
        for (to, path) in graph.closure(package) {
            if !rule.allowed.contains(&to.name.as_str()) {
                let text = format!(
                    "`{}` ({}) is not on the list of pure packages: remove the dependency, or \
                     verify that it uses no clock, randomness, async runtime or I/O and add it to \
                     PURE in crates/testing/xtask/src/layers.rs",
                    to.name,
                    path.join(" -> ")
                );
                add(findings, package, "impure-dependency", text);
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
                || name.strip_prefix(start).is_some_and(|rest| rest.starts_with(['-', '_']))
        }
        None => name == pattern,
    }
}

#[cfg(test)]
mod check_test;
