//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon bot`.
pub async fn run(_args: crate::args::BotArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
