//! Arrival profiles: arrival counts by day and interval, read from a CSV file or built in.
//!
//! A file is either parsed completely or rejected with a line number. Counts are finite and
//! non-negative. `scenario` generates customers from a profile.

use time_units::{DAY_MS, HOUR_MS};

/// The number of rows after which weekdays repeat. This holds whether a profile has every day or
/// every second day.
pub const DAYS_PER_WEEK: usize = 7;
/// Maximum number of days in a file (ten years).
const DAYS_MAX: usize = 3_660;
/// Maximum number of intervals per day (one per minute).
const COUNTS_MAX: usize = 1_440;

/// Arrival counts for a sequence of days, each divided into the same number of intervals.
#[derive(Debug, Clone, PartialEq)]
pub struct ArrivalProfile(Vec<Vec<f64>>);

/// An error from parsing an arrival profile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProfileError {
    /// The file contains no days or no arrivals.
    #[error(
        "the file has no arrivals: each line must have a date followed by arrival counts for equal \
     intervals of that day"
    )]
    Empty,
    /// The file has too many days or intervals.
    #[error("the file has more than {DAYS_MAX} days or more than {COUNTS_MAX} intervals per day")]
    TooLarge,
    /// A line has a different number of columns than the header.
    #[error("line {line} has {found} counts, but the header has {expected}")]
    ColumnMismatch {
        /// The line number, starting at 1.
        line: usize,
        /// The number of counts on that line.
        found: usize,
        /// The number of intervals in the header.
        expected: usize,
    },
    /// A field is not a finite, non-negative number.
    #[error("line {line}: `{text}` is not a valid arrival count")]
    InvalidCount {
        /// The line number, starting at 1.
        line: usize,
        /// The invalid text, truncated to 40 characters.
        text: String,
    },
}

impl ArrivalProfile {
    /// Parses CSV text. The header has `date` followed by the times of day, and each later line has
    /// the counts for one day.
    ///
    /// # Errors
    /// Returns an error that identifies the first invalid line.
    pub fn parse(text: &str) -> Result<Self, ProfileError> {
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .quoting(false)
            .terminator(csv::Terminator::Any(b'\n'))
            .trim(csv::Trim::All)
            .from_reader(text.as_bytes());
        // The reader skips empty lines, and its positions do not account for them.
        let lines = (1..).zip(text.split('\n')).filter(|(_, line)| !line.is_empty());
        let mut records = lines.map(|(number, _)| number).zip(reader.into_records().flatten());
        let expected = match records.next() {
            Some((1, header)) => header.len().saturating_sub(1),
            _ => 0,
        };
        if expected == 0 {
            return Err(ProfileError::Empty);
        }
        let mut days = Vec::new();
        for (line, record) in records.filter(|(_, record)| *record != [""][..]) {
            let day = parse_day(line, &record)?;
            if day.len() != expected {
                return Err(ProfileError::ColumnMismatch { line, found: day.len(), expected });
            }
            days.push(day);
            if days.len() > DAYS_MAX || expected > COUNTS_MAX {
                return Err(ProfileError::TooLarge);
            }
        }
        if days.iter().flatten().sum::<f64>() > 0.0 {
            Ok(Self(days))
        } else {
            Err(ProfileError::Empty)
        }
    }

    /// Returns a synthetic eight-week profile with morning and evening peaks, quiet nights and
    /// weekends, and a different volume each week.
    pub fn built_in() -> Self {
        const HOURS: [f64; 24] = [
            2.0, 1.0, 1.0, 1.0, 1.0, 2.0, 8.0, 30.0, 75.0, 95.0, 100.0, 98.0, 90.0, 85.0, 88.0,
            86.0, 78.0, 70.0, 66.0, 62.0, 58.0, 45.0, 25.0, 8.0,
        ];
        const WEEKDAYS: [f64; DAYS_PER_WEEK] = [1.1, 1.0, 1.0, 0.95, 0.9, 0.4, 0.3];
        const WEEKS: [f64; 8] = [1.0, 1.12, 0.93, 1.05, 0.88, 1.2, 0.97, 0.85];
        let days = WEEKS.iter().enumerate().flat_map(|(week, week_factor)| {
            WEEKDAYS.iter().enumerate().map(move |(day, weekday_factor)| {
                // Each day also varies independently of its week.
                let day_factor = 1.0 + 0.04 * ((week * 3 + day * 5) % 7) as f64 - 0.12;
                HOURS.map(|count| count * week_factor * weekday_factor * day_factor).to_vec()
            })
        });
        Self(days.collect())
    }

    /// Returns the number of intervals per day.
    pub fn intervals_per_day(&self) -> usize {
        self.0[0].len()
    }

    /// Returns the arrivals in one interval of a day. `day` wraps around at the end of the profile.
    pub fn count(&self, day: usize, part: usize) -> f64 {
        self.0[day % self.0.len()][part]
    }

    /// Returns the hourly arrival rate over the `duration_ms` milliseconds that start `since_ms` after
    /// midnight on `day`.
    pub fn hourly_rate(&self, day: usize, since_ms: u64, duration_ms: u64) -> f64 {
        let interval_ms = DAY_MS / self.intervals_per_day() as u64;
        let first = (since_ms / interval_ms) as usize;
        let count = (duration_ms / interval_ms).max(1) as usize;
        let parts =
            (first..first + count).map(|part| self.count(day, part % self.intervals_per_day()));
        parts.sum::<f64>() / count as f64 * HOUR_MS as f64 / interval_ms as f64
    }
}

fn parse_day(line: usize, record: &csv::StringRecord) -> Result<Vec<f64>, ProfileError> {
    let counts = record.iter().skip(1).map(|text| {
        let count = text.parse::<f64>().ok();
        let count = count.filter(|count| count.is_finite() && *count >= 0.0);
        count.ok_or_else(|| ProfileError::InvalidCount {
            line,
            text: text.chars().take(40).collect(),
        })
    });
    counts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_profile_and_wraps_days() {
        let rows = (0..14).map(|day| format!("1999-01-{:02},{day},2\n", day + 1));
        let text = format!("date,00:00,12:00\n{}", rows.collect::<String>());
        let days = ArrivalProfile::parse(&text).unwrap();
        assert_eq!((days.intervals_per_day(), days.count(15, 0)), (2, 1.0));
        assert_eq!(days.hourly_rate(13, 0, DAY_MS), 15.0 / 24.0);
    }

    #[test]
    fn invalid_file_is_rejected_with_line_number() {
        let refused = |text: &str| ArrivalProfile::parse(text).unwrap_err().to_string();
        assert_eq!(refused("date,a,b\nx,1\n"), "line 2 has 1 counts, but the header has 2");
        assert_eq!(refused("date,a\nx,1\ny,-1\n"), "line 3: `-1` is not a valid arrival count");
        assert_eq!(
            refused("date,a\r\n\r\n\nx, 1\r\n\ny,z"),
            "line 6: `z` is not a valid arrival count"
        );
        assert_eq!(ArrivalProfile::parse("date,a\nx,0\n"), Err(ProfileError::Empty));
        assert_eq!(ArrivalProfile::parse(""), Err(ProfileError::Empty));
    }
}
