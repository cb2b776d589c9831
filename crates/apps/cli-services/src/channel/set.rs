//! `antiphon channel set`: changes the given settings of a channel account, and keeps the others.

use std::io::{BufRead as _, IsTerminal as _, Read as _};

use channels::v1 as api;
use cli_core::connection::CliConnection;
use cli_core::error::CliError;
use cli_core::terminal::Terminal;

use crate::args::ChannelSetArgs;
use crate::user;

const HOUR_MS: u64 = 3_600_000;
/// How much of a line is read. It exceeds the server's limit, which refuses a longer value.
const LINE_BYTES_MAX: u64 = 64 * 1024;

pub async fn run(args: ChannelSetArgs, terminal: Terminal) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.target.conn)?;
    let account = args.target.account.clone();
    let read = api::GetChannelRequest { account: account.clone() };
    let found = conn.client.call(read).await?;
    let mut settings = merge(found.settings.unwrap_or_default(), &args);
    if settings.adapter.is_empty() {
        let failure = CliError::usage(format!("{account} has no adapter; pass --adapter NAME"));
        return Err(failure.with_hint("antiphon channel adapters"));
    }
    let adapters = conn.client.call(api::ListAdaptersRequest {}).await?;
    check_names(&super::find_adapter(adapters, &settings.adapter)?, &args)?;
    for name in &args.secret {
        settings.options.insert(name.clone(), read_secret(name)?);
    }
    let request = api::SetChannelRequest {
        request_id: String::new(),
        account: account.clone(),
        settings: Some(settings),
        revision: found.revision,
    };
    conn.client.call(request).await?;
    super::show(&conn, account, terminal).await
}

/// Applies the arguments, apart from the secrets, to the stored settings.
fn merge(mut settings: api::ChannelSettings, args: &ChannelSetArgs) -> api::ChannelSettings {
    if (args.adapter.as_ref()).is_some_and(|adapter| *adapter != settings.adapter) {
        settings.options.clear();
    }
    settings.options.extend(args.option.iter().cloned());
    for (given, stored) in [
        (&args.adapter, &mut settings.adapter),
        (&args.display_name, &mut settings.display_name),
        (&args.public_address, &mut settings.public_address),
        (&args.hotline, &mut settings.hotline),
    ] {
        if let Some(given) = given {
            stored.clone_from(given);
        }
    }
    if let Some(accounts) = &args.fallback {
        let accounts = accounts.iter().filter(|account| !account.is_empty());
        settings.fallback_accounts = accounts.cloned().collect();
    }
    if let Some(hours) = args.reply_window_hours {
        settings.reply_window_ms = u64::from(hours) * HOUR_MS;
    }
    settings.reply_quota = args.reply_quota.unwrap_or(settings.reply_quota);
    for given in &args.template {
        let templates = &mut settings.templates;
        templates
            .retain(|template| template.name != given.name || template.language != given.language);
        templates.extend((!given.text.is_empty()).then(|| given.clone()));
    }
    settings
}

/// Refuses a secret on the command line, where the shell's history and other users can see it. Also
/// refuses `--secret` for an option that the server would store unencrypted.
fn check_names(adapter: &api::AdapterInfo, args: &ChannelSetArgs) -> Result<(), CliError> {
    let is_secret =
        |name: &str| (adapter.options.iter()).any(|option| option.secret && option.name == name);
    let exposed = |(name, value): &&(String, String)| is_secret(name) && !value.is_empty();
    let problem = if let Some((name, _)) = args.option.iter().find(exposed) {
        format!("the option {name} is secret; pass it with --secret {name}")
    } else if let Some(name) = args.secret.iter().find(|name| !is_secret(name)) {
        format!("the adapter has no secret option named {name}")
    } else {
        return Ok(());
    };
    Err(CliError::usage(problem).with_hint(format!("antiphon channel adapters {}", adapter.name)))
}

/// Reads a secret. An empty one is refused, because it would remove the stored value.
fn read_secret(name: &str) -> Result<String, CliError> {
    let mut line = String::new();
    if std::io::stdin().is_terminal() {
        line = user::read_hidden(&format!("{name}: "))?;
    } else {
        let mut input = std::io::stdin().lock().take(LINE_BYTES_MAX);
        input.read_line(&mut line)?;
    }
    match line.trim_end_matches(['\r', '\n']) {
        "" => Err(CliError::usage(format!(
            "the secret {name} is empty; to remove it, pass --option {name}="
        ))),
        value => Ok(value.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::ChannelCommand;

    #[derive(clap::Parser)]
    struct Channel {
        #[command(subcommand)]
        command: ChannelCommand,
    }

    fn args(flags: &str) -> ChannelSetArgs {
        let line = format!("channel set mail-us {flags}");
        let ChannelCommand::Set(args) = Channel::parse_from(line.split(' ')).command else {
            panic!("expected the set command")
        };
        *args
    }

    #[test]
    fn only_given_settings_change() {
        let first = "--adapter email --option a=b=c --fallback x,y --hotline 1 --template t:en=Hi";
        let stored = merge(api::ChannelSettings::default(), &args(first));
        assert_eq!(stored.options["a"], "b=c");
        assert_eq!(stored.fallback_accounts, ["x", "y"]);
        assert_eq!(merge(stored.clone(), &args("--adapter email")), stored);
        let expected = api::ChannelSettings {
            adapter: "custom".to_owned(),
            hotline: "1".to_owned(),
            ..Default::default()
        };
        let cleared = args("--adapter custom --fallback= --template t:en=");
        assert_eq!(merge(stored, &cleared), expected);
    }

    #[test]
    fn secret_is_refused_on_the_command_line() {
        let adapter = api::AdapterInfo {
            options: vec![api::AdapterOption {
                name: "password".to_owned(),
                secret: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        let accepts = |flags| check_names(&adapter, &args(flags)).is_ok();
        assert!(accepts("--secret password") && accepts("--option password="));
        assert!(!accepts("--option password=x") && !accepts("--secret host"));
    }
}
