//! `antiphon wallboard`: shows the key figures and alerts, and sets the alert thresholds.

use ::wallboard::v1::{self as api, AlertKind};
use clap::Args;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{format_clock, format_percent, new_table, render_table};
use cli_core::{OutputFormat, json};

use crate::command::{Command, command, group, printed, with_args};

pub(crate) const COMMAND: Command = group("wallboard")
    .about("Show the key figures and alerts, and set the alert thresholds.")
    .subcommands(&[SHOW, command("thresholds", &with_args(thresholds))]);

const SHOW: Command = command(
    "show",
    &printed::<api::GetWallboardRequest>(|board| out!("{}", render(&board))),
)
.about("Show the key figures by site and queue, the overflow between sites and the active alerts.");

fn render(board: &api::GetWallboardResponse) -> String {
    let mut figures = new_table(&[
        "SCOPE",
        "WAITING>",
        "BACKLOG>",
        "LONGEST>",
        "SERVICE LEVEL>",
        "ASA>",
        "ABANDONED>",
        "OCCUPANCY>",
        "CSAT>",
    ]);
    let total = board.total.map(|total| ("total".to_owned(), Some(total)));
    let sites = (board.sites.iter()).map(|row| (format!("site {}", row.name), row.figures));
    let queues = (board.queues.iter()).map(|row| (format!("queue {}", row.name), row.figures));
    for (scope, row) in total.into_iter().chain(sites).chain(queues) {
        let row = row.unwrap_or_default();
        figures.add_row([
            scope,
            row.waiting.to_string(),
            row.waiting_asynchronous.to_string(),
            format_clock(row.longest_wait_ms),
            format_percent(row.service_level_basis_points),
            format_clock(row.asa_ms.unwrap_or(0)),
            format_percent(row.abandonment_basis_points),
            format_percent(row.occupancy_basis_points),
            format_score(row.csat_hundredths.unwrap_or(0).into()),
        ]);
    }
    let mut sections = vec![render_table(&figures)];
    if !board.overflow.is_empty() {
        let mut overflow = new_table(&["OVERFLOW FROM", "TO", "LAST 30 MIN>"]);
        for flow in &board.overflow {
            let count = flow.conversations.to_string();
            overflow.add_row([&flow.from_site, &flow.to_site, &count]);
        }
        sections.push(render_table(&overflow));
    }
    if !board.alerts.is_empty() {
        let mut alerts = new_table(&["ALERT", "SCOPE", "CONDITION"]);
        for alert in &board.alerts {
            let severity = if alert.critical { "critical" } else { "warning" };
            let scope = match (alert.site.as_str(), alert.queue.as_str()) {
                ("", "") => "total".to_owned(),
                ("", queue) => format!("queue {queue}"),
                (site, _) => format!("site {site}"),
            };
            alerts.add_row([severity.to_owned(), scope, describe(alert)]);
        }
        sections.push(render_table(&alerts));
    }
    sections.join("\n")
}

fn describe(alert: &api::Alert) -> String {
    let compare = |figure: &str, relation: &str, format: fn(u64) -> String| {
        let value = format(alert.value);
        let limit = format(alert.limit);
        format!("{figure} {value} is {relation} {limit}")
    };
    let percent = |points: u64| format_percent(u32::try_from(points).ok());
    match alert.kind() {
        AlertKind::Unspecified => "unknown; upgrade this CLI".to_owned(),
        AlertKind::SiteDown => "the site is down".to_owned(),
        AlertKind::Unstaffed => format!("{} waiting, and no agent is ready", alert.value),
        AlertKind::LongestWait => compare("longest wait", "over", format_clock),
        AlertKind::WaitDrifting => compare("longest wait", "drifting toward", format_clock),
        AlertKind::Waiting => compare("queue length", "over", |count| count.to_string()),
        AlertKind::ServiceLevel => compare("service level", "below", percent),
        AlertKind::Asa => compare("ASA", "over", format_clock),
        AlertKind::Abandonment => compare("abandonment", "over", percent),
        AlertKind::Occupancy => compare("occupancy", "over", percent),
        AlertKind::Csat => compare("CSAT", "below", format_score),
    }
}

/// Formats a rating in hundredths, such as `4.25`. Returns `-` for zero.
fn format_score(hundredths: u64) -> String {
    match hundredths {
        0 => "-".to_owned(),
        _ => format!("{}.{:02}", hundredths / 100, hundredths % 100),
    }
}

/// Show the alert thresholds, or change those that are given. A value of 0 turns an alert off.
#[derive(Args)]
struct ThresholdsArgs {
    /// Most conversations that may wait in one queue.
    #[arg(long, value_name = "COUNT")]
    waiting: Option<u32>,
    /// Longest acceptable wait.
    #[arg(long, value_name = "SECONDS")]
    longest_wait: Option<u32>,
    /// Service level target of the whole contact center. Each queue has its own target in the
    /// routing configuration.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    service_level: Option<u32>,
    /// Highest acceptable average speed of answer.
    #[arg(long, value_name = "SECONDS")]
    asa: Option<u32>,
    /// Highest acceptable abandonment.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    abandonment: Option<u32>,
    /// Highest acceptable occupancy of a site.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    occupancy: Option<u32>,
    /// Lowest acceptable average rating, such as 4.2.
    #[arg(long, value_name = "SCORE", value_parser = parse_hundredths)]
    csat: Option<u32>,
    /// How far ahead a rising wait is projected toward its limit.
    #[arg(long, value_name = "SECONDS")]
    drift_horizon: Option<u32>,
    /// Fewest conversations or ratings for which a rate or an average raises an alert.
    #[arg(long, value_name = "COUNT")]
    sample_size: Option<u32>,
}

/// Parses a number from 0 to 100, such as `4.5`, into hundredths.
fn parse_hundredths(text: &str) -> Result<u32, String> {
    let number = text.parse::<f64>().ok();
    let number = number.filter(|number| (0.0..=100.0).contains(number));
    let hundredths = number.map(|number| (number * 100.0).round() as u32);
    hundredths.ok_or_else(|| format!("`{text}` is not a number from 0 to 100"))
}

async fn thresholds(conn: &CliConnection, args: ThresholdsArgs) -> Result<Exit, CliError> {
    let mut current = conn.client.call(api::GetThresholdsRequest {}).await?;
    let new = changed(current.thresholds.unwrap_or_default(), &args);
    if Some(new) != current.thresholds {
        let request = api::SetThresholdsRequest {
            request_id: String::new(),
            thresholds: Some(new),
            revision: current.revision,
        };
        conn.client.call(request).await?;
        current = conn.client.call(api::GetThresholdsRequest {}).await?;
    }
    match conn.output {
        OutputFormat::Json => json::print("GetThresholdsResponse", &current)?,
        OutputFormat::Table => out!("{}", render_thresholds(&new)),
    }
    Ok(Exit::Ok)
}

fn changed(old: api::Thresholds, args: &ThresholdsArgs) -> api::Thresholds {
    let millis = |seconds: u32| u64::from(seconds) * 1_000;
    api::Thresholds {
        waiting: args.waiting.unwrap_or(old.waiting),
        longest_wait_ms: args.longest_wait.map_or(old.longest_wait_ms, millis),
        service_level_basis_points: args.service_level.unwrap_or(old.service_level_basis_points),
        asa_ms: args.asa.map_or(old.asa_ms, millis),
        abandonment_basis_points: args.abandonment.unwrap_or(old.abandonment_basis_points),
        occupancy_basis_points: args.occupancy.unwrap_or(old.occupancy_basis_points),
        csat_hundredths: args.csat.unwrap_or(old.csat_hundredths),
        drift_horizon_ms: args.drift_horizon.map_or(old.drift_horizon_ms, millis),
        sample_size: args.sample_size.unwrap_or(old.sample_size),
    }
}

fn render_thresholds(limits: &api::Thresholds) -> String {
    let percent = |points: u32| format_percent(Some(points).filter(|points| *points > 0));
    let mut table = new_table(&["THRESHOLD", "VALUE>"]);
    for (name, value) in [
        ("waiting", limits.waiting.to_string()),
        ("longest-wait", format_clock(limits.longest_wait_ms)),
        ("service-level", percent(limits.service_level_basis_points)),
        ("asa", format_clock(limits.asa_ms)),
        ("abandonment", percent(limits.abandonment_basis_points)),
        ("occupancy", percent(limits.occupancy_basis_points)),
        ("csat", format_score(limits.csat_hundredths.into())),
        ("drift-horizon", format_clock(limits.drift_horizon_ms)),
        ("sample-size", limits.sample_size.to_string()),
    ] {
        table.add_row([name, value.as_str()]);
    }
    render_table(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_names_its_scope_its_value_and_its_limit() {
        let alert = api::Alert {
            kind: AlertKind::ServiceLevel.into(),
            queue: "travel".into(),
            value: 7_425,
            limit: 8_000,
            ..api::Alert::default()
        };
        let text = render(&api::GetWallboardResponse {
            alerts: vec![alert],
            ..api::GetWallboardResponse::default()
        });
        assert!(text.contains("queue travel"), "{text}");
        assert!(text.contains("service level 74.2% is below 80.0%"), "{text}");
    }
}
