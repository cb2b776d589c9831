//! Arguments of `antiphon ticket`.

/// Arguments of `antiphon ticket`.
#[derive(Debug, clap::Args)]
pub struct TicketArgs {}
