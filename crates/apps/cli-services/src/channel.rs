//! `antiphon channel`: connects channel accounts to providers, and shows their health.

mod rejected;
mod set;

use channels::v1::{self as api, ChannelHealth};
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{format_duration, new_table, or_dash, render_table};
use cli_core::terminal::Terminal;

use crate::args::{ChannelAccountArgs, ChannelArgs, ChannelCommand};

/// Runs `antiphon channel`.
pub async fn run(args: ChannelArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        ChannelCommand::List(conn) => list(&CliConnection::from_args(&conn)?, terminal).await?,
        ChannelCommand::Show(ChannelAccountArgs { account, conn }) => {
            show(&CliConnection::from_args(&conn)?, account, terminal).await?;
        }
        ChannelCommand::Set(args) => set::run(*args, terminal).await?,
        ChannelCommand::Delete { target, yes } => delete(target, yes, terminal).await?,
        ChannelCommand::Test { target, to } => return test(target, to).await,
        ChannelCommand::Disable { target, reason } => set_enabled(target, false, reason).await?,
        ChannelCommand::Enable(target) => set_enabled(target, true, None).await?,
        ChannelCommand::Adapters { name, conn } => {
            adapters(&CliConnection::from_args(&conn)?, name).await?;
        }
        ChannelCommand::Rejected(args) => return rejected::run(args).await,
    }
    Ok(Exit::Ok)
}

/// Returns a health as a colored word.
pub(crate) fn health_label(health: ChannelHealth, terminal: Terminal) -> String {
    match health {
        ChannelHealth::Unspecified => or_dash(""),
        ChannelHealth::Up => terminal.good("up"),
        ChannelHealth::Degraded => terminal.warn("degraded"),
        ChannelHealth::Down => terminal.bad("down"),
        ChannelHealth::Disabled => terminal.warn("disabled"),
    }
}

/// Prints the result of a change: the response as JSON, or `message` on stderr.
pub(crate) fn confirm<M: prost::Message>(
    conn: &CliConnection,
    (name, response): (&str, &M),
    message: &str,
) -> Result<(), CliError> {
    match conn.output {
        OutputFormat::Json => json::print(name, response)?,
        OutputFormat::Table => eprintln!("{message}"),
    }
    Ok(())
}

fn since(wall_ms: u64) -> String {
    match wall_ms {
        0 => or_dash(""),
        _ => format_timestamp(wall_ms),
    }
}

/// Renders one row for each channel account.
pub fn table<'a>(channels: impl Iterator<Item = &'a api::Channel>, terminal: Terminal) -> String {
    let mut table = new_table(&["ACCOUNT", "ADAPTER", "HEALTH", "SINCE", "FALLBACK", "ERROR"]);
    for channel in channels {
        let failing = channel.sites.iter().find(|site| !site.error.is_empty());
        let error = failing.map(|site| format!("{}: {}", site.site, site.error));
        let error = error.unwrap_or_else(|| channel.inbound_error.clone());
        table.add_row([
            channel.account.clone(),
            or_dash(&channel.adapter),
            health_label(channel.health(), terminal),
            since(channel.since_wall_ms),
            or_dash(&channel.fallback_accounts.join(", ")),
            or_dash(&cli_core::table::truncate(&error, 60)),
        ]);
    }
    render_table(&table)
}

async fn list(conn: &CliConnection, terminal: Terminal) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListChannelsRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListChannelsResponse", &listed)?,
        OutputFormat::Table => out!("{}", table(listed.channels.iter(), terminal)),
    }
    Ok(())
}

async fn show(conn: &CliConnection, account: String, terminal: Terminal) -> Result<(), CliError> {
    let found = conn.client.call(api::GetChannelRequest { account }).await?;
    if conn.output == OutputFormat::Json {
        return json::print("GetChannelResponse", &found);
    }
    let channel = found.channel.unwrap_or_default();
    let Some(settings) = found.settings else {
        let account = &channel.account;
        outln!("{account} has no adapter; try: antiphon channel set {account} --adapter NAME");
        return Ok(());
    };
    let mut table = new_table(&["SETTING", "VALUE"]);
    let mut row = |name: &str, value: &str| table.add_row([name.to_owned(), or_dash(value)]);
    row("adapter", &settings.adapter);
    row("health", &health_label(channel.health(), terminal));
    if !channel.inbound_error.is_empty() {
        row("inbound", &channel.inbound_error);
    }
    row("display-name", &channel.display_name);
    row("public-address", &settings.public_address);
    row("hotline", &settings.hotline);
    row("fallback", &settings.fallback_accounts.join(", "));
    if settings.reply_window_ms > 0 {
        row("reply-window", &format_duration(settings.reply_window_ms));
    }
    if settings.reply_quota > 0 {
        row("reply-quota", &settings.reply_quota.to_string());
    }
    for (name, value) in std::collections::BTreeMap::from_iter(&settings.options) {
        row(&format!("option {name}"), value);
    }
    for name in &found.secret_options_set {
        row(&format!("secret {name}"), "(set)");
    }
    for template in &settings.templates {
        row(&format!("template {}:{}", template.name, template.language), &template.text);
    }
    for url in &found.webhook_urls {
        row("webhook", url);
    }
    let mut sites = new_table(&["SITE", "HEALTH", "SINCE", "ERROR"]);
    for site in &channel.sites {
        sites.add_row([
            site.site.clone(),
            health_label(site.health(), terminal),
            since(site.since_wall_ms),
            or_dash(&site.error),
        ]);
    }
    out!("{}\n{}", render_table(&table), render_table(&sites));
    Ok(())
}

async fn delete(args: ChannelAccountArgs, yes: bool, terminal: Terminal) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let account = args.account;
    let question = format!("Disconnect {account} and delete its secrets?");
    terminal.confirm(&question, yes)?;
    let message = format!("disconnected {account}");
    let request = api::DeleteChannelRequest { request_id: String::new(), account };
    let done = conn.client.call(request).await?;
    confirm(&conn, ("DeleteChannelResponse", &done), &message)
}

async fn set_enabled(
    args: ChannelAccountArgs,
    enabled: bool,
    reason: Option<String>,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let verb = if enabled { "enabled" } else { "disabled" };
    let message = format!("{verb} {}", args.account);
    let request = api::SetChannelEnabledRequest {
        request_id: String::new(),
        account: args.account,
        enabled,
        reason: reason.unwrap_or_default(),
    };
    let done = conn.client.call(request).await?;
    confirm(&conn, ("SetChannelEnabledResponse", &done), &message)
}

async fn test(args: ChannelAccountArgs, to: Option<String>) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::TestChannelRequest {
        request_id: String::new(),
        account: args.account,
        address: to.unwrap_or_default(),
    };
    let tested = conn.client.call(request).await?;
    if conn.output == OutputFormat::Json {
        json::print("TestChannelResponse", &tested)?;
    } else {
        let mut table = new_table(&["SITE", "LATENCY", "RESULT"]);
        for probe in &tested.probes {
            let result = match probe.error.as_str() {
                "" if tested.inbound_error.is_empty() => "ok",
                "" => "reachable",
                error => error,
            };
            table.add_row([&*probe.site, &*format!("{} ms", probe.latency_ms), result]);
        }
        out!("{}", render_table(&table));
        if !tested.inbound_error.is_empty() {
            outln!("{}", tested.inbound_error);
        }
        if tested.sent {
            outln!("the provider accepted the test message");
        } else if !tested.send_error.is_empty() {
            outln!("the test message was not sent: {}", tested.send_error);
        }
    }
    let is_reached = tested.probes.iter().all(|probe| probe.error.is_empty());
    let is_working = tested.send_error.is_empty() && tested.inbound_error.is_empty();
    Ok(match is_reached && is_working {
        true => Exit::Ok,
        false => Exit::Degraded,
    })
}

async fn adapters(conn: &CliConnection, name: Option<String>) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListAdaptersRequest {}).await?;
    let Some(name) = name else {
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
        let default = match option.required {
            true => "(required)".to_owned(),
            false => or_dash(&option.default_value),
        };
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
