//! One queue's forecast: the model's figures with campaigns, overrides, the re-forecast of today
//! and the agents required.

use std::collections::BTreeMap;
use std::ops::Range;

use erlang::StaffingModel;
use jiff::tz::TimeZone;
use kit::BusinessTime;

use crate::forecasting::backtest::{Backtest, LEAD_DAYS};
use crate::forecasting::model::{Calendar, Model, handle_times, reforecast_factor};
use crate::forecasting::series::{self, Day, DayHistory, SLOT_MS, SLOTS, Series, Slots, total};
use crate::forecasting::v1::{
    ForecastInterval, ForecastSettings, GetForecastResponse, StaffingSettings,
};

/// The days over which the accuracy is shown.
const ACCURACY_DAYS: usize = 28;
/// The handle time that applies while the history has none, in seconds.
pub const DEFAULT_HANDLE_S: f64 = 300.0;

/// Everything that the forecast of one kind of a queue's work depends on.
#[derive(Clone)]
pub(crate) struct Outlook {
    pub zone: TimeZone,
    pub hours: BusinessTime,
    /// The history, including today's so far.
    pub series: Series,
    pub imported_days: u32,
    /// True if the work can wait, so that no half hour requires agents by its own volume.
    pub is_deferred: bool,
    /// The time up to which the history is complete.
    pub now_ms: u64,
    /// The holidays of the queue's customer regions.
    pub holidays: Vec<(String, String)>,
    pub settings: ForecastSettings,
    pub staffing: StaffingModel,
    pub missing_sites: Vec<String>,
    pub has_sample: bool,
}

/// The forecast of one day.
struct DayPlan {
    contacts: Slots,
    handle_s: Slots,
    is_overridden: [bool; SLOTS],
    events: Vec<String>,
}

impl Outlook {
    fn now(&self) -> (Day, usize) {
        series::position(series::local_time(&self.zone, self.now_ms))
    }

    pub(crate) fn today(&self) -> Day {
        self.now().0
    }

    fn calendar(&self) -> Calendar {
        let own = self.settings.holidays.iter().map(|holiday| (&holiday.date, &holiday.name));
        let holidays = self.holidays.iter().map(|holiday| (&holiday.0, &holiday.1)).chain(own);
        let parse =
            |(date, name): (&String, &String)| Some((series::parse_day(date)?, name.clone()));
        let campaigns = self.settings.campaigns.iter();
        Calendar {
            holidays: holidays.filter_map(parse).collect(),
            excluded: campaigns.flat_map(|campaign| campaign.days()).flatten().collect(),
        }
    }

    /// Returns a history in which yesterday had today's rate around the clock. It is all that is
    /// known on a queue's first day.
    ///
    /// A new mailbox delivers its backlog at once, which is no rate. Today's deferred work therefore
    /// counts as that of a whole day.
    fn first_day(&self) -> Series {
        let (today, now) = self.now();
        let mut day = DayHistory::default();
        if let Some(so_far) = self.series.get(&today) {
            let first = so_far.contacts.iter().position(|contacts| *contacts > 0.0);
            let elapsed = now.saturating_sub(first.unwrap_or(0)) + 1;
            let slots = if self.is_deferred { SLOTS } else { elapsed };
            day.contacts.fill(total(&so_far.contacts) / slots as f64);
        }
        Series::from([(today - 1, day)])
    }

    /// Removes the contacts of the half hours in which the queue is closed.
    fn clear_closed_hours(&self, day: Day, contacts: &mut Slots) {
        let start = |day| series::start_wall_ms(&self.zone, day);
        for start_ms in (start(day)..start(day + 1)).step_by(SLOT_MS as usize) {
            if self.hours.between(start_ms, start_ms + SLOT_MS) == 0 {
                let (_, slot) = series::position(series::local_time(&self.zone, start_ms));
                contacts[slot] = 0.0;
            }
        }
    }

    /// Applies the campaigns and the overrides to the model's figures.
    fn plan(&self, day: Day, model: &Model, calendar: &Calendar, handle_s: Slots) -> DayPlan {
        let mut plan = DayPlan {
            contacts: model.contacts(day),
            handle_s,
            is_overridden: [false; SLOTS],
            events: calendar.holidays.get(&day).into_iter().cloned().collect(),
        };
        // A rough model has not yet learned when the queue is closed. Mail arrives at any time.
        if model.is_rough && !self.is_deferred {
            self.clear_closed_hours(day, &mut plan.contacts);
        }
        for campaign in &self.settings.campaigns {
            if campaign.days().is_ok_and(|days| days.contains(&day)) {
                let factor = 1.0 + campaign.uplift_percent / 100.0;
                plan.contacts = plan.contacts.map(|contacts| contacts * factor);
                plan.events.push(campaign.name.clone());
            }
        }
        let date = series::date_of(day).to_string();
        for adjustment in
            self.settings.overrides.iter().filter(|adjustment| adjustment.date == date)
        {
            let slots = adjustment.slots().map(|parsed| parsed.1).unwrap_or_default();
            let all = total(&plan.contacts[slots.clone()]);
            let even = slots.len() as f64;
            for slot in slots {
                let contacts = &mut plan.contacts[slot];
                let share = if all > 0.0 { *contacts / all } else { 1.0 / even };
                *contacts = adjustment.contacts.map_or(*contacts, |wanted| wanted * share);
                plan.handle_s[slot] = adjustment.handle_s.unwrap_or(plan.handle_s[slot]);
                plan.is_overridden[slot] = true;
            }
        }
        // Overlapping campaigns multiply, so the result needs a bound.
        plan.contacts =
            plan.contacts.map(|contacts| contacts.min(crate::forecasting::import::CONTACTS_MAX));
        plan
    }

    fn default_handle_s(&self) -> f64 {
        let given = self.settings.staffing.and_then(|staffing| staffing.handle_s);
        given.unwrap_or(DEFAULT_HANDLE_S)
    }

    /// Describes everything but the forecast itself.
    fn describe(&self) -> GetForecastResponse {
        let percent = |share: f64| Some((share * 1e6).round() / 1e4);
        GetForecastResponse {
            time_zone: self.zone.iana_name().unwrap_or("UTC").to_owned(),
            today: series::date_of(self.today()).to_string(),
            history_days: self.series.range(..self.today()).count() as u32,
            imported_days: self.imported_days,
            rough: true,
            staffing: Some(StaffingSettings {
                erlang_a: self.staffing.patience_s.is_some(),
                concurrency: Some(self.staffing.concurrency),
                shrinkage_percent: percent(self.staffing.shrinkage),
                occupancy_max_percent: percent(self.staffing.occupancy_max),
                target_percent: percent(self.staffing.target),
                within_s: Some(self.staffing.within_s),
                patience_s: self.staffing.patience_s,
                handle_s: Some(self.default_handle_s()),
            }),
            missing_sites: self.missing_sites.clone(),
            has_sample: self.has_sample,
            ..GetForecastResponse::default()
        }
    }

    /// Forecasts the UTC half hours that start in a range, without prediction intervals.
    pub(crate) fn forecast(&self, wall_ms: Range<u64>) -> GetForecastResponse {
        let mut response = self.describe();
        let (today, now) = self.now();
        let calendar = self.calendar();
        let first_day = self.first_day();
        let fit = |series, end| Model::fit(series, &calendar, end);
        let Some(model) = fit(&self.series, today).or_else(|| fit(&first_day, today)) else {
            return response;
        };
        let handle_s = handle_times(&self.series).unwrap_or([self.default_handle_s(); SLOTS]);
        let plan = |day: Day| {
            let earlier = (day < today).then(|| fit(&self.series, day - LEAD_DAYS + 1));
            let earlier = earlier.flatten().filter(|model| !model.is_rough);
            self.plan(day, earlier.as_ref().unwrap_or(&model), &calendar, handle_s)
        };
        let actual = |day: Day| match self.series.get(&day) {
            Some(history) => Some(&history.contacts),
            None => (day == today).then_some(&[0.0; SLOTS]),
        };
        response.rough = model.is_rough;
        // Without a site, today would look quieter than it is.
        response.reforecast_factor = actual(today)
            .filter(|_| self.missing_sites.is_empty())
            .and_then(|contacts| reforecast_factor(&contacts[..now], &plan(today).contacts[..now]));
        let mut plans = BTreeMap::new();
        let starts = wall_ms.start.next_multiple_of(SLOT_MS)..wall_ms.end;
        for start_wall_ms in starts.step_by(SLOT_MS as usize) {
            let time = series::local_time(&self.zone, start_wall_ms);
            let (day, slot) = series::position(time);
            let plan = plans.entry(day).or_insert_with(|| plan(day));
            let contacts = plan.contacts[slot];
            let handle_s = plan.handle_s[slot];
            let has_ended = start_wall_ms + SLOT_MS <= self.now_ms;
            let is_open = day == today && !has_ended && !plan.is_overridden[slot];
            let factor = response.reforecast_factor.filter(|_| is_open);
            let per_hour = 2.0 * contacts * factor.unwrap_or(1.0);
            response.intervals.push(ForecastInterval {
                start_wall_ms,
                local_time: time.strftime("%Y-%m-%dT%H:%M").to_string(),
                contacts,
                handle_s,
                agents: if self.is_deferred {
                    0
                } else {
                    self.staffing.required_agents(per_hour, handle_s)
                },
                actual: actual(day).filter(|_| has_ended).map(|contacts| contacts[slot]),
                reforecast: factor.map(|factor| contacts * factor),
                events: plan.events.clone(),
                overridden: plan.is_overridden[slot],
                ..ForecastInterval::default()
            });
        }
        response
    }

    /// Forecasts whole days, with prediction intervals and the past accuracy.
    pub(crate) fn report(&self, days: Range<Day>) -> GetForecastResponse {
        let start = |day| series::start_wall_ms(&self.zone, day);
        let mut response = self.forecast(start(days.start)..start(days.end));
        let calendar = self.calendar();
        let today = self.today();
        let backtest = Backtest::run(&self.series, &calendar, today, ACCURACY_DAYS);
        let band = backtest.band(today);
        for interval in &mut response.intervals {
            (interval.low, interval.high) = band.around(interval.contacts);
        }
        let scored = self.series.range(..today).rev().take(ACCURACY_DAYS);
        let first = scored.map(|entry| *entry.0).min();
        response.accuracy = first.and_then(|first| backtest.accuracy(first));
        response
    }
}
