//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon search`.
pub async fn run(_args: crate::args::SearchArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
