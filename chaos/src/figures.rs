//! Figures: what a run is measured by, from what clients did and when faults came.
//! Promise: pure: the same history and the same moments give the same figures.
//! Not here: whether they are good enough (`report`), what must hold of a history (`sim::judge`).

mod cluster;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;
use sim::judge::history::{Call, Outcome};

use crate::scenario::Scenario;

pub use cluster::{Emptied, emptied, leaders_changed, patience_off_percent, went_on};

/// Figures that a bound may name.
pub const NAMES: &[&str] = &[
    "lost",
    "duplicates",
    "double_owners",
    "order_changed",
    "violations",
    "not_served_again",
    "served_again_p50_ms",
    "served_again_p99_ms",
    "served_again_max_ms",
    "back_again_max_ms",
    "recovered_max_ms",
    "reads_failed",
    "leader_changes",
    "converged_ms",
    "well_ms",
    "minority_accepted",
    "late_accepted",
    "freezes_lacking",
    "left_in_doubt",
    "opens_in_doubt",
    "drains_failed",
    "drains_unclear",
    "went_on",
    "undetected",
    "crashed",
    "crashed_unharmed",
    "calls_failed_percent",
    "elsewhere_p99_ratio",
    "patience_off_percent",
];

/// The name under which whoever reads all at the end is recorded.
pub const READER: &str = "reader";
/// What processes take to answer on a machine that is not idle.
const GRACE_LEAST_US: u64 = 20_000;
/// When something was done, and to whom.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Round {
    /// The first fault.
    pub began_us: u64,
    /// It was done: a call that began later began after it.
    pub done_us: u64,
    /// The links were mended, where a site was isolated.
    pub mended_us: Option<u64>,
    /// The last thing was done that heals.
    pub healed_us: Option<u64>,
    /// The next round begins, or the load ends.
    pub ended_us: u64,
    /// The site that was isolated.
    pub isolated: Option<String>,
}

impl Round {
    /// Whether a moment lies between the first fault and the last thing that heals.
    fn is_broken_at(&self, at_us: u64) -> bool {
        (self.began_us..self.healed_us.unwrap_or(self.ended_us)).contains(&at_us)
    }
}

/// What the run was.
#[derive(Debug, Clone, Default)]
pub struct Course {
    /// The load was complete.
    pub loaded_us: u64,
    /// Each round of faults.
    pub rounds: Vec<Round>,
    /// A call that was under way at a fault and comes back within this was answered before it.
    pub grace_us: u64,
    /// Sites whose clients a fault touches by itself.
    pub touched: BTreeSet<String>,
    /// Nodes whose disks have failed a sync.
    pub unsynced: Vec<Unsynced>,
    /// Nodes of which a file was damaged, each with the words by which it would say so.
    pub damaged: BTreeSet<(String, &'static str)>,
    /// How each attempt to empty a node ended.
    pub emptied: Vec<Emptied>,
    /// How long the place of a customer who has left is kept, by the floor plan.
    pub gone_us: u64,
}

/// A node whose disk has failed a sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsynced {
    /// Its name.
    pub node: String,
    /// When that was.
    pub from_us: u64,
    /// Its process was ended, and may begin anew.
    pub until_us: u64,
}

impl Course {
    /// What is known before it begins. A message may cross to the farthest site twice, there and back.
    pub fn of(scenario: &Scenario) -> Self {
        let sites = 0..scenario.sites.len();
        let pairs = sites
            .clone()
            .flat_map(|one| sites.clone().map(move |other| (one, other)));
        let farthest = pairs
            .map(|(one, other)| scenario.delay_us(one, other))
            .max();
        Self {
            grace_us: 4 * farthest.unwrap_or(0) + GRACE_LEAST_US,
            gone_us: scenario.load.gone_s * 1_000_000,
            ..Self::default()
        }
    }

    /// A node's disk fails a sync.
    pub fn fails_sync(&mut self, node: &str, at_us: u64) {
        self.unsynced.push(Unsynced {
            node: node.to_owned(),
            from_us: at_us,
            until_us: u64::MAX,
        });
    }

    /// A node's process is ended or started.
    pub fn begins_anew(&mut self, node: &str, at_us: u64) {
        for known in self.unsynced.iter_mut().filter(|it| it.node == node) {
            known.until_us = known.until_us.min(at_us);
        }
    }
}

/// How long a client tries a call, nanoseconds.
const BUDGET_NS: u64 = client::CALL_BUDGET_DEFAULT.as_nanos() as u64;

/// How long it took until each conversation was served again, milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Served {
    /// Half of them.
    pub p50: f64,
    /// Of a hundred, ninety-nine.
    pub p99: f64,
    /// The last one.
    pub max: f64,
    /// How many, rounds times conversations.
    pub conversations: usize,
    /// How many were not, before the round ended.
    pub never: usize,
}

/// A conversation as its customer has it.
struct Story<'c> {
    site: &'c str,
    /// What its customer did after it was open, as it ended.
    calls: Vec<&'c Call>,
}

/// All conversations of customers.
pub struct Stories<'c> {
    by_customer: BTreeMap<&'c str, Story<'c>>,
}

impl<'c> Stories<'c> {
    /// Of a history.
    pub fn of(calls: &'c [Call]) -> Self {
        let mut by_customer = BTreeMap::<&str, Story<'_>>::new();
        for call in calls {
            let Some(site) = site_of(&call.client) else {
                continue;
            };
            let is_service = matches!(call.op.as_ref(), "send" | "read");
            let story = by_customer.entry(&call.client).or_insert(Story {
                site,
                calls: Vec::new(),
            });
            if is_service {
                story.calls.push(call);
            }
        }
        Self { by_customer }
    }

    /// How long it took until each was served again.
    pub fn served(&self, course: &Course, whose: Whose) -> Served {
        let mut times = Vec::new();
        let mut never = 0;
        for round in &course.rounds {
            for story in self.by_customer.values() {
                let is_cut_off = round.isolated.as_deref() == Some(story.site);
                let from_us = match (whose, is_cut_off) {
                    (Whose::Connected, false) => Some((round.began_us, round.done_us)),
                    (Whose::CutOff, true) => round.mended_us.map(|at| (at, at)),
                    (Whose::AllOnceHealed, _) => round.healed_us.map(|at| (at, at)),
                    _ => None,
                };
                let Some((from_us, done_us)) = from_us else {
                    continue;
                };
                let place = story.place_before(round.began_us);
                match story.served((done_us, round.ended_us), course.grace_us, place) {
                    Some(at_us) => times.push((at_us - from_us) as f64 / 1e3),
                    None => never += 1,
                }
            }
        }
        let conversations = times.len() + never;
        Served {
            p50: quantile(&mut times, 0.5),
            p99: quantile(&mut times, 0.99),
            max: quantile(&mut times, 1.0),
            conversations,
            never,
        }
    }

    /// Waiting conversations that stood at another place in their line, against the others, after a round, or in none
    /// though no agent had taken them.
    pub fn order_changed(&self, course: &Course) -> usize {
        let rounds = course.rounds.iter();
        rounds.map(|round| self.order_changed_in(round)).sum()
    }

    fn order_changed_in(&self, round: &Round) -> usize {
        let mut lines = BTreeMap::<String, Vec<(u64, u64)>>::new();
        let mut fell_out = 0;
        for story in self.by_customer.values() {
            let at = |call: &&Call| call.return_ns.unwrap_or(u64::MAX) / 1_000;
            let before = story.place_before(round.began_us);
            let calls = story.calls.iter().copied();
            let mut reads = calls.filter(|call| call.op == "read" && call.outcome == Outcome::Ok);
            // The last one: by then every fault of the round has had its effect.
            let after = reads.rfind(|call| at(call) > round.began_us && at(call) <= round.ended_us);
            if let (Some(before), Some(after)) = (before, after)
                && (is_over(after) || !is_in_hand(after, before))
            {
                fell_out += 1;
            } else if let (Some(before), Some(after)) = (before, after.filter(|it| is_place(it))) {
                let queue = before.value["queue"].as_str().unwrap_or_default();
                let places = (place(before), place(after));
                lines.entry(queue.to_owned()).or_default().push(places);
            }
        }
        fell_out + lines.into_values().map(moved).sum::<usize>()
    }
}

/// Whose time is measured, and from when on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whose {
    /// All but those at a site that was cut off, from the fault on.
    Connected,
    /// Those alone, from the mending of the links on.
    CutOff,
    /// All, from the last thing on that heals.
    AllOnceHealed,
}

impl<'c> Story<'c> {
    /// The last read before a moment that showed a place in line.
    fn place_before(&self, at_us: u64) -> Option<&'c Call> {
        let is_before = |call: &Call| call.return_ns.is_some_and(|ns| ns / 1_000 < at_us);
        let mut calls = self.calls.iter().copied();
        calls.rfind(|call| is_place(call) && is_before(call))
    }

    /// When the first call came back that shows service after a moment; to whoever had a place in line, one that shows it.
    fn served(
        &self,
        (from_us, until_us): (u64, u64),
        grace_us: u64,
        place: Option<&Call>,
    ) -> Option<u64> {
        let shows = |call: &&&Call| {
            let (called, returned) = (call.call_ns / 1_000, call.return_ns.unwrap_or(0) / 1_000);
            let is_after = called >= from_us || returned >= from_us + grace_us;
            let is_served = place.is_none_or(|place| is_in_hand(call, place));
            call.outcome == Outcome::Ok
                && !is_over(call)
                && is_served
                && is_after
                && returned <= until_us
        };
        let first = self.calls.iter().filter(shows);
        first
            .filter_map(|call| call.return_ns)
            .map(|ns| ns / 1_000)
            .filter(|at| *at >= from_us)
            .min()
    }
}

/// Whether a read shows that the conversation has ended.
fn is_over(call: &Call) -> bool {
    call.value["ended"].as_bool().unwrap_or(false)
}

/// Whether a read shows a conversation in line that had a place before, or with an agent who has taken it since.
fn is_in_hand(call: &Call, before: &Call) -> bool {
    let epoch = |call: &Call| call.value["epoch"].as_u64().unwrap_or(0);
    call.op != "read" || place(call) > 0 || epoch(call) > epoch(before)
}

fn is_place(call: &Call) -> bool {
    call.op == "read" && call.outcome == Outcome::Ok && place(call) > 0
}

fn place(call: &Call) -> u64 {
    call.value["position"].as_u64().unwrap_or(0)
}

/// How many stand elsewhere in the order after than in the order before.
fn moved(places: Vec<(u64, u64)>) -> usize {
    let mut before: Vec<usize> = (0..places.len()).collect();
    let mut after = before.clone();
    before.sort_by_key(|at| places[*at].0);
    after.sort_by_key(|at| places[*at].1);
    before
        .iter()
        .zip(&after)
        .filter(|(one, other)| one != other)
        .count()
}

/// What kind of customer that is and at which site, by the name: `talk-fra-12`. None of anybody else.
fn customer(client: &str) -> Option<(&str, &str)> {
    let mut parts = client.split('-');
    let (kind, site) = (parts.next()?, parts.next()?);
    matches!(kind, "talk" | "wait" | "loyal" | "pass" | "leave").then_some((kind, site))
}

/// The site of a customer whose conversation is followed through the faults; those who pass by, or leave the line, come and go.
fn site_of(client: &str) -> Option<&str> {
    customer(client)
        .filter(|(kind, _)| !matches!(*kind, "pass" | "leave"))
        .map(|(_, site)| site)
}

/// What was acknowledged and what stands in the last reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Kept {
    /// Messages that were acknowledged.
    pub acknowledged: usize,
    /// Those that a last read lacks.
    pub lost: usize,
    /// Messages that a last read shows twice.
    pub duplicates: usize,
}

/// Holds what was acknowledged against the last reads.
pub fn kept(calls: &[Call]) -> Kept {
    let mut acknowledged = BTreeMap::<&str, BTreeSet<&str>>::new();
    let mut reads = BTreeMap::<&str, Vec<&Value>>::new();
    for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
        match call.op.as_ref() {
            "open" | "send" if call.value["sequence"].as_u64().unwrap_or(0) > 0 => {
                let id = call.args["id"].as_str().unwrap_or_default();
                acknowledged
                    .entry(&call.conversation)
                    .or_default()
                    .insert(id);
            }
            "read" if call.client == READER => {
                reads
                    .entry(&call.conversation)
                    .or_default()
                    .push(&call.value["messages"]);
            }
            _ => {}
        }
    }
    let mut kept = Kept::default();
    for (conversation, ids) in &acknowledged {
        kept.acknowledged += ids.len();
        let found = reads.get(conversation);
        let ids_of = |read: &&Value| -> Vec<String> {
            let pairs = read.as_array().into_iter().flatten();
            let id = |pair: &Value| pair[1].as_str().unwrap_or_default().to_owned();
            pairs.map(id).collect()
        };
        let reads: Vec<Vec<String>> = found.into_iter().flatten().map(ids_of).collect();
        let is_absent = |id: &&&str| {
            reads.is_empty() || reads.iter().any(|read| !read.iter().any(|it| it == **id))
        };
        kept.lost += ids.iter().filter(is_absent).count();
        let doubled = |read: &Vec<String>| read.len() - read.iter().collect::<BTreeSet<_>>().len();
        kept.duplicates += reads.iter().map(doubled).max().unwrap_or(0);
    }
    kept
}

/// Owner epochs of a conversation in which more than one agent was told to speak, or did.
pub fn double_owners(calls: &[Call]) -> usize {
    let mut owners = BTreeMap::<(&str, u64), BTreeSet<&str>>::new();
    for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
        let epoch = match call.op.as_ref() {
            "accept" => call.value["epoch"].as_u64(),
            "send" | "hold" | "resume" | "transfer" | "close" => call.args["epoch"].as_u64(),
            _ => None,
        };
        if let Some(epoch) = epoch {
            let key = (call.conversation.as_str(), epoch);
            owners.entry(key).or_default().insert(&call.client);
        }
    }
    owners.values().filter(|agents| agents.len() > 1).count()
}

/// Acts in an owner epoch that had passed, and were done.
pub fn late_accepted(calls: &[Call]) -> usize {
    let is_late = |call: &&Call| call.op == "late" && call.outcome == Outcome::Ok;
    calls.iter().filter(is_late).count()
}

/// Messages of customers that ended without a word of what became of them, though one before it in the same round had: that
/// one may have been on its way when nobody could answer any more, and whoever writes later is to be told.
pub fn left_in_doubt(calls: &[Call], course: &Course) -> usize {
    in_doubt(calls, course, |_| true)
}

/// The same of first messages alone, those of new conversations; none where all were begun, so that nobody had to be told.
pub fn opens_in_doubt(calls: &[Call], course: &Course) -> Option<usize> {
    let is_open = |call: &Call| call.op == "open";
    let is_not_begun = |call: &Call| is_open(call) && call.outcome != Outcome::Ok;
    let mut rounds = course.rounds.iter();
    let is_tried = rounds.any(|round| {
        let mut calls = calls.iter();
        calls.any(|call| round.is_broken_at(call.call_ns / 1_000) && is_not_begun(call))
    });
    is_tried.then(|| in_doubt(calls, course, is_open))
}

fn in_doubt(calls: &[Call], course: &Course, is_such: impl Fn(&Call) -> bool) -> usize {
    let in_round = |round: &Round| {
        let mut seen = BTreeSet::new();
        let in_doubt = calls.iter().filter(|call| {
            let is_then = round.is_broken_at(call.call_ns / 1_000);
            is_then && customer(&call.client).is_some() && is_such(call) && is_in_doubt(call)
        });
        let clients = in_doubt.map(|call| call.client.as_str());
        clients.filter(|client| !seen.insert(*client)).count()
    };
    course.rounds.iter().map(in_round).sum()
}

/// Whether something was written and nobody of the cluster has said what became of it.
fn is_in_doubt(call: &Call) -> bool {
    let reason = call.value["reason"].as_str().unwrap_or_default();
    let says_nothing = matches!(reason, "" | "OUTCOME_UNKNOWN" | "UNREACHABLE" | "TIMED_OUT");
    let is_written = matches!(call.op.as_ref(), "open" | "send");
    is_written && call.outcome == Outcome::Unknown && says_nothing
}

/// The site at which a customer or an agent sits.
fn seat_of(client: &str) -> Option<&str> {
    match customer(client) {
        Some((_, site)) => Some(site),
        None => client.rsplit_once('-').map(|(site, _)| site),
    }
}

/// What clients of an isolated site were told to be done, later than what was under way.
pub fn minority_accepted(calls: &[Call], course: &Course) -> usize {
    let is_accepted = |round: &Round, call: &&Call| {
        let site = seat_of(&call.client);
        let is_inside = site.is_some() && site == round.isolated.as_deref();
        let is_change = matches!(call.op.as_ref(), "send" | "open" | "accept" | "late");
        let returned_us = call.return_ns.unwrap_or(0) / 1_000;
        let until_us = round.mended_us.unwrap_or(round.ended_us);
        let is_then = (round.began_us + course.grace_us..until_us).contains(&returned_us);
        is_inside && is_change && is_then && call.outcome == Outcome::Ok
    };
    let rounds = course.rounds.iter();
    rounds
        .map(|round| calls.iter().filter(|call| is_accepted(round, call)).count())
        .sum()
}

/// Reads by customers that were asked for between the first fault of a round and the last healing, and not answered.
pub fn reads_failed(calls: &[Call], course: &Course) -> usize {
    let is_failed = |round: &Round, call: &&Call| {
        let is_then = round.is_broken_at(call.call_ns / 1_000);
        is_then && call.op == "read" && call.outcome != Outcome::Ok
    };
    let rounds = course.rounds.iter();
    rounds
        .map(|round| calls.iter().filter(|call| is_failed(round, call)).count())
        .sum()
}

/// Of a hundred calls that customers and agents made once everybody was there, how many were not done. Those of a site that was
/// cut off while they were under way count for nothing.
pub fn calls_failed_percent(calls: &[Call], course: &Course) -> Option<f64> {
    let ended_us = course.rounds.last()?.ended_us;
    let is_asked = |call: &&Call| {
        let called_us = call.call_ns / 1_000;
        seat_of(&call.client).is_some()
            && !matches!(call.op.as_ref(), "late" | "gone")
            && (course.loaded_us..ended_us).contains(&called_us)
            && !is_cut_off(call, course)
    };
    let asked: Vec<&Call> = calls.iter().filter(is_asked).collect();
    // An agent may be told that the customer has left meanwhile: that is an answer.
    let is_failed = |call: &&&Call| match call.outcome {
        Outcome::Ok => false,
        Outcome::Refused => customer(&call.client).is_some(),
        Outcome::Unknown => true,
    };
    let failed = asked.iter().filter(is_failed).count();
    (!asked.is_empty()).then(|| failed as f64 * 100.0 / asked.len() as f64)
}

/// Whether a client's site was cut off while a call was under way.
fn is_cut_off(call: &Call, course: &Course) -> bool {
    let site = seat_of(&call.client);
    let returned_us = call.return_ns.unwrap_or(call.call_ns + BUDGET_NS) / 1_000;
    course.rounds.iter().any(|round| {
        let mended_us = round.mended_us.unwrap_or(round.ended_us);
        let overlaps = returned_us >= round.began_us && call.call_ns / 1_000 <= mended_us;
        overlaps && site.is_some() && site == round.isolated.as_deref()
    })
}

/// How much longer the slowest hundredth of messages took under faults than before, at sites that no fault touches.
pub fn elsewhere_p99_ratio(calls: &[Call], course: &Course) -> Option<f64> {
    let began_us = course.rounds.first()?.began_us;
    let ended_us = course.rounds.last()?.ended_us;
    let sent = |from_us: u64, to_us: u64| -> Vec<f64> {
        let calls = calls.iter().filter(|call| call.op == "send");
        let elsewhere = calls.filter(|call| {
            site_of(&call.client).is_some_and(|site| !course.touched.contains(site))
        });
        let then = elsewhere.filter(|call| (from_us..to_us).contains(&(call.call_ns / 1_000)));
        // What was not done took as long as its client has patience.
        let ms = |call: &Call| match call.outcome {
            Outcome::Ok => took_ms(call).unwrap_or(0.0),
            _ => BUDGET_NS as f64 / 1e6,
        };
        then.map(ms).collect()
    };
    let (mut before, mut under) = (sent(course.loaded_us, began_us), sent(began_us, ended_us));
    if before.is_empty() || under.is_empty() {
        return None;
    }
    Some(quantile(&mut under, 0.99) / quantile(&mut before, 0.99))
}

/// How long a call took, milliseconds; none where nobody knows.
pub fn took_ms(call: &Call) -> Option<f64> {
    let ns = call.return_ns?.saturating_sub(call.call_ns);
    Some(ns as f64 / 1e6)
}

/// The value below which a share of all lies; 0 of nothing.
pub fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (share * values.len() as f64).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
}
