//! `antiphon region`: lists customer regions, estimates their patience and changes their profiles.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use customer_regions::v1 as api;

use crate::args::RegionArgs;
use crate::args::region::{RegionCommand, RegionProfileArgs};

/// Runs `antiphon region`.
pub async fn run(args: RegionArgs) -> Result<Exit, CliError> {
    match args.command {
        RegionCommand::List(conn) => list(&CliConnection::from_args(&conn)?).await?,
        RegionCommand::Estimate(conn) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = api::EstimatePatienceRequest::default();
            conn.client.call(request).await?;
            list(&conn).await?;
        }
        RegionCommand::Profile(args) => profile(&args).await?,
        RegionCommand::Delete { region, conn } => {
            let (conn, request_id) = (CliConnection::from_args(&conn)?, String::new());
            let request = api::DeleteRegionProfileRequest { request_id, region };
            let deleted = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeleteRegionProfileResponse", &deleted)?,
                OutputFormat::Table => eprintln!("deleted the profile"),
            }
        }
    }
    Ok(Exit::Ok)
}

/// Formats the target, the wait before the holding message and the wait before a callback.
fn times(region: &api::CustomerRegion) -> [String; 3] {
    let profile = region.profile.clone().unwrap_or_default();
    let times = region.times.unwrap_or_default();
    let format = |time_s: u32, is_on: bool| match (time_s, is_on) {
        (_, false) => "off".to_owned(),
        (0, _) => "-".to_owned(),
        _ => format!("{time_s} s"),
    };
    [
        format(times.answer_within_s, true),
        format(times.holding_after_s, profile.posts_holding_message),
        format(times.callback_after_s, profile.suggests_callback),
    ]
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListRegionsRequest {}).await?;
    if !listed.missing_sites.is_empty() {
        let sites = listed.missing_sites.join(", ");
        eprintln!("warning: the latest estimate lacks data from these sites: {sites}");
    }
    if listed.has_sample {
        eprintln!("note: the estimates rest on sample data");
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListRegionsResponse", &listed);
    }
    let mut table = new_table(&[
        "REGION",
        "NAME",
        "ABANDONED>",
        "PATIENCE>",
        "TARGET>",
        "HOLDING>",
        "CALLBACK>",
    ]);
    for it in listed.regions {
        let (times, estimate) = (times(&it), it.estimate.unwrap_or_default());
        let patience = estimate.patience_s.map(|time_s| format!("{time_s:.0} s"));
        let row = [
            it.region,
            or_dash(&it.profile.unwrap_or_default().name),
            format!("{} of {}", estimate.abandoned, estimate.offered),
            or_dash(&patience.unwrap_or_default()),
        ];
        table.add_row(row.into_iter().chain(times));
    }
    out!("{}", render_table(&table));
    if listed.estimated_wall_ms == 0 {
        eprintln!("patience has not been estimated yet; run `antiphon region estimate`");
    }
    Ok(())
}

async fn find(conn: &CliConnection, region: &str) -> Result<api::CustomerRegion, CliError> {
    let listed = conn.client.call(api::ListRegionsRequest {}).await?;
    let found = listed.regions.into_iter().find(|it| it.region == region);
    found.ok_or_else(|| {
        CliError::new(format!("the region {region} does not exist"))
            .with_hint("list the regions with `antiphon region list`")
    })
}

/// Applies the flags to a profile.
fn edited(mut it: api::RegionProfile, args: &RegionProfileArgs) -> api::RegionProfile {
    it.name = args.name.clone().unwrap_or(it.name);
    it.time_zone = args.time_zone.clone().unwrap_or(it.time_zone);
    it.form_of_address = args.form_of_address.clone().unwrap_or(it.form_of_address);
    it.posts_holding_message = (args.post_holding_message).unwrap_or(it.posts_holding_message);
    it.suggests_callback = args.suggest_callback.unwrap_or(it.suggests_callback);
    for (date, name) in args.holiday.iter().cloned() {
        it.holidays.retain(|old| old.date != date);
        it.holidays.push(api::RegionHoliday { date, name });
    }
    it.holidays.retain(|it| !it.name.is_empty());
    for (language, text) in args.holding_message.iter().cloned() {
        let messages = &mut it.holding_messages;
        match messages.iter_mut().find(|old| old.language == language) {
            Some(old) => old.text = text,
            None => messages.push(api::HoldingMessage { language, text }),
        }
    }
    it.holding_messages.retain(|it| !it.text.is_empty());
    let old = it.overrides.unwrap_or_default();
    let new = api::RegionTimes {
        answer_within_s: args.answer_within.unwrap_or(old.answer_within_s),
        holding_after_s: args.holding_after.unwrap_or(old.holding_after_s),
        callback_after_s: args.callback_after.unwrap_or(old.callback_after_s),
    };
    if new != old {
        it.overrides = Some(new);
    }
    it
}

async fn profile(args: &RegionProfileArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let mut found = find(&conn, &args.region).await?;
    let new = found.profile.clone().map(|old| edited(old, args));
    if new != found.profile {
        let request = api::SetRegionProfileRequest {
            request_id: String::new(),
            region: found.region,
            profile: new,
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = find(&conn, &args.region).await?;
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("CustomerRegion", &found);
    }
    let (times, it) = (times(&found), found.profile.unwrap_or_default());
    let mut table = new_table(&["SETTING", "VALUE"]);
    table.add_row(["name", &it.name]);
    table.add_row(["time-zone", &it.time_zone]);
    table.add_row(["form-of-address", &or_dash(&it.form_of_address)]);
    let names = ["answer-within", "holding-after", "callback-after"];
    for (name, time) in names.into_iter().zip(times) {
        table.add_row([name, &time]);
    }
    for message in it.holding_messages {
        let name = format!("holding-message {}", message.language);
        table.add_row([name, message.text]);
    }
    for holiday in it.holidays {
        table.add_row([format!("holiday {}", holiday.date), holiday.name]);
    }
    out!("{}", render_table(&table));
    Ok(())
}
