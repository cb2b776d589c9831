//! The statistical model: a multiplicative decomposition with robust, exponentially weighted means.
//!
//! A half hour's volume is its weekday's total, times the level, times the slot's share of the day,
//! times the effect of a holiday. The level follows last year's course if there is a year of
//! history, and otherwise a trend. Both are shrunk toward "no change" by their standard errors.
//!
//! Ages count days of history rather than calendar days, so a gap does not erase what preceded it.
//! History that is over two years old is used only while there is too little recent history.

use std::array::from_fn;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::forecasting::series::{Day, DayHistory, SLOTS, Series, Slots, total};

/// The days from which the weekly and daily patterns are learned: half a year.
const PATTERN_DAYS: usize = 182;
const PATTERN_HALF_LIFE_DAYS: f64 = 56.0;
const LEVEL_HALF_LIFE_DAYS: f64 = 28.0;
/// A trend is extrapolated for this many days, and then held.
const TREND_DAYS_MAX: f64 = 28.0;
/// 52 weeks, which keeps the weekday.
const YEAR_DAYS: Day = 364;
/// Converts a median absolute deviation to the standard deviation of a normal distribution.
const MAD_TO_SIGMA: f64 = 1.4826;
/// A slot's own handle time counts as much as the day's once it rests on this many conversations.
const HANDLE_PRIOR: f64 = 30.0;

/// The days that do not follow the weekly pattern.
#[derive(Debug, Clone, Default)]
pub(crate) struct Calendar {
    pub holidays: BTreeMap<Day, String>,
    /// The days of campaigns, from which nothing is learned.
    pub excluded: BTreeSet<Day>,
}

impl Calendar {
    /// Returns the distance to an adjacent holiday, from -1 to 1, and the holiday's name.
    fn near_holiday(&self, day: Day) -> Option<(Day, &str)> {
        let at = |distance: Day| Some((distance, self.holidays.get(&(day + distance))?.as_str()));
        [0, 1, -1].into_iter().find_map(at)
    }
}

/// An ordinary day of history.
struct Sample<'a> {
    day: Day,
    history: &'a DayHistory,
    /// The number of days of history after it.
    age: f64,
    total: f64,
}

impl Sample<'_> {
    fn weight(&self, half_life_days: f64) -> f64 {
        (-self.age / half_life_days).exp2()
    }
}

/// An ordinary day's volume relative to its weekday's, with outliers limited.
struct Level {
    day: Day,
    age: f64,
    value: f64,
    /// The weekday's volume, by which the value is weighted.
    base: f64,
    /// False for an outage or a spike, whose shape says nothing about other days.
    is_typical: bool,
}

/// A model that is fitted to the history before one day.
pub(crate) struct Model<'a> {
    series: &'a Series,
    calendar: &'a Calendar,
    end: Day,
    bases: [f64; 7],
    shapes: [Slots; 7],
    levels: Vec<Level>,
    /// The level on the last day of history, and its change per day.
    trend: (f64, f64),
    /// True if the last 8 weeks have fewer than 14 ordinary days.
    pub is_rough: bool,
}

fn weekday(day: Day) -> usize {
    day.rem_euclid(7) as usize
}

/// Returns the weighted median of pairs of a value and a weight, or 0 if there are none.
fn median(mut points: Vec<(f64, f64)>) -> f64 {
    points.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    let mut rest = points.iter().map(|point| point.1).sum::<f64>() / 2.0;
    let middle = points.iter().find(|point| {
        rest -= point.1;
        rest < 0.0
    });
    middle.map_or(0.0, |point| point.0)
}

/// Returns the weighted mean of pairs of a value and a weight, unless they have no weight.
fn mean(points: impl Iterator<Item = (f64, f64)>) -> Option<f64> {
    let add = |sums: (f64, f64), (value, weight)| (sums.0 + value * weight, sums.1 + weight);
    let (sum, weight) = points.fold((0.0, 0.0), add);
    (weight > 0.0).then(|| sum / weight)
}

/// Returns the mean of counts that are winsorized at 1.5 standard deviations (Huber, 1964), but
/// never within the range of Poisson noise.
fn robust_mean(points: Vec<(f64, f64)>) -> Option<f64> {
    let center = median(points.clone());
    let deviations = points.iter().map(|point| ((point.0 - center).abs(), point.1));
    let reach = 1.5 * MAD_TO_SIGMA * median(deviations.collect());
    let reach = reach.max(2.0 * (center + 1.0).sqrt());
    let limit = |point: &(f64, f64)| (point.0.clamp(center - reach, center + reach), point.1);
    mean(points.iter().map(limit))
}

/// Shrinks an estimate toward zero, and to zero if it is within three standard errors (the
/// nonnegative garrote; Breiman, 1995). Neighboring days are correlated, so two would be too few.
fn shrink(estimate: f64, variance: f64) -> f64 {
    if estimate * estimate > 9.0 * variance { estimate - 9.0 * variance / estimate } else { 0.0 }
}

fn weekday_bases(recent: &[Sample]) -> [f64; 7] {
    let point = |sample: &Sample| (sample.total, sample.weight(PATTERN_HALF_LIFE_DAYS));
    let overall = mean(recent.iter().map(point)).unwrap_or_default();
    from_fn(|day| {
        let own = recent.iter().filter(|sample| weekday(sample.day) == day);
        robust_mean(own.map(point).collect()).unwrap_or(overall)
    })
}

/// Limits each day to two standard deviations around the median of its neighbors (a Hampel
/// filter). This removes outages and spikes, and follows a lasting change within a week.
fn levels(samples: &[Sample], bases: &[f64; 7]) -> Vec<Level> {
    let level = |sample: &Sample| {
        let base = bases[weekday(sample.day)];
        (base > 0.0).then_some(Level {
            day: sample.day,
            age: sample.age,
            value: sample.total / base,
            base,
            is_typical: true,
        })
    };
    let mut levels: Vec<Level> = samples.iter().filter_map(level).collect();
    let local = |at: usize| {
        let near = &levels[at.saturating_sub(7)..levels.len().min(at + 8)];
        median(near.iter().map(|level| (level.value, level.base)).collect())
    };
    let centers: Vec<f64> = (0..levels.len()).map(local).collect();
    let deviations = levels.iter().zip(&centers);
    let deviations = deviations.map(|(level, center)| ((level.value - center).abs(), level.base));
    let sigma = MAD_TO_SIGMA * median(deviations.collect());
    for (level, center) in levels.iter_mut().zip(centers) {
        let reach = 2.0 * sigma.max((level.base * center + 1.0).sqrt() / level.base);
        level.is_typical = (level.value - center).abs() <= 2.0 * reach;
        level.value = level.value.clamp(center - reach, center + reach);
    }
    levels
}

/// Fits a line by weighted least squares, and returns its last value and its slope per day.
fn trend(levels: &[Level]) -> (f64, f64) {
    let levels = &levels[levels.len().saturating_sub(PATTERN_DAYS)..];
    let weight = |level: &Level| level.base * (-level.age / LEVEL_HALF_LIFE_DAYS).exp2();
    let average = |of: &dyn Fn(&Level) -> f64| {
        mean(levels.iter().map(|level| (of(level), weight(level)))).unwrap_or_default()
    };
    let age = average(&|level| level.age);
    let value = average(&|level| level.value);
    if levels.len() < 21 {
        return (value, 0.0);
    }
    let spread = average(&|level| (level.age - age).powi(2));
    let slope = average(&|level| (age - level.age) * (level.value - value)) / spread;
    // The variance is the sandwich estimate (White, 1980).
    let residual = |level: &Level| level.value - value - slope * (age - level.age);
    let score = average(&|level| weight(level) * ((age - level.age) * residual(level)).powi(2));
    let weights: f64 = levels.iter().map(weight).sum();
    let slope = shrink(slope, score / weights / spread.powi(2));
    (value + slope * age, slope)
}

/// Returns Pearson's chi-squared statistic per slot, which is about 1 if two days have one shape.
fn dissimilarity(a: &Slots, b: &Slots) -> f64 {
    let all_a = total(a);
    let all_b = total(b);
    let term = |(a, b): (&f64, &f64)| {
        let term = (a * all_b - b * all_a).powi(2) / (all_a * all_b * (a + b));
        term.is_finite().then_some((term, 1.0))
    };
    mean(a.iter().zip(b).filter_map(term)).unwrap_or_default()
}

/// Returns each slot's share of each weekday. Weekdays whose shapes do not differ by more than
/// chance are pooled. `prior` conversations are spread evenly over each day.
fn shapes(recent: &[Sample], levels: &[Level], prior: f64) -> [Slots; 7] {
    let atypical = levels.iter().filter(|level| !level.is_typical);
    let atypical: BTreeSet<Day> = atypical.map(|level| level.day).collect();
    let mut sums = [[0.0; SLOTS]; 7];
    for sample in recent.iter().filter(|sample| !atypical.contains(&sample.day)) {
        let weight = sample.weight(PATTERN_HALF_LIFE_DAYS);
        add(&mut sums[weekday(sample.day)], &sample.history.contacts, weight);
    }
    sums.each_ref().map(|own| {
        let mut pooled = [prior / SLOTS as f64; SLOTS];
        for other in sums.iter().filter(|other| dissimilarity(own, other) < 1.5) {
            add(&mut pooled, other, 1.0);
        }
        let all = total(&pooled).max(f64::MIN_POSITIVE);
        pooled.map(|contacts| contacts / all)
    })
}

fn add(sums: &mut Slots, values: &Slots, weight: f64) {
    for (sum, value) in sums.iter_mut().zip(values) {
        *sum += weight * value;
    }
}

impl<'a> Model<'a> {
    /// Fits the history before `end`. Returns `None` if it has no conversations.
    pub(crate) fn fit(series: &'a Series, calendar: &'a Calendar, end: Day) -> Option<Self> {
        let sample = |(age, (&day, history)): (usize, (&Day, &'a DayHistory))| Sample {
            day,
            history,
            age: age as f64,
            total: total(&history.contacts),
        };
        let is_ordinary = |sample: &Sample| {
            calendar.near_holiday(sample.day).is_none() && !calendar.excluded.contains(&sample.day)
        };
        let newest_first = series.range(..end).rev().enumerate().map(sample);
        let (mut samples, special): (Vec<_>, Vec<_>) = newest_first.partition(is_ordinary);
        let is_rough = samples.get(13).is_none_or(|sample| sample.day < end - 56);
        let has_volume = |samples: &[Sample]| samples.iter().any(|sample| sample.total > 0.0);
        if !has_volume(&samples) {
            samples = special;
        }
        if !is_rough {
            samples.retain(|sample| sample.day >= end - 2 * YEAR_DAYS);
        }
        samples.reverse();
        let recent = &samples[samples.len().saturating_sub(PATTERN_DAYS)..];
        let bases = weekday_bases(recent);
        let levels = levels(&samples, &bases);
        has_volume(recent).then(|| Self {
            series,
            calendar,
            end,
            bases,
            shapes: shapes(recent, &levels, if is_rough { 1.0 } else { 0.0 }),
            trend: trend(&levels),
            levels,
            is_rough,
        })
    }

    /// Returns the expected conversations of a day, without campaigns and overrides.
    pub(crate) fn contacts(&self, day: Day) -> Slots {
        let ahead = f64::from(day - self.end + 1).clamp(0.0, TREND_DAYS_MAX);
        let (last, slope) = self.trend;
        let level = (self.yearly_level(day)).unwrap_or(last + slope * ahead);
        // A falling trend must not reach zero.
        let floor = self.mean_level(self.end - 28..self.end, 1);
        let level = level.max(floor.map_or(0.0, |(level, _)| level / 4.0));
        let volume = level * self.bases[weekday(day)];
        let effect = self.holiday_effect(day);
        from_fn(|slot| volume * self.shapes[weekday(day)][slot] * effect[slot])
    }

    /// Returns the mean level of some days and its squared relative standard error, if at least
    /// `days_min` of them are ordinary and they have volume.
    fn mean_level(&self, days: Range<Day>, days_min: usize) -> Option<(f64, f64)> {
        let at = |day: Day| self.levels.partition_point(|level| level.day < day);
        let levels = &self.levels[at(days.start)..at(days.end)];
        let level = mean(levels.iter().map(|daily| (daily.value, daily.base)))?;
        let variance =
            mean(levels.iter().map(|daily| ((daily.value / level - 1.0).powi(2), daily.base)))?;
        (levels.len() >= days_min && level > 0.0).then(|| (level, variance / levels.len() as f64))
    }

    /// Returns the level of the last four weeks, changed as it did between the same dates last year.
    fn yearly_level(&self, day: Day) -> Option<f64> {
        let (now, _) = self.mean_level(self.end - 28..self.end, 10)?;
        let end = self.end - YEAR_DAYS;
        let day = day - YEAR_DAYS;
        let before = self.mean_level(end - 28..end, 10)?;
        let after = self.mean_level(day - 7..day + 8, 5)?;
        let change = shrink((after.0 / before.0).ln(), before.1 + after.1);
        (change != 0.0).then(|| now * change.exp())
    }

    /// Returns the factors by which each slot of a holiday, or of the day before or after it,
    /// differed from an ordinary day: for holidays of the same name, or else for all.
    fn holiday_effect(&self, day: Day) -> Slots {
        let Some((distance, name)) = self.calendar.near_holiday(day) else {
            return [1.0; SLOTS];
        };
        let past = |(holiday, its_name): (&Day, &String)| {
            let day = holiday - distance;
            let is_alike = self.calendar.near_holiday(day)?.0 == distance;
            let is_usable = is_alike && day < self.end && !self.calendar.excluded.contains(&day);
            let history = self.series.get(&day).filter(|_| is_usable)?;
            let (level, _) = self.mean_level(day - 14..day + 15, 1)?;
            Some((its_name == name, day, history, level))
        };
        let mut past: Vec<_> = self.calendar.holidays.iter().filter_map(past).collect();
        if past.iter().any(|holiday| holiday.0) {
            past.retain(|holiday| holiday.0);
        }
        let mut actual = [0.0; SLOTS];
        let mut expected = [0.0; SLOTS];
        for (_, day, history, level) in &past {
            let volume = level * self.bases[weekday(*day)];
            add(&mut actual, &history.contacts, 1.0);
            add(&mut expected, &self.shapes[weekday(*day)], volume);
        }
        // The prior is a quarter of an ordinary day, so that one holiday does not decide alone.
        let prior = 0.25 / past.len().max(1) as f64;
        from_fn(|slot| {
            let near = slot.saturating_sub(1)..SLOTS.min(slot + 2);
            let actual = total(&actual[near.clone()]);
            let expected = total(&expected[near]);
            (actual + prior * expected + 1.0) / ((1.0 + prior) * expected + 1.0)
        })
    }
}

/// Returns each slot's average handle time in seconds, if the history has any. A slot with few
/// conversations tends to the mean of the whole day.
pub(crate) fn handle_times(series: &Series) -> Option<Slots> {
    let mut handled = [0.0; SLOTS];
    let mut seconds = [0.0; SLOTS];
    let known = series.values().rev().filter(|day| total(&day.handled) > 0.0);
    for (age, day) in known.take(PATTERN_DAYS).enumerate() {
        let weight = (-(age as f64) / LEVEL_HALF_LIFE_DAYS).exp2();
        add(&mut handled, &day.handled, weight);
        add(&mut seconds, &day.handle_s, weight);
    }
    let overall = total(&seconds) / total(&handled);
    let slot = |at: usize| (seconds[at] + HANDLE_PRIOR * overall) / (handled[at] + HANDLE_PRIOR);
    (overall > 0.0).then(|| from_fn(slot))
}

/// Returns the factor for the rest of a day, given the `actual` and `expected` volume so far.
///
/// This is a credibility estimate (Bühlmann, 1967). It assumes that whole days vary by 15% around
/// the forecast, and that half hours vary by another 20% and by Poisson noise.
pub(crate) fn reforecast_factor(actual: &[f64], expected: &[f64]) -> Option<f64> {
    let all = total(expected);
    let squares: f64 = expected.iter().map(|contacts| contacts * contacts).sum();
    let noise = 1.0 / all + 0.2_f64.powi(2) * squares / (all * all);
    let credibility = 1.0 / (1.0 + noise / 0.15_f64.powi(2));
    // After an outage, the customers return, so the factor has a floor.
    (all >= 1.0).then(|| (1.0 + credibility * (total(actual) / all - 1.0)).max(0.5))
}
