//! Arguments of `antiphon channel`, and of the `antiphon conversation` commands for delivery.

use clap::{Args, Subcommand};
use cli_core::args::{ConnectionArgs, IdempotencyArgs, parse_reason};

/// Arguments of `antiphon channel`.
#[derive(Debug, Args)]
pub struct ChannelArgs {
    #[command(subcommand)]
    pub(crate) command: ChannelCommand,
}

#[derive(Debug, Subcommand)]
pub enum ChannelCommand {
    /// List the channel accounts with their adapters and health.
    List(ConnectionArgs),
    /// Show an account's settings, webhook addresses and health at each site.
    Show(ChannelAccountArgs),
    /// Connect an account to an adapter, or change its settings.
    ///
    /// Settings that are not given keep their values. Changing the adapter discards the options.
    Set(Box<ChannelSetArgs>),
    /// Disconnect an account from its adapter, and delete its secrets.
    Delete {
        #[command(flatten)]
        target: ChannelAccountArgs,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Probe an account's provider from every site. The exit code is 3 if anything fails.
    Test {
        #[command(flatten)]
        target: ChannelAccountArgs,
        /// Also send a test message to this address.
        #[arg(long, value_name = "ADDRESS")]
        to: Option<String>,
    },
    /// Stop sending and polling. The account's conversations fail over as if it were down.
    Disable {
        #[command(flatten)]
        target: ChannelAccountArgs,
        /// Reason for the audit log.
        #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
        reason: Option<String>,
    },
    /// Enable a disabled account.
    Enable(ChannelAccountArgs),
    /// List the adapters, or the options of one adapter.
    Adapters {
        /// Adapter whose options to list.
        name: Option<String>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List, show or delete inbound data that could not become a message.
    Rejected(ChannelRejectedArgs),
}

#[derive(Debug, Args)]
pub struct ChannelAccountArgs {
    /// Channel account.
    pub account: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ChannelSetArgs {
    #[command(flatten)]
    pub target: ChannelAccountArgs,
    /// Adapter, as listed by `antiphon channel adapters`. Required for a new account.
    #[arg(long, value_name = "NAME")]
    pub adapter: Option<String>,
    /// Set an adapter option. An empty value removes it. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_option)]
    pub option: Vec<(String, String)>,
    /// Set a secret option from a prompt, or from one line of standard input. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub secret: Vec<String>,
    /// Accounts to which conversations move during an outage, in order. An empty value removes all.
    #[arg(long, value_name = "ACCOUNT,...", value_delimiter = ',')]
    pub fallback: Option<Vec<String>>,
    /// Name that customers know the channel by.
    #[arg(long, value_name = "TEXT")]
    pub display_name: Option<String>,
    /// How customers reach the account, such as help@example.com.
    #[arg(long, value_name = "TEXT")]
    pub public_address: Option<String>,
    /// Phone number that customers are given during an outage.
    #[arg(long, value_name = "NUMBER")]
    pub hotline: Option<String>,
    /// Hours after a customer's message in which replies are accepted. 0 selects the adapter's default.
    #[arg(long, value_name = "HOURS")]
    pub reply_window_hours: Option<u32>,
    /// Replies that are accepted after a customer's message. 0 selects the adapter's default.
    #[arg(long, value_name = "COUNT")]
    pub reply_quota: Option<u32>,
    /// Add or replace an approved template. An empty text removes it. Can be repeated.
    #[arg(long, value_name = "NAME:LANGUAGE=TEXT", value_parser = parse_template)]
    pub template: Vec<channels::v1::MessageTemplate>,
}

#[derive(Debug, Args)]
pub struct ChannelRejectedArgs {
    /// List only this channel account's data.
    #[arg(conflicts_with_all = ["show", "delete"])]
    pub account: Option<String>,
    /// Print this entry's data as text. The JSON output has the exact bytes in Base64.
    #[arg(long, value_name = "ID", conflicts_with = "delete")]
    pub show: Option<String>,
    /// Delete this entry.
    #[arg(long, value_name = "ID")]
    pub delete: Option<String>,
    /// Continue an earlier listing.
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["show", "delete"])]
    pub page_token: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// The subcommands of `antiphon conversation` that concern its channel.
#[derive(Debug, Subcommand)]
#[allow(missing_docs, reason = "flattened arguments have their own help text")]
pub enum DeliveryCommand {
    /// Show a conversation's channel, its reply limits and the status of its replies.
    Delivery {
        /// Conversation ID or unique prefix.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Move a conversation to another verified identity of its customer.
    Move {
        #[command(flatten)]
        target: DeliveryTargetArgs,
        /// Channel account to move to.
        account: String,
        /// Customer's address on that account.
        address: String,
    },
    /// Start an outbound conversation, and print its ID.
    Start {
        /// Channel account that has an adapter.
        account: String,
        /// Customer's address on that account.
        address: String,
        /// Customer's name.
        #[arg(long)]
        name: Option<String>,
        /// Agent to offer the conversation to. Defaults to your own agent.
        #[arg(long)]
        agent: Option<String>,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Print a link that continues a conversation in the web widget. It works once, for an hour.
    ResumeLink(DeliveryTargetArgs),
    /// Send an approved template, which works outside the reply window.
    Template {
        #[command(flatten)]
        target: DeliveryTargetArgs,
        /// Template name.
        name: String,
        /// Template language, such as en_US.
        #[arg(long)]
        language: String,
        /// Value of the next placeholder. Can be repeated.
        #[arg(long, value_name = "TEXT")]
        parameter: Vec<String>,
    },
}

/// Selects the conversation to change.
#[derive(Debug, Args)]
pub struct DeliveryTargetArgs {
    /// Conversation ID.
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub(crate) conn: ConnectionArgs,
}

fn parse_option(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_template(text: &str) -> Result<channels::v1::MessageTemplate, String> {
    let expected = "expected NAME:LANGUAGE=TEXT";
    let (key, text) = text.split_once('=').ok_or(expected)?;
    let (name, language) = key.split_once(':').ok_or(expected)?;
    Ok(channels::v1::MessageTemplate {
        name: name.to_owned(),
        language: language.to_owned(),
        text: text.to_owned(),
    })
}
