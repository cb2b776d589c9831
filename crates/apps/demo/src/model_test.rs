//! Checks that the demo's figures agree, at every time of whole weeks with fixed dates.

use std::fmt::Write as _;

use platform::Random;
use reports::reporting::sample::company::{
    Activity, Company, Flow, HANDLE_MS, Member, STEP_MS, arrivals,
};

use super::model::{self, is_simulated};
use super::routing::routing_config;
use crate::seed::forecasting::staffing;

const DAY_STEPS: u64 = 96;
/// A Monday in winter, one on which only the United States have summer time, and one in summer.
const MONDAYS: [&str; 3] = ["2026-11-09T00:00Z", "2027-03-15T00:00Z", "2027-07-05T00:00Z"];
/// The capacity units of a chat.
const CHAT_COST: f64 = 25.0;

fn steps(monday: &str, days: u64) -> impl Iterator<Item = u64> + use<> {
    let start_ms = monday.parse::<jiff::Timestamp>().unwrap().as_millisecond() as u64;
    (0..days * DAY_STEPS).map(move |step| start_ms + step * STEP_MS)
}

fn load(company: &Company, flow: &Flow, wall_ms: u64) -> f64 {
    company.loads(flow, wall_ms).iter().map(|(_, load)| load).sum()
}

/// Returns the number of chats that a member can have at a time.
fn capacity(member: &Member, wall_ms: u64) -> f64 {
    match member.activity(wall_ms) {
        Activity::Ready => f64::from(member.profile.capacity) / CHAT_COST,
        Activity::Off | Activity::Break => 0.0,
    }
}

/// Returns the error of a flow's forecast, from as many arrivals as the history has.
fn forecast_error(company: &Company, flow: &Flow) -> f64 {
    let random = Random::from_seed(1);
    let mut csv = "time,contacts\n".to_owned();
    for wall_ms in steps(MONDAYS[0], 63) {
        let time = jiff::Timestamp::from_millisecond(wall_ms as i64).unwrap();
        writeln!(csv, "{time},{}", arrivals(load(company, flow, wall_ms), &random)).unwrap();
    }
    workforce::forecasting::evaluate(&csv, "").unwrap().wape
}

/// Returns the occupancy that a report shows for a week.
fn reported_occupancy(company: &Company, monday: &str) -> f64 {
    let mut busy = 0.0;
    let mut ready = 0.0;
    for wall_ms in steps(monday, 7) {
        busy += company.flows.iter().map(|flow| load(company, flow, wall_ms)).sum::<f64>();
        ready += company.members.iter().map(|member| capacity(member, wall_ms)).sum::<f64>();
    }
    busy / ready
}

/// Returns the occupancy that the wallboard shows at a time.
fn live_occupancy(company: &Company, wall_ms: u64) -> f64 {
    let customers = company.flows.iter().map(|flow| model::customers(company, flow, wall_ms));
    let simulated = company.members.iter().filter(|member| is_simulated(member));
    customers.sum::<u64>() as f64 / simulated.map(|member| capacity(member, wall_ms)).sum::<f64>()
}

/// Counts the half hours of a week in which some queues together need more agents than can serve them.
fn understaffed_half_hours(company: &Company, monday: &str) -> usize {
    let config = codec::routing_toml::parse(&routing_config()).unwrap();
    let required = |flow: &Flow, wall_ms: u64| {
        let level = &config.queues[&flow.queue].service_level;
        let settings = workforce::forecasting::v1::StaffingSettings {
            target_percent: Some(f64::from(level.target_permille) / 10.0),
            within_s: Some(level.threshold_ms as f64 / 1e3),
            patience_s: Some(flow.patience_ms as f64 / 1e3),
            ..staffing()
        };
        let handle_s = HANDLE_MS as f64 / 1e3;
        let mean = (load(company, flow, wall_ms) + load(company, flow, wall_ms + STEP_MS)) / 2.0;
        let model = workforce::forecasting::staffing_model(&settings).unwrap();
        model.required_agents(mean * 3_600.0 / handle_s, handle_s)
    };
    // A set of queues has one bit for each flow.
    let queues_of = |member: &Member| -> u32 {
        let flows = (0_u32..).zip(&company.flows);
        let staffed =
            flows.filter(|(_, flow)| kit::staffs(&config, &member.agent, flow.queue.as_str()));
        staffed.map(|(bit, _)| 1_u32 << bit).sum()
    };
    let served = Vec::from_iter(company.members.iter().map(queues_of));
    let is_understaffed = |wall_ms: &u64| {
        let needs = Vec::from_iter(company.flows.iter().map(|flow| required(flow, *wall_ms)));
        // An agent has one entry for each half of the half hour in which they are ready.
        let mut ready = Vec::<u32>::new();
        for time_ms in [*wall_ms, wall_ms + STEP_MS] {
            let members = company.members.iter().zip(&served);
            let members = members.filter(|(member, _)| member.activity(time_ms) == Activity::Ready);
            ready.extend(members.map(|(_, queues)| *queues));
        }
        (1_u32..1 << needs.len()).any(|set| {
            let in_set = (0_u32..).zip(&needs).filter(|(bit, _)| set & (1 << *bit) != 0);
            let needed: u32 = in_set.map(|(_, agents)| agents).sum();
            2 * needed as usize > ready.iter().filter(|queues| **queues & set != 0).count()
        })
    };
    steps(monday, 7).step_by(2).filter(is_understaffed).count()
}

#[test]
fn forecast_schedule_reports_and_wallboard_describe_one_company() {
    let company = model::company().unwrap();
    assert_eq!(company.flows.len(), 7);
    for flow in &company.flows {
        let error = forecast_error(&company, flow);
        assert!((0.05..0.3).contains(&error), "{}: {error}", flow.queue);
    }
    for monday in MONDAYS {
        let gaps = understaffed_half_hours(&company, monday);
        assert!(gaps <= 3, "{gaps} gaps in the week of {monday}");
        let reported = reported_occupancy(&company, monday);
        for wall_ms in steps(monday, 7) {
            let live = live_occupancy(&company, wall_ms);
            assert!(
                (live - reported).abs() < 0.15,
                "{live} at {wall_ms}, but {reported} in reports"
            );
        }
    }
}
