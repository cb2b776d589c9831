//! Tests that synthetic conversations stay out of reports, and out of searches and lists unless
//! requested.

use client::Client;
use client::api::{
    CloseRequest, ConversationState, ListConversationsRequest, OpenRequest, RateRequest,
    SearchArchiveRequest,
};
use platform::memory;
use reports::reporting::v1::{ReportQuery, RunReportRequest};

use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{client_of, formed_with, slow_heartbeat_options};
use crate::time::fast_forward;

/// Opens, abandons and rates a conversation, and returns its ID.
async fn rated(client: &Client, customer: &str, synthetic: bool) -> String {
    let open = OpenRequest {
        account: "web-us".to_owned(),
        customer: customer.to_owned(),
        queue: "travel-en".to_owned(),
        synthetic,
        ..OpenRequest::default()
    };
    let id = client.customer().open(open).await.unwrap().conversation_id;
    let close = CloseRequest { conversation_id: id.clone(), ..CloseRequest::default() };
    client.customer().close(close).await.unwrap();
    let rate = RateRequest { conversation_id: id.clone(), score: 5, ..RateRequest::default() };
    client.customer().rate(rate).await.unwrap();
    id
}

/// Asserts that the newest result of a search and of a list is the real conversation by default,
/// and the synthetic one on request.
async fn assert_newest(client: &Client, real: &str, synthetic: &str) {
    for (include_synthetic, expected) in [(false, real), (true, synthetic)] {
        let search = SearchArchiveRequest {
            include_synthetic,
            page_size: 1,
            ..SearchArchiveRequest::default()
        };
        let found = client.supervisor().search_archive(search).await.unwrap();
        let list = ListConversationsRequest {
            include_synthetic,
            state: ConversationState::Abandoned.into(),
            page_size: 1,
            ..ListConversationsRequest::default()
        };
        let listed = client.supervisor().list_conversations(list).await.unwrap();
        for rows in [found.conversations, listed.conversations] {
            let rows: Vec<_> =
                rows.iter().map(|row| (&*row.conversation_id, row.synthetic)).collect();
            assert_eq!(rows, [(expected, include_synthetic)]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn history_includes_synthetic_conversations_only_on_request() {
    let env = memory::env(61);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let real = rated(&client, "ann", false).await;
    rated(&client, "probe-1", true).await;
    let synthetic = rated(&client, "probe-2", true).await;
    assert_newest(&client, &real, &synthetic).await;
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&dev, &synthetic).await;
    assert_newest(&client, &real, &synthetic).await;
    let request = RunReportRequest { query: Some(ReportQuery::default()), compare: false };
    let total = client.call(request).await.unwrap().total.unwrap();
    assert_eq!(total.values["conversations"], 1.0);
    dev.shutdown().await;
}
