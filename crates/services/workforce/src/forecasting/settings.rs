//! Validates a queue's settings, and applies the staffing defaults.

use std::ops::{Range, RangeInclusive};

use erlang::StaffingModel;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use kit::require;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;

use crate::forecasting::import::HANDLE_S_MAX;
use crate::forecasting::series::{self, Day, SLOTS};
use crate::forecasting::v1::{
    ForecastCampaign, ForecastOverride, ForecastSettings, StaffingSettings,
};

const CAMPAIGN_DAYS_MAX: Day = 90;
pub(crate) const CONCURRENCY_MAX: f64 = 20.0;
pub(crate) const PATIENCE_S_MAX: f64 = 3_600.0;
pub(crate) const WITHIN_S_MAX: f64 = 7.0 * 86_400.0;

fn within(field: &str, value: Option<f64>, min: f64, max: f64) -> Result<(), Refusal> {
    let is_within = value.is_none_or(|value| (min..=max).contains(&value));
    require(is_within, field, format!("must be from {min} to {max}"))
}

pub(crate) fn day(field: &str, text: &str) -> Result<Day, Refusal> {
    series::parse_day(text).ok_or_else(|| field_invalid(field, "must be a date such as 2027-02-06"))
}

/// Returns the Erlang model for some assumptions. Those that are absent have their defaults, and
/// the default target is 80% within 20 seconds.
///
/// # Errors
/// Returns `FIELD_INVALID` if an assumption is out of range.
pub fn staffing_model(staffing: &StaffingSettings) -> Result<StaffingModel, Refusal> {
    within("concurrency", staffing.concurrency, 1.0, CONCURRENCY_MAX)?;
    within("shrinkage_percent", staffing.shrinkage_percent, 0.0, 90.0)?;
    within("occupancy_max_percent", staffing.occupancy_max_percent, 10.0, 100.0)?;
    within("target_percent", staffing.target_percent, 1.0, 99.9)?;
    within("within_s", staffing.within_s, 0.0, WITHIN_S_MAX)?;
    within("patience_s", staffing.patience_s, 1.0, PATIENCE_S_MAX)?;
    within("handle_s", staffing.handle_s, 1.0, HANDLE_S_MAX)?;
    Ok(StaffingModel {
        target: staffing.target_percent.unwrap_or(80.0) / 100.0,
        within_s: staffing.within_s.unwrap_or(20.0),
        patience_s: staffing.patience_s.filter(|_| staffing.erlang_a),
        concurrency: staffing.concurrency.unwrap_or(1.0),
        shrinkage: staffing.shrinkage_percent.unwrap_or(0.0) / 100.0,
        occupancy_max: staffing.occupancy_max_percent.unwrap_or(90.0) / 100.0,
    })
}

impl ForecastCampaign {
    pub(crate) fn days(&self) -> Result<RangeInclusive<Day>, Refusal> {
        let first = day("campaigns.first_date", &self.first_date)?;
        let last = day("campaigns.last_date", &self.last_date)?;
        if !(first..=first + CAMPAIGN_DAYS_MAX).contains(&last) {
            let problem = format!("must be 0 to {CAMPAIGN_DAYS_MAX} days after the first date");
            return Err(field_invalid("campaigns.last_date", problem));
        }
        Ok(first..=last)
    }
}

impl ForecastOverride {
    /// Returns the day and the slots that the override covers.
    pub(crate) fn slots(&self) -> Result<(Day, Range<usize>), Refusal> {
        let slot = |field, text: &str| {
            let time = Time::strptime("%H:%M", text).ok();
            let slot = time.filter(|time| time.minute() % 30 == 0).map(series::slot_of);
            slot.ok_or_else(|| field_invalid(field, "must be a time such as 14:00 or 14:30"))
        };
        let start = slot("overrides.start_time", &self.start_time)?;
        let end = match slot("overrides.end_time", &self.end_time)? {
            0 => SLOTS,
            end => end,
        };
        if start >= end {
            return Err(field_invalid("overrides.end_time", "must be after the start"));
        }
        Ok((day("overrides.date", &self.date)?, start..end))
    }
}

pub(crate) fn validate(settings: &ForecastSettings) -> Result<(), Refusal> {
    if !settings.time_zone.is_empty() && TimeZone::get(&settings.time_zone).is_err() {
        let problem = "must be an IANA time zone such as Europe/Berlin";
        return Err(field_invalid("time_zone", problem));
    }
    staffing_model(&settings.staffing.unwrap_or_default())?;
    for holiday in &settings.holidays {
        day("holidays.date", &holiday.date)?;
    }
    for campaign in &settings.campaigns {
        campaign.days()?;
    }
    for adjustment in &settings.overrides {
        adjustment.slots()?;
        if adjustment.contacts.or(adjustment.handle_s).is_none() {
            return Err(field_invalid("overrides", "must set contacts or handle_s"));
        }
    }
    Ok(())
}
