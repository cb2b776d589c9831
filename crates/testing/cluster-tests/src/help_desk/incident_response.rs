//! Tests that an incident reaches the widgets, queues and cells of a running cluster.

use std::time::Duration;

use client::Client;
use client::api::{GetQueueRequest, OpenRequest};
use contact::incidents::v1::*;
use platform::memory;
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{WAIT, anonymous_client_of, client_of, formed};

/// Waits until `leisure-en` is paused or not, and the incident has its one customer.
async fn wait_for(client: &Client, incident_id: &str, is_paused: bool) {
    let reached = async {
        loop {
            let queue = "leisure-en".to_owned();
            let found = client.call(GetQueueRequest { queue }).await.unwrap();
            let incident_id = incident_id.to_owned();
            let review = client.call(GetIncidentReviewRequest { incident_id }).await;
            let customers = review.unwrap().impact.unwrap().customers;
            if (found.queue.unwrap().paused, customers) == (is_paused, 1) {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(WAIT, reached).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn incident_notifies_widgets_collects_customers_and_undoes_its_playbook() {
    let env = memory::env(386);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let widget = anonymous_client_of(&env, &dev.api_addresses());
    let open = OpenRequest {
        account: "web-us".to_owned(),
        customer: "zoe".to_owned(),
        queue: "travel-en".to_owned(),
        text: "Is my flight canceled?".to_owned(),
        ..OpenRequest::default()
    };
    client.customer().open(open).await.unwrap();
    let playbook = Some(Playbook {
        name: "storm".to_owned(),
        pause_queues: vec!["leisure-en".to_owned()],
        ask_to_return_later: true,
        ..Playbook::default()
    });
    let set = SetPlaybookRequest { request_id: String::new(), playbook };
    client.call(set).await.unwrap();
    let mut watch =
        WatchNoticesRequest { account: "web-us".to_owned(), ..WatchNoticesRequest::default() };
    watch.version = widget.call(watch.clone()).await.unwrap().version;

    let details = Some(IncidentDetails {
        title: "Storm".to_owned(),
        kind: IncidentKind::NaturalDisaster.into(),
        severity: Severity::Major.into(),
        playbook: "storm".to_owned(),
        ..IncidentDetails::default()
    });
    let open = client.call(OpenIncidentRequest { request_id: String::new(), details });
    let (shown, opened) = tokio::join!(timeout(Duration::from_secs(2), widget.call(watch)), open);
    assert!(shown.unwrap().unwrap().notices[0].ask_to_return_later);
    let incident_id = opened.unwrap().incident_id;
    wait_for(&client, &incident_id, true).await;

    let resolve = ResolveIncidentRequest {
        incident_id: incident_id.clone(),
        ..ResolveIncidentRequest::default()
    };
    client.call(resolve).await.unwrap();
    wait_for(&client, &incident_id, false).await;
}
