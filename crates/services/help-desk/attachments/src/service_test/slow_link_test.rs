//! Tests of file copies over a link with little bandwidth.

use futures::future::try_join_all;
use service_kit::Files as _;

use super::{Cluster, owner, picture};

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
