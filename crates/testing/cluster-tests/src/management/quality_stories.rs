//! Tests of quality reviews in a running cluster.

use client::Client;
use platform::memory;
use workforce::quality::v1::{
    GetQualitySettingsRequest, GetReviewRequest, GetReviewTranscriptRequest, ListReviewsRequest,
    QualitySettings, ReviewAnswer, ReviewReason, ReviewState, ScoreReviewRequest,
    SetQualitySettingsRequest,
};

use crate::engine::conversations::{
    accept_by_any, addresses_leader_last, client_of, formed, open_conversation,
    start_agent_sessions,
};
use crate::help_desk::channel_failover::until;

pub(crate) async fn sample_every_conversation(client: &Client) {
    let read = client.call(GetQualitySettingsRequest {}).await.unwrap();
    let request = SetQualitySettingsRequest {
        request_id: String::new(),
        settings: Some(QualitySettings { random_percent: 100, ..read.settings.unwrap() }),
        revision: read.revision,
    };
    client.call(request).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn conversation_is_sampled_once_and_scored_after_the_leader_stops() {
    let env = memory::env(4107);
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &addresses[..2]);
    sample_every_conversation(&client).await;
    let sessions = start_agent_sessions(&client);
    let id = open_conversation(&client).await;
    let (session, epoch) = accept_by_any(sessions, &env, &id).await;
    session.reply(&id, epoch, "It ships today.").await.unwrap();
    session.close(&id, epoch, "answered").await.unwrap();
    dev.nodes()[leader].kill().await;

    let sampled = async || {
        let listed = client.call(ListReviewsRequest::default()).await.ok()?;
        (!listed.reviews.is_empty()).then_some(listed.reviews)
    };
    let reviews = until("the conversation is sampled", sampled).await;
    assert_eq!((reviews.len(), &reviews[0].review_id), (1, &id));
    assert_eq!(reviews[0].reason(), ReviewReason::Random);
    let read = GetReviewTranscriptRequest { review_id: id.clone(), ..Default::default() };
    let transcript = client.call(read).await.unwrap();
    assert!(format!("{transcript:?}").contains("It ships today."));

    let score = ScoreReviewRequest {
        request_id: "score".to_owned(),
        review_id: id.clone(),
        revision: reviews[0].revision,
        answers: vec![ReviewAnswer::Partly.into(); 7],
        ..Default::default()
    };
    let first = client.call(score.clone()).await.unwrap();
    assert_eq!(client.call(score).await.unwrap(), first);
    let found = client.call(GetReviewRequest { review_id: id });
    let review = found.await.unwrap().review.unwrap();
    assert_eq!((review.state(), review.score), (ReviewState::Submitted, Some(0.5)));
    dev.shutdown().await;
}
