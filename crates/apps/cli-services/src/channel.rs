//! `antiphon channel`: connects channel accounts to providers, and shows their health.

mod chat;
mod report;
mod set;
mod suspended;
mod widget;

use channels::v1::{self as api, ChannelHealth, WebhookState};
use clap::Args;

use self::report::{explain, problem_text, traffic_rows};
use crate::command::{Command, command, group, printed, standalone, with_args};
use crate::support::args::{ConnectionArgs, parse_reason};
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit};
use crate::support::table::{format_duration, new_table, or_dash, render_table};
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

pub(crate) const COMMAND: Command = group("channel")
    .about("Set up email, messengers and the chat widget, and check their health.")
    .subcommands(&[
        LIST,
        command("show", &with_args(show)),
        command("set", &standalone(set::run)),
        command("delete", &standalone(delete)),
        command("test", &standalone(report::run)),
        command("disable", &standalone(disable)),
        command("enable", &with_args(enable)),
        command("staff-mail", &with_args(staff_mail)),
        command("adapters", &with_args(adapters)),
        command("suspended", &with_args(suspended::run)),
        widget::COMMAND,
        command("chat", &standalone(chat::run)),
    ]);

const LIST: Command = command("list", &printed::<api::ListChannelsRequest>(print_list))
    .about("List the channel accounts with their adapters and health.");

/// Returns a health as a colored word.
fn health_label(health: ChannelHealth, terminal: Terminal) -> String {
    match health {
        ChannelHealth::Unspecified => or_dash(""),
        ChannelHealth::Up => terminal.good("up"),
        ChannelHealth::Degraded => terminal.warn("degraded"),
        ChannelHealth::Down => terminal.bad("down"),
        ChannelHealth::Disabled => terminal.warn("disabled"),
    }
}

/// Renders one row for each channel account, and then each account's problem with its remedy.
pub fn table<'a>(channels: impl Iterator<Item = &'a api::Channel>, terminal: Terminal) -> String {
    let mut table = new_table(&["ACCOUNT", "ADAPTER", "HEALTH", "SINCE", "FALLBACK", "NOTE"]);
    let mut problems = String::new();
    for channel in channels {
        let note = match channel.webhooks.as_ref().map(api::Webhooks::state) {
            _ if !channel.inbound_error.is_empty() => channel.inbound_error.as_str(),
            Some(WebhookState::NothingYet) => "nothing received yet",
            Some(WebhookState::Doubtful) => "probably not receiving",
            Some(WebhookState::Broken) => "not receiving",
            _ => "",
        };
        table.add_row([
            channel.account.clone(),
            or_dash(&channel.adapter),
            health_label(channel.health(), terminal),
            format_timestamp(channel.since_wall_ms),
            or_dash(&channel.fallback_accounts.join(", ")),
            or_dash(&crate::support::table::truncate(note, 60)),
        ]);
        problems.extend(channel.problem.iter().map(|problem| explain(&channel.account, problem)));
    }
    render_table(&table) + &problems
}

fn print_list(listed: api::ListChannelsResponse) {
    out!("{}", table(listed.channels.iter(), Terminal::detect()));
}

fn print_channel(found: api::GetChannelResponse) {
    let terminal = Terminal::detect();
    let channel = found.channel.unwrap_or_default();
    let Some(settings) = found.settings else {
        let account = &channel.account;
        outln!("{account} has no adapter; try: antiphon channel set {account} --adapter NAME");
        return;
    };
    let mut table = new_table(&["SETTING", "VALUE"]);
    let mut row = |name: &str, value: &str| table.add_row([name.to_owned(), or_dash(value)]);
    row("adapter", &settings.adapter);
    row("health", &health_label(channel.health(), terminal));
    for (name, value) in traffic_rows(&channel) {
        row(name, &value);
    }
    if channel.sends_staff_mail {
        row("staff-mail", "true");
    }
    row("display-name", &channel.display_name);
    row("public-address", &settings.public_address);
    row("hotline", &settings.hotline);
    row("fallback", &settings.fallback_accounts.join(", "));
    if settings.reply_window_ms > 0 {
        row("reply-window", &format_duration(settings.reply_window_ms));
    }
    if settings.allow_private_host {
        row("allow-private-host", "true");
    }
    if settings.requests_per_hour > 0 {
        row("requests-per-hour", &settings.requests_per_hour.to_string());
    }
    if settings.reply_quota > 0 {
        row("reply-quota", &settings.reply_quota.to_string());
    }
    for (name, value) in [
        ("reopening-template", settings.reopening_template),
        ("aliases", settings.aliases.join(", ")),
        ("form-senders", settings.form_senders.join(", ")),
        ("allowed-senders", settings.allowed_senders.join(", ")),
    ] {
        if !value.is_empty() {
            row(name, &value);
        }
    }
    for (name, value) in std::collections::BTreeMap::from_iter(&settings.options) {
        row(&format!("option {name}"), value);
    }
    for name in &found.secret_options_set {
        row(&format!("secret {name}"), "(set)");
    }
    for template in &settings.templates {
        let name = format!("{}:{}", template.name, template.language);
        row(&format!("template {name}"), &template.text);
        if !template.header.is_empty() {
            row(&format!("template-header {name}"), &template.header);
        }
        for button in &template.buttons {
            row(&format!("template-button {name}"), button);
        }
    }
    for url in &found.webhook_urls {
        row("webhook", url);
    }
    out!("{}\n{}", render_table(&table), render_sites(&channel, terminal));
}

/// Renders an account's health at each site, and then its problem with the remedy.
fn render_sites(channel: &api::Channel, terminal: Terminal) -> String {
    let mut sites = new_table(&["SITE", "HEALTH", "SINCE", "ERROR"]);
    for site in &channel.sites {
        sites.add_row([
            site.site.clone(),
            health_label(site.health(), terminal),
            format_timestamp(site.since_wall_ms),
            or_dash(&problem_text(site.problem.as_ref())),
        ]);
    }
    let problem = channel.problem.as_ref().map(|problem| explain(&channel.account, problem));
    render_table(&sites) + &problem.unwrap_or_default()
}

/// Choose the mailbox that sends invitations, password links and notifications to staff.
#[derive(Args)]
struct StaffMailArgs {
    /// Channel account of a connected mailbox.
    #[arg(required_unless_present = "none")]
    account: Option<String>,
    /// Send no mail to staff.
    #[arg(long, conflicts_with = "account")]
    none: bool,
}

async fn staff_mail(conn: &CliConnection, args: StaffMailArgs) -> Result<Exit, CliError> {
    let account = args.account.unwrap_or_default();
    let sender = if args.none { "no mailbox" } else { &account };
    let done = format!("{sender} now sends mail to staff");
    conn.submit(api::SetStaffMailboxRequest { request_id: String::new(), account }, &done).await
}

/// Disconnect an account from its adapter, and delete its secrets.
#[derive(Args)]
struct DeleteArgs {
    /// Channel account.
    account: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

async fn delete(args: DeleteArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let account = args.account;
    let question = format!("Disconnect {account} and delete its secrets?");
    Terminal::detect().confirm(&question, args.yes)?;
    let message = format!("disconnected {account}");
    let request = api::DeleteChannelRequest { request_id: String::new(), account };
    conn.submit(request, &message).await
}

/// List the adapters, or the options of one adapter.
#[derive(Args)]
struct AdaptersArgs {
    /// Adapter whose options to list.
    name: Option<String>,
}

async fn adapters(conn: &CliConnection, args: AdaptersArgs) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListAdaptersRequest {}).await?;
    let Some(name) = args.name else {
        if conn.output == OutputFormat::Json {
            return json::print("ListAdaptersResponse", &listed);
        }
        let mut table = new_table(&["ADAPTER", "DESCRIPTION"]);
        for adapter in listed.adapters {
            let note = if adapter.experimental { " (experimental)" } else { "" };
            table.add_row([adapter.name + note, adapter.description]);
        }
        out!("{}", render_table(&table));
        return Ok(());
    };
    let adapter = find_adapter(listed, &name)?;
    if conn.output == OutputFormat::Json {
        return json::print("AdapterInfo", &adapter);
    }
    let mut table = new_table(&["OPTION", "FLAG", "DEFAULT", "DESCRIPTION"]);
    for option in adapter.options {
        let flag = if option.secret { "--secret" } else { "--option" };
        let default =
            if option.required { "(required)".to_owned() } else { or_dash(&option.default_value) };
        table.add_row([option.name, flag.to_owned(), default, option.description]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

fn find_adapter(all: api::ListAdaptersResponse, name: &str) -> Result<api::AdapterInfo, CliError> {
    let found = all.adapters.into_iter().find(|adapter| adapter.name == name);
    found.ok_or_else(|| {
        CliError::usage(format!("there is no adapter named {name}"))
            .with_hint("antiphon channel adapters")
    })
}

/// Show an account's settings, webhook addresses and health at each site.
#[derive(Args)]
struct ShowArgs {
    /// Channel account.
    account: String,
}

async fn show(conn: &CliConnection, args: ShowArgs) -> Result<Exit, CliError> {
    conn.show(api::GetChannelRequest { account: args.account }, print_channel).await
}

/// Stop sending and polling. The account's tickets fail over as if it were down.
#[derive(Args)]
struct DisableArgs {
    /// Channel account.
    account: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Reason for the audit log.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    reason: Option<String>,
}

async fn disable(args: DisableArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let done = format!("disabled {}", args.account);
    let request = api::SetChannelEnabledRequest {
        request_id: String::new(),
        account: args.account,
        enabled: false,
        reason: args.reason.unwrap_or_default(),
    };
    conn.submit(request, &done).await
}

/// Enable a disabled account.
#[derive(Args)]
struct EnableArgs {
    /// Channel account.
    account: String,
}

async fn enable(conn: &CliConnection, args: EnableArgs) -> Result<Exit, CliError> {
    let done = format!("enabled {}", args.account);
    let request = api::SetChannelEnabledRequest {
        account: args.account,
        enabled: true,
        ..Default::default()
    };
    conn.submit(request, &done).await
}
