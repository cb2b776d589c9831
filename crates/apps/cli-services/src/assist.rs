//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon assist`.
pub async fn run(_args: crate::args::AssistArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
