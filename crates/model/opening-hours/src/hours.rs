//! Weekly opening hours or shifts in a time zone, with exceptions for specific dates.
//!
//! `Hours` reports whether an instant falls inside a period and when that next changes. It looks at
//! most one year ahead. The rule syntax is parsed in `parser`, and `roster` assigns shifts to
//! agents.

use std::collections::BTreeMap;

use jiff::civil::Date;

use crate::parser::{Day, HoursError, Period, RuleParseError, parse, split_name};
use crate::zone::{MINUTES_PER_DAY, Zone};

/// Maximum number of rules in one `Hours`: enough for seven weekdays and several years of holidays.
pub const RULES_MAX: usize = 128;
/// Maximum number of date exceptions, equal to two full years.
pub const DATES_MAX: usize = 732;
/// Number of days to search for the next opening or closing. It is just over a year, so that annual
/// events are found.
const LOOKAHEAD_DAYS: u32 = 367;

/// The opening hours of a queue or the shifts of a shift pattern.
///
/// Consists of weekly periods in the local time of a time zone, plus specific dates that have
/// different periods or none. A date exception replaces only the periods that start on that date.
/// An overnight period from the previous day still ends as scheduled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hours {
    zone: Zone,
    /// The periods of each weekday, Monday first, each sorted by start time.
    week: [Vec<Period>; 7],
    /// The periods of specific and yearly dates.
    dates: BTreeMap<Day, Vec<Period>>,
    /// The names of the dates that have one.
    names: BTreeMap<Day, String>,
}

/// Whether an instant is inside the opening hours, and when that next changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpeningState {
    /// The instant is inside the opening hours.
    Open {
        /// The closing time in Unix milliseconds, or `None` if it is more than a year away.
        until_ms: Option<u64>,
    },
    /// The instant is outside the opening hours.
    Closed {
        /// The next opening time in Unix milliseconds, or `None` if it is more than a year away.
        opens_ms: Option<u64>,
    },
}

impl OpeningState {
    /// Returns true for `Open`.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Open { .. })
    }
}

impl Hours {
    /// Parses the `time_zone` and `open` keys of a schedule in a routing configuration.
    ///
    /// # Errors
    /// Returns the invalid key and a description of the problem.
    pub fn from_config(time_zone: &str, open: &[String]) -> Result<Self, (&'static str, String)> {
        let zone = Zone::named(time_zone).map_err(|unknown| ("time_zone", unknown.to_string()))?;
        let hours = Self::parse(zone, open.iter().map(String::as_str));
        hours.map_err(|wrong| ("open", wrong.to_string()))
    }

    /// Parses opening hours in `zone`. Each string is one rule: days followed by times.
    ///
    /// Days are a comma-separated list of weekdays (`mon` to `sun`), weekday ranges (`mon-fri`),
    /// `daily`, dates (`2026-12-24`) or date ranges (`2026-12-24..2026-12-26`). Times are periods
    /// such as `08:00-12:00, 13:00-17:00`, or `closed` (or `off`). A period whose end is earlier
    /// than its start ends on the next day. Each day may appear in only one rule, so that rules
    /// cannot shadow each other. Common spellings, such as `Monday to Friday 9am–5pm`, also work.
    /// A date such as `*-12-25` applies in every year, and the text after `#` names a rule's dates.
    ///
    /// ```
    /// use opening_hours::{Hours, Zone};
    /// let berlin = Zone::named("Europe/Berlin")?;
    /// let hours = Hours::parse(berlin, ["mon-fri 08:00-20:00", "sat 10:00-14:00", "2026-12-25..2026-12-26 closed"])?;
    /// assert!(hours.at(1_795_424_400_000).is_open()); // Monday, 10:00
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn parse<'a>(
        zone: Zone,
        rules: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, HoursError> {
        let mut hours =
            Self { zone, week: Default::default(), dates: BTreeMap::new(), names: BTreeMap::new() };
        let mut weekly = [None; 7];
        let mut count = 0;
        for (at, text) in rules.into_iter().enumerate() {
            if at == RULES_MAX {
                let fault = format!("more than {RULES_MAX} rules");
                return Err(
                    RuleParseError::at(1, fault, "remove dates that are in the past").in_rule(at)
                );
            }
            hours.add(text, at, &mut weekly).map_err(|fault| fault.in_rule(at))?;
            count = at + 1;
        }
        let never = hours.week.iter().chain(hours.dates.values()).all(Vec::is_empty);
        if never {
            let hint = "add an open period, such as \"daily 00:00-24:00\"";
            return Err(RuleParseError::at(1, "never open", hint).in_rule(count.saturating_sub(1)));
        }
        Ok(hours)
    }

    /// Returns one rule for each weekday, Monday first, then for each date and for each yearly date, in
    /// order. They have the form `mon 08:00-12:00, 13:00-17:00` or `*-12-25 closed # Christmas`.
    pub fn rules_by_day(&self) -> Vec<String> {
        let rule = |day: Day, periods: &[Period]| {
            let times: Vec<String> = periods.iter().map(Period::to_string).collect();
            let times = if times.is_empty() { "closed".to_owned() } else { times.join(", ") };
            match self.names.get(&day) {
                Some(name) => format!("{day} {times} # {name}"),
                None => format!("{day} {times}"),
            }
        };
        let week = self.week.iter().enumerate();
        let week = week.map(|(day, periods)| rule(Day::Weekly(day), periods));
        let dates = self.dates.iter().map(|(day, periods)| rule(*day, periods));
        week.chain(dates).collect()
    }

    fn add(
        &mut self,
        text: &str,
        at: usize,
        weekly: &mut [Option<usize>; 7],
    ) -> Result<(), RuleParseError> {
        let rules = parse(text)?;
        let (_, name) = split_name(text);
        let days = rules.iter().flat_map(|rule| rule.days.iter().map(move |day| (rule, *day)));
        for (rule, (day, column)) in days {
            let is_duplicate = match day {
                Day::Weekly(day) => {
                    self.week[day].clone_from(&rule.periods);
                    weekly[day].replace(at).is_some()
                }
                Day::Once(_) | Day::Yearly(..) => {
                    if !name.is_empty() {
                        self.names.insert(day, name.to_owned());
                    }
                    self.dates.insert(day, rule.periods.clone()).is_some()
                }
            };
            if is_duplicate {
                let hint = "put all periods of a day in one rule, such as \"mon 08:00-12:00, 13:00-17:00\"";
                return Err(RuleParseError::at(
                    column,
                    format!("{day} is listed more than once"),
                    hint,
                ));
            }
            if self.dates.len() > DATES_MAX {
                let fault = format!("more than {DATES_MAX} dates");
                return Err(RuleParseError::at(column, fault, "remove dates that are in the past"));
            }
        }
        Ok(())
    }

    /// Returns the time zone of these hours.
    pub fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns whether the hours are open at `at_ms` (Unix milliseconds), and when that next
    /// changes.
    ///
    /// Does not allocate. Hours that stay open for most of a year are scanned day by day, which
    /// takes about 10 µs, so frequent callers should cache the result until the time of the next
    /// change.
    pub fn at(&self, at_ms: u64) -> OpeningState {
        let mut until = None;
        for (from_ms, until_ms) in self.open_periods_from(at_ms) {
            match until {
                None if from_ms > at_ms => {
                    return OpeningState::Closed { opens_ms: Some(from_ms) };
                }
                Some(Some(end)) if from_ms > end => {
                    return OpeningState::Open { until_ms: Some(end) };
                }
                // Skip periods that have already ended. A period that outlasts the search window
                // has no end.
                _ if until_ms.is_some_and(|end| end <= at_ms) => {}
                _ => until = Some(until_ms),
            }
        }
        match until {
            None => OpeningState::Closed { opens_ms: None },
            Some(until_ms) => OpeningState::Open { until_ms },
        }
    }

    /// Returns the open periods in order, as Unix milliseconds, starting from the day before
    /// `at_ms`.
    ///
    /// Periods that are adjacent in local time are merged. Periods that are adjacent only because a
    /// DST change skips the gap between them stay separate. The last period has no end if it
    /// outlasts the search window.
    fn open_periods_from(&self, at_ms: u64) -> impl Iterator<Item = (u64, Option<u64>)> {
        // Start one day early, because an overnight period from the previous day may still be open.
        // Also, a clock that is set back across midnight shows yesterday's date after today's
        // periods have started.
        let first = self.zone.date(at_ms).yesterday().ok();
        let local_periods = first.map(|first| LocalPeriods::new(self, first));
        local_periods.into_iter().flatten().filter_map(move |local_period| {
            let first = first?;
            let from_ms = self.zone.instant(first, local_period.from)?;
            let ends = local_period.until <= LOOKAHEAD_DAYS * MINUTES_PER_DAY;
            let until_ms =
                if ends { Some(self.zone.instant(first, local_period.until)?) } else { None };
            (until_ms != Some(from_ms)).then_some((from_ms, until_ms))
        })
    }

    /// Returns the periods that start on `date`, as Unix milliseconds. Omits periods that a DST
    /// change skips entirely.
    pub(crate) fn periods_on(&self, date: Date) -> impl Iterator<Item = (u64, u64)> {
        let periods = self.periods(date).iter();
        periods.filter_map(move |period| {
            let from_ms = self.zone.instant(date, period.from)?;
            let until_ms = self.zone.instant(date, period.until)?;
            (from_ms < until_ms).then_some((from_ms, until_ms))
        })
    }

    fn periods(&self, date: Date) -> &[Period] {
        let yearly = || self.dates.get(&Day::Yearly(date.month(), date.day()));
        match self.dates.get(&Day::Once(date)).or_else(yearly) {
            Some(periods) => periods,
            None => {
                let monday_first = date.weekday().to_monday_zero_offset().unsigned_abs();
                &self.week[usize::from(monday_first)]
            }
        }
    }
}

/// Iterates over the periods from a start date, in minutes of local time since that date's
/// midnight, merging adjacent and overlapping periods.
///
/// Merging in local time means that only real openings and closings need a time zone lookup, rather
/// than every midnight of 24/7 hours.
struct LocalPeriods<'a> {
    hours: &'a Hours,
    date: Date,
    /// Number of days since the start date.
    day: u32,
    /// Number of the current day's periods that have been consumed.
    consumed: usize,
}

impl<'a> LocalPeriods<'a> {
    fn new(hours: &'a Hours, first: Date) -> Self {
        Self { hours, date: first, day: 0, consumed: 0 }
    }

    /// Returns the next unmerged period without consuming it.
    fn peek(&mut self) -> Option<Period> {
        while self.day <= LOOKAHEAD_DAYS {
            if let Some(period) = self.hours.periods(self.date).get(self.consumed) {
                let midnight = self.day * MINUTES_PER_DAY;
                return Some(Period {
                    from: midnight + period.from,
                    until: midnight + period.until,
                });
            }
            self.date = self.date.tomorrow().ok()?;
            self.day += 1;
            self.consumed = 0;
        }
        None
    }
}

impl Iterator for LocalPeriods<'_> {
    type Item = Period;

    fn next(&mut self) -> Option<Period> {
        let mut merged = self.peek()?;
        self.consumed += 1;
        while let Some(next) = self.peek()
            && next.from <= merged.until
        {
            merged.until = merged.until.max(next.until);
            self.consumed += 1;
        }
        Some(merged)
    }
}
