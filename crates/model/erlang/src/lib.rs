//! Erlang formulas for a single queue with Poisson arrivals and identical agents.
//!
//! Results are accurate to floating-point precision, and no factorial can overflow. Multiple
//! queues, time-varying load and agent skills are not modeled.
//!
//! Erlang C assumes that customers never abandon (A. K. Erlang, 1917). Erlang A assumes
//! exponentially distributed patience (C. Palm, 1957; Garnett, Mandelbaum, Reiman: "Designing a
//! Call Center with Impatient Customers", 2002). Neither suits work that can wait, such as mail,
//! which [`place_deferred`] staffs by its deadlines.

mod deferred;
#[cfg(test)]
mod deferred_test;
mod staffing;
#[cfg(test)]
mod staffing_test;

pub use deferred::{Capacity, Placement, place_deferred, reply_windows};
pub use staffing::{DEFERRED_S_MIN, StaffingModel};

/// The longest queue that Erlang A considers.
const QUEUE_MAX: u32 = 1_000_000;

/// The parameters of a single queue in steady state.
#[derive(Debug, Clone, Copy)]
pub struct QueueModel {
    /// The arrival rate, in customers per hour.
    pub arrivals_per_hour: f64,
    /// The average handle time (AHT), in seconds.
    pub handle_s: f64,
    /// The number of agents.
    pub agents: u32,
}

impl QueueModel {
    /// Returns the offered load in erlangs: the number of agents that it would keep fully busy.
    fn erlangs(self) -> f64 {
        self.arrivals_per_hour / 3_600.0 * self.handle_s
    }

    /// Returns the probability that a customer has to wait, by Erlang C. Returns 1 if the load
    /// meets or exceeds capacity.
    pub fn wait_probability(self) -> f64 {
        let load = self.erlangs();
        let agents = f64::from(self.agents);
        if load >= agents {
            return 1.0;
        }
        // Compute Erlang B by its recurrence, then derive Erlang C from it.
        let blocked = (1..=self.agents)
            .fold(1.0, |blocked, n| load * blocked / (f64::from(n) + load * blocked));
        blocked / (1.0 - load / agents * (1.0 - blocked))
    }

    /// Returns the fraction of customers answered within `seconds`, by Erlang C.
    pub fn service_level(self, seconds: f64) -> f64 {
        let spare = f64::from(self.agents) - self.erlangs();
        if spare <= 0.0 {
            return 0.0;
        }
        1.0 - self.wait_probability() * (-spare * seconds / self.handle_s).exp()
    }

    /// Evaluates Erlang A for exponential patience with mean `patience_s`. Waits longer than
    /// `late_s` count as late. Both are in seconds.
    ///
    /// The queue is truncated at a million waiting customers, which bounds the work.
    pub fn erlang_a(self, patience_s: f64, late_s: f64) -> ErlangAResult {
        let per_s = self.arrivals_per_hour / 3_600.0;
        let served_s = f64::from(self.agents) / self.handle_s;
        // State weights are relative to the state in which all agents are busy and the queue is
        // empty. If `free` overflows, no customer waits.
        let free = (1..=self.agents).rev().scan(1.0, |weight, busy| {
            *weight *= f64::from(busy) / self.erlangs();
            Some(*weight)
        });
        let mut free: f64 = free.sum();
        let (horizon, leaves_at) = (late_s / patience_s, served_s * patience_s);
        let late = late_probabilities(horizon, leaves_at);
        // Given that a customer is answered, their own patience adds one to each departure rate.
        let late_if_answered = late_probabilities(horizon, leaves_at + 1.0);
        let (mut busy, mut abandoned, mut long, mut prompt) = (0.0, 0.0, 0.0, 0.0);
        let mut weight = 1.0;
        for (place, (late, late_if_answered)) in (1..=QUEUE_MAX).zip(late.zip(late_if_answered)) {
            let place = f64::from(place);
            let abandons = place / (leaves_at + place);
            busy += weight;
            abandoned += weight * abandons;
            long += weight * late;
            prompt += weight * (1.0 - abandons) * (1.0 - late_if_answered);
            weight *= per_s / (served_s + place / patience_s);
            if weight < busy * 1e-15 {
                break;
            }
            // Under overload, the weights grow until abandonment balances the arrivals.
            if weight > 1e100 {
                for sum in [&mut free, &mut busy, &mut abandoned, &mut long, &mut prompt] {
                    *sum /= weight;
                }
                weight = 1.0;
            }
        }
        let all = free + busy;
        ErlangAResult {
            delayed: busy / all,
            abandoned: abandoned / all,
            late: long / all * (-horizon).exp(),
            answered_in_time: 1.0 - (busy - prompt) / all,
        }
    }

    /// Returns the minimum number of agents such that at most `share` of customers wait longer than
    /// `late_s`, given a mean patience of `patience_s`. Both times are in seconds.
    pub fn required_agents(mut self, patience_s: f64, late_s: f64, share: f64) -> u32 {
        let (mut low, mut high) = (0, 2 * self.erlangs().ceil() as u32 + 8);
        while high - low > 1 {
            self.agents = low.midpoint(high);
            if self.erlang_a(patience_s, late_s).late <= share {
                high = self.agents;
            } else {
                low = self.agents;
            }
        }
        high
    }
}

/// Yields the probability that a customer who never abandons still waits after `horizon`, behind 0,
/// 1, 2, ... others. The agents finish conversations at the rate `leaves_at`. The unit of time is
/// the mean patience.
///
/// The departure rate rises linearly with the queue length, so this is the negative binomial
/// distribution function. Its terms are kept as logarithms, because the first ones can underflow.
fn late_probabilities(horizon: f64, leaves_at: f64) -> impl Iterator<Item = f64> {
    let leaves = -(-horizon).exp_m1();
    let (mut log_term, mut sum, mut ahead) = (-horizon * leaves_at, 0.0, 0.0);
    std::iter::repeat_with(move || {
        sum += log_term.exp();
        log_term += (leaves * (leaves_at + ahead) / (ahead + 1.0)).ln();
        ahead += 1.0;
        f64::min(sum, 1.0)
    })
}

/// The results of Erlang A, as fractions of all arriving customers.
#[derive(Debug, Clone, Copy)]
pub struct ErlangAResult {
    /// The fraction that finds no agent available on arrival.
    pub delayed: f64,
    /// The fraction that abandons before being answered.
    pub abandoned: f64,
    /// The fraction that waits longer than the threshold, whether eventually answered or not.
    pub late: f64,
    /// The fraction that an agent answers within the threshold: the service level.
    pub answered_in_time: f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHATS: QueueModel = QueueModel { arrivals_per_hour: 200.0, handle_s: 180.0, agents: 14 };

    fn percent(share: f64) -> f64 {
        (share * 1_000.0).round() / 10.0
    }

    #[test]
    fn erlang_c_matches_reference_service_level() {
        assert_eq!(percent(CHATS.service_level(20.0)), 88.8);
    }

    #[test]
    fn erlang_a_matches_reference_abandonment() {
        let result = QueueModel { agents: 12, ..CHATS }.erlang_a(120.0, 20.0);
        assert_eq!((percent(result.delayed), percent(result.abandoned)), (28.0, 6.2));
        assert_eq!(CHATS.required_agents(120.0, 20.0, result.late), 12);
    }

    #[test]
    fn erlang_a_under_heavy_overload_loses_the_excess() {
        let queue = QueueModel { arrivals_per_hour: 200_000.0, agents: 5_000, ..CHATS };
        let result = queue.erlang_a(600.0, 60.0);
        assert_eq!(percent(result.abandoned), 50.0);
        assert_eq!(percent(result.late), percent((-0.1_f64).exp()));
        assert_eq!(percent(result.answered_in_time), 0.0);
    }

    #[test]
    fn erlang_a_without_arrivals_has_no_abandonment() {
        let queue = QueueModel { arrivals_per_hour: 0.0, ..CHATS };
        let result = queue.erlang_a(120.0, 20.0);
        assert_eq!((result.abandoned, result.answered_in_time), (0.0, 1.0));
    }

    #[test]
    fn erlang_a_service_level_meets_its_limiting_cases() {
        let level = |patience_s, within_s| CHATS.erlang_a(patience_s, within_s).answered_in_time;
        let result = CHATS.erlang_a(120.0, 20.0);
        assert!((level(120.0, 0.0) - (1.0 - result.delayed)).abs() < 1e-9);
        assert!((level(120.0, 1e4) - (1.0 - result.abandoned)).abs() < 1e-9);
        assert!((level(1e9, 20.0) - CHATS.service_level(20.0)).abs() < 1e-5);
    }
}
