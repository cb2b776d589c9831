//! Arguments of `antiphon search`.

use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon search`.
#[derive(Debug, clap::Args)]
pub struct SearchArgs {
    /// Words that a conversation's messages, notes or customer name must all contain.
    #[arg(required = true, value_name = "WORD")]
    pub(crate) words: Vec<String>,
    /// Maximum number of conversations.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=50))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) conn: ConnectionArgs,
}
