//! Arguments of `antiphon search`.

/// Arguments of `antiphon search`.
#[derive(Debug, clap::Args)]
pub struct SearchArgs {}
