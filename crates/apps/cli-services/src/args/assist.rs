//! Arguments of `antiphon assist`.

use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon assist`.
#[derive(Debug, Args)]
pub struct AssistArgs {
    #[command(subcommand)]
    pub(crate) command: AssistCommand,
}

#[derive(Debug, Subcommand)]
pub enum AssistCommand {
    /// Show the model endpoints and the enabled features.
    Show {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Add a model endpoint, or change the given settings of one.
    SetEndpoint(Box<AssistEndpointArgs>),
    /// Remove a model endpoint.
    RemoveEndpoint(AssistNameArgs),
    /// Send a test request to each model of an endpoint.
    Test(AssistNameArgs),
    /// Turn features of agent assist on.
    Enable(AssistFeatureArgs),
    /// Turn features of agent assist off.
    Disable(AssistFeatureArgs),
    /// Draft a reply to a conversation, without sending it.
    Suggest(AssistDraftArgs),
    /// Summarize a conversation.
    Summarize(AssistDraftArgs),
    /// List the translations of a conversation, with what its agents typed.
    Translations {
        /// Conversation ID.
        conversation: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct AssistEndpointArgs {
    /// Endpoint name.
    pub name: String,
    /// Base URL of an OpenAI-compatible API, usually ending in /v1.
    #[arg(long)]
    pub url: Option<String>,
    /// Name of the secret that holds the API key. If empty, no key is sent.
    #[arg(long, value_name = "NAME")]
    pub secret: Option<String>,
    /// Model for bots and agent assist.
    #[arg(long, value_name = "MODEL")]
    pub chat_model: Option<String>,
    /// Model for semantic search.
    #[arg(long, value_name = "MODEL")]
    pub embedding_model: Option<String>,
    /// Sites at which the endpoint processes data, separated by commas. If empty, it serves only
    /// the accounts that have no residency.
    #[arg(long, value_delimiter = ',')]
    pub sites: Option<Vec<String>>,
    /// Most tokens in any reply, or 0 for no limit.
    #[arg(long, value_name = "TOKENS")]
    pub reply_tokens_max: Option<u32>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct AssistNameArgs {
    /// Endpoint name.
    pub name: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum AssistFeature {
    /// Suggested replies.
    Suggestions,
    /// Summaries for transfers and wrap-up.
    Summaries,
    /// Live translation.
    Translation,
}

#[derive(Debug, Args)]
pub struct AssistFeatureArgs {
    /// Features to change.
    #[arg(required = true)]
    pub features: Vec<AssistFeature>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct AssistDraftArgs {
    /// Conversation ID.
    pub conversation: String,
    /// Language tag of the result. By default, it is in the customer's language.
    #[arg(long)]
    pub language: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
