//! `antiphon region`: lists customer regions, estimates their patience and changes their profiles.

use clap::Args;
use cli_core::args::parse_pair;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::{OutputFormat, json};
use customer_regions::v1 as api;

use crate::command::{Command, command, group, with_args};

pub(crate) const COMMAND: Command = group("region")
    .about("Describe customer regions, and show how patient their customers are.")
    .subcommands(&[
        LIST,
        ESTIMATE,
        command("profile", &with_args(profile)),
        command("delete", &with_args(delete)),
    ]);

const LIST: Command = command("list", &with_args(async |conn, ()| list(conn).await))
    .about("List the customer regions with their patience and waiting times.");

const ESTIMATE: Command = command("estimate", &with_args(async |conn, ()| estimate(conn).await))
    .about("Estimate each region's patience from the last 28 days, and list the regions.");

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
    for region in listed.regions {
        let times = times(&region);
        let estimate = region.estimate.unwrap_or_default();
        let patience = estimate.patience_s.map(|time_s| format!("{time_s:.0} s"));
        let row = [
            region.region,
            or_dash(&region.profile.unwrap_or_default().name),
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

async fn estimate(conn: &CliConnection) -> Result<(), CliError> {
    conn.client.call(api::EstimatePatienceRequest::default()).await?;
    list(conn).await
}

async fn find(conn: &CliConnection, region: &str) -> Result<api::CustomerRegion, CliError> {
    let listed = conn.client.call(api::ListRegionsRequest {}).await?;
    let found = listed.regions.into_iter().find(|candidate| candidate.region == region);
    found.ok_or_else(|| {
        CliError::new(format!("the region {region} does not exist"))
            .with_hint("list the regions with `antiphon region list`")
    })
}

/// Applies the flags to a profile.
fn edited(mut profile: api::RegionProfile, args: &ProfileArgs) -> api::RegionProfile {
    profile.name = args.name.clone().unwrap_or(profile.name);
    profile.time_zone = args.time_zone.clone().unwrap_or(profile.time_zone);
    profile.form_of_address = args.form_of_address.clone().unwrap_or(profile.form_of_address);
    profile.posts_holding_message =
        (args.post_holding_message).unwrap_or(profile.posts_holding_message);
    profile.suggests_callback = args.suggest_callback.unwrap_or(profile.suggests_callback);
    for (date, name) in args.holiday.iter().cloned() {
        profile.holidays.retain(|old| old.date != date);
        profile.holidays.push(api::RegionHoliday { date, name });
    }
    profile.holidays.retain(|holiday| !holiday.name.is_empty());
    for (language, text) in args.holding_message.iter().cloned() {
        let messages = &mut profile.holding_messages;
        match messages.iter_mut().find(|old| old.language == language) {
            Some(old) => old.text = text,
            None => messages.push(api::HoldingMessage { language, text }),
        }
    }
    profile.holding_messages.retain(|message| !message.text.is_empty());
    let old = profile.overrides.unwrap_or_default();
    let new = api::RegionTimes {
        answer_within_s: args.answer_within.unwrap_or(old.answer_within_s),
        holding_after_s: args.holding_after.unwrap_or(old.holding_after_s),
        callback_after_s: args.callback_after.unwrap_or(old.callback_after_s),
    };
    if new != old {
        profile.overrides = Some(new);
    }
    profile
}

/// Show or change a region's profile.
#[derive(Args)]
struct ProfileArgs {
    /// ID of the region's site.
    region: String,
    /// Name that agents see.
    #[arg(long)]
    name: Option<String>,
    /// IANA time zone of the customers, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// How agents should address the customers.
    #[arg(long, value_name = "TEXT")]
    form_of_address: Option<String>,
    /// Add a holiday, or remove it with an empty name. Can be repeated.
    #[arg(long, value_name = "DATE=NAME", value_parser = parse_pair)]
    holiday: Vec<(String, String)>,
    /// Set the holding message in a language, or remove it with an empty text. Can be repeated.
    #[arg(long, value_name = "LANGUAGE=TEXT", value_parser = parse_pair)]
    holding_message: Vec<(String, String)>,
    /// Whether to post the holding message to customers who wait.
    #[arg(long, value_name = "BOOL")]
    post_holding_message: Option<bool>,
    /// Whether to suggest a callback to customers who wait.
    #[arg(long, value_name = "BOOL")]
    suggest_callback: Option<bool>,
    /// Time within which customers should be answered. 0 derives it from their patience.
    #[arg(long, value_name = "SECONDS")]
    answer_within: Option<u32>,
    /// Wait before the holding message. 0 derives it from the customers' patience.
    #[arg(long, value_name = "SECONDS")]
    holding_after: Option<u32>,
    /// Wait before a callback is suggested. 0 derives it from the customers' patience.
    #[arg(long, value_name = "SECONDS")]
    callback_after: Option<u32>,
}

async fn profile(conn: &CliConnection, args: ProfileArgs) -> Result<(), CliError> {
    let mut found = find(conn, &args.region).await?;
    let new = found.profile.clone().map(|old| edited(old, &args));
    if new != found.profile {
        let request = api::SetRegionProfileRequest {
            request_id: String::new(),
            region: found.region,
            profile: new,
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = find(conn, &args.region).await?;
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("CustomerRegion", &found);
    }
    let times = times(&found);
    let profile = found.profile.unwrap_or_default();
    let mut table = new_table(&["SETTING", "VALUE"]);
    table.add_row(["name", &profile.name]);
    table.add_row(["time-zone", &profile.time_zone]);
    table.add_row(["form-of-address", &or_dash(&profile.form_of_address)]);
    let names = ["answer-within", "holding-after", "callback-after"];
    for (name, time) in names.into_iter().zip(times) {
        table.add_row([name, &time]);
    }
    for message in profile.holding_messages {
        let name = format!("holding-message {}", message.language);
        table.add_row([name, message.text]);
    }
    for holiday in profile.holidays {
        table.add_row([format!("holiday {}", holiday.date), holiday.name]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

/// Delete a region's profile.
#[derive(Args)]
struct DeleteArgs {
    /// ID of the region's site.
    region: String,
}

async fn delete(conn: &CliConnection, args: DeleteArgs) -> Result<Exit, CliError> {
    let request =
        api::DeleteRegionProfileRequest { request_id: String::new(), region: args.region };
    conn.submit(request, "deleted the profile").await
}
