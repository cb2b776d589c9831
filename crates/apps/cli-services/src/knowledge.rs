//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon knowledge`.
pub async fn run(_args: crate::args::KnowledgeArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
