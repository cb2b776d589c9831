//! Tests of the wallboard on a three-site cluster.

use std::time::Duration;

use client::AgentLogin;
use client::api::{CloseRequest, RateRequest};
use tokio::time::sleep;
use wallboard::v1::{AlertKind, GetTrendRequest, GetWallboardRequest, Overflow};

use crate::conversations::{
    accept_by_any, client_of, env_with_running_clock, formed_with, open_conversation_as,
    slow_heartbeat_options,
};

/// Two sampling intervals, which contain at least one complete sample.
const TWO_SAMPLES: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn ratings_overflow_and_trend_survive_the_loss_of_a_site() {
    let (env, _) = env_with_running_clock(370);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let (shanghai, others) = (client_of(&env, &addresses[..1]), client_of(&env, &addresses[1..]));
    let session = others.agent().start_session(AgentLogin {
        agent: "grace-miller".to_owned(),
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
    assert_eq!((sampled.answered, sampled.csat_hundredths), (1, Some(400)));

    dev.nodes()[0].kill().await;
    open_conversation_as(&others, "bob").await;
    sleep(2 * TWO_SAMPLES).await;
    let after = others.call(GetTrendRequest::default()).await.unwrap();
    assert!(after.points.starts_with(&before.points) && after.points.len() > before.points.len());
    let board = others.call(GetWallboardRequest {}).await.unwrap();
    assert_eq!(board.total.unwrap().csat_hundredths, Some(400));
    let flow =
        Overflow { from_site: "sha".to_owned(), to_site: "iad".to_owned(), conversations: 1 };
    assert_eq!(board.overflow, [flow]);
    let alert = &board.alerts[0];
    assert_eq!((alert.kind(), &*alert.site), (AlertKind::SiteDown, "sha"));
}
