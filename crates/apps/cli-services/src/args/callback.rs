//! Arguments of `antiphon callback`.

use clap::{ArgGroup, Args, Subcommand};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon callback`.
#[derive(Debug, Args)]
pub struct CallbackArgs {
    #[command(subcommand)]
    pub(crate) command: CallbackCommand,
}

#[derive(Debug, Subcommand)]
pub enum CallbackCommand {
    /// List the callbacks whose conversations are still open, oldest first.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Request a callback on behalf of a customer.
    Request(Box<CallbackRequestArgs>),
    /// Show or change what a channel account offers instead of waiting.
    Settings(CallbackSettingsArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("contact").required(true).args(["phone", "email"])))]
pub struct CallbackRequestArgs {
    /// ID of the waiting conversation. Without it, a conversation is opened.
    #[arg(required_unless_present_all = ["account", "customer", "text"])]
    pub conversation: Option<String>,
    /// Channel account of the new conversation.
    #[arg(long, conflicts_with = "conversation")]
    pub account: Option<String>,
    /// Customer's ID on that account.
    #[arg(long, conflicts_with = "conversation")]
    pub customer: Option<String>,
    /// Number to call, in international format.
    #[arg(long)]
    pub phone: Option<String>,
    /// Email address to which replies are sent.
    #[arg(long)]
    pub email: Option<String>,
    /// Customer's message.
    #[arg(long)]
    pub text: Option<String>,
    /// Customer's name.
    #[arg(long)]
    pub name: Option<String>,
    /// Language tag of the new conversation.
    #[arg(long, conflicts_with = "conversation")]
    pub language: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct CallbackSettingsArgs {
    /// Channel account.
    pub account: String,
    /// Whether customers may ask for a phone call.
    #[arg(long, value_name = "BOOL")]
    pub phone: Option<bool>,
    /// Channel account that sends the replies to left messages. If empty, customers cannot leave one.
    #[arg(long, value_name = "ACCOUNT")]
    pub email_account: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
