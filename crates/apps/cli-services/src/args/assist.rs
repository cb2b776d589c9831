//! Arguments of `antiphon assist`.

/// Arguments of `antiphon assist`.
#[derive(Debug, clap::Args)]
pub struct AssistArgs {}
