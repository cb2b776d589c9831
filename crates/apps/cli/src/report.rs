//! `antiphon report`: historical reports by queue, site, agent, channel, topic or attribute.
//!
//! Averages are shown only when there is data. The table states the service level threshold, and
//! each CSV row also has the number that identifies its service level formula. The `archive` crate
//! computes the totals. For real-time statistics, see `queue list` and `status`.

use std::fmt;

use cli_core::connection::{CliConnection, connect};
use cli_core::date::{self, DAY_MS};
use cli_core::error::{self, CliError, Exit};
use cli_core::json;
use cli_core::output::sanitize;
use cli_core::prefix::{self, ResolveMode};
use cli_core::table::{format_clock, format_percent, format_ratio, new_table, render_table};
use cli_kit::OutputFormat;
use client::api;
use platform::WallClock;
use platform::real::SystemClock;

use crate::args::{HistoricalReportArgs, ReportByArg, ReportOutput};
use crate::queue::format_service_level;

/// The number of working days for which each agent's occupancy is retained.
const OCCUPANCY_RETENTION_DAYS: u64 = 31;
/// The default service level threshold in seconds, for dimensions other than queue.
const DEFAULT_THRESHOLD_S: u64 = 20;
/// The characters that start a spreadsheet formula, with their full-width and small forms.
const FORMULA_STARTS: [char; 12] = [
    '=', '+', '-', '@', '＝', '＋', '－', '＠', '﹦', '﹢', '﹣', '﹫',
];

pub async fn run(args: HistoricalReportArgs) -> Result<Exit, CliError> {
    let conn = CliConnection {
        client: connect(&args.nodes)?,
        output: OutputFormat::Table,
    };
    let method = ServiceLevelMethod::from_args(&args)?;
    let now_ms = SystemClock.now_ms();
    let lookback_ms = u64::from(args.days - 1) * DAY_MS;
    let from_ms = args.from.unwrap_or(now_ms.saturating_sub(lookback_ms));
    let last_ms = args.to.unwrap_or(now_ms.max(from_ms));
    if last_ms < from_ms {
        return Err(CliError::usage("--to must not be earlier than --from"));
    }
    let request = api::GetReportRequest {
        group_by: by(args.by).into(),
        name: resolve_name(&conn, &args).await,
        from_ms,
        to_ms: last_ms.saturating_add(1),
        include_synthetic: args.include_synthetic,
    };
    let found = conn.client.supervisor().get_report(request).await?;
    match args.output {
        ReportOutput::Json => json::print("GetReportResponse", &found)?,
        ReportOutput::Csv => out!("{}", csv(method, &found.rows)),
        ReportOutput::Table => {
            out!("{}", table(args.by, method, &found.rows));
            let (first, last) = (date::day(from_ms), date::day(last_ms));
            eprintln!(
                "{first} to {last} (UTC), excluding conversations that ended in the last 10 \
                 minutes\nservice level: {method}"
            );
            let is_older = now_ms.saturating_sub(from_ms) > OCCUPANCY_RETENTION_DAYS * DAY_MS;
            if is_older && found.rows.iter().any(|row| row.occupancy.is_some()) {
                eprintln!(
                    "occupancy covers only each agent's last {OCCUPANCY_RETENTION_DAYS} working days"
                );
            }
        }
    }
    if found.oldest_day_ms > from_ms {
        let begins = date::day(found.oldest_day_ms);
        eprintln!("the archive starts on {begins}; earlier data has expired or does not exist");
    }
    Ok(error::exit_for_missing_cells(&found.missing_cells))
}

/// How the service level of a report row is calculated.
#[derive(Clone, Copy)]
enum ServiceLevelMethod {
    /// Each queue's own threshold and formula, as in `queue list`.
    PerQueue,
    /// The default service level formula (see `service_level`) with this threshold in seconds. This
    /// is the only option for rows that span several queues.
    FixedThreshold(u32),
}

impl ServiceLevelMethod {
    /// Selects the calculation from the arguments. Fails if the archive keeps no totals for the
    /// requested threshold.
    fn from_args(args: &HistoricalReportArgs) -> Result<Self, CliError> {
        let requested = match args.within {
            None if args.by == ReportByArg::Queue => return Ok(Self::PerQueue),
            None => DEFAULT_THRESHOLD_S,
            Some(within) => within.as_secs(),
        };
        let supported = [10, 20, 30, 60, 120, 300];
        let mut supported = supported.into_iter();
        let found = supported.find(|seconds| u64::from(*seconds) == requested);
        found.map(Self::FixedThreshold).ok_or_else(|| {
            let message = format!("unsupported service level threshold: {requested} s");
            CliError::usage(message).with_hint("--within 10s, 20s, 30s, 1m, 2m or 5m")
        })
    }

    fn format_row(self, row: &api::ReportRow) -> String {
        let level = row.service_level.as_ref();
        match (self, level) {
            (Self::FixedThreshold(seconds), _) => format_percent(service_level(row, seconds)),
            (Self::PerQueue, Some(level)) => format_service_level(level),
            (Self::PerQueue, None) => "-".to_owned(),
        }
    }

    /// Returns the CSV fields for the service level: the percentage, the number that identifies the
    /// formula used, and the threshold in seconds. Unavailable values are empty.
    fn csv_fields(self, row: &api::ReportRow) -> [String; 3] {
        let level = row.service_level.as_ref();
        let (points, definition, threshold_ms) = match (self, level) {
            (Self::FixedThreshold(seconds), _) => {
                (service_level(row, seconds), 4, u64::from(seconds) * 1_000)
            }
            (Self::PerQueue, Some(level)) => {
                (level.basis_points, level.definition, level.threshold_ms)
            }
            (Self::PerQueue, None) => return Default::default(),
        };
        let percent = points.map(|points| format!("{}.{:02}", points / 100, points % 100));
        [
            percent.unwrap_or_default(),
            definition.to_string(),
            (threshold_ms / 1_000).to_string(),
        ]
    }
}

impl fmt::Display for ServiceLevelMethod {
    fn fmt(&self, line: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PerQueue => line.write_str(
                "each queue's configured formula and threshold (- if the archive has no totals \
                 for that threshold); use --within 20s to compare all queues equally",
            ),
            Self::FixedThreshold(seconds) => write!(
                line,
                "answered within {seconds} s / (answered + abandoned after the threshold), for all queues"
            ),
        }
    }
}

fn by(by: ReportByArg) -> api::ReportDimension {
    match by {
        ReportByArg::Queue => api::ReportDimension::Queue,
        ReportByArg::Site => api::ReportDimension::Site,
        ReportByArg::Agent => api::ReportDimension::Agent,
        ReportByArg::Channel => api::ReportDimension::Channel,
        ReportByArg::Topic => api::ReportDimension::Topic,
        ReportByArg::Attribute => api::ReportDimension::Attribute,
    }
}

/// Expands a queue or agent prefix in `--name`. A name that does not resolve is used unchanged,
/// because it may have been removed from the routing configuration.
async fn resolve_name(conn: &CliConnection, args: &HistoricalReportArgs) -> String {
    let name = args.name.clone();
    let found = match args.by {
        _ if name.is_empty() => return name,
        ReportByArg::Queue => prefix::queue(conn, name.clone(), ResolveMode::Read).await,
        ReportByArg::Agent => prefix::agent(conn, name.clone(), ResolveMode::Read).await,
        ReportByArg::Site | ReportByArg::Channel | ReportByArg::Topic | ReportByArg::Attribute => {
            return name;
        }
    };
    found.unwrap_or(name)
}

fn table(by: ReportByArg, method: ServiceLevelMethod, rows: &[api::ReportRow]) -> String {
    let heading = match by {
        ReportByArg::Queue => "QUEUE",
        ReportByArg::Site => "SITE",
        ReportByArg::Agent => "AGENT",
        ReportByArg::Channel => "CHANNEL",
        ReportByArg::Topic => "TOPIC",
        ReportByArg::Attribute => "ATTRIBUTE",
    };
    let mut table = new_table(&[
        heading,
        "DAY (UTC)",
        "ENDED>",
        "ANSWERED>",
        "ASA>",
        "ABANDONED>",
        "AVG ABANDON TIME>",
        "SERVICE LEVEL>",
        "AHT>",
        "OCCUPANCY>",
        "CSAT>",
    ]);
    // Formats an average, or `-` if there are no samples.
    let mean = |sum_ms: u64, count: u64| {
        sum_ms
            .checked_div(count)
            .map_or("-".to_owned(), format_clock)
    };
    for row in rows {
        let tenths = (10 * row.rating_sum).checked_div(row.ratings);
        table.add_row([
            match row.name.as_str() {
                "" => "(others)".to_owned(),
                name => name.to_owned(),
            },
            match row.day_wall_ms {
                0 => "all".to_owned(),
                day => date::day(day),
            },
            row.ended.to_string(),
            row.answered.to_string(),
            mean(row.answered_wait_ms, row.answered),
            row.abandoned.to_string(),
            mean(row.abandoned_wait_ms, row.abandoned),
            method.format_row(row),
            mean(row.handle_ms, row.answered),
            format_occupancy(row.occupancy),
            tenths.map_or("-".to_owned(), |tenths| {
                format!("{}.{} ({})", tenths / 10, tenths % 10, row.ratings)
            }),
        ]);
    }
    render_table(&table)
}

/// Formats agent occupancy as a percentage.
fn format_occupancy(occupancy: Option<api::HistoricalOccupancy>) -> String {
    let load = occupancy.unwrap_or_default();
    format_ratio(load.used_units, load.total_units)
}

/// Returns the service level in basis points by the default formula: answered within the threshold
/// / (answered + abandoned after the threshold).
fn service_level(row: &api::ReportRow, seconds: u32) -> Option<u32> {
    let within = row
        .wait_buckets
        .iter()
        .find(|within| within.seconds == seconds)?;
    let all = (row.answered + row.abandoned).saturating_sub(within.abandoned);
    let points = (10_000 * within.answered).checked_div(all)?;
    u32::try_from(points).ok()
}

/// Renders the rows as RFC 4180 CSV with a header. It starts with a byte order mark, without which
/// Excel does not read a file as UTF-8.
fn csv(method: ServiceLevelMethod, rows: &[api::ReportRow]) -> String {
    let thresholds = || {
        rows.iter()
            .flat_map(|row| &row.wait_buckets)
            .map(|within| within.seconds)
    };
    let thresholds: std::collections::BTreeSet<u32> = thresholds().collect();
    let header = "name,day,ended,answered,abandoned,answered_wait_ms,abandoned_wait_ms,handle_ms,\
                  ratings,rating_sum,abandoned_short,occupancy_used,occupancy_units,\
                  service_level,service_level_definition,service_level_within_s";
    let mut header: Vec<String> = header.split(',').map(str::to_owned).collect();
    for seconds in &thresholds {
        header.extend(["answered", "abandoned"].map(|what| format!("{what}_within_{seconds}s")));
    }
    let mut writer = csv::WriterBuilder::new()
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::from("\u{feff}"));
    // Writing cannot fail, because the output is in memory and all records have the same length.
    let _ = writer.write_record(header);
    for row in rows {
        let day = match row.day_wall_ms {
            0 => String::new(),
            day => date::day(day),
        };
        let mut cells = vec![escape_formula(&row.name), day];
        let sums = [
            row.ended,
            row.answered,
            row.abandoned,
            row.answered_wait_ms,
            row.abandoned_wait_ms,
            row.handle_ms,
            row.ratings,
            row.rating_sum,
            row.abandoned_short,
        ];
        cells.extend(sums.map(|sum| sum.to_string()));
        let load = row
            .occupancy
            .map(|load| [load.used_units, load.total_units]);
        let load = load.map(|sums| sums.map(|sum| sum.to_string()));
        cells.extend(load.unwrap_or_default());
        cells.extend(method.csv_fields(row));
        for seconds in &thresholds {
            let found = row
                .wait_buckets
                .iter()
                .find(|within| within.seconds == *seconds);
            let found = found.copied().unwrap_or_default();
            cells.extend([found.answered, found.abandoned].map(|count| count.to_string()));
        }
        let _ = writer.write_record(cells);
    }
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

/// Puts an apostrophe before every part of a name that a spreadsheet could run as a formula, because
/// clients supply topic names (OWASP, "CSV Injection").
///
/// The list separator depends on the reader's locale, so a cell may also start after a comma,
/// semicolon, tab or line break in the name. A name that is a negative number stays a number.
fn escape_formula(name: &str) -> String {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let magnitude = name.strip_prefix('-');
    if magnitude.is_some_and(|number| number.splitn(2, '.').all(is_digits)) {
        return name.to_owned();
    }
    // An import may drop spaces, quotes and invisible characters before it looks for a formula.
    let is_dropped = |c: char| {
        c.is_whitespace() || matches!(c, '"' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}')
    };
    let cells = name.split_inclusive([',', ';', '\t', '\r', '\n']);
    let cells = cells.map(|cell| {
        let is_formula = cell
            .trim_start_matches(is_dropped)
            .starts_with(FORMULA_STARTS);
        let apostrophe = if is_formula { "'" } else { "" };
        format!("{apostrophe}{}", sanitize(cell))
    });
    cells.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_row() -> api::ReportRow {
        api::ReportRow {
            name: "help".into(),
            day_wall_ms: 20_806 * DAY_MS,
            ended: 3,
            answered: 2,
            answered_wait_ms: 90_000,
            handle_ms: 600_000,
            ratings: 2,
            rating_sum: 9,
            ..Default::default()
        }
    }

    #[test]
    fn shows_averages_only_when_data_exists() {
        let text = table(
            ReportByArg::Queue,
            ServiceLevelMethod::FixedThreshold(20),
            &[sample_row()],
        );
        let row: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        let wanted = "help 2026-12-19 3 2 0:45 0 - - 5:00 - 4.5 (2)";
        assert_eq!(row.join(" "), wanted, "{text}");
    }

    #[test]
    fn shows_occupancy_when_known() {
        let row = |occupancy| api::ReportRow {
            occupancy,
            ..sample_row()
        };
        let of = |used_units| {
            Some(api::HistoricalOccupancy {
                used_units,
                total_units: 4_800,
            })
        };
        let text = table(
            ReportByArg::Agent,
            ServiceLevelMethod::FixedThreshold(20),
            &[row(of(3_600))],
        );
        assert!(text.contains(" 75% "), "{text}");
        assert_eq!(
            [format_occupancy(of(0)), format_occupancy(None)],
            ["0%", "-"]
        );
    }

    #[test]
    fn csv_includes_service_level_formula_and_threshold() {
        let own = api::ReportRow {
            service_level: Some(api::ServiceLevel {
                threshold_ms: 30_000,
                definition: 6,
                basis_points: Some(8_190),
                ..Default::default()
            }),
            occupancy: Some(api::HistoricalOccupancy {
                used_units: 5,
                total_units: 9,
            }),
            ..sample_row()
        };
        let text = csv(ServiceLevelMethod::PerQueue, &[own, sample_row()]);
        let mut lines = text.lines();
        let header = lines.next().unwrap();
        assert!(
            header.ends_with(",service_level,service_level_definition,service_level_within_s"),
            "{header}"
        );
        assert!(lines.next().unwrap().ends_with(",5,9,81.90,6,30"), "{text}");
        assert!(lines.next().unwrap().ends_with(",0,,,,,"), "{text}");
        let count = |line: &str| line.split(',').count();
        let counts: Vec<usize> = text.lines().map(count).collect();
        assert_eq!(counts, [counts[0]; 3]);
    }

    #[test]
    fn queue_service_level_matches_queue_list_format() {
        let own = api::ReportRow {
            service_level: Some(api::ServiceLevel {
                threshold_ms: 30_000,
                definition: 6,
                basis_points: Some(8_190),
                ..Default::default()
            }),
            ..sample_row()
        };
        let text = table(
            ReportByArg::Queue,
            ServiceLevelMethod::PerQueue,
            &[own, sample_row()],
        );
        let mut rows = text.lines().skip(1);
        let row = rows.next().unwrap();
        assert!(row.contains(" 81.9% in 30 s "), "{text}");
        let unknown: Vec<&str> = rows.next().unwrap().split_whitespace().collect();
        assert_eq!(
            unknown[7], "-",
            "the queue is not in the routing configuration"
        );
    }

    #[test]
    fn service_level_uses_default_formula() {
        let row = api::ReportRow {
            answered: 1_000,
            abandoned: 60,
            wait_buckets: vec![api::WaitBucket {
                seconds: 20,
                answered: 860,
                abandoned: 20,
            }],
            ..Default::default()
        };
        assert_eq!(service_level(&row, 20), Some(8_269));
        assert_eq!(service_level(&row, 30), None);
        assert_eq!(service_level(&sample_row(), 20), None);
    }

    #[test]
    fn csv_escapes_quotes_and_formulas() {
        let named = |name: &str| {
            let row = api::ReportRow {
                name: name.into(),
                ..sample_row()
            };
            let text = csv(ServiceLevelMethod::FixedThreshold(20), &[row]);
            let row = text.lines().nth(1).unwrap();
            row.split_once(",2026-12-19,3,2,0,90000,0,600000,2,9")
                .unwrap()
                .0
                .to_owned()
        };
        assert_eq!(named("help"), "help");
        assert_eq!(named("a \"b\", c"), "\"a \"\"b\"\", c\"");
        assert_eq!(named("=cmd()"), "'=cmd()");
    }

    #[test]
    fn csv_has_no_formula_under_any_list_separator() {
        for (name, escaped) in [
            ("x;=1+2;y", "x;'=1+2;y"),
            ("x,+1;@a;-b", "x,'+1;'@a;'-b"),
            ("  =1", "'  =1"),
            ("x; \"=1", "x;' \"=1"),
            ("\t=1\r\n=2", " '=1  '=2"),
            ("＝1;\u{200b}＠a", "'＝1;'\u{200b}＠a"),
            ("-1+2", "'-1+2"),
            ("-12.5", "-12.5"),
            ("a-b; c=d", "a-b; c=d"),
        ] {
            assert_eq!(escape_formula(name), escaped);
        }
    }

    #[test]
    fn csv_is_written_with_a_byte_order_mark_and_crlf() {
        let text = cli_core::output::encode(&csv(ServiceLevelMethod::PerQueue, &[sample_row()]));
        assert!(
            text.starts_with("\u{feff}name,") && text.ends_with("\r\n"),
            "{text:?}"
        );
    }
}
