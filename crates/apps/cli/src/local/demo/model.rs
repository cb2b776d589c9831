//! The demo's workload: who works, when customers arrive, and how they rate. All rules are pure.
//!
//! Customers arrive faster the further their queue is below a target number of customers. That fills
//! an empty center within seconds, and it bounds the load however slow the machine is. The target is
//! normally just below the capacity of the queue's agents. For a minute at a time, one queue's target
//! exceeds it, so that customers wait, overflow to other sites and sometimes give up.
//!
//! About 40 conversations of 90 s and five messages each make a little over two messages per second.

use std::time::Duration;

/// Indexes into `server::dev::SITES`.
const SHA: usize = 0;
const FRA: usize = 1;
const IAD: usize = 2;

/// How long one queue's surge lasts, in seconds. Then the next queue's begins.
const SURGE_SECONDS: u64 = 60;
/// The number of additional customers during a surge.
const SURGE_CUSTOMERS: u64 = 6;
/// The chance of an arrival per second and missing customer, in percent.
const PERCENT_PER_MISSING_CUSTOMER: u64 = 20;
/// The highest chance of an arrival per second, in percent.
const ARRIVAL_PERCENT_MAX: u64 = 80;
/// The length of a break, and of the work between two breaks.
pub const BREAK_PERIOD: Duration = Duration::from_secs(240);

/// The customers of one queue.
pub struct Flow {
    /// The queue that the intake rules select.
    pub queue: &'static str,
    pub account: &'static str,
    pub language: &'static str,
    /// The index of the site that the customers connect to.
    pub site: usize,
    /// The number of waiting and served customers outside a surge.
    usual_customers: u64,
}

const fn flow(
    queue: &'static str,
    (account, language, site): (&'static str, &'static str, usize),
    usual_customers: u64,
) -> Flow {
    Flow { queue, account, language, site, usual_customers }
}

/// The flows, in the order of their surges.
pub const FLOWS: [Flow; 6] = [
    flow("account-de", ("web-de", "de", FRA), 5),
    flow("travel-en", ("web-us", "en", IAD), 9),
    flow("city-zh", ("app-cn", "zh", SHA), 5),
    flow("account-en", ("app-us", "en", IAD), 6),
    flow("travel-zh", ("web-cn", "zh", SHA), 7),
    flow("leisure-en", ("web-us", "en", IAD), 7),
];

/// When an agent is not ready, and the reason that they give.
#[derive(Clone, Copy)]
enum Breaks {
    Never,
    /// In the first period, and in every second one after it.
    First(&'static str),
    /// Whenever the agents with `First` work.
    Second(&'static str),
}

/// A simulated agent.
pub struct Member {
    /// The agent's ID in the sample routing configuration.
    pub agent: &'static str,
    /// The index of the agent's site.
    pub site: usize,
    breaks: Breaks,
}

impl Member {
    /// Returns why the agent is not ready in the given [`BREAK_PERIOD`], or `None` if they work.
    pub fn break_reason(&self, period: u64) -> Option<&'static str> {
        match (self.breaks, period % 2) {
            (Breaks::First(reason), 0) | (Breaks::Second(reason), 1) => Some(reason),
            _ => None,
        }
    }
}

const fn member(agent: &'static str, site: usize, breaks: Breaks) -> Member {
    Member { agent, site, breaks }
}

/// The simulated agents. At each site, two agents with similar skills relieve each other, so that
/// the capacity stays about the same.
pub static ROSTER: [Member; 16] = [
    member("liu-yang", SHA, Breaks::Never),
    member("sun-li", SHA, Breaks::Never),
    member("zhu-hao", SHA, Breaks::Never),
    member("xu-ming", SHA, Breaks::First("lunch")),
    member("zhou-tao", SHA, Breaks::Second("break")),
    member("clara-vogel", FRA, Breaks::Never),
    member("tobias-lang", FRA, Breaks::Never),
    member("emre-yilmaz", FRA, Breaks::First("break")),
    member("jonas-weber", FRA, Breaks::Second("training")),
    member("james-carter", IAD, Breaks::Never),
    member("olivia-brooks", IAD, Breaks::Never),
    member("daniel-kim", IAD, Breaks::Never),
    member("ava-thompson", IAD, Breaks::Never),
    member("maya-johnson", IAD, Breaks::Never),
    member("hannah-cole", IAD, Breaks::First("training")),
    member("liam-foster", IAD, Breaks::Second("break")),
];

/// Returns the chance, in percent, that a customer of the flow at `index` in [`FLOWS`] arrives
/// within the next second, given that `present` of its customers are waiting or being served.
pub fn arrival_percent(index: usize, elapsed: Duration, present: u64) -> u64 {
    let surging = elapsed.as_secs() / SURGE_SECONDS % FLOWS.len() as u64 == index as u64;
    let target = FLOWS[index].usual_customers + if surging { SURGE_CUSTOMERS } else { 0 };
    (target.saturating_sub(present) * PERCENT_PER_MISSING_CUSTOMER).min(ARRIVAL_PERCENT_MAX)
}

/// Maps a uniformly distributed number in `0..100` to a satisfaction score from 1 to 5.
pub fn score(roll: u64) -> u32 {
    match roll {
        0..2 => 1,
        2..5 => 2,
        5..13 => 3,
        13..40 => 4,
        _ => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of customers at which arrivals stop.
    fn limit(index: usize, seconds: u64) -> u64 {
        let is_full =
            |present: &u64| arrival_percent(index, Duration::from_secs(seconds), *present) == 0;
        (0..100).find(is_full).unwrap()
    }

    #[test]
    fn each_queue_surges_in_turn_and_recovers() {
        for minute in 0..12 {
            for (index, flow) in FLOWS.iter().enumerate() {
                let extra = limit(index, minute * 60 + 30) - flow.usual_customers;
                let is_its_turn = minute % 6 == index as u64;
                assert_eq!(extra, if is_its_turn { SURGE_CUSTOMERS } else { 0 });
            }
        }
    }

    #[test]
    fn empty_center_is_nearly_full_after_twenty_seconds() {
        for index in 0..FLOWS.len() {
            let mut hundredths = 0;
            for second in 0..20 {
                hundredths += arrival_percent(index, Duration::from_secs(second), hundredths / 100);
            }
            assert!(hundredths / 100 + 1 >= limit(index, 0), "flow {index}");
        }
    }

    #[test]
    fn no_customer_arrives_at_an_overfull_queue() {
        assert_eq!(arrival_percent(0, Duration::MAX, u64::MAX), 0);
    }

    #[test]
    fn scores_average_four_point_four() {
        assert_eq!((0..100).map(score).sum::<u32>(), 440);
    }

    #[test]
    fn one_agent_per_site_is_always_on_a_break() {
        for period in 0..2 {
            let away = ROSTER.iter().filter(|agent| agent.break_reason(period).is_some());
            assert_eq!(away.map(|agent| agent.site).collect::<Vec<_>>(), [SHA, FRA, IAD]);
        }
    }

    #[test]
    fn agents_of_sample_users_are_left_to_people() {
        for user in auth::SAMPLE_USERS {
            assert!(ROSTER.iter().all(|member| member.agent != user.agent));
        }
    }
}
