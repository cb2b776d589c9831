//! `antiphon quality`: selects, scores and appeals reviews, and changes the forms and the rules.

use std::path::Path;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use quality::v1::{self as api, ReviewAnswer};

use crate::args::QualityArgs;
use crate::args::quality::{
    AnswerArg, QualityCommand, ReviewListArgs, ReviewScoreArgs, ReviewTarget,
};

/// Runs `antiphon quality`.
pub async fn run(args: QualityArgs) -> Result<Exit, CliError> {
    match *args.command {
        QualityCommand::List(args) => list(args).await?,
        QualityCommand::Show { id, conn } => show(&CliConnection::from_args(&conn)?, id).await?,
        QualityCommand::Create { calibration, target } => {
            let (conn, conversation_id, request_id) = connect(target)?;
            let request = api::CreateReviewRequest { request_id, conversation_id, calibration };
            show(&conn, conn.client.call(request).await?.review_id).await?;
        }
        QualityCommand::Score(args) => score(args).await?,
        QualityCommand::Acknowledge(target) => respond(target, None).await?,
        QualityCommand::Appeal { reason, target } => respond(target, Some(reason)).await?,
        QualityCommand::Close(target) => {
            let (conn, id, request_id) = connect(target)?;
            let request = api::CloseReviewRequest {
                request_id,
                review_id: id.clone(),
                revision: read(&conn, &id).await?.revision,
            };
            conn.client.call(request).await?;
            show(&conn, id).await?;
        }
        QualityCommand::Train { title, minutes, target } => {
            let (conn, id, request_id) = connect(target)?;
            let request = api::AssignReviewTrainingRequest {
                request_id,
                review_id: id.clone(),
                title,
                minutes,
            };
            conn.client.call(request).await?;
            show(&conn, id).await?;
        }
        QualityCommand::Settings { file, conn } => {
            settings(&CliConnection::from_args(&conn)?, file.as_deref()).await?;
        }
    }
    Ok(Exit::Ok)
}

/// Returns the connection, the review's ID and the request ID.
fn connect(target: ReviewTarget) -> Result<(CliConnection, String, String), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    Ok((conn, target.id, target.idempotency.request_id))
}

async fn read(conn: &CliConnection, id: &str) -> Result<api::QualityReview, CliError> {
    let review_id = id.to_owned();
    let found = conn.client.call(api::GetReviewRequest { review_id });
    Ok(found.await?.review.unwrap_or_default())
}

/// Turns an enum value's name, such as `REVIEW_REASON_LONG_WAIT`, into `long wait`.
fn label(name: &str) -> String {
    let words = Vec::from_iter(name.split('_').skip(2));
    words.join(" ").to_lowercase().replace("unspecified", "-")
}

fn percent(share: Option<f64>) -> String {
    share.map_or_else(|| "-".to_owned(), |share| format!("{:.0}%", 100.0 * share))
}

async fn list(args: ReviewListArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let state = args.state.unwrap_or_default().to_uppercase();
    let state = api::ReviewState::from_str_name(&format!("REVIEW_STATE_{state}"));
    let request = api::ListReviewsRequest {
        state: state.unwrap_or_default().into(),
        agent: args.agent.unwrap_or_default(),
        calibration: args.calibration,
        page_token: args.page_token.unwrap_or_default(),
    };
    let listed = conn.client.call(request).await?;
    if !listed.missing_sites.is_empty() {
        let sites = listed.missing_sites.join(", ");
        eprintln!("warning: the result omits the sites that did not respond: {sites}");
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListReviewsResponse", &listed);
    }
    let mut table = new_table(&["ID", "SELECTED", "AGENT", "QUEUE", "REASON", "STATE", "SCORE>"]);
    for review in &listed.reviews {
        table.add_row([
            &review.review_id,
            &format_timestamp(review.created_wall_ms),
            &review.agent,
            &review.queue,
            &label(review.reason().as_str_name()),
            &label(review.state().as_str_name()),
            &percent(review.score),
        ]);
    }
    out!("{}", render_table(&table));
    if !listed.next_page_token.is_empty() {
        eprintln!("more follow; add --page-token {}", listed.next_page_token);
    }
    Ok(())
}

async fn show(conn: &CliConnection, review_id: String) -> Result<(), CliError> {
    let found = (conn.client.call(api::GetReviewRequest { review_id })).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetReviewResponse", &found);
    }
    let review = found.review.unwrap_or_default();
    let form = review.form.clone().unwrap_or_default();
    let mut facts = new_table(&["REVIEW", &review.review_id]);
    facts.add_row(["agent", &review.agent]);
    facts.add_row(["state", &label(review.state().as_str_name())]);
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
        row.extend(given.map(|answer| label(answer.unwrap_or_default().as_str_name())));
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

async fn score(args: ReviewScoreArgs) -> Result<(), CliError> {
    let (conn, id, request_id) = connect(args.target)?;
    let current = read(&conn, &id).await?;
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
        request_id,
        review_id: id.clone(),
        revision: args.revision.unwrap_or(current.revision),
        answers: args.answers.iter().map(answer).map(i32::from).collect(),
        summary: args.summary.unwrap_or_default(),
        comments: args.comment,
        draft: args.draft,
    };
    conn.client.call(request).await?;
    show(&conn, id).await
}

async fn respond(target: ReviewTarget, appeal: Option<String>) -> Result<(), CliError> {
    let (conn, id, request_id) = connect(target)?;
    let request = api::RespondToReviewRequest { request_id, review_id: id.clone(), appeal };
    conn.client.call(request).await?;
    show(&conn, id).await
}

async fn settings(conn: &CliConnection, file: Option<&Path>) -> Result<(), CliError> {
    if let Some(file) = file {
        let text = std::fs::read(file).map_err(|error| CliError::unreadable(file, &error))?;
        let invalid = |error| CliError::usage(format!("{} is not JSON: {error}", file.display()));
        let value = serde_json::from_slice(&text).map_err(invalid)?;
        let request: api::SetQualitySettingsRequest =
            json::parse("antiphon.quality.v1.SetQualitySettingsRequest", value)?;
        conn.client.call(request).await?;
    }
    let found = conn.client.call(api::GetQualitySettingsRequest {}).await?;
    json::print("GetQualitySettingsResponse", &found)
}
