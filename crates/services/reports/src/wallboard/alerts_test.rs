//! Tests of the alert rule.

use kit::ClusterNode;
use proto_api::v1::{QueueStaffing, QueueView, RealtimeStats, ServiceLevel, SiteState, SiteView};

use crate::wallboard::alerts::alerts;
use crate::wallboard::figures::{Measured, board, current_stats};
use crate::wallboard::model;
use crate::wallboard::service_test::row;
use crate::wallboard::stored::Sample;
use crate::wallboard::v1::{Alert, AlertKind, Figures, NamedFigures, Thresholds};

const NOW_MS: u64 = 600_000;

fn defaults() -> Thresholds {
    model::DEFAULT_THRESHOLDS
}

fn queue(waiting: u32, longest_wait_ms: u64, ready: u32) -> QueueView {
    QueueView {
        queue: "travel".into(),
        waiting,
        longest_wait_ms,
        staffing: Some(QueueStaffing { ready, ..QueueStaffing::default() }),
        ..QueueView::default()
    }
}

fn stats_of(view: QueueView) -> RealtimeStats {
    RealtimeStats { queues: vec![view], ..RealtimeStats::default() }
}

/// Returns the alerts for the default thresholds.
fn raised(stats: &RealtimeStats, measured: &Measured, samples: &[Sample]) -> Vec<Alert> {
    alerts(stats, &board(stats, measured, NOW_MS), samples, &defaults())
}

fn kinds(view: QueueView, limits: &Thresholds) -> Vec<AlertKind> {
    let stats = stats_of(view);
    let found = alerts(&stats, &board(&stats, &Measured::default(), NOW_MS), &[], limits);
    found.iter().map(Alert::kind).collect()
}

/// Returns the kind, value and limit of each alert about a queue whose target is 90%.
fn queue_alerts(measures: &[(&str, f64)]) -> Vec<(AlertKind, u64, u64)> {
    let objective = ServiceLevel { target_basis_points: 9_000, ..ServiceLevel::default() };
    let stats = stats_of(QueueView { accepted_in_time: Some(objective), ..queue(0, 0, 1) });
    let measured = Measured { queues: vec![row(&["travel"], measures)], ..Measured::default() };
    let found = raised(&stats, &measured, &[]);
    found.iter().map(|alert| (alert.kind(), alert.value, alert.limit)).collect()
}

/// Returns the time to the limit, given the longest wait in seconds in each sample and now.
fn drift(waits_s: &[u64], partial: bool) -> Option<u64> {
    let (now_s, earlier) = waits_s.split_last().unwrap();
    let sample = |(wait_s, age): (&u64, u64)| Sample {
        wall_ms: NOW_MS - age * 15_000,
        queues: vec![NamedFigures {
            name: "travel".into(),
            figures: Some(Figures { longest_wait_ms: wait_s * 1_000, ..Figures::default() }),
        }],
        partial,
        ..Sample::default()
    };
    let samples: Vec<_> = earlier.iter().rev().zip(1..).map(sample).collect();
    let found = raised(&stats_of(queue(1, now_s * 1_000, 1)), &Measured::default(), &samples);
    let drifting = (found.iter()).find(|alert| alert.kind() == AlertKind::WaitDrifting);
    drifting.map(|alert| alert.reaches_limit_in_ms)
}

#[test]
fn limit_must_be_exceeded_and_zero_turns_it_off() {
    assert!(kinds(queue(20, 180_000, 1), &defaults()).is_empty());
    let expected = [AlertKind::LongestWait, AlertKind::Waiting];
    assert_eq!(kinds(queue(21, 180_001, 1), &defaults()), expected);
    assert!(kinds(queue(21, 180_001, 1), &Thresholds::default()).is_empty());
}

#[test]
fn queue_is_unstaffed_only_if_customers_wait_and_it_is_not_paused() {
    assert_eq!(kinds(queue(1, 1, 0), &defaults()), [AlertKind::Unstaffed]);
    assert!(kinds(queue(0, 0, 0), &defaults()).is_empty());
    let paused = QueueView { paused: true, ..queue(1, 1, 0) };
    assert!(kinds(paused, &defaults()).is_empty());
}

#[test]
fn queue_is_unstaffed_if_its_ready_agents_may_not_serve_a_waiting_customer() {
    let in_eu = |has_ready_agent| {
        let eu = proto_api::v1::QueuePartView { waiting: 1, has_ready_agent, ..Default::default() };
        QueueView { parts: vec![eu], ..queue(1, 1, 1) }
    };
    assert_eq!(kinds(in_eu(false), &defaults()), [AlertKind::Unstaffed]);
    assert!(kinds(in_eu(true), &defaults()).is_empty());
}

#[test]
fn backlog_warns_only_if_no_agent_is_ready_within_opening_hours() {
    let backlog = |ready| QueueView { waiting_asynchronous: 500, ..queue(0, 0, ready) };
    let unstaffed = stats_of(backlog(0));
    let measured = Measured::default();
    let found = raised(&unstaffed, &measured, &[]).remove(0);
    assert_eq!((found.kind(), found.value, found.critical), (AlertKind::Unstaffed, 500, false));
    assert!(crate::wallboard::alerts::is_needless(&found, |queue| queue == "travel"));
    assert!(!crate::wallboard::alerts::is_needless(&found, |_| false));
    assert!(kinds(backlog(1), &defaults()).is_empty());
    assert!(kinds(QueueView { out_of_hours: true, ..backlog(0) }, &defaults()).is_empty());
}

#[test]
fn rates_and_averages_need_enough_conversations() {
    let found = |count: f64| {
        queue_alerts(&[
            ("answered", count),
            ("ratings", count),
            ("service_level", 0.85),
            ("asa", 31.0),
            ("abandon_rate", 0.125),
            ("csat", 0.6),
        ])
    };
    assert!(found(4.0).is_empty());
    let expected = [
        (AlertKind::ServiceLevel, 8_500, 9_000),
        (AlertKind::Asa, 31_000, 30_000),
        (AlertKind::Abandonment, 1_250, 500),
        (AlertKind::Csat, 6_000, 8_000),
    ];
    assert_eq!(found(5.0), expected);
}

#[test]
fn late_customers_raise_an_alert_before_any_is_answered() {
    let found = queue_alerts(&[("service_level", 0.0), ("overdue", 5.0)]);
    assert_eq!(found, [(AlertKind::ServiceLevel, 0, 9_000)]);
}

#[test]
fn long_wait_keeps_its_alert_while_the_offer_rings() {
    let ringing = QueueView { ringing: 1, offered: 1, ..queue(0, 600_000, 1) };
    let stats = stats_of(ringing.clone());
    let shown = board(&stats, &Measured::default(), NOW_MS);

    assert_eq!(shown.queues[0].figures.unwrap().waiting, 1);
    assert_eq!(kinds(ringing, &defaults()), [AlertKind::LongestWait]);
}

#[test]
fn site_that_is_down_is_critical_and_comes_first() {
    let site = |name: &str, state: SiteState| SiteView {
        site: name.into(),
        state: state.into(),
        agents: 1,
        ..SiteView::default()
    };
    let sites = vec![site("iad", SiteState::Up), site("sha", SiteState::Down)];
    let busy = ["iad", "sha"].map(|name| row(&[name], &[("occupancy", 0.95)]));
    let measured = Measured { sites: busy.into(), ..Measured::default() };
    let found = raised(&RealtimeStats { sites, ..RealtimeStats::default() }, &measured, &[]);
    let found: Vec<_> =
        (found.iter()).map(|alert| (alert.kind(), alert.site.as_str(), alert.critical)).collect();
    let down = (AlertKind::SiteDown, "sha", true);
    assert_eq!(found, [down, (AlertKind::Occupancy, "iad", false)]);
}

#[test]
fn site_that_answers_again_has_no_alert() {
    let mut stats = RealtimeStats::default();
    let mut nodes = Vec::new();
    for (site, is_reachable) in [("iad", true), ("sha", false)] {
        let state = SiteState::Down.into();
        stats.sites.push(SiteView { site: site.into(), state, ..SiteView::default() });
        nodes.push(ClusterNode { site: site.into(), is_reachable, ..ClusterNode::default() });
    }
    let found = raised(&current_stats(stats, &nodes), &Measured::default(), &[]);
    assert_eq!(Vec::from_iter(found.iter().map(|alert| alert.site.as_str())), ["sha"]);
}

#[test]
fn rising_wait_is_reported_before_it_reaches_the_limit() {
    let rising = [95, 100, 105, 110, 115, 120];
    assert_eq!(drift(&rising, false), Some(180_000));
    assert_eq!(drift(&rising[1..], false), None, "too few points");
    assert_eq!(drift(&rising, true), None, "incomplete samples");
    assert_eq!(drift(&[115, 116, 117, 118, 119, 120], false), None, "slow");
    assert_eq!(drift(&[170, 160, 150, 140, 130, 120], false), None, "falling");
    assert_eq!(drift(&[5, 20, 35, 50, 65, 80], false), None, "still short");
    assert_eq!(drift(&[120, 135, 150, 165, 180, 195], false), None, "over");
}
