//! `antiphon forecast`: shows forecasts, changes their inputs, and runs the models offline.

use std::path::Path;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use forecasting::v1 as api;

use crate::args::ForecastArgs;
use crate::args::forecast::{
    CampaignArgs, ForecastCommand, ForecastTarget, OverrideArgs, StaffingArgs,
};

/// Runs `antiphon forecast`.
pub async fn run(args: ForecastArgs) -> Result<Exit, CliError> {
    match args.command {
        ForecastCommand::Show { target, from, days } => return show(target, from, days).await,
        ForecastCommand::Import { target, file, replace } => {
            import(target, file.as_deref(), replace).await?
        }
        ForecastCommand::Settings { target, time_zone, reset, staffing } => {
            let change = |settings: &mut api::ForecastSettings| {
                let old = settings.staffing.filter(|_| !reset).unwrap_or_default();
                settings.staffing = Some(assumptions(&staffing, old))
                    .filter(|staffing| *staffing != <_>::default());
                settings.time_zone = time_zone.unwrap_or(settings.time_zone.clone());
            };
            edit(target, false, change).await?;
        }
        ForecastCommand::Campaign(args) => campaign(args).await?,
        ForecastCommand::Holiday { target, date, name, delete } => {
            let change = |settings: &mut api::ForecastSettings| {
                settings.holidays.retain(|old| old.date != date);
                (settings.holidays).extend(name.map(|name| api::ForecastHoliday { date, name }));
            };
            edit(target, delete, change).await?;
        }
        ForecastCommand::Override(args) => set_override(args).await?,
        ForecastCommand::Staffing { per_hour, staffing, output } => {
            calculate(per_hour, &staffing, output)?
        }
        ForecastCommand::Evaluate { arrivals, holidays, output } => {
            evaluate(&arrivals, holidays.as_deref(), output)?
        }
    }
    Ok(Exit::Ok)
}

/// Returns a file's text, or nothing if there is no path.
fn read(path: Option<&Path>) -> Result<String, CliError> {
    let read =
        |path| std::fs::read_to_string(path).map_err(|error| CliError::unreadable(path, &error));
    path.map_or(Ok(String::new()), read)
}

fn assumptions(args: &StaffingArgs, old: api::StaffingSettings) -> api::StaffingSettings {
    api::StaffingSettings {
        erlang_a: (args.model.as_ref()).map_or(old.erlang_a, |model| model == "erlang-a"),
        concurrency: args.concurrency.or(old.concurrency),
        shrinkage_percent: args.shrinkage.or(old.shrinkage_percent),
        occupancy_max_percent: args.max_occupancy.or(old.occupancy_max_percent),
        target_percent: args.target.or(old.target_percent),
        within_s: args.within.or(old.within_s),
        patience_s: args.patience.or(old.patience_s),
        handle_s: args.handle_time.or(old.handle_s),
    }
}

fn calculate(per_hour: f64, args: &StaffingArgs, output: OutputFormat) -> Result<(), CliError> {
    let given = assumptions(args, api::StaffingSettings::default());
    let model =
        forecasting::staffing_model(&given).map_err(|error| CliError::usage(error.message))?;
    let handle_s = given.handle_s.unwrap_or(forecasting::DEFAULT_HANDLE_S);
    if !(0.0..=200_000.0).contains(&per_hour) {
        return Err(CliError::usage("--per-hour must be from 0 to 200000"));
    }
    if given.erlang_a != given.patience_s.is_some() {
        return Err(CliError::usage("--model erlang-a and --patience require each other"));
    }
    let agents = model.required_agents(per_hour, handle_s);
    let level = model.service_level(per_hour, handle_s, agents.into());
    match output {
        OutputFormat::Json => {
            outln!("{:#}", serde_json::json!({ "agents": agents, "service_level": level }));
        }
        OutputFormat::Table => {
            let percent = 100.0 * level;
            let within_s = model.within_s;
            outln!("agents: {agents}\nservice level: {percent:.1}% within {within_s} s");
        }
    }
    Ok(())
}

fn accuracy_text(accuracy: &api::ForecastAccuracy) -> String {
    format!(
        "WAPE over {} days: {:.1}% (repeating last week: {:.1}%)\nbias: {:+.1}%\n\
         half hours within the 80% interval: {:.1}%",
        accuracy.days,
        100.0 * accuracy.wape,
        100.0 * accuracy.baseline_wape,
        100.0 * accuracy.bias,
        100.0 * accuracy.interval_coverage,
    )
}

fn evaluate(
    arrivals: &Path,
    holidays: Option<&Path>,
    output: OutputFormat,
) -> Result<(), CliError> {
    let found = forecasting::evaluate(&read(Some(arrivals))?, &read(holidays)?);
    let found = found.map_err(CliError::new)?;
    let json = serde_json::json!({
        "days": found.days,
        "wape": found.wape,
        "baseline_wape": found.baseline_wape,
        "interval_coverage": found.interval_coverage,
        "bias": found.bias,
    });
    match output {
        OutputFormat::Json => outln!("{json:#}"),
        OutputFormat::Table => outln!("{}", accuracy_text(&found)),
    }
    Ok(())
}

async fn show(target: ForecastTarget, from: Option<String>, days: u32) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request =
        api::GetForecastRequest { queue: target.queue, start_date: from.unwrap_or_default(), days };
    let found = conn.client.call(request).await?;
    if !found.missing_sites.is_empty() {
        let sites = found.missing_sites.join(", ");
        eprintln!(
            "warning: this forecast is unreliable, because it lacks data from these sites: {sites}"
        );
    }
    if found.has_sample {
        eprintln!("note: this forecast rests on sample data");
    }
    if found.intervals.is_empty() {
        eprintln!("the queue has no history yet; see antiphon forecast import --help");
    } else if found.rough && found.missing_sites.is_empty() {
        eprintln!("warning: this is a rough forecast, because there is little recent history");
    }
    match conn.output {
        OutputFormat::Json => json::print("GetForecastResponse", &found)?,
        OutputFormat::Table if found.intervals.is_empty() => {}
        OutputFormat::Table => print_forecast(&found, days == 1),
    }
    Ok(match found.missing_sites.is_empty() {
        true => Exit::Ok,
        false => Exit::Degraded,
    })
}

/// Prints one row for each day, or for each half hour.
fn print_forecast(found: &api::GetForecastResponse, is_detailed: bool) {
    let (period, detail) = match is_detailed {
        true => ("TIME", "80% INTERVAL>"),
        false => ("DATE", "AGENT HOURS>"),
    };
    let columns = [period, "FORECAST>", "ACTUAL>", "AHT>", "AGENTS>", detail, "EVENTS"];
    let mut table = new_table(&columns);
    let name = |interval: &api::ForecastInterval| {
        let (date, time) = interval.local_time.split_once('T').unwrap_or_default();
        if is_detailed { time } else { date }.to_owned()
    };
    for rows in found.intervals.chunk_by(|a, b| name(a) == name(b)) {
        let sum = |of: fn(&api::ForecastInterval) -> f64| rows.iter().map(of).sum::<f64>();
        let first = &rows[0];
        let contacts = sum(|interval| interval.contacts);
        let actual = first.actual.map(|_| sum(|interval| interval.actual.unwrap_or_default()));
        let handle_s = (contacts > 0.0)
            .then(|| sum(|interval| interval.contacts * interval.handle_s) / contacts);
        let agents = rows.iter().map(|interval| interval.agents).max().unwrap_or_default();
        let mut events = first.events.clone();
        events.extend(
            (rows.iter().any(|interval| interval.overridden)).then(|| "override".to_owned()),
        );
        table.add_row([
            name(first),
            format!("{contacts:.1}"),
            actual.map_or("-".to_owned(), |contacts| format!("{contacts:.0}")),
            handle_s.map_or("-".to_owned(), |seconds| format!("{seconds:.0} s")),
            agents.to_string(),
            match is_detailed {
                true => format!("{:.1}-{:.1}", first.low, first.high),
                false => format!("{:.1}", sum(|interval| interval.agents.into()) / 2.0),
            },
            or_dash(&events.join(", ")),
        ]);
    }
    out!("{}", render_table(&table));
    outln!("time zone: {}", found.time_zone);
    if let Some(factor) = found.reforecast_factor {
        outln!("re-forecast of the rest of today: {:+.0}%", 100.0 * (factor - 1.0));
    }
    if let Some(accuracy) = &found.accuracy {
        outln!("{}", accuracy_text(accuracy));
    }
}

async fn import(
    target: ForecastTarget,
    file: Option<&Path>,
    replace: bool,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = api::ImportForecastHistoryRequest {
        request_id: String::new(),
        queue: target.queue,
        csv: read(file)?,
        replace,
    };
    let done = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("ImportForecastHistoryResponse", &done)?,
        OutputFormat::Table => outln!(
            "days in the file: {}\nduplicate rows: {}\nimported days in all: {}",
            done.days,
            done.duplicate_rows,
            done.imported_days
        ),
    }
    Ok(())
}

async fn campaign(args: CampaignArgs) -> Result<(), CliError> {
    let change = |settings: &mut api::ForecastSettings| {
        settings.campaigns.retain(|old| old.name != args.name);
        (settings.campaigns).extend(args.from.map(|first_date| api::ForecastCampaign {
            name: args.name,
            last_date: args.to.unwrap_or(first_date.clone()),
            first_date,
            uplift_percent: args.uplift.unwrap_or_default(),
        }));
    };
    edit(args.target, args.delete, change).await
}

async fn set_override(args: OverrideArgs) -> Result<(), CliError> {
    let new = api::ForecastOverride {
        date: args.date,
        start_time: args.start,
        end_time: args.end,
        contacts: args.contacts,
        handle_s: args.handle_time,
    };
    let change = |settings: &mut api::ForecastSettings| {
        (settings.overrides).retain(|old| old.date != new.date || old.start_time != new.start_time);
        settings.overrides.extend((!args.delete).then_some(new));
    };
    edit(args.target, args.delete, change).await
}

/// Changes a queue's settings and prints them. A deletion must change something.
async fn edit(
    target: ForecastTarget,
    is_deletion: bool,
    change: impl FnOnce(&mut api::ForecastSettings),
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let queue = target.queue;
    let get = api::GetForecastSettingsRequest { queue: queue.clone() };
    let mut found = conn.client.call(get.clone()).await?;
    let mut settings = found.settings.clone().unwrap_or_default();
    change(&mut settings);
    if found.settings.as_ref() != Some(&settings) {
        let request = api::SetForecastSettingsRequest {
            request_id: String::new(),
            queue,
            settings: Some(settings),
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = conn.client.call(get).await?;
    } else if is_deletion {
        let error = CliError::new(format!("the queue {queue} has no such entry"));
        return Err(error.with_hint(format!("antiphon forecast settings {queue}")));
    }
    match conn.output {
        OutputFormat::Json => json::print("GetForecastSettingsResponse", &found)?,
        OutputFormat::Table => print_settings(&found.settings.unwrap_or_default()),
    }
    Ok(())
}

fn print_settings(settings: &api::ForecastSettings) {
    let staffing = settings.staffing.unwrap_or_default();
    let text = |value: Option<f64>| value.map_or("default".to_owned(), |number| number.to_string());
    let mut table = new_table(&["SETTING", "VALUE"]);
    table.add_row(["time-zone", &or_dash(&settings.time_zone)]);
    table.add_row(["model", if staffing.erlang_a { "erlang-a" } else { "erlang-c" }]);
    for (name, value) in [
        ("concurrency", staffing.concurrency),
        ("shrinkage", staffing.shrinkage_percent),
        ("max-occupancy", staffing.occupancy_max_percent),
        ("target", staffing.target_percent),
        ("within", staffing.within_s),
        ("patience", staffing.patience_s),
        ("handle-time", staffing.handle_s),
    ] {
        table.add_row([name, &text(value)]);
    }
    for holiday in &settings.holidays {
        table.add_row(["holiday", &format!("{}: {}", holiday.date, holiday.name)]);
    }
    for campaign in &settings.campaigns {
        let days = format!("{} to {}", campaign.first_date, campaign.last_date);
        table.add_row([
            "campaign",
            &format!("{days}: {}, {:+}%", campaign.name, campaign.uplift_percent),
        ]);
    }
    for adjustment in &settings.overrides {
        let period =
            format!("{} {}-{}", adjustment.date, adjustment.start_time, adjustment.end_time);
        let values = format!(
            "contacts {}, handle time {}",
            text(adjustment.contacts),
            text(adjustment.handle_s)
        );
        table.add_row(["override", &format!("{period}: {values}")]);
    }
    out!("{}", render_table(&table));
}
