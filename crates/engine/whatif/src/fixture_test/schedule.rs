//! Generates the agent schedule of a synthetic scenario.
//!
//! Each interval is staffed for the company-wide forecast by Erlang A, and agents are split across
//! sites in proportion to their volume. Long shifts rotate among agents. Actual arrivals are
//! generated in the parent module.

use erlang::QueueModel;
use platform::Random;
use types::time_units::DAY_MS;

use super::arrival_profile::ArrivalProfile;
use super::{
    ACCEPT_MS, CONCURRENT_CHATS, HANDLE_MS, PATIENCE_MS, SITE_COUNT, WRAP_UP_MS, local_time,
};
use crate::distributions::normal;
use crate::workload::{DutyChange, DutyStatus};

/// The staffing target as (fraction, seconds): in one pooled queue, at most this fraction waits
/// longer than this time.
const SERVICE_TARGET: (f64, f64) = (0.2, 20.0);
/// The relative standard deviation of the forecast error for one site and day.
const FORECAST_ERROR: f64 = 0.05;
/// Minimum number of agents on duty at each site, so that every language is covered.
const MIN_AGENTS_PER_SITE: usize = 4;
/// The scheduling interval. Shifts start and end on multiples of it.
const STEP_MS: u64 = 30 * 60 * 1_000;
/// How many positions the agent order rotates each day, so that different agents get the long
/// shifts.
const DAILY_ROTATION: usize = 7;

/// A staffing schedule for an arrival profile, scaled so that no site ever needs more agents than
/// it has.
pub(super) struct StaffingSchedule<'d> {
    days: &'d ArrivalProfile,
    agents: usize,
    total: u64,
    scale: f64,
}

impl<'d> StaffingSchedule<'d> {
    /// Creates a schedule for `agents` agents per site over `total` days.
    pub(super) fn new(days: &'d ArrivalProfile, agents: usize, total: usize) -> Self {
        let mut schedule = Self { days, agents, total: total as u64, scale: 1.0 };
        while schedule.fits() {
            schedule.scale *= 2.0;
        }
        let (mut low, mut high) = (0.0, schedule.scale);
        for _ in 0..24 {
            schedule.scale = (low + high) / 2.0;
            if schedule.fits() {
                low = schedule.scale;
            } else {
                high = schedule.scale;
            }
        }
        schedule.scale = low;
        schedule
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
            let (day, since_ms) = local_time(site, at_ms);
            // Seed by day, so that every lookup of a day gets the same error.
            let error = normal(&Random::from_seed(day as u64)) * FORECAST_ERROR;
            let known = self.days.hourly_rate(day, since_ms, STEP_MS);
            *expected = known * self.scale * (1.0 + error);
        }
        let all: f64 = expected.iter().sum();
        let accept_ms = (ACCEPT_MS.start() + ACCEPT_MS.end()) as f64 / 2.0;
        let model = QueueModel {
            arrivals_per_hour: all,
            handle_s: (accept_ms + HANDLE_MS + WRAP_UP_MS) / 1_000.0,
            agents: 0,
        };
        let company =
            model.required_agents(PATIENCE_MS / 1_000.0, SERVICE_TARGET.1, SERVICE_TARGET.0)
                as usize;
        let company = company.div_ceil(CONCURRENT_CHATS);
        distribute_agents(company, &expected)
    }

    /// Returns the duty changes of all agents, who are indexed site by site.
    pub(super) fn duty_changes(&self) -> Vec<DutyChange> {
        let mut on_duty = vec![false; self.agents * SITE_COUNT];
        // All agents stay logged in for the whole run.
        let logged_in = (0..on_duty.len()).map(|agent| DutyChange {
            at_ms: 0,
            agent,
            status: DutyStatus::NotReadyAfterWork,
        });
        let mut duties: Vec<DutyChange> = logged_in.collect();
        for at_ms in self.steps() {
            let needed = self.needed(at_ms);
            for (agent, on_duty) in on_duty.iter_mut().enumerate() {
                let (site, nth) = (agent / self.agents, agent % self.agents);
                let (day, _) = local_time(site, at_ms);
                let is_scheduled = (nth + day * DAILY_ROTATION) % self.agents < needed[site];
                if *on_duty != is_scheduled {
                    *on_duty = is_scheduled;
                    duties.push(DutyChange {
                        at_ms,
                        agent,
                        status: if is_scheduled {
                            DutyStatus::Ready
                        } else {
                            DutyStatus::NotReadyAfterWork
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
fn distribute_agents(agents: usize, expected: &[f64; SITE_COUNT]) -> [usize; SITE_COUNT] {
    let mut per_site = [MIN_AGENTS_PER_SITE; SITE_COUNT];
    for _ in MIN_AGENTS_PER_SITE * SITE_COUNT..agents {
        let each = |site: &usize| expected[*site] / per_site[*site] as f64;
        let next = (0..SITE_COUNT).max_by(|one, other| each(one).total_cmp(&each(other)));
        per_site[next.unwrap_or(0)] += 1;
    }
    per_site
}
