//! Runs the `tidy` and `layers` checks on this repository as tests, so a change that violates a
//! project rule fails `cargo test`.

use crate::finding::Finding;
use crate::{layers, root, tidy, tree};

fn format_findings(findings: &[Finding]) -> String {
    findings.iter().map(|finding| format!("\n{finding}")).collect()
}

#[test]
fn repository_passes_tidy() {
    let tree = tree::Tree::read(&root()).unwrap();
    assert!(
        tree.contains("crates/testing/xtask/src/repo_test.rs"),
        "the tree must cover the whole repository"
    );
    let findings = tidy::check(&tree);
    assert!(findings.is_empty(), "{}", format_findings(&findings));
}

#[test]
fn every_path_in_a_tidy_rule_exists() {
    let tree = tree::Tree::read(&root()).unwrap();
    for path in tidy::configured_paths() {
        assert!(
            tree.contains(path.trim_end_matches('/')),
            "a tidy rule refers to {path}, which does not exist"
        );
    }
}

#[test]
fn workspace_passes_layer_check() {
    let graph = layers::Graph::read(&root()).unwrap();
    assert!(graph.members().count() > 1, "the graph must cover the whole workspace");
    let findings = layers::check(&graph);
    assert!(findings.is_empty(), "{}", format_findings(&findings));
}
