//! Skeleton.

use cli_core::error::{CliError, Exit};

/// Runs `antiphon survey`.
pub async fn run(_args: crate::args::SurveyArgs) -> Result<Exit, CliError> {
    Ok(Exit::Ok)
}
