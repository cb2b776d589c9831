//! Arguments of `antiphon bot`.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::{ConnectionArgs, parse_duration};

/// Arguments of `antiphon bot`.
#[derive(Debug, Args)]
pub struct BotArgs {
    #[command(subcommand)]
    pub(crate) command: BotCommand,
}

#[derive(Debug, Subcommand)]
pub enum BotCommand {
    /// List the bots.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show a bot's settings.
    Show(BotAccountArgs),
    /// Create and enable a bot, or change the given settings of an existing one.
    Set(Box<BotSetArgs>),
    /// Let a bot answer new conversations.
    Enable(BotAccountArgs),
    /// Stop a bot, and hand off its conversations.
    Disable(BotAccountArgs),
    /// Delete a bot with its settings, and hand off its conversations.
    Delete {
        #[command(flatten)]
        bot: BotAccountArgs,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Talk to a bot in a test conversation. Each line of standard input is one message.
    Chat {
        #[command(flatten)]
        bot: BotAccountArgs,
        /// Customer's language tag.
        #[arg(long, default_value = "en")]
        language: String,
        /// Customer's ID on the account, to try an order lookup. The default is a random one.
        #[arg(long)]
        customer: Option<String>,
    },
    /// Take a conversation from its bot, and put it into its queue.
    HandOff {
        /// ID of the conversation.
        conversation: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct BotAccountArgs {
    /// Channel account.
    pub account: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum BotKindArg {
    /// Quotes public articles.
    BuiltIn,
    /// Lets a language model answer from public articles.
    Llm,
    /// Sends each turn to your service as a signed HTTP request.
    Webhook,
    /// Sends each turn to your gRPC service.
    Grpc,
}

#[derive(Debug, Args)]
pub struct BotSetArgs {
    /// What writes the answers.
    #[arg(long)]
    pub kind: Option<BotKindArg>,
    /// Confidence from which the built-in bot answers. 0 selects the default of 75.
    #[arg(long, value_name = "PERCENT")]
    pub threshold: Option<u32>,
    /// Whether customers can look up their orders in the CRM.
    #[arg(long, value_name = "BOOL")]
    pub order_lookup: Option<bool>,
    /// Whether the bot keeps answering while the customer waits for an agent.
    #[arg(long, value_name = "BOOL")]
    pub answer_while_waiting: Option<bool>,
    /// Whether a handoff outside opening hours creates a ticket instead of waiting in the queue.
    #[arg(long, value_name = "BOOL")]
    pub ticket_when_closed: Option<bool>,
    /// Reply to a customer's greeting, for en, de, zh-Hans or zh-Hant. Repeatable.
    #[arg(long, value_name = "LANGUAGE=TEXT", value_parser = parse_pair)]
    pub greeting: Vec<(String, String)>,
    /// Question that the greeting offers. Repeatable. Replaces that language's suggestions, and an
    /// empty text removes them.
    #[arg(long, value_name = "LANGUAGE=TEXT", value_parser = parse_pair)]
    pub suggest: Vec<(String, String)>,
    /// Field to collect before a handoff. FORMAT is text, email or phone. Repeatable.
    #[arg(long, value_name = "NAME:FORMAT:LANGUAGE=QUESTION", value_parser = parse_pair)]
    pub field: Vec<(String, String)>,
    /// Field that is no longer collected. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub remove_field: Vec<String>,
    /// How long an answer may take, at most 4s.
    #[arg(long, value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// URL of a webhook bot, or address of a gRPC bot.
    #[arg(long)]
    pub url: Option<String>,
    /// Name of the stored secret that signs the requests.
    #[arg(long, value_name = "NAME")]
    pub secret: Option<String>,
    /// Further instructions for an LLM bot.
    #[arg(long, value_name = "TEXT")]
    pub instructions: Option<String>,
    /// Most tokens in one reply of an LLM bot. 0 selects the default of 300.
    #[arg(long, value_name = "N")]
    pub reply_tokens: Option<u32>,
    /// Most tokens that an LLM bot spends on a conversation. 0 selects the default of 20000.
    #[arg(long, value_name = "N")]
    pub conversation_tokens: Option<u32>,
    #[command(flatten)]
    pub bot: BotAccountArgs,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected an equals sign")?;
    Ok((key.to_owned(), value.to_owned()))
}
