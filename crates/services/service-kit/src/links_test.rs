//! Tests of the startup check, and that the declared links match the code and `ARCHITECTURE.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::testing::MemoryTickets;
use crate::{Links, Registry, Tickets};

#[test]
fn check_names_a_declared_link_unless_its_provider_is_alive() {
    let links = Links::default();
    let mut registry = Registry::default();
    crate::use_links!(registry, links, [tickets]);
    let error = registry.check_links().unwrap_err();
    assert!(error.contains("`service-kit` needs the link `tickets`"), "{error}");

    let provider: Arc<dyn Tickets> = Arc::new(MemoryTickets::default());
    links.tickets.set(&provider);
    assert_eq!(registry.check_links(), Ok(()));

    drop(provider);
    assert_eq!(registry.check_links(), Err(error));
}

/// What the code of one service does with the fields of [`Links`].
#[derive(Default)]
struct Wiring {
    provided: BTreeSet<String>,
    used: BTreeSet<String>,
    declared: BTreeSet<String>,
}

/// Returns the code under `path` without tests, comments and whitespace.
fn product_code(path: &Path) -> String {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries.map(|entry| product_code(&entry.unwrap().path())).collect();
    }
    let name = path.to_str().unwrap();
    if !name.ends_with(".rs") || name.ends_with("_test.rs") {
        return String::new();
    }
    let text = fs::read_to_string(path).unwrap();
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(str::split_whitespace).collect()
}

fn wiring(service: &str, code: &str) -> Wiring {
    for (at, access) in code.match_indices("context.links") {
        let statement = code[..at].rsplit([';', '{', '}']).next().unwrap();
        let is_visible = code[at + access.len()..].starts_with('.')
            || statement.starts_with("letlinks=&")
            || statement.contains("use_links!(");
        assert!(is_visible, "{service} must reach a link as `links.NAME`, or this test misses it");
    }
    let mut wiring = Wiring::default();
    for rest in code.split("links.").skip(1) {
        let after = rest.trim_start_matches(|next: char| next.is_alphanumeric() || next == '_');
        let link = rest.strip_suffix(after).unwrap().to_owned();
        if include_str!("links.rs").contains(&format!("pub {link}: Link<")) {
            match after.trim_start_matches(')').starts_with(".set(") {
                true => wiring.provided.insert(link),
                false => wiring.used.insert(link),
            };
        }
    }
    for rest in code.split("use_links!(").skip(1) {
        let list = rest.split(['[', ']']).nth(1).unwrap();
        wiring.declared.extend(list.split_terminator(',').map(str::to_owned));
    }
    wiring
}

fn services() -> BTreeMap<String, Wiring> {
    let mut services = BTreeMap::new();
    for area in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap() {
        let area = area.unwrap();
        if area.file_name() == env!("CARGO_PKG_NAME") {
            continue;
        }
        for entry in fs::read_dir(area.path()).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            let found = wiring(&name, &product_code(&entry.path().join("src")));
            services.insert(name, found);
        }
    }
    services
}

#[test]
fn every_service_declares_exactly_the_links_that_it_uses() {
    for (name, wiring) in services() {
        assert_eq!(wiring.declared, wiring.used, "correct `use_links!` in {name}");
    }
}

#[test]
fn architecture_draws_the_declared_links() {
    let services = services();
    let mut drawing = "```mermaid\nflowchart LR\n".to_owned();
    for (name, user) in &services {
        for (provider_name, provider) in &services {
            let links = Vec::from_iter(user.declared.intersection(&provider.provided).cloned());
            if !links.is_empty() {
                drawing += &format!("    {name} -->|{}| {provider_name}\n", links.join(", "));
            }
        }
    }
    drawing += "```\n";
    let page = include_str!("../../../../ARCHITECTURE.md");
    assert!(page.contains(&drawing), "ARCHITECTURE.md must draw the links as:\n{drawing}");
}
