//! How long people waited, and how evenly the agents got work. All functions are pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::record::{Act, Action, Channel, DeskState, Record, SECOND_US};
use crate::stats::{RecoveryTimes, quantile};

/// An agent whose fair load is smaller than this was on duty too briefly to be compared.
const FAIR_LOAD_MIN_S: f64 = 10.0;
/// The shortest stall that `describe_stalls` lists.
const LISTED_STALL_US: u64 = 3 * SECOND_US;

/// A time in which a person could not go on. It has no end if they never could.
#[derive(Debug, Clone, Copy)]
struct Stall {
    began_us: u64,
    ended_us: Option<u64>,
}

/// Returns each person's stalls: from sending a chat message or a reply until the next acknowledgment,
/// and from losing a desk's stream until it is back.
fn stalls(record: &Record) -> BTreeMap<String, Vec<Stall>> {
    let mut stalls = BTreeMap::<String, Vec<Stall>>::new();
    let mut next_acknowledged_us = BTreeMap::new();
    for message in record.messages.iter().rev() {
        let person = match &message.reply {
            Some(reply) => reply.agent.clone(),
            None if record.channel_of(message) == Channel::Chat => {
                format!("{:?}", message.customer)
            }
            None => continue,
        };
        if let Some(at_us) = message.acknowledged_us() {
            next_acknowledged_us.insert(person.clone(), at_us);
        }
        // An agent whose reply was refused or abandoned may have no further work. Their stream counts.
        let ended_us = match message.reply {
            Some(_) if message.settled_us.is_none() => continue,
            Some(_) => message.settled_us,
            None => next_acknowledged_us.get(&person).copied(),
        };
        stalls.entry(person).or_default().push(Stall { began_us: message.sent_us, ended_us });
    }
    for (agent, changes) in &record.desks {
        for (position, change) in changes.iter().enumerate() {
            if change.state == DeskState::Disconnected {
                let ended_us = changes.get(position + 1).map(|next| next.at_us);
                let stall = Stall { began_us: change.at_us, ended_us };
                stalls.entry(agent.clone()).or_default().push(stall);
            }
        }
    }
    stalls
}

/// Lists the long stalls with their people, in the order of time.
pub(super) fn describe_stalls(record: &Record) -> String {
    let mut lines = Vec::new();
    for (person, stalls) in stalls(record) {
        for Stall { began_us, ended_us } in stalls {
            let length = match ended_us.map(|ended_us| ended_us - began_us) {
                Some(length_us) if length_us < LISTED_STALL_US => continue,
                Some(length_us) => format!("{} ms", length_us / 1_000),
                None => "the rest of the run".to_owned(),
            };
            lines.push(format!("{:9.3} {person} has waited for {length}\n", began_us as f64 / 1e6));
        }
    }
    lines.sort();
    lines.concat()
}

/// Measures the longest stall of each person who was active in each period. A stall that began earlier
/// counts from the period's start.
pub(super) fn served_again(record: &Record, periods_us: &[Range<u64>]) -> RecoveryTimes {
    let mut times = RecoveryTimes::default();
    let mut longest_ms = Vec::new();
    for stalls in stalls(record).values() {
        for period in periods_us {
            let overlapping = stalls.iter().filter(|stall| {
                stall.began_us < period.end && stall.ended_us.is_none_or(|end| end > period.start)
            });
            let lengths_us = overlapping.map(|stall| match stall.ended_us {
                Some(ended_us) => ended_us - stall.began_us.max(period.start),
                None => u64::MAX,
            });
            match lengths_us.max() {
                Some(u64::MAX) => times.never += 1,
                Some(length_us) => longest_ms.push(length_us as f64 / 1e3),
                None => {}
            }
        }
    }
    times.conversations = longest_ms.len() + times.never;
    [times.p50, times.p99, times.max] = [0.5, 0.99, 1.0].map(|it| quantile(&mut longest_ms, it));
    times
}

/// The times of one channel's replies, in milliseconds.
#[derive(Debug, Default)]
pub struct ReplyTimes {
    /// From each request until its customer had the first reply to it.
    pub waits_ms: Vec<f64>,
    /// From the agent's sending of each reply until its customer had it.
    pub deliveries_ms: Vec<f64>,
}

pub(super) fn reply_times(record: &Record) -> BTreeMap<Channel, ReplyTimes> {
    let deliveries = record.deliveries();
    let mut times = BTreeMap::<Channel, ReplyTimes>::new();
    let mut waiting = BTreeMap::<_, Vec<_>>::new();
    for (id, message) in record.messages() {
        let requests = waiting.entry(message.customer).or_default();
        let Some(reply) = &message.reply else {
            requests.extend(message.is_acknowledged().then_some(id));
            continue;
        };
        let Some(copies) = deliveries.get(&id) else { continue };
        let since_ms = |sent_us: u64| copies[0].at_us.saturating_sub(sent_us) as f64 / 1e3;
        let times = times.entry(record.channel_of(message)).or_default();
        times.deliveries_ms.push(since_ms(message.sent_us));
        for request in requests.extract_if(.., |request| *request <= reply.answers) {
            times.waits_ms.push(since_ms(record.messages[request.0].sent_us));
        }
    }
    times
}

/// What an agent has had on their desk while they were ready, in conversation-seconds.
#[derive(Debug, Default)]
struct Load<'a> {
    is_ready: bool,
    conversations: BTreeSet<&'a str>,
    own_s: f64,
    /// The mean of all agents who were ready at the same times.
    fair_s: f64,
}

/// A change at a desk.
enum Step<'a> {
    State(DeskState),
    Action(&'a Action),
}

/// Returns Jain's index of each agent's load, divided by that of the agents who were ready with them.
///
/// Neither a short shift nor a surge during it therefore counts as unfair. The agent `outsider` has
/// their own queue, and is left out.
pub(super) fn jain(record: &Record, outsider: &str) -> Option<f64> {
    let mut steps = Vec::new();
    for (agent, changes) in &record.desks {
        steps.extend(changes.iter().map(|change| (change.at_us, agent, Step::State(change.state))));
    }
    steps.extend(record.actions.iter().map(|it| (it.at_us, &it.agent, Step::Action(it))));
    steps.retain(|(_, agent, _)| *agent != outsider);
    steps.sort_by_key(|(at_us, ..)| *at_us);

    let mut loads = BTreeMap::<&String, Load<'_>>::new();
    let mut previous_us = 0;
    for (at_us, agent, step) in steps {
        let elapsed_s = (at_us - previous_us) as f64 / 1e6;
        previous_us = at_us;
        let mut ready = Vec::from_iter(loads.values_mut().filter(|load| load.is_ready));
        let total: usize = ready.iter().map(|load| load.conversations.len()).sum();
        let mean = total as f64 / ready.len() as f64;
        for load in &mut ready {
            load.own_s += elapsed_s * load.conversations.len() as f64;
            load.fair_s += elapsed_s * mean;
        }
        let load = loads.entry(agent).or_default();
        match step {
            Step::State(state) => load.is_ready = state == DeskState::Ready,
            Step::Action(Action { act: Act::Accepting, .. }) => {}
            Step::Action(Action { act: Act::Accepted, thread, .. }) => {
                load.conversations.insert(thread);
            }
            Step::Action(Action { act: Act::Left(_), thread, .. }) => {
                load.conversations.remove(thread.as_str());
            }
        }
    }
    loads.retain(|_, load| load.fair_s >= FAIR_LOAD_MIN_S);
    let ratios = loads.values().map(|load| load.own_s / load.fair_s);
    let sum: f64 = ratios.clone().sum();
    let squares: f64 = ratios.map(|ratio| ratio * ratio).sum();
    (squares > 0.0).then(|| sum * sum / (loads.len() as f64 * squares))
}
