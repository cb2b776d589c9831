//! Parser for opening-hours rules such as `mon-fri 08:00-12:00, 13:00-17:00`, `2026-12-24
//! 08:00-12:00` and `2026-12-25 closed`.
//!
//! A rule lists days followed by times. Every error includes the column and a hint for fixing it.
//! `hours` combines the rules into a week.

use jiff::civil::Date;

use crate::zone::{MINUTES_PER_DAY, add_days_to, days_between};

/// Maximum length of one rule, in bytes. A year's holidays take about 20 dates of 11 bytes each.
pub(crate) const RULE_BYTES_MAX: usize = 512;
/// Maximum number of periods per day. A typical shift has two or three.
const PERIODS_MAX: usize = 8;
/// Maximum number of days between the first and last date of a range.
const RANGE_DAYS_MAX: i32 = 92;

/// The weekday names used in rules, Monday first.
pub(crate) const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// An invalid opening-hours rule, with the position of the error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rule {rule}, column {column}: {message}; {hint}")]
pub struct HoursError {
    /// The 1-based index of the rule.
    pub rule: usize,
    /// The 1-based column within the rule, in characters.
    pub column: usize,
    /// A description of the error.
    pub message: String,
    /// A suggestion for fixing the error.
    pub hint: String,
}

/// A half-open period in minutes of local time since midnight. It may end on the next day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Period {
    /// The start minute, from 0 to 1,439.
    pub from: u32,
    /// The end minute: greater than `from`, by at most one day.
    pub until: u32,
}

/// A day that a rule applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Day {
    /// A weekday, where 0 is Monday.
    Weekly(usize),
    /// A specific date.
    Once(Date),
}

/// One parsed rule.
#[derive(Debug)]
pub(crate) struct HoursRule {
    /// The days that the rule applies to, each with its column in the rule text.
    pub days: Vec<(Day, usize)>,
    /// The periods, sorted and non-overlapping. Empty means closed.
    pub periods: Vec<Period>,
}

/// A parse error that does not yet have a rule index.
pub(crate) struct RuleParseError {
    column: usize,
    message: String,
    hint: String,
}

impl RuleParseError {
    pub(crate) fn at(column: usize, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { column, message: message.into(), hint: hint.into() }
    }

    /// Converts this into an `HoursError` for the rule at the 0-based index `at`.
    pub(crate) fn in_rule(self, at: usize) -> HoursError {
        HoursError { rule: at + 1, column: self.column, message: self.message, hint: self.hint }
    }
}

const EXAMPLE: &str = "use the form \"mon-fri 08:00-20:00\"";

/// Parses one rule.
pub(crate) fn parse(text: &str) -> Result<HoursRule, RuleParseError> {
    if text.len() > RULE_BYTES_MAX {
        let message = format!("longer than {RULE_BYTES_MAX} bytes");
        return Err(RuleParseError::at(1, message, "split it into several rules"));
    }
    let mut rule = HoursRule { days: Vec::new(), periods: Vec::new() };
    let mut closed = false;
    for (word, column) in words(text) {
        let is_time = word.contains(':');
        let is_closed = matches!(word, "closed" | "off");
        let timed = closed || !rule.periods.is_empty();
        if is_closed && timed {
            let message = format!("{word:?} cannot be combined with times");
            return Err(RuleParseError::at(column, message, "use one or the other"));
        } else if is_time && closed {
            let message = format!("{word:?} cannot be combined with \"closed\"");
            return Err(RuleParseError::at(column, message, "use one or the other"));
        } else if (is_time || is_closed) && rule.days.is_empty() {
            let message = format!("{word:?} is not preceded by a day");
            return Err(RuleParseError::at(column, message, EXAMPLE));
        } else if is_closed {
            closed = true;
        } else if is_time {
            add_period(&mut rule.periods, word, column)?;
        } else if timed {
            let message = format!("unexpected {word:?} after the times");
            return Err(RuleParseError::at(column, message, "put other days in a separate rule"));
        } else {
            add_days(&mut rule.days, word, column)?;
        }
    }
    if rule.days.is_empty() || (rule.periods.is_empty() && !closed) {
        let end = text.chars().count() + 1;
        let missing = if rule.days.is_empty() { "days" } else { "times" };
        return Err(RuleParseError::at(end, format!("missing {missing}"), EXAMPLE));
    }
    Ok(rule)
}

/// Splits `text` on whitespace and commas. Returns each word with its 1-based column.
fn words(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let is_separator = |c: char| c.is_whitespace() || c == ',';
    let mut column = 1;
    text.split(is_separator).filter_map(move |word| {
        let at = column;
        column += word.chars().count() + 1;
        (!word.is_empty()).then_some((word, at))
    })
}

fn add_period(periods: &mut Vec<Period>, word: &str, column: usize) -> Result<(), RuleParseError> {
    let Some((from_text, until_text)) = word.split_once('-') else {
        let message = format!("{word:?} has no end time");
        return Err(RuleParseError::at(
            column,
            message,
            "use the form \"08:00-20:00\", without spaces",
        ));
    };
    let from = parse_time(from_text, column)?;
    let mut until = parse_time(until_text, column + from_text.chars().count() + 1)?;
    if from == until || from == MINUTES_PER_DAY {
        let message = format!("{word:?} is not a valid period");
        return Err(RuleParseError::at(column, message, "use \"00:00-24:00\" for the whole day"));
    }
    if until < from {
        until += MINUTES_PER_DAY;
    }
    if let Some(before) = periods.last()
        && from < before.until
    {
        let message = format!("{word:?} starts before the previous period ends");
        return Err(RuleParseError::at(
            column,
            message,
            "list a day's periods in order, without overlap",
        ));
    }
    if periods.len() == PERIODS_MAX {
        let message = format!("more than {PERIODS_MAX} periods");
        return Err(RuleParseError::at(column, message, "use fewer periods"));
    }
    periods.push(Period { from, until });
    Ok(())
}

/// Parses a time such as `08:00` into minutes since midnight. `24:00` is the end of the day.
fn parse_time(text: &str, column: usize) -> Result<u32, RuleParseError> {
    let number = |part: &str| {
        let digits = part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_digit());
        digits.then(|| part.parse::<u32>().ok()).flatten()
    };
    let parts = text.split_once(':');
    let minute = parts
        .and_then(|(hour, minute)| Some((number(hour)?, number(minute)?)))
        .filter(|(_, minute)| *minute < 60)
        .map(|(hour, minute)| hour * 60 + minute);
    minute.filter(|minute| *minute <= MINUTES_PER_DAY).ok_or_else(|| {
        let hint = "use HH:MM, from \"00:00\" to \"24:00\"";
        RuleParseError::at(column, format!("{text:?} is not a valid time"), hint)
    })
}

fn add_days(days: &mut Vec<(Day, usize)>, word: &str, column: usize) -> Result<(), RuleParseError> {
    if word.starts_with(|c: char| c.is_ascii_digit()) {
        return add_dates(days, word, column);
    }
    let word = word.to_ascii_lowercase();
    let (first, last) = match word.as_str() {
        "daily" => ("mon", "sun"),
        word => word.split_once('-').unwrap_or((word, word)),
    };
    let first_day = parse_weekday(first, column)?;
    let last_day = parse_weekday(last, column + first.chars().count() + 1)?;
    // A range such as `sat-mon` wraps around the end of the week.
    let count = (last_day + 7 - first_day) % 7 + 1;
    days.extend((first_day..first_day + count).map(|day| (Day::Weekly(day % 7), column)));
    Ok(())
}

fn parse_weekday(text: &str, column: usize) -> Result<usize, RuleParseError> {
    let known = DAYS.iter().position(|day| *day == text);
    known.ok_or_else(|| {
        let suggestion = DAYS.iter().find(|day| text.starts_with(**day));
        let hint = match suggestion {
            Some(day) => format!("use \"{day}\""),
            None => "use \"mon\" to \"sun\", \"daily\" or a date such as \"2026-12-25\"".to_owned(),
        };
        RuleParseError::at(column, format!("{text:?} is not a valid day"), hint)
    })
}

fn add_dates(
    days: &mut Vec<(Day, usize)>,
    word: &str,
    column: usize,
) -> Result<(), RuleParseError> {
    let (first_text, last_text) = word.split_once("..").unwrap_or((word, word));
    let first = date(first_text, column)?;
    let last = date(last_text, column + first_text.chars().count() + 2)?;
    let apart = days_between(first, last);
    if !(0..=RANGE_DAYS_MAX).contains(&apart) {
        let message =
            format!("{word:?} ends before it starts or spans more than {RANGE_DAYS_MAX} days");
        return Err(RuleParseError::at(column, message, "use the form \"2026-12-24..2026-12-26\""));
    }
    let dates = (0..=apart.unsigned_abs()).filter_map(|days| add_days_to(first, days));
    days.extend(dates.map(|date| (Day::Once(date), column)));
    Ok(())
}

/// Parses a date in strict `YYYY-MM-DD` format.
fn date(text: &str, column: usize) -> Result<Date, RuleParseError> {
    // `jiff` also accepts other ISO 8601 forms.
    let is_canonical = |date: &Date| date.year() >= 0 && date.to_string() == text;
    text.parse().ok().filter(is_canonical).ok_or_else(|| {
        let message = format!("{text:?} is not a valid date");
        RuleParseError::at(column, message, "use YYYY-MM-DD, such as \"2026-12-25\"")
    })
}
