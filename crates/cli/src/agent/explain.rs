//! `antiphon agent explain`: explains why an agent is not being offered work.
//!
//! The cluster determines the causes. This module prints every one of them as a sentence, followed
//! by suggested commands.

use client::api::{self, IdleCause, WhyNot, idle_cause};

use crate::args::Output;
use crate::conversation::explain::{receipt_words, requirement, why_words};
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{ago, columns, counted, indented, span};

pub async fn run(reach: &Reach, agent: String) -> Result<Exit, Failure> {
    let request = api::ExplainAgentRequest { agent };
    let explained = reach.client.supervisor().explain_agent(request).await?;
    if reach.output == Output::Json {
        json::print("ExplainAgentResponse", &explained)?;
        return Ok(failure::whole(&explained.missing_cells));
    }
    print(&explained);
    eprintln!("as of log index {}", explained.applied_index);
    Ok(failure::whole(&explained.missing_cells))
}

fn print(explained: &api::ExplainAgentResponse) {
    let agent = explained.agent.clone().unwrap_or_default();
    outln!(
        "AGENT  {}   {} of {} capacity units in use, {}, idle for {}",
        agent.agent,
        agent.used,
        agent.capacity,
        counted(agent.conversations.into(), "conversation", "conversations"),
        span(agent.idle_ms)
    );
    for cause in &explained.causes {
        let silent = &explained.missing_cells;
        outln!("  {}", cause_sentence(cause, &agent.agent, silent));
    }
    for pause in &explained.pauses {
        outln!("  {}", pause_sentence(pause));
    }
    print_work(explained);
    if !explained.receipts.is_empty() {
        outln!("RECENT ROUTING DECISIONS INVOLVING {}", agent.agent);
        for one in &explained.receipts {
            outln!("  {}", receipt_line(one, &agent.agent, explained.at_ms));
        }
    }
    for next in nexts(explained, &agent.agent) {
        outln!("try: {next}");
    }
}

/// Describes one reason why the agent is idle. `unreachable_cells` lists the cells that did not
/// respond, whose queues are therefore unknown.
fn cause_sentence(cause: &IdleCause, agent: &str, silent: &[String]) -> String {
    use idle_cause::Kind;
    let since = span(cause.for_ms);
    let for_reason = match cause.reason.as_str() {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    match cause.kind() {
        Kind::Retired => format!("{agent} is not in the active routing configuration."),
        Kind::LoggedOut if cause.for_ms == 0 => format!("{agent} is not logged in."),
        Kind::LoggedOut => format!("{agent} has been logged out for {since}."),
        Kind::Unreachable => format!("{agent}'s client has been unreachable for {since}."),
        Kind::NotReady if !cause.staff.is_empty() => {
            let (staff, since) = (&cause.staff, ago(cause.for_ms));
            let set = format!("{staff} set {agent} to not ready {since}{for_reason}.");
            match cause.why.trim_end_matches('.') {
                // Without `--reason`, the audit reason is the status reason. Print it only once.
                why if why == cause.reason => set,
                why => format!("{set} Reason: {why}."),
            }
        }
        Kind::NotReady => format!("{agent} has been not ready for {since}{for_reason}."),
        Kind::NotReadyNext => format!("{agent} will become not ready after the current conversations{for_reason}."),
        Kind::NothingWaits if !silent.is_empty() => {
            "No conversations are waiting in the cells that responded.".to_owned()
        }
        Kind::NothingWaits => "No conversations are waiting.".to_owned(),
        Kind::NothingFits => format!("{agent} does not meet the requirements of any waiting conversation."),
        Kind::Unspecified => {
            "The cluster reported a reason that this CLI version does not recognize.".to_owned()
        }
    }
}

fn pause_sentence(pause: &api::AgentPause) -> String {
    let (channel, misses) = (&pause.channel, pause.misses);
    if pause.not_responding {
        return format!("Not responding on {channel}: missed {misses} consecutive offers.");
    }
    match pause.ends_in_ms {
        0 => format!("Missed {misses} offers on {channel}; the backoff has ended."),
        ms => format!(
            "Offers on {channel} resume in {} (backoff after a missed offer).",
            span(ms)
        ),
    }
}

fn print_work(explained: &api::ExplainAgentResponse) {
    if explained.work.is_empty() {
        return;
    }
    outln!("WAITING CONVERSATIONS");
    out!("{}", work_table(&explained.work));
}

fn work_table(work: &[api::WaitingWork]) -> String {
    let mut table = columns(&["CELL", "QUEUE", "CHANNEL", "WAITING>", "WHY NOT OFFERED"]);
    for work in work {
        table.add_row([
            work.cell.clone(),
            work.queue.clone(),
            work.channel.clone(),
            work.waiting.to_string(),
            work_words(work),
        ]);
    }
    indented(&table)
}

fn work_words(work: &api::WaitingWork) -> String {
    let word = why_words(work.why());
    match (&work.lacks, work.ends_in_ms) {
        (Some(lacks), _) => format!("{word} {}", requirement(lacks)),
        (None, 0) => word.to_owned(),
        (None, ms) => format!("{word} ({} left)", span(ms)),
    }
}

/// Formats a routing decision on one line, including why this agent was not chosen.
fn receipt_line(one: &api::AgentReceipt, agent: &str, now_ms: u64) -> String {
    let receipt = one.receipt.clone().unwrap_or_default();
    let left_out = receipt
        .excluded
        .iter()
        .find(|left_out| left_out.agent == agent);
    let not = match left_out {
        Some(left_out) => format!("; skipped {agent}: {}", left_out.reason),
        None => came_after(&receipt, agent),
    };
    format!(
        "{:>6} ago  {}  {}{not}",
        span(now_ms.saturating_sub(receipt.at_ms)),
        one.conversation_id,
        receipt_words(&receipt)
    )
}

/// Explains why an available agent was not chosen by comparing their ranking with the chosen
/// agent's. Returns an empty string if the agent was chosen or was not a candidate.
fn came_after(receipt: &api::Receipt, agent: &str) -> String {
    let of = |name: &str| receipt.considered.iter().find(|one| one.agent == name);
    match (of(&receipt.agent), of(agent)) {
        _ if receipt.agent == agent => String::new(),
        (Some(chosen), Some(own)) => format!(
            "; {agent} ranked lower: {} ({}: {})",
            own.reason, chosen.agent, chosen.reason
        ),
        (None, Some(own)) => format!("; {agent} ranked lower: {}", own.reason),
        (_, None) => String::new(),
    }
}

/// Returns suggested commands for the causes that a supervisor can fix.
fn nexts(explained: &api::ExplainAgentResponse, agent: &str) -> Vec<String> {
    use idle_cause::Kind;
    let set = |cause: &&IdleCause| cause.kind() == Kind::NotReady && !cause.staff.is_empty();
    let mut all = Vec::new();
    if explained.causes.iter().any(|cause| set(&cause)) {
        all.push(format!("antiphon agent set {agent} --ready --reason TEXT"));
    }
    let paused = explained.work.iter();
    let paused = paused.filter(|work| work.why() == WhyNot::QueuePaused);
    all.extend(paused.map(|work| format!("antiphon queue resume {} --reason TEXT", work.queue)));
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(kind: idle_cause::Kind, staff: &str) -> IdleCause {
        IdleCause {
            kind: kind.into(),
            reason: "training".into(),
            staff: staff.into(),
            why: "new product".into(),
            for_ms: 240_000,
        }
    }

    #[test]
    fn describes_idle_causes() {
        use idle_cause::Kind;
        let said = |kind, staff| cause_sentence(&cause(kind, staff), "ana", &[]);
        assert_eq!(
            said(Kind::NotReady, "mia"),
            "mia set ana to not ready 4 min ago: training. Reason: new product."
        );
        let lunch = IdleCause {
            why: "training".into(),
            ..cause(Kind::NotReady, "mia")
        };
        assert_eq!(
            cause_sentence(&lunch, "ana", &[]),
            "mia set ana to not ready 4 min ago: training."
        );
        assert_eq!(
            said(Kind::NotReady, ""),
            "ana has been not ready for 4 min: training."
        );
        assert_eq!(
            said(Kind::LoggedOut, ""),
            "ana has been logged out for 4 min."
        );
        assert_eq!(
            said(Kind::Unreachable, ""),
            "ana's client has been unreachable for 4 min."
        );
    }

    #[test]
    fn unchosen_agent_is_compared_with_chosen_agent() {
        let considered = |agent: &str, reason: &str| api::AgentConsidered {
            agent: agent.into(),
            reason: reason.into(),
        };
        let receipt = api::Receipt {
            agent: "ana".into(),
            considered: vec![
                considered("ana", "idle for 60 s"),
                considered("ben", "idle for 20 s"),
            ],
            ..Default::default()
        };
        assert_eq!(
            came_after(&receipt, "ben"),
            "; ben ranked lower: idle for 20 s (ana: idle for 60 s)"
        );
        assert_eq!(came_after(&receipt, "ana"), "");
        assert_eq!(came_after(&receipt, "cem"), "");
    }

    #[test]
    fn empty_queues_message_mentions_unreachable_cells() {
        let nothing = cause(idle_cause::Kind::NothingWaits, "");
        let said = |silent: &[String]| cause_sentence(&nothing, "ana", silent);
        assert_eq!(said(&[]), "No conversations are waiting.");
        assert_eq!(
            said(&["fra-c1".to_owned()]),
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
            why: WhyNot::OthersFirst.into(),
            ..Default::default()
        }]);
        let row: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(
            row.join(" "),
            "fra-c1 sales web 9 eligible, but that cell's agents go first"
        );
    }

    #[test]
    fn describes_backoffs_and_missing_requirements() {
        let pause = |ends_in_ms, not_responding| {
            pause_sentence(&api::AgentPause {
                channel: "web".into(),
                misses: 2,
                ends_in_ms,
                not_responding,
            })
        };
        assert_eq!(
            pause(0, true),
            "Not responding on web: missed 2 consecutive offers."
        );
        assert_eq!(
            pause(9_000, false),
            "Offers on web resume in 9 s (backoff after a missed offer)."
        );
        let lacks = api::WaitingWork {
            why: WhyNot::Lacks.into(),
            lacks: Some(api::Requirement {
                kind: "language".into(),
                name: "de".into(),
                level: 3,
            }),
            ..Default::default()
        };
        assert_eq!(work_words(&lacks), "lacks language de 3");
    }

    #[test]
    fn suggests_commands_to_undo_supervisor_overrides() {
        use idle_cause::Kind;
        let mut explained = api::ExplainAgentResponse {
            causes: vec![cause(Kind::NotReady, "mia")],
            ..Default::default()
        };
        explained.work = vec![api::WaitingWork {
            queue: "sales".into(),
            why: WhyNot::QueuePaused.into(),
            ..Default::default()
        }];
        assert_eq!(
            nexts(&explained, "ana"),
            [
                "antiphon agent set ana --ready --reason TEXT",
                "antiphon queue resume sales --reason TEXT"
            ]
        );
    }
}
