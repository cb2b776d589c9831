//! Erlang formulas for a single queue with Poisson arrivals and identical agents.
//!
//! Results are accurate to floating-point precision, and no factorial can overflow. Multiple
//! queues, time-varying load and agent skills are not modeled.
//!
//! Erlang C assumes that customers never abandon (A. K. Erlang, 1917). Erlang A assumes
//! exponentially distributed patience (C. Palm, 1957; Garnett, Mandelbaum, Reiman: "Designing a
//! Call Center with Impatient Customers", 2002).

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
        let blocked = (1..=self.agents).fold(1.0, |blocked, n| {
            load * blocked / (f64::from(n) + load * blocked)
        });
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
    pub fn erlang_a(self, patience_s: f64, late_s: f64) -> ErlangAResult {
        let (load, agents) = (self.erlangs(), self.agents);
        let (per_s, served_s) = (
            self.arrivals_per_hour / 3_600.0,
            f64::from(agents) / self.handle_s,
        );
        // State weights are relative to the state in which all agents are busy and the queue is
        // empty.
        let below = (1..=agents).rev().scan(1.0, |weight, busy| {
            *weight *= f64::from(busy) / load;
            Some(*weight)
        });
        let below: f64 = below.sum();
        // `late` is the probability of waiting longer than `late_s` behind `ahead` other customers.
        // It is a running sum, the incomplete beta function, because the departure rate rises
        // linearly with queue length.
        let (stays, leaves_at) = ((-late_s / patience_s).exp(), served_s * patience_s);
        let mut term = stays.powf(leaves_at);
        let mut late = term;
        let (mut busy, mut waiting, mut long, mut weight) = (1.0, 0.0, late, 1.0);
        for ahead in 1.. {
            let ahead = f64::from(ahead);
            weight *= per_s / (served_s + ahead / patience_s);
            term *= (1.0 - stays) * (leaves_at + ahead - 1.0) / ahead;
            late += term;
            busy += weight;
            waiting += weight * ahead;
            long += weight * late;
            if weight < busy * 1e-15 {
                break;
            }
        }
        let all = below + busy;
        ErlangAResult {
            delayed: busy / all,
            abandoned: waiting / all / patience_s / per_s,
            late: long / all * stays,
        }
    }

    /// Returns the minimum number of agents such that at most `share` of customers wait longer than
    /// `late_s`, given a mean patience of `patience_s`. Both times are in seconds.
    pub fn required_agents(mut self, patience_s: f64, late_s: f64, share: f64) -> u32 {
        let (mut low, mut high) = (0, 2 * self.erlangs().ceil() as u32 + 8);
        while high - low > 1 {
            self.agents = low.midpoint(high);
            match self.erlang_a(patience_s, late_s).late <= share {
                true => high = self.agents,
                false => low = self.agents,
            }
        }
        high
    }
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
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHATS: QueueModel = QueueModel {
        arrivals_per_hour: 200.0,
        handle_s: 180.0,
        agents: 14,
    };

    fn percent(share: f64) -> f64 {
        (share * 1_000.0).round() / 10.0
    }

    #[test]
    fn erlang_c_matches_reference_service_level() {
        assert_eq!(percent(CHATS.service_level(20.0)), 88.8);
    }

    #[test]
    fn erlang_a_matches_reference_abandonment() {
        let result = QueueModel {
            agents: 12,
            ..CHATS
        }
        .erlang_a(120.0, 20.0);
        assert_eq!(
            (percent(result.delayed), percent(result.abandoned)),
            (28.0, 6.2)
        );
        assert_eq!(CHATS.required_agents(120.0, 20.0, result.late), 12);
    }
}
