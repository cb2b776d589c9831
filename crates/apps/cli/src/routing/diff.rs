//! `antiphon routing diff`: compares a routing configuration with the active one, key by key.
//!
//! The cluster computes the differences, and this module prints them to stdout in the syntax of
//! `routing.toml`. The exit code is 0 only if no setting would change.

use std::path::Path;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::output::sanitize;
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use client::api::{self, DifferenceKind};

use super::{read, validation_failure};

pub async fn diff(conn: &CliConnection, file: &Path, terminal: Terminal) -> Result<Exit, CliError> {
    let toml = read(file)?;
    let request = api::CheckRoutingConfigRequest { toml };
    let checked = conn.client.operator().check_routing_config(request).await?;
    if conn.output == OutputFormat::Json {
        json::print("CheckRoutingConfigResponse", &checked)?;
    }
    if !checked.errors.is_empty() {
        return Err(validation_failure(file, &checked.errors, checked.current_version));
    }
    if conn.output == OutputFormat::Table {
        out!("{}", text(&checked, terminal));
        print_summary(&checked, file);
    }
    Ok(if differs(&checked) { Exit::Degraded } else { Exit::Ok })
}

/// Returns true if the checked configuration differs from the active one.
pub fn differs(checked: &api::CheckRoutingConfigResponse) -> bool {
    !checked.differences.is_empty() || checked.differences_omitted > 0
}

fn print_summary(checked: &api::CheckRoutingConfigResponse, file: &Path) {
    let version = checked.current_version;
    if differs(checked) {
        eprintln!("the active version is {version}");
    } else if checked.changes.is_empty() {
        eprintln!("{} matches the active version {version}", file.display());
        return;
    } else {
        eprintln!("only comments or layout differ from the active version {version}");
    }
    eprintln!("try: antiphon routing apply {} --expect {version}", file.display());
}

/// Renders one block for each section that differs.
pub fn text(checked: &api::CheckRoutingConfigResponse, terminal: Terminal) -> String {
    let mut text = String::new();
    for difference in &checked.differences {
        render_section(&mut text, difference, terminal);
    }
    if checked.differences_omitted > 0 {
        text.push_str(&format!("and {} more\n", checked.differences_omitted));
    }
    text
}

fn render_section(
    text: &mut String,
    difference: &api::RoutingConfigDifference,
    terminal: Terminal,
) {
    let header = header(difference);
    let line = match difference.kind() {
        DifferenceKind::Added => terminal.good(&format!("+ {header}")),
        DifferenceKind::Removed => terminal.bad(&format!("- {header}")),
        DifferenceKind::Changed | DifferenceKind::Unspecified => {
            terminal.warn(&format!("~ {header}"))
        }
    };
    text.push_str(&format!("{line}\n"));
    for key in &difference.keys {
        let (name, old, new) = (&key.key, &key.old_value, &key.new_value);
        let line = match (old, new) {
            (Some(old), Some(new)) => format!("  ~ {name} = {old} -> {new}"),
            (Some(old), None) => format!("  - {name} = {old}"),
            (None, new) => format!("  + {name} = {}", new.as_deref().unwrap_or_default()),
        };
        text.push_str(&format!("{}\n", sanitize(&line)));
    }
}

/// Returns the TOML header of the section that differs. For an intake (queue selection) rule, it
/// also shows the rule's position in the list of rules.
fn header(difference: &api::RoutingConfigDifference) -> String {
    let (section, name) = (difference.section.as_str(), difference.name.as_str());
    match (section, name) {
        ("", _) => "(top level)".to_owned(),
        ("intake", position) => format!("[[intake]] {position}"),
        (section, "") => format!("[{section}]"),
        (section, name) => format!("[{section}.{name}]"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key: &str, old: Option<&str>, new: Option<&str>) -> api::KeyDifference {
        api::KeyDifference {
            key: key.to_owned(),
            old_value: old.map(str::to_owned),
            new_value: new.map(str::to_owned),
        }
    }

    fn section_diff(
        kind: DifferenceKind,
        section: &str,
        name: &str,
        keys: Vec<api::KeyDifference>,
    ) -> api::RoutingConfigDifference {
        api::RoutingConfigDifference {
            kind: kind.into(),
            section: section.to_owned(),
            name: name.to_owned(),
            keys,
        }
    }

    #[test]
    fn diff_uses_toml_syntax() {
        let changed =
            vec![key("paused", Some("false"), Some("true")), key("skills.orders", Some("2"), None)];
        let checked = api::CheckRoutingConfigResponse {
            differences: vec![
                section_diff(
                    DifferenceKind::Changed,
                    "policy",
                    "",
                    vec![key("agent_lost_timeout", Some("\"60s\""), Some("\"90s\""))],
                ),
                section_diff(
                    DifferenceKind::Added,
                    "intake",
                    "3",
                    vec![key("queue", None, Some("\"orders\""))],
                ),
                section_diff(DifferenceKind::Changed, "queue", "orders", changed),
                section_diff(DifferenceKind::Removed, "agent", "bo", Vec::new()),
            ],
            differences_omitted: 2,
            ..Default::default()
        };
        assert!(differs(&checked));
        assert_eq!(
            text(&checked, Terminal::plain()),
            "~ [policy]\n  ~ agent_lost_timeout = \"60s\" -> \"90s\"\n\
             + [[intake]] 3\n  + queue = \"orders\"\n\
             ~ [queue.orders]\n  ~ paused = false -> true\n  - skills.orders = 2\n\
             - [agent.bo]\nand 2 more\n"
        );
    }

    #[test]
    fn identical_config_has_empty_diff() {
        let checked = api::CheckRoutingConfigResponse::default();
        assert!(!differs(&checked));
        assert_eq!(text(&checked, Terminal::plain()), "");
    }
}
