//! Tests of staff users, sign-in and the second factor.

use std::sync::atomic::Ordering;

use kit::{CONTROL_GROUP, Transaction};
use ports::Authenticator as _;
use proto_api::v1::ErrorReason::{
    AlreadyExists, ClusterForming, FieldInvalid, NotAllowed, QuorumLost, SecondFactorRequired,
    Unauthenticated,
};
use proto_api::v1::{GetRoutingConfigResponse, Role};

use crate::fixture_test::{Node, PASSWORD, reason};
use crate::sign_in::totp;
use crate::staff::users;
use crate::stored::User;
use crate::{setup_token, v1};

fn disable(name: &str) -> v1::DisableUserRequest {
    v1::DisableUserRequest { name: name.into(), ..Default::default() }
}

async fn signed_in(role: Role) -> (Node, String) {
    let node = Node::start(1, false).await;
    node.add_user("ann", role).await;
    let token = node.sign_in("ann", PASSWORD, "").await.unwrap();
    (node, token)
}

#[tokio::test]
async fn sign_in_needs_no_quorum_and_does_not_reveal_who_exists() {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Agent).await;
    node.memory.groups[0].set_quorum(false);
    let token = node.sign_in("ann", PASSWORD, "").await.unwrap();
    assert_eq!(node.authenticator.authenticate(&token).unwrap().agent, "ann");
    let wrong = node.sign_in("ann", "dev", "").await.unwrap_err();
    assert_eq!(wrong.reason(), Unauthenticated);
    assert_eq!(node.sign_in("hunter2", PASSWORD, "").await, Err(wrong));
    let events = node.audit.0.lock();
    let targets: Vec<_> =
        events.iter().map(|event| (event.target.as_str(), event.refusal)).collect();
    assert_eq!(
        targets,
        [("ann", None), ("ann", Some(Unauthenticated)), ("", Some(Unauthenticated))]
    );
}

#[tokio::test]
async fn role_change_applies_to_existing_tokens_and_disabling_revokes_them_permanently() {
    let (node, token) = signed_in(Role::Agent).await;
    let promote = v1::UpdateUserRequest {
        name: "ann".into(),
        role: Role::Supervisor.into(),
        sites: vec!["fra".into()],
        ..Default::default()
    };
    node.call(promote).await.unwrap();
    assert_eq!(node.authenticator.authenticate(&token).unwrap().sites, ["fra"]);
    node.call(disable("ann")).await.unwrap();
    assert_eq!(reason(node.sign_in("ann", PASSWORD, "").await), Some(Unauthenticated));
    let enable = v1::EnableUserRequest { name: "ann".into(), ..Default::default() };
    node.call(enable).await.unwrap();
    assert_eq!(node.refusal(&token), Some(Unauthenticated));
}

#[tokio::test]
async fn lagging_replica_asks_for_a_retry() {
    let (_node, token) = signed_in(Role::Agent).await;
    assert_eq!(Node::start(1, false).await.refusal(&token), Some(ClusterForming));
}

#[tokio::test]
async fn signing_out_revokes_one_token_and_changing_the_password_revokes_the_others() {
    let (node, first) = signed_in(Role::Agent).await;
    let second = node.sign_in("ann", PASSWORD, "").await.unwrap();
    let third = node.sign_in("ann", PASSWORD, "").await.unwrap();
    node.call_as(Some(&first), v1::SignOutRequest::default()).await.unwrap();
    assert_eq!((node.refusal(&first), node.refusal(&second)), (Some(Unauthenticated), None));
    let change = |current: &str| v1::ChangePasswordRequest {
        current_password: current.into(),
        new_password: "battery staple".into(),
        ..Default::default()
    };
    assert_eq!(reason(node.call_as(Some(&second), change("guess")).await), Some(FieldInvalid));
    node.call_as(Some(&second), change(PASSWORD)).await.unwrap();
    let refusals = [&first, &second, &third].map(|token| node.refusal(token));
    assert_eq!(refusals, [Some(Unauthenticated), None, Some(Unauthenticated)]);
}

#[tokio::test]
async fn setup_token_works_once_and_the_last_admin_stays() {
    let node = Node::start(1, false).await;
    let token = setup_token(&node.context.keyring, &node.context.cluster_id);
    let first = |name: &str, token: &str| v1::CreateFirstAdminRequest {
        setup_token: token.into(),
        name: name.into(),
        password: PASSWORD.into(),
        ..Default::default()
    };
    assert_eq!(node.refusal(&token), Some(Unauthenticated));
    assert_eq!(reason(node.call(first("eve", "")).await), Some(Unauthenticated));
    node.call(first("ann", &token)).await.unwrap();
    assert_eq!(reason(node.call(first("eve", &token)).await), Some(Unauthenticated));
    assert_eq!(reason(node.call(disable("ann")).await), Some(NotAllowed));
    node.add_user("bob", Role::Admin).await;
    node.call(disable("ann")).await.unwrap();
    assert_eq!(reason(node.call(disable("bob")).await), Some(NotAllowed));
    let role = Role::Supervisor.into();
    let demote = v1::UpdateUserRequest { name: "bob".into(), role, ..Default::default() };
    assert_eq!(reason(node.call(demote).await), Some(NotAllowed));
}

#[tokio::test]
async fn one_of_two_admins_who_disable_each_other_at_once_stays() {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Admin).await;
    node.add_user("bob", Role::Admin).await;
    let auth = node.auth();
    // Both changes are decided before either commits.
    let mut changes = Vec::new();
    for name in ["ann", "bob"] {
        let read = auth.get::<User>(name).await.unwrap().unwrap();
        let disabled = User { disabled: true, ..read.value.clone() };
        let mut writes = Transaction::default();
        users::replace(&auth, &read, &disabled, &mut writes).await.unwrap();
        changes.push(writes);
    }
    let mut committed = Vec::new();
    for writes in changes {
        committed.push(node.context.store.commit(CONTROL_GROUP, writes).await.unwrap().is_some());
    }
    assert_eq!(committed, [true, false]);
}

#[tokio::test]
async fn invalid_users_are_refused() {
    let node = Node::start(1, false).await;
    node.add_user("ann", Role::Agent).await;
    for (name, role, password, expected) in [
        ("ann", Role::Admin, PASSWORD, AlreadyExists),
        ("Ann", Role::Agent, PASSWORD, AlreadyExists),
        ("system:dev", Role::Agent, PASSWORD, FieldInvalid),
        ("bob", Role::Integration, PASSWORD, FieldInvalid),
        ("bob", Role::Agent, "dev", FieldInvalid),
        ("bob", Role::Agent, "password", FieldInvalid),
        ("bob.marlowe", Role::Agent, "Bob.Marlowe1", FieldInvalid),
    ] {
        let request = v1::AddUserRequest {
            name: name.into(),
            role: role.into(),
            password: password.into(),
            ..Default::default()
        };
        assert!(!format!("{request:?}").contains(password));
        assert_eq!(reason(node.call(request).await), Some(expected), "{name}");
    }
    assert_eq!(node.call(v1::ListUsersRequest::default()).await.unwrap().users.len(), 1);
}

#[tokio::test]
async fn second_factor_is_required_after_confirmation_and_each_code_works_once() {
    let (node, token) = signed_in(Role::Agent).await;
    let enroll = v1::EnrollTotpRequest { password: PASSWORD.into(), ..Default::default() };
    let secret = node.call_as(Some(&token), enroll).await.unwrap().secret;
    let secret = data_encoding::BASE32_NOPAD.decode(secret.as_bytes()).unwrap();
    let code = || totp::code(&secret, node.context.now_ms());
    let confirm = v1::ConfirmTotpRequest { code: code(), ..Default::default() };
    node.call_as(Some(&token), confirm).await.unwrap();
    node.clock.advance_ms(30_000);
    assert_eq!(reason(node.sign_in("ann", PASSWORD, "").await), Some(SecondFactorRequired));
    node.sign_in("ann", PASSWORD, &code()).await.unwrap();
    assert_eq!(reason(node.sign_in("ann", PASSWORD, &code()).await), Some(Unauthenticated));
    let reset = v1::ResetTotpRequest { name: "ann".into(), ..Default::default() };
    node.call(reset).await.unwrap();
    node.sign_in("ann", PASSWORD, "").await.unwrap();
}

#[tokio::test]
async fn sample_users_work_only_in_dev_mode_even_with_the_same_records() {
    let dev = Node::start(1, true).await;
    let token = dev.sign_in("admin", "dev", "").await.unwrap();
    assert_eq!((dev.refusal(&token), dev.refusal("dev")), (None, None));
    let deps = dev.deps();
    let production = crate::register(&dev.context, &mut Default::default(), deps).await.unwrap();
    assert_eq!(reason(production.authenticate(&token)), Some(Unauthenticated));
    let refused = production.authenticate("dev").unwrap_err();
    assert_eq!((refused.reason(), &*refused.message), (Unauthenticated, "you are not signed in"));
}

#[tokio::test]
async fn leaving_node_signs_users_in_only_while_it_reaches_the_leader() {
    let node = Node::start(1, true).await;
    node.is_leaving.store(true, Ordering::Relaxed);
    node.sign_in("admin", "dev", "").await.unwrap();
    node.memory.groups[0].set_quorum(false);
    // The client's retries do not count as failed sign-ins.
    for _ in 0..20 {
        assert_eq!(reason(node.sign_in("admin", "dev", "").await), Some(QuorumLost));
    }
}

#[tokio::test]
async fn supervisor_limits_must_be_in_the_routing_configuration_once_there_is_one() {
    let node = Node::start(1, true).await;
    let add = |name: &str| v1::AddUserRequest {
        name: name.into(),
        role: Role::Supervisor.into(),
        password: "dev".into(),
        sites: vec!["mars".into()],
        ..Default::default()
    };
    node.call(add("mia")).await.unwrap();
    *node.routing.lock() =
        GetRoutingConfigResponse { version: 1, toml: codec::routing_toml::SAMPLE.into() };
    assert_eq!(reason(node.call(add("max")).await), Some(FieldInvalid));
    for (queue, expected) in [("account-en", None), ("acount-en", Some(FieldInvalid))] {
        let limit = v1::UpdateUserRequest {
            name: "mia".into(),
            role: Role::Supervisor.into(),
            sites: vec!["fra".into()],
            queues: vec![queue.into()],
            ..Default::default()
        };
        assert_eq!(reason(node.call(limit).await), expected, "{queue}");
    }
}
