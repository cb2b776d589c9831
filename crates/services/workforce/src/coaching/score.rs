//! Turns an agent's figures into points, a weighted score and a rank.
//!
//! A measure earns 100 points at its target, and proportionally more or fewer up to [`POINTS_MAX`].
//! The score is the weighted mean over the measures that have data, so that an agent without reviews
//! or a schedule is not penalized.

use kit::wording::spreadsheet::escape_formula;

use crate::coaching::v1::{
    AgentScorecard, CoachingSettings, RecognitionPlace, ScorecardGoal, ScorecardResult,
};

/// The most points for one measure, so that excelling in one cannot hide failing the others.
const POINTS_MAX: f64 = 120.0;

/// The unit of a measure, which also tells which direction is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    /// Less is better.
    Seconds,
    /// More is better.
    Percent,
}

/// The field name and the unit of each measure. Every array of six in coaching has this order.
pub(crate) const MEASURES: [(&str, Unit); 6] = [
    ("reply_time", Unit::Seconds),
    ("handle_time", Unit::Seconds),
    ("fcr", Unit::Percent),
    ("csat", Unit::Percent),
    ("quality", Unit::Percent),
    ("adherence", Unit::Percent),
];

impl CoachingSettings {
    /// Returns the goals for reply time, handle time, FCR, CSAT, quality and adherence.
    pub fn goals(&self) -> [ScorecardGoal; 6] {
        let goals =
            [self.reply_time, self.handle_time, self.fcr, self.csat, self.quality, self.adherence];
        goals.map(Option::unwrap_or_default)
    }
}

impl AgentScorecard {
    /// Returns the results in the order of [`CoachingSettings::goals`].
    pub fn results(&self) -> [Option<ScorecardResult>; 6] {
        [self.reply_time, self.handle_time, self.fcr, self.csat, self.quality, self.adherence]
    }
}

fn points(unit: Unit, value: f64, target: f64) -> f64 {
    let ratio = match unit {
        Unit::Seconds => target / value,
        Unit::Percent => value / target,
    };
    (100.0 * ratio).clamp(0.0, POINTS_MAX)
}

/// Returns a scorecard with the results and the score for these values, and nothing else.
pub(crate) fn scorecard(settings: &CoachingSettings, values: [Option<f64>; 6]) -> AgentScorecard {
    let goals = settings.goals();
    let results: [_; 6] = std::array::from_fn(|at| {
        let value = values[at].filter(|value| value.is_finite())?;
        let points = points(MEASURES[at].1, value, goals[at].target);
        Some(ScorecardResult { value, points })
    });
    let mut sum = 0.0;
    let mut weights = 0;
    for (result, goal) in results.iter().zip(goals) {
        if let Some(result) = result {
            sum += result.points * f64::from(goal.weight);
            weights += goal.weight;
        }
    }
    let [reply_time, handle_time, fcr, csat, quality, adherence] = results;
    AgentScorecard {
        score: (weights > 0).then(|| (10.0 * sum / f64::from(weights)).round() / 10.0),
        reply_time,
        handle_time,
        fcr,
        csat,
        quality,
        adherence,
        ..AgentScorecard::default()
    }
}

/// Sorts the scorecards best first, ranks those with enough conversations, and returns the board.
/// Equal scores share a rank, so the board can have more entries than places.
pub(crate) fn rank(
    settings: &CoachingSettings,
    cards: &mut [AgentScorecard],
) -> Vec<RecognitionPlace> {
    let is_ranked = |card: &AgentScorecard| {
        card.score.is_some() && card.handled >= settings.ranked_from_handled.max(1)
    };
    let score = |card: &AgentScorecard| card.score.unwrap_or(-1.0);
    cards.sort_by(|a, b| {
        let by_rank = is_ranked(b).cmp(&is_ranked(a));
        by_rank.then(score(b).total_cmp(&score(a))).then_with(|| a.agent.cmp(&b.agent))
    });
    let mut ahead = (None, 0);
    for (place, card) in (1..).zip(cards.iter_mut().filter(|card| is_ranked(card))) {
        card.rank = if ahead.0 == card.score { ahead.1 } else { place };
        ahead = (card.score, card.rank);
    }
    let best = cards.iter().filter(|card| (1..=settings.board_places).contains(&card.rank));
    let place = |card: &AgentScorecard| RecognitionPlace {
        rank: card.rank,
        agent: card.agent.clone(),
        display_name: card.display_name.clone(),
        site: card.site.clone(),
    };
    best.map(place).collect()
}

/// Formats scorecards as CSV, with the value and the points of each measure.
pub(crate) fn to_csv(
    month: &str,
    cards: &[AgentScorecard],
    has_sample: bool,
) -> Result<String, csv::Error> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    let first = ["month", "agent", "name", "site", "team", "handled", "rank", "score"];
    let measures = MEASURES.iter().flat_map(|(name, unit)| {
        let suffix = if *unit == Unit::Seconds { "s" } else { "percent" };
        [format!("{name}_{suffix}"), format!("{name}_points")]
    });
    let header = first.map(str::to_owned).into_iter().chain(measures);
    writer.write_record(header.chain(["sample_data".to_owned()]))?;
    let decimal =
        |value: Option<f64>| value.map_or_else(String::new, |number| format!("{number:.1}"));
    for card in cards {
        let names = [month, &card.agent, &card.display_name, &card.site, &card.team];
        let rank = (card.rank > 0).then(|| card.rank.to_string());
        let totals = [card.handled.to_string(), rank.unwrap_or_default(), decimal(card.score)];
        let results = card.results().into_iter();
        let results = results.flat_map(|result| {
            [result.map(|result| result.value), result.map(|result| result.points)]
        });
        let names = names.into_iter().map(escape_formula);
        let fields = names.chain(totals).chain(results.map(decimal));
        writer.write_record(fields.chain([has_sample.to_string()]))?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref()).into_owned())
}
