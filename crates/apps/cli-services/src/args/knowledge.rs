//! Arguments of `antiphon knowledge`.

/// Arguments of `antiphon knowledge`.
#[derive(Debug, clap::Args)]
pub struct KnowledgeArgs {}
