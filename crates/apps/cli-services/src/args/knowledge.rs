//! Arguments of `antiphon knowledge`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon knowledge`.
#[derive(Debug, Args)]
pub struct KnowledgeArgs {
    #[command(subcommand)]
    pub(crate) command: KnowledgeCommand,
}

#[derive(Debug, Subcommand)]
pub enum KnowledgeCommand {
    /// List articles and drafts.
    List(KnowledgeListArgs),
    /// Print an article as a Markdown file.
    Show {
        /// ID of the article, such as lost-baggage.en.
        article: String,
        /// Version to print, instead of the newest content.
        #[arg(long, value_name = "NUMBER")]
        at_version: Option<u32>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List an article's published versions.
    History {
        /// ID of the article.
        article: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Search the published articles, including internal ones.
    Search(KnowledgeSearchArgs),
    /// Create an article from a Markdown file, or replace its draft.
    Save(KnowledgeSaveArgs),
    /// Ask for a review of a draft.
    Submit(ArticleArgs),
    /// Return a draft that is in review to its author.
    Return {
        #[command(flatten)]
        target: ArticleArgs,
        /// What the author should change.
        #[arg(long)]
        note: Option<String>,
    },
    /// Publish a draft as a new version.
    Publish(ArticleArgs),
    /// Withdraw the published version, and keep the article as a draft.
    Unpublish(ArticleArgs),
    /// Delete the draft of a published article.
    Discard(ArticleArgs),
    /// Delete an article with its history and its votes.
    Delete {
        #[command(flatten)]
        target: ArticleArgs,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Publish the Markdown files and images in a folder. Unchanged articles are skipped.
    Import(KnowledgeImportArgs),
    /// Write all articles, drafts and images to a folder.
    Export {
        /// Folder to write to. It must be empty or not exist.
        folder: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List what customers searched for without finding an answer.
    FailedSearches {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Measure the ranking on labeled questions, without a cluster.
    Evaluate(KnowledgeEvaluateArgs),
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum ArticleStateArg {
    Draft,
    InReview,
    Published,
}

#[derive(Debug, Args)]
pub struct KnowledgeListArgs {
    /// Only articles whose newest content is in this state.
    #[arg(long, value_enum)]
    pub state: Option<ArticleStateArg>,
    /// Only articles with this language tag.
    #[arg(long)]
    pub language: Option<String>,
    /// Only articles of this category.
    #[arg(long)]
    pub category: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct KnowledgeSearchArgs {
    /// Question or keywords.
    #[arg(required = true)]
    pub query: Vec<String>,
    /// Language tag to prefer among translations.
    #[arg(long)]
    pub language: Option<String>,
    /// Maximum number of results, up to 20.
    #[arg(long, default_value_t = 5)]
    pub limit: u32,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct KnowledgeSaveArgs {
    /// Markdown file, named SLUG.LANGUAGE.md or SLUG.md.
    pub file: PathBuf,
    /// Language tag, if the file names none.
    #[arg(long, default_value = "en")]
    pub language: String,
    /// Revision that the file is based on, as `show` reports it. Required to change an article.
    #[arg(long)]
    pub revision: Option<u64>,
    /// Also ask for a review.
    #[arg(long, conflicts_with = "publish")]
    pub submit: bool,
    /// Also publish the draft.
    #[arg(long)]
    pub publish: bool,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ArticleArgs {
    /// ID of the article, such as lost-baggage.en.
    pub article: String,
    /// Fail unless the article still has this revision.
    #[arg(long)]
    pub revision: Option<u64>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct KnowledgeImportArgs {
    /// Folder with the files, which may be in subfolders.
    pub folder: PathBuf,
    /// Language tag of the files that name none.
    #[arg(long, default_value = "en")]
    pub language: String,
    /// Store every file as a draft.
    #[arg(long)]
    pub draft: bool,
    /// Also replace drafts in the cluster, and versions that were published after the export.
    #[arg(long)]
    pub overwrite: bool,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct KnowledgeEvaluateArgs {
    /// CSV file with the columns text,category. Each category becomes an article with these sample
    /// questions.
    #[arg(long, value_name = "FILE")]
    pub train: PathBuf,
    /// CSV file with the same columns, whose questions are searched for.
    #[arg(long, value_name = "FILE")]
    pub test: PathBuf,
    /// Use only the first N questions of each category. An article has at most 250.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub phrases: Option<u32>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}
