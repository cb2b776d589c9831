//! Reads the records around a week, and translates them to and from the `shift-planner` crate.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kit::{CONTROL_GROUP, Entity, HOUR_MS, Order, Scan, Stored, Transaction};
use proto_api::v1::Refusal;
use shift_planner::{
    Activity, ActivityKind, Agent, BreakRule, DeferredWork, HISTORY_WEEKS, INTERVAL_MS, Problem,
    QueueDemand, Rules, Shift, Template,
};
use types::routing_config::AgentProfile;

use crate::forecasting::QueueNeed;
use crate::schedules::Workforce;
use crate::schedules::model::{Week, time_off_prefix};
use crate::schedules::setup::{Setup, is_generated};
use crate::schedules::stored::{AgentWeek, ApprovedTimeOff};
use crate::schedules::v1::{
    ScheduleViolation, ScheduledShift, ShiftActivity, ShiftActivityKind, ShiftTemplate,
};

/// The weeks on either side that the rules look at, which is the limit of `max_consecutive_weekends`.
pub(crate) const WEEKS_BEFORE: i32 = 4;
/// The earlier weeks over which the solver shares out nights and weekends.
pub(crate) const WEEKS_SHARED: i32 = HISTORY_WEEKS.cast_signed();
/// The length of a requirement interval, in seconds.
pub(crate) const INTERVAL_S: f64 = (INTERVAL_MS / 1_000) as f64;

/// Selects the published or the planned shifts of a record.
pub(crate) type Version = fn(&AgentWeek) -> &[ScheduledShift];

/// The records that the rules need in order to check one week.
#[derive(Clone)]
pub(crate) struct Board {
    pub(crate) setup: Setup,
    pub(crate) week: Week,
    /// The week's records and those of the weeks around it, by ID.
    pub(crate) rows: BTreeMap<String, Stored<AgentWeek>>,
    pub(crate) time_off: Vec<ApprovedTimeOff>,
}

impl Workforce {
    /// Reads the records of some weeks, of one agent or of all, ordered by week.
    pub(crate) async fn rows(
        &self,
        weeks: RangeInclusive<Week>,
        agent: Option<&str>,
    ) -> Result<Vec<Stored<AgentWeek>>, Refusal> {
        let first = *weeks.start();
        let after = weeks.end().plus(1);
        let Some(agent) = agent else {
            let all = Scan::prefix(AgentWeek::KIND, Order::Id, &first.to_string());
            let end = after.to_string();
            return self.context.store.scan_all(CONTROL_GROUP, Scan { end, ..all }).await;
        };
        let weeks = (0..64).map(|n| first.plus(n)).take_while(|week| *week < after);
        let ids: Vec<String> = weeks.map(|week| AgentWeek::id_of(week, agent)).collect();
        let mut reads = Vec::new();
        for id in &ids {
            reads.push(self.context.store.get(CONTROL_GROUP, id));
        }
        let rows = futures::future::try_join_all(reads).await?;
        Ok(rows.into_iter().flatten().collect())
    }

    /// Returns the approved time off that ends at `since_ms` or later, of one agent or of all.
    pub(crate) async fn time_off(
        &self,
        agent: Option<&str>,
        since_ms: u64,
    ) -> Result<Vec<ApprovedTimeOff>, Refusal> {
        let scan = if self.context.is_converted::<ApprovedTimeOff>() {
            let prefix = time_off_prefix(agent);
            let all = Scan::prefix(ApprovedTimeOff::KIND, Order::IndexKey, &prefix);
            Scan { start: format!("{prefix}{since_ms:013}"), ..all }
        } else {
            Scan::prefix(ApprovedTimeOff::KIND, Order::Id, "")
        };

        let mut found: Vec<ApprovedTimeOff> =
            self.context.store.scan_values(CONTROL_GROUP, scan).await?;
        found.retain(|off| off.end_wall_ms >= since_ms && agent.is_none_or(|id| id == off.agent));
        Ok(found)
    }

    /// Reads a week and its surroundings.
    pub(crate) async fn board(&self, setup: Setup, week: Week) -> Result<Board, Refusal> {
        self.board_since(setup, week, WEEKS_BEFORE).await
    }

    /// Reads a week, the later ones that the rules look at, and `weeks_before` earlier ones.
    pub(crate) async fn board_since(
        &self,
        setup: Setup,
        week: Week,
        weeks_before: i32,
    ) -> Result<Board, Refusal> {
        let rows = self.rows(week.plus(-weeks_before)..=week.plus(WEEKS_BEFORE), None);
        let since_ms = week.plus(-weeks_before).midnight(-1, &jiff::tz::TimeZone::UTC);
        let (rows, time_off) = futures::try_join!(rows, self.time_off(None, since_ms))?;
        Ok(Board {
            setup,
            week,
            rows: rows.into_iter().map(|row| (row.value.id(), row)).collect(),
            time_off,
        })
    }

    /// Returns the requirements of the configured queues, for a range that contains the week of
    /// every site and the morning after it.
    pub(crate) async fn needs(&self, setup: &Setup, week: Week) -> Result<Vec<QueueNeed>, Refusal> {
        let ranges = (setup.config.sites.keys()).map(|site| week.range(&setup.zone(site)));
        let all = ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
        let all = all.unwrap_or_default();
        let end = (all.end + 12 * HOUR_MS).next_multiple_of(INTERVAL_MS);
        let range = all.start - all.start % INTERVAL_MS..end;
        let mut needs = self.forecaster.requirements(range).await?;
        needs.retain(|need| setup.config.queues.keys().any(|queue| queue.as_str() == need.queue));
        Ok(needs)
    }
}

impl Board {
    /// Returns an agent's record for the week.
    pub(crate) fn row(&self, agent: &str) -> Option<&Stored<AgentWeek>> {
        self.rows.get(&AgentWeek::id_of(self.week, agent))
    }

    /// Returns an agent's planned shifts in the week.
    pub(crate) fn planned(&self, agent: &str) -> &[ScheduledShift] {
        self.row(agent).map_or(&[], |row| row.value.planned_shifts())
    }

    /// Returns the revision of the latest change to these agents' week.
    pub(crate) fn revision(&self, agents: &[(&str, &AgentProfile)]) -> u64 {
        let rows = agents.iter().filter_map(|(agent, _)| self.row(agent));
        rows.map(|row| row.revision).max().unwrap_or(0)
    }

    /// Replaces an agent's draft, provided that their record is unchanged.
    pub(crate) fn set_draft(
        &self,
        agent: &str,
        shifts: Vec<ScheduledShift>,
        writes: &mut Transaction,
    ) {
        let read = self.row(agent);
        let mut row =
            read.map_or_else(|| AgentWeek::empty(self.week, agent), |stored| stored.value.clone());
        row.set_draft(shifts);
        writes.create_or_update(read, &row);
    }

    /// Returns the week's problem for these agents. `version` selects their shifts in other weeks.
    pub(crate) fn problem(
        &self,
        agents: &[(&str, &AgentProfile)],
        needs: &[QueueNeed],
        version: Version,
    ) -> Problem {
        let rules = self.setup.rules();
        let first = needs.first().and_then(|need| need.intervals.first());
        Problem {
            first_day: self.week.0,
            start_wall_ms: first.map_or(0, |interval| interval.start_wall_ms),
            queues: needs.iter().map(demand).collect(),
            agents: agents
                .iter()
                .map(|&(id, profile)| self.agent(id, profile, needs, version))
                .collect(),
            templates: self.setup.settings.templates.iter().map(template).collect(),
            rules: Rules {
                min_rest_minutes: rules.min_rest_hours * 60,
                max_consecutive_days: rules.max_consecutive_days,
                max_consecutive_nights: rules.max_consecutive_nights,
                max_weekly_minutes: rules.max_weekly_hours_with_overtime * 60,
                min_rest_days: rules.min_rest_days,
                max_consecutive_weekends: rules.max_consecutive_weekends,
                night_start_minute: rules.night_start_hour * 60,
                night_end_minute: rules.night_end_hour * 60,
                night_premium_percent: rules.night_premium_percent,
            },
        }
    }

    fn agent(
        &self,
        id: &str,
        profile: &AgentProfile,
        needs: &[QueueNeed],
        version: Version,
    ) -> Agent {
        let setup = &self.setup;
        let rules = self.setup.rules();
        let (min, max, templates) = match setup.contract(id) {
            Some(contract) => {
                (contract.min_weekly_hours, contract.max_weekly_hours, contract.templates.clone())
            }
            None if is_generated(profile) => {
                (rules.min_weekly_hours, rules.max_weekly_hours, Vec::new())
            }
            None => (0, rules.max_weekly_hours, Vec::new()),
        };
        let row = |weeks: i32| self.rows.get(&AgentWeek::id_of(self.week.plus(weeks), id));
        let earlier: Vec<_> = (-WEEKS_SHARED..0).filter_map(row).collect();
        let history_weeks = earlier.len() as u32;
        let others = earlier.into_iter().chain((1..=WEEKS_BEFORE).filter_map(row));
        let time_off = self.time_off.iter().filter(|off| off.agent == id);
        let queues = (0..needs.len()).filter(|queue| setup.covers(id, &needs[*queue].queue));
        Agent {
            queues: queues.collect(),
            min_weekly_minutes: min * 60,
            max_weekly_minutes: max * 60,
            templates,
            time_off: time_off.map(|off| off.start_wall_ms..off.end_wall_ms).collect(),
            other_shifts: others.flat_map(|row| to_planner(0, version(&row.value))).collect(),
            history_weeks,
            ..Agent::new(&profile.display_name, profile.site.as_str(), setup.zone(&profile.site))
        }
    }

    /// Gives an agent's later weeks their published shifts. Weeks are planned in order, so the draft of
    /// a later week must fit this week, and does not bind it.
    pub(crate) fn ignore_later_drafts(&self, id: &str, agent: &mut Agent) {
        let end_ms = self.week.range(&agent.time_zone).end;
        agent.other_shifts.retain(|shift| shift.start_wall_ms < end_ms);
        for weeks in 1..=WEEKS_BEFORE {
            if let Some(row) = self.rows.get(&AgentWeek::id_of(self.week.plus(weeks), id)) {
                agent.other_shifts.extend(to_planner(0, row.value.published_shifts()));
            }
        }
    }

    /// Returns the planned shifts of these agents, for a problem with the same agents.
    pub(crate) fn shifts(&self, agents: &[(&str, &AgentProfile)]) -> Vec<Shift> {
        let shifts = (0..).zip(agents).map(|(index, (id, _))| to_planner(index, self.planned(id)));
        shifts.flatten().collect()
    }

    /// Returns the rules that an agent would break by working these shifts in the week.
    pub(crate) fn check(
        &self,
        agent: &str,
        profile: &AgentProfile,
        shifts: &[ScheduledShift],
        version: Version,
    ) -> Vec<ScheduleViolation> {
        let mut problem = self.problem(&[(agent, profile)], &[], version);
        self.ignore_later_drafts(agent, &mut problem.agents[0]);
        // Overtime is on top of the contract. The limit for everyone still applies.
        let overtime =
            shifts.iter().filter(|shift| !shift.reserve).map(|shift| shift.overtime_minutes);
        problem.agents[0].max_weekly_minutes += overtime.sum::<u32>();
        let found = shift_planner::check(&problem, &to_planner(0, shifts));
        let convert = |violation: shift_planner::Violation| ScheduleViolation {
            agent: agent.to_owned(),
            rule: violation.rule.name().to_owned(),
            start_wall_ms: violation.shift_start_wall_ms.unwrap_or(0),
            message: violation.message,
        };
        found.into_iter().map(convert).collect()
    }
}

/// Converts a queue's requirements for the planner.
fn demand(need: &QueueNeed) -> QueueDemand {
    let deferred = need.deferred.iter().map(|work| DeferredWork {
        wall_ms: work.wall_ms.clone(),
        agent_seconds: work.agent_seconds.round() as u32,
    });
    let idle_seconds = need.intervals.iter().map(|interval| {
        let busy = need.model.busy_agents(2.0 * interval.contacts, interval.handle_s);
        ((f64::from(interval.agents) - busy).max(0.0) * INTERVAL_S) as u32
    });
    QueueDemand {
        name: need.queue.clone(),
        agents: need.intervals.iter().map(|interval| interval.agents).collect(),
        deferred: deferred.collect(),
        idle_seconds: idle_seconds.collect(),
        closed: need.closed.clone(),
    }
}

/// Converts a template for the planner.
pub(crate) fn template(template: &ShiftTemplate) -> Template {
    let breaks = template.breaks.iter().map(|rule| BreakRule {
        minutes: rule.minutes,
        earliest_minute: rule.earliest_minute,
        latest_minute: rule.latest_minute,
        is_paid: rule.paid,
    });
    Template {
        name: template.name.clone(),
        sites: template.sites.clone(),
        start_minute: template.start_minute,
        minutes: template.minutes,
        start_offsets: template.start_offsets.clone(),
        breaks: breaks.collect(),
    }
}

/// Converts the shifts of the agent with this index. Being on call is not work, and is left out.
pub(crate) fn to_planner(agent: usize, shifts: &[ScheduledShift]) -> Vec<Shift> {
    let activity = |activity: &ShiftActivity| Activity {
        kind: match activity.kind() {
            ShiftActivityKind::Training => ActivityKind::Training,
            ShiftActivityKind::PaidBreak => ActivityKind::PaidBreak,
            ShiftActivityKind::Break | ShiftActivityKind::Unspecified => ActivityKind::UnpaidBreak,
        },
        label: activity.title.clone(),
        start_wall_ms: activity.start_wall_ms,
        end_wall_ms: activity.end_wall_ms,
    };
    let worked = shifts.iter().filter(|shift| !shift.reserve).map(|shift| Shift {
        agent,
        template: shift.template.clone(),
        start_wall_ms: shift.start_wall_ms,
        end_wall_ms: shift.end_wall_ms,
        activities: shift.activities.iter().map(activity).collect(),
    });
    worked.collect()
}

/// Converts a shift that the planner has made.
pub(crate) fn from_planner(shift: Shift) -> ScheduledShift {
    let activity = |activity: Activity| ShiftActivity {
        kind: match activity.kind {
            ActivityKind::Training => ShiftActivityKind::Training,
            ActivityKind::PaidBreak => ShiftActivityKind::PaidBreak,
            ActivityKind::UnpaidBreak => ShiftActivityKind::Break,
        } as i32,
        title: activity.label,
        start_wall_ms: activity.start_wall_ms,
        end_wall_ms: activity.end_wall_ms,
    };
    ScheduledShift {
        template: shift.template,
        start_wall_ms: shift.start_wall_ms,
        end_wall_ms: shift.end_wall_ms,
        activities: shift.activities.into_iter().map(activity).collect(),
        ..ScheduledShift::default()
    }
}
