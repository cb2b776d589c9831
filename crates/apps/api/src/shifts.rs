//! Agent shifts in the routing configuration: scheduling warnings and the shift roster.
//!
//! Short rest periods and overtime produce warnings, never errors. Queue opening hours are
//! evaluated in `leader::opening_hours`, and `router` parses schedules.

use std::collections::BTreeMap;
use std::sync::Arc;

use opening_hours::{Hours, Roster, ScheduleWarning, ShiftStatus, WorkingTimeLimits};
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::limits;
use proto_api::v1::{ListShiftsRequest, ListShiftsResponse, ShiftView};
use router::{AgentPlans, parse_hours};
use types::ids::AgentId;
use types::routing_config::{AgentProfile, Pool, RoutingConfig, VersionedRoutingConfig};
use types::time_units::HOUR_MS;

/// Maximum number of shift warnings for one routing configuration.
const WARNINGS_MAX: usize = 100;
/// Number of weeks to check for warnings, starting with the current week.
const WEEKS: u32 = 2;

/// Returns warnings about too little rest between shifts and too many hours in a week. Reports only
/// the first of each kind per shift.
pub(crate) fn warnings(config: &RoutingConfig, now_ms: u64) -> Vec<String> {
    let mut agents: BTreeMap<_, u32> = BTreeMap::new();
    for name in config.agents.values().filter_map(|agent| agent.shift.as_ref()) {
        *agents.entry(name).or_default() += 1;
    }
    let all_warnings = agents.into_iter().flat_map(|(name, agents)| {
        let hours = config.hours.get(name).and_then(|hours| parse_hours(hours).ok());
        let found = hours.map(|hours| shift_warnings(hours, now_ms));
        let headcount = match agents {
            1 => "1 agent".to_owned(),
            many => format!("{many} agents"),
        };
        let line = move |message| format!("shift {name}, {headcount}: {message}");
        found.into_iter().flatten().map(line)
    });
    all_warnings.take(WARNINGS_MAX).collect()
}

/// Returns one page of the agents who have a shift or a published schedule, or are in the reserve
/// workforce pool, with whether each is on duty.
pub(crate) fn shifts(
    of: &VersionedRoutingConfig,
    plans: &AgentPlans,
    request: &ListShiftsRequest,
    scope: &StaffScope,
) -> ListShiftsResponse {
    let roster = router::roster(&of.config);
    let mut listed = of.config.agents.iter().filter(|(name, profile)| {
        let is_planned =
            profile.shift.is_some() || plans.has_schedule(name) || profile.pool == Pool::Reserve;
        let matches_site = request.site.is_empty() || profile.site.as_str() == request.site;
        is_planned
            && matches_site
            && name.as_str() > request.page_token.as_str()
            && scope.covers_agent(Some(&*of.config), name.as_str())
    });
    let size = limits::AGENTS_PAGE.size(request.page_size);
    let page = listed.by_ref().take(size);
    let page = page.map(|(name, profile)| shift(&roster, plans, name, profile, request.at_wall_ms));
    let shifts: Vec<ShiftView> = page.collect();
    let last = shifts.last().filter(|_| listed.next().is_some());
    ListShiftsResponse {
        next_page_token: last.map(|one| one.agent.clone()).unwrap_or_default(),
        shifts,
        at_wall_ms: request.at_wall_ms,
        routing_config_version: of.version.0,
    }
}

fn shift(
    roster: &Roster<AgentId>,
    plans: &AgentPlans,
    name: &AgentId,
    profile: &AgentProfile,
    at_ms: u64,
) -> ShiftView {
    let (on_shift, changes_ms) = match plans.shift_status(roster, name, at_ms) {
        ShiftStatus::On { until_ms } => (true, until_ms),
        ShiftStatus::Off { next_ms } => (false, next_ms),
        ShiftStatus::Unscheduled => (false, None),
    };
    let reserve = profile.pool == Pool::Reserve;
    let may_be_called = reserve && !on_shift;
    ShiftView {
        agent: name.to_string(),
        display_name: profile.display_name.clone(),
        site: profile.site.to_string(),
        shift: profile.shift.as_ref().map(ToString::to_string).unwrap_or_default(),
        on_shift,
        next_change_wall_ms: changes_ms.unwrap_or(0),
        reserve,
        rested_ms: may_be_called.then(|| plans.ms_since_last_shift(roster, name, at_ms)).flatten(),
    }
}

fn shift_warnings(hours: Hours, now_ms: u64) -> impl Iterator<Item = String> {
    let zone = hours.zone().clone();
    let limits = WorkingTimeLimits::default();
    let mut roster = Roster::new();
    // Adding one entry to an empty roster cannot exceed its limit.
    let _ = roster.add((), Arc::new(hours));
    let marks = roster.warnings(&(), now_ms, WEEKS, limits);
    let rest = marks.iter().find_map(|mark| match *mark {
        ScheduleWarning::ShortRest { start_ms, rest_ms } => Some(format!(
            "only {} h of rest before {}, less than the recommended {} h",
            rest_ms / HOUR_MS,
            zone.local(start_ms),
            limits.min_rest_ms / HOUR_MS
        )),
        ScheduleWarning::Overtime { .. } => None,
    });
    let week = marks.iter().find_map(|mark| match *mark {
        ScheduleWarning::Overtime { start_ms, excess_ms } => Some(format!(
            "{} h in the week starting {}, more than the recommended {} h",
            (limits.max_week_ms + excess_ms) / HOUR_MS,
            zone.local(start_ms),
            limits.max_week_ms / HOUR_MS
        )),
        ScheduleWarning::ShortRest { .. } => None,
    });
    rest.into_iter().chain(week)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cell::requests::config_diff::parse;

    /// Replaces `from` with `to` in the sample configuration and returns the source line and
    /// message of the resulting error.
    fn fault(from: &str, to: &str) -> (String, String) {
        let text = codec::routing_toml::SAMPLE.replacen(from, to, 1);
        let found = parse(&text).expect_err("the configuration is invalid");
        assert_eq!(found.len(), 1, "{found:?}");
        let line = text.lines().nth(found[0].line as usize - 1);
        (line.unwrap_or_default().to_owned(), found[0].message.clone())
    }

    #[test]
    fn invalid_hours_and_time_zones_are_reported_at_their_line() {
        assert!(parse(codec::routing_toml::SAMPLE).is_ok());
        let (line, message) = fault("daily 00:00", "dayly 00:00");
        assert!(line.starts_with("open = "), "{line}");
        assert!(message.starts_with("hours.germany.open: rule 1, column 1: "), "{message}");
        let (line, message) = fault("Asia/Shanghai", "Asia/Shanghay");
        assert!(line.starts_with("time_zone = "), "{line}");
        assert!(message.starts_with("site.sha.time_zone: unknown time zone"), "{message}");
    }

    #[test]
    fn roster_shows_shift_changes_and_reserve_rest_time() {
        let shift = "time_zone = \"Europe/Berlin\"\nopen = [\"daily 06:00-14:00\"]";
        let text = format!("{}\n[hours.early]\n{shift}\n", codec::routing_toml::SAMPLE);
        let mut config = parse(&text).expect("the configuration is valid");
        let mut agents = config.agents.iter_mut();
        let mut next = || agents.next().expect("exists");
        let (works, profile) = next();
        profile.shift = Some("early".parse().expect("valid name"));
        let (called, profile) = next();
        profile.shift = Some("early".parse().expect("valid name"));
        profile.pool = Pool::Reserve;
        let names = [works.to_string(), called.to_string()];
        let config = VersionedRoutingConfig {
            version: types::ids::RoutingConfigVersion(7),
            config: Arc::new(config),
        };

        // Saturday, 2026-12-19; 06:00 in Berlin is 05:00 in UTC.
        let day_ms = 20_806 * 24 * HOUR_MS;
        let at = |hour, page_size| {
            let request = ListShiftsRequest {
                at_wall_ms: day_ms + hour * HOUR_MS,
                page_size,
                ..ListShiftsRequest::default()
            };
            shifts(&config, &AgentPlans::default(), &request, &StaffScope::of(None))
        };
        let (evening, morning) = (at(20, 0), at(8, 1));
        let shown = evening.shifts;
        let listed: Vec<&str> = shown.iter().map(|one| &*one.agent).collect();
        assert_eq!(listed, names);
        assert!(evening.next_page_token.is_empty() && shown.iter().all(|one| !one.on_shift));
        assert_eq!(shown[0].next_change_wall_ms, day_ms + 29 * HOUR_MS);
        let rested = [shown[0].rested_ms, shown[1].rested_ms];
        assert_eq!(
            rested,
            [None, Some(7 * HOUR_MS)],
            "rest time is reported only for reserve agents"
        );

        assert_eq!(morning.next_page_token, names[0]);
        let shown = morning.shifts;
        assert!(shown.len() == 1 && shown[0].on_shift);
        assert_eq!(shown[0].next_change_wall_ms, day_ms + 13 * HOUR_MS);
    }

    #[test]
    fn short_rest_and_overtime_are_each_reported_once() {
        let of = |open: &str| {
            let sample = codec::routing_toml::SAMPLE;
            let shift = "time_zone = \"Europe/Berlin\"";
            let text = format!("{sample}\n[hours.early]\n{shift}\nopen = [{open}]\n");
            let mut config = parse(&text).expect("the configuration is valid");
            let mut agents = config.agents.values_mut();
            for _ in 0..2 {
                agents.next().expect("exists").shift = Some("early".parse().expect("valid name"));
            }
            // Saturday, 2026-12-19, 00:00 UTC.
            warnings(&config, 20_806 * 24 * HOUR_MS)
        };
        assert_eq!(of("\"mon-fri 06:00-14:00\""), [""; 0]);
        assert_eq!(
            of("\"mon-fri 06:00-12:00\", \"sat 09:00-15:00\", \"sun 00:00-06:00\""),
            [
                "shift early, 2 agents: only 9 h of rest before 2026-12-20 00:00 +01:00, less \
                 than the recommended 11 h",
                "shift early, 2 agents: 42 h in the week starting 2026-12-14 06:00 +01:00, more \
                 than the recommended 40 h",
            ]
        );
    }
}
