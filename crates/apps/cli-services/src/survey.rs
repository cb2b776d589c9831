//! `antiphon survey`: lists, summarizes and answers surveys, and changes their settings.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table, truncate};
use surveys::v1 as api;

use crate::args::SurveyArgs;
use crate::args::survey::{SurveyAnswerArgs, SurveyCommand, SurveyFilterArgs, SurveySettingsArgs};

/// Runs `antiphon survey`.
pub async fn run(args: SurveyArgs) -> Result<Exit, CliError> {
    match args.command {
        SurveyCommand::List { limit, page_token, filter } => {
            list(filter, limit, page_token.unwrap_or_default()).await?
        }
        SurveyCommand::Summary(filter) => summary(filter).await?,
        SurveyCommand::Answer(args) => answer(args).await?,
        SurveyCommand::Settings(args) => settings(args).await?,
    }
    Ok(Exit::Ok)
}

fn filter(args: SurveyFilterArgs) -> Option<api::SurveyFilter> {
    Some(api::SurveyFilter {
        from_wall_ms: args.from.unwrap_or_default(),
        to_wall_ms: args.to.unwrap_or_default(),
        account: args.account.unwrap_or_default(),
        queue: args.queue.unwrap_or_default(),
        agent: args.agent.unwrap_or_default(),
        scores: args.score,
        commented: args.commented,
        survey_id: args.id.unwrap_or_default(),
    })
}

fn warn_of_missing(cells: &[String]) {
    if !cells.is_empty() {
        let cells = cells.join(", ");
        eprintln!("warning: the result omits the cells that did not respond: {cells}");
    }
}

async fn list(args: SurveyFilterArgs, page_size: u32, page_token: String) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::ListSurveysRequest { filter: filter(args), page_size, page_token };
    let listed = conn.client.call(request).await?;
    warn_of_missing(&listed.missing_cells);
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListSurveysResponse", &listed);
    }
    let mut table = new_table(&[
        "ID",
        "ANSWERED",
        "AGENT",
        "SCORE>",
        "SPEED>",
        "RESOLUTION>",
        "ATTITUDE>",
        "FOLLOW-UP",
        "COMMENT",
    ]);
    for survey in listed.surveys {
        let answers = survey.answers.unwrap_or_default();
        let answered = format_timestamp(survey.answered_wall_ms);
        let mut row = vec![survey.survey_id, answered, or_dash(&survey.agent)];
        for score in [answers.score, answers.speed, answers.resolution, answers.attitude] {
            row.push(match score {
                0 => "-".to_owned(),
                score => score.to_string(),
            });
        }
        row.push(or_dash(&survey.follow_up_ticket_id));
        row.push(or_dash(&truncate(&answers.comment, 60)));
        table.add_row(row);
    }
    out!("{}", render_table(&table));
    if !listed.next_page_token.is_empty() {
        eprintln!("more follow; add --page-token {}", listed.next_page_token);
    }
    Ok(())
}

async fn summary(args: SurveyFilterArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let filter = filter(args);
    let found = (conn.client.call(api::SummarizeSurveysRequest { filter })).await?;
    warn_of_missing(&found.missing_cells);
    if found.truncated {
        eprintln!("warning: the oldest surveys are not counted; choose a shorter period");
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("SummarizeSurveysResponse", &found);
    }
    let mut table = new_table(&["QUESTION", "AVERAGE>", "1>", "2>", "3>", "4>", "5>"]);
    for (name, scores) in [
        ("overall", found.score),
        ("speed", found.speed),
        ("resolution", found.resolution),
        ("attitude", found.attitude),
    ] {
        let scores = scores.unwrap_or_default();
        let average = match scores.average_hundredths {
            0 => "-".to_owned(),
            average => format!("{}.{:02}", average / 100, average % 100),
        };
        let counts = scores.counts.iter().map(u32::to_string);
        table.add_row([name.to_owned(), average].into_iter().chain(counts));
    }
    out!("{}", render_table(&table));
    outln!("answered: {}", found.answered);
    outln!("follow-ups: {}", found.follow_ups);
    Ok(())
}

async fn answer(args: SurveyAnswerArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::AnswerSurveyRequest {
        request_id: args.idempotency.request_id,
        survey_id: args.id,
        answers: Some(api::SurveyAnswers {
            score: args.score.unwrap_or_default(),
            speed: args.speed.unwrap_or_default(),
            resolution: args.resolution.unwrap_or_default(),
            attitude: args.attitude.unwrap_or_default(),
            comment: args.comment.unwrap_or_default(),
        }),
    };
    let stored = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("AnswerSurveyResponse", &stored)?,
        OutputFormat::Table => eprintln!("stored the answers"),
    }
    Ok(())
}

async fn settings(args: SurveySettingsArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let read = api::GetSurveySettingsRequest { account: args.account.clone() };
    let mut found = conn.client.call(read.clone()).await?;
    let old = found.settings.unwrap_or_default();
    let new = api::SurveySettings {
        invitations: args.invitations.unwrap_or(old.invitations),
        invitation_interval_hours: (args.invitation_interval_hours)
            .unwrap_or(old.invitation_interval_hours),
        follow_up_score_max: args.follow_up_score_max.unwrap_or(old.follow_up_score_max),
    };
    if new != old {
        let request = api::SetSurveySettingsRequest {
            request_id: String::new(),
            account: args.account,
            settings: Some(new),
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = conn.client.call(read).await?;
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetSurveySettingsResponse", &found);
    }
    let hours = new.invitation_interval_hours;
    let score = new.follow_up_score_max;
    let mut table = new_table(&["SETTING", "VALUE"]);
    table.add_row(["invitations", &new.invitations.to_string()]);
    table.add_row(["invitation-interval-hours", &hours.to_string()]);
    table.add_row(["follow-up-score-max", &score.to_string()]);
    out!("{}", render_table(&table));
    Ok(())
}
