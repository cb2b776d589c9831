//! Tests of file copies over a link with little bandwidth, or with a long round trip.

use std::time::Duration;

use futures::future::try_join_all;
use proto_api::v1::Role;
use tokio::time::Instant;

use super::{CONVERSATION, Cluster, owner, picture};
use crate::v1;

#[tokio::test(start_paused = true)]
async fn copies_that_share_a_slow_link_all_arrive() {
    let cluster = Cluster::start();
    cluster.set_members(&["fra", "iad"]);
    *cluster.world.link_bytes_per_s.lock().await = Some(crate::LINK_BYTES_PER_S_MIN);
    let owners = ["ann", "bob", "eve", "joe"].map(owner);
    let puts = owners.iter().map(|customer| cluster.nodes[0].put(customer, "a.png", picture()));
    try_join_all(puts).await.unwrap();
    assert_eq!(cluster.copies().await, [4, 4, 0]);
}

#[tokio::test(start_paused = true)]
async fn small_files_reach_a_distant_new_site_in_few_round_trips() {
    let round_trip = Duration::from_millis(200);
    let cluster = Cluster::start();
    cluster.set_members(&["fra"]);
    let fra = &cluster.nodes[0];
    for number in 0..64 {
        fra.put(&owner("ann"), "", format!("text {number}").into()).await.unwrap();
    }
    *cluster.world.round_trip.lock() = round_trip;
    cluster.set_members(&["fra", "iad"]);
    let started = Instant::now();
    fra.sweep().await.unwrap();
    assert!(started.elapsed() < 12 * round_trip, "{:?}", started.elapsed());
    assert_eq!(cluster.copies().await, [64, 64, 0]);
}

#[tokio::test(start_paused = true)]
async fn upload_and_download_path_of_a_chat_file_each_ask_the_leader_for_one_read() {
    let cluster = Cluster::start();
    // Let the tasks that start with a node run first.
    tokio::time::sleep(Duration::from_millis(1)).await;
    let reads = || cluster.memory.groups.iter().map(|group| group.quorum_reads()).sum::<usize>();
    let request = v1::CreateUploadRequest {
        conversation_id: CONVERSATION.to_owned(),
        name: String::new(),
        size_bytes: 7,
    };
    let path = cluster.call(Role::Customer, "ann", request).await.unwrap().path;
    let before = reads();
    let stored = cluster.http("PUT", &path, b"receipt").await;
    assert_eq!(reads() - before, 1);

    let stored: serde_json::Value = serde_json::from_slice(stored.body()).unwrap();
    let request = v1::GetDownloadRequest {
        conversation_id: CONVERSATION.to_owned(),
        attachment_id: stored["id"].as_str().unwrap().to_owned(),
    };
    let before = reads();
    cluster.call(Role::Customer, "ann", request).await.unwrap();
    assert_eq!(reads() - before, 1);
}
