//! Tests of the wallboard on a three-site cluster.

use std::sync::Arc;
use std::time::Duration;

use client::AgentLogin;
use client::api::{CloseRequest, RateRequest};
use platform::Env;
use platform::memory::{self, ManualClock};
use tokio::time::sleep;
use wallboard::v1::{AlertKind, GetTrendRequest, GetWallboardRequest, Overflow};

use crate::conversations::{
    accept_by_any, client_of, formed_with, open_conversation_as, slow_heartbeat_options,
};

/// Two sampling intervals, which contain at least one complete sample.
const TWO_SAMPLES: Duration = Duration::from_secs(30);

/// Returns an environment whose wall clock follows the paused clock.
fn env_with_running_clock(seed: u64) -> Env {
    let (mut env, clock) = (memory::env(seed), ManualClock::default());
    env.clock = Arc::new(clock.clone());
    let tick = async move {
        loop {
            sleep(Duration::from_millis(100)).await;
            clock.advance_ms(100);
        }
    };
    env.edge.spawn("wall clock", tick).detach();
    env
}

#[tokio::test(start_paused = true)]
async fn ratings_overflow_and_trend_survive_the_loss_of_a_site() {
    let env = env_with_running_clock(370);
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
    let _session = accept_by_any(vec![session], &env, &id).await;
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
