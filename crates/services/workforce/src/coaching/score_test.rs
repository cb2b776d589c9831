//! Tests of points, scores, ranks, months and the export.

use kit::Settings as _;

use crate::coaching::score::{rank, scorecard, to_csv};
use crate::coaching::scorecards::month;
use crate::coaching::v1::{AgentScorecard, CoachingSettings};

fn card(agent: &str, handled: u32, csat: f64) -> AgentScorecard {
    AgentScorecard {
        agent: agent.to_owned(),
        handled,
        ..scorecard(&CoachingSettings::defaults(), [None, None, None, Some(csat), None, None])
    }
}

#[test]
fn score_is_the_weighted_mean_of_the_measures_with_data() {
    // 50 points at weight 10, 120 (capped) at 10, and 75 at 20.
    let values = [Some(60.0), Some(0.0), Some(60.0), None, Some(f64::NAN), None];
    assert_eq!(scorecard(&CoachingSettings::defaults(), values).score, Some(80.0));
    assert_eq!(scorecard(&CoachingSettings::defaults(), [None; 6]).score, None);
}

#[test]
fn equal_scores_share_a_rank_and_few_conversations_get_none() {
    let mut cards =
        [card("few", 3, 100.0), card("c", 20, 70.0), card("b", 20, 90.0), card("a", 50, 90.0)];
    let mut settings = CoachingSettings::defaults();
    settings.board_places = 2;
    let board = rank(&settings, &mut cards);
    let ranks = cards.each_ref().map(|card| (card.agent.as_str(), card.rank));
    assert_eq!(ranks, [("a", 1), ("b", 1), ("c", 3), ("few", 0)]);
    assert_eq!(board.len(), 2);
}

#[test]
fn export_leaves_gaps_empty_and_defuses_formulas() {
    let mut card = card("a", 3, 85.0);
    card.display_name = "=1+1".to_owned();
    let csv = to_csv("2027-01", &[card], true).unwrap();
    assert!(csv.starts_with("month,agent,name,site,team,handled,rank,score,reply_time_s,"));
    assert!(
        csv.ends_with(",sample_data\n2027-01,a,'=1+1,,,3,,100.0,,,,,,,85.0,100.0,,,,,true\n"),
        "{csv}"
    );
}

#[test]
fn month_is_local_and_must_have_started() {
    // 2027-01-31 17:00 UTC, which is February in Shanghai.
    let now_ms = 1_801_414_800_000;
    let current = month("", "Asia/Shanghai", now_ms).unwrap();
    assert_eq!(current, ("2027-02".to_owned(), now_ms - 3_600_000..now_ms + 1));
    let (_, october) = month("2026-10", "Europe/Berlin", now_ms).unwrap();
    assert_eq!(october.end - october.start, (31 * 24 + 1) * 3_600_000);
    for wrong in ["2027-02", "2027-13", "1900-01", "soon"] {
        assert!(month(wrong, "UTC", now_ms).is_err(), "{wrong}");
    }
}
