//! `antiphon report`: historical reports, what is behind their numbers, and their delivery by email.
//!
//! For real-time statistics, see `wallboard`.

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::{CliConnection, connect};
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::prefix::{self, ResolveMode};
use cli_core::table::{new_table, or_dash, render_table};
use reporting::format_value;
use reporting::v1 as api;

use crate::args::HistoricalReportArgs;
use crate::args::report::{
    ReportByArg, ReportCommand, ReportOutput, ReportPeriodArgs, ReportRowsArgs, ReportScopeArgs,
    ReportSelectionArgs, ReportSubscribeArgs, SampleAction,
};

/// Runs `antiphon report`.
pub async fn run(mut args: HistoricalReportArgs) -> Result<Exit, CliError> {
    match args.command.take() {
        None => return report(args).await,
        Some(ReportCommand::Topics(selection)) => return topics(selection).await,
        Some(ReportCommand::Conversations { measure, limit, page_token, selection }) => {
            let request = api::DrillDownReportRequest {
                query: Some(query(selection.period, selection.scope)),
                measure,
                hour_of_week: None,
                page_size: limit,
                page_token: page_token.unwrap_or_default(),
            };
            return conversations(request, &selection.conn).await;
        }
        Some(ReportCommand::Measures(conn)) => measures(&conn).await?,
        Some(ReportCommand::Subscriptions(conn)) => subscriptions(&conn).await?,
        Some(ReportCommand::Subscribe(args)) => subscribe(args).await?,
        Some(ReportCommand::Unsubscribe { name, idempotency, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request_id = idempotency.request_id;
            let request = api::DeleteReportSubscriptionRequest { request_id, name };
            let done = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeleteReportSubscriptionResponse", &done)?,
                OutputFormat::Table => outln!("deleted the subscription"),
            }
        }
        Some(ReportCommand::Sample { action, idempotency, conn }) => {
            sample(action, idempotency.request_id, &conn).await?
        }
    }
    Ok(Exit::Ok)
}

fn query(period: ReportPeriodArgs, scope: ReportScopeArgs) -> api::ReportQuery {
    let filter = |(by, values): (ReportByArg, String)| api::ReportFilter {
        property: by as i32,
        values: values.split(',').map(str::to_owned).collect(),
    };
    api::ReportQuery {
        from_date: period.from.unwrap_or_default(),
        to_date: period.to.unwrap_or_default(),
        days: period.days,
        time_zone: scope.time_zone,
        filters: scope.filter.into_iter().map(filter).collect(),
        ..Default::default()
    }
}

fn with_rows(query: api::ReportQuery, rows: &ReportRowsArgs) -> api::ReportQuery {
    api::ReportQuery {
        group_by: rows.by as i32,
        interval: rows.interval.map_or(0, |interval| interval as i32),
        ..query
    }
}

/// Prints the caveats of a result, and returns the exit code.
fn conclude(missing_sites: &[String], gaps: &[api::ReportGap], has_sample: bool) -> Exit {
    if has_sample {
        eprintln!("note: the result includes sample data");
    }
    let warnings = reporting::warnings(missing_sites, gaps);
    for warning in &warnings {
        eprintln!("warning: {warning}");
    }
    match warnings.is_empty() {
        true => Exit::Ok,
        false => Exit::Degraded,
    }
}

/// Expands a queue or agent prefix. A name that does not resolve is used unchanged, because it may
/// have been removed from the routing configuration.
async fn resolve_name(conn: &CliConnection, by: ReportByArg, name: String) -> String {
    let found = match by {
        ReportByArg::Queue => prefix::queue(conn, name.clone(), ResolveMode::Read).await,
        ReportByArg::Agent => prefix::agent(conn, name.clone(), ResolveMode::Read).await,
        _ => return name,
    };
    found.unwrap_or(name)
}

async fn report(args: HistoricalReportArgs) -> Result<Exit, CliError> {
    let conn = CliConnection { client: connect(&args.nodes)?, output: OutputFormat::Table };
    let mut query = with_rows(query(args.period, args.scope), &args.rows);
    if let Some(name) = args.name {
        query.filters.push(api::ReportFilter {
            property: query.group_by,
            values: vec![resolve_name(&conn, args.rows.by, name).await],
        });
        if args.rows.interval.is_none() {
            query.set_interval(api::ReportInterval::Day);
        }
    }
    let group_by = query.group_by();
    let query = Some(query);
    let compare = args.compare;
    if args.output == ReportOutput::Csv {
        let found = conn.client.call(api::ExportReportRequest { query }).await?;
        out!("{}", found.csv);
        return Ok(conclude(&found.missing_sites, &found.gaps, found.has_sample));
    }
    let found = (conn.client.call(api::RunReportRequest { query, compare })).await?;
    if args.output == ReportOutput::Json {
        json::print("RunReportResponse", &found)?;
    } else {
        let all = conn.client.call(api::ListReportMeasuresRequest {}).await?;
        out!("{}", table(&found, group_by, &choose(all.measures, &args.measures)?));
        eprintln!("{}", found.total.as_ref().map_or("", |total| &total.label));
    }
    Ok(conclude(&found.missing_sites, &found.gaps, found.has_sample))
}

fn choose(
    all: Vec<api::ReportMeasure>,
    ids: &[String],
) -> Result<Vec<api::ReportMeasure>, CliError> {
    if ids == ["all"] {
        return Ok(all);
    }
    let find = |id: &String| {
        let unknown = || CliError::usage(format!("there is no measure {id}"));
        let found = all.iter().find(|measure| measure.id == *id).cloned();
        found.ok_or_else(|| unknown().with_hint("antiphon report measures"))
    };
    ids.iter().map(find).collect()
}

/// Renders the rows and their total. A previous value follows in parentheses.
fn table(
    report: &api::RunReportResponse,
    group_by: api::ReportGrouping,
    measures: &[api::ReportMeasure],
) -> String {
    let is_grouped = group_by != api::ReportGrouping::Unspecified;
    let has_labels = !is_grouped || report.rows.iter().any(|row| !row.label.is_empty());
    let group = group_by.as_str_name().rsplit('_').next();
    let mut header = Vec::from_iter(has_labels.then_some("INTERVAL"));
    header.extend(group.filter(|_| is_grouped));
    let names = measures.iter().map(|measure| measure.name.to_uppercase() + ">");
    let names = Vec::from_iter(names);
    let leading = header.len();
    header.extend(names.iter().map(String::as_str));
    let mut table = new_table(&header);
    let mut add = |mut cells: Vec<String>, row: &api::ReportLine| {
        cells.resize(leading, String::new());
        for measure in measures {
            let format = |value: &f64| format_value(measure.unit(), *value);
            let value = row.values.get(&measure.id).map_or("-".to_owned(), format);
            cells.push(match row.previous.get(&measure.id).map(format) {
                Some(previous) => format!("{value} ({previous})"),
                None => value,
            });
        }
        table.add_row(cells);
    };
    for row in (report.rows.iter()).filter(|row| is_grouped || !row.label.is_empty()) {
        let key = if row.key.is_empty() { "(none)" } else { &row.key };
        let label = has_labels.then(|| row.label.clone());
        add(label.into_iter().chain([key.to_owned()]).collect(), row);
    }
    if let Some(total) = &report.total {
        add(vec!["total".to_owned()], total);
    }
    render_table(&table)
}

async fn measures(conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = conn.client.call(api::ListReportMeasuresRequest {}).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListReportMeasuresResponse", &found);
    }
    let mut table = new_table(&["ID", "DEFINITION"]);
    for measure in found.measures {
        table.add_row([measure.id, measure.definition]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn topics(args: ReportSelectionArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let query = Some(query(args.period, args.scope));
    let found = (conn.client.call(api::ListRisingTopicsRequest { query })).await?;
    if matches!(conn.output, OutputFormat::Json) {
        json::print("ListRisingTopicsResponse", &found)?;
    } else {
        let mut table = new_table(&["TOPIC", "OFFERED>", "PREVIOUSLY>"]);
        for topic in &found.topics {
            let [now, before] =
                [topic.offered, topic.previous_offered].map(|count| count.to_string());
            table.add_row([topic.topic.clone(), now, before]);
        }
        out!("{}", render_table(&table));
    }
    Ok(conclude(&found.missing_sites, &found.gaps, found.has_sample))
}

async fn conversations(
    request: api::DrillDownReportRequest,
    conn: &ConnectionArgs,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = conn.client.call(request).await?;
    let has_sample = found.conversations.iter().any(|conversation| conversation.is_sample);
    if matches!(conn.output, OutputFormat::Json) {
        json::print("DrillDownReportResponse", &found)?;
        return Ok(conclude(&found.missing_sites, &found.gaps, has_sample));
    }
    let mut table =
        new_table(&["ID", "OPENED", "QUEUE", "AGENT", "TOPIC", "WAIT>", "HANDLED>", "SCORE>"]);
    let time = |seconds: &f64| format_value(api::ReportUnit::Seconds, *seconds);
    for conversation in &found.conversations {
        let cells = [
            conversation.id.clone(),
            format_timestamp(conversation.opened_wall_ms),
            conversation.queue.clone(),
            conversation.agent.clone(),
            conversation.topic.clone(),
            time(&conversation.wait_s),
            conversation.values.get("aht").map(time).unwrap_or_default(),
            match conversation.score {
                0 => String::new(),
                score => score.to_string(),
            },
        ];
        table.add_row(cells.map(|cell| or_dash(&cell)));
    }
    out!("{}", render_table(&table));
    if !found.next_page_token.is_empty() {
        let total = found.total;
        let token = &found.next_page_token;
        eprintln!("{total} in all; for more, add --page-token {token}");
    }
    Ok(conclude(&found.missing_sites, &found.gaps, has_sample))
}

async fn subscriptions(conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = (conn.client.call(api::ListReportSubscriptionsRequest {})).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListReportSubscriptionsResponse", &found);
    }
    let mut table = new_table(&["NAME", "EVERY", "NEXT", "RECIPIENTS", "LAST ERROR"]);
    for subscription in &found.subscriptions {
        let every = subscription.period().as_str_name().rsplit('_').next();
        table.add_row([
            subscription.name.clone(),
            every.unwrap_or_default().to_lowercase(),
            format_timestamp(subscription.next_wall_ms),
            subscription.recipients.join(", "),
            or_dash(&subscription.last_error),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn subscribe(args: ReportSubscribeArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let query = query(ReportPeriodArgs::default(), args.scope);
    let request = api::SetReportSubscriptionRequest {
        request_id: args.idempotency.request_id,
        subscription: Some(api::ReportSubscription {
            name: args.name,
            query: Some(with_rows(query, &args.rows)),
            period: args.every as i32,
            send_hour: args.hour,
            account: args.account,
            recipients: args.recipient,
            ..Default::default()
        }),
    };
    let done = conn.client.call(request).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("SetReportSubscriptionResponse", &done);
    }
    let next = format_timestamp(done.subscription.unwrap_or_default().next_wall_ms);
    outln!("subscribed; the first email is due at {next}");
    Ok(())
}

async fn sample(
    action: SampleAction,
    request_id: String,
    conn: &ConnectionArgs,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let is_json = matches!(conn.output, OutputFormat::Json);
    match action {
        SampleAction::Create => {
            let request = api::CreateSampleHistoryRequest { request_id, days: 0 };
            let done = conn.client.call(request).await?;
            match is_json {
                true => json::print("CreateSampleHistoryResponse", &done)?,
                false => outln!("created {} sample conversations", done.conversations),
            }
        }
        SampleAction::Delete => {
            let request = api::DeleteSampleHistoryRequest { request_id };
            let done = conn.client.call(request).await?;
            match is_json {
                true => json::print("DeleteSampleHistoryResponse", &done)?,
                false => outln!("deleted the sample history"),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;
    use crate::args::report::{ReportEveryArg, ReportIntervalArg};

    #[test]
    fn arguments_have_the_numbers_of_the_api() {
        for by in &ReportByArg::value_variants()[1..] {
            let grouping = api::ReportGrouping::try_from(*by as i32).unwrap();
            assert_eq!(format!("{grouping:?}"), format!("{by:?}"));
        }
        let name = |number| format!("{:?}", api::ReportInterval::try_from(number).unwrap());
        for interval in ReportIntervalArg::value_variants() {
            assert_eq!(name(*interval as i32), format!("{interval:?}"));
        }
        for every in ReportEveryArg::value_variants() {
            assert_eq!(name(*every as i32), format!("{every:?}"));
        }
    }
}
