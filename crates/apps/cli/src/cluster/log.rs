//! `antiphon log level` and `antiphon config reload`: change a running node's log filter or
//! configuration.
//!
//! Each change targets one node by name, so a retry at another address never changes the wrong
//! node. The node parses the filter and decides which keys can be reloaded.

use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::format_duration;
use cli_services::support::{OutputFormat, json};
use client::api;

use crate::args::{LogArgs, LogCommand};

pub async fn run(args: LogArgs) -> Result<Exit, CliError> {
    let LogCommand::Level { filter, duration, reset, node, conn } = args.command;
    let conn = CliConnection::from_args(&conn)?;
    match (filter, reset) {
        (None, false) => show(&conn, node.unwrap_or_default()).await,
        (None, true) => set(&conn, node, String::new(), duration).await,
        (Some(filter), _) => set(&conn, node, filter, duration).await,
    }
}

async fn show(conn: &CliConnection, node: String) -> Result<Exit, CliError> {
    let request = api::GetLogLevelRequest { node };
    conn.show(request, |response| print(&response.level.unwrap_or_default())).await
}

async fn set(
    conn: &CliConnection,
    node: Option<String>,
    filter: String,
    duration: Duration,
) -> Result<Exit, CliError> {
    let request = api::SetLogLevelRequest {
        node: resolve_node(conn, node).await?,
        filter,
        duration_ms: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
        requested_by: String::new(),
    };
    conn.show(request, |response| print(&response.level.unwrap_or_default())).await
}

/// Returns `node`, or looks up the name of the node at the address. A retried call may reach a
/// different node, so changes must name their target.
async fn resolve_node(conn: &CliConnection, node: Option<String>) -> Result<String, CliError> {
    if let Some(node) = node {
        return Ok(node);
    }
    let request = api::GetLogLevelRequest::default();
    let response = conn.client.operator().get_log_level(request).await?;
    Ok(response.level.unwrap_or_default().node)
}

fn print(level: &api::LogLevelView) {
    outln!("{}", level.filter);
    eprintln!("{}", describe_filter(level));
}

fn describe_filter(level: &api::LogLevelView) -> String {
    let node = &level.node;
    match level.reverts_in_ms {
        0 => format!("{node}: using the configured filter"),
        remaining_ms => format!(
            "{node}: temporary for {}, then reverts to {}",
            format_duration(remaining_ms.div_ceil(1_000).saturating_mul(1_000)),
            level.configured
        ),
    }
}

/// Makes a node reload its configuration and prints the changes.
pub async fn reload(conn: &CliConnection, node: Option<String>) -> Result<Exit, CliError> {
    let request = api::ReloadConfigRequest {
        node: resolve_node(conn, node).await?,
        requested_by: String::new(),
    };
    let response = conn.client.operator().reload_config(request).await?;
    if conn.output == OutputFormat::Json {
        json::print("ReloadConfigResponse", &response)?;
    }
    if !response.errors.is_empty() {
        return Err(validation_failure(&response));
    }
    if conn.output == OutputFormat::Table {
        out!("{}", render_reload(&response));
    }
    Ok(Exit::Ok)
}

fn render_reload(response: &api::ReloadConfigResponse) -> String {
    let line = |what: &str, change: &api::ConfigChange| {
        let (key, old, new) = (&change.key, &change.old_value, &change.new_value);
        format!("{what} {key} {old} -> {new}\n")
    };
    let reloaded = response.applied.iter().map(|change| line("reloaded:", change));
    let needs_restart =
        response.restart_required.iter().map(|change| line("requires restart:", change));
    if response.applied.is_empty() && response.restart_required.is_empty() {
        format!("{}: no changes\n", response.node)
    } else {
        reloaded.chain(needs_restart).collect()
    }
}

fn validation_failure(response: &api::ReloadConfigResponse) -> CliError {
    for fault in &response.errors {
        let hint = match fault.suggestion.as_str() {
            "" => String::new(),
            suggestion => format!("; did you mean {suggestion}?"),
        };
        eprintln!("{}: {}{hint}", fault.location, fault.message);
    }
    let node = &response.node;
    CliError::new(format!(
        "the new configuration is invalid; {node} is still using the previous one"
    ))
    .with_reason("CONFIG_INVALID")
    .with_exit(Exit::Refused)
    .with_hint("antiphon config check, on the node's machine")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_filter_shows_when_it_reverts() {
        let mut level = api::LogLevelView {
            node: "fra-n1".into(),
            filter: "debug".into(),
            configured: "info".into(),
            reverts_in_ms: 600_000,
        };
        assert_eq!(describe_filter(&level), "fra-n1: temporary for 10 min, then reverts to info");
        level.reverts_in_ms = 0;
        assert_eq!(describe_filter(&level), "fra-n1: using the configured filter");
    }

    #[test]
    fn reload_separates_applied_from_restart_only_keys() {
        let change = |key: &str| api::ConfigChange {
            key: key.into(),
            old_value: "1".into(),
            new_value: "2".into(),
        };
        let mut response = api::ReloadConfigResponse {
            node: "fra-n1".into(),
            applied: vec![change("limits.connections")],
            restart_required: vec![change("limits.log_segment_mib")],
            ..Default::default()
        };
        assert_eq!(
            render_reload(&response),
            "reloaded: limits.connections 1 -> 2\nrequires restart: limits.log_segment_mib 1 -> 2\n"
        );
        response.applied.clear();
        response.restart_required.clear();
        assert_eq!(render_reload(&response), "fra-n1: no changes\n");
        assert_eq!(validation_failure(&response).exit, Exit::Refused);
    }

    #[test]
    fn remaining_time_is_rounded_up() {
        let level = api::LogLevelView { reverts_in_ms: 990, ..Default::default() };
        assert!(describe_filter(&level).contains("temporary for 1 s"));
    }
}
