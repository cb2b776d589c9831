//! Generates the agent schedule of a synthetic scenario.
//!
//! Each interval is staffed for the company-wide forecast by Erlang A, and agents are split across
//! sites in proportion to their volume. Long shifts rotate among agents. Actual arrivals are
//! generated in the parent module.

use runtime::Random;

use super::{ACCEPT_MS, HANDLE_MS, PATIENCE_MS, SITE_COUNT, SLOTS, WRAP_UP_MS, local};
use crate::draw::normal;
use crate::erlang::Line;
use crate::people::{Duty, Turn};
use crate::profile::{DAY_MS, Days};

/// The staffing target as (fraction, seconds): in one pooled queue, at most this fraction waits
/// longer than this time.
const LATE: (f64, f64) = (0.2, 20.0);
/// The relative standard deviation of the forecast error for one site and day.
const FORECAST_ERROR: f64 = 0.05;
/// Minimum number of agents on duty at each site, so that every language is covered.
const ALWAYS: usize = 4;
/// The scheduling interval. Shifts start and end on multiples of it.
const STEP_MS: u64 = 30 * 60 * 1_000;
/// How many positions the agent order rotates each day, so that different agents get the long
/// shifts.
const ROTATES: usize = 7;

/// A staffing schedule for an arrival profile, scaled so that no site ever needs more agents than
/// it has.
pub(super) struct Rota<'d> {
    days: &'d Days,
    agents: usize,
    total: u64,
    scale: f64,
}

impl<'d> Rota<'d> {
    /// Creates a schedule for `agents` agents per site over `total` days.
    pub(super) fn new(days: &'d Days, agents: usize, total: usize) -> Self {
        let mut rota = Self {
            days,
            agents,
            total: total as u64,
            scale: 1.0,
        };
        while rota.fits() {
            rota.scale *= 2.0;
        }
        let (mut low, mut high) = (0.0, rota.scale);
        for _ in 0..24 {
            rota.scale = (low + high) / 2.0;
            match rota.fits() {
                true => low = rota.scale,
                false => high = rota.scale,
            }
        }
        rota.scale = low;
        rota
    }

    /// Returns the factor by which the profile's arrival counts are multiplied.
    pub(super) fn scale(&self) -> f64 {
        self.scale
    }

    fn steps(&self) -> impl Iterator<Item = u64> + use<> {
        (0..self.total * DAY_MS / STEP_MS).map(|step| step * STEP_MS)
    }

    fn fits(&self) -> bool {
        let mut needed = self.steps().map(|at_ms| self.needed(at_ms));
        needed.all(|needed| needed.iter().all(|needed| *needed <= self.agents))
    }

    /// Returns the number of agents needed at each site in the interval that starts at `at_ms`.
    fn needed(&self, at_ms: u64) -> [usize; SITE_COUNT] {
        let mut expected = [0.0; SITE_COUNT];
        for (site, expected) in expected.iter_mut().enumerate() {
            let (day, since_ms) = local(site, at_ms);
            // Seed by day, so that every lookup of a day gets the same error.
            let error = normal(&Random::from_seed(day as u64)) * FORECAST_ERROR;
            let known = self.days.per_hour(day, since_ms, STEP_MS);
            *expected = known * self.scale * (1.0 + error);
        }
        let all: f64 = expected.iter().sum();
        let accept_ms = (ACCEPT_MS.0 + ACCEPT_MS.1) as f64 / 2.0;
        let line = Line {
            per_hour: all,
            handle_s: (accept_ms + HANDLE_MS + WRAP_UP_MS) / 1_000.0,
            agents: 0,
        };
        let company = line.staffed(PATIENCE_MS / 1_000.0, LATE.1, LATE.0) as usize;
        let company = company.div_ceil(SLOTS);
        spread(company, &expected)
    }

    /// Returns the duty changes of all agents, who are indexed site by site.
    pub(super) fn duties(&self) -> Vec<Duty> {
        let mut there = vec![false; self.agents * SITE_COUNT];
        // All agents stay logged in for the whole run.
        let logged_in = (0..there.len()).map(|agent| Duty {
            at_ms: 0,
            agent,
            turn: Turn::Pauses,
        });
        let mut duties: Vec<Duty> = logged_in.collect();
        for at_ms in self.steps() {
            let needed = self.needed(at_ms);
            for (agent, there) in there.iter_mut().enumerate() {
                let (site, nth) = (agent / self.agents, agent % self.agents);
                let (day, _) = local(site, at_ms);
                let begins = (nth + day * ROTATES) % self.agents < needed[site];
                if *there != begins {
                    *there = begins;
                    duties.push(Duty {
                        at_ms,
                        agent,
                        turn: match begins {
                            true => Turn::Begins,
                            false => Turn::Pauses,
                        },
                    });
                }
            }
        }
        duties
    }
}

/// Distributes agents across sites. Each additional agent goes to the site with the most arrivals
/// per agent.
fn spread(agents: usize, expected: &[f64; SITE_COUNT]) -> [usize; SITE_COUNT] {
    let mut of_site = [ALWAYS; SITE_COUNT];
    for _ in ALWAYS * SITE_COUNT..agents {
        let each = |site: &usize| expected[*site] / of_site[*site] as f64;
        let next = (0..SITE_COUNT).max_by(|one, other| each(one).total_cmp(&each(other)));
        of_site[next.unwrap_or(0)] += 1;
    }
    of_site
}
