//! Matching: chooses the next conversation to offer and the agent to offer it to.
//!
//! Conversations are served by strict priority, then by boosted age, then by log index. When
//! matching finishes, no available agent is eligible for a conversation that could be offered. See
//! `event_batch` and `evolve` for the effects of an offer.

use std::cell::Cell as Noted;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, btree_set};
use std::sync::Arc;

use mutants::{Mutant, planted};

use super::across::{IN_LINE_HEARD_MS, Slot};
use super::capacity::{FreeKey, can_take};
use super::choice::Choice;
use super::classes::{Class, ClassId, ClassKey, WorkKind};
use super::conversation::{Conversation, Held, Phase};
use super::costs::Worth;
use super::defects;
use super::derived::LineKey;
use super::receipts::{CONSIDERED_MAX, EXCLUSIONS_MAX, Exclusion, Found, Order, Others};
use super::state::State;
use crate::ids::{AgentId, LogIndex, OfferId, QueueId, Session};

/// Maximum number of matches made at the end of one log entry. `MatchMore` continues with the rest.
pub const MATCHES_MAX: usize = 64;

/// An agent who is to receive an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) agent: AgentId,
    pub(crate) session: Session,
    pub(crate) units: u32,
}

/// The agent, or agents for simultaneous offers, matched to a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Match {
    pub(crate) asked: Asked,
    /// Additional local agents who receive a simultaneous offer.
    pub(crate) beside: Vec<Asked>,
    pub(crate) found: Found,
    pub(crate) others: Others,
    pub(crate) ordered: Option<Box<Order>>,
    /// The remote agent request that found the agent, if the agent is remote.
    pub(crate) claim: Option<OfferId>,
    /// Why the remote agent's cell was selected.
    pub(crate) choice: Option<Arc<Choice>>,
}

/// The result of one search for a match.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The next conversation to offer, with its agent.
    pub(crate) hit: Option<(LogIndex, Match)>,
    /// The next queued request of another cell to serve, with its reservation. Never set together
    /// with `hit`.
    pub(crate) slot: Option<(OfferId, Box<Slot>)>,
    /// The routing classes that have no match until something changes.
    pub(crate) closed: Vec<ClassId>,
    /// For each routing class, the number of its waiting lists that may still have a match.
    left: BTreeMap<ClassId, usize>,
    /// The agents whose personal queue has no match until something changes.
    pub(crate) closed_lines: Vec<AgentId>,
}

impl Search {
    /// Records that one waiting list of a routing class has no match.
    fn exhausted(&mut self, class: ClassId) {
        let left = self.left.entry(class).or_default();
        *left = left.saturating_sub(1);
        if *left == 0 {
            self.closed.push(class);
        }
    }
}

/// Holds the conversation that is being matched, so that the right one is quarantined after a
/// panic.
pub(crate) type Note = Noted<Option<LogIndex>>;

impl State {
    /// Returns true if any routing class or personal queue may have a match.
    pub(crate) fn may_match(&self) -> bool {
        !self.derived.classes.open().is_empty() || !self.derived.own_lines_open.is_empty()
    }

    /// Finds the next conversation to offer across all queues.
    ///
    /// Candidates are examined in global service order, whichever list they are in, so that a
    /// defect affects the same conversation on every replica.
    pub(crate) fn match_next(&self, note: &Note) -> Search {
        let mut search = Search::default();
        let mut lines = self.open_lines(&mut search);
        let mut heads: BinaryHeap<Reverse<(LineKey, usize)>> = BinaryHeap::new();
        for (at, line) in lines.iter_mut().enumerate() {
            line.step(at, &mut heads, &mut search);
        }
        while let Some(Reverse((key, at))) = heads.pop() {
            note.set(Some(key.index));
            if let Some(offer) = self.derived.in_line.get(&key.index) {
                if let Some(slot) = self.slot_for(*offer, lines[at].source) {
                    search.slot = Some((*offer, Box::new(slot)));
                    return search;
                }
                lines[at].step(at, &mut heads, &mut search);
                continue;
            }
            let found = match lines[at].source {
                Source::Class(id, class) => self
                    .conversations
                    .get(&key.index)
                    .and_then(|conversation| self.pick(id, class, conversation)),
                Source::OwnLine(agent) => self
                    .fits_own_line(agent, key.index)
                    .then(|| (agent.clone(), Found::Preferred)),
            };
            if let Some((agent, found)) = found {
                search.hit = self
                    .explain(key.index, agent, found)
                    .map(|hit| (key.index, hit));
                return search;
            }
            lines[at].step(at, &mut heads, &mut search);
        }
        search
    }

    /// Returns a cursor for each waiting list that may have a match. Classes without an available
    /// agent are marked as having no match immediately.
    ///
    /// Each queue has its own list, because an agent may have enough shift time left for one queue
    /// but not for another.
    fn open_lines(&self, search: &mut Search) -> Vec<OpenLine<'_>> {
        let mut lines = Vec::new();
        let classes = &self.derived.classes;
        for id in classes.open() {
            let before = lines.len();
            if let Some(class) = classes.get(*id) {
                let kinds = class.kinds.iter();
                let served =
                    kinds.filter(|((queue, _), _)| classes.free_for(class, queue).next().is_some());
                lines.extend(served.map(|(_, line)| OpenLine {
                    source: Source::Class(*id, class),
                    keys: line.iter(),
                }));
            }
            match lines.len() - before {
                0 => search.closed.push(*id),
                left => drop(search.left.insert(*id, left)),
            }
        }
        for agent in &self.derived.own_lines_open {
            match self.derived.agents.get(agent) {
                Some(index) => lines.push(OpenLine {
                    source: Source::OwnLine(agent),
                    keys: index.own_line.iter(),
                }),
                None => search.closed_lines.push(agent.clone()),
            }
        }
        lines
    }

    /// Builds a reservation for another cell's queued request, if an agent is available for it.
    fn slot_for(&self, offer: OfferId, line: Source<'_>) -> Option<Slot> {
        let of_cell = self.across.slots.get(&offer.cell)?;
        let place = of_cell.in_line.get(&offer.n)?;
        let place = Some(place).filter(|place| place.is_heard(self.meta.now, IN_LINE_HEARD_MS))?;
        let (chosen, others) = match line {
            Source::Class(id, class) => {
                // Use the wait as of the last refresh. If time alone could create a match, a
                // replica that just loaded a snapshot and rescans every list would find it earlier
                // than the others.
                let worth = Worth::InLine(place.key.waited_ms(place.heard_at));
                let wanted = (&place.queue, &place.passed_over[..]);
                let chosen = self.cheapest(class, wanted, worth)?;
                let passed: Vec<&AgentId> = place.passed_over.iter().collect();
                (chosen, self.others_in((id, class), &place.queue, &passed))
            }
            Source::OwnLine(agent) => {
                self.free_for(agent, &place.queue, &place.channel).ok()?;
                (agent, Others::alone())
            }
        };
        Some(Slot {
            agent: chosen.clone(),
            session: self.agents.get(chosen)?.session?,
            conversation: place.conversation,
            queue: place.queue.clone(),
            channel: place.channel.clone(),
            units: self.channel(&place.channel).cost,
            since: self.meta.now,
            others: Arc::new(others),
        })
    }

    /// Selects the available agent of a routing class to offer a conversation to.
    fn pick(
        &self,
        id: ClassId,
        class: &Class,
        conversation: &Conversation,
    ) -> Option<(AgentId, Found)> {
        defects::trip(
            defects::Spot::Matching,
            conversation.display_name.as_bytes(),
        );
        if self.is_paused(&conversation.queue) && !planted(Mutant::PauseForgotten) {
            return None;
        }
        let Phase::Queued(waiting) = &conversation.phase else {
            return None;
        };
        let may_ask = |agent: &AgentId| {
            !is_passed(conversation, agent) && self.sits_within(agent, conversation)
        };
        if let Some(agent) = &waiting.prefer
            && self.is_free_in(id, agent, &conversation.queue)
            && may_ask(agent)
        {
            return Some((agent.clone(), Found::Preferred));
        }
        let free = self.derived.classes.free_for(class, &conversation.queue);
        let mut asked = free.filter(|agent| may_ask(agent));
        let first = match planted(Mutant::OrderByHash) {
            true => mutants::first_by_hash(asked.clone().count()),
            false => 0,
        };
        let chosen = asked.nth(first)?;
        Some((chosen.clone(), Found::ByStrategy(class.key.strategy)))
    }

    /// Returns true if an agent's site may serve a conversation. This must be rechecked while a
    /// long queue is still classified under an older routing configuration.
    fn sits_within(&self, agent: &AgentId, conversation: &Conversation) -> bool {
        let is_known = conversation.classed_by == self.meta.plan;
        is_known
            || self.agents.get(agent).is_some_and(|agent| {
                let site = &agent.profile.site;
                self.may_serve_at(site, conversation)
            })
    }

    /// Returns true if an agent is available in a routing class and has enough shift time left for
    /// `queue`.
    pub(crate) fn is_free_in(&self, id: ClassId, agent: &AgentId, queue: &QueueId) -> bool {
        let (index, classes) = (self.derived.agents.get(agent), &self.derived.classes);
        let free = index.and_then(|index| index.stands_in.get(&id)?.as_ref());
        free.is_some_and(|free| classes.may_have_more(free)) && !classes.is_late(agent, queue)
    }

    /// Returns true if an agent can take a conversation from their personal queue.
    fn fits_own_line(&self, name: &AgentId, index: LogIndex) -> bool {
        let (Some(found), Some(agent), Some(conversation)) = (
            self.derived.agents.get(name),
            self.agents.get(name),
            self.conversations.get(&index),
        ) else {
            return false;
        };
        defects::trip(
            defects::Spot::Matching,
            conversation.display_name.as_bytes(),
        );
        !is_passed(conversation, name)
            && !self.is_paused(&conversation.queue)
            && self.may_serve_at(&agent.profile.site, conversation)
            && can_take(self, agent, &found.load, &conversation.channel).is_ok()
    }

    /// Builds the match for a chosen agent, including the data for its routing decision.
    pub(crate) fn explain(&self, index: LogIndex, chosen: AgentId, found: Found) -> Option<Match> {
        let conversation = self.conversations.get(&index)?;
        let agent = self.agents.get(&chosen)?;
        let load = self
            .derived
            .agents
            .get(&chosen)
            .map(|found| found.load.clone())
            .unwrap_or_default();
        let plan = self.channel(&conversation.channel);
        let others = self.others(conversation, found);
        // A corrupt index of available agents must not overbook an agent. The panic quarantines the
        // conversation instead.
        assert!(
            found.is_by_name() || can_take(self, agent, &load, &conversation.channel).is_ok(),
            "agent {chosen} is indexed as available but cannot take the conversation"
        );
        let units = plan.cost * u32::from(!planted(Mutant::OfferWithoutUnits));
        let session = agent.session?;
        Some(Match {
            beside: self.at_once(conversation, (&chosen, found), units),
            asked: Asked {
                agent: chosen,
                session,
                units,
            },
            found,
            others,
            ordered: None,
            claim: None,
            choice: None,
        })
    }

    /// Returns the additional agents for a queue with simultaneous offers: available agents, in
    /// offer order, who are not needed for other waiting conversations.
    fn at_once(
        &self,
        conversation: &Conversation,
        (first, found): (&AgentId, Found),
        units: u32,
    ) -> Vec<Asked> {
        let rules = self.rules(conversation);
        let more = rules.map_or(0, |rules| usize::from(rules.offer_to).saturating_sub(1));
        if more == 0 || !matches!(found, Found::ByStrategy(_)) {
            return Vec::new();
        }
        let kind = WorkKind::of(self, conversation);
        let id = self.derived.classes.cached(&kind);
        let Some((id, class)) = id.and_then(|id| Some((id, self.derived.classes.get(id)?))) else {
            return Vec::new();
        };
        // The conversation is itself in the waiting list, which accounts for the first agent.
        let classes = &self.derived.classes;
        let spare = classes.count_free(class, &conversation.queue);
        let spare = spare.saturating_sub(class.line.len());
        let free = classes.free_for(class, &conversation.queue);
        let asked = free.filter(|agent| {
            *agent != first
                && !is_passed(conversation, agent)
                && !self.is_wanted(agent, id)
                && !self.has_contract(agent)
                && self.sits_within(agent, conversation)
        });
        let asked = asked.filter_map(|agent| {
            Some(Asked {
                agent: agent.clone(),
                session: self.agents.get(agent)?.session?,
                units,
            })
        });
        asked.take(more.min(spare)).collect()
    }

    /// Returns true if an available agent could serve a waiting conversation of another routing
    /// class.
    fn is_wanted(&self, agent: &AgentId, class: ClassId) -> bool {
        let index = self.derived.agents.get(agent);
        let stands = index.into_iter().flat_map(|index| &index.stands_in);
        let mut others = stands.filter(|(id, key)| **id != class && key.is_some());
        others.any(|(id, _)| {
            let other = self.derived.classes.get(*id);
            other.is_some_and(|other| !other.line.is_empty())
        })
    }

    /// Returns the available agents for a conversation, and the signed-in, eligible agents who were
    /// excluded with their reasons.
    fn others(&self, conversation: &Conversation, found: Found) -> Others {
        let held =
            matches!(&conversation.phase, Phase::Queued(waiting) if waiting.held != Held::No);
        let classes = &self.derived.classes;
        let id = classes.cached(&WorkKind::of(self, conversation));
        let Some(class) = id.and_then(|id| Some((id, classes.get(id)?))) else {
            return Others::alone();
        };
        if found.is_by_name() || held {
            return Others::alone();
        }
        let passed = conversation.passed_over.iter();
        let passed: Vec<&AgentId> = passed.map(|passed| &passed.agent).collect();
        self.others_in(class, &conversation.queue, &passed)
    }

    /// Returns the available agents of a routing class for `queue`, and the excluded agents with
    /// their reasons.
    pub(crate) fn others_in(
        &self,
        (id, class): (ClassId, &Class),
        queue: &QueueId,
        passed: &[&AgentId],
    ) -> Others {
        let (mut others, classes) = (Others::default(), &self.derived.classes);
        let late = classes.late_for(queue);
        let skipped = passed.iter().copied().chain(late);
        let skipped = skipped.filter_map(|agent| {
            let index = self.derived.agents.get(agent)?;
            let free = index.stands_in.get(&id)?.as_ref()?;
            classes.may_have_more(free).then_some(&free.key)
        });
        let skipped: BTreeSet<&FreeKey> = skipped.collect();
        others.candidates = (classes.count_free_in(class) - skipped.len()) as u32;
        let asked = classes.free_in(class).filter(|key| !skipped.contains(key));
        let asked = asked.take(CONSIDERED_MAX);
        others.considered = asked
            .map(|key| key.considered(class.key.strategy))
            .collect();
        for FreeKey { agent, .. } in skipped {
            let why = match passed.contains(&agent) {
                true => Exclusion::PassedOver,
                false => Exclusion::OffShift,
            };
            others.leave_out(agent, why);
        }
        let room = EXCLUSIONS_MAX - others.excluded.len();
        let all = class.busy.len() + classes.count_kept_by_contract(class);
        others.excluded.reserve_exact(room.min(all));
        let busy = class.busy.iter().chain(classes.kept_by_contract(class));
        for name in busy.take(room) {
            let why = self.why_busy(name, &class.key);
            others.leave_out(name, why);
        }
        others.excluded_more += all.saturating_sub(room) as u32;
        others
    }

    fn why_busy(&self, name: &AgentId, class: &ClassKey) -> Exclusion {
        let (agent, index) = (self.agents.get(name), self.derived.agents.get(name));
        let (Some(agent), Some(index)) = (agent, index) else {
            return Exclusion::Unreachable;
        };
        if !class.residency.allows(&agent.profile.site) {
            return Exclusion::Residency;
        }
        can_take(self, agent, &index.load, &class.channel)
            .err()
            .unwrap_or(Exclusion::OffShift)
    }
}

/// Returns true if an agent declined a conversation and is still skipped for it.
pub(super) fn is_passed(conversation: &Conversation, agent: &AgentId) -> bool {
    let mut passed = conversation.passed_over.iter();
    passed.any(|passed| passed.agent == *agent)
}

/// The routing class or agent that a waiting list belongs to.
#[derive(Clone, Copy)]
enum Source<'a> {
    Class(ClassId, &'a Class),
    OwnLine(&'a AgentId),
}

/// A cursor over a waiting list, starting at its head.
struct OpenLine<'a> {
    source: Source<'a>,
    keys: btree_set::Iter<'a, LineKey>,
}

impl OpenLine<'_> {
    /// Pushes the list's next candidate onto the heap. At the end of the list, records that it has
    /// no match.
    fn step(
        &mut self,
        at: usize,
        heads: &mut BinaryHeap<Reverse<(LineKey, usize)>>,
        search: &mut Search,
    ) {
        let next = match planted(Mutant::YoungestFirst) {
            true => self.keys.next_back(),
            false => self.keys.next(),
        };
        match (next, self.source) {
            (Some(key), _) => heads.push(Reverse((*key, at))),
            (None, Source::Class(id, _)) => search.exhausted(id),
            (None, Source::OwnLine(agent)) => search.closed_lines.push(agent.clone()),
        }
    }
}
