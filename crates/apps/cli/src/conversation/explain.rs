//! `antiphon conversation explain`: explains why a conversation is waiting and how it was routed.
//!
//! The cluster determines the causes. This module prints every one of them as a sentence, followed
//! by the conversation's history and suggested commands.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::labels::{state_label, state_with_flags};
use cli_services::support::table::{
    format_ago, format_clock, format_duration, new_table, or_dash, pluralize, render_table,
};
use client::api::{self, ConversationState, IneligibleReason, WaitCause, wait_cause};

use super::{format_attributes, format_author};

pub async fn run(conn: &CliConnection, conversation_id: String) -> Result<Exit, CliError> {
    conn.show(api::ExplainConversationRequest { conversation_id }, |explanation| {
        print(&explanation);
        eprintln!("as of log index {}", explanation.applied_index);
    })
    .await
}

fn print(explanation: &api::ExplainConversationResponse) {
    let entry = explanation.conversation.clone().unwrap_or_default();
    outln!(
        "CONVERSATION  {}   {}   {}",
        entry.conversation_id,
        state_with_flags(&entry),
        format_duration(entry.age_ms)
    );
    outln!("  {}", describe_state(&entry, explanation));
    if !entry.attributes.is_empty() {
        outln!("  Customer attributes: {}.", format_attributes(&entry));
    }
    if !explanation.causes.is_empty() {
        outln!("WHY IT IS WAITING");
        for cause in &explanation.causes {
            outln!("  {}", describe_wait_cause(cause, &entry, home_cell(explanation)));
        }
        outln!("  {}", describe_staffing(explanation));
        explanation.cells.iter().for_each(|cell| outln!("  {}", describe_remote_cell(cell)));
        print_agents(explanation);
    }
    outln!("HISTORY");
    for line in history_lines(explanation) {
        outln!("  {line}");
    }
    for next in suggested_commands(explanation) {
        outln!("try: {next}");
    }
}

/// Describes the conversation's current state in one sentence.
fn describe_state(
    entry: &api::ConversationSummary,
    explanation: &api::ExplainConversationResponse,
) -> String {
    let since = format_clock(explanation.time_in_state_ms);
    let (queue, agent) = (&entry.queue, &entry.agent);
    match entry.state() {
        _ if entry.quarantined => {
            format!("Quarantined for {since}, waiting for a supervisor.")
        }
        ConversationState::Bot => format!("With the bot for {since}, and not in a queue yet."),
        ConversationState::Queued if entry.asynchronous && entry.position == 0 => {
            format!("Waiting in the backlog of queue {queue}, behind its live chats, for {since}.")
        }
        ConversationState::Queued => format!(
            "Waiting in queue {queue} at position {} of {} for {since}.",
            entry.position, explanation.queue_depth
        ),
        ConversationState::Offered => {
            format!("Offered to {} for {since}.", offered_agents(entry, explanation))
        }
        ConversationState::Active => format!("Active with {agent} for {since}."),
        ConversationState::OnHold => format!("On hold with {agent} for {since}."),
        ConversationState::WrapUp => format!("Ended; {agent} has been in wrap-up for {since}."),
        ConversationState::Closed | ConversationState::Abandoned => {
            format!("Ended {since} ago.")
        }
        state => format!("In state {} in queue {queue} for {since}.", state_label(state)),
    }
}

/// Returns the names of the agents with a pending offer. There are several if the queue makes
/// simultaneous offers.
fn offered_agents(
    entry: &api::ConversationSummary,
    explanation: &api::ExplainConversationResponse,
) -> String {
    let last = explanation.routing_decisions.last().map(|decision| decision.log_index);
    let decisions = explanation.routing_decisions.iter();
    let open = decisions
        .filter(|decision| Some(decision.log_index) == last && decision.outcome.is_empty());
    let names: Vec<&str> = open.map(|decision| &*decision.agent).collect();
    if names.is_empty() { entry.agent.clone() } else { names.join(", ") }
}

/// Returns the cell that owns the conversation if the cluster has other cells. The explanation's
/// agent counts then apply only to that cell.
fn home_cell(explanation: &api::ExplainConversationResponse) -> Option<&str> {
    (!explanation.cells.is_empty()).then_some(&*explanation.cell)
}

/// Describes one reason why the conversation is waiting.
fn describe_wait_cause(
    cause: &WaitCause,
    entry: &api::ConversationSummary,
    cell: Option<&str>,
) -> String {
    use wait_cause::Kind;
    let (queue, agent, supervisor) = (&entry.queue, &cause.agent, &cause.supervisor);
    match cause.kind() {
        Kind::Quarantined => format!(
            "It was quarantined after an internal error at log index {}; a supervisor must unquarantine it.",
            cause.log_index
        ),
        Kind::PausedBySupervisor => format!(
            "{supervisor} paused queue {queue} {}: {}.",
            format_ago(cause.duration_ms),
            cause.reason.trim_end_matches('.')
        ),
        Kind::PausedByConfig => format!("Queue {queue} is paused in the routing configuration."),
        Kind::PickOnly => format!("Queue {queue} makes no offers. An agent must pick it."),
        Kind::Unrouted => "Its ticket's rules have not chosen a queue that exists.".to_owned(),
        Kind::Answered => "It is answered, and is offered again if the customer writes.".to_owned(),
        Kind::AssignedToNonAgent => "Its ticket's assignee is not an agent.".to_owned(),
        Kind::PreferredAgent => format!(
            "It is reserved for {agent} for another {}.",
            format_duration(cause.duration_ms)
        ),
        Kind::PersonalQueue => format!("It is waiting in {agent}'s personal queue."),
        Kind::NoEligibleAgents => {
            "No agent in the routing configuration meets its requirements.".to_owned()
        }
        Kind::NoAgentsLoggedIn => no_eligible_agent(cell, "logged in"),
        Kind::NoAgentsAvailable => no_eligible_agent(cell, "available"),
        Kind::BehindOthers => {
            let ahead = pluralize(cause.ahead, "conversation is", "conversations are");
            format!("{ahead} ahead of it in the queue.")
        }
        Kind::Residency => format!(
            "Data residency limits it to agents at {}, even during an outage.",
            cause.sites.join(", ")
        ),
        Kind::Unspecified => {
            "The cluster reported a reason that this CLI version does not recognize.".to_owned()
        }
    }
}

/// Reports that no eligible agent is in the given `state`, either in `cell` or in the whole
/// cluster.
fn no_eligible_agent(cell: Option<&str>, state: &str) -> String {
    match cell {
        Some(cell) => format!("In its home cell {cell}, no eligible agent is {state}."),
        None => format!("No eligible agent is {state}."),
    }
}

/// Describes whether another cell has agents available for the conversation.
fn describe_remote_cell(remote: &api::CellAvailability) -> String {
    let cell = &remote.cell;
    if !remote.responded {
        return format!("Cell {cell} did not respond.");
    }
    let waiting = match remote.waiting {
        0 => String::new(),
        waiting => format!("; {waiting} waiting in the same queue there"),
    };
    match (remote.staffed, remote.idle_capacity) {
        (false, _) => format!("No eligible agent is logged in to cell {cell}{waiting}."),
        (true, 0) => format!("No eligible agent is available in cell {cell}{waiting}."),
        (true, idle) => format!(
            "Cell {cell} has capacity for {}{waiting}.",
            pluralize(idle.into(), "such conversation", "such conversations")
        ),
    }
}

/// Describes the conversation's requirements and how many agents meet them.
fn describe_staffing(explanation: &api::ExplainConversationResponse) -> String {
    // The default pool is implied, so omit it.
    let special = explanation.requires.iter().filter(|entry| entry.name != "frontline");
    let special: Vec<String> = special.map(format_requirement).collect();
    let needs = if special.is_empty() {
        "It has no special requirements".to_owned()
    } else {
        format!("It requires {}", special.join(", "))
    };
    let more = match explanation.next_overflow_in_ms {
        0 => String::new(),
        ms => format!(" It overflows to more agents in {}.", format_duration(ms)),
    };
    let to = home_cell(explanation).map_or(String::new(), |cell| format!(" to cell {cell}"));
    format!(
        "{needs}; {} eligible, {} logged in{to}.{more}",
        pluralize(explanation.eligible.into(), "agent", "agents"),
        explanation.logged_in
    )
}

/// Formats a requirement that an agent must meet, such as `skill law 2` (a minimum level), `site
/// fra, iad` (allowed sites) or `tier 2 or lower`.
pub fn format_requirement(entry: &api::Requirement) -> String {
    match entry.kind.as_str() {
        "skill" | "language" => format!("{} {} {}", entry.kind, entry.name, entry.level),
        "tier" => format!("tier {} or lower", entry.level),
        kind => format!("{kind} {}", entry.name),
    }
}

fn print_agents(explanation: &api::ExplainConversationResponse) {
    if explanation.agents.is_empty() {
        return;
    }
    let mut table = new_table(&["AGENT", "CHATS>", "WHY NOT OFFERED"]);
    for verdict in &explanation.agents {
        let agent = verdict.agent.clone().unwrap_or_default();
        let why = describe_verdict(verdict, &agent);
        let load = format!("{} of {}", agent.chats, agent.chats_max);
        table.add_row([agent.agent, load, why]);
    }
    out!("{}", render_table(&table));
    if explanation.agents_omitted > 0 {
        outln!("  and {} more", explanation.agents_omitted);
    }
}

fn describe_verdict(verdict: &api::AgentEligibility, agent: &api::AgentSummary) -> String {
    let status = agent.status.clone().unwrap_or_default();
    let label = ineligible_reason_label(verdict.ineligible_reason());
    let set_by = match agent.status_set_by.as_str() {
        "" => String::new(),
        supervisor => format!(", set by {supervisor}"),
    };
    match verdict.ineligible_reason() {
        IneligibleReason::NotReady if !status.reason.is_empty() => {
            format!("{label}: {}{set_by}", status.reason)
        }
        _ if verdict.ends_in_ms > 0 => {
            format!("{label} ({} left)", format_duration(verdict.ends_in_ms))
        }
        _ => label.to_owned(),
    }
}

/// Returns a short phrase that explains why an agent is not offered a conversation.
pub fn ineligible_reason_label(why: IneligibleReason) -> &'static str {
    match why {
        IneligibleReason::Unspecified => "eligible for the next offer",
        IneligibleReason::NotReady => "not ready",
        IneligibleReason::Unreachable => "logged out or disconnected",
        IneligibleReason::AtCapacity => "at capacity",
        IneligibleReason::NotResponding => "not responding",
        IneligibleReason::Backoff => "backing off after a missed offer",
        IneligibleReason::Declined => "declined or was removed from it",
        IneligibleReason::NotConfigured => "no longer in the routing configuration",
        IneligibleReason::MissingRequirement => "lacks",
        IneligibleReason::QueuePaused => "queue is paused",
        IneligibleReason::PickOnly => "queue makes no offers",
        IneligibleReason::WaitingForOtherAgent => "reserved for other agents",
        IneligibleReason::OffShift => {
            "off shift, near end of shift, on a break or at the daily limit"
        }
        IneligibleReason::Residency => "excluded by data residency",
        IneligibleReason::ContractLimit => {
            "outsourcer contract limit reached (outsourced_max, outsourced_per_hour)"
        }
        IneligibleReason::LocalAgentsFirst => "eligible, but that cell's agents go first",
        IneligibleReason::LoginRampUp => "ramping up after login",
        IneligibleReason::KeptForCall => "needed for a waiting call",
    }
}

/// Returns routing decisions and state changes as lines in chronological order.
fn history_lines(explanation: &api::ExplainConversationResponse) -> Vec<String> {
    let now = explanation.at_ms;
    let since = |at_ms: u64| format!("{:>10}", format_ago(now.saturating_sub(at_ms)));
    let mut lines: Vec<(u64, u64, String)> = Vec::new();
    for (nth, item) in (0..).zip(&explanation.changes) {
        if let Some(api::transcript_item::Content::Change(change)) = &item.content {
            let line = format!("{}  {}", since(item.at_ms), describe_change(change));
            lines.push((item.at_ms, nth, line));
        }
    }
    for (nth, decision) in (1_000..).zip(&explanation.routing_decisions) {
        let mut prefix = format!("{}  ", since(decision.at_ms));
        for text in decision_lines(decision) {
            lines.push((decision.at_ms, nth, format!("{prefix}{text}")));
            prefix = " ".repeat(prefix.len());
        }
    }
    lines.sort_by_key(|(at_ms, nth, _)| (*at_ms, *nth));
    lines.into_iter().map(|(_, _, line)| line).collect()
}

/// Returns a short description of a state change in the transcript.
pub fn describe_change(change: &api::ConversationChange) -> String {
    use api::conversation_change::Kind;
    let (by, text) = (format_author(change.by.as_ref()), &change.text);
    let with_reason = |what: &str| match text.as_str() {
        "" => what.to_owned(),
        reason => format!("{what}: {reason}"),
    };
    match change.kind() {
        Kind::Joined => format!("{by} joined"),
        Kind::Requeued => with_reason("requeued"),
        Kind::Held => with_reason("on hold"),
        Kind::Resumed => "resumed".to_owned(),
        Kind::Transferred => format!("transferred to {text}"),
        Kind::Closed => format!("closed by {by}"),
        Kind::Abandoned => "abandoned by the customer".to_owned(),
        Kind::Notice => with_reason("notice"),
        Kind::Unspecified => with_reason("a change that this CLI version does not recognize"),
    }
}

/// Formats a routing decision, followed by one line for each top candidate, each skipped agent and
/// each cell that was considered.
pub fn decision_lines(decision: &api::RoutingDecision) -> Vec<String> {
    let mut lines = vec![describe_decision(decision)];
    if decision.considered.len() > 1 {
        lines.extend(decision.considered.iter().map(|entry| {
            let role = if entry.agent == decision.agent { "" } else { "runner-up " };
            format!("  {role}{}: {}", entry.agent, entry.reason)
        }));
    }
    let excluded = decision.excluded.iter();
    lines.extend(excluded.map(|entry| format!("  skipped {}: {}", entry.agent, entry.reason)));
    if decision.excluded_omitted > 0 {
        lines.push(format!("  and {} more", decision.excluded_omitted));
    }
    let cells = decision.cells.iter();
    lines.extend(cells.map(|entry| format!("  cell {}: {}", entry.cell, entry.reason)));
    if decision.cells_omitted > 0 {
        let more = pluralize(decision.cells_omitted.into(), "more cell", "more cells");
        lines.push(format!("  and {more}"));
    }
    lines
}

/// Summarizes a routing decision on one line.
pub fn describe_decision(receipt: &api::RoutingDecision) -> String {
    let agent = or_dash(&receipt.agent);
    let rule = or_dash(&receipt.rule);
    let step = match receipt.overflow_level {
        0 => String::new(),
        step => format!(", overflow step {step}"),
    };
    let at = format!(
        "log index {}, routing v{}{step}",
        receipt.log_index, receipt.routing_config_version
    );
    let what = match (receipt.decision.as_str(), receipt.to_queue.as_str()) {
        ("offered", _) => {
            format!("offered to {agent}: {rule}, {} available ({at})", receipt.candidates)
        }
        ("preferred", _) => format!("offered to {agent}: {rule} ({at})"),
        ("transferred", "") | ("assigned", _) => format!("{} to {agent} ({at})", receipt.decision),
        ("transferred", queue) => format!("transferred to queue {queue} ({at})"),
        ("personal_queue", _) => format!("placed in {agent}'s personal queue ({at})"),
        ("classified", "") => {
            format!("kept in its queue despite the classification of its first message ({at})")
        }
        ("classified", queue) => {
            format!("moved to queue {queue} by the classification of its first message ({at})")
        }
        ("accepted", _) => format!("accepted {rule} ({at})"),
        (decision, _) => format!("{decision} ({at})"),
    };
    let by = match receipt.by.as_ref() {
        Some(by) if receipt.reason.is_empty() => format!(", by {}", format_author(Some(by))),
        Some(by) => format!(", by {}: {}", format_author(Some(by)), receipt.reason),
        None if receipt.reason.is_empty() => String::new(),
        None => format!(": {}", receipt.reason),
    };
    let ended = match (receipt.outcome.as_str(), receipt.decline_reason.as_str()) {
        ("", _) => String::new(),
        (outcome, "") => format!("; {outcome}"),
        (outcome, reason) => format!("; {outcome}: {reason}"),
    };
    format!("{what}{by}{ended}")
}

/// Returns suggested commands for the causes that a supervisor can act on.
fn suggested_commands(explanation: &api::ExplainConversationResponse) -> Vec<String> {
    use wait_cause::Kind;
    let entry = explanation.conversation.clone().unwrap_or_default();
    let id = &entry.conversation_id;
    let next = |cause: &WaitCause| match cause.kind() {
        Kind::Quarantined => Some(format!("antiphon conversation unquarantine {id} --reason TEXT")),
        Kind::PausedBySupervisor => {
            Some(format!("antiphon queue resume {} --reason TEXT", entry.queue))
        }
        Kind::PausedByConfig | Kind::PickOnly => Some("antiphon routing show".to_owned()),
        Kind::PersonalQueue => Some(format!("antiphon conversation requeue {id} --reason TEXT")),
        Kind::NoEligibleAgents => Some("antiphon routing show".to_owned()),
        Kind::NoAgentsLoggedIn | Kind::NoAgentsAvailable => Some("antiphon agent list".to_owned()),
        Kind::PreferredAgent
        | Kind::BehindOthers
        | Kind::Unrouted
        | Kind::Answered
        | Kind::AssignedToNonAgent
        | Kind::Residency
        | Kind::Unspecified => None,
    };
    let mut commands: Vec<String> = explanation.causes.iter().filter_map(next).collect();
    commands.dedup();
    commands
}

#[cfg(test)]
mod explain_test;
