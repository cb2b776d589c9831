//! Intake: adds a customer's first message to their open conversation or creates a new one, and
//! hands bot conversations off to a queue.
//!
//! Invariant: a customer has at most one open conversation per channel account, even with
//! concurrent `Open` commands. Agent selection is in `matching`.

use std::sync::Arc;

use mutants::{Mutant, planted};

use super::send::store;
use super::{
    RETRY_MS, attributes, check_body, check_length, check_sound, check_voice, copy_of, find_last,
    request, sort, wrong_state,
};
use crate::cell::agent::Shift;
use crate::cell::capacity::{can_take, is_eligible};
use crate::cell::command::{Actor, HandOff, Instance, Open};
use crate::cell::conversation::{Conversation, Held, Phase, Waiting};
use crate::cell::defects;
use crate::cell::draft::{Draft, Request, next_epoch};
use crate::cell::event::{Event, Object, Tally};
use crate::cell::fingerprint::{Fingerprint, of_open};
use crate::cell::floor::CustomerRecord;
use crate::cell::items::Items;
use crate::cell::left::opened_before;
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, Opened};
use crate::cell::requests::{Principal, recall};
use crate::cell::state::{CONVERSATIONS_MAX, State};
use crate::cell::transcript::{Author, ItemKind, Message, NoticeKind};
use crate::ids::{
    AccountId, AgentId, Body, CellTime, ChannelId, ConversationId, CustomerKey, LanguageId,
    OwnerEpoch, PlanVersion, QueueId, SiteId,
};
use crate::plan::{AccountPlan, FloorPlan, IntakeRule, QueuePlan, StickyIf, Urgency};

/// Maximum number of topics per conversation.
const TOPICS_MAX: usize = 16;
/// Maximum length in bytes of a topic or a customer's display name.
const TEXT_BYTES_MAX: usize = 256;
/// Maximum number of a customer's past conversations that are searched for the request ID of an
/// `Open`. At one per day, this covers most of a year.
const EPISODES_MAX: usize = 256;
/// Retry delay in milliseconds for a refusal caused by a full queue.
const FULL_RETRY_MS: u64 = 5_000;

pub(super) fn open(draft: &mut Draft<'_>, open: &Open) -> Result<Done, Refusal> {
    let state = draft.state;
    defects::trip(defects::Spot::Decide, open.display_name.as_bytes());
    let record = state.customer(&open.account, &open.customer);
    let rows = record.map_or(&[][..], |record| &record.requests);
    let hash = of_open(open);
    if let Some(done) = recall(rows, &Principal::Customer, &open.request_id, hash)? {
        return Ok(done);
    }
    if let Some(done) = known_message(state, record.map(|record| &**record), open)? {
        return Ok(done);
    }
    check_fields(open)?;
    let opened = match record
        .and_then(|record| record.open)
        .and_then(|id| state.conversation(id))
        .filter(|_| !planted(Mutant::OpenTwice))
    {
        Some(conversation) => join(draft, conversation, open)?,
        None => begin(draft, record.map(|record| &**record), open)?,
    };
    let done = Done::Opened(opened);
    let remembered = Request {
        object: Object::Customer(open.account.clone(), open.customer.clone()),
        rows,
        principal: Principal::Customer,
        id: &open.request_id,
        payload_hash: hash,
    };
    draft.remember(remembered, &done)?;
    Ok(done)
}

fn check_fields(open: &Open) -> Result<(), Refusal> {
    check_length("display_name", open.display_name.len(), TEXT_BYTES_MAX)?;
    check_length("topics", open.topics.len(), TOPICS_MAX)?;
    for topic in &open.topics {
        check_length("topic", topic.len(), TEXT_BYTES_MAX)?;
    }
    attributes::check(open)?;
    open.body.as_ref().map_or(Ok(()), check_body)
}

/// Returns the original result if an earlier `Open` already stored this message. Retries are
/// recognized for as long as that conversation is in the state.
fn known_message(
    state: &State,
    record: Option<&CustomerRecord>,
    open: &Open,
) -> Result<Option<Done>, Refusal> {
    let mut next = record.and_then(|record| record.last);
    for _ in 0..EPISODES_MAX {
        let Some(conversation) = next.and_then(|id| state.conversation(id)) else {
            break;
        };
        next = conversation.previous;
        if let Some(done) = opened_before(conversation, open)? {
            return Ok(Some(done));
        }
    }
    Ok(None)
}

/// Adds the message to the customer's open conversation.
fn join(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    open: &Open,
) -> Result<Opened, Refusal> {
    check_sound(conversation)?;
    let described = sort::describe(draft, conversation, open);
    let conversation = described.as_deref().unwrap_or(conversation);
    let sent = open
        .body
        .as_ref()
        .map(|body| store(draft, conversation, first_message(open, body)));
    Ok(Opened {
        conversation: sent.map_or(conversation.id, |sent| sent.conversation),
        queue: conversation.queue.clone(),
        sequence: sent.map(|sent| sent.sequence),
        existing: true,
        text: Arc::default(),
    })
}

fn first_message(open: &Open, body: &Body) -> Message {
    let instance = open.instance.as_ref().map(|given| {
        Box::new(Instance {
            device: given.device.clone(),
            counter: given.counter,
        })
    });
    let id = open.request_id.clone();
    Message {
        id,
        author: Author::Customer,
        body: body.clone(),
        sent_ms: open.sent_ms,
        instance,
    }
}

/// Creates a conversation.
fn begin(
    draft: &mut Draft<'_>,
    record: Option<&CustomerRecord>,
    open: &Open,
) -> Result<Opened, Refusal> {
    let state = draft.state;
    if state.meta.conversations >= CONVERSATIONS_MAX {
        return Err(Refusal::CellFull {
            limit: CONVERSATIONS_MAX,
            retry_after_ms: RETRY_MS,
        });
    }
    state.check_room_for_ended()?;
    let plan = state.plan().ok_or(Refusal::PlanBehind {
        version: state.meta.plan.0,
        retry_after_ms: RETRY_MS,
    })?;
    let account = plan
        .accounts
        .get(&open.account)
        .ok_or_else(|| Refusal::AccountNotFound {
            account: open.account.to_string(),
        })?;
    check_home(state, record, open)?;
    let place = place_of((state.meta.plan, plan), account, open);
    let queue = place.queue.clone();
    let rules = check_queue(state, plan, &queue)?;
    check_hours(open, &queue, rules)?;
    let conversation =
        new_conversation(draft, record, open, plan, &account.channel, (&place, rules));
    let conversation = Arc::new(conversation);
    draft.push(Event::Opened {
        conversation: conversation.clone(),
    });
    attributes::note_unknown(draft, &conversation, open);
    let sent = open
        .body
        .as_ref()
        .map(|body| store(draft, &conversation, first_message(open, body)));
    let mut text = Arc::default();
    if !open.bot_first {
        draft.count(&conversation, Tally::Entered);
        text = welcome(draft, &conversation, rules, open.staffed_elsewhere);
    }
    let sequence = sent.map(|sent| sent.sequence);
    Ok(Opened {
        conversation: conversation.id,
        queue,
        sequence,
        existing: false,
        text,
    })
}

/// Refuses a customer whose bucket belongs to another cell, provided that this cell knows its
/// buckets. Also refuses a customer who may still have an open conversation in the bucket's
/// previous cell.
fn check_home(state: &State, record: Option<&CustomerRecord>, open: &Open) -> Result<(), Refusal> {
    let begins_here = state.begins_here(&open.account, &open.customer);
    let busy_in = record.and_then(|record| record.busy_in);
    if begins_here && (busy_in.is_none() || busy_in == open.free_in) {
        return Ok(());
    }
    Err(Refusal::BucketElsewhere {
        retry_after_ms: RETRY_MS,
    })
}

/// Refuses a new conversation outside its queue's opening hours. Conversations that start with a
/// bot are accepted at any time.
pub(super) fn check_hours(open: &Open, queue: &QueueId, rules: &QueuePlan) -> Result<(), Refusal> {
    let closed = open.closed.as_ref();
    match closed.filter(|closed| closed.queue == *queue && !open.bot_first) {
        None => Ok(()),
        Some(closed) => Err(Refusal::QueueClosed {
            queue: queue.clone(),
            opens_wall_ms: closed.opens_wall_ms,
            text: rules.texts.closed.to_string(),
        }),
    }
}

impl State {
    /// Returns the queue for a new conversation under the active routing configuration, or `None`
    /// if the channel account is unknown.
    pub fn queue_for(&self, open: &Open) -> Option<QueueId> {
        self.plan()?.queue_for(self.meta.plan, open)
    }
}

impl FloorPlan {
    /// Returns the queue for a new conversation, or `None` if the channel account is unknown.
    /// `version` is the version of this routing configuration.
    pub fn queue_for(&self, version: PlanVersion, open: &Open) -> Option<QueueId> {
        let account = self.accounts.get(&open.account)?;
        Some(place_of((version, self), account, open).queue.clone())
    }
}

/// The queue, requested boost and priority of a new conversation.
pub(super) struct Place<'p> {
    pub(super) queue: &'p QueueId,
    pub(super) boost_asked_ms: u64,
    pub(super) urgency: Option<Urgency>,
}

/// Chooses the queue, boost and priority of a new conversation.
///
/// The queue comes from the first of these that provides one: the routing hook, the client, the
/// first matching intake rule, the channel account. A rule's boost and priority apply only if the
/// rule points to the chosen queue. Those of the channel account and the routing hook always apply.
pub(super) fn place_of<'p>(
    plan: (PlanVersion, &'p FloorPlan),
    account: &'p AccountPlan,
    open: &'p Open,
) -> Place<'p> {
    let decided = open.decided.as_deref();
    let told = decided.and_then(|decided| decided.queue.as_ref());
    // The routing configuration may have changed since the hook was called.
    let told = told.filter(|queue| plan.1.queues.contains_key(*queue));
    let rule = match open.queue {
        None => by_intake(plan, account, open),
        Some(_) => None,
    };
    let rule = rule.filter(|rule| told.is_none_or(|queue| *queue == rule.queue));
    let named = told.or(open.queue.as_ref());
    let found = named.or(rule.map(|rule| &rule.queue));
    let boosts = [
        open.boost_ms,
        account.boost_ms,
        rule.map_or(0, |rule| rule.boost_ms),
        decided.map_or(0, |decided| decided.boost_ms),
    ];
    Place {
        queue: found.unwrap_or(&account.queue),
        boost_asked_ms: boosts.into_iter().fold(0, u64::saturating_add),
        urgency: decided
            .and_then(|decided| decided.urgency)
            .or(rule.and_then(|rule| rule.urgency)),
    }
}

/// Returns the first intake rule that matches the new conversation.
fn by_intake<'p>(
    (version, plan): (PlanVersion, &'p FloorPlan),
    account: &AccountPlan,
    open: &Open,
) -> Option<&'p IntakeRule> {
    let says = open.says.as_ref().filter(|says| says.plan == version);
    let said = says.map_or(&[][..], |says| &says.rows);
    let fits = |(at, rule): &(u32, &IntakeRule)| {
        let topic = rule.topic.as_ref();
        let tag = open.language.as_ref().map_or("", LanguageId::as_str);
        (rule.language.as_ref()).is_none_or(|language| is_tagged(tag, language.as_str()))
            && (rule.channel.as_ref()).is_none_or(|channel| *channel == account.channel)
            && topic.is_none_or(|topic| open.topics.contains(topic))
            && rule.words.as_deref().is_none_or(|words| {
                let is_read = !words.needs_reader() || said.contains(at);
                is_read && attributes::suit(plan, (account, open), words)
            })
    };
    (0..).zip(&plan.intake).find(fits).map(|(_, rule)| rule)
}

/// Returns true if a language tag equals `language` or is a variant of it, as `en-US` is of `en`
/// (RFC 4647, section 3.3.1).
pub(super) fn is_tagged(tag: &str, language: &str) -> bool {
    let (start, rest) = tag.split_at_checked(language.len()).unwrap_or_default();
    start.eq_ignore_ascii_case(language) && (rest.is_empty() || rest.starts_with('-'))
}

/// Returns the current rules of a queue. For a retired queue, these are its last rules.
pub(super) fn rules_in_force<'s>(
    state: &'s State,
    queue: &QueueId,
) -> Result<&'s QueuePlan, Refusal> {
    let rules = state.queue_plan(state.meta.plan, queue);
    rules.ok_or_else(|| Refusal::QueueNotFound {
        queue: queue.clone(),
    })
}

/// Returns a queue's rules if it can accept another conversation. A paused or full queue produces a
/// typed refusal with the text to show to the customer.
pub(super) fn check_queue<'p>(
    state: &State,
    plan: &'p FloorPlan,
    queue: &QueueId,
) -> Result<&'p QueuePlan, Refusal> {
    let rules = plan
        .queues
        .get(queue)
        .ok_or_else(|| Refusal::QueueNotFound {
            queue: queue.clone(),
        })?;
    if state.is_paused(queue) {
        return Err(Refusal::QueuePaused {
            queue: queue.clone(),
            text: rules.texts.paused.to_string(),
            by_plan: state.is_paused_by_plan_alone(queue),
        });
    }
    check_not_full(state, queue, rules)?;
    Ok(rules)
}

/// Refuses another conversation if the queue has reached `waiting_max`.
pub(super) fn check_not_full(
    state: &State,
    queue: &QueueId,
    rules: &QueuePlan,
) -> Result<(), Refusal> {
    if state.waiting(queue) < u64::from(rules.waiting_max) {
        return Ok(());
    }
    Err(Refusal::QueueFull {
        queue: queue.clone(),
        limit: rules.waiting_max,
        text: rules.texts.full.to_string(),
        retry_after_ms: FULL_RETRY_MS,
    })
}

/// The identifiers of a conversation. They share allocations with the routing configuration and the
/// customer record, so each string is stored once.
struct Names {
    account: AccountId,
    customer: CustomerKey,
    site: SiteId,
    language: Option<LanguageId>,
    queue: QueueId,
}

fn shared_names(
    record: Option<&CustomerRecord>,
    open: &Open,
    plan: &FloorPlan,
    queue: &QueueId,
) -> Names {
    let language = open.language.as_ref();
    let language = language.map(|tag| {
        plan.languages
            .get_key_value(tag)
            .map_or(tag, |(known, _)| known)
    });
    Names {
        account: plan
            .accounts
            .get_key_value(&open.account)
            .map_or(&open.account, |(known, _)| known)
            .clone(),
        customer: record
            .map_or(&open.customer, |record| &record.customer)
            .clone(),
        site: plan
            .sites
            .get_key_value(&open.site)
            .map_or(&open.site, |(known, _)| known)
            .clone(),
        language: language.cloned(),
        queue: plan
            .queues
            .get_key_value(queue)
            .map_or(queue, |(known, _)| known)
            .clone(),
    }
}

fn new_conversation(
    draft: &Draft<'_>,
    record: Option<&CustomerRecord>,
    open: &Open,
    plan: &FloorPlan,
    channel: &ChannelId,
    (place, rules): (&Place<'_>, &QueuePlan),
) -> Conversation {
    let meta = &draft.state.meta;
    let names = shared_names(record, open, plan, place.queue);
    let served_by = open.served_by.clone().filter(|_| rules.sticky.is_some());
    let crowd = draft.state.queues.get(place.queue);
    Conversation {
        id: ConversationId {
            cell: meta.cell,
            index: meta.applied,
        },
        tenant: plan.tenant.clone(),
        account: names.account,
        customer: names.customer,
        display_name: open.display_name.as_str().into(),
        channel: channel.clone(),
        site: names.site,
        language: names.language,
        topics: open
            .topics
            .iter()
            .map(|topic| topic.as_str().into())
            .collect(),
        attributes: attributes::kept(plan, open),
        unsorted: open.body.is_none() && open.queue.is_none(),
        previous: record.and_then(|record| record.last).or(open.previous),
        continued_to: None,
        created_at: meta.now,
        created_wall_ms: meta.wall_ms,
        aged_from: meta.now,
        entered_at: meta.now,
        queue: names.queue,
        pinned: meta.plan,
        classed_by: meta.plan,
        widened: crowd.map_or(0, |queue| queue.widened),
        let_in: None,
        served_by,
        urgency: place.urgency.unwrap_or(rules.urgency),
        urgency_asked: place.urgency,
        boost_asked_ms: place.boost_asked_ms,
        boost_ms: place.boost_asked_ms.min(rules.boost_ms_max),
        phase: first_phase(draft.state, open, (channel, rules)),
        owner_epoch: OwnerEpoch(1),
        quarantined: None,
        gone: None,
        returned_at: CellTime(0),
        attached_once: false,
        answered: false,
        first_response_at: None,
        handled_ms: 0,
        passed_over: Vec::new(),
        items: Items::default(),
        remarks: Vec::new(),
        messages: 0,
        message_bytes: 0,
        requests: Vec::new(),
        receipts: Vec::new(),
        rating: None,
        deadline: None,
    }
}

fn first_phase(state: &State, open: &Open, queue: (&ChannelId, &QueuePlan)) -> Phase {
    match open.bot_first {
        true => Phase::Bot,
        false => Phase::Queued(comes_back(
            state,
            (&open.account, open.served_by.as_ref()),
            queue,
        )),
    }
}

/// Applies last-agent routing to a returning customer.
///
/// If the queue enables it and the previous agent is available, the conversation waits exclusively
/// for that agent for a limited time. An agent without a local session may be logged in to another
/// cell, so they count as available and that cell is queried.
pub(super) fn comes_back(
    state: &State,
    (account, served_by): (&AccountId, Option<&AgentId>),
    (channel, rules): (&ChannelId, &QueuePlan),
) -> Waiting {
    let sticky = rules.sticky.as_ref();
    let found = served_by.and_then(|name| state.agents.get(name));
    let found = found.filter(|agent| {
        let may_be_there = state.residency_of(account).allows(&agent.profile.site);
        !agent.retired && may_be_there && is_eligible(agent, &rules.requires)
    });
    let (Some(sticky), Some(agent)) = (sticky, found) else {
        return Waiting {
            prefer: None,
            held: Held::No,
        };
    };
    let is_there = match sticky.only_if {
        _ if agent.shift != Shift::On => false,
        _ if agent.session.is_none() => true,
        StickyIf::Free => can_take(state, agent, &state.load_of(&agent.name), channel).is_ok(),
        StickyIf::Ready => agent.is_reachable() && agent.wants_work(),
        StickyIf::LoggedIn => agent.is_reachable(),
    };
    let held = match is_there && sticky.wait_ms > 0 {
        true => Held::For {
            since: state.meta.now,
            ms: sticky.wait_ms,
        },
        false => Held::No,
    };
    Waiting {
        prefer: Some(agent.name.clone()),
        held,
    }
}

/// Adds the queue's greeting, or its no-agents notice, to the transcript of a newly queued
/// conversation. Returns the text.
fn welcome(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    rules: &QueuePlan,
    elsewhere: bool,
) -> Arc<str> {
    let state = draft.state;
    let residency = state.residency_of(&conversation.account);
    let staffed = elsewhere || state.is_staffed(&conversation.queue, residency);
    let (kind, text) = if staffed {
        (NoticeKind::Greeting, &rules.texts.greeting)
    } else {
        (NoticeKind::NobodyStaffed, &rules.texts.nobody_staffed)
    };
    if !text.is_empty() {
        draft.item(
            conversation,
            ItemKind::Notice {
                kind,
                text: text.clone(),
            },
        );
    }
    text.clone()
}

pub(super) fn hand_off(draft: &mut Draft<'_>, hand_off: &HandOff) -> Result<Done, Refusal> {
    let conversation = find_last(draft.state, hand_off.conversation)?;
    let bot = Actor::Bot {
        owner_epoch: hand_off.owner_epoch,
    };
    let hash = Fingerprint::of("hand-off").hash();
    if let Some(done) = copy_of(conversation, &bot, &hand_off.request_id, hash)? {
        return Ok(done);
    }
    check_sound(conversation)?;
    if conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    check_voice(draft.state, conversation, &bot)?;
    let rules = rules_in_force(draft.state, &conversation.queue)?;
    let epoch = next_epoch(conversation.owner_epoch);
    draft.push(Event::QueueEntered {
        conversation: conversation.id,
        queue: conversation.queue.clone(),
        pinned: draft.state.meta.plan,
        urgency: conversation.urgency_in(rules),
        boost_ms: conversation.boost_asked_ms.min(rules.boost_ms_max),
        first: true,
        at: draft.now(),
    });
    let waiting = comes_back(
        draft.state,
        (&conversation.account, conversation.served_by.as_ref()),
        (&conversation.channel, rules),
    );
    draft.phase(conversation, Phase::Queued(waiting), epoch);
    draft.owner(conversation, None, epoch);
    draft.count(conversation, Tally::Entered);
    welcome(draft, conversation, rules, false);
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &bot, &hand_off.request_id, hash),
        &done,
    )?;
    Ok(done)
}
