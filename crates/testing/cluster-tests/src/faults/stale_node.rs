//! Tests of a node that reaches its peers only in part: it says so, and lost access stays lost.

use std::time::Duration;

use admin::cluster_keys::v1::CreateJoinTokenRequest;
use auth::v1 as users;
use bytes::Bytes;
use client::Client;
use client::api::{
    DropSpooledMessageRequest, GetRoutingConfigRequest, GetStatusRequest, Role, SetLogLevelRequest,
};
use platform::config::Config;
use platform::{Env, memory};
use proto_api::rpc::{Rpc, encode};
use server::Node;
use server::dev::DevCluster;
use tickets::v1::ListTicketsRequest;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::access::gate::{PASSWORD, final_error, sign_up, start_call};
use crate::blocked_traffic::{Firewall, Traffic};
use crate::credentials::current_admin_token;
use crate::engine::conversations::{client_of, formed};
use crate::observability::metrics::http_get;
use crate::operations::dev_cluster::{prepare_node_at, status};
use crate::recovery::recover::start_and_wait_ready;
use crate::stubs::{connect_anonymously, opening};

/// How long a node may trust its replica after a change that it has missed.
const TRUST_TIME: Duration = Duration::from_secs(42);
const STALE: &str = "sha-n2";

/// Three sites, and a fourth node behind a firewall that holds only a copy of the control group.
struct Company {
    env: Env,
    _dev: DevCluster,
    /// An admin at a sound node.
    admin: Client,
    node: Node,
    /// What that node starts from.
    machine: (Config, Env),
    firewall: Firewall,
    /// The token of the admin `mallory`.
    token: String,
    /// The API key `bridge`.
    key: String,
}

impl Company {
    async fn start(seed: u64) -> Self {
        let env = memory::env(seed);
        let dev = formed(&env, false).await;
        let (firewall, filtered) = Firewall::around(&env);
        let machine = prepare_node_at(&filtered, &dev, 0, STALE);
        let node = start_and_wait_ready(&machine.1, machine.0.clone()).await.unwrap();
        let admin = client_of(&env, &dev.api_addresses()[..1]);
        sign_up(&admin, "olga", Role::Admin).await;
        let token = sign_up(&admin, "mallory", Role::Admin).await;
        let create = users::CreateApiKeyRequest {
            name: "bridge".to_owned(),
            scopes: vec!["tickets:read".to_owned()],
            ..Default::default()
        };
        let key = admin.call(create).await.unwrap().key;
        sleep(Duration::from_secs(1)).await;
        Self { env, _dev: dev, admin, node, machine, firewall, token, key }
    }

    async fn disable_mallory(&self) -> users::DisableUserResponse {
        let request = users::DisableUserRequest { name: "mallory".into(), ..Default::default() };
        self.admin.call(request).await.unwrap()
    }

    /// Makes one attempt of a call at the node behind the firewall.
    async fn attempt<R: Rpc>(&self, token: &str, mut request: R) -> Code {
        if let Some(id) = request.request_id_mut() {
            *id = self.env.random.uuid();
        }
        let channel = connect_anonymously(&self.env, &self.node).await;
        let result = match start_call(&channel, R::PATH, Some(token), encode(&request)).await {
            Ok(mut responses) => responses.message().await.map(drop),
            Err(status) => Err(status),
        };
        result.map_or_else(|status| status.code(), |()| Code::Ok)
    }

    async fn readiness(&self) -> (u16, String) {
        http_get(&self.env, &self.node.addresses().admin.unwrap().to_string(), "/readyz").await
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_hears_heartbeats_but_cannot_forward_is_not_ready() {
    let company = Company::start(721).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(company.readiness().await.0, 200, "an idle node without a cell replica");

    company.firewall.block(&[Traffic::Forwarding]);
    sleep(Duration::from_secs(31)).await;
    let (code, reason) = company.readiness().await;
    assert_eq!(code, 503, "{reason}");

    company.firewall.block(&[]);
    let mut ready = company.node.ready();
    timeout(Duration::from_secs(10), ready.wait_for(|ready| *ready)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn disabled_admin_changes_nothing_at_a_node_that_has_missed_it() {
    let company = Company::start(722).await;
    company.firewall.block(&[Traffic::Consensus]);
    company.disable_mallory().await;

    let token = &company.token;
    let add = users::AddUserRequest {
        name: "eve".to_owned(),
        role: Role::Admin.into(),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    let enable = users::EnableUserRequest { name: "mallory".to_owned(), ..Default::default() };
    let key = users::CreateApiKeyRequest {
        name: "back-door".to_owned(),
        scopes: vec!["tickets:read".to_owned()],
        ..Default::default()
    };
    let join = CreateJoinTokenRequest { site: "sha".to_owned(), ..Default::default() };
    let log = SetLogLevelRequest { filter: "error".to_owned(), ..Default::default() };
    let codes = tokio::join!(
        company.attempt(token, add),
        company.attempt(token, enable),
        company.attempt(token, key),
        company.attempt(token, join),
        company.attempt(token, log),
    );
    assert_eq!(<[Code; 5]>::from(codes), [Code::Unavailable; 5]);

    let listed = company.admin.call(users::ListUsersRequest::default()).await.unwrap().users;
    assert!(listed.iter().all(|user| user.name != "eve"));
    assert!(listed.iter().any(|user| user.name == "mallory" && user.disabled));
}

#[tokio::test(start_paused = true)]
async fn admin_is_checked_again_once_the_replica_has_caught_up() {
    let company = Company::start(726).await;
    company.firewall.block(&[Traffic::Consensus]);
    company.disable_mallory().await;

    // The stale replica admits the call, and catches up while the call waits for its barrier.
    let enable = users::EnableUserRequest { name: "mallory".to_owned(), ..Default::default() };
    let repair = async {
        sleep(Duration::from_millis(100)).await;
        company.firewall.block(&[]);
    };
    let (code, ()) = tokio::join!(company.attempt(&company.token, enable), repair);
    assert_eq!(code, Code::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn admin_who_disables_their_own_account_also_removes_their_agent() {
    let company = Company::start(727).await;
    let name = || "mallory".to_owned();
    let answer =
        users::UpdateUserRequest { name: name(), answers: Some(true), ..Default::default() };
    company.admin.call(answer).await.unwrap();
    let has_agent = async || {
        let config = company.admin.call(GetRoutingConfigRequest::default()).await.unwrap();
        config.toml.contains("mallory")
    };
    assert!(has_agent().await);

    let mallory = company.admin.with_token(&company.token).unwrap();
    mallory.call(users::DisableUserRequest { name: name(), ..Default::default() }).await.unwrap();
    assert!(!has_agent().await);
}

#[tokio::test(start_paused = true)]
async fn only_a_built_in_admin_destroys_anything_at_an_isolated_node() {
    let company = Company::start(728).await;
    company.firewall.block(&[Traffic::Consensus, Traffic::Forwarding]);
    company.disable_mallory().await;

    // The request names no message, so it is invalid once it has passed the gate.
    let drop = DropSpooledMessageRequest::default;
    assert_eq!(company.attempt(&company.token, drop()).await, Code::Unavailable);
    assert_eq!(company.attempt(&current_admin_token(), drop()).await, Code::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn restart_gives_a_node_that_is_behind_no_more_time() {
    let mut company = Company::start(729).await;
    company.firewall.block(&[Traffic::Consensus]);
    company.disable_mallory().await;
    company.node.kill().await;

    let (config, env) = company.machine.clone();
    company.node = server::run(config, Env { random: env.random.fork(), ..env }).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    for token in [&company.token, &current_admin_token()] {
        assert_eq!(company.attempt(token, users::GetIdentityRequest {}).await, Code::Unavailable);
    }
}

#[tokio::test(start_paused = true)]
async fn invitation_of_a_disabled_admin_fails_at_a_node_that_has_missed_it() {
    let company = Company::start(723).await;
    let invite = users::InviteUsersRequest {
        people: vec![users::Invitee { email: "eve@example.org".into(), ..Default::default() }],
        role: Role::Admin.into(),
        ..Default::default()
    };
    let mallory = company.admin.with_token(&company.token).unwrap();
    let link = mallory.call(invite).await.unwrap().invitations.remove(0).link.unwrap();
    company.firewall.block(&[Traffic::Consensus]);
    company.disable_mallory().await;

    let accept = users::UsePasswordLinkRequest {
        token: link.url.split_once('#').unwrap().1.to_owned(),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    assert_eq!(company.attempt("", accept).await, Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn removal_names_the_nodes_that_have_not_confirmed_it() {
    let company = Company::start(725).await;
    let (admin, name) = (&company.admin, || "mallory".to_owned());
    let set_role = |role: Role| users::UpdateUserRequest {
        name: name(),
        role: role.into(),
        ..Default::default()
    };
    assert_eq!(admin.call(set_role(Role::Admin)).await.unwrap().unconfirmed_nodes, [""; 0]);

    company.firewall.block(&[Traffic::Consensus]);
    let password = users::ResetPasswordRequest {
        name: name(),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    let second_factor = users::ResetTotpRequest { name: name(), ..Default::default() };
    let key = users::RevokeApiKeyRequest { name: "bridge".to_owned(), ..Default::default() };
    assert_eq!(admin.call(set_role(Role::Supervisor)).await.unwrap().unconfirmed_nodes, [STALE]);
    assert_eq!(admin.call(password).await.unwrap().unconfirmed_nodes, [STALE]);
    assert_eq!(admin.call(second_factor).await.unwrap().unconfirmed_nodes, [STALE]);
    assert_eq!(admin.call(key).await.unwrap().unconfirmed_nodes, [STALE]);

    company.node.kill().await;
    assert_eq!(company.disable_mallory().await.unconfirmed_nodes, [STALE]);
}

#[tokio::test(start_paused = true)]
async fn node_that_is_behind_serves_only_customers_and_the_status() {
    let company = Company::start(724).await;
    let visitor =
        users::CreateVisitorTokenRequest { account: opening("ada").account, ..Default::default() };
    let visitor = company.admin.call(visitor).await.unwrap().token;
    let channel = connect_anonymously(&company.env, &company.node).await;
    let path = "/antiphon.api.v1.SupervisorService/WatchRealtimeStats";
    let stream = start_call(&channel, path, Some(&company.token), Bytes::new()).await;
    assert!(stream.is_ok());

    company.firewall.block(&[Traffic::Consensus]);
    company.disable_mallory().await;
    let ended = timeout(TRUST_TIME, final_error(stream)).await.expect("the stream ends");
    assert_eq!(ended.code(), Code::Unavailable);

    let list = ListTicketsRequest::default;
    assert_eq!(company.attempt(&company.token, list()).await, Code::Unavailable);
    assert_eq!(company.attempt(&company.key, list()).await, Code::Unavailable);
    assert_eq!(company.attempt(&visitor, users::GetIdentityRequest {}).await, Code::Ok);
    let problems = status(&company.env, &company.node).await.problems;
    let is_named = |problem: &String| problem.contains(STALE) && problem.contains("refuses staff");
    assert!(problems.iter().any(is_named), "{problems:?}");
    let mut ready = company.node.ready();
    timeout(Duration::from_secs(1), ready.wait_for(|ready| !ready)).await.unwrap().unwrap();

    // The node does not forget what it has heard when its peers fall silent.
    company.firewall.block(&[Traffic::Consensus, Traffic::Forwarding]);
    sleep(TRUST_TIME).await;
    let identity = users::GetIdentityRequest {};
    assert_eq!(company.attempt(&company.token, identity).await, Code::Unavailable);
    assert_eq!(company.attempt(&current_admin_token(), GetStatusRequest {}).await, Code::Ok);

    company.firewall.block(&[]);
    timeout(TRUST_TIME, ready.wait_for(|ready| *ready)).await.unwrap().unwrap();
    assert_eq!(company.attempt(&company.token, list()).await, Code::Unauthenticated);
    assert_eq!(company.attempt(&company.key, list()).await, Code::Ok);
}
