//! Tests of required second factors, one-time codes and their throttle.

use proto_api::v1::ErrorReason::{
    NotAllowed, QuorumLost, RateLimited, SecondFactorRequired, Unauthenticated,
};
use proto_api::v1::Role;

use crate::fixture_test::{Node, PASSWORD, reason};
use crate::sign_in::totp;
use crate::v1;

const WRONG_CODE: &str = "wrong!";

async fn require_for(node: &Node, role: Role) {
    let second_factor_roles = vec![role.into()];
    let request = v1::SetSignInPolicyRequest { second_factor_roles, ..Default::default() };
    node.call(request).await.unwrap();
}

fn enrolling(password: &str) -> v1::StartEnrollmentRequest {
    v1::StartEnrollmentRequest {
        name: "ann".into(),
        password: password.into(),
        ..Default::default()
    }
}

fn next_code(node: &Node, secret: &[u8]) -> String {
    node.clock.advance_ms(30_000);
    totp::code(secret, node.context.now_ms())
}

/// Enrolls `ann` at sign-in, and returns her secret.
async fn enroll(node: &Node) -> Vec<u8> {
    let secret = node.call(enrolling(PASSWORD)).await.unwrap().secret;
    let secret = data_encoding::BASE32_NOPAD.decode(secret.as_bytes()).unwrap();
    let token = node.sign_in("ann", PASSWORD, &next_code(node, &secret)).await.unwrap();
    assert_eq!(node.refusal(&token), None);
    secret
}

async fn enrolled() -> (Node, Vec<u8>) {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Agent).await;
    require_for(&node, Role::Agent).await;
    let secret = enroll(&node).await;
    (node, secret)
}

fn call_from(node: &Node, host: u8) {
    *node.address.lock() = format!("198.51.100.{host}");
}

#[tokio::test]
async fn required_second_factor_ends_sessions_and_is_enrolled_at_sign_in() {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Agent).await;
    node.add_user("bob", Role::Supervisor).await;
    let earlier = node.sign_in("ann", PASSWORD, "").await.unwrap();
    require_for(&node, Role::Agent).await;
    assert_eq!(node.refusal(&earlier), Some(Unauthenticated));
    node.sign_in("bob", PASSWORD, "").await.unwrap();
    let refused = node.sign_in("ann", PASSWORD, "").await.unwrap_err();
    assert_eq!(refused.reason(), SecondFactorRequired);
    assert!(refused.metadata.contains_key("enroll"));
    assert_eq!(reason(node.call(enrolling("a guess")).await), Some(Unauthenticated));
    enroll(&node).await;
    assert_eq!(node.refusal(&earlier), Some(Unauthenticated));
    assert_eq!(reason(node.call(enrolling(PASSWORD)).await), Some(NotAllowed));
}

#[tokio::test]
async fn code_works_once_on_any_node_and_not_without_a_quorum() {
    let (mut node, secret) = enrolled().await;
    let code = next_code(&node, &secret);
    node.sign_in("ann", PASSWORD, &code).await.unwrap();
    node.restart().await;
    assert_eq!(reason(node.sign_in("ann", PASSWORD, &code).await), Some(Unauthenticated));
    node.memory.groups[0].set_quorum(false);
    let code = next_code(&node, &secret);
    assert_eq!(reason(node.sign_in("ann", PASSWORD, &code).await), Some(QuorumLost));
}

#[tokio::test(start_paused = true)]
async fn wrong_passwords_from_elsewhere_do_not_lock_out_a_user_with_a_code() {
    let (node, secret) = enrolled().await;
    for host in 0..30 {
        call_from(&node, host);
        assert_eq!(reason(node.sign_in("ann", "a guess", "").await), Some(Unauthenticated));
    }
    call_from(&node, 200);
    let code = next_code(&node, &secret);
    for (password, code) in [(PASSWORD, ""), (PASSWORD, WRONG_CODE), ("a guess", code.as_str())] {
        assert_eq!(reason(node.sign_in("ann", password, code).await), Some(RateLimited));
    }
    node.sign_in("ann", PASSWORD, &code).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn guesses_of_the_code_are_throttled_for_the_account_until_the_password_changes() {
    let (node, secret) = enrolled().await;
    for host in 0..10 {
        call_from(&node, host);
        assert_eq!(reason(node.sign_in("ann", PASSWORD, WRONG_CODE).await), Some(Unauthenticated));
    }
    let code = next_code(&node, &secret);
    assert_eq!(reason(node.sign_in("ann", PASSWORD, &code).await), Some(RateLimited));
    let password = "battery staple";
    let reset = v1::ResetPasswordRequest {
        name: "ann".into(),
        password: password.into(),
        ..Default::default()
    };
    node.call(reset).await.unwrap();
    node.sign_in("ann", password, &code).await.unwrap();
}
