//! Tests of who may see a request, on the sample configuration. Its queues overflow to every agent.

use proto_api::v1::{ErrorReason, Principal, Role};
use requests::staff_scope::StaffScope;
use service_kit::{AgentVisibility, RequestFacts, agent_profile, manages_agent, may_see};
use service_testkit::{SAMPLE_ROUTING, parse_routing};
use types::ids::AccountId;
use types::routing_config::{Residency, RoutingConfig};

use crate::fixture_test::{FELIX, Fixture, GRACE};

/// Returns the sample configuration, in which only the site `fra` may serve `mail-de`.
fn config() -> RoutingConfig {
    let mut config = parse_routing(SAMPLE_ROUTING);
    let account = config.channel_accounts.get_mut(&AccountId::new("mail-de").unwrap()).unwrap();
    account.residency = Residency::restricted_to([account.site.clone()].into());
    config
}

fn agent(name: &str) -> Principal {
    Principal { role: Role::Agent.into(), agent: name.to_owned(), ..Principal::default() }
}

fn supervisor(sites: &[&str], queues: &[&str]) -> Principal {
    Principal {
        role: Role::Supervisor.into(),
        sites: sites.iter().map(ToString::to_string).collect(),
        queues: queues.iter().map(ToString::to_string).collect(),
        ..Principal::default()
    }
}

/// Returns whether the caller sees a request under the settings all, queues and own.
fn verdicts(caller: &Principal, request: &RequestFacts<'_>) -> [bool; 3] {
    let config = config();
    [AgentVisibility::All, AgentVisibility::Queues, AgentVisibility::Own]
        .map(|setting| may_see(Some(&config), setting, caller, request))
}

#[test]
fn setting_decides_what_agents_see_and_overflow_does_not() {
    let request = RequestFacts { queue: "travel-en", ..RequestFacts::new_on("web-us") };
    assert_eq!(verdicts(&agent("james-carter"), &request), [true, true, false]);
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [true, false, false]);
    let given = RequestFacts { is_involved: true, ..request };
    assert_eq!(verdicts(&agent("noah-bennett"), &given), [true; 3]);
    let private = RequestFacts { is_private: true, ..request };
    assert_eq!(verdicts(&agent("james-carter"), &private), [false; 3]);
}

#[test]
fn request_without_a_queue_is_in_the_default_queue_of_its_account() {
    let request = RequestFacts::new_on("web-us");
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [true, true, false]);
    assert_eq!(verdicts(&agent("james-carter"), &request), [true, false, false]);
    assert_eq!(verdicts(&supervisor(&[], &["account-en"]), &request), [true; 3]);
    assert_eq!(verdicts(&supervisor(&[], &["travel-en"]), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&["sha"], &[]), &request), [false; 3]);
}

#[test]
fn residency_overrides_involvement() {
    let request = RequestFacts::given_on("mail-de");
    assert_eq!(verdicts(&agent("felix-braun"), &request), [true; 3]);
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&["iad"], &[]), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&[], &[]), &request), [true; 3]);
}

#[test]
fn overflow_gives_a_supervisor_no_further_agents() {
    let config = config();
    let caller = supervisor(&[], &["travel-en"]);
    let manages = |name| manages_agent(&config, &caller, agent_profile(&config, name).unwrap());
    assert!(manages("james-carter"));
    assert!(!manages("noah-bennett"));
}

#[tokio::test(start_paused = true)]
async fn residency_of_a_removed_account_still_limits_staff() {
    let mut fixture = Fixture::start();
    let id = fixture.create(|request| request.account = "mail-de".to_owned()).await;
    fixture.remove_account("mail-de");
    assert_eq!(fixture.read(GRACE, &id).await, Err(ErrorReason::NotFound));
    assert!(fixture.read(FELIX, &id).await.is_ok());
    let cluster = &fixture.service.context.cluster;
    let abroad =
        StaffScope::of(Some(&supervisor(&["iad"], &[]))).with_residencies(cluster.residencies());
    assert!(!abroad.covers(cluster.routing_config().as_deref(), &RequestFacts::new_on("mail-de")));
}
