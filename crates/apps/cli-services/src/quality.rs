//! `antiphon quality`: selects, scores and appeals reviews, and changes the forms and the rules.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::{OutputFormat, json};
use quality::v1::{self as api, ReviewAnswer};

use crate::command::{Command, command, group, with_args};

pub(crate) const COMMAND: Command =
    group("quality").about("Review conversations with scorecard forms.").subcommands(&[
        command("list", &with_args(list)),
        command("show", &with_args(async |conn, args: ShowArgs| show(conn, args.id).await)),
        command("create", &with_args(create)),
        command("score", &with_args(score)),
        ACKNOWLEDGE,
        command("appeal", &with_args(appeal)),
        CLOSE,
        command("train", &with_args(train)),
        command("settings", &with_args(settings)),
    ]);

const ACKNOWLEDGE: Command =
    command("acknowledge", &with_args(async |conn, target| respond(conn, target, None).await))
        .about("Accept a review of your own conversation.");

const CLOSE: Command =
    command("close", &with_args(close)).about("Dismiss a pending review, or end a calibration.");

#[derive(Args)]
struct ReviewTarget {
    /// Review ID: the conversation's ID, followed by -calibration for a calibration.
    id: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn read(conn: &CliConnection, id: &str) -> Result<api::QualityReview, CliError> {
    let review_id = id.to_owned();
    let found = conn.client.call(api::GetReviewRequest { review_id });
    Ok(found.await?.review.unwrap_or_default())
}

fn percent(share: Option<f64>) -> String {
    share.map_or_else(|| "-".to_owned(), |share| format!("{:.0}%", 100.0 * share))
}

/// List reviews, newest first.
#[derive(Args)]
struct ListArgs {
    /// Include only reviews in this state.
    #[arg(long, value_parser = ["pending", "submitted", "acknowledged", "appealed", "decided", "closed"])]
    state: Option<String>,
    /// Include only this agent.
    #[arg(long)]
    agent: Option<String>,
    /// List calibrations instead.
    #[arg(long)]
    calibration: bool,
    /// Continue after the page that printed this token.
    #[arg(long, value_name = "TOKEN")]
    page_token: Option<String>,
}

async fn list(conn: &CliConnection, args: ListArgs) -> Result<Exit, CliError> {
    let state = args.state.unwrap_or_default().to_uppercase();
    let state = api::ReviewState::from_str_name(&format!("REVIEW_STATE_{state}"));
    let request = api::ListReviewsRequest {
        state: state.unwrap_or_default().into(),
        agent: args.agent.unwrap_or_default(),
        calibration: args.calibration,
        page_token: args.page_token.unwrap_or_default(),
    };
    conn.show(request, print_list).await
}

fn print_list(listed: api::ListReviewsResponse) {
    let mut table = new_table(&["ID", "SELECTED", "AGENT", "QUEUE", "REASON", "STATE", "SCORE>"]);
    for review in &listed.reviews {
        table.add_row([
            &review.review_id,
            &format_timestamp(review.created_wall_ms),
            &review.agent,
            &review.queue,
            &enum_label(review.reason()),
            &enum_label(review.state()),
            &percent(review.score),
        ]);
    }
    out!("{}", render_table(&table));
    if !listed.next_page_token.is_empty() {
        eprintln!("more follow; add --page-token {}", listed.next_page_token);
    }
}

/// Show a review with its answers and comments.
#[derive(Args)]
struct ShowArgs {
    /// Review ID.
    id: String,
}

async fn show(conn: &CliConnection, review_id: String) -> Result<(), CliError> {
    let found = conn.client.call(api::GetReviewRequest { review_id }).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetReviewResponse", &found);
    }
    let review = found.review.unwrap_or_default();
    let form = review.form.clone().unwrap_or_default();
    let mut facts = new_table(&["REVIEW", &review.review_id]);
    facts.add_row(["agent", &review.agent]);
    facts.add_row(["state", &enum_label(review.state())]);
    facts.add_row(["score", &percent(review.score)]);
    facts.add_row(["form", &format!("{}, version {}", form.name, form.version)]);
    facts.add_row(["revision", &review.revision.to_string()]);
    facts.add_row(["training", &or_dash(&review.training_id)]);
    facts.add_row(["appeal", &or_dash(&review.appeal)]);
    let mut names = vec!["QUESTION", "WEIGHT>", "CRITICAL"];
    names.extend(review.evaluations.iter().map(|evaluation| evaluation.reviewer.as_str()));
    names.extend((!found.spreads.is_empty()).then_some("SPREAD>"));
    let mut answers = new_table(&names);
    for (index, question) in form.questions.into_iter().enumerate() {
        let critical = if question.critical { "yes" } else { "-" }.to_owned();
        let mut row = vec![question.text, question.weight.to_string(), critical];
        let given = review.evaluations.iter().map(|evaluation| evaluation.answers().nth(index));
        row.extend(given.map(|answer| enum_label(answer.unwrap_or_default())));
        row.extend(found.spreads.get(index).map(|spread| percent(Some(*spread))));
        answers.add_row(row);
    }
    out!("{}\n{}", render_table(&facts), render_table(&answers));
    let mut feedback = new_table(&["REVIEWER", "SCORE>", "MESSAGE>", "FEEDBACK"]);
    for evaluation in &review.evaluations {
        let name = evaluation.reviewer.as_str();
        let score = percent(evaluation.score);
        feedback.add_row([name, &score, "-", &or_dash(&evaluation.summary)]);
        for comment in &evaluation.comments {
            feedback.add_row([name, "", &comment.sequence.to_string(), &comment.text]);
        }
    }
    if !review.evaluations.is_empty() {
        out!("\n{}", render_table(&feedback));
    }
    Ok(())
}

#[derive(Clone, Copy, ValueEnum)]
enum AnswerArg {
    Yes,
    Partly,
    No,
    Na,
}

/// Score a review or a calibration, or decide an appeal.
#[derive(Args)]
struct ScoreArgs {
    /// One answer for each question, separated by commas. "na" means not applicable.
    #[arg(long, required = true, value_delimiter = ',')]
    answers: Vec<AnswerArg>,
    /// Overall feedback. The decision on an appeal requires it.
    #[arg(long)]
    summary: Option<String>,
    /// Comment on the message with this sequence number. Can be repeated.
    #[arg(long, value_name = "SEQUENCE:TEXT", value_parser = parse_comment)]
    comment: Vec<api::ReviewComment>,
    /// Save without submitting.
    #[arg(long)]
    draft: bool,
    /// Revision that `show` printed. Required to replace a draft.
    #[arg(long)]
    revision: Option<u64>,
    #[command(flatten)]
    target: ReviewTarget,
}

fn parse_comment(text: &str) -> Result<api::ReviewComment, &'static str> {
    let parts = text.split_once(':');
    let parts = parts.and_then(|(sequence, text)| Some((sequence.parse().ok()?, text.to_owned())));
    let (sequence, text) = parts.ok_or("expected a sequence number, a colon and the comment")?;
    Ok(api::ReviewComment { sequence, text })
}

async fn score(conn: &CliConnection, args: ScoreArgs) -> Result<(), CliError> {
    let id = args.target.id;
    let current = read(conn, &id).await?;
    let has_draft = current.reason() != api::ReviewReason::Calibration
        && (current.evaluations.iter()).any(|evaluation| evaluation.submitted_wall_ms == 0);
    if has_draft && args.revision.is_none() {
        let revision = current.revision;
        let problem = format!("the review has a draft; to replace it, add --revision {revision}");
        return Err(CliError::usage(problem));
    }
    let answer = |given: &AnswerArg| match given {
        AnswerArg::Yes => ReviewAnswer::Yes,
        AnswerArg::Partly => ReviewAnswer::Partly,
        AnswerArg::No => ReviewAnswer::No,
        AnswerArg::Na => ReviewAnswer::NotApplicable,
    };
    let request = api::ScoreReviewRequest {
        request_id: args.target.idempotency.request_id,
        review_id: id.clone(),
        revision: args.revision.unwrap_or(current.revision),
        answers: args.answers.iter().map(answer).map(i32::from).collect(),
        summary: args.summary.unwrap_or_default(),
        comments: args.comment,
        draft: args.draft,
    };
    conn.client.call(request).await?;
    show(conn, id).await
}

async fn respond(
    conn: &CliConnection,
    target: ReviewTarget,
    appeal: Option<String>,
) -> Result<(), CliError> {
    let request_id = target.idempotency.request_id;
    let request = api::RespondToReviewRequest { request_id, review_id: target.id.clone(), appeal };
    conn.client.call(request).await?;
    show(conn, target.id).await
}

/// Print the forms and the sampling rules as JSON, or replace them.
#[derive(Args)]
struct SettingsArgs {
    /// Replace the settings with this edited copy of the output.
    #[arg(long)]
    file: Option<PathBuf>,
}

async fn settings(conn: &CliConnection, args: SettingsArgs) -> Result<(), CliError> {
    if let Some(file) = &args.file {
        let request: api::SetQualitySettingsRequest =
            json::parse("antiphon.quality.v1.SetQualitySettingsRequest", json::read(file)?)?;
        conn.client.call(request).await?;
    }
    let found = conn.client.call(api::GetQualitySettingsRequest {}).await?;
    json::print("GetQualitySettingsResponse", &found)
}

/// Appeal a review of your own conversation.
#[derive(Args)]
struct AppealArgs {
    /// Why the review is wrong.
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    target: ReviewTarget,
}

async fn appeal(conn: &CliConnection, args: AppealArgs) -> Result<(), CliError> {
    respond(conn, args.target, Some(args.reason)).await
}

/// Select an ended conversation for review. ID is the conversation's.
#[derive(Args)]
struct CreateArgs {
    /// Start a calibration, which several reviewers score independently.
    #[arg(long)]
    calibration: bool,
    #[command(flatten)]
    target: ReviewTarget,
}

async fn create(conn: &CliConnection, args: CreateArgs) -> Result<(), CliError> {
    let request = api::CreateReviewRequest {
        request_id: args.target.idempotency.request_id,
        conversation_id: args.target.id,
        calibration: args.calibration,
    };
    show(conn, conn.client.call(request).await?.review_id).await
}

/// Assign training to the agent of a submitted review.
#[derive(Args)]
struct TrainArgs {
    /// What the agent is to learn.
    #[arg(long)]
    title: String,
    /// Time to schedule for the training.
    #[arg(long, default_value_t = 30)]
    minutes: u32,
    #[command(flatten)]
    target: ReviewTarget,
}

async fn train(conn: &CliConnection, args: TrainArgs) -> Result<(), CliError> {
    let request = api::AssignReviewTrainingRequest {
        request_id: args.target.idempotency.request_id,
        review_id: args.target.id.clone(),
        title: args.title,
        minutes: args.minutes,
    };
    conn.client.call(request).await?;
    show(conn, args.target.id).await
}

async fn close(conn: &CliConnection, target: ReviewTarget) -> Result<(), CliError> {
    let request = api::CloseReviewRequest {
        request_id: target.idempotency.request_id,
        review_id: target.id.clone(),
        revision: read(conn, &target.id).await?.revision,
    };
    conn.client.call(request).await?;
    show(conn, target.id).await
}
