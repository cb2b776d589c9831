//! Schedule benchmark: plans a week for three sites, checks the plan, compares its paid hours with the
//! lower bound, and plays it through the real ACD and router in simulated time.
//!
//! It also plans each site alone for its own customers, which shows the night hours that planning
//! across sites saves. The benchmark starts no nodes. Only the solver's time varies between runs.

mod company;
mod simulation;

use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use shift_planner::{Problem, Shift};
use tokio::time::Instant;

use crate::args::BenchScheduleArgs;
use company::{SITES, TARGET};

/// The solver's time limit.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The measurements of one plan.
#[derive(Debug, Default, Serialize)]
pub struct PlanFigures {
    solve_s: f64,
    shifts: usize,
    violations: usize,
    gaps: usize,
    paid_hours: f64,
    night_hours: f64,
}

/// The result of the schedule benchmark.
#[derive(Debug, Serialize)]
pub struct ScheduleReport {
    agents: u32,
    across_sites: PlanFigures,
    /// The sums over the sites' separate plans.
    sites_alone: PlanFigures,
    lower_bound_hours: f64,
    /// The paid hours above the lower bound, as a fraction of it.
    excess: f64,
    night_hours_saved: f64,
    customers: usize,
    service_level_target: f64,
    service_levels: Vec<simulation::QueueLevels>,
    meets_target_every_day: bool,
}

/// Runs the schedule benchmark.
pub fn run(args: &BenchScheduleArgs) -> anyhow::Result<ScheduleReport> {
    let week = company::week(args.agents as usize, &[0, 1, 2])?;
    let (mut across_sites, mut sites_alone) = (PlanFigures::default(), PlanFigures::default());
    let shifts = plan(&week.problem, &mut across_sites)?;
    for site in 0..SITES.len() {
        let alone = company::week(args.agents as usize, &[site])?;
        plan(&alone.problem, &mut sites_alone)?;
    }
    let bound = shift_planner::lower_bound(&week.problem)?;
    let bound = bound.context("no plan can meet the requirements; use more agents")?;
    let (customers, service_levels) = simulation::play(&week, &shifts, args.seed)?;
    let mut days = service_levels.iter().flat_map(|queue| queue.days);
    Ok(ScheduleReport {
        agents: args.agents,
        lower_bound_hours: bound,
        excess: across_sites.paid_hours / bound - 1.0,
        night_hours_saved: sites_alone.night_hours - across_sites.night_hours,
        across_sites,
        sites_alone,
        customers,
        service_level_target: TARGET.target,
        meets_target_every_day: days.all(|level| level >= TARGET.target),
        service_levels,
    })
}

/// Plans a week, adds its measurements to `figures`, and returns its shifts.
fn plan(problem: &Problem, figures: &mut PlanFigures) -> anyhow::Result<Vec<Shift>> {
    let started = Instant::now();
    let plan = shift_planner::solve(problem, &|| started.elapsed() >= TIME_LIMIT)?;
    figures.solve_s += started.elapsed().as_secs_f64();
    figures.shifts += plan.shifts.len();
    figures.violations += shift_planner::check(problem, &plan.shifts).len();
    figures.gaps += plan.gaps.len();
    for shift in &plan.shifts {
        let zone = &problem.agents[shift.agent].time_zone;
        figures.paid_hours += f64::from(shift.paid_minutes()) / 60.0;
        figures.night_hours += f64::from(shift.night_minutes(zone, &problem.rules)) / 60.0;
    }
    Ok(plan.shifts)
}

/// Formats the report as lines of text.
pub fn lines(report: &ScheduleReport) -> Vec<String> {
    let plan = |name: &str, plan: &PlanFigures| {
        format!(
            "{name}  {:.1} s, {} shifts, {} broken rules, {} gaps, {:.0} paid hours, {:.0} at night",
            plan.solve_s,
            plan.shifts,
            plan.violations,
            plan.gaps,
            plan.paid_hours,
            plan.night_hours
        )
    };
    let mut lines = vec![
        format!(
            "one week, {} agents at three sites (target: 60 s, no broken rules)",
            report.agents
        ),
        plan("  across sites   ", &report.across_sites),
        plan("  each site alone", &report.sites_alone),
        format!(
            "paid hours are {:.1}% above the lower bound of {:.0} (target: at most 5%)",
            100.0 * report.excess,
            report.lower_bound_hours
        ),
        format!("planning across sites saves {:.0} night hours", report.night_hours_saved),
        format!(
            "{} simulated customers, answered within {} s on each day (target: {:.0}%, {})",
            report.customers,
            TARGET.within_s,
            100.0 * report.service_level_target,
            if report.meets_target_every_day { "met" } else { "missed" }
        ),
    ];
    lines.extend(report.service_levels.iter().map(|queue| {
        let days = queue.days.map(|level| format!("{:5.1}%", 100.0 * level));
        format!("  {}  {}", queue.queue, days.join("  "))
    }));
    lines
}
