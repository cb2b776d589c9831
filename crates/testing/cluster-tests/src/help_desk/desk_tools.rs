//! Tests of the desk service and team chat in a running cluster.

use futures::future::try_join_all;
use platform::memory;
use tickets::desk::v1::{GetAnnotationsRequest, GetDirectoryRequest, TagConversationRequest};
use workforce::team_chat::v1::PostTeamMessageRequest;

use crate::engine::conversations::{client_of, formed, open_conversation};

#[tokio::test(start_paused = true)]
async fn staff_tag_a_conversation_and_post_concurrently_through_different_nodes() {
    let env = memory::env(371);
    let dev = formed(&env, false).await;
    let addresses = dev.api_addresses();
    let clients: Vec<_> = addresses.chunks(1).map(|one| client_of(&env, one)).collect();
    let conversation_id = open_conversation(&clients[0]).await;
    let tag = TagConversationRequest {
        conversation_id: conversation_id.clone(),
        add: vec!["Refund".to_owned()],
        ..TagConversationRequest::default()
    };
    clients[1].call(tag).await.unwrap();
    let read = clients[2].call(GetAnnotationsRequest { conversation_id });
    assert_eq!(read.await.unwrap().tags, ["refund"]);

    let directory = clients[0].call(GetDirectoryRequest::default()).await.unwrap();
    assert!(directory.colleagues.iter().any(|it| it.agent == "li-wei"));
    assert!(directory.queues.iter().any(|it| it.waiting == 1));

    let post = PostTeamMessageRequest {
        room: "team:asia".to_owned(),
        text: "Who knows the refund rules?".to_owned(),
        ..PostTeamMessageRequest::default()
    };
    let posts = clients.iter().cycle().take(12).map(|client| client.call(post.clone()));
    let posted = try_join_all(posts).await.unwrap();
    let mut numbers: Vec<_> = posted.iter().map(|posted| posted.number).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=12_u64));
    dev.shutdown().await;
}
