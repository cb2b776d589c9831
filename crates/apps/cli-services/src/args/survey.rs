//! Arguments of `antiphon survey`.

/// Arguments of `antiphon survey`.
#[derive(Debug, clap::Args)]
pub struct SurveyArgs {}
