//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon ticket`.
pub async fn run(_args: crate::args::TicketArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
