//! `antiphon hotline`: configures how calls are distributed among the sites' PBXs.

use ::hotline::v1 as api;
use clap::{ArgGroup, Args};
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{format_number, new_table, or_dash, render_table};

use crate::command::{Command, command, group, printed, with_args};

pub(crate) const COMMAND: Command = group("hotline")
    .about("Distribute phone calls among the sites' PBXs.")
    .subcommands(&[LIST, command("set", &with_args(set)), command("delete", &with_args(delete))]);

const LIST: Command = command("list", &printed::<api::ListHotlinesRequest>(print_list))
    .about("List the hotlines, with the state of each PBX as the responding node sees it.");

fn print_list(listed: api::ListHotlinesResponse) {
    let is_probing = !listed.sip_address.is_empty();
    if !is_probing {
        eprintln!("warning: this node has no listen.sip, so it takes no calls and probes no PBX");
    }
    let mut table = new_table(&[
        "ACCOUNT", "NUMBER", "SOURCES", "SITE", "PBX", "WEIGHT", "QUEUE", "STATE", "CALLS",
    ]);
    for hotline in listed.hotlines {
        let account = hotline.account;
        let settings = hotline.settings.unwrap_or_default();
        if !hotline.announcement_uri.is_empty() {
            let uri = hotline.announcement_uri;
            eprintln!("an incident redirects the calls of {account} to {uri}");
        }
        for (target, state) in settings.targets.into_iter().zip(hotline.targets) {
            let summary = match (state.open, state.responding) {
                _ if is_probing && !state.responding => "down",
                (false, _) => "closed",
                (true, true) => "up",
                (true, false) => "unknown",
            };
            table.add_row([
                account.clone(),
                settings.number.clone(),
                settings.sources.join(","),
                target.site,
                target.uri,
                target.weight.to_string(),
                or_dash(&target.queue),
                summary.to_owned(),
                format_number(state.redirects),
            ]);
        }
    }
    out!("{}", render_table(&table));
}

/// Create or change a hotline. Settings that are not given stay as they are.
#[derive(Args)]
#[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
struct SetArgs {
    /// Channel account.
    account: String,
    /// Dialed number, as in the request URI, such as `+498001234567`.
    #[arg(long, group = "changes")]
    number: Option<String>,
    /// Comma-separated IP addresses or CIDR ranges that may send calls. Replaces the current list.
    #[arg(long = "source", value_name = "CIDR", value_delimiter = ',', group = "changes")]
    sources: Option<Vec<String>>,
    /// A PBX as `SITE,URI,WEIGHT` or `SITE,URI,WEIGHT,QUEUE`, such as `fra,sip:support@10.1.0.5,3`.
    /// The queue's opening hours apply to it. Can be repeated, and replaces the current list.
    #[arg(long = "pbx", value_name = "PBX", value_parser = parse_pbx, group = "changes")]
    targets: Option<Vec<api::HotlineTarget>>,
}

fn parse_pbx(text: &str) -> Result<api::HotlineTarget, String> {
    let parts = Vec::from_iter(text.split(','));
    let (site, uri, weight, queue) = match parts[..] {
        [site, uri, weight] => (site, uri, weight, ""),
        [site, uri, weight, queue] => (site, uri, weight, queue),
        _ => return Err("expected SITE,URI,WEIGHT or SITE,URI,WEIGHT,QUEUE".to_owned()),
    };
    Ok(api::HotlineTarget {
        site: site.to_owned(),
        uri: uri.to_owned(),
        weight: weight.parse().map_err(|_| "the weight is not a number")?,
        queue: queue.to_owned(),
    })
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let account = args.account;
    let listed = conn.client.call(api::ListHotlinesRequest {}).await?;
    let current = listed.hotlines.into_iter().find(|hotline| hotline.account == account);
    let current = current.unwrap_or_default();
    let settings = current.settings.unwrap_or_default();
    let request = api::SetHotlineRequest {
        request_id: String::new(),
        account: account.clone(),
        settings: Some(api::HotlineSettings {
            number: args.number.unwrap_or(settings.number),
            sources: args.sources.unwrap_or(settings.sources),
            targets: args.targets.unwrap_or(settings.targets),
        }),
        revision: current.revision,
    };
    conn.submit(request, &format!("updated the hotline of {account}")).await
}

/// Delete a hotline.
#[derive(Args)]
struct DeleteArgs {
    /// Channel account.
    account: String,
}

async fn delete(conn: &CliConnection, args: DeleteArgs) -> Result<Exit, CliError> {
    let done = format!("deleted the hotline of {}", args.account);
    let request = api::DeleteHotlineRequest { request_id: String::new(), account: args.account };
    conn.submit(request, &done).await
}
