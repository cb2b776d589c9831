//! `antiphon agent explain`: explains why an agent is not being offered work.
//!
//! The cluster determines the causes. This module prints every one of them as a sentence, followed
//! by suggested commands.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{
    format_ago, format_duration, new_table, pluralize, render_table,
};
use client::api::{self, IdleCause, IneligibleReason, idle_cause};

use crate::conversation::explain::{
    describe_decision, format_requirement, ineligible_reason_label,
};

pub async fn run(conn: &CliConnection, agent: String) -> Result<Exit, CliError> {
    conn.show(api::ExplainAgentRequest { agent }, |explanation| {
        print(&explanation);
        eprintln!("as of log index {}", explanation.applied_index);
    })
    .await
}

fn print(explanation: &api::ExplainAgentResponse) {
    let agent = explanation.agent.clone().unwrap_or_default();
    outln!(
        "AGENT  {}   {} of {}, {} in all, idle for {}",
        agent.agent,
        agent.chats,
        pluralize(agent.chats_max.into(), "chat", "chats"),
        pluralize(agent.conversations.into(), "conversation", "conversations"),
        format_duration(agent.idle_ms)
    );
    for cause in &explanation.causes {
        let unreachable_cells = &explanation.missing_cells;
        outln!("  {}", describe_idle_cause(cause, &agent.agent, unreachable_cells));
    }
    for pause in &explanation.backoffs {
        outln!("  {}", describe_backoff(pause));
    }
    print_work(explanation);
    if !explanation.routing_decisions.is_empty() {
        outln!("RECENT ROUTING DECISIONS INVOLVING {}", agent.agent);
        for entry in &explanation.routing_decisions {
            outln!("  {}", format_decision(entry, &agent.agent, explanation.at_ms));
        }
    }
    for command in suggested_commands(explanation, &agent.agent) {
        outln!("try: {command}");
    }
}

/// Describes one reason why the agent is idle. `unreachable_cells` lists the cells that did not
/// respond, whose queues are therefore unknown.
fn describe_idle_cause(cause: &IdleCause, agent: &str, unreachable_cells: &[String]) -> String {
    use idle_cause::Kind;
    let since = format_duration(cause.duration_ms);
    let for_reason = match cause.reason.as_str() {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    match cause.kind() {
        Kind::NotConfigured => format!("{agent} is not in the active routing configuration."),
        Kind::LoggedOut if cause.duration_ms == 0 => format!("{agent} is not logged in."),
        Kind::LoggedOut => format!("{agent} has been logged out for {since}."),
        Kind::Unreachable => format!("{agent}'s client has been unreachable for {since}."),
        Kind::NotReady if !cause.supervisor.is_empty() => {
            let (supervisor, since) = (&cause.supervisor, format_ago(cause.duration_ms));
            let set = format!("{supervisor} set {agent} to not ready {since}{for_reason}.");
            match cause.supervisor_reason.trim_end_matches('.') {
                // Without `--reason`, the audit reason is the status reason. Print it only once.
                why if why == cause.reason => set,
                why => format!("{set} Reason: {why}."),
            }
        }
        Kind::NotReady => format!("{agent} has been not ready for {since}{for_reason}."),
        Kind::NotReadyNext => {
            format!("{agent} will become not ready after the current conversations{for_reason}.")
        }
        Kind::NoWaitingWork if !unreachable_cells.is_empty() => {
            "No conversations are waiting in the cells that responded.".to_owned()
        }
        Kind::NoWaitingWork => "No conversations are waiting.".to_owned(),
        Kind::DailyLimit => format!("{agent} has reached their daily load limit."),
        Kind::ConcurrencyCap => format!("{agent} has reached the concurrency cap for new agents."),
        Kind::NoMatchingWork => {
            format!("{agent} does not meet the requirements of any waiting conversation.")
        }
        Kind::Unspecified => {
            "The cluster reported a reason that this CLI version does not recognize.".to_owned()
        }
    }
}

fn describe_backoff(pause: &api::AgentBackoff) -> String {
    let (channel, misses) = (&pause.channel, pause.missed_offers);
    if pause.not_responding {
        return format!("Not responding on {channel}: missed {misses} consecutive offers.");
    }
    match pause.ends_in_ms {
        0 => format!("Missed {misses} offers on {channel}; the backoff has ended."),
        ms => format!(
            "Offers on {channel} resume in {} (backoff after a missed offer).",
            format_duration(ms)
        ),
    }
}

fn print_work(explanation: &api::ExplainAgentResponse) {
    if explanation.work.is_empty() {
        return;
    }
    outln!("WAITING CONVERSATIONS");
    out!("{}", work_table(&explanation.work));
}

fn work_table(work: &[api::WaitingWork]) -> String {
    let mut table = new_table(&["CELL", "QUEUE", "CHANNEL", "WAITING>", "WHY NOT OFFERED"]);
    for work in work {
        table.add_row([
            work.cell.clone(),
            work.queue.clone(),
            work.channel.clone(),
            work.waiting.to_string(),
            describe_ineligibility(work),
        ]);
    }
    render_table(&table)
}

fn describe_ineligibility(work: &api::WaitingWork) -> String {
    let label = ineligible_reason_label(work.ineligible_reason());
    match (&work.missing_requirement, work.ends_in_ms) {
        (Some(lacks), _) => format!("{label} {}", format_requirement(lacks)),
        (None, 0) => label.to_owned(),
        (None, ms) => format!("{label} ({} left)", format_duration(ms)),
    }
}

/// Formats a routing decision on one line, including why this agent was not chosen.
fn format_decision(entry: &api::AgentRoutingDecision, agent: &str, now_ms: u64) -> String {
    let decision = entry.decision.clone().unwrap_or_default();
    let exclusion = decision.excluded.iter().find(|exclusion| exclusion.agent == agent);
    let suffix = match exclusion {
        Some(exclusion) => format!("; skipped {agent}: {}", exclusion.reason),
        None => describe_ranking(&decision, agent),
    };
    format!(
        "{:>6} ago  {}  {}{suffix}",
        format_duration(now_ms.saturating_sub(decision.at_ms)),
        entry.conversation_id,
        describe_decision(&decision)
    )
}

/// Explains why an available agent was not chosen by comparing their ranking with the chosen
/// agent's. Returns an empty string if the agent was chosen or was not a candidate.
fn describe_ranking(decision: &api::RoutingDecision, agent: &str) -> String {
    let find_candidate = |name: &str| decision.considered.iter().find(|entry| entry.agent == name);
    match (find_candidate(&decision.agent), find_candidate(agent)) {
        _ if decision.agent == agent => String::new(),
        (Some(chosen), Some(candidate)) => format!(
            "; {agent} ranked lower: {} ({}: {})",
            candidate.reason, chosen.agent, chosen.reason
        ),
        (None, Some(candidate)) => format!("; {agent} ranked lower: {}", candidate.reason),
        (_, None) => String::new(),
    }
}

/// Returns suggested commands for the causes that a supervisor can fix.
fn suggested_commands(explanation: &api::ExplainAgentResponse, agent: &str) -> Vec<String> {
    use idle_cause::Kind;
    let set = |cause: &&IdleCause| cause.kind() == Kind::NotReady && !cause.supervisor.is_empty();
    let mut commands = Vec::new();
    if explanation.causes.iter().any(|cause| set(&cause)) {
        commands.push(format!("antiphon agent set {agent} --ready --reason TEXT"));
    }
    let paused = explanation.work.iter();
    let paused = paused.filter(|work| work.ineligible_reason() == IneligibleReason::QueuePaused);
    commands
        .extend(paused.map(|work| format!("antiphon queue resume {} --reason TEXT", work.queue)));
    commands.dedup();
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(kind: idle_cause::Kind, supervisor: &str) -> IdleCause {
        IdleCause {
            kind: kind.into(),
            reason: "training".into(),
            supervisor: supervisor.into(),
            supervisor_reason: "new product".into(),
            duration_ms: 240_000,
        }
    }

    #[test]
    fn describes_idle_causes() {
        use idle_cause::Kind;
        let describe = |kind, supervisor| describe_idle_cause(&cause(kind, supervisor), "ana", &[]);
        assert_eq!(
            describe(Kind::NotReady, "mia"),
            "mia set ana to not ready 4 min ago: training. Reason: new product."
        );
        let lunch =
            IdleCause { supervisor_reason: "training".into(), ..cause(Kind::NotReady, "mia") };
        assert_eq!(
            describe_idle_cause(&lunch, "ana", &[]),
            "mia set ana to not ready 4 min ago: training."
        );
        assert_eq!(describe(Kind::NotReady, ""), "ana has been not ready for 4 min: training.");
        assert_eq!(describe(Kind::LoggedOut, ""), "ana has been logged out for 4 min.");
        assert_eq!(describe(Kind::Unreachable, ""), "ana's client has been unreachable for 4 min.");
    }

    #[test]
    fn unchosen_agent_is_compared_with_chosen_agent() {
        let considered = |agent: &str, reason: &str| api::AgentConsidered {
            agent: agent.into(),
            reason: reason.into(),
        };
        let decision = api::RoutingDecision {
            agent: "ana".into(),
            considered: vec![
                considered("ana", "idle for 60 s"),
                considered("ben", "idle for 20 s"),
            ],
            ..Default::default()
        };
        assert_eq!(
            describe_ranking(&decision, "ben"),
            "; ben ranked lower: idle for 20 s (ana: idle for 60 s)"
        );
        assert_eq!(describe_ranking(&decision, "ana"), "");
        assert_eq!(describe_ranking(&decision, "cem"), "");
    }

    #[test]
    fn empty_queues_message_mentions_unreachable_cells() {
        let nothing = cause(idle_cause::Kind::NoWaitingWork, "");
        let describe =
            |unreachable_cells: &[String]| describe_idle_cause(&nothing, "ana", unreachable_cells);
        assert_eq!(describe(&[]), "No conversations are waiting.");
        assert_eq!(
            describe(&["fra-c1".to_owned()]),
            "No conversations are waiting in the cells that responded."
        );
    }

    #[test]
    fn waiting_work_shows_its_cell() {
        let text = work_table(&[api::WaitingWork {
            cell: "fra-c1".into(),
            queue: "sales".into(),
            channel: "web".into(),
            waiting: 9,
            ineligible_reason: IneligibleReason::LocalAgentsFirst.into(),
            ..Default::default()
        }]);
        let row: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(row.join(" "), "fra-c1 sales web 9 eligible, but that cell's agents go first");
    }

    #[test]
    fn describes_backoffs_and_missing_requirements() {
        let pause = |ends_in_ms, not_responding| {
            describe_backoff(&api::AgentBackoff {
                channel: "web".into(),
                missed_offers: 2,
                ends_in_ms,
                not_responding,
            })
        };
        assert_eq!(pause(0, true), "Not responding on web: missed 2 consecutive offers.");
        assert_eq!(
            pause(9_000, false),
            "Offers on web resume in 9 s (backoff after a missed offer)."
        );
        let lacks = api::WaitingWork {
            ineligible_reason: IneligibleReason::MissingRequirement.into(),
            missing_requirement: Some(api::Requirement {
                kind: "language".into(),
                name: "de".into(),
                level: 3,
            }),
            ..Default::default()
        };
        assert_eq!(describe_ineligibility(&lacks), "lacks language de 3");
    }

    #[test]
    fn suggests_commands_to_undo_supervisor_overrides() {
        use idle_cause::Kind;
        let mut explanation = api::ExplainAgentResponse {
            causes: vec![cause(Kind::NotReady, "mia")],
            ..Default::default()
        };
        explanation.work = vec![api::WaitingWork {
            queue: "sales".into(),
            ineligible_reason: IneligibleReason::QueuePaused.into(),
            ..Default::default()
        }];
        assert_eq!(
            suggested_commands(&explanation, "ana"),
            [
                "antiphon agent set ana --ready --reason TEXT",
                "antiphon queue resume sales --reason TEXT"
            ]
        );
    }
}
