//! Tests of the files that an API key may download.

use super::*;

#[test]
fn every_key_that_reads_all_transcripts_may_ask_for_a_download() {
    let rpc = v1::SCHEMA.rpcs.iter().find(|rpc| rpc.path == v1::GetDownloadRequest::PATH).unwrap();
    for (scope, is_allowed) in [
        ("conversations:write", true),
        ("customers:read", true),
        ("supervisor:read", true),
        ("cluster:read", false),
    ] {
        let key = Principal { scopes: vec![scope.to_owned()], ..caller(Role::Integration, "crm") };
        assert_eq!(rpc.allows(&key), is_allowed, "{scope}");
    }
}

#[tokio::test(start_paused = true)]
async fn key_downloads_the_file_of_a_message_and_no_other_file_of_the_customer() {
    let cluster = Cluster::start();
    for (content, expected) in [("receipt", Ok(())), ("internal", Err(ErrorReason::NotFound))] {
        let stored = cluster.nodes[0].put(&owner("ann"), "a.txt", content.into()).await.unwrap();
        let request = v1::GetDownloadRequest {
            conversation_id: CONVERSATION.to_owned(),
            attachment_id: stored.id,
        };
        let found = cluster.call(Role::Integration, "crm", request).await;
        assert_eq!(found.map(drop).map_err(|refused| refused.reason()), expected, "{content}");
    }
}
