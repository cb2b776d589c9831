//! Tests of a node whose disk stops answering.

use std::time::Duration;

use bytes::Bytes;
use files::v1::CreateUploadRequest;
use proto_api::v1::GetStatusResponse;
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{client_of, open_conversation};
use crate::faults::divergence::message;
use crate::help_desk::attached_files::try_transfer;
use crate::observability::health::Machine;
use crate::observability::metrics::http_get;
use crate::operations::dev_cluster::status;
use crate::recovery::recover::is_fully_replicated;

/// How long a node may take to say that its disk hangs.
const NOTICE_TIME: Duration = Duration::from_secs(30);
/// How long each sync takes while the disk hangs.
const HANG: Duration = Duration::from_secs(70);

impl Machine {
    fn set_sync_delay(&self, delay: Duration) {
        self.disk.faults(|faults| faults.sync_delay = delay);
    }

    async fn admin_page(&self, path: &str) -> (u16, String) {
        http_get(&self.env, &self.node.addresses().admin.unwrap().to_string(), path).await
    }

    fn api(&self) -> String {
        self.node.addresses().api.to_string()
    }
}

async fn three_sites(seed: u64) -> [Machine; 3] {
    let sha = Machine::first(seed).await;
    let fra = sha.add(1, "fra").await;
    let iad = sha.add(2, "iad").await;
    sha.expect("three voters", is_fully_replicated).await;
    [sha, fra, iad]
}

fn names_disk_of(status: &GetStatusResponse, node: &str) -> bool {
    status.problems.iter().any(|problem| problem.contains(node) && problem.contains("the disk"))
}

#[tokio::test(start_paused = true)]
async fn idle_node_reports_its_hung_disk_until_it_recovers() {
    let machine = Machine::first(711).await;
    machine.set_sync_delay(HANG);
    sleep(NOTICE_TIME).await;

    let (code, reason) = machine.admin_page("/readyz").await;
    assert_eq!(code, 503, "{reason}");
    assert!(reason.contains("the disk"), "{reason}");
    assert_eq!(machine.admin_page("/healthz").await.0, 200, "a restart would hang too");
    let (_, metrics) = machine.admin_page("/metrics").await;
    assert!(metrics.contains("antiphon_problem{topic=\"hung disk\"} 1"), "{metrics}");
    let hung = status(&machine.env, &machine.node).await;
    assert!(names_disk_of(&hung, "sha-n1"), "{:?}", hung.problems);

    machine.set_sync_delay(Duration::ZERO);
    machine.expect_healthy().await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(machine.admin_page("/readyz").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn leadership_leaves_a_node_whose_disk_hangs() {
    let [sha, fra, iad] = three_sites(712).await;
    let client = client_of(&fra.env, &[fra.api()]);
    let id = open_conversation(&client).await;
    assert!(sha.node.leads_a_cell());
    sha.set_sync_delay(HANG);
    sleep(NOTICE_TIME + Duration::from_secs(3)).await;

    let hung = status(&fra.env, &fra.node).await;
    assert!(names_disk_of(&hung, "sha-n1"), "{:?}", hung.problems);
    for group in &hung.groups {
        assert!(["fra-n1", "iad-n1"].contains(&&*group.leader), "{group:?}");
        assert_eq!(group.tolerated_node_failures, 0, "{group:?}");
    }
    let ready = [&sha, &fra, &iad].map(|machine| *machine.node.ready().borrow());
    assert_eq!(ready, [false, true, true]);
    message(&client, &id, "still served").await;

    sha.set_sync_delay(Duration::ZERO);
    fra.expect("three voters", is_fully_replicated).await;
}

#[tokio::test(start_paused = true)]
async fn upload_at_a_node_whose_disk_hangs_is_stored_at_the_other_sites() {
    let [_sha, _fra, iad] = three_sites(713).await;
    let client = client_of(&iad.env, &[iad.api()]);
    let picture = Bytes::from([&b"\x89PNG\r\n\x1a\n"[..], &[7; 9_000]].concat());
    let request = CreateUploadRequest {
        conversation_id: open_conversation(&client).await,
        name: "parcel.png".to_owned(),
        size_bytes: picture.len() as u64,
    };
    let path = client.call(request).await.unwrap().path;
    iad.set_sync_delay(HANG);

    let address = iad.api();
    let upload = try_transfer(&iad.env, &address, "PUT", &path, picture);
    let (code, body) = timeout(NOTICE_TIME, upload).await.expect("the upload ends");
    assert_eq!(code, 200, "{body:?}");
}
