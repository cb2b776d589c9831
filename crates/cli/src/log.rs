//! `antiphon log level` and `antiphon config reload`: change a running node's log filter or
//! configuration.
//!
//! Each change targets one node by name, so a retry at another address never changes the wrong
//! node. The node parses the filter and decides which keys can be reloaded.

use std::time::Duration;

use client::api;

use crate::args::{LogArgs, LogCommand, Output};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::span;
use crate::terminal::staff;

pub async fn run(args: LogArgs) -> Result<Exit, Failure> {
    let LogCommand::Level {
        filter,
        lasts,
        reset,
        node,
        reach,
    } = args.command;
    let reach = Reach::of(&reach)?;
    match (filter, reset) {
        (None, false) => show(&reach, node.unwrap_or_default()).await,
        (None, true) => set(&reach, node, (String::new(), lasts)).await,
        (Some(filter), _) => set(&reach, node, (filter, lasts)).await,
    }
}

async fn show(reach: &Reach, node: String) -> Result<Exit, Failure> {
    let request = api::GetLogLevelRequest { node };
    let answer = reach.client.operator().get_log_level(request).await?;
    match reach.output {
        Output::Json => json::print("GetLogLevelResponse", &answer)?,
        Output::Table => print(&answer.level.unwrap_or_default()),
    }
    Ok(Exit::Ok)
}

async fn set(
    reach: &Reach,
    node: Option<String>,
    (filter, lasts): (String, Duration),
) -> Result<Exit, Failure> {
    let request = api::SetLogLevelRequest {
        node: named(reach, node).await?,
        filter,
        for_ms: u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX),
        staff: staff(),
    };
    let answer = reach.client.operator().set_log_level(request).await?;
    match reach.output {
        Output::Json => json::print("SetLogLevelResponse", &answer)?,
        Output::Table => print(&answer.level.unwrap_or_default()),
    }
    Ok(Exit::Ok)
}

/// Returns `node`, or looks up the name of the node at the address. A retried call may reach a
/// different node, so changes must name their target.
async fn named(reach: &Reach, node: Option<String>) -> Result<String, Failure> {
    if let Some(node) = node {
        return Ok(node);
    }
    let request = api::GetLogLevelRequest::default();
    let answer = reach.client.operator().get_log_level(request).await?;
    Ok(answer.level.unwrap_or_default().node)
}

fn print(level: &api::LogLevelView) {
    outln!("{}", level.filter);
    eprintln!("{}", sentence(level));
}

fn sentence(level: &api::LogLevelView) -> String {
    let node = &level.node;
    match level.falls_back_ms {
        0 => format!("{node}: using the configured filter"),
        left => format!(
            "{node}: temporary for {}, then reverts to {}",
            span(left),
            level.configured
        ),
    }
}

/// Makes a node reload its configuration and prints the changes.
pub async fn reload(reach: &Reach, node: Option<String>) -> Result<Exit, Failure> {
    let request = api::ReloadConfigRequest {
        node: named(reach, node).await?,
        staff: staff(),
    };
    let answer = reach.client.operator().reload_config(request).await?;
    if reach.output == Output::Json {
        json::print("ReloadConfigResponse", &answer)?;
    }
    if !answer.faults.is_empty() {
        return Err(faulty(&answer));
    }
    if reach.output == Output::Table {
        out!("{}", text(&answer));
    }
    Ok(Exit::Ok)
}

fn text(answer: &api::ReloadConfigResponse) -> String {
    let line = |what: &str, change: &api::ConfigChange| {
        let (key, old, new) = (&change.key, &change.old_value, &change.new_value);
        format!("{what} {key} {old} -> {new}\n")
    };
    let taken = answer
        .taken
        .iter()
        .map(|change| line("reloaded:", change));
    let waiting = answer
        .waiting
        .iter()
        .map(|change| line("requires restart:", change));
    match answer.taken.is_empty() && answer.waiting.is_empty() {
        true => format!("{}: no changes\n", answer.node),
        false => taken.chain(waiting).collect(),
    }
}

fn faulty(answer: &api::ReloadConfigResponse) -> Failure {
    for fault in &answer.faults {
        let meant = match fault.suggestion.as_str() {
            "" => String::new(),
            suggestion => format!("; did you mean {suggestion}?"),
        };
        eprintln!("{}: {}{meant}", fault.place, fault.message);
    }
    let node = &answer.node;
    Failure::plain(format!(
        "the new configuration is invalid; {node} is still using the previous one"
    ))
    .with_reason("CONFIG_INVALID")
    .with_exit(Exit::Refused)
    .with_next("antiphon config check, on the node's machine")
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
            falls_back_ms: 600_000,
        };
        assert_eq!(sentence(&level), "fra-n1: temporary for 10 min, then reverts to info");
        level.falls_back_ms = 0;
        assert_eq!(sentence(&level), "fra-n1: using the configured filter");
    }

    #[test]
    fn reload_separates_applied_from_restart_only_keys() {
        let change = |key: &str| api::ConfigChange {
            key: key.into(),
            old_value: "1".into(),
            new_value: "2".into(),
        };
        let mut answer = api::ReloadConfigResponse {
            node: "fra-n1".into(),
            taken: vec![change("limits.connections")],
            waiting: vec![change("limits.log_segment_mib")],
            ..Default::default()
        };
        assert_eq!(
            text(&answer),
            "reloaded: limits.connections 1 -> 2\nrequires restart: limits.log_segment_mib 1 -> 2\n"
        );
        answer.taken.clear();
        answer.waiting.clear();
        assert_eq!(text(&answer), "fra-n1: no changes\n");
        assert_eq!(faulty(&answer).exit, Exit::Refused);
    }
}
