//! `antiphon channel set`: changes the given settings of a channel account, and keeps the others.

use channels::v1 as api;
use clap::Args;
use types::time_units::HOUR_MS;

use crate::people::user;
use crate::support::args::{ConnectionArgs, parse_pair};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};

/// Connect an account to an adapter, or change its settings.
///
/// Settings that are not given keep their values. Changing the adapter discards the options.
#[derive(Args)]
pub struct SetArgs {
    /// Channel account.
    account: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Adapter, as listed by `antiphon channel adapters`. Required for a new account.
    #[arg(long, value_name = "NAME")]
    adapter: Option<String>,
    /// Set an adapter option. An empty value removes it. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    option: Vec<(String, String)>,
    /// Set a secret option from a prompt, or from one line of standard input. Can be repeated.
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// Allow servers in a private network or on loopback. Only an admin can do this.
    #[arg(long, value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_private_host: Option<bool>,
    /// Accounts to which tickets move during an outage, in order. An empty value removes all.
    #[arg(long, value_name = "ACCOUNT,...", value_delimiter = ',')]
    fallback: Option<Vec<String>>,
    /// Name that customers know the channel by.
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// How customers reach the account, such as help@example.com.
    #[arg(long, value_name = "TEXT")]
    public_address: Option<String>,
    /// Phone number that customers are given during an outage.
    #[arg(long, value_name = "NUMBER")]
    hotline: Option<String>,
    /// Hours after a customer's message in which replies are accepted. 0 selects the adapter's default.
    #[arg(long, value_name = "HOURS")]
    reply_window_hours: Option<u32>,
    /// Replies that are accepted after a customer's message. 0 selects the adapter's default.
    #[arg(long, value_name = "COUNT")]
    reply_quota: Option<u32>,
    /// New requests in an hour beyond which unknown senders are suspended. 0 selects 1,000.
    #[arg(long, value_name = "COUNT")]
    requests_per_hour: Option<u32>,
    /// Add or replace an approved template. An empty text removes it. Can be repeated.
    #[arg(long, value_name = "NAME:LANGUAGE=TEXT", value_parser = parse_template)]
    template: Vec<api::MessageTemplate>,
    /// Header of a template that --template adds: its text, or the URL of its file. Can be repeated.
    #[arg(long, value_name = "NAME:LANGUAGE=TEXT", value_parser = parse_template)]
    template_header: Vec<api::MessageTemplate>,
    /// Next button of a template that --template adds: its URL, or else its label. Can be repeated.
    #[arg(long, value_name = "NAME:LANGUAGE=TEXT", value_parser = parse_template)]
    template_button: Vec<api::MessageTemplate>,
    /// Template that asks a customer to write again when a reply is held. An empty value removes it.
    #[arg(long, value_name = "NAME")]
    reopening_template: Option<String>,
    /// Further addresses of a mailbox, from which it also answers. An empty value removes all.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    aliases: Option<Vec<String>>,
    /// Senders of contact forms, in whose mail Reply-To names the customer. An empty value removes all.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    form_senders: Option<Vec<String>>,
    /// Senders whose mail is never suspended as forged, spam, blocked or over budget. An empty value removes all.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    allowed_senders: Option<Vec<String>>,
}

fn parse_template(text: &str) -> Result<api::MessageTemplate, String> {
    let expected = "expected NAME:LANGUAGE=TEXT";
    let (key, text) = text.split_once('=').ok_or(expected)?;
    let (name, language) = key.split_once(':').ok_or(expected)?;
    Ok(api::MessageTemplate {
        name: name.to_owned(),
        language: language.to_owned(),
        text: text.to_owned(),
        ..Default::default()
    })
}

pub async fn run(args: SetArgs) -> Result<Exit, CliError> {
    check_template_parts(&args)?;
    let conn = CliConnection::from_args(&args.conn)?;
    let account = args.account.clone();
    let read = api::GetChannelRequest { account: account.clone() };
    let found = conn.client.call(read.clone()).await?;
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
        account,
        settings: Some(settings),
        revision: found.revision,
    };
    conn.client.call(request).await?;
    conn.show(read, super::print_channel).await
}

/// Applies the arguments, apart from the secrets, to the stored settings.
fn merge(mut settings: api::ChannelSettings, args: &SetArgs) -> api::ChannelSettings {
    if (args.adapter.as_ref()).is_some_and(|adapter| *adapter != settings.adapter) {
        settings.options.clear();
    }
    settings.options.extend(args.option.iter().cloned());
    for (given, stored) in [
        (&args.adapter, &mut settings.adapter),
        (&args.display_name, &mut settings.display_name),
        (&args.public_address, &mut settings.public_address),
        (&args.hotline, &mut settings.hotline),
        (&args.reopening_template, &mut settings.reopening_template),
    ] {
        if let Some(given) = given {
            stored.clone_from(given);
        }
    }
    for (given, stored) in [
        (&args.fallback, &mut settings.fallback_accounts),
        (&args.aliases, &mut settings.aliases),
        (&args.form_senders, &mut settings.form_senders),
        (&args.allowed_senders, &mut settings.allowed_senders),
    ] {
        if let Some(given) = given {
            *stored = given.iter().filter(|value| !value.is_empty()).cloned().collect();
        }
    }
    if let Some(hours) = args.reply_window_hours {
        settings.reply_window_ms = u64::from(hours) * HOUR_MS;
    }
    settings.requests_per_hour = args.requests_per_hour.unwrap_or(settings.requests_per_hour);
    settings.reply_quota = args.reply_quota.unwrap_or(settings.reply_quota);
    settings.allow_private_host = args.allow_private_host.unwrap_or(settings.allow_private_host);
    for given in &args.template {
        let texts = |parts: &[api::MessageTemplate]| {
            let own = parts.iter().filter(|part| is_same_template(part, given));
            Vec::from_iter(own.map(|part| part.text.clone()))
        };
        settings.templates.retain(|template| !is_same_template(template, given));
        settings.templates.extend((!given.text.is_empty()).then(|| api::MessageTemplate {
            header: texts(&args.template_header).pop().unwrap_or_default(),
            buttons: texts(&args.template_button),
            ..given.clone()
        }));
    }
    settings
}

fn is_same_template(one: &api::MessageTemplate, other: &api::MessageTemplate) -> bool {
    one.name == other.name && one.language == other.language
}

/// Refuses a header or a button that belongs to none of the given templates.
fn check_template_parts(args: &SetArgs) -> Result<(), CliError> {
    for part in args.template_header.iter().chain(&args.template_button) {
        if !args.template.iter().any(|given| is_same_template(part, given)) {
            let key = format!("{}:{}", part.name, part.language);
            return Err(CliError::usage(format!("a part of {key} needs --template {key}=TEXT")));
        }
    }
    Ok(())
}

/// Refuses a secret on the command line, where the shell's history and other users can see it. Also
/// refuses `--secret` for an option that the server would store unencrypted.
fn check_names(adapter: &api::AdapterInfo, args: &SetArgs) -> Result<(), CliError> {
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
    match user::read_hidden(&format!("{name}: "))?.as_str() {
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

    #[derive(clap::Parser)]
    struct Set {
        #[command(flatten)]
        args: SetArgs,
    }

    fn args(flags: &str) -> SetArgs {
        Set::parse_from(format!("set mail-us {flags}").split(' ')).args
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
    fn header_and_buttons_go_to_their_template() {
        let flags = "--template a:en=A --template b:en=B --template-header b:en={{name}} \
                     --template-button b:en=Call --template-button b:en=https://a.example/?id={{id}}";
        let templates = merge(api::ChannelSettings::default(), &args(flags)).templates;
        assert!(templates[0].header.is_empty() && templates[0].buttons.is_empty());
        assert_eq!(templates[1].header, "{{name}}");
        assert_eq!(templates[1].buttons, ["Call", "https://a.example/?id={{id}}"]);
        assert!(check_template_parts(&args(flags)).is_ok());
        assert!(check_template_parts(&args("--template a:en=A --template-button a:de=B")).is_err());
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
