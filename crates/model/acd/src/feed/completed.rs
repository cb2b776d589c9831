//! The `conversation.completed` event, which summarizes a conversation for reports.
//!
//! It is emitted when the conversation ends for the customer. If wrap-up follows, it is emitted again
//! when that ends, and the second event supersedes the first. Waits and outcomes describe the last
//! queue, as in the archive's daily totals.
//!
//! Every event has `queue` and `account`, and `asynchronous` and `synthetic` if they are true. Times
//! are in milliseconds. A flag is `true` or absent.
//!
//! | Fact | Meaning | Present |
//! | --- | --- | --- |
//! | `openedWallMs` | When it was opened, in Unix time | Always |
//! | `channel` | The channel | Always |
//! | `region` | The site of the channel account | Always |
//! | `site` | The site of the edge that opened it | Always |
//! | `outcome` | `answered`, `abandoned`, `left_message` (even if answered later), `bot` (it never left the bot) or `other` | Always |
//! | `bot` | A bot took part | Flag |
//! | `queued` | It entered a queue | Flag |
//! | `waitMs` | The wait in the last queue | If queued |
//! | `thresholdMs` | The queue's service level threshold | If queued |
//! | `definition` | The service level definition, from 1 to 6 | If queued |
//! | `shortAbandon` | It was abandoned within the channel's short-abandon time | Flag |
//! | `agent` | The last agent who accepted it | If one did |
//! | `agentSite`, `team` | That agent's site and team | If known |
//! | `firstResponseMs` | From opening to the first message of any agent | If one wrote |
//! | `firstReplyMs` | From the last agent's accepting to their first message | If they wrote |
//! | `handleMs` | The handle time of all agents, including `wrapUpMs` | If an agent accepted |
//! | `wrapUpMs` | The wrap-up time | In the second event |
//! | `wrappingUp` | A second event will follow | Flag |
//! | `transfers` | The number of transfers after an agent accepted it | If not 0 |
//! | `topic` | The first topic | In the first event, if it has one |
//! | `previous` | The ID of the customer's previous conversation | If known |
//!
//! The ACD does not know the disposition. The `conversation.disposition_set` event reports it.

use types::ids::{AgentId, CellTime};
use types::version::{ERASURE_VERSION, WORKFORCE_VERSION};

use super::{Facts, conversation_event};
use crate::command::Command;
use crate::conversation::{Conversation, Ending, Phase};
use crate::event::Event;
use crate::state::State;
use crate::transcript::{Author, ItemKind};

/// Returns `conversation.completed` if `event` ends a conversation or its wrap-up.
pub(crate) fn completed_event(
    state: &State,
    event: &Event,
    cause: Option<&Command>,
) -> Option<records::Event> {
    let Event::PhaseChanged { conversation, phase, .. } = event else {
        return None;
    };
    if !phase.is_over() || state.meta.version < WORKFORCE_VERSION {
        return None;
    }
    let found = state.conversation(*conversation)?;
    let mut facts = Facts::new();
    match (&found.phase, phase) {
        (Phase::WrapUp(wrap_up), Phase::Closed(_)) => {
            facts.push(("wrapUpMs", state.now().since_ms(wrap_up.since).to_string()));
        }
        (before, _) if before.is_over() => return None,
        (_, after) => facts.extend(flag("wrappingUp", matches!(after, Phase::WrapUp(_)))),
    }
    add_origin(&mut facts, state, found);
    add_outcome(&mut facts, state, found, phase);
    add_handling(&mut facts, state, found);
    let kind = "conversation.completed";
    Some(conversation_event(found, (kind, facts), cause))
}

fn flag(name: &'static str, is_set: bool) -> Option<(&'static str, String)> {
    is_set.then(|| (name, "true".to_owned()))
}

fn add_origin(facts: &mut Facts, state: &State, found: &Conversation) {
    let config = state.routing_config_at(found.pinned);
    let account = config.and_then(|config| config.channel_accounts.get(&found.account));
    let region = account.map_or(&found.site, |account| &account.site);
    facts.extend([
        ("openedWallMs", found.created_wall_ms.to_string()),
        ("channel", found.channel.to_string()),
        ("region", region.to_string()),
        ("site", found.site.to_string()),
    ]);
    // The customer can have been erased by the time that the wrap-up ends.
    if !found.phase.is_over() || state.meta.version < ERASURE_VERSION {
        let topic = found.topics.iter().find(|topic| !topic.is_empty());
        facts.extend(topic.map(|topic| (records::TOPIC_FACT, topic.to_string())));
    }
    facts.extend(found.previous.map(|id| ("previous", id.to_string())));
}

fn add_outcome(facts: &mut Facts, state: &State, found: &Conversation, after: &Phase) {
    if found.phase == Phase::Bot {
        facts.push(("outcome", "bot".to_owned()));
        return facts.extend(flag("bot", true));
    }
    let (queued_at, answered_ms) = found.last_queue_wait();
    let ending = match after {
        Phase::Closed(closed) => closed.how,
        _ => Ending::Closed,
    };
    let (outcome, is_short) = match (answered_ms, ending) {
        _ if found.left_message => ("left_message", false),
        (Some(_), _) => ("answered", false),
        (None, Ending::Abandoned { short }) => ("abandoned", short),
        (None, _) => ("other", false),
    };
    let unanswered_ms = || found.abandoned_at(state.now()).since_ms(queued_at);
    let wait_ms = answered_ms.unwrap_or_else(unanswered_ms);
    facts.push(("outcome", outcome.to_owned()));
    facts.push(("waitMs", wait_ms.to_string()));
    facts.extend(flag("queued", true));
    facts.extend(flag("shortAbandon", is_short));
    let mut items = found.items.iter();
    let has_bot = items.any(|item| item.message().is_some_and(|it| it.author == Author::Bot));
    facts.extend(flag("bot", has_bot));
    if let Some(rules) = state.rules(found) {
        let level = &rules.service_level;
        facts.push(("thresholdMs", level.threshold_ms.to_string()));
        facts.push(("definition", level.definition.number().to_string()));
    }
}

fn add_handling(facts: &mut Facts, state: &State, found: &Conversation) {
    let mut joined: Option<(AgentId, CellTime)> = None;
    let (mut reply_ms, mut transfers) = (None, 0_u32);
    for item in &found.items {
        match (item.kind, &joined) {
            (ItemKind::Joined { agent, .. }, _) => {
                (joined, reply_ms) = (Some((agent, item.at)), None);
            }
            (ItemKind::Message(message), Some((agent, since))) if reply_ms.is_none() => {
                let is_own = matches!(&message.author, Author::Agent(by) if by == agent);
                reply_ms = is_own.then(|| item.at.since_ms(*since));
            }
            (
                ItemKind::TransferredToQueue { .. } | ItemKind::TransferredToAgent { .. },
                Some(_),
            ) => transfers += 1,
            _ => {}
        }
    }
    let Some((agent, _)) = joined else {
        return;
    };
    facts.push(("agent", agent.to_string()));
    facts.push(("handleMs", found.handled_ms.to_string()));
    if let Some(profile) = state.agent(&agent).map(|record| &record.profile) {
        facts.push(("agentSite", profile.site.to_string()));
        facts.extend((!profile.team.is_empty()).then(|| ("team", profile.team.clone())));
    }
    let response_at = found.first_response_at;
    let response_ms = response_at.map(|at| at.since_ms(found.created_at));
    facts.extend(response_ms.map(|ms| ("firstResponseMs", ms.to_string())));
    facts.extend(reply_ms.map(|ms| ("firstReplyMs", ms.to_string())));
    facts.extend((transfers > 0).then(|| ("transfers", transfers.to_string())));
}
