//! Tests of the startup check, and that the declared links match the code and `ARCHITECTURE.md`,
//! and form no new cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::testing::MemoryTickets;
use crate::{Hook, Links, Registry, Tickets};

/// The only services that may depend on each other. `ARCHITECTURE.md` gives the reasons.
const ALLOWED_CYCLE: [&str; 5] = ["attachments", "auth", "channels", "customers", "tickets"];

#[test]
fn check_names_a_declared_link_unless_its_provider_is_alive() {
    let links = Links::default();
    let mut registry = Registry::default();
    crate::use_links!(registry, links, [tickets]);
    let error = registry.check_links().unwrap_err();
    assert!(error.contains("`kit` needs the link `tickets`"), "{error}");

    let provider: Arc<dyn Tickets> = Arc::new(MemoryTickets::default());
    links.tickets.set(&provider);
    assert_eq!(registry.check_links(), Ok(()));

    drop(provider);
    assert_eq!(registry.check_links(), Err(error));
}

#[test]
fn hook_is_optional_but_fails_once_its_implementation_is_gone() {
    let hook = Hook::<u32>::default();
    assert_eq!(hook.get().unwrap(), None);
    let implementation = Arc::new(7);
    hook.set(&implementation);
    assert_eq!(hook.get().unwrap().as_deref(), Some(&7));
    drop(implementation);
    assert!(hook.get().is_err());
}

/// What the code of one service does with the fields of [`Links`].
#[derive(Default)]
struct Wiring {
    /// The directory under `crates/services` that contains the service.
    area: String,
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

/// Returns the trait of a field of [`Links`], if the field's type is `wrapper`.
fn field_trait(field: &str, wrapper: &str) -> Option<&'static str> {
    let (_, rest) = include_str!("links.rs").split_once(&format!("pub {field}: {wrapper}<dyn "))?;
    rest.split('>').next()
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
        if field_trait(&link, "Link").is_some() || field_trait(&link, "Hook").is_some() {
            if after.trim_start_matches(')').starts_with(".set") {
                wiring.provided.insert(link);
            } else {
                wiring.used.insert(link);
            }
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
            let mut found = wiring(&name, &product_code(&entry.path().join("src")));
            found.area = area.file_name().into_string().unwrap();
            services.insert(name, found);
        }
    }
    services
}

#[test]
fn every_service_declares_exactly_the_links_that_it_uses() {
    for (name, mut wiring) in services() {
        wiring.used.retain(|link| field_trait(link, "Link").is_some());
        assert_eq!(wiring.declared, wiring.used, "correct `use_links!` in {name}");
    }
}

/// Pairs of a service and a service that it depends on.
type Dependencies<'a> = BTreeSet<(&'a str, &'a str)>;

/// The user of a link depends on its provider, and the implementer of a hook on its user.
fn dependencies(services: &BTreeMap<String, Wiring>) -> Dependencies<'_> {
    let mut dependencies = BTreeSet::new();
    for (user_name, user) in services {
        for (provider_name, provider) in services {
            for link in user.used.intersection(&provider.provided) {
                if field_trait(link, "Hook").is_some() {
                    dependencies.insert((provider_name.as_str(), user_name.as_str()));
                } else {
                    dependencies.insert((user_name.as_str(), provider_name.as_str()));
                }
            }
        }
    }
    dependencies
}

/// Returns the services that `start` depends on, directly or through others.
fn reachable<'a>(dependencies: &Dependencies<'a>, start: &'a str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(next) = pending.pop() {
        for &(from, to) in dependencies {
            if from == next && found.insert(to) {
                pending.push(to);
            }
        }
    }
    found
}

#[test]
fn services_form_no_new_cycle() {
    let services = services();
    let dependencies = dependencies(&services);
    let mut cycles = BTreeSet::new();
    for name in services.keys() {
        let mut cycle = reachable(&dependencies, name);
        cycle.retain(|&other| reachable(&dependencies, other).contains(name.as_str()));
        if !cycle.is_empty() {
            cycles.insert(Vec::from_iter(cycle));
        }
    }
    let allowed = BTreeSet::from([ALLOWED_CYCLE.to_vec()]);
    assert_eq!(cycles, allowed, "replace a link of the new cycle with an event or a `Hook`");
}

#[test]
fn hook_has_one_user_one_implementer_and_one_method() {
    let code = product_code(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let mut hooks = BTreeSet::new();
    let services = services();
    for link in services.values().flat_map(|wiring| &wiring.used) {
        let Some(name) = field_trait(link, "Hook") else { continue };
        let implementers = services.values().filter(|wiring| wiring.provided.contains(link));
        assert_eq!(implementers.count(), 1, "one service must implement the hook `{link}`");
        assert!(hooks.insert(name), "two services use the hook `{link}`");
        let (_, methods) = code.split_once(&format!("pubtrait{name}:")).unwrap();
        let (first, rest) = methods.split_once(';').unwrap();
        assert!(!first.contains('}') && rest.starts_with('}'), "`{name}` must have one method");
    }
}

#[test]
fn architecture_draws_the_dependencies_between_areas() {
    let services = services();
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for (from, to) in dependencies(&services) {
        *counts.entry((&services[from].area, &services[to].area)).or_default() += 1;
    }
    let mut drawing = "flowchart TB\n".to_owned();
    for ((from, to), count) in counts {
        if from != to {
            drawing += &format!("    {from} -->|{count}| {to}\n");
        }
    }
    drawing += "\n";
    let page = include_str!("../../../../ARCHITECTURE.md");
    assert!(page.contains(&drawing), "ARCHITECTURE.md must draw the areas as:\n{drawing}");
}
