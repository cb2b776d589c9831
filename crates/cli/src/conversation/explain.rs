//! `antiphon conversation explain`: explains why a conversation is waiting and how it was routed.
//!
//! The cluster determines the causes. This module prints every one of them as a sentence, followed
//! by the conversation's history and suggested commands.

use client::api::{self, ConversationState, WaitCause, WhyNot, wait_cause};

use super::{author_word, flagged, known_words, state_word};
use crate::args::Output;
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{ago, clock, columns, counted, indented, or_dash, span};

pub async fn run(reach: &Reach, conversation_id: String) -> Result<Exit, Failure> {
    let request = api::ExplainConversationRequest { conversation_id };
    let supervisor = reach.client.supervisor();
    let explained = supervisor.explain_conversation(request).await?;
    if reach.output == Output::Json {
        json::print("ExplainConversationResponse", &explained)?;
        return Ok(Exit::Ok);
    }
    print(&explained);
    eprintln!("as of log index {}", explained.applied_index);
    Ok(Exit::Ok)
}

fn print(explained: &api::ExplainConversationResponse) {
    let one = explained.conversation.clone().unwrap_or_default();
    outln!(
        "CONVERSATION  {}   {}   {}",
        one.conversation_id,
        flagged(&one),
        span(one.age_ms)
    );
    outln!("  {}", stands(&one, explained));
    if !one.attributes.is_empty() {
        outln!("  Customer attributes: {}.", known_words(&one));
    }
    if !explained.causes.is_empty() {
        outln!("WHY IT IS WAITING");
        for cause in &explained.causes {
            outln!("  {}", cause_sentence(cause, &one, own_cell(explained)));
        }
        outln!("  {}", staffing(explained));
        explained
            .cells
            .iter()
            .for_each(|cell| outln!("  {}", elsewhere(cell)));
        print_agents(explained);
    }
    outln!("HISTORY");
    for line in history(explained) {
        outln!("  {line}");
    }
    for next in nexts(explained) {
        outln!("try: {next}");
    }
}

/// Describes the conversation's current state in one sentence.
fn stands(one: &api::ConversationSummary, explained: &api::ExplainConversationResponse) -> String {
    let since = clock(explained.state_ms);
    let (queue, agent) = (&one.queue, &one.agent);
    match one.state() {
        _ if one.quarantined => {
            format!("Quarantined for {since}, waiting for a supervisor.")
        }
        ConversationState::Queued => format!(
            "Waiting in queue {queue} at position {} of {} for {since}.",
            one.position, explained.line
        ),
        ConversationState::Offered => {
            format!("Offered to {} for {since}.", asked(one, explained))
        }
        ConversationState::Active => format!("Active with {agent} for {since}."),
        ConversationState::OnHold => format!("On hold with {agent} for {since}."),
        ConversationState::WrapUp => format!("Ended; {agent} has been in wrap-up for {since}."),
        ConversationState::Closed | ConversationState::Abandoned => {
            format!("Ended {since} ago.")
        }
        state => format!("In state {} in queue {queue} for {since}.", state_word(state)),
    }
}

/// Returns the names of the agents with a pending offer. There are several if the queue makes
/// simultaneous offers.
fn asked(one: &api::ConversationSummary, explained: &api::ExplainConversationResponse) -> String {
    let last = explained.receipts.last().map(|receipt| receipt.log_index);
    let made = explained.receipts.iter();
    let open = made.filter(|receipt| Some(receipt.log_index) == last && receipt.outcome.is_empty());
    let names: Vec<&str> = open.map(|receipt| &*receipt.agent).collect();
    match names.is_empty() {
        true => one.agent.clone(),
        false => names.join(", "),
    }
}

/// Returns the conversation's home cell if the cluster has other cells. Agent counts then apply
/// only to that cell.
fn own_cell(explained: &api::ExplainConversationResponse) -> Option<&str> {
    (!explained.cells.is_empty()).then_some(&*explained.cell)
}

/// Describes one reason why the conversation is waiting.
fn cause_sentence(cause: &WaitCause, one: &api::ConversationSummary, cell: Option<&str>) -> String {
    use wait_cause::Kind;
    let (queue, agent, staff) = (&one.queue, &cause.agent, &cause.staff);
    match cause.kind() {
        Kind::SetAside => format!(
            "It was quarantined after an internal error at log index {}; a supervisor must unquarantine it.",
            cause.log_index
        ),
        Kind::PausedBySupervisor => format!(
            "{staff} paused queue {queue} {}: {}.",
            ago(cause.ms),
            cause.reason.trim_end_matches('.')
        ),
        Kind::PausedByPlan => format!("Queue {queue} is paused in the routing configuration."),
        Kind::KeptForAgent => format!("It is reserved for {agent} for another {}.", span(cause.ms)),
        Kind::OwnLine => format!("It is waiting in {agent}'s personal queue."),
        Kind::NobodyEligible => "No agent in the routing configuration meets its requirements.".to_owned(),
        Kind::NobodyLoggedIn => nobody(cell, "logged in"),
        Kind::NobodyFree => nobody(cell, "available"),
        Kind::BehindOthers => {
            let ahead = counted(cause.ahead, "conversation is", "conversations are");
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
fn nobody(cell: Option<&str>, who: &str) -> String {
    match cell {
        Some(cell) => format!("In its home cell {cell}, no eligible agent is {who}."),
        None => format!("No eligible agent is {who}."),
    }
}

/// Describes whether another cell has agents available for the conversation.
fn elsewhere(there: &api::CellVerdict) -> String {
    let cell = &there.cell;
    if !there.answered {
        return format!("Cell {cell} did not respond.");
    }
    let waiting = match there.waiting {
        0 => String::new(),
        waiting => format!("; {waiting} waiting in the same queue there"),
    };
    match (there.staffed, there.idle) {
        (false, _) => format!("No eligible agent is logged in to cell {cell}{waiting}."),
        (true, 0) => format!("No eligible agent is available in cell {cell}{waiting}."),
        (true, idle) => format!(
            "Cell {cell} has capacity for {}{waiting}.",
            counted(idle.into(), "such conversation", "such conversations")
        ),
    }
}

/// Describes the conversation's requirements and how many agents meet them.
fn staffing(explained: &api::ExplainConversationResponse) -> String {
    // The default pool is implied, so omit it.
    let special = explained.requires.iter().filter(|one| one.name != "frontline");
    let special: Vec<String> = special.map(requirement).collect();
    let needs = match special.is_empty() {
        true => "It has no special requirements".to_owned(),
        false => format!("It requires {}", special.join(", ")),
    };
    let more = match explained.widens_in_ms {
        0 => String::new(),
        ms => format!(" It overflows to more agents in {}.", span(ms)),
    };
    let to = own_cell(explained).map_or(String::new(), |cell| format!(" to cell {cell}"));
    format!(
        "{needs}; {} eligible, {} logged in{to}.{more}",
        counted(explained.eligible.into(), "agent", "agents"),
        explained.logged_in
    )
}

/// Formats an agent requirement, such as `skill law 2`, `site fra, iad` or `tier 2 or lower`.
pub fn requirement(one: &api::Requirement) -> String {
    match one.kind.as_str() {
        "skill" | "language" => format!("{} {} {}", one.kind, one.name, one.level),
        "tier" => format!("tier {} or lower", one.level),
        kind => format!("{kind} {}", one.name),
    }
}

fn print_agents(explained: &api::ExplainConversationResponse) {
    if explained.agents.is_empty() {
        return;
    }
    let mut table = columns(&["AGENT", "LOAD>", "WHY NOT OFFERED"]);
    for verdict in &explained.agents {
        let agent = verdict.agent.clone().unwrap_or_default();
        let why = verdict_words(verdict, &agent);
        let load = format!("{}/{}", agent.used, agent.capacity);
        table.add_row([agent.agent, load, why]);
    }
    out!("{}", indented(&table));
    if explained.agents_more > 0 {
        outln!("  and {} more", explained.agents_more);
    }
}

fn verdict_words(verdict: &api::AgentVerdict, agent: &api::AgentSummary) -> String {
    let intent = agent.intent.clone().unwrap_or_default();
    let word = why_words(verdict.why());
    let set_by = match agent.set_by.as_str() {
        "" => String::new(),
        staff => format!(", set by {staff}"),
    };
    match verdict.why() {
        WhyNot::NotReady if !intent.reason.is_empty() => {
            format!("{word}: {}{set_by}", intent.reason)
        }
        _ if verdict.ends_in_ms > 0 => format!("{word} ({} left)", span(verdict.ends_in_ms)),
        _ => word.to_owned(),
    }
}

/// Returns a short phrase that explains why an agent is not offered a conversation.
pub fn why_words(why: WhyNot) -> &'static str {
    match why {
        WhyNot::Unspecified => "eligible for the next offer",
        WhyNot::NotReady => "not ready",
        WhyNot::Unreachable => "logged out or disconnected",
        WhyNot::AtCapacity => "at capacity",
        WhyNot::NotResponding => "not responding",
        WhyNot::BackOff => "backing off after a missed offer",
        WhyNot::Declined => "declined or was removed from it",
        WhyNot::Retired => "no longer in the routing configuration",
        WhyNot::Lacks => "lacks",
        WhyNot::QueuePaused => "queue is paused",
        WhyNot::KeptForOthers => "reserved for other agents",
        WhyNot::OffShift => "off shift or near end of shift",
        WhyNot::Residency => "excluded by data residency",
        WhyNot::Contract => {
            "outsourcer contract limit reached (outsourced_max, outsourced_per_hour)"
        }
        WhyNot::OthersFirst => "eligible, but that cell's agents go first",
        WhyNot::Ramp => "ramping up after login",
    }
}

/// Returns routing decisions and state changes as lines in chronological order.
fn history(explained: &api::ExplainConversationResponse) -> Vec<String> {
    let now = explained.at_ms;
    let since = |at_ms: u64| format!("{:>10}", ago(now.saturating_sub(at_ms)));
    let mut lines: Vec<(u64, u64, String)> = Vec::new();
    for (nth, item) in (0..).zip(&explained.changes) {
        if let Some(api::item::Content::Change(change)) = &item.content {
            let line = format!("{}  {}", since(item.at_ms), change_words(change));
            lines.push((item.at_ms, nth, line));
        }
    }
    for (nth, receipt) in (1_000..).zip(&explained.receipts) {
        let mut begin = format!("{}  ", since(receipt.at_ms));
        for words in receipt_lines(receipt) {
            lines.push((receipt.at_ms, nth, format!("{begin}{words}")));
            begin = " ".repeat(begin.len());
        }
    }
    lines.sort_by_key(|(at_ms, nth, _)| (*at_ms, *nth));
    lines.into_iter().map(|(_, _, line)| line).collect()
}

/// Returns a short description of a state change in the transcript.
pub fn change_words(change: &api::Change) -> String {
    use api::change::Kind;
    let (by, text) = (author_word(change.by.as_ref()), &change.text);
    let because = |what: &str| match text.as_str() {
        "" => what.to_owned(),
        reason => format!("{what}: {reason}"),
    };
    match change.kind() {
        Kind::Opened => "opened".to_owned(),
        Kind::Joined => format!("{by} joined"),
        Kind::Requeued => because("requeued"),
        Kind::Held => because("on hold"),
        Kind::Resumed => "resumed".to_owned(),
        Kind::Transferred => format!("transferred to {text}"),
        Kind::Continued => format!("continued as {}", change.conversation_id),
        Kind::Closed => format!("closed by {by}"),
        Kind::Abandoned => "abandoned by the customer".to_owned(),
        Kind::Notice => because("notice"),
        Kind::HandedOff => "handed off by the bot".to_owned(),
        Kind::Left => format!("{by} left"),
        Kind::Unspecified => because("a change that this CLI version does not recognize"),
    }
}

/// Formats a routing decision, followed by one line for each top candidate, each skipped agent and
/// each cell that was considered.
pub fn receipt_lines(receipt: &api::Receipt) -> Vec<String> {
    let mut lines = vec![receipt_words(receipt)];
    if receipt.considered.len() > 1 {
        lines.extend(receipt.considered.iter().map(|one| {
            let before = if one.agent == receipt.agent {
                ""
            } else {
                "runner-up "
            };
            format!("  {before}{}: {}", one.agent, one.reason)
        }));
    }
    let excluded = receipt.excluded.iter();
    lines.extend(excluded.map(|one| format!("  skipped {}: {}", one.agent, one.reason)));
    if receipt.excluded_more > 0 {
        lines.push(format!("  and {} more", receipt.excluded_more));
    }
    lines.extend(receipt.cells.iter().map(|one| {
        let verdict = if one.asked { "chose" } else { "skipped" };
        format!("  {verdict} cell {}: {}", one.cell, one.reason)
    }));
    if receipt.cells_more > 0 {
        let more = counted(receipt.cells_more.into(), "more cell", "more cells");
        lines.push(format!("  and {more}"));
    }
    lines
}

/// Summarizes a routing decision on one line.
pub fn receipt_words(receipt: &api::Receipt) -> String {
    let agent = or_dash(&receipt.agent);
    let rule = or_dash(&receipt.rule);
    let step = match receipt.widened {
        0 => String::new(),
        step => format!(", overflow step {step}"),
    };
    let at = format!(
        "log index {}, routing v{}{step}",
        receipt.log_index, receipt.plan_version
    );
    let what = match (receipt.decision.as_str(), receipt.to_queue.as_str()) {
        ("offered", _) => format!(
            "offered to {agent}: {rule}, {} available ({at})",
            receipt.candidates
        ),
        ("preferred", _) => format!("offered to {agent}: {rule} ({at})"),
        ("transferred", "") | ("assigned", _) => format!("{} to {agent} ({at})", receipt.decision),
        ("transferred", queue) => format!("transferred to queue {queue} ({at})"),
        ("kept", _) => format!("placed in {agent}'s personal queue ({at})"),
        ("sorted", "") => format!("kept in its queue despite the classification of its first message ({at})"),
        ("sorted", queue) => format!("moved to queue {queue} by the classification of its first message ({at})"),
        ("taken", _) => format!("accepted {rule} ({at})"),
        (decision, _) => format!("{decision} ({at})"),
    };
    let by = match receipt.by.as_ref() {
        Some(by) if receipt.why.is_empty() => format!(", by {}", author_word(Some(by))),
        Some(by) => format!(", by {}: {}", author_word(Some(by)), receipt.why),
        None if receipt.why.is_empty() => String::new(),
        None => format!(": {}", receipt.why),
    };
    let ended = match (receipt.outcome.as_str(), receipt.declined.as_str()) {
        ("", _) => String::new(),
        (outcome, "") => format!("; {outcome}"),
        (outcome, reason) => format!("; {outcome}: {reason}"),
    };
    format!("{what}{by}{ended}")
}

/// Returns suggested commands for the causes that a supervisor can act on.
fn nexts(explained: &api::ExplainConversationResponse) -> Vec<String> {
    use wait_cause::Kind;
    let one = explained.conversation.clone().unwrap_or_default();
    let id = &one.conversation_id;
    let next = |cause: &WaitCause| match cause.kind() {
        Kind::SetAside => Some(format!("antiphon conversation unquarantine {id} --reason TEXT")),
        Kind::PausedBySupervisor => {
            Some(format!("antiphon queue resume {} --reason TEXT", one.queue))
        }
        Kind::PausedByPlan => Some("antiphon routing show".to_owned()),
        Kind::OwnLine => Some(format!("antiphon conversation requeue {id} --reason TEXT")),
        Kind::NobodyEligible => Some("antiphon routing show".to_owned()),
        Kind::NobodyLoggedIn | Kind::NobodyFree => Some("antiphon agent list".to_owned()),
        Kind::KeptForAgent | Kind::BehindOthers | Kind::Residency | Kind::Unspecified => None,
    };
    let mut all: Vec<String> = explained.causes.iter().filter_map(next).collect();
    all.dedup();
    all
}

#[cfg(test)]
#[path = "explain_test.rs"]
mod explain_test;
