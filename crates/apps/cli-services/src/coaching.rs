//! `antiphon coaching`: scorecards, training and load limits.

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table, truncate};
use coaching::v1::{self as api, TrainingState};

use crate::args::CoachingArgs;
use crate::args::coaching::{
    CoachingAssignArgs, CoachingCommand, CoachingLimitsArgs, CoachingMonthArgs,
    CoachingSettingsArgs, CoachingTrainingArgs,
};

/// The name and the unit of each measure, in the order of `CoachingSettings::goals`.
const MEASURES: [(&str, &str); 6] = [
    ("first-reply", " s"),
    ("handle-time", " s"),
    ("resolution", "%"),
    ("csat", "%"),
    ("quality", "%"),
    ("adherence", "%"),
];

/// Runs `antiphon coaching`.
pub async fn run(args: CoachingArgs) -> Result<Exit, CliError> {
    match args.command {
        CoachingCommand::Scorecards { csv, month } => scorecards(month, csv).await?,
        CoachingCommand::Board(args) => board(args).await?,
        CoachingCommand::Settings(args) => settings(args).await?,
        CoachingCommand::Training { agent, conn } => training(agent, &conn).await?,
        CoachingCommand::Assign(args) => assign(args).await?,
        CoachingCommand::Complete(args) => complete(args).await?,
        CoachingCommand::Cancel(args) => cancel(args).await?,
        CoachingCommand::Limits(conn) => limits(&conn).await?,
        CoachingCommand::SetLimits(args) => set_limits(args).await?,
    }
    Ok(Exit::Ok)
}

fn count_or_dash(count: u32) -> String {
    match count {
        0 => "-".to_owned(),
        count => count.to_string(),
    }
}

fn time_or_dash(wall_ms: u64) -> String {
    match wall_ms {
        0 => "-".to_owned(),
        wall_ms => format_timestamp(wall_ms),
    }
}

fn skill_list<'a>(skills: impl IntoIterator<Item = &'a api::TrainedSkill>) -> String {
    let skills = skills.into_iter().map(|skill| format!("{} {}", skill.skill, skill.level));
    or_dash(&Vec::from_iter(skills).join(", "))
}

async fn read_month(
    args: CoachingMonthArgs,
    csv: bool,
) -> Result<(api::GetScorecardsResponse, OutputFormat), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let month = args.month.unwrap_or_default();
    let found = conn.client.call(api::GetScorecardsRequest { month, csv }).await?;
    if !found.missing_sites.is_empty() {
        let sites = found.missing_sites.join(", ");
        eprintln!("warning: the figures lack data from these sites: {sites}");
    }
    if found.has_sample {
        eprintln!("note: the figures include sample data");
    }
    Ok((found, conn.output))
}

async fn scorecards(args: CoachingMonthArgs, csv: bool) -> Result<(), CliError> {
    let (found, output) = read_month(args, csv).await?;
    if matches!(output, OutputFormat::Json) {
        return json::print("GetScorecardsResponse", &found);
    }
    if csv {
        out!("{}", found.csv);
        return Ok(());
    }
    let mut table = new_table(&[
        "RANK>",
        "AGENT",
        "HANDLED>",
        "SCORE>",
        "REPLY>",
        "AHT>",
        "FCR>",
        "CSAT>",
        "QA>",
        "ADHERENCE>",
    ]);
    for card in &found.scorecards {
        let score = card.score.map(|score| format!("{score:.1}")).unwrap_or_default();
        let mut row = vec![
            count_or_dash(card.rank),
            card.agent.clone(),
            card.handled.to_string(),
            or_dash(&score),
        ];
        for (result, (_, unit)) in card.results().into_iter().zip(MEASURES) {
            let value = result.map(|result| format!("{:.0}{unit}", result.value));
            row.push(or_dash(&value.unwrap_or_default()));
        }
        table.add_row(row);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn board(args: CoachingMonthArgs) -> Result<(), CliError> {
    let (mut found, output) = read_month(args, false).await?;
    if matches!(output, OutputFormat::Json) {
        found.scorecards.clear();
        return json::print("GetScorecardsResponse", &found);
    }
    let mut table = new_table(&["RANK>", "AGENT", "NAME", "SITE"]);
    for entry in found.board {
        table.add_row([entry.rank.to_string(), entry.agent, entry.display_name, entry.site]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn settings(args: CoachingSettingsArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let mut found = conn.client.call(api::GetCoachingSettingsRequest {}).await?;
    let old = found.settings.clone().unwrap_or_default();
    let mut goals = old.goals();
    if let Some(goal) = args.measure.map(|measure| &mut goals[measure as usize]) {
        goal.weight = args.weight.unwrap_or(goal.weight);
        goal.target = args.target.unwrap_or(goal.target);
    }
    let [first_reply, handle_time, resolution, csat, quality, adherence] = goals.map(Some);
    let new = api::CoachingSettings {
        first_reply,
        handle_time,
        resolution,
        csat,
        quality,
        adherence,
        ranked_from_handled: args.ranked_from.unwrap_or(old.ranked_from_handled),
        board_places: args.board_places.unwrap_or(old.board_places),
        time_zone: args.time_zone.unwrap_or_else(|| old.time_zone.clone()),
    };
    if new != old {
        let request = api::SetCoachingSettingsRequest {
            request_id: String::new(),
            settings: Some(new.clone()),
            revision: found.revision,
        };
        conn.client.call(request).await?;
        found = conn.client.call(api::GetCoachingSettingsRequest {}).await?;
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetCoachingSettingsResponse", &found);
    }
    let mut table = new_table(&["MEASURE", "WEIGHT>", "TARGET>"]);
    for (goal, (name, unit)) in goals.into_iter().zip(MEASURES) {
        table.add_row([name, &goal.weight.to_string(), &format!("{}{unit}", goal.target)]);
    }
    out!("{}", render_table(&table));
    outln!("ranked from: {} conversations", new.ranked_from_handled);
    outln!("board places: {}", new.board_places);
    outln!("time zone: {}", new.time_zone);
    Ok(())
}

fn print_training<'a>(
    assignments: impl IntoIterator<Item = &'a api::TrainingAssignment>,
) -> Result<(), CliError> {
    let mut table = new_table(&["ID", "AGENT", "STATE", "MINUTES>", "DUE", "RAISES", "TITLE"]);
    for assignment in assignments {
        let state = match assignment.state() {
            TrainingState::Open => "open",
            TrainingState::AwaitingConfirmation => "awaiting confirmation",
            TrainingState::Completed => "completed",
            TrainingState::Canceled => "canceled",
            TrainingState::Unspecified => "-",
        };
        let due = time_or_dash(assignment.due_wall_ms);
        let raises = skill_list(&assignment.raises);
        let minutes = assignment.minutes.to_string();
        let title = truncate(&assignment.title, 60);
        let row: [&str; 7] =
            [&assignment.training_id, &assignment.agent, state, &minutes, &due, &raises, &title];
        table.add_row(row);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn training(agent: Option<String>, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let agent = agent.unwrap_or_default();
    let listed = conn.client.call(api::ListTrainingRequest { agent }).await?;
    if listed.truncated {
        eprintln!("warning: the oldest assignments are omitted; add --agent");
    }
    match conn.output {
        OutputFormat::Json => json::print("ListTrainingResponse", &listed),
        OutputFormat::Table => print_training(&listed.assignments),
    }
}

async fn assign(args: CoachingAssignArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let raises = args.skill.zip(args.level);
    let request = api::AssignTrainingRequest {
        request_id: args.idempotency.request_id,
        agent: args.agent,
        title: args.title,
        minutes: args.minutes,
        due_wall_ms: args.due.unwrap_or_default(),
        raises: raises.map(|(skill, level)| api::TrainedSkill { skill, level }),
    };
    let assigned = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("AssignTrainingResponse", &assigned),
        OutputFormat::Table => print_training(&assigned.assignment),
    }
}

async fn complete(args: CoachingTrainingArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::CompleteTrainingRequest {
        request_id: args.idempotency.request_id,
        training_id: args.id,
    };
    let completed = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("CompleteTrainingResponse", &completed),
        OutputFormat::Table => print_training(&completed.assignment),
    }
}

async fn cancel(args: CoachingTrainingArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::CancelTrainingRequest {
        request_id: args.idempotency.request_id,
        training_id: args.id,
    };
    let canceled = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("CancelTrainingResponse", &canceled)?,
        OutputFormat::Table => eprintln!("canceled the training"),
    }
    Ok(())
}

fn print_plans<'a>(
    plans: impl IntoIterator<Item = &'a api::DevelopmentPlan>,
) -> Result<(), CliError> {
    let mut table =
        new_table(&["AGENT", "AT ONCE>", "ONBOARDING UNTIL", "PER DAY>", "EARNED SKILLS"]);
    for plan in plans {
        table.add_row([
            plan.agent.clone(),
            count_or_dash(plan.concurrent_max),
            time_or_dash(plan.onboarding_until_wall_ms),
            count_or_dash(plan.daily_max),
            skill_list(&plan.earned_skills),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn limits(conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let listed = conn.client.call(api::ListDevelopmentPlansRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListDevelopmentPlansResponse", &listed),
        OutputFormat::Table => print_plans(&listed.plans),
    }
}

async fn set_limits(args: CoachingLimitsArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::UpdateDevelopmentPlanRequest {
        request_id: args.idempotency.request_id,
        agent: args.agent,
        concurrent_max: args.concurrent,
        onboarding_days: args.onboarding_days,
        daily_max: args.daily,
        withdraw_skills: args.withdraw_skill,
    };
    let updated = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("UpdateDevelopmentPlanResponse", &updated),
        OutputFormat::Table => print_plans(&updated.plan),
    }
}
