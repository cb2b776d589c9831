//! Tests of ending a visitor's tokens.

use kit::{CONTROL_GROUP, DAY_MS, Transaction};
use proto_api::v1::ErrorReason::{FieldInvalid, RateLimited, RecordQuotaExceeded, Unauthenticated};
use proto_api::v1::{Refusal, Role};
use serde_json::json;

use crate::fixture_test::{Node, PASSWORD, reason};
use crate::stored::EndedVisitorSession;
use crate::tokens::{Claims, Subject, Visitor};
use crate::tokens_test::{identity, node_with_identity_secret, visit};
use crate::v1;

async fn log_out(node: &Node, token: &str) -> Result<(), Refusal> {
    node.call(v1::RevokeVisitorTokenRequest { token: token.to_owned() }).await.map(drop)
}

/// Signs Jo in on the device that holds `logout_token`, always with the same JWT.
async fn sign_in(node: &Node, logout_token: &str) -> v1::CreateVisitorTokenResponse {
    let request = v1::CreateVisitorTokenRequest {
        account: "web".to_owned(),
        identity_jwt: identity(&json!({"sub": "jo", "exp": 4e9})),
        logout_token: logout_token.to_owned(),
        ..Default::default()
    };
    node.call(request).await.unwrap()
}

fn logouts(node: &Node) -> Vec<EndedVisitorSession> {
    let stored = node.context.store.local_control().all().unwrap();
    stored.into_iter().map(|stored| stored.value).collect()
}

#[tokio::test]
async fn logout_ends_every_renewal_of_an_anonymous_token_until_it_has_expired() {
    let node = Node::start(1, false).await;
    let stranger = visit(&node, "web", "", "").await.unwrap();
    let own = visit(&node, "web", "", "").await.unwrap();
    node.clock.advance_ms(100 * DAY_MS);
    let copy = visit(&node, "web", "", &own.token).await.unwrap();

    log_out(&node, &own.logout_token).await.unwrap();
    for token in [&own.token, &copy.token] {
        assert_eq!(node.refusal(token), Some(Unauthenticated));
        assert_eq!(reason(visit(&node, "web", "", token).await), Some(Unauthenticated));
    }
    assert_eq!(node.refusal(&stranger.token), None);
    assert!(logouts(&node)[0].expires_wall_ms > copy.principal.unwrap().expires_wall_ms);
}

#[tokio::test]
async fn logout_ends_all_tokens_of_one_device_and_none_of_another() {
    let node = node_with_identity_secret().await;
    let phone = sign_in(&node, "").await;
    let first_page = sign_in(&node, "").await;
    let second_page = sign_in(&node, &first_page.logout_token).await;

    log_out(&node, &second_page.logout_token).await.unwrap();
    assert_eq!(node.refusal(&first_page.token), Some(Unauthenticated));
    assert_eq!(node.refusal(&second_page.token), Some(Unauthenticated));
    assert_eq!(node.refusal(&phone.token), None);

    let next_visit = sign_in(&node, &second_page.logout_token).await;
    assert_eq!(node.refusal(&next_visit.token), None);
}

#[tokio::test]
async fn token_that_names_no_session_ends_too() {
    let node = crate::tokens_test::node_with_former_identity_secret().await;
    let signed = |expires_wall_ms| {
        let (account, customer) = ("web".to_owned(), "jo".to_owned());
        let visitor = Visitor { account, customer, verified: true, ..Visitor::default() };
        node.auth().signer().sign(&Claims { expires_wall_ms, subject: Subject::Visitor(visitor) })
    };
    let tomorrow_ms = node.context.now_ms() + DAY_MS;
    let (own, other_device) = (signed(tomorrow_ms), signed(tomorrow_ms + 1_000));

    log_out(&node, &own).await.unwrap();
    assert_eq!(node.refusal(&own), Some(Unauthenticated));
    assert_eq!(node.refusal(&other_device), None);
}

#[tokio::test]
async fn logout_takes_only_a_visitors_token_and_its_own_token_gives_no_access() {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Admin).await;
    let session = node.sign_in("ann", PASSWORD, "").await.unwrap();
    for token in ["", "guess", &session] {
        assert_eq!(reason(log_out(&node, token).await), Some(FieldInvalid));
    }

    let visitor = visit(&node, "web", "", "").await.unwrap();
    assert_eq!(node.refusal(&visitor.logout_token), Some(Unauthenticated));
    assert_eq!(reason(visit(&node, "web", "", &visitor.logout_token).await), Some(Unauthenticated));

    node.clock.advance_ms(181 * DAY_MS);
    log_out(&node, &visitor.token).await.unwrap();
    log_out(&node, &visitor.logout_token).await.unwrap();
    assert_eq!(logouts(&node), []);
}

/// Stores other people's logouts, until they take `1 / divisor` of the control group's quota.
async fn fill(node: &Node, divisor: u64) {
    let store = &node.context.store;
    while store.local_control().0.usage().bytes < store.quota_bytes(CONTROL_GROUP) / divisor + 4_096
    {
        let id = node.context.env.random.uuid();
        let mut writes = Transaction::default();
        writes.put(&EndedVisitorSession { id, expires_wall_ms: u64::MAX });
        store.commit(CONTROL_GROUP, writes).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn flood_of_anonymous_logouts_leaves_room_for_other_networks_and_verified_customers() {
    let mut config = platform::config::Config::default();
    config.records.control_quota_mib = 1;
    let node = Node::with_config(1, false, config).await;
    crate::tokens_test::set_identity_secret(&node).await;
    let come_and_go = async || log_out(&node, &visit(&node, "web", "", "").await?.token).await;

    fill(&node, 64).await;
    *node.address.lock() = "192.0.2.1".to_owned();
    for _ in 0..200 {
        come_and_go().await.unwrap();
    }
    assert_eq!(reason(come_and_go().await), Some(RateLimited));
    *node.address.lock() = "192.0.2.2".to_owned();
    come_and_go().await.unwrap();

    fill(&node, 8).await;
    assert_eq!(reason(come_and_go().await), Some(RecordQuotaExceeded));
    log_out(&node, &sign_in(&node, "").await.token).await.unwrap();
}
