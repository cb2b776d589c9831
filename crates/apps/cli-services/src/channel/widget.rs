//! `antiphon channel widget`: configures the chat widget of a channel account.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{ArgGroup, Args};
use contact::widget::v1 as api;
use web_console::v1::GetEmbedCodeRequest;

use crate::command::{Command, command, group, with_args};
use crate::support::args::assign;
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, render_table};

pub(crate) const COMMAND: Command =
    group("widget").about("Configure the chat widget of a channel account.").subcommands(&[
        command("show", &with_args(show)),
        command("set", &with_args(set)),
        command("embed", &with_args(embed)),
    ]);

/// Show a widget's settings.
#[derive(Args)]
struct ShowArgs {
    /// Channel account.
    account: String,
}

async fn show(conn: &CliConnection, args: ShowArgs) -> Result<Exit, CliError> {
    let request = api::GetWidgetSettingsRequest { account: args.account };
    conn.show(request, |found| {
        out!("{}", settings_table(found.settings.unwrap_or_default()));
        if found.needs_mailbox {
            let names = found.mailboxes.join("|");
            eprintln!("No answer is mailed until you choose its sender with --mailbox {names}");
        }
    })
    .await
}

fn settings_table(settings: api::WidgetSettings) -> String {
    let appearance = settings.appearance.unwrap_or_default();
    let is_left = appearance.position() == api::WidgetPosition::Left;
    let position = if is_left { "left" } else { "right" };
    let mut table = new_table(&["SETTING", "VALUE"]);
    for (name, value) in [
        ("enabled", settings.enabled.to_string()),
        ("origins", settings.allowed_origins.join(",")),
        ("help-center", settings.help_center.to_string()),
        ("mailbox", settings.mailbox),
        ("accent", appearance.color),
        ("logo", (!appearance.logo.is_empty()).to_string()),
        ("ask-name", appearance.ask_name.to_string()),
        ("ask-email", appearance.ask_email.to_string()),
        ("position", position.to_owned()),
        ("consent", appearance.consent),
        ("privacy-url", appearance.privacy_url),
    ] {
        table.add_row([name.to_owned(), value]);
    }
    for field in appearance.fields {
        table.add_row(["question".to_owned(), field.label]);
    }
    let mut languages = Vec::from_iter(appearance.texts);
    languages.sort_by(|a, b| a.0.cmp(&b.0));
    for (language, texts) in languages {
        table.add_row([format!("title ({language})"), texts.title]);
        table.add_row([format!("greeting ({language})"), texts.greeting]);
        table.add_row([format!("closed ({language})"), texts.closed]);
    }
    render_table(&table)
}

/// Change a widget's settings. Settings that are not given stay as they are.
#[derive(Args)]
#[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
struct SetArgs {
    /// Channel account.
    account: String,
    /// Whether the widget is served. `false` also stops the account's visitor API, which apps with
    /// an SDK use. Required when the settings are first saved.
    #[arg(long, value_name = "BOOL", group = "changes")]
    enabled: Option<bool>,
    /// Comma-separated origins whose pages may embed the widget, such as
    /// `https://www.example.com`. An empty value removes them all.
    #[arg(long, value_delimiter = ',', value_name = "ORIGIN", group = "changes")]
    origins: Option<Vec<String>>,
    /// Whether the help center prefers this widget for its name, logo and contact form.
    #[arg(long, value_name = "BOOL", group = "changes")]
    help_center: Option<bool>,
    /// Mailbox that sends answers by email if there are several, and the ticket's queue has none of
    /// its own. An empty value removes the choice.
    #[arg(long, value_name = "ACCOUNT", group = "changes")]
    mailbox: Option<String>,
    /// Accent color, such as `#3355ff`. An empty value selects the default.
    #[arg(long, value_name = "COLOR", group = "changes")]
    accent: Option<String>,
    /// PNG, JPEG or WebP image of at most 48 KiB.
    #[arg(long, value_name = "FILE", group = "changes")]
    logo: Option<PathBuf>,
    /// Remove the logo.
    #[arg(long, conflicts_with = "logo", group = "changes")]
    no_logo: bool,
    /// Whether the pre-chat form asks for a name.
    #[arg(long, value_name = "BOOL", group = "changes")]
    ask_name: Option<bool>,
    /// Whether the pre-chat form asks for an email address.
    #[arg(long, value_name = "BOOL", group = "changes")]
    ask_email: Option<bool>,
    /// Bottom corner of the page in which the widget appears.
    #[arg(long, value_name = "SIDE", value_parser = ["left", "right"], group = "changes")]
    position: Option<String>,
    /// Text of a box that visitors must check before they chat. An empty value removes the box.
    #[arg(long, value_name = "TEXT", group = "changes")]
    consent: Option<String>,
    /// Address of the privacy policy, which the pre-chat form links to.
    #[arg(long, value_name = "URL", group = "changes")]
    privacy_url: Option<String>,
    /// Language of the texts that this command sets.
    #[arg(long, default_value = "en", value_parser = kit::wording::locales::languages())]
    language: String,
    /// Heading, normally the company's name.
    #[arg(long, value_name = "TEXT", group = "changes")]
    title: Option<String>,
    /// Welcome text.
    #[arg(long, value_name = "TEXT", group = "changes")]
    greeting: Option<String>,
    /// Text that is shown outside opening hours.
    #[arg(long, value_name = "TEXT", group = "changes")]
    closed: Option<String>,
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let logo = args.logo.as_deref().map(data_url).transpose()?;
    let account = args.account;
    let read = api::GetWidgetSettingsRequest { account: account.clone() };
    let current = conn.client.call(read).await?;
    if current.revision == 0 && args.enabled.is_none() {
        let message = format!(
            "the widget of {account} is not enabled, and saving it as disabled would stop the \
             account's visitor API"
        );
        let hint = "add --enabled true, or --enabled false to stop the visitor API";
        return Err(CliError::usage(message).with_hint(hint));
    }
    let mut settings = current.settings.unwrap_or_default();
    assign(&mut settings.enabled, args.enabled);
    assign(&mut settings.help_center, args.help_center);
    assign(&mut settings.mailbox, args.mailbox);
    assign(&mut settings.allowed_origins, args.origins);
    settings.allowed_origins.retain(|origin| !origin.is_empty());
    let appearance = settings.appearance.get_or_insert_default();
    assign(&mut appearance.color, args.accent);
    assign(&mut appearance.logo, logo.or(args.no_logo.then(String::new)));
    assign(&mut appearance.ask_name, args.ask_name);
    assign(&mut appearance.ask_email, args.ask_email);
    assign(&mut appearance.consent, args.consent);
    assign(&mut appearance.privacy_url, args.privacy_url);
    match args.position.as_deref() {
        Some("left") => appearance.set_position(api::WidgetPosition::Left),
        Some(_) => appearance.set_position(api::WidgetPosition::Unspecified),
        None => {}
    }
    let texts = appearance.texts.entry(args.language).or_default();
    assign(&mut texts.title, args.title);
    assign(&mut texts.greeting, args.greeting);
    assign(&mut texts.closed, args.closed);
    (appearance.texts).retain(|_, texts| *texts != api::WidgetTexts::default());
    let state = if settings.enabled { "enabled" } else { "disabled, as is its visitor API" };
    let request = api::SetWidgetSettingsRequest {
        request_id: String::new(),
        account: account.clone(),
        settings: Some(settings),
        revision: current.revision,
    };
    conn.submit(request, &format!("updated the widget of {account}, which is {state}")).await
}

/// Reads an image, and returns it as a `data:` URL.
fn data_url(file: &Path) -> Result<String, CliError> {
    let image = std::fs::read(file).map_err(|error| CliError::unreadable(file, &error))?;
    let kind = match image.as_slice() {
        [0x89, b'P', b'N', b'G', ..] => "png",
        [0xff, 0xd8, ..] => "jpeg",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "webp",
        _ => {
            let message = format!("{} is not a PNG, JPEG or WebP image", file.display());
            return Err(CliError::new(message));
        }
    };
    Ok(format!("data:image/{kind};base64,{}", STANDARD.encode(image)))
}

/// Print the HTML tag that adds the widget to a web page.
///
/// The tag loads the widget from the public address, or else from a site's own address. Paste it
/// again after you add or remove a site.
#[derive(Args)]
struct EmbedArgs {
    /// Channel account.
    account: String,
}

async fn embed(conn: &CliConnection, args: EmbedArgs) -> Result<Exit, CliError> {
    // This fails unless the widget is enabled.
    conn.client.call(api::GetWidgetRequest { account: args.account.clone() }).await?;
    conn.show(GetEmbedCodeRequest { account: args.account }, |code| {
        outln!("{}", code.html);
        let sources = code.content_security_policy;
        eprintln!("If the page has a Content-Security-Policy, add: {sources}");
    })
    .await
}
