//! Arguments of `antiphon webhook` and `antiphon event`.

use clap::{Args, Subcommand};
use cli_core::args::{AddrArgs, ConnectionArgs, IdempotencyArgs};

/// Arguments of `antiphon webhook`.
#[derive(Debug, Args)]
pub struct WebhookArgs {
    #[command(subcommand)]
    pub(crate) command: WebhookCommand,
}

#[derive(Debug, Subcommand)]
pub enum WebhookCommand {
    /// Add a webhook and print its signing secret, which is shown only once.
    Add(WebhookAddArgs),
    /// List webhooks with their numbers of pending and failed deliveries.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Send a `webhook.test` event. Exits with code 1 if the endpoint does not accept it.
    Test {
        /// Webhook ID.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List the deliveries that are no longer retried. JSON output has one delivery per line.
    Failures {
        /// Webhook ID.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Send failed deliveries again.
    Replay {
        /// Webhook ID.
        id: String,
        /// Replay only this event. Defaults to all failed deliveries.
        #[arg(long, value_name = "EVENT_ID")]
        event: Option<String>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Remove a webhook and discard its pending and failed deliveries.
    Remove {
        /// Webhook ID.
        id: String,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct WebhookAddArgs {
    /// The http or https URL that receives the events.
    pub url: String,
    #[command(flatten)]
    pub filter: EventTypeArgs,
    /// What the webhook is for. Listings show this and the host, but not the rest of the URL.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub description: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct EventTypeArgs {
    /// Comma-separated event types, such as `conversation.closed` or `conversation.*`. Defaults to
    /// every type except `message.created`, `message.unread` and `notice.created`.
    #[arg(long = "type", value_delimiter = ',', value_name = "TYPE")]
    pub types: Vec<String>,
}

/// Arguments of `antiphon event`.
#[derive(Debug, Args)]
pub struct EventArgs {
    #[command(subcommand)]
    pub(crate) command: EventCommand,
}

#[derive(Debug, Subcommand)]
pub enum EventCommand {
    /// Print events as they happen, as one CloudEvent in JSON per line.
    ///
    /// The command continues across failovers, and warns if it has missed events.
    Tail {
        #[command(flatten)]
        filter: EventTypeArgs,
        /// Start with the oldest retained events instead of the next one.
        #[arg(long)]
        from_start: bool,
        /// Exit after this many events.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        limit: Option<u64>,
        #[command(flatten)]
        nodes: AddrArgs,
    },
}
