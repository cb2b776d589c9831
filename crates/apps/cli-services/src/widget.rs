//! `antiphon widget`: configures the chat widget of a channel account.

use std::path::Path;

use ::widget::v1 as api;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, render_table};
use web_console::v1::GetConsoleInfoRequest;

use crate::args::{WidgetArgs, WidgetCommand, WidgetSetArgs};

/// Runs `antiphon widget`.
pub async fn run(args: WidgetArgs) -> Result<Exit, CliError> {
    match args.command {
        WidgetCommand::Show { account, conn } => {
            show(&CliConnection::from_args(&conn)?, account).await?;
        }
        WidgetCommand::Set(args) => set(*args).await?,
        WidgetCommand::Embed { account, conn } => {
            embed(&CliConnection::from_args(&conn)?, account).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn show(conn: &CliConnection, account: String) -> Result<(), CliError> {
    let request = api::GetWidgetSettingsRequest { account };
    let found = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetWidgetSettingsResponse", &found)?,
        OutputFormat::Table => out!("{}", settings_table(found.settings.unwrap_or_default())),
    }
    Ok(())
}

fn settings_table(settings: api::WidgetSettings) -> String {
    let appearance = settings.appearance.unwrap_or_default();
    let mut table = new_table(&["SETTING", "VALUE"]);
    for (name, value) in [
        ("enabled", settings.enabled.to_string()),
        ("origins", settings.allowed_origins.join(",")),
        ("accent", appearance.color),
        ("logo", (!appearance.logo.is_empty()).to_string()),
        ("ask-name", appearance.ask_name.to_string()),
        ("ask-email", appearance.ask_email.to_string()),
    ] {
        table.add_row([name.to_owned(), value]);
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

async fn set(args: WidgetSetArgs) -> Result<(), CliError> {
    fn replace<T>(setting: &mut T, given: Option<T>) {
        if let Some(value) = given {
            *setting = value;
        }
    }
    let conn = CliConnection::from_args(&args.conn)?;
    let logo = args.logo.as_deref().map(data_url).transpose()?;
    let account = args.account;
    let read = api::GetWidgetSettingsRequest { account: account.clone() };
    let current = conn.client.call(read).await?;
    let mut settings = current.settings.unwrap_or_default();
    replace(&mut settings.enabled, args.enabled);
    replace(&mut settings.allowed_origins, args.origins);
    settings.allowed_origins.retain(|origin| !origin.is_empty());
    let appearance = settings.appearance.get_or_insert_default();
    replace(&mut appearance.color, args.accent);
    replace(&mut appearance.logo, logo.or(args.no_logo.then(String::new)));
    replace(&mut appearance.ask_name, args.ask_name);
    replace(&mut appearance.ask_email, args.ask_email);
    let texts = appearance.texts.entry(args.language).or_default();
    replace(&mut texts.title, args.title);
    replace(&mut texts.greeting, args.greeting);
    replace(&mut texts.closed, args.closed);
    (appearance.texts).retain(|_, texts| *texts != api::WidgetTexts::default());
    let state = if settings.enabled { "enabled" } else { "disabled" };
    let request = api::SetWidgetSettingsRequest {
        request_id: String::new(),
        account: account.clone(),
        settings: Some(settings),
        revision: current.revision,
    };
    let stored = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SetWidgetSettingsResponse", &stored)?,
        OutputFormat::Table => eprintln!("updated the widget of {account}, which is {state}"),
    }
    Ok(())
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

async fn embed(conn: &CliConnection, account: String) -> Result<(), CliError> {
    let request = api::GetWidgetRequest { account: account.clone() };
    let site = conn.client.call(request).await?.site;
    let endpoints = conn.client.call(GetConsoleInfoRequest {}).await?.endpoints;
    let home = endpoints.iter().find(|endpoint| endpoint.site == site);
    let endpoint = home.or(endpoints.first());
    let endpoint = endpoint.ok_or_else(|| CliError::new("no node has a public URL"))?;
    let account = account.replace('&', "&amp;").replace('"', "&quot;");
    let html = format!(
        r#"<script src="{}/widget.js" data-account="{account}" async></script>"#,
        endpoint.url
    );
    match conn.output {
        OutputFormat::Json => outln!("{:#}", serde_json::json!({ "html": html })),
        OutputFormat::Table => outln!("{html}"),
    }
    Ok(())
}
