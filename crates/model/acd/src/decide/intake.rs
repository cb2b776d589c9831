//! Intake: adds a customer's first message to their open conversation or creates a new one, and
//! hands bot conversations off to a queue.
//!
//! Invariant: a customer has at most one open conversation per channel account and thread, even
//! with concurrent `Open` commands. Agent selection is in `matching`.

use std::sync::Arc;

use mutants::mutant;
use types::ids::{
    AccountId, AgentId, CellTime, ChannelId, ConversationId, CustomerKey, LanguageId, OwnerEpoch,
    QueueId, RoutingConfigVersion, Sequence, SiteId,
};
use types::routing_config::{
    ChannelAccountConfig, IntakeRule, Priority, QueueConfig, RoutingConfig, StickyCondition,
};

use super::assignment::transfer::initial_wait_for_agent;
use super::asynchronous::{add_closed_notice, make_asynchronous};
use super::send::store_message;
use super::{
    RETRY_MS, attributes, cached_result, check_body, check_length, check_not_quarantined,
    check_ownership, classify, find, request, wrong_state,
};
use crate::agent::Shift;
use crate::agent::capacity::{can_take, is_eligible};
use crate::archive::archived::replay_archived_open;
use crate::command::fingerprint::{Fingerprint, hash_open};
use crate::command::idempotency::{Principal, find_reply};
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Opened};
use crate::command::{Actor, ClientInstance, CustomerThread, HandOff, Open};
use crate::conversation::items::Items;
use crate::conversation::ticket_routing::TicketRouting;
use crate::conversation::transcript::{Author, ItemKind, Message, NoticeKind};
use crate::conversation::{Conversation, Exclusivity, Phase, Waiting};
use crate::defects;
use crate::event::batch::{EventBatch, IdempotentRequest};
use crate::event::{CounterDelta, Event, IdempotencyScope};
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::deadlines::MATCH_DEFERRAL_MS;
use crate::state::queue_stats::CustomerRecord;
use crate::state::{ASYNCHRONOUS_CONVERSATIONS_MAX, CONVERSATIONS_MAX, State};

/// Maximum number of topics per conversation.
const TOPICS_MAX: usize = types::ids::TOPICS_MAX;
/// Maximum length in bytes of a topic or a customer's display name.
const TEXT_BYTES_MAX: usize = 256;
/// Maximum number of a customer's past conversations that are searched for the request ID of an
/// `Open`. At one per day, this covers most of a year.
const EPISODES_MAX: usize = 256;
/// Retry delay in milliseconds for a refusal caused by a full queue.
const FULL_RETRY_MS: u64 = 5_000;

/// Adds the first message to the customer's open conversation, or creates one. A new conversation only
/// enters its queue here. `matching` offers it at the end of the same log entry, if an agent is free.
pub(super) fn open(batch: &mut EventBatch<'_>, open: &Open) -> Result<CommandResult, Refusal> {
    let state = batch.state;
    defects::trip(defects::InjectionPoint::Decide, open.display_name.as_bytes());
    let record = state.customer_for(open).map(|record| &**record);

    // A retry gets its first result, even if the request would be refused by now.
    let rows = record.map_or(&[][..], |record| &record.requests);
    let hash = hash_open(open);
    if let Some(done) = find_reply(rows, &Principal::Customer, &open.request_id, hash)? {
        return Ok(done);
    }
    if let Some(done) = find_retried_message(state, record, open)? {
        return Ok(done);
    }

    validate_fields(open)?;
    if open.joins_only
        && let Some(record) = record
        && record.open.is_none()
        && let Some(conversation) = record.last
    {
        return Err(Refusal::ConversationClosed { conversation });
    }

    let current = record.and_then(|record| record.open).and_then(|id| state.conversation(id));
    let opened = match current {
        Some(conversation) if !mutant!(OpenTwice) => join_conversation(batch, conversation, open)?,
        _ => create_conversation(batch, record, open)?,
    };

    let is_follow_up = opened.existing && opened.sequence.is_some();
    let done = CommandResult::Opened(opened);
    let remembered = IdempotentRequest {
        object: IdempotencyScope::Customer(CustomerThread {
            account: open.account.clone(),
            customer: open.customer.clone(),
            thread: open.thread.clone(),
        }),
        rows,
        principal: Principal::Customer,
        id: &open.request_id,
        payload_hash: hash,
    };
    match batch.record_reply(remembered, &done) {
        // A full table does not block a further message, whose retries the transcript answers.
        Err(refusal) if !is_follow_up => Err(refusal),
        _ => Ok(done),
    }
}

fn validate_fields(open: &Open) -> Result<(), Refusal> {
    check_length("display_name", open.display_name.len(), TEXT_BYTES_MAX)?;
    check_length("topics", open.topics.len(), TOPICS_MAX)?;
    for topic in &open.topics {
        check_length("topic", topic.len(), TEXT_BYTES_MAX)?;
    }
    attributes::validate(open)?;
    open.body.as_ref().map_or(Ok(()), check_body)
}

/// Returns the original result if an earlier `Open` already stored this message. Retries are
/// recognized for as long as that conversation is in the state.
fn find_retried_message(
    state: &State,
    record: Option<&CustomerRecord>,
    open: &Open,
) -> Result<Option<CommandResult>, Refusal> {
    let Some(record) = record else {
        return Ok(None);
    };
    // The customer's other threads may have pushed this one's last conversation out of the newest.
    let last = record.last.and_then(|id| state.conversation(id));
    let newest = state.customer_conversations(&open.account, &open.customer).take(EPISODES_MAX);
    for conversation in last.into_iter().chain(newest) {
        if let Some(done) = replay_archived_open(conversation, open)? {
            return Ok(Some(done));
        }
    }
    Ok(None)
}

/// Adds the message to the customer's open conversation.
fn join_conversation(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    open: &Open,
) -> Result<Opened, Refusal> {
    check_not_quarantined(conversation)?;
    if open.asynchronous {
        make_asynchronous(batch, conversation);
    }
    let described = classify::update_customer_details(batch, conversation, open);
    let conversation = described.as_deref().unwrap_or(conversation);

    let sequence = store_first_message(batch, conversation, open)?;
    Ok(Opened {
        conversation: conversation.id,
        queue: conversation.queue.clone(),
        sequence,
        existing: true,
        text: Arc::default(),
    })
}

/// Stores the message that came with `open`, if there is one, and returns its position.
fn store_first_message(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    open: &Open,
) -> Result<Option<Sequence>, Refusal> {
    let Some(body) = &open.body else {
        return Ok(None);
    };
    let instance = open.instance.as_ref().map(|given| {
        Box::new(ClientInstance { device: given.device.clone(), counter: given.counter })
    });
    let message = Message {
        id: open.request_id.clone(),
        author: Author::Customer,
        body: body.clone(),
        sent_ms: open.sent_ms,
        instance,
    };
    Ok(Some(store_message(batch, conversation, message)?.sequence))
}

/// Chooses a queue, checks that it admits the customer, and adds the conversation to it.
fn create_conversation(
    batch: &mut EventBatch<'_>,
    record: Option<&CustomerRecord>,
    open: &Open,
) -> Result<Opened, Refusal> {
    let state = batch.state;
    let limit = if open.asynchronous { ASYNCHRONOUS_CONVERSATIONS_MAX } else { CONVERSATIONS_MAX };
    if state.meta.conversations >= limit {
        return Err(Refusal::CellFull { limit, retry_after_ms: RETRY_MS });
    }
    state.check_archive_backlog()?;

    let config = state.routing_config().ok_or(Refusal::RoutingConfigBehind {
        version: state.meta.config_version.0,
        retry_after_ms: RETRY_MS,
    })?;
    let account = config
        .channel_accounts
        .get(&open.account)
        .ok_or_else(|| Refusal::AccountNotFound { account: open.account.to_string() })?;
    check_home_cell(state, record, open)?;

    // An agent's own call needs no open queue with room, only one that the agent serves.
    let mut route = choose_route(state.meta.config_version, config, account, open);
    let rules = match outgoing_agent(open, &account.channel) {
        Some(agent) => {
            route.queue = queue_for_outgoing_call(state, config, route.queue, agent);
            check_queue(state, config, route.queue, true)?
        }
        None => admit(state, config, route.queue, open)?,
    };

    let queue = route.queue.clone();
    let mut conversation =
        new_conversation(batch, record, open, config, &account.channel, &route, rules);
    if let Some(to) = &open.agent {
        conversation.phase = Phase::Queued(initial_wait_for_agent(batch, &conversation, to)?);
    }

    // The ticket's rules may still change the queue, so no agent gets an offer before they ran.
    if open.gets_ticket && conversation.is_correspondence() && !mutant!(OfferBeforeRules) {
        withhold_until_routed(&mut conversation);
    }

    let conversation = Arc::new(conversation);
    batch.push(Event::Opened { conversation: conversation.clone() });
    attributes::record_unknown(batch, &conversation, open);
    let sequence = store_first_message(batch, &conversation, open)?;

    // A bot's conversation enters its queue only when the bot hands it off.
    let mut text = Arc::default();
    if conversation.phase != Phase::Bot {
        batch.count(&conversation, CounterDelta::Entered);
        text = announce(batch, &conversation, rules, open);
    }
    Ok(Opened { conversation: conversation.id, queue, sequence, existing: false, text })
}

/// Keeps a new conversation from all agents, and remembers the one that it was opened for.
fn withhold_until_routed(conversation: &mut Conversation) {
    conversation.routing.unrouted = true;
    if let Phase::Queued(waiting) = &mut conversation.phase {
        if waiting.exclusivity != Exclusivity::PersonalQueue {
            waiting.prefer = None;
        }
        waiting.exclusivity = Exclusivity::Withheld;
    }
}

/// Returns the agent who places a call or is consulted in it, if `open` creates such a call.
fn outgoing_agent<'o>(open: &'o Open, channel: &ChannelId) -> Option<&'o AgentId> {
    if open.outgoing_call && channel.is_voice() {
        open.agent.as_ref().map(|to| &to.agent)
    } else {
        None
    }
}

/// Returns `chosen` if the agent can be served from it, and otherwise the first such queue.
fn queue_for_outgoing_call<'p>(
    state: &State,
    config: &'p RoutingConfig,
    chosen: &'p QueueId,
    agent: &AgentId,
) -> &'p QueueId {
    // Another queue would let an agent who is no member into a private call.
    if config.queues.get(chosen).is_some_and(|rules| rules.staff.private) {
        return chosen;
    }
    let mut queues = std::iter::once(chosen).chain(config.queues.keys());
    let served = queues.find(|queue| {
        !state.is_paused(queue)
            && state.agents.get(agent).is_some_and(|known| {
                state.is_member(agent, queue) && state.is_skilled_for(&known.profile, queue)
            })
    });
    served.unwrap_or(chosen)
}

/// Returns a queue's rules if it accepts a new conversation. An asynchronous conversation may wait
/// in a closed, paused or full queue.
pub(super) fn admit<'p>(
    state: &State,
    config: &'p RoutingConfig,
    queue: &QueueId,
    open: &Open,
) -> Result<&'p QueueConfig, Refusal> {
    if open.asynchronous
        && let Some(rules) = config.queues.get(queue)
    {
        return Ok(rules);
    }
    let rules = check_queue(state, config, queue, open.asynchronous)?;
    check_hours(open, queue, rules).map(|()| rules)
}

/// Records why a new conversation waits, and returns the text of the notice to its customer, if any.
fn announce(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    rules: &QueueConfig,
    open: &Open,
) -> Arc<str> {
    if open.agent.is_some() {
        if let Some(agent) = conversation.exclusive_agent().cloned() {
            let order = classify::system_order("", None);
            batch.record_decision(conversation, RoutingMethod::ToPersonalQueue, Some(agent), order);
        }
        return Arc::default();
    }
    match &open.closed {
        // A caller hears the line's prompts instead.
        _ if conversation.is_call() => Arc::default(),
        Some(closed) if closed.queue == conversation.queue => {
            add_closed_notice(batch, conversation, rules, closed)
        }
        _ => add_greeting(batch, conversation, rules, open.staffed_elsewhere),
    }
}

/// Refuses a customer whose hash bucket (the partition that decides which cell serves them) belongs
/// to another cell, provided that this cell knows its buckets. Also refuses a customer who may
/// still have an open conversation in the bucket's previous cell.
fn check_home_cell(
    state: &State,
    record: Option<&CustomerRecord>,
    open: &Open,
) -> Result<(), Refusal> {
    let is_home_cell_of = state.is_home_cell_of(&open.account, &open.customer);
    let busy_in = record.and_then(|record| record.previous_cell);
    if is_home_cell_of && (busy_in.is_none() || busy_in == open.cleared_by_cell) {
        return Ok(());
    }
    Err(Refusal::WrongCell { retry_after_ms: RETRY_MS })
}

/// Refuses a new conversation outside its queue's opening hours. Conversations that start with a
/// bot are accepted at any time.
pub(super) fn check_hours(
    open: &Open,
    queue: &QueueId,
    rules: &QueueConfig,
) -> Result<(), Refusal> {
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
        queue_for(self.routing_config()?, self.meta.config_version, open)
    }

    /// Returns the priority and the boost in milliseconds that a new conversation would request, or
    /// `None` if the channel account is unknown.
    pub fn rank_for(&self, open: &Open) -> Option<(Option<Priority>, u64)> {
        let config = self.routing_config()?;
        let account = config.channel_accounts.get(&open.account)?;
        let route = choose_route(self.meta.config_version, config, account, open);
        Some((route.priority, route.requested_boost_ms))
    }
}

/// Returns the queue for a new conversation, or `None` if the channel account is unknown.
/// `version` is the version of `config`.
pub fn queue_for(
    config: &RoutingConfig,
    version: RoutingConfigVersion,
    open: &Open,
) -> Option<QueueId> {
    let account = config.channel_accounts.get(&open.account)?;
    Some(choose_route(version, config, account, open).queue.clone())
}

/// The queue, priority and requested head start in the queue (boost) of a new conversation.
pub(super) struct IntakeRoute<'p> {
    pub(super) queue: &'p QueueId,
    pub(super) requested_boost_ms: u64,
    pub(super) priority: Option<Priority>,
}

/// Chooses the queue, priority and boost (head start in the queue) of a new conversation.
///
/// The queue comes from the first of these that provides one: the external routing hook, the
/// client, the first matching intake rule, the channel account. A rule's boost and priority apply
/// only if the rule points to the chosen queue. Those of the channel account and the routing hook
/// always apply.
pub(super) fn choose_route<'p>(
    version: RoutingConfigVersion,
    config: &'p RoutingConfig,
    account: &'p ChannelAccountConfig,
    open: &'p Open,
) -> IntakeRoute<'p> {
    let hook = open.hook_result.as_deref();
    let hook_queue = hook.and_then(|hook| hook.queue.as_ref());
    // The routing configuration may have changed since the hook was called.
    let hook_queue = hook_queue.filter(|queue| config.queues.contains_key(*queue));

    let rule = match &open.queue {
        None => first_matching_rule(version, config, account, open),
        // A ticket's later conversations name its queue, and must not lose their rank there.
        Some(queue) if open.thread.is_some() => {
            first_matching_rule(version, config, account, open).filter(|rule| rule.queue == *queue)
        }
        Some(_) => None,
    };
    let rule = rule.filter(|rule| hook_queue.is_none_or(|queue| *queue == rule.queue));
    let named = hook_queue.or(open.queue.as_ref());
    let chosen = named.or(rule.map(|rule| &rule.queue));

    let boosts = [
        open.boost_ms,
        account.boost_ms,
        rule.map_or(0, |rule| rule.boost_ms),
        hook.map_or(0, |hook| hook.boost_ms),
    ];
    IntakeRoute {
        queue: chosen.unwrap_or(&account.queue),
        requested_boost_ms: boosts.into_iter().fold(0, u64::saturating_add),
        priority: hook.and_then(|hook| hook.priority).or(rule.and_then(|rule| rule.priority)),
    }
}

/// Returns the first intake rule that matches the new conversation.
fn first_matching_rule<'p>(
    version: RoutingConfigVersion,
    config: &'p RoutingConfig,
    account: &ChannelAccountConfig,
    open: &Open,
) -> Option<&'p IntakeRule> {
    let classification = open
        .intake_matches
        .as_ref()
        .filter(|classification| classification.config_version == version);
    let matched_rows = classification.map_or(&[][..], |classification| &classification.rows);
    let fits = |(at, rule): &(u32, &IntakeRule)| {
        let topic = rule.topic.as_ref();
        let tag = open.language.as_ref().map_or("", LanguageId::as_str);
        (rule.language.as_ref()).is_none_or(|language| matches_language(tag, language.as_str()))
            && (rule.channel.as_ref()).is_none_or(|channel| *channel == account.channel)
            && topic.is_none_or(|topic| open.topics.contains(topic))
            && rule.criteria.as_deref().is_none_or(|criteria| {
                let has_words = !criteria.needs_classification() || matched_rows.contains(at);
                has_words && attributes::match_rule(config, account, open, criteria)
            })
    };
    (0..).zip(&config.intake).find(fits).map(|(_, rule)| rule)
}

/// Returns true if a language tag equals `language` or is a variant of it, as `en-US` is of `en`
/// (RFC 4647, section 3.3.1).
pub(super) fn matches_language(tag: &str, language: &str) -> bool {
    let (start, rest) = tag.split_at_checked(language.len()).unwrap_or_default();
    start.eq_ignore_ascii_case(language) && (rest.is_empty() || rest.starts_with('-'))
}

/// Returns the current rules of a queue. For a queue that was removed from the routing
/// configuration, these are its last rules.
pub(super) fn active_queue_rules<'s>(
    state: &'s State,
    queue: &QueueId,
) -> Result<&'s QueueConfig, Refusal> {
    let rules = state.queue_config(state.meta.config_version, queue);
    rules.ok_or_else(|| Refusal::QueueNotFound { queue: queue.clone() })
}

/// Returns a queue's rules if it can accept another conversation. A paused or full queue produces a
/// typed refusal with the text to show to the customer. A queue is never full for asynchronous work.
pub(super) fn check_queue<'p>(
    state: &State,
    config: &'p RoutingConfig,
    queue: &QueueId,
    is_asynchronous: bool,
) -> Result<&'p QueueConfig, Refusal> {
    let rules =
        config.queues.get(queue).ok_or_else(|| Refusal::QueueNotFound { queue: queue.clone() })?;
    if state.is_paused(queue) {
        return Err(Refusal::QueuePaused {
            queue: queue.clone(),
            text: rules.texts.paused.to_string(),
            by_config: state.is_paused_by_config_only(queue),
        });
    }
    if !is_asynchronous {
        check_not_full(state, queue, rules)?;
    }
    Ok(rules)
}

/// Refuses another live chat if `waiting_max` of them wait in the queue, in all cells together.
pub(super) fn check_not_full(
    state: &State,
    queue: &QueueId,
    rules: &QueueConfig,
) -> Result<(), Refusal> {
    if state.waiting_in_all_cells(queue) < u64::from(rules.waiting_max) {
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
struct SharedNames {
    account: AccountId,
    customer: CustomerKey,
    site: SiteId,
    language: Option<LanguageId>,
    queue: QueueId,
}

fn shared_names(
    record: Option<&CustomerRecord>,
    open: &Open,
    config: &RoutingConfig,
    queue: &QueueId,
) -> SharedNames {
    let language = open.language.as_ref();
    let language =
        language.map(|tag| config.languages.get_key_value(tag).map_or(tag, |(known, _)| known));
    SharedNames {
        account: config
            .channel_accounts
            .get_key_value(&open.account)
            .map_or(&open.account, |(known, _)| known)
            .clone(),
        customer: record.map_or(&open.customer, |record| &record.customer).clone(),
        site: config.sites.get_key_value(&open.site).map_or(&open.site, |(known, _)| known).clone(),
        language: language.cloned(),
        queue: config.queues.get_key_value(queue).map_or(queue, |(known, _)| known).clone(),
    }
}

fn new_conversation(
    batch: &EventBatch<'_>,
    record: Option<&CustomerRecord>,
    open: &Open,
    config: &RoutingConfig,
    channel: &ChannelId,
    route: &IntakeRoute<'_>,
    rules: &QueueConfig,
) -> Conversation {
    let meta = &batch.state.meta;
    let names = shared_names(record, open, config, route.queue);
    let last_agent = if rules.sticky.is_some() { open.last_agent.clone() } else { None };
    let queue_record = batch.state.queues.get(route.queue);
    Conversation {
        id: ConversationId { cell: meta.cell, index: meta.applied },
        tenant: config.tenant.clone(),
        account: names.account,
        customer: names.customer,
        thread: open.thread.clone(),
        display_name: open.display_name.as_str().into(),
        channel: channel.clone(),
        site: names.site,
        language: names.language,
        topics: open.topics.iter().map(|topic| topic.as_str().into()).collect(),
        attributes: attributes::declared_only(config, open),
        unclassified: (open.body.is_none() || batch.state.has_stale_matches(open))
            && open.queue.is_none()
            && open.agent.is_none(),
        synthetic: open.synthetic,
        asynchronous: open.asynchronous,
        left_message: false,
        outgoing_call: outgoing_agent(open, channel).is_some(),
        verified: open.verified,
        previous: batch.state.previous_for(open),
        created_at: meta.now,
        created_wall_ms: meta.wall_ms.max(open.earliest_wall_ms),
        first_queued_at: meta.now,
        entered_at: meta.now,
        queue: names.queue,
        pinned: meta.config_version,
        class_config_version: meta.config_version,
        overflow_steps: queue_record.map_or(0, |queue| queue.overflow_steps),
        carried_requirements: None,
        last_agent,
        priority: route.priority.unwrap_or(rules.priority),
        requested_priority: route.priority,
        requested_boost_ms: route.requested_boost_ms,
        boost_ms: route.requested_boost_ms.min(rules.boost_max_ms),
        routing: TicketRouting::default(),
        phase: first_phase(batch.state, open, channel, rules),
        owner_epoch: OwnerEpoch(1),
        quarantined: None,
        disconnect: None,
        returned_at: CellTime(0),
        attached_once: false,
        answered: false,
        first_response_at: None,
        handled_ms: 0,
        skipped_agents: Vec::new(),
        items: Items::default(),
        remarks: Vec::new(),
        messages: 0,
        has_customer_written: false,
        message_bytes: 0,
        redactions: 0,
        requests: Vec::new(),
        routing_decisions: Vec::new(),
        rating: None,
        deadline: None,
    }
}

fn first_phase(state: &State, open: &Open, channel: &ChannelId, rules: &QueueConfig) -> Phase {
    if open.bot_first {
        Phase::Bot
    } else {
        Phase::Queued(last_agent_wait(
            state,
            &open.account,
            open.last_agent.as_ref(),
            channel,
            rules,
        ))
    }
}

/// Applies last-agent routing to a returning customer.
///
/// If the queue enables it and the previous agent is available, the conversation waits exclusively
/// for that agent for a limited time. An agent without a local session may be logged in to another
/// cell, so they count as available and that cell is queried.
pub(super) fn last_agent_wait(
    state: &State,
    account: &AccountId,
    served_by: Option<&AgentId>,
    channel: &ChannelId,
    rules: &QueueConfig,
) -> Waiting {
    let sticky = rules.sticky.as_ref();
    let previous = served_by.and_then(|name| state.agents.get(name));
    let previous = previous.filter(|agent| {
        let site_allowed = state.residency_of(account).allows(&agent.profile.site);
        let is_member =
            state.routing_config().is_some_and(|config| config.is_member(&agent.name, rules));
        let takes_channel = state.has_format_10_rules()
            || agent.profile.takes_channel(channel, state.channel(channel));
        let is_skilled = is_eligible(agent, &rules.requires);
        !agent.retired && site_allowed && is_member && takes_channel && is_skilled
    });
    let (Some(sticky), Some(agent)) = (sticky, previous) else {
        return Waiting { prefer: None, exclusivity: Exclusivity::No };
    };

    let is_available = match sticky.only_if {
        _ if agent.shift != Shift::On => false,
        _ if agent.session.is_none() => true,
        StickyCondition::Free => {
            can_take(state, agent, &state.load_of(&agent.name), channel).is_ok()
        }
        StickyCondition::Ready => agent.is_reachable() && agent.wants_work(),
        StickyCondition::LoggedIn => agent.is_reachable(),
    };

    // Even a queue that does not wait for the agent needs the time to ask their cell.
    let may_be_remote = agent.session.is_none() && !state.meta.shared_queues.is_empty();
    let wait_ms = sticky.wait_ms.max(if may_be_remote { MATCH_DEFERRAL_MS } else { 0 });
    let exclusivity = if is_available && wait_ms > 0 {
        Exclusivity::For { since: state.meta.now, ms: wait_ms }
    } else {
        Exclusivity::No
    };
    Waiting { prefer: Some(agent.name.clone()), exclusivity }
}

/// Adds the queue's greeting, or its no-agents notice, to the transcript of a newly queued
/// conversation. Returns the text.
fn add_greeting(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    rules: &QueueConfig,
    elsewhere: bool,
) -> Arc<str> {
    let staffed = elsewhere || batch.state.is_staffed(conversation);
    let (kind, text) = if staffed {
        (NoticeKind::Greeting, &rules.texts.greeting)
    } else {
        (NoticeKind::NoAgents, &rules.texts.no_agents)
    };
    if !text.is_empty() {
        batch.push_item(conversation, ItemKind::Notice { kind, text: text.clone() });
    }
    text.clone()
}

pub(super) fn hand_off(
    batch: &mut EventBatch<'_>,
    hand_off: &HandOff,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, hand_off.conversation)?;
    let bot = Actor::Bot { owner_epoch: hand_off.owner_epoch };
    let hash = Fingerprint::new("hand-off").hash();
    if let Some(done) = cached_result(conversation, &bot, &hand_off.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    check_ownership(batch.state, conversation, &bot)?;

    let intake = hand_off.intake.as_deref();
    let routed = intake.map(|open| classify::route_from_bot(batch, conversation, open));
    let routed = routed.as_ref().unwrap_or(conversation);
    let rules = active_queue_rules(batch.state, &routed.queue)?;
    leave_bot(batch, routed, rules, intake);

    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &bot, &hand_off.request_id, hash), &done)?;
    Ok(done)
}

/// Moves a conversation from its bot into its queue, which has these `rules`.
pub(super) fn leave_bot(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    rules: &QueueConfig,
    intake: Option<&Open>,
) {
    let epoch = batch.state.next_epoch(conversation);
    batch.push(Event::QueueEntered {
        conversation: conversation.id,
        queue: conversation.queue.clone(),
        pinned: batch.state.meta.config_version,
        priority: conversation.priority_in(rules),
        boost_ms: conversation.requested_boost_ms.min(rules.boost_max_ms),
        first: true,
        at: batch.now(),
    });
    let assignee = &conversation.routing.assignee;
    let waiting = super::assignment::route::wait_for(batch.state, conversation, assignee, rules);
    batch.set_phase(conversation, Phase::Queued(waiting), epoch);
    batch.set_owner(conversation, None, epoch);
    batch.count(conversation, CounterDelta::Entered);

    let state = batch.state;
    let elsewhere = match intake {
        Some(open) if state.queue_for(open).as_ref() == Some(&conversation.queue) => {
            open.staffed_elsewhere
        }
        // The log says which queues other cells staff, but not at which sites.
        _ => {
            state.meta.shared_queues.contains(&conversation.queue)
                && state.residency_of(&conversation.account).is_anywhere()
        }
    };
    add_greeting(batch, conversation, rules, elsewhere);
}
