//! Regular, overtime and night hours for payroll.
//!
//! Paid time is a shift without its unpaid breaks. Each minute counts on its own local date, so a night
//! shift can span two pay periods.

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, internal};
use service_kit::spreadsheet::escape_formula;
use service_kit::{DAY_MS, HOUR_MS, principal};

use super::adherence::Presence;
use super::periods::Periods;
use crate::Workforce;
use crate::model::{instant, parse_date};
use crate::v1::{self, PayrollHours, ScheduledShift, ShiftActivityKind};

const DAYS_MAX: i32 = 31;
const HEADER: &str = "agent,name,site,first_date,last_date,scheduled_regular_hours,\
    scheduled_overtime_hours,scheduled_night_hours,signed_in_regular_hours,\
    signed_in_overtime_hours,signed_in_night_hours,unscheduled_hours,sample_data";

service_kit::declare_handlers!(|service: &Arc<Workforce>, request, call| {
    v1::ExportPayrollRequest => export(service, request, call).await,
});

/// Local dates.
#[derive(Clone, Copy)]
struct PayPeriod {
    first: Date,
    days: i32,
}

impl PayPeriod {
    fn parse(request: &v1::ExportPayrollRequest) -> Result<Self, Refusal> {
        let first = parse_date("first_date", &request.first_date)?;
        let days = (parse_date("last_date", &request.last_date)? - first).get_days() + 1;
        if !(1..=DAYS_MAX).contains(&days) {
            let problem = format!("must end a period of 1 to {DAYS_MAX} days");
            return Err(field_invalid("last_date", problem));
        }
        Ok(Self { first, days })
    }

    /// Returns the instant at which the local clock shows `minute` on a day of the period.
    fn at(self, day: i32, minute: u32, zone: &TimeZone) -> u64 {
        let midnight = DateTime::from(self.first.saturating_add(Span::new().days(day)));
        instant(midnight.saturating_add(SignedDuration::from_mins(minute.into())), zone)
    }

    /// Returns the nights that overlap the period, given their local start and end in minutes.
    fn nights(self, start: u32, end: u32, zone: &TimeZone) -> Periods {
        let night =
            |day| self.at(day, start, zone)..self.at(day + i32::from(end < start), end, zone);
        (-1..self.days).map(night).collect()
    }
}

fn hours(periods: &Periods) -> f64 {
    (periods.total_ms() as f64 / HOUR_MS as f64 * 100.0).round() / 100.0
}

/// Returns the paid hours of `shifts` that lie within `counted`.
fn paid_hours(shifts: &[ScheduledShift], counted: &Periods, nights: &Periods) -> PayrollHours {
    let work = shifts.iter().filter(|shift| !shift.reserve);
    let activities = work.clone().flat_map(|shift| &shift.activities);
    let breaks = activities.filter(|activity| activity.kind() == ShiftActivityKind::Break);
    let breaks = breaks.map(|pause| pause.start_wall_ms..pause.end_wall_ms).collect();
    let paid = Periods::from_iter(work.clone().map(ScheduledShift::wall_ms));
    let paid = paid.without(&breaks).within(counted);
    let overtime = work.map(ScheduledShift::overtime).collect();
    PayrollHours {
        regular: hours(&paid.without(&overtime)),
        overtime: hours(&paid.within(&overtime)),
        night: hours(&paid.within(nights)),
    }
}

fn to_csv(
    period: PayPeriod,
    rows: &[v1::PayrollRow],
    has_sample: bool,
) -> Result<String, csv::Error> {
    let last = period.first.saturating_add(Span::new().days(period.days - 1));
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(HEADER.split(','))?;
    for row in rows {
        let agent = row.agent.clone().unwrap_or_default();
        let names = [agent.id, agent.display_name, agent.site].map(|name| escape_formula(&name));
        let dates = [period.first, last].map(|date| date.to_string());
        let figures = [row.scheduled, row.signed_in].into_iter().flat_map(|hours| {
            hours.map_or([None; 3], |paid| [paid.regular, paid.overtime, paid.night].map(Some))
        });
        let figures = figures.chain([row.unscheduled_hours]);
        let figures =
            figures.map(|figure| figure.map_or_else(String::new, |hours| format!("{hours:.2}")));
        let fields = names.into_iter().chain(dates).chain(figures);
        writer.write_record(fields.chain([has_sample.to_string()]))?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref()).into_owned())
}

async fn export(
    service: &Workforce,
    request: &v1::ExportPayrollRequest,
    call: &ForwardCall,
) -> Result<v1::ExportPayrollResponse, Refusal> {
    let period = PayPeriod::parse(request)?;
    let setup = service.setup().await?;
    let caller = principal(call)?;
    let visible = setup.visible(caller, &request.site)?;
    // A day on either side covers every time zone.
    let start_ms = period.at(0, 0, &TimeZone::UTC);
    let wall_ms = start_ms - DAY_MS..period.at(period.days + 1, 0, &TimeZone::UTC);
    let published = service.published(wall_ms.clone(), None).await?;
    let history = service.context.links.history.get()?;
    let history = history.statuses(None, wall_ms).await?;
    let rules = setup.rules();
    let mut agents = BTreeSet::from_iter(visible.into_iter().map(|(agent, _)| agent));
    if request.site.is_empty() {
        // An agent who has since left the routing configuration must still be paid.
        let recorded = published.keys().chain(history.rows.iter().map(|row| &row.agent));
        let recorded = BTreeSet::from_iter(recorded.map(String::as_str));
        agents.extend(recorded.into_iter().filter(|agent| setup.supervises(caller, agent)));
    }
    let rows = agents.into_iter().filter_map(|agent| {
        let profile = setup.profile(agent).ok();
        let zone = profile.map_or(TimeZone::UTC, |profile| setup.zone(&profile.site));
        let counted = Periods::from(period.at(0, 0, &zone)..period.at(period.days, 0, &zone));
        let nights = period.nights(rules.night_start_hour * 60, rules.night_end_hour * 60, &zone);
        let shifts = published.get(agent).map_or(&[][..], Vec::as_slice);
        let work = shifts.iter().filter(|shift| !shift.reserve);
        let work = Periods::from_iter(work.map(ScheduledShift::wall_ms)).within(&counted);
        let present = Presence::find(&history, agent, profile)
            .map(|presence| presence.signed_in.within(&counted));
        let total_ms = work.total_ms() + present.as_ref().map_or(0, Periods::total_ms);
        (total_ms > 0).then(|| v1::PayrollRow {
            agent: Some(setup.describe(agent)),
            scheduled: Some(paid_hours(shifts, &counted, &nights)),
            signed_in: present.as_ref().map(|signed_in| paid_hours(shifts, signed_in, &nights)),
            unscheduled_hours: present.as_ref().map(|signed_in| hours(&signed_in.without(&work))),
        })
    });
    let rows = Vec::from_iter(rows);
    Ok(v1::ExportPayrollResponse {
        csv: to_csv(period, &rows, history.has_sample)
            .map_err(|error| internal(error.to_string()))?,
        rows,
        missing_sites: history.missing_sites,
        sample: history.has_sample,
    })
}
