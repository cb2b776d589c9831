//! Tests of the layer rules on small dependency graphs.

use super::*;

/// Checks the graph described by `lines` and returns the findings as (crate, rule).
fn found(lines: &str) -> Vec<(String, &'static str)> {
    let name = |file: &str| crate::tree::file_name(file.trim_end_matches("/Cargo.toml")).to_owned();
    check(&Graph::from_lines(lines))
        .into_iter()
        .map(|finding| (name(&finding.file), finding.rule))
        .collect()
}

fn one(name: &str, rule: &'static str) -> Vec<(String, &'static str)> {
    vec![(name.to_owned(), rule)]
}

const VALID_WORKSPACE: &str = "
        protocol/proto-api: prost
        model/acd: thiserror, dev proptest
        model/codec: proto-api, acd, toml
        protocol/grpc: proto-api, tonic, build tonic-prost-build
        protocol/client: proto-api, grpc, tonic, dev cli
        base/platform: tokio, rand
        engine/ports: platform
        engine/storage: platform, sled
        engine/raft: ports, storage, openraft, tonic
        engine/cell: ports, platform
        apps/api: ports, grpc, tonic
        apps/server: raft, storage, api, cell
        apps/cli: client, server
        testing/xtask: syn
    ";

#[test]
fn valid_workspace_has_no_findings() {
    let valid = VALID_WORKSPACE.replace(", dev cli", "");
    assert_eq!(found(&valid), []);
}

#[test]
fn layer_order_applies_to_dev_and_build_dependencies() {
    for kind in ["", "dev ", "build "] {
        let lines = format!("engine/ports: {kind}kit\nservices/kit:\n");
        assert_eq!(found(&lines), one("ports", "layer-order"), "{kind}");
    }
    assert_eq!(found(VALID_WORKSPACE), one("client", "layer-order"));
}

#[test]
fn testkit_is_allowed_only_as_a_dev_dependency() {
    assert_eq!(found("base/a: dev testkit\ntesting/testkit:\n"), []);
    assert_eq!(found("base/a: testkit\ntesting/testkit:\n"), one("a", "layer-order"));
}

#[test]
fn crate_outside_the_groups_is_reported() {
    assert_eq!(found("extras/a: tokio\n"), one("a", "unknown-group"));
}

#[test]
fn service_depends_only_on_earlier_services() {
    assert_eq!(
        found(
            "services/tickets: channels
services/channels:
"
        ),
        []
    );
    assert_eq!(
        found(
            "services/channels: tickets
services/tickets:
"
        ),
        one("channels", "service-order")
    );
    assert_eq!(
        found(
            "services/a: tokio
"
        ),
        one("a", "unknown-service")
    );
}

#[test]
fn restricted_crates_may_use_only_allowed_imports() {
    assert_eq!(
        found("base/platform:\nprotocol/client: platform\n"),
        one("client", "restricted-imports")
    );
    assert_eq!(found("base/platform:\nprotocol/client: dev platform\n"), []);
    assert_eq!(
        found("protocol/proto-api:\nmodel/acd: proto-api\n"),
        [("acd".into(), "impure-dependency"), ("acd".into(), "restricted-imports")]
    );
}

#[test]
fn message_crate_cannot_reach_network_stack_transitively() {
    assert_eq!(
        found("protocol/proto-api: helpful\nhelpful: tonic\n"),
        one("proto-api", "forbidden-dependency")
    );
    assert_eq!(
        found("protocol/proto-api: prost\nprost: tokio-util\n"),
        one("proto-api", "forbidden-dependency")
    );
    assert_eq!(
        found("protocol/proto-api: m\nm!: tokio\n"),
        [],
        "the dependencies of a proc macro are not linked"
    );
}

#[test]
fn cell_and_services_cannot_reach_raft_or_storage() {
    for path in ["engine/cell", "services/channels", "apps/api"] {
        for refused in ["raft", "storage"] {
            let lines = format!("engine/ports: {refused}\nengine/{refused}:\n{path}: ports\n");
            let expected = one(crate::tree::file_name(path), "forbidden-dependency");
            assert_eq!(found(&lines), expected, "{path} to {refused} through ports");
        }
    }
}

#[test]
fn confined_package_is_reported_in_other_crates() {
    assert_eq!(found("apps/server: openraft\n"), one("server", "confined-package"));
    assert_eq!(found("apps/server: openraft-memstore\n"), one("server", "confined-package"));
    assert_eq!(found("engine/raft: dev sled\n"), one("raft", "confined-package"));
    assert_eq!(found("engine/storage: tonic-types\n"), one("storage", "confined-package"));
    assert_eq!(found("apps/server: rand\n"), one("server", "confined-package"));
    assert_eq!(found("apps/server: turmoil\n"), one("server", "confined-package"));
    assert_eq!(found("apps/server: anyhow\n"), one("server", "confined-package"));
    assert_eq!(found("apps/server: dev anyhow\n"), [], "anyhow is allowed in tests");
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
        let direct = found(&format!("model/acd: {package}\n"));
        assert!(direct.contains(&("acd".into(), "impure-dependency")), "{package}: {direct:?}");
        let through = found(&format!("model/codec: toml\ntoml: {package}\n"));
        assert_eq!(through, one("codec", "impure-dependency"), "{package} through toml");
        assert_eq!(
            found(&format!("model/acd: dev proptest\nproptest: {package}\n")),
            [],
            "{package} in tests"
        );
    }
}

#[test]
fn finding_includes_dependency_path_and_fix() {
    let findings = check(&Graph::from_lines("model/codec: toml\ntoml: tokio\n"));
    let text = findings[0].to_string();
    assert!(text.starts_with("crates/model/codec/Cargo.toml: impure-dependency: "), "{text}");
    assert!(text.contains("codec -> toml -> tokio"), "{text}");
    assert!(text.contains("remove the dependency"), "{text}");
}
