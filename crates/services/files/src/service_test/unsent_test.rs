//! Tests of the limits on files that are stored but not sent.

use super::*;
use crate::files::UNSENT_MS;

impl Cluster {
    /// Uploads to `path` from the address 192.0.2.`host`, and returns the response's status.
    async fn put_from(&self, host: u8, path: &str, body: &'static str) -> u16 {
        let network = ports::requests::network::ClientNetwork([192, 0, 2, host].into());
        let request = Request::put(path).extension(network).body(Body::from(body)).unwrap();
        let response = routes::router(self.nodes[1].clone()).oneshot(request).await;
        response.unwrap().status().as_u16()
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_no_message_uses_expires_within_a_day_although_it_is_downloaded() {
    let cluster = Cluster::start();
    let fra = &cluster.nodes[0];
    let request = v1::CreateUploadRequest {
        conversation_id: CONVERSATION.to_owned(),
        name: String::new(),
        size_bytes: 7,
    };
    let path = cluster.call(Role::Customer, "ann", request).await.unwrap().path;
    let unsent = cluster.http("PUT", &path, b"rubbish").await;
    let unsent: serde_json::Value = serde_json::from_slice(unsent.body()).unwrap();
    let download = v1::GetDownloadRequest {
        conversation_id: CONVERSATION.to_owned(),
        attachment_id: unsent["id"].as_str().unwrap().to_owned(),
    };
    cluster.call(Role::Customer, "ann", download).await.unwrap();
    assert_eq!(cluster.put_from(1, &path, "receipt").await, 200);
    cluster.clock.advance_ms(UNSENT_MS);
    sleep(Duration::from_secs(10)).await;
    let subject = DataSubject { identity: owner("ann"), conversation_ids: Vec::new() };
    let kept = fra.export(&subject).await.unwrap();
    assert_eq!(kept.len(), 1);
    assert_ne!(kept[0].1["id"], unsent["id"]);
}

#[tokio::test(start_paused = true)]
async fn each_use_of_an_upload_path_counts_against_the_budget_of_its_address() {
    let mut config = platform::config::Config::default();
    config.anonymous.upload_mib_per_day = 1;
    let cluster = Cluster::with(config);
    let path = cluster.upload_path("eve", "", 1).await;
    for body in ["a", "b", "c", "d"] {
        assert_eq!(cluster.put_from(1, &path, body).await, 200);
    }
    assert_eq!(cluster.put_from(1, &path, "e").await, 429);
    assert_eq!(cluster.put_from(2, &path, "e").await, 200);
}

#[tokio::test(start_paused = true)]
async fn customer_has_one_budget_for_files_at_all_addresses() {
    let mut config = platform::config::Config::default();
    config.anonymous.upload_mib_per_day = 0;
    let cluster = Cluster::with(config);
    let path = cluster.upload_path("eve", "", 1).await;

    // Each counts as 258 KiB of 250 MiB.
    for host in (1..=4).cycle().take(992) {
        assert_eq!(cluster.put_from(host, &path, "a").await, 200);
    }
    assert_eq!(cluster.put_from(5, &path, "a").await, 429);
    let other = cluster.upload_path("ann", "", 1).await;
    assert_eq!(cluster.put_from(5, &other, "a").await, 200);
}

#[tokio::test(start_paused = true)]
async fn file_of_a_draft_outlasts_a_night_and_expires_within_a_day_unless_a_ticket_keeps_it() {
    let cluster = Cluster::start();
    let fra = &cluster.nodes[0];
    let ann = owner("ann");
    let sent = fra.put_draft(&ann, None, "", "sent".into(), "user:ben").await.unwrap().id;
    let unsent = fra.put_draft(&ann, None, "", "unsent".into(), "user:ben").await.unwrap().id;
    cluster.clock.advance_ms(UNSENT_MS - kit::HOUR_MS);
    sleep(Duration::from_secs(5)).await;
    fra.get(&ann, &unsent).await.unwrap();
    fra.keep(&ann, &sent, "open").await.unwrap();
    cluster.clock.advance_ms(2 * kit::HOUR_MS);
    sleep(Duration::from_secs(5)).await;
    fra.get(&ann, &sent).await.unwrap();
    assert!(fra.get(&ann, &unsent).await.is_err());
}
