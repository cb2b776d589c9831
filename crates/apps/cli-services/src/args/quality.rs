//! Arguments of `antiphon quality`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use quality::v1::ReviewComment;

/// Arguments of `antiphon quality`.
#[derive(Debug, Args)]
pub struct QualityArgs {
    #[command(subcommand)]
    pub(crate) command: Box<QualityCommand>,
}

#[derive(Debug, Subcommand)]
pub enum QualityCommand {
    /// List reviews, newest first.
    List(ReviewListArgs),
    /// Show a review with its answers and comments.
    Show {
        /// Review ID.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Select an ended conversation for review. ID is the conversation's.
    Create {
        /// Start a calibration, which several reviewers score independently.
        #[arg(long)]
        calibration: bool,
        #[command(flatten)]
        target: ReviewTarget,
    },
    /// Score a review or a calibration, or decide an appeal.
    Score(ReviewScoreArgs),
    /// Accept a review of your own conversation.
    Acknowledge(ReviewTarget),
    /// Appeal a review of your own conversation.
    Appeal {
        /// Why the review is wrong.
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        target: ReviewTarget,
    },
    /// Dismiss a pending review, or end a calibration.
    Close(ReviewTarget),
    /// Assign training to the agent of a submitted review.
    Train {
        /// What the agent is to learn.
        #[arg(long)]
        title: String,
        /// Time to schedule for the training.
        #[arg(long, default_value_t = 30)]
        minutes: u32,
        #[command(flatten)]
        target: ReviewTarget,
    },
    /// Print the forms and the sampling rules as JSON, or replace them.
    Settings {
        /// Replace the settings with this edited copy of the output.
        #[arg(long)]
        file: Option<PathBuf>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct ReviewTarget {
    /// Review ID: the conversation's ID, followed by -calibration for a calibration.
    pub id: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ReviewListArgs {
    /// Include only reviews in this state.
    #[arg(long, value_parser = ["pending", "submitted", "acknowledged", "appealed", "decided", "closed"])]
    pub state: Option<String>,
    /// Include only this agent.
    #[arg(long)]
    pub agent: Option<String>,
    /// List calibrations instead.
    #[arg(long)]
    pub calibration: bool,
    /// Continue after the page that printed this token.
    #[arg(long, value_name = "TOKEN")]
    pub page_token: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum AnswerArg {
    Yes,
    Partly,
    No,
    Na,
}

#[derive(Debug, Args)]
pub struct ReviewScoreArgs {
    /// One answer for each question, separated by commas. "na" means not applicable.
    #[arg(long, required = true, value_delimiter = ',')]
    pub answers: Vec<AnswerArg>,
    /// Overall feedback. The decision on an appeal requires it.
    #[arg(long)]
    pub summary: Option<String>,
    /// Comment on the message with this sequence number. Can be repeated.
    #[arg(long, value_name = "SEQUENCE:TEXT", value_parser = parse_comment)]
    pub comment: Vec<ReviewComment>,
    /// Save without submitting.
    #[arg(long)]
    pub draft: bool,
    /// Revision that `show` printed. Required to replace a draft.
    #[arg(long)]
    pub revision: Option<u64>,
    #[command(flatten)]
    pub target: ReviewTarget,
}

fn parse_comment(text: &str) -> Result<ReviewComment, &'static str> {
    let parts = text.split_once(':');
    let parts = parts.and_then(|(sequence, text)| Some((sequence.parse().ok()?, text.to_owned())));
    let (sequence, text) = parts.ok_or("expected a sequence number, a colon and the comment")?;
    Ok(ReviewComment { sequence, text })
}
