//! Arguments of `antiphon bot`.

/// Arguments of `antiphon bot`.
#[derive(Debug, clap::Args)]
pub struct BotArgs {}
