//! Tests of who may see a request, on the sample configuration. Its queues overflow to every agent.

use kit::{AgentVisibility, ConversationPrivacy as _, RequestFacts, manages_agent, may_see};
use ports::requests::access::staff_scope::StaffScope;
use proto_api::v1::{ErrorReason, Principal, Role};
use service_testkit::{SAMPLE_ROUTING, parse_routing};
use types::ids::AccountId;
use types::routing_config::{Residency, RoutingConfig};

use crate::customer::customer_test::leave_message;
use crate::edit::service_test::{changes, comment};
use crate::fixture_test::{FELIX, Fixture, GRACE, address, staff};
use crate::reply::mail_test::{deliver, mail};
use crate::v1::{self, ListTicketNotificationsRequest, MergeTicketsRequest};
use crate::views::node_test::private;

const ANN: &str = "ann@example.com";

/// Returns the sample configuration, in which only the site `fra` may serve `mail-de`.
fn config() -> RoutingConfig {
    let mut config = parse_routing(SAMPLE_ROUTING);
    let account = config.channel_accounts.get_mut(&AccountId::new("mail-de").unwrap()).unwrap();
    account.residency = Residency::restricted_to([account.site.clone()].into());
    config.queues.entry("hr".parse().unwrap()).or_default().staff = private(&[FELIX]);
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

/// Returns the facts of a request that has just arrived on an account.
fn new_on(account: &str) -> RequestFacts<'_> {
    RequestFacts {
        account,
        queue: "",
        site: "",
        agent: "",
        is_involved: false,
        is_for_supervisors: false,
        is_unrouted: false,
    }
}

fn given_on(account: &str) -> RequestFacts<'_> {
    RequestFacts { is_involved: true, ..new_on(account) }
}

/// Returns whether the caller sees a request under the settings all, queues and own.
fn verdicts(caller: &Principal, request: &RequestFacts<'_>) -> [bool; 3] {
    let config = config();
    [AgentVisibility::All, AgentVisibility::Queues, AgentVisibility::Own]
        .map(|setting| may_see(Some(&config), None, setting, caller, request))
}

#[test]
fn setting_decides_what_agents_see_and_overflow_does_not() {
    let request = RequestFacts { queue: "travel-en", ..new_on("web-us") };
    assert_eq!(verdicts(&agent("james-carter"), &request), [true, true, false]);
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [true, false, false]);
    let given = RequestFacts { is_involved: true, ..request };
    assert_eq!(verdicts(&agent("noah-bennett"), &given), [true; 3]);
}

#[test]
fn request_without_a_queue_is_in_the_default_queue_of_its_account() {
    let request = new_on("web-us");
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [true, true, false]);
    assert_eq!(verdicts(&agent("james-carter"), &request), [true, false, false]);
    assert_eq!(verdicts(&supervisor(&[], &["account-en"]), &request), [true; 3]);
    assert_eq!(verdicts(&supervisor(&[], &["travel-en"]), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&["sha"], &[]), &request), [false; 3]);
}

#[test]
fn request_of_a_retired_site_follows_its_account() {
    let received_at = |site| RequestFacts { site, ..new_on("web-us") };
    assert_eq!(verdicts(&supervisor(&["iad"], &[]), &received_at("gru")), [true; 3]);
    assert_eq!(verdicts(&supervisor(&["sha"], &[]), &received_at("gru")), [false; 3]);
    assert_eq!(verdicts(&supervisor(&["iad"], &[]), &received_at("sha")), [false; 3]);
}

#[test]
fn node_without_a_configuration_admits_only_those_who_see_everything() {
    let sees = |caller| may_see(None, None, AgentVisibility::All, &caller, &given_on("mail-de"));
    assert!(!sees(agent(GRACE)));
    assert!(!sees(supervisor(&["iad"], &[])));
    assert!(sees(supervisor(&[], &[])));
}

#[test]
fn residency_overrides_involvement() {
    let request = given_on("mail-de");
    assert_eq!(verdicts(&agent("felix-braun"), &request), [true; 3]);
    assert_eq!(verdicts(&agent("noah-bennett"), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&["iad"], &[]), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&[], &[]), &request), [true; 3]);
}

#[test]
fn overflow_gives_a_supervisor_no_further_agents() {
    let config = config();
    let caller = supervisor(&[], &["travel-en"]);
    let manages = |name| manages_agent(&config, &caller, name);
    assert!(manages("james-carter"));
    assert!(!manages("noah-bennett"));
}

#[tokio::test(start_paused = true)]
async fn residency_of_a_removed_account_still_limits_staff() {
    let mut fixture = Fixture::start();
    let id = fixture
        .create(|request| (request.account, request.customer) = ("mail-de".into(), ANN.into()))
        .await;
    fixture.remove_account("mail-de");
    assert_eq!(fixture.read(GRACE, &id).await, Err(ErrorReason::NotFound));
    assert!(fixture.read(FELIX, &id).await.is_ok());
    let cluster = &fixture.service.context.cluster;
    let abroad =
        StaffScope::of(Some(&supervisor(&["iad"], &[]))).with_residencies(cluster.residencies());
    assert!(!abroad.covers(cluster.routing_config().as_deref(), &new_on("mail-de")));
}

#[test]
fn private_queue_hides_its_requests_from_involved_agents_under_every_setting() {
    let request = RequestFacts { queue: "hr", ..given_on("web-us") };
    assert_eq!(verdicts(&agent(GRACE), &request), [false; 3]);
    assert_eq!(verdicts(&agent(FELIX), &request), [true; 3]);
}

async fn move_to_hr(fixture: &Fixture, id: &str) {
    fixture.set_queue_staff("hr", private(&[FELIX]));
    let moved = changes(|changes| changes.queue = Some("hr".to_owned()));
    fixture.update(id, |request| request.changes = moved).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn privacy_reaches_earlier_conversations_and_merged_tickets() {
    let fixture = Fixture::start();
    let (conversation, source) = leave_message(&fixture).await;
    let target = fixture.create(|_| {}).await;
    let merge = MergeTicketsRequest {
        ticket_id: source.clone(),
        into_ticket_id: target.clone(),
        ..Default::default()
    };
    fixture.call(GRACE, merge).await.unwrap();
    fixture.pass(3 * 24 * 60).await;
    move_to_hr(&fixture, &target).await;
    for (user, is_hidden) in [(GRACE, true), (FELIX, false), ("sam", false)] {
        let verdict = fixture.service.is_private_from(&staff(user), &conversation).await;
        assert_eq!(verdict.unwrap(), is_hidden, "{user}");
        assert_eq!(fixture.read(user, &source).await.is_err(), is_hidden, "{user}");
    }
}

#[tokio::test(start_paused = true)]
async fn private_ticket_is_neither_assigned_nor_merged_out_of_its_queue() {
    let fixture = Fixture::start();
    let ticket_id = fixture.create(|_| {}).await;
    move_to_hr(&fixture, &ticket_id).await;
    let assign = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
    let assigned = fixture.update(&ticket_id, |request| request.changes = assign).await;
    assert_eq!(assigned, Err(ErrorReason::FieldInvalid));
    let into_ticket_id = fixture.create(|_| {}).await;
    let merge = MergeTicketsRequest { ticket_id, into_ticket_id, ..Default::default() };
    assert_eq!(fixture.call(FELIX, merge).await.err(), Some(ErrorReason::NotAllowed));
}

#[test]
fn unrouted_request_is_hidden_from_everyone_that_a_private_queue_excludes() {
    let request = RequestFacts { is_unrouted: true, ..given_on("web-us") };
    assert_eq!(verdicts(&agent(GRACE), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&[], &["account-en"]), &request), [false; 3]);
    assert_eq!(verdicts(&supervisor(&[], &[]), &request), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn subtasks_and_notifications_follow_their_ticket_into_a_private_queue() {
    let fixture = Fixture::start();
    let assign = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
    let parent = fixture.create(|request| request.changes.clone_from(&assign)).await;
    let subtask = fixture.create(|request| {
        request.account.clear();
        request.customer.clear();
        request.parent_id.clone_from(&parent);
        request.changes = assign;
    });
    let subtask = subtask.await;
    let list = async || fixture.call(GRACE, ListTicketNotificationsRequest {}).await.unwrap();
    assert_eq!(list().await.notifications.len(), 2);

    move_to_hr(&fixture, &parent).await;
    fixture.pass(0).await;
    assert_eq!(fixture.read(GRACE, &subtask).await, Err(ErrorReason::NotFound));
    assert_eq!(fixture.ticket(&subtask).await.assignee, "");
    fixture.pass(0).await;
    assert_eq!(list().await.notifications, []);

    // A later decision to share the sub-task stands.
    let share = changes(|changes| changes.queue = Some("account-en".to_owned()));
    fixture.update(&subtask, |request| request.changes = share).await.unwrap();
    fixture.pass(3 * 24 * 60).await;
    assert!(fixture.read(GRACE, &subtask).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn queue_that_becomes_private_hides_subtasks_in_other_queues() {
    let fixture = Fixture::start();
    let in_queue = |queue: &str| changes(|changes| changes.queue = Some(queue.to_owned()));
    let parent = fixture.create(|request| request.changes = in_queue("travel-en")).await;
    let subtask = fixture.create(|request| {
        request.account.clear();
        request.customer.clear();
        request.parent_id = parent;
        request.changes = in_queue("account-en");
    });
    let subtask = subtask.await;
    assert!(fixture.read(GRACE, &subtask).await.is_ok());
    fixture.set_queue_staff("travel-en", private(&[FELIX]));
    fixture.pass(1).await;
    assert_eq!(fixture.read(GRACE, &subtask).await, Err(ErrorReason::NotFound));
}

#[tokio::test(start_paused = true)]
async fn macro_is_refused_if_its_note_mentions_someone_outside_the_private_queue() {
    let fixture = Fixture::start();
    let macro_id = "ask".to_owned();
    let macros = vec![v1::Macro {
        macro_id: macro_id.clone(),
        name: "Ask".to_owned(),
        actions: Some(v1::RuleActions { note: format!("@{GRACE}"), ..Default::default() }),
        conditions: None,
    }];
    fixture.call("root", v1::SetMacrosRequest { macros, ..Default::default() }).await.unwrap();
    let ticket_id = fixture.create(|_| {}).await;
    move_to_hr(&fixture, &ticket_id).await;
    let tickets = vec![v1::MacroTarget { ticket_id, ..Default::default() }];
    let apply = v1::ApplyMacroRequest { macro_id, tickets, ..Default::default() };
    assert_eq!(fixture.call("root", apply).await.unwrap().failures.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn record_about_a_ticket_follows_it_into_a_private_queue() {
    let fixture = Fixture::start();
    let (conversation, moved) = leave_message(&fixture).await;
    let stayed = fixture.create(|_| {}).await;
    move_to_hr(&fixture, &moved).await;
    let rows = vec![conversation, moved, stayed.clone()];
    let context = &fixture.service.context;
    let shown = context.without_private(&staff(GRACE), rows.clone(), String::as_str, &[]).await;
    assert_eq!(shown, Ok(vec![stayed]));
    let shown = context.without_private(&staff(FELIX), rows.clone(), String::as_str, &[]).await;
    assert_eq!(shown, Ok(rows));
}

#[tokio::test(start_paused = true)]
async fn list_with_a_missing_cell_loses_only_the_rows_whose_ticket_cannot_be_read() {
    let fixture = Fixture::start();
    let ticket_id = fixture.create(|_| {}).await;
    move_to_hr(&fixture, &fixture.create(|_| {}).await).await;
    let cell = fixture.service.locate(&ticket_id).unwrap().0;
    fixture.memory.groups[cell as usize].set_quorum(false);
    let context = &fixture.service.context;
    let grace = staff(GRACE);
    let rows = vec![ticket_id, String::new()];
    let missing = [kit::group_name(cell)];
    let shown = context.without_private(&grace, rows.clone(), String::as_str, &missing).await;
    assert_eq!(shown, Ok(vec![String::new()]));
    assert!(context.without_private(&grace, rows, String::as_str, &[]).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn hidden_file_is_neither_downloaded_nor_attached_by_its_id() {
    let fixture = Fixture::start();
    let ticket_id = fixture.requested("web-us", "ann").await;
    let owner = address("web-us", "ann");
    let hidden = fixture.put_file(&owner, "hidden").await;
    let shown = fixture.put_file(&owner, "shown").await;
    fixture.service.files.keep(&owner, &shown, &ticket_id).await.unwrap();

    for (file, expected) in [(hidden, Err(ErrorReason::NotFound)), (shown, Ok(()))] {
        let download = v1::GetTicketDownloadRequest {
            ticket_id: ticket_id.clone(),
            attachment_id: file.clone(),
            ..Default::default()
        };
        assert_eq!(fixture.call(GRACE, download).await.map(drop), expected);
        for public in [false, true] {
            let attachment_ids = vec![file.clone()];
            let update = v1::UpdateTicketRequest {
                ticket_id: ticket_id.clone(),
                comment: Some(v1::NewComment { text: "See".to_owned(), public, attachment_ids }),
                ..Default::default()
            };
            assert_eq!(fixture.call(GRACE, update).await.map(drop), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn redaction_changes_a_hidden_ticket_only_where_the_caller_sees_a_copy() {
    let fixture = Fixture::start();
    let question = mail(ANN, "swordfish", |_| {});
    let hidden = deliver(&fixture, ANN, "mail:a", question).await;
    let entries = fixture.read("root", &hidden).await.unwrap().entries;
    let split = v1::SplitTicketRequest {
        ticket_id: hidden.clone(),
        sequence: entries.iter().find(|entry| entry.text == "swordfish").unwrap().sequence,
        subject: "Password".to_owned(),
        ..Default::default()
    };
    let ticket_id = fixture.call("root", split).await.unwrap().ticket.unwrap().ticket_id;
    let note = comment("The chef served swordfish", false);
    fixture.update(&hidden, |request| request.comment = note).await.unwrap();
    move_to_hr(&fixture, &hidden).await;

    let entries = fixture.read(GRACE, &ticket_id).await.unwrap().entries;
    let copy = entries.iter().find(|entry| entry.text.contains("swordfish")).unwrap();
    let redact = v1::RedactEntryRequest {
        ticket_id,
        sequence: copy.sequence,
        texts: vec!["swordfish".to_owned()],
        ..Default::default()
    };
    assert!(fixture.call(GRACE, redact).await.unwrap().has_hidden_tickets);
    fixture.pass(1).await;
    let texts = fixture.texts(&hidden).await;
    assert_eq!(texts, ["███", "Thanks", "The chef served swordfish"]);

    let entries = fixture.read(FELIX, &hidden).await.unwrap().entries;
    let repeated = entries.iter().find(|entry| entry.text.contains("swordfish")).unwrap();
    let redact = v1::RedactEntryRequest {
        ticket_id: hidden,
        sequence: repeated.sequence,
        texts: vec!["swordfish".to_owned()],
        ..Default::default()
    };
    let member = Principal { role: Role::Supervisor.into(), ..staff(FELIX) };
    let member = Principal { sites: vec!["fra".to_owned(), "iad".to_owned()], ..member };
    assert!(!fixture.call_as(member, redact).await.unwrap().has_hidden_tickets);
}
