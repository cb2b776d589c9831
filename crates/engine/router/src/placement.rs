//! Decides where each waiting conversation looks for its agent.
//!
//! If an agent is free anywhere, the conversation goes to the cell that has the best one. Otherwise
//! the first conversations of each category wait in every cell that has eligible agents, so that the
//! next free agent anywhere takes the one that one queue would serve.
//!
//! Invariant: conversations are placed in service order, and no reported slot is promised twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acd::command::{Command, MatchLocally, RequestRemoteAgent};
use acd::conversation::Conversation;
use acd::cross_cell::REMOTE_REQUESTS_MAX;
use acd::matching::cell_selection::{CellLoadSample, CellSelection, CellVerdict};
use acd::state::indexes::QueueSortKey;
use acd::{CellLoad, FreeAgent};
use mutants::mutant;
use types::ids::{AgentId, CellId, ConversationId, OfferId, QueueId};

use crate::peers::Peers;
use crate::ranking::{Claim, OfferEffect, project, sort_key};
use crate::reports::WorkCategory;
use crate::step::RouterInputs;

/// The fewest and the most conversations of one category that wait in other cells. The upper half of
/// a window has to last while the lower half is refilled, which takes about a second.
const WINDOW_RANGE: (usize, usize) = (12, 128);
/// The number of requests to one cell that the windows of all categories share.
pub(crate) const WINDOWS_MAX: usize = REMOTE_REQUESTS_MAX / 4;
/// A window doubles if it is refilled within this time, and halves if it lasts four times as long, in
/// milliseconds.
const REFILL_INTERVAL_MS: u64 = 2_000;
/// How long a conversation waits for the answer of the cell that had the best agent, in milliseconds.
const ANSWER_WAIT_MS: u64 = 1_500;

/// How many conversations of one category wait in other cells. The size follows the rate at which
/// they are served.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    size: usize,
    filled_at_ms: u64,
}

impl Window {
    fn refilled(self, now_ms: u64) -> Self {
        let size = match now_ms.saturating_sub(self.filled_at_ms) / REFILL_INTERVAL_MS {
            0 => self.size * 2,
            1..4 => self.size,
            _ => self.size / 2,
        };
        Self { size: size.clamp(WINDOW_RANGE.0, WINDOW_RANGE.1), filled_at_ms: now_ms }
    }
}

/// What the router knows besides the cell's state.
pub(crate) struct Knowledge<'k> {
    pub(crate) peers: &'k Peers,
    /// The requests that their cell has put in its queue.
    pub(crate) queued: &'k BTreeSet<OfferId>,
    /// The conversations whose placement is being committed, with the agent that each expects.
    pub(crate) placing: &'k BTreeMap<ConversationId, Option<(CellId, AgentId)>>,
}

/// What one poll of the router has decided for the waiting conversations.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    /// The commands to propose, in service order.
    pub(crate) commands: Vec<Command>,
    /// The categories in which conversations wait.
    pub(crate) waiting: BTreeSet<WorkCategory>,
    /// The categories in which a conversation needs current load reports.
    pub(crate) undecided: BTreeSet<WorkCategory>,
    /// The conversations that were near enough to the head of their queue to be considered.
    pub(crate) considered: BTreeSet<ConversationId>,
}

/// The waiting conversations of one category.
struct Line {
    category: WorkCategory,
    window: usize,
    /// Whether a conversation in the first half of the window has been sent to wait in another cell.
    is_refilling: bool,
    /// This cell's free agents, once a deferred match has needed them.
    own: Option<CellLoad>,
}

/// A waiting conversation, and its place in the line with the index `line`.
struct Candidate<'s> {
    key: QueueSortKey,
    conversation: &'s Conversation,
    line: usize,
    position: usize,
}

/// Returns the commands that place the waiting conversations, and updates the windows.
pub(crate) fn place(
    inputs: &RouterInputs<'_>,
    knowledge: &Knowledge<'_>,
    windows: &mut BTreeMap<WorkCategory, Window>,
) -> Placement {
    let (lines, candidates) = candidates(inputs, knowledge.peers, windows);
    let claims = if candidates.is_empty() { BTreeMap::new() } else { claims(inputs, knowledge) };
    let mut placer = Placer { inputs, knowledge, lines, claims, placement: Placement::default() };
    for candidate in &candidates {
        placer.placement.considered.insert(candidate.conversation.id);
        placer.place(candidate);
    }
    let Placer { lines, mut placement, .. } = placer;
    for line in lines {
        if line.is_refilling {
            let first = Window { size: WINDOW_RANGE.0, filled_at_ms: inputs.now_ms };
            let refilled = windows.get(&line.category).map(|window| window.refilled(inputs.now_ms));
            windows.insert(line.category.clone(), refilled.unwrap_or(first));
        }
        placement.waiting.insert(line.category);
    }
    windows.retain(|category, _| placement.waiting.contains(category));
    placement
}

/// Returns the conversations that can need a decision, in service order: those in a window, those for
/// which other cells have reported slots, and those whose match is deferred.
fn candidates<'s>(
    inputs: &RouterInputs<'s>,
    peers: &Peers,
    windows: &BTreeMap<WorkCategory, Window>,
) -> (Vec<Line>, Vec<Candidate<'s>>) {
    let state = inputs.state;
    let waiting = Vec::from_iter(state.remote_candidates());
    let share = (WINDOWS_MAX / waiting.len().max(1)).max(1);
    let (mut lines, mut candidates) = (Vec::new(), Vec::new());
    for (line, (kind, conversations)) in waiting.into_iter().enumerate() {
        let category = WorkCategory::new(kind);
        let window = windows.get(&category).map_or(WINDOW_RANGE.0, |window| window.size).min(share);
        let loads = peers.reports.values().filter_map(|report| report.loads.get(&category));
        let idle: usize = loads.map(|load| load.idle as usize).sum();
        let near = conversations.enumerate().take_while(|(position, (_, conversation))| {
            *position < window + idle.min(share) || state.is_match_deferred(conversation.id)
        });
        candidates.extend(near.map(|(position, (key, conversation))| Candidate {
            key,
            conversation,
            line,
            position,
        }));
        lines.push(Line { category, window, is_refilling: false, own: None });
    }
    candidates.sort_unstable_by_key(|candidate| candidate.key);
    (lines, candidates)
}

type Claims = BTreeMap<CellId, BTreeMap<AgentId, Claim>>;

fn claim(claims: &mut Claims, cell: CellId, agent: &AgentId, age_ms: u64) {
    let known = claims.entry(cell).or_default().entry(agent.clone());
    let claim = known.or_insert(Claim { offers: 0, age_ms });
    *claim = Claim { offers: claim.offers + 1, age_ms: claim.age_ms.min(age_ms) };
}

fn claims(inputs: &RouterInputs<'_>, knowledge: &Knowledge<'_>) -> Claims {
    let state = inputs.state;
    let mut claims = Claims::new();
    for (cell, report) in &knowledge.peers.reports {
        for (agent, since) in state.agents_claimed_after(*cell, report.last_request) {
            claim(&mut claims, *cell, agent, inputs.cell_now.since_ms(since));
        }
    }
    for (conversation, expected) in knowledge.placing {
        let Some((cell, agent)) = expected else {
            continue;
        };
        // The state counts a placement from the moment at which it is applied.
        let is_applied = if *cell == state.meta().cell {
            !state.is_match_deferred(*conversation)
        } else {
            state.pending_requests(conversation.index).any(|(offer, _)| offer.agent_cell == *cell)
        };
        if !is_applied {
            claim(&mut claims, *cell, agent, 0);
        }
    }
    claims
}

struct Placer<'p, 's> {
    inputs: &'p RouterInputs<'s>,
    knowledge: &'p Knowledge<'p>,
    lines: Vec<Line>,
    claims: Claims,
    placement: Placement,
}

impl Placer<'_, '_> {
    fn place(&mut self, candidate: &Candidate<'_>) {
        let (state, conversation) = (self.inputs.state, candidate.conversation);
        if self.awaits_answer(conversation) {
            return;
        }
        let pending = state.pending_requests(conversation.id.index);
        let asked = BTreeSet::from_iter(pending.map(|(offer, _)| offer.agent_cell));
        let is_deferred = state.is_match_deferred(conversation.id);
        if is_deferred && !asked.is_empty() {
            return self.match_locally(conversation, None);
        }
        let line = &self.lines[candidate.line];
        let is_near_head = candidate.position
            < if line.is_refilling { line.window } else { line.window.div_ceil(2) };
        let is_due = is_deferred || is_near_head || self.has_idle_agents(&line.category);
        if !is_due || self.inputs.cells.iter().all(|cell| asked.contains(cell)) {
            return;
        }
        // A refill needs no new reports, because those before it would have taken any free agent.
        if asked.is_empty() && !line.is_refilling && self.awaits_reports(candidate.line) {
            return;
        }
        let max_cost_ms = if is_deferred { 0 } else { cost_budget_ms(self.inputs, candidate) };
        let unasked =
            self.inputs.cells.iter().filter(|cell| !asked.contains(cell) || mutant!(ClaimedTwice));
        let mut samples =
            Vec::from_iter(unasked.map(|cell| self.sample(*cell, candidate, max_cost_ms)));
        if is_deferred {
            samples.push(self.own_sample(candidate));
        }
        if choose(&mut samples, state.meta().cell) {
            self.send_to_chosen(conversation, CellSelection::new(max_cost_ms, samples));
        } else if is_deferred {
            self.match_locally(conversation, None);
        } else if is_near_head {
            self.wait_everywhere(candidate, samples, max_cost_ms);
        }
    }

    /// Returns true if a conversation's placement is being committed, or a cell is about to answer it.
    fn awaits_answer(&self, conversation: &Conversation) -> bool {
        let Knowledge { peers, queued, placing } = self.knowledge;
        let mut pending = self.inputs.state.pending_requests(conversation.id.index);
        placing.contains_key(&conversation.id)
            || pending.any(|(offer, request)| {
                !queued.contains(&offer)
                    && !peers.is_failing(offer.agent_cell)
                    && self.inputs.cell_now.since_ms(request.since) < ANSWER_WAIT_MS
            })
    }

    fn has_idle_agents(&self, category: &WorkCategory) -> bool {
        let reports = self.knowledge.peers.reports.values();
        reports.filter_map(|report| report.loads.get(category)).any(|load| load.idle > 0)
    }

    /// Asks for current reports of a line's category, and returns true until they have arrived.
    fn awaits_reports(&mut self, line: usize) -> bool {
        let category = &self.lines[line].category;
        if !self.placement.undecided.contains(category) {
            self.placement.undecided.insert(category.clone());
        }
        let RouterInputs { cells, now_ms, .. } = self.inputs;
        cells.iter().any(|cell| self.knowledge.peers.is_report_due(*cell, category, *now_ms))
    }

    /// Describes another cell. One with a free agent gets the verdict `RankedLower` for now.
    fn sample(&self, cell: CellId, candidate: &Candidate<'_>, max_cost_ms: u64) -> CellLoadSample {
        let (inputs, peers) = (self.inputs, self.knowledge.peers);
        let category = &self.lines[candidate.line].category;
        let report = peers.reports.get(&cell).filter(|report| report.is_fresh(inputs.now_ms));
        let load = report.and_then(|report| report.loads.get(category));
        let age_ms = report.zip(load).map(|(report, _)| inputs.now_ms.saturating_sub(report.at_ms));
        let mut sample = CellLoadSample {
            cell,
            verdict: CellVerdict::NoRecentReport,
            age_ms,
            idle: 0,
            cost_ms: site_cost_ms(inputs, &category.queue, cell),
            best: None,
        };
        let (priority, waited_ms) =
            (candidate.key.priority, candidate.key.waited_ms(inputs.cell_now));
        let must_yield = peers.must_yield(cell, category, priority, waited_ms, inputs.now_ms);
        let Some(load) = load.filter(|_| !must_yield) else {
            return sample;
        };
        if peers.is_current(cell, category, inputs.now_ms) {
            let age_ms = age_ms.unwrap_or(0) + peers.one_way_ms(cell);
            self.find_best(&mut sample, load, age_ms, candidate);
        }
        let is_staffed = load.staffed_from.is_some_and(|from| from <= category.overflow_level);
        let is_affordable = sample.cost_ms <= max_cost_ms;
        let free_cost_ms = load.cost_ms.filter(|_| sample.best.is_some());
        sample.cost_ms = free_cost_ms.unwrap_or(sample.cost_ms);
        // A cell may have agents at other sites than its home, so its report takes precedence.
        let is_barred =
            (inputs.site_of)(cell).is_some_and(|home| !category.residency.allows(&home));
        let verdicts = [
            (!is_staffed && is_barred, CellVerdict::Residency),
            (!is_staffed, CellVerdict::NoEligibleAgent),
            (!inputs.state.has_room_for_request(cell), CellVerdict::TooManyRequests),
            (sample.best.is_some() && sample.cost_ms <= max_cost_ms, CellVerdict::RankedLower),
            (is_affordable && (max_cost_ms > 0 || sample.best.is_none()), CellVerdict::NoIdleAgent),
        ];
        let found = verdicts.into_iter().find(|(applies, _)| *applies);
        sample.verdict = found.map_or(CellVerdict::TooCostly, |(_, verdict)| verdict);
        sample
    }

    fn own_sample(&mut self, candidate: &Candidate<'_>) -> CellLoadSample {
        let RouterInputs { state, cell_now, .. } = self.inputs;
        let line = &mut self.lines[candidate.line];
        let load = line.own.take();
        let load = load.unwrap_or_else(|| state.own_load_for(line.category.kind(), *cell_now));
        let mut sample = CellLoadSample {
            cell: state.meta().cell,
            verdict: CellVerdict::NoIdleAgent,
            age_ms: Some(0),
            idle: 0,
            cost_ms: 0,
            best: None,
        };
        self.find_best(&mut sample, &load, 0, candidate);
        if sample.best.is_some() {
            sample.verdict = CellVerdict::RankedLower;
        }
        self.lines[candidate.line].own = Some(load);
        sample
    }

    /// Fills in a cell's best agent and its free slots, after the offers that are on their way.
    fn find_best(
        &self,
        sample: &mut CellLoadSample,
        load: &CellLoad,
        age_ms: u64,
        candidate: &Candidate<'_>,
    ) {
        let (state, conversation) = (self.inputs.state, candidate.conversation);
        let claims = self.claims.get(&sample.cell);
        let claim_of = |agent: &FreeAgent| {
            claims.and_then(|claims| claims.get(&agent.rank.agent)).copied().unwrap_or_default()
        };
        let claimed = |agent: &FreeAgent| agent.spare.min(claim_of(agent).offers);
        sample.idle = load.idle.saturating_sub(load.free.iter().map(claimed).sum());
        let config = state.routing_config();
        let rules = config.and_then(|config| config.queues.get(&conversation.queue));
        let channel = config.and_then(|config| config.channels.get(&conversation.channel));
        let effect = OfferEffect {
            units: channel.map_or(0, |channel| channel.cost),
            load_weight_ms: rules.map_or(0, |rules| rules.weights.load_ms),
        };
        let is_skipped =
            |agent: &AgentId| conversation.skipped_agents.iter().any(|it| it.agent == *agent);
        let free = load.free.iter();
        let free =
            free.filter(|agent| claimed(agent) < agent.spare && !is_skipped(&agent.rank.agent));
        let ranks = free.map(|agent| project(agent, age_ms, claim_of(agent), effect));
        sample.best = ranks.min_by_key(|rank| sort_key(rank, true)).filter(|_| sample.idle > 0);
    }

    fn send_to_chosen(&mut self, conversation: &Conversation, selection: CellSelection) {
        let Some((cell, agent)) = selection.chosen() else {
            return;
        };
        claim(&mut self.claims, cell, agent, 0);
        let selection = Some(Arc::new(selection));
        if cell == self.inputs.state.meta().cell {
            self.match_locally(conversation, selection);
        } else {
            self.request(conversation, cell, selection);
        }
    }

    /// Lets a conversation wait in each cell whose eligible agents are all busy.
    fn wait_everywhere(
        &mut self,
        candidate: &Candidate<'_>,
        mut samples: Vec<CellLoadSample>,
        max_cost_ms: u64,
    ) {
        let mut cells = Vec::new();
        for sample in samples.iter_mut().filter(|it| it.verdict == CellVerdict::NoIdleAgent) {
            sample.verdict = CellVerdict::Awaited;
            cells.push(sample.cell);
        }
        if cells.is_empty() {
            return;
        }
        let selection = Arc::new(CellSelection::new(max_cost_ms, samples));
        for cell in cells {
            self.request(candidate.conversation, cell, Some(selection.clone()));
        }
        self.lines[candidate.line].is_refilling = true;
    }

    fn request(
        &mut self,
        conversation: &Conversation,
        agent_cell: CellId,
        selection: Option<Arc<CellSelection>>,
    ) {
        let conversation = conversation.id;
        let request = RequestRemoteAgent { conversation, agent_cell, queued: true, selection };
        self.placement.commands.push(Command::RequestRemoteAgent(request));
    }

    fn match_locally(
        &mut self,
        conversation: &Conversation,
        selection: Option<Arc<CellSelection>>,
    ) {
        let command = MatchLocally { conversation: conversation.id, selection };
        self.placement.commands.push(Command::MatchLocally(command));
    }
}

/// Marks the cell with the cheapest free agent as chosen, and among those the one with the best.
/// Returns false if no cell has a free agent.
fn choose(samples: &mut [CellLoadSample], own_cell: CellId) -> bool {
    let free = samples.iter_mut().filter(|sample| sample.verdict == CellVerdict::RankedLower);
    let best = free.min_by_key(|sample| {
        let is_remote = sample.cell != own_cell;
        (sample.cost_ms, sample.best.as_ref().map(|rank| sort_key(rank, is_remote)))
    });
    best.map(|sample| sample.verdict = CellVerdict::Chosen).is_some()
}

/// Returns the highest cost that a conversation accepts for an agent of another cell, in
/// milliseconds of waiting: its estimated wait for a local agent, or its wait so far if that is
/// longer. This bounds the delay caused by a wrong estimate. Without an estimate, any cost is
/// accepted.
fn cost_budget_ms(inputs: &RouterInputs<'_>, candidate: &Candidate<'_>) -> u64 {
    let conversation = candidate.conversation;
    let config = inputs.state.routing_config();
    let rules = config.and_then(|config| config.queues.get(&conversation.queue));
    if !rules.is_some_and(|rules| rules.has_costs()) {
        return u64::MAX;
    }
    let rates = (inputs.rates)(&conversation.queue).own;
    let wait = rates.and_then(|rates| rates.waits_by_position().nth(candidate.position));
    let waited_ms = inputs.cell_now.since_ms(conversation.entered_at);
    wait.map_or(u64::MAX, |wait| wait.mean_ms().max(waited_ms))
}

/// Returns the routing cost of serving `queue` from another cell, in milliseconds of waiting.
pub(crate) fn site_cost_ms(inputs: &RouterInputs<'_>, queue: &QueueId, cell: CellId) -> u64 {
    let rules = inputs.state.routing_config().and_then(|config| config.queues.get(queue));
    rules.map_or(0, |rules| {
        if rules.local_wait_by_site_ms.is_empty() {
            rules.local_wait_ms
        } else {
            rules.site_cost_ms((inputs.site_of)(cell).as_ref())
        }
    })
}
