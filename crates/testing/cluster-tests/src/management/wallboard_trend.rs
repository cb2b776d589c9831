//! Tests of the wallboard on a three-site cluster.

use std::time::Duration;

use client::api::{CloseRequest, RateRequest};
use client::{AgentLogin, Client};
use reports::reporting::v1::{ReportGrouping, ReportQuery, RunReportRequest};
use reports::wallboard::v1::{
    AlertKind, GetTrendRequest, GetWallboardRequest, GetWallboardResponse, Overflow,
};
use tokio::time::sleep;

use crate::engine::conversations::{
    accept_by_any, client_of, env_with_running_clock, formed_with, open_conversation_as,
    slow_heartbeat_options,
};

/// Two sampling intervals, which contain at least one complete sample.
const TWO_SAMPLES: Duration = Duration::from_secs(30);

/// Asserts that the rows of the reports by site and by queue are those of the wallboard.
async fn assert_equals_report(client: &Client, board: &GetWallboardResponse) {
    let tables = [(ReportGrouping::Site, &board.sites), (ReportGrouping::Queue, &board.queues)];
    for (group_by, shown) in tables {
        let query = ReportQuery {
            from_wall_ms: board.from_wall_ms,
            to_wall_ms: board.to_wall_ms,
            group_by: group_by.into(),
            ..ReportQuery::default()
        };
        let request = RunReportRequest { query: Some(query), compare: false };
        let report = client.call(request).await.unwrap();
        assert!(!report.rows.is_empty());
        for line in report.rows.iter().filter(|line| !line.key.is_empty()) {
            let figures = shown.iter().find(|row| row.name == line.key).unwrap().figures.unwrap();
            let scaled = |id: &str, factor: f64| {
                line.values.get(id).map(|value| (value * factor + 1e-6) as u64)
            };
            assert_eq!(scaled("answered", 1.0), Some(figures.answered), "{}", line.key);
            assert_eq!(scaled("asa", 1_000.0), figures.asa_ms, "{}", line.key);
            for (id, points) in [
                ("service_level", figures.service_level_basis_points),
                ("abandon_rate", figures.abandonment_basis_points),
                ("csat", figures.csat_basis_points),
            ] {
                assert_eq!(scaled(id, 10_000.0), points.map(u64::from), "{id} of {}", line.key);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ratings_overflow_and_trend_survive_the_loss_of_a_site() {
    let (env, _) = env_with_running_clock(370);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let (shanghai, others) = (client_of(&env, &addresses[..1]), client_of(&env, &addresses[1..]));
    let session = others.agent().start_session(AgentLogin {
        agent: "anna-becker".to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    });
    let id = open_conversation_as(&shanghai, "ann").await;
    let (session, epoch) = accept_by_any(vec![session], &env, &id).await;
    session.reply(&id, epoch, "It ships today.").await.unwrap();
    let close = CloseRequest { conversation_id: id.clone(), ..CloseRequest::default() };
    shanghai.customer().close(close).await.unwrap();
    let rate = RateRequest { conversation_id: id, score: 4, ..RateRequest::default() };
    shanghai.customer().rate(rate).await.unwrap();
    sleep(TWO_SAMPLES).await;
    let before = others.call(GetTrendRequest::default()).await.unwrap();
    let sampled = before.points.last().unwrap().figures.unwrap();
    assert_eq!((sampled.answered, sampled.csat_basis_points), (1, Some(10_000)));

    dev.nodes()[0].kill().await;
    open_conversation_as(&others, "bob").await;
    sleep(2 * TWO_SAMPLES).await;
    let after = others.call(GetTrendRequest::default()).await.unwrap();
    assert!(after.points.starts_with(&before.points) && after.points.len() > before.points.len());
    let board = others.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.total.unwrap().csat_basis_points, Some(10_000));
    let flow =
        Overflow { from_site: "iad".to_owned(), to_site: "fra".to_owned(), conversations: 1 };
    assert_eq!(board.overflow, [flow]);
    assert_equals_report(&others, &board).await;
    let alert = &board.alerts[0];
    assert_eq!((alert.kind(), &*alert.site), (AlertKind::SiteDown, "sha"));
}
