//! Arguments of `antiphon widget`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon widget`.
#[derive(Debug, Args)]
pub struct WidgetArgs {
    #[command(subcommand)]
    pub(crate) command: WidgetCommand,
}

#[derive(Debug, Subcommand)]
pub enum WidgetCommand {
    /// Show a widget's settings.
    Show {
        /// Channel account.
        account: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Change a widget's settings. Settings that are not given stay as they are.
    Set(Box<WidgetSetArgs>),
    /// Print the HTML tag that adds the widget to a web page.
    Embed {
        /// Channel account.
        account: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct WidgetSetArgs {
    /// Channel account.
    pub account: String,
    /// Whether the widget is served.
    #[arg(long, value_name = "BOOL")]
    pub enabled: Option<bool>,
    /// Comma-separated origins whose pages may embed the widget, such as
    /// `https://www.example.com`. An empty value removes them all.
    #[arg(long, value_delimiter = ',', value_name = "ORIGIN")]
    pub origins: Option<Vec<String>>,
    /// Accent color, such as `#3355ff`. An empty value selects the default.
    #[arg(long, value_name = "COLOR")]
    pub accent: Option<String>,
    /// PNG, JPEG or WebP image of at most 48 KiB.
    #[arg(long, value_name = "FILE")]
    pub logo: Option<PathBuf>,
    /// Remove the logo.
    #[arg(long, conflicts_with = "logo")]
    pub no_logo: bool,
    /// Whether the pre-chat form asks for a name.
    #[arg(long, value_name = "BOOL")]
    pub ask_name: Option<bool>,
    /// Whether the pre-chat form asks for an email address.
    #[arg(long, value_name = "BOOL")]
    pub ask_email: Option<bool>,
    /// Language of the texts that this command sets.
    #[arg(long, default_value = "en", value_parser = ["en", "de", "zh-Hans", "zh-Hant"])]
    pub language: String,
    /// Heading, normally the company's name.
    #[arg(long, value_name = "TEXT")]
    pub title: Option<String>,
    /// Welcome text.
    #[arg(long, value_name = "TEXT")]
    pub greeting: Option<String>,
    /// Text that is shown outside opening hours.
    #[arg(long, value_name = "TEXT")]
    pub closed: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
