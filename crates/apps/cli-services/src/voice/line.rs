//! `antiphon voice line`: adds the voice channel accounts, and sets what their callers hear.

use std::path::PathBuf;

use ::voice::v1 as api;
use clap::{ArgGroup, Args};
use proto_api::v1::{ApplyRoutingConfigRequest, GetRoutingConfigRequest};
use serde_json::{Value, json};
use web_console::v1::{ConfigEdit, EditRoutingConfigRequest};

use super::assign_list;
use crate::command::{Command, command, group, printed, with_args};
use crate::support::args::assign;
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, or_dash, render_table};
use crate::support::{OutputFormat, json};

const LINE_MESSAGE: &str = "antiphon.voice.v1.Line";

pub(super) const COMMAND: Command = group("line")
    .about("Manage the lines: their numbers, menus and opening hours.")
    .subcommands(&[
        LIST,
        command("add", &with_args(add)),
        command("show", &with_args(show)),
        command("set", &with_args(set)),
    ]);

const LIST: Command =
    command("list", &printed::<api::ListLinesRequest>(print_list)).about("List the lines.");

/// Returns a warning if several lines take the calls to all other numbers.
fn overlap_warning(lines: &[api::AccountLine]) -> Option<String> {
    let has_no_number =
        |entry: &&api::AccountLine| entry.line.as_ref().is_none_or(|line| line.numbers.is_empty());
    let names =
        Vec::from_iter(lines.iter().filter(has_no_number).map(|entry| entry.account.as_str()));
    (names.len() > 1).then(|| {
        format!(
            "the lines {} have no numbers, so a caller's line can depend on the site that gets \
             the call; set them with `antiphon voice line set ACCOUNT --number NUMBER`",
            names.join(", ")
        )
    })
}

fn warn_of_overlap(lines: &[api::AccountLine]) {
    if let Some(warning) = overlap_warning(lines) {
        eprintln!("warning: {warning}");
    }
}

fn print_list(listed: api::ListLinesResponse) {
    warn_of_overlap(&listed.lines);
    let mut table =
        new_table(&["ACCOUNT", "SITE", "QUEUE", "NUMBERS", "CALLER ID", "HOURS", "MENUS"]);
    for entry in listed.lines {
        let line = entry.line.unwrap_or_default();
        let numbers =
            if line.numbers.is_empty() { "any other".to_owned() } else { line.numbers.join(",") };
        let menus = Vec::from_iter(line.menus.into_iter().map(|menu| menu.name)).join(",");
        let row =
            [entry.account, entry.site, entry.queue, numbers, line.caller_id, line.hours, menus];
        table.add_row(row.map(|cell| or_dash(&cell)));
    }
    out!("{}", render_table(&table));
}

/// Add a voice channel account to the routing configuration. It takes calls at once.
#[derive(Args)]
struct AddArgs {
    /// Name of the new channel account.
    account: String,
    /// Home site of the account.
    #[arg(long)]
    site: String,
    /// Queue for the calls that match no intake rule.
    #[arg(long)]
    queue: String,
}

/// Returns what is wrong if the routing configuration lacks a site or a queue of this name.
fn missing_entry(document: &Value, kind: &str, name: &str) -> Option<String> {
    let entries = document[kind].as_object().into_iter().flatten();
    let known = Vec::from_iter(entries.map(|(known, _)| known.as_str()));
    let advice = if known.is_empty() {
        "on a new node, first add an agent with `antiphon user add NAME --role agent`".to_owned()
    } else {
        format!("it has {}", known.join(", "))
    };
    let problem = format!("the routing configuration has no {kind} {name}; {advice}");
    (!known.contains(&name)).then_some(problem)
}

async fn add(conn: &CliConnection, args: AddArgs) -> Result<(), CliError> {
    let account = args.account.as_str();
    let active = conn.client.call(GetRoutingConfigRequest::default()).await?;
    let mut request = EditRoutingConfigRequest { toml: active.toml, edits: Vec::new() };
    let document = conn.client.call(request.clone()).await?.json;
    let document: Value = serde_json::from_str(&document).map_err(anyhow::Error::from)?;
    if !document["channel_account"][account].is_null() {
        let error = CliError::new(format!("the channel account {account} exists already"));
        return Err(error.with_reason("ALREADY_EXISTS").with_hint("antiphon voice line list"));
    }
    for (kind, name) in [("site", &args.site), ("queue", &args.queue)] {
        if let Some(problem) = missing_entry(&document, kind, name) {
            return Err(CliError::usage(problem).with_hint("antiphon routing show"));
        }
    }
    let mut lines = conn.client.call(api::ListLinesRequest::default()).await?.lines;
    lines.push(api::AccountLine { account: account.to_owned(), ..Default::default() });
    let edit = |path: [&str; 2], value: Value| ConfigEdit {
        path: path.map(str::to_owned).into(),
        value_json: value.to_string(),
    };
    if document["channel"]["voice"].is_null() {
        request.edits.push(edit(["channel", "voice"], json!({"exclusive": true})));
    }
    let entry = json!({"channel": "voice", "site": args.site, "queue": args.queue});
    request.edits.push(edit(["channel_account", account], entry));
    let apply = ApplyRoutingConfigRequest {
        toml: conn.client.call(request).await?.toml,
        expected_version: active.version,
        ..Default::default()
    };
    let applied = conn.client.call(apply).await?;
    if let Some(invalid) = applied.errors.first() {
        let error = CliError::usage(format!("cannot add the line: {}", invalid.message));
        return Err(error.with_hint("antiphon routing show"));
    }
    warn_of_overlap(&lines);
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ApplyRoutingConfigResponse", &applied);
    }
    eprintln!("added the line {account}");
    Ok(())
}

async fn read(conn: &CliConnection, account: &str) -> Result<api::AccountLine, CliError> {
    let request = api::GetLineRequest { account: account.to_owned() };
    Ok(conn.client.call(request).await?.line.unwrap_or_default())
}

/// Print a line as the JSON that `set --file` reads.
#[derive(Args)]
struct ShowArgs {
    /// Channel account.
    account: String,
}

async fn show(conn: &CliConnection, args: ShowArgs) -> Result<(), CliError> {
    json::print(LINE_MESSAGE, &read(conn, &args.account).await?.line.unwrap_or_default())
}

/// Change a line. What is not given stays as it is. A list replaces the current one, and `''`
/// empties it.
#[derive(Args)]
#[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
struct SetArgs {
    /// Channel account.
    account: String,
    /// JSON file with the whole line, as `show` prints it. The other flags override it.
    #[arg(long, group = "changes")]
    file: Option<PathBuf>,
    /// Numbers that reach the line, in international format. Without any, it takes all other calls.
    #[arg(long, value_delimiter = ',', group = "changes")]
    number: Option<Vec<String>>,
    /// Number that customers see when an agent calls. If empty, the line makes no calls.
    #[arg(long, value_name = "NUMBER", group = "changes")]
    caller_id: Option<String>,
    /// Language tag of the callers.
    #[arg(long, group = "changes")]
    language: Option<String>,
    /// Name of the opening hours in the routing configuration.
    #[arg(long, group = "changes")]
    hours: Option<String>,
    /// Channel accounts of the widgets whose chats can become calls on this line.
    #[arg(long, value_name = "ACCOUNT", value_delimiter = ',', group = "changes")]
    web_account: Option<Vec<String>>,
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let current = read(conn, &args.account).await?;
    let mut line: api::Line = match &args.file {
        Some(file) => json::parse(LINE_MESSAGE, json::read(file)?)?,
        None => current.line.unwrap_or_default(),
    };
    assign_list(&mut line.numbers, args.number);
    assign(&mut line.caller_id, args.caller_id);
    assign(&mut line.language, args.language);
    assign(&mut line.hours, args.hours);
    assign_list(&mut line.web_accounts, args.web_account);
    let done = format!("updated the line {}", args.account);
    let request = api::SetLineRequest {
        request_id: String::new(),
        account: args.account,
        line: Some(line),
        revision: current.revision,
    };
    let exit = conn.submit(request, &done).await?;
    // The change is stored, so a failure to read the lines must not fail the command.
    if let Ok(listed) = conn.client.call(api::ListLinesRequest::default()).await {
        warn_of_overlap(&listed.lines);
    }
    Ok(exit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_queue_is_named_with_the_next_step() {
        let problem = missing_entry(&json!({}), "queue", "support").unwrap();
        assert!(problem.contains("no queue support") && problem.contains("user add"), "{problem}");
        let document = json!({"site": {"main": {}}});
        assert!(missing_entry(&document, "site", "fra").unwrap().ends_with("it has main"));
        assert_eq!(missing_entry(&document, "site", "main"), None);
    }

    #[test]
    fn second_line_without_numbers_causes_a_warning() {
        let mut lines = ["phone", "phone-us"]
            .map(|name| api::AccountLine { account: name.to_owned(), ..Default::default() });
        assert!(overlap_warning(&lines).unwrap().contains("phone, phone-us"));
        let numbers = vec!["+496912340".to_owned()];
        lines[0].line = Some(api::Line { numbers, ..Default::default() });
        assert_eq!(overlap_warning(&lines), None);
    }
}
