//! Updates a conversation after it has opened: merges customer details from a later `Open`, and
//! classifies it by its first message.
//!
//! Invariants: the conversation keeps its age and queue position, a waiting customer is never
//! rejected, and a manual routing choice is never overridden. Intake rules are matched in `intake`,
//! and the leader runs the classifier.

use std::sync::Arc;

use super::intake::{check_hours, check_queue, comes_back, place_of};
use super::transfer::to_queue;
use super::{attributes, find_last};
use crate::cell::command::{Open, Sort};
use crate::cell::conversation::{Conversation, Held, Phase, Waiting};
use crate::cell::draft::Draft;
use crate::cell::event::{Event, Tally};
use crate::cell::receipts::{Found, Order};
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::cell::transcript::Author;
use crate::cell::version::RETURNS_SINCE;
use crate::ids::QueueId;
use crate::plan::QueuePlan;

/// Merges the customer details of a later `Open` into a conversation. Omitted details keep their
/// values.
///
/// Returns the updated record if anything changed, so that a continuation created in the same step
/// starts from it.
pub(super) fn describe(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    open: &Open,
) -> Option<Arc<Conversation>> {
    let state = draft.state;
    let plan = state.plan()?;
    attributes::note_unknown(draft, conversation, open);
    let display_name = match open.display_name.as_str() {
        "" => conversation.display_name.clone(),
        said => said.into(),
    };
    let language = open.language.as_ref().map(|tag| {
        let planned = plan.languages.get_key_value(tag);
        planned.map_or(tag, |(planned, _)| planned).clone()
    });
    let language = language.or_else(|| conversation.language.clone());
    let topics = match open.topics.is_empty() {
        true => conversation.topics.clone(),
        false => open
            .topics
            .iter()
            .map(|said| said.as_str().into())
            .collect(),
    };
    let attributes = attributes::joined(plan, &conversation.attributes, open);
    // Clients usually send the same details with every `Open`.
    if display_name == conversation.display_name
        && language == conversation.language
        && topics == conversation.topics
        && attributes == conversation.attributes
    {
        return None;
    }
    let known = Arc::new(Conversation {
        display_name,
        language,
        topics,
        attributes,
        ..conversation.clone()
    });
    draft.push(Event::Described {
        conversation: known.clone(),
    });
    Some(known)
}

/// Classifies and routes a conversation by its first message, as if that message had arrived with
/// the `Open`.
pub(super) fn sort(draft: &mut Draft<'_>, sort: &Sort) -> Result<Done, Refusal> {
    let state = draft.state;
    let conversation = find_last(state, sort.conversation)?;
    let plan = state.plan();
    let account = plan.and_then(|plan| plan.accounts.get(&conversation.account));
    // An agent may have accepted the conversation in the meantime.
    let (Some(plan), Some(account), Some(_)) = (plan, account, conversation.first_words()) else {
        return Ok(Done::Nothing);
    };
    let place = place_of((state.meta.plan, plan), account, &sort.open);
    let mut sorted = Conversation::clone(conversation);
    sorted.unsorted = false;
    if *place.queue == conversation.queue {
        let rules = draft.rules(conversation)?;
        sorted.urgency_asked = place.urgency;
        sorted.urgency = sorted.urgency_in(rules);
        // Keep any earlier boost, because a queue position never moves back.
        sorted.boost_asked_ms = place.boost_asked_ms.max(conversation.boost_asked_ms);
        let boost_ms = sorted.boost_asked_ms.min(rules.boost_ms_max);
        sorted.boost_ms = boost_ms.max(conversation.boost_ms);
        let conversation = Arc::new(sorted);
        draft.push(Event::Described { conversation });
        return Ok(Done::Nothing);
    }
    let open = check_queue(state, plan, place.queue).and_then(|rules| {
        check_hours(&sort.open, place.queue, rules)?;
        Ok(rules)
    });
    let rules = match open {
        Ok(rules) => rules,
        Err(refusal) => {
            // The target queue refused it, so the conversation stays in its current queue.
            draft.push(Event::Described {
                conversation: Arc::new(sorted),
            });
            let why = ordered(&refusal.to_string(), None);
            draft.decided(conversation, Found::ByFirstWords, None, why);
            return Ok(Done::Nothing);
        }
    };
    sorted.urgency_asked = place.urgency;
    sorted.boost_asked_ms = place.boost_asked_ms;
    let waiting = waits_there(state, &sorted, (&sort.open, rules));
    draft.push(Event::Described {
        conversation: Arc::new(sorted.clone()),
    });
    let to = (Found::ByFirstWords, ordered("", Some(place.queue)));
    to_queue(draft, &sorted, (place.queue, waiting), to)?;
    draft.count(&sorted, Tally::Transferred);
    Ok(Done::Nothing)
}

/// Applies last-agent routing in the queue chosen by classification, as if the conversation had
/// opened there.
///
/// A wait for the same agent keeps its start time, and a wait that has already expired is not
/// repeated.
fn waits_there(
    state: &State,
    conversation: &Conversation,
    (open, rules): (&Open, &QueuePlan),
) -> Waiting {
    if !state.is_since(RETURNS_SINCE) {
        return Waiting::FOR_ANYBODY;
    }
    let whose = (&conversation.account, open.served_by.as_ref());
    let mut waiting = comes_back(state, whose, (&conversation.channel, rules));
    let (preferred, before) = match &conversation.phase {
        Phase::Queued(before) => (&before.prefer, before.held),
        Phase::Offered(offered) => (&offered.prefer, Held::No),
        _ => return waiting,
    };
    if *preferred == waiting.prefer
        && let Held::For { ms, .. } = waiting.held
    {
        waiting.held = match before {
            Held::For { since, .. } => Held::For { since, ms },
            Held::No | Held::OwnLine => Held::No,
        };
    }
    waiting
}

fn ordered(why: &str, to: Option<&QueueId>) -> Box<Order> {
    Box::new(Order {
        by: Author::Machine,
        why: why.into(),
        to: to.cloned(),
    })
}

impl State {
    /// Returns true if classifying the conversation with `open` would change its queue or priority,
    /// or increase its boost.
    pub fn would_move(&self, found: &Conversation, open: &Open) -> bool {
        let plan = self.plan();
        let account = plan.and_then(|plan| plan.accounts.get(&found.account));
        plan.zip(account).is_some_and(|(plan, account)| {
            let place = place_of((self.meta.plan, plan), account, open);
            *place.queue != found.queue
                || place.urgency != found.urgency_asked
                || place.boost_asked_ms > found.boost_asked_ms
        })
    }
}
