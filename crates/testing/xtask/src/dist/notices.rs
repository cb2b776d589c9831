//! Renders the third-party license notices.

use std::collections::{BTreeMap, BTreeSet};

use super::components::Component;

const INTRODUCTION: &str = "\
Third-party software in Antiphon

Each section lists components, followed by a license text or notice that
applies to them. A component can appear in several sections. If a crate was
published without a license file, the standard text of its license is shown.

The notices for the parts of the Rust standard library are in
COPYRIGHT-library.html, which the packages install next to this file.
";

/// Returns every distinct license text once, under the components that it applies to.
pub fn render(components: &[Component]) -> String {
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for component in components {
        let name = format!("{} {}", component.name, component.version);
        let line = format!("{} ({})\n", name.trim_end(), component.license);
        for text in &component.license_texts {
            let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
            let text = lines.join("\n").trim_matches('\n').to_owned();
            users.entry(text).or_default().insert(line.clone());
        }
    }
    let (thick, thin) = ("=".repeat(78), "-".repeat(78));
    let mut sections: Vec<String> = users
        .into_iter()
        .map(|(text, users)| format!("\n{thick}\n{}{thin}\n\n{text}\n", String::from_iter(users)))
        .collect();
    sections.sort();
    format!("{INTRODUCTION}{}", sections.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_text_appears_once_under_all_of_its_components() {
        let component = |name: &str, text: &str| Component {
            name: name.to_owned(),
            version: "1.0".to_owned(),
            license: "MIT".to_owned(),
            license_texts: vec![text.to_owned()],
            ..Component::default()
        };
        let notices = render(&[
            component("a", "Shared terms\r\n"),
            component("b", "Other terms"),
            component("c", "Shared terms"),
        ]);
        assert_eq!(notices.matches("Shared terms").count(), 1);
        assert!(notices.contains("a 1.0 (MIT)\nc 1.0 (MIT)\n"));
        assert!(notices.contains("Other terms"));
    }
}
