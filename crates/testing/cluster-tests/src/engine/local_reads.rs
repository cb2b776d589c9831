//! Tests of session tokens, of reads at a leader without a barrier, and of shared log entries.

use std::time::Duration;

use client::api::{ErrorReason, OpenRequest};
use customers::v1::{EraseCustomerRequest, IdentityKey};
use kit::{Entity, Transaction};
use platform::{Env, memory};
use ports::{Group as _, Scope};
use proto_api::rpc::{Rpc, decode_response, encode};
use proto_api::session::{SESSION_HEADER, SessionToken};
use server::Node;
use server::dev::{DevCluster, DevOptions};
use tickets::v1::{CreateTicketRequest, GetTicketRequest, NewComment, Ticket, UpdateTicketRequest};
use tokio::time::{Instant, sleep};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status};
use tonic_types::StatusExt as _;
use types::ids::CellId;

use crate::credentials::admin_channel;
use crate::engine::conversations::{addresses_leader_last, client_of, formed, formed_with};

/// The time in which every replica has applied a barrier.
const FRESHEN: Duration = Duration::from_secs(12);

/// A client that sends each call to a node of the test's choice.
#[derive(Clone)]
struct Session {
    env: Env,
    token: Option<String>,
}

impl Session {
    /// Makes a call, and returns its response and how long it took.
    async fn call<R: Rpc>(
        &mut self,
        node: &Node,
        mut request: R,
    ) -> Result<(R::Response, Duration), Status> {
        if let Some(id) = request.request_id_mut() {
            *id = self.env.random.uuid();
        }
        let mut stub = tonic::client::Grpc::new(admin_channel(&self.env, node).await);
        let mut request = Request::new(encode(&request));
        if let Some(token) = &self.token {
            request.metadata_mut().insert(SESSION_HEADER, token.parse().unwrap());
        }
        stub.ready().await.unwrap();
        let started = Instant::now();
        let path = PathAndQuery::from_static(R::PATH);
        let response = stub.unary(request, path, grpc::codec::RawBytes).await?;
        let received = response.metadata().get(SESSION_HEADER).unwrap().to_str().unwrap();
        let mut token: SessionToken = self.token.as_deref().unwrap_or("0").parse().unwrap();
        token.merge(received.parse().unwrap());
        self.token = Some(token.to_string());
        Ok((decode_response(Ok(response.into_inner())).unwrap(), started.elapsed()))
    }

    async fn create(&mut self, node: &Node) -> Ticket {
        let request = CreateTicketRequest {
            account: "web-de".to_owned(),
            customer: "ann".to_owned(),
            subject: "Lost bag".to_owned(),
            ..Default::default()
        };
        self.call(node, request).await.unwrap().0.ticket.unwrap()
    }

    async fn add_note(&mut self, node: &Node, ticket: &Ticket) -> (Ticket, Duration) {
        let request = UpdateTicketRequest {
            ticket_id: ticket.ticket_id.clone(),
            comment: Some(NewComment { text: "Called her".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        let (response, waited) = self.call(node, request).await.unwrap();
        (response.ticket.unwrap(), waited)
    }

    /// Returns the length of a ticket's timeline, and how long the read took.
    async fn read(&mut self, node: &Node, ticket: &Ticket) -> Result<(u32, Duration), Status> {
        let request =
            GetTicketRequest { ticket_id: ticket.ticket_id.clone(), ..Default::default() };
        let (response, waited) = self.call(node, request).await?;
        Ok((response.ticket.unwrap().last_sequence, waited))
    }
}

fn reason(status: &Status) -> String {
    status.get_details_error_info().unwrap().reason
}

/// Starts three distant sites, and creates a ticket in Frankfurt's cell. Frankfurt commits in 90 ms
/// with Virginia, and Shanghai learns of that 110 ms later.
async fn distant_sites(env: &Env) -> (DevCluster, Session, Ticket) {
    let dev =
        formed_with(env, DevOptions { wan: true, one_cell: false, ..Default::default() }).await;
    dev.all_cells_running().await;
    while !dev.nodes().iter().all(Node::leads_a_cell) {
        sleep(Duration::from_millis(500)).await;
    }
    let mut session = Session { env: env.clone(), token: None };
    let ticket = session.create(&dev.nodes()[1]).await;
    sleep(FRESHEN).await;
    (dev, session, ticket)
}

#[tokio::test(start_paused = true)]
async fn session_reads_its_own_writes_at_any_site_and_others_lag_briefly() {
    let env = memory::env(921);
    let (dev, mut writer, ticket) = distant_sites(&env).await;
    let [sha, fra, _] = dev.nodes() else { panic!("three nodes") };
    let mut colleague = writer.clone();
    let mut program = Session { token: None, ..writer.clone() };

    let (changed, waited) = writer.add_note(fra, &ticket).await;
    assert!(waited < Duration::from_millis(100), "{waited:?}");
    let (own, other, tokenless) = tokio::join!(
        writer.read(sha, &ticket),
        colleague.read(sha, &ticket),
        program.read(sha, &ticket)
    );
    assert_eq!(own.unwrap().0, changed.last_sequence);
    assert_eq!(tokenless.unwrap().0, changed.last_sequence);
    assert_eq!(other.unwrap(), (ticket.last_sequence, Duration::ZERO));

    // The colleague follows a link to a ticket that their replica does not have yet.
    let created = writer.create(fra).await;
    colleague.read(sha, &created).await.unwrap();

    // A token from the future or from another era costs a barrier, and hides nothing.
    for token in ["0;0=1;1=999999999;2=999999999;3=999999999", "0;0=999999999", "5"] {
        let (changed, _) = writer.add_note(fra, &ticket).await;
        let mut forged = Session { token: Some(token.to_owned()), ..writer.clone() };
        assert_eq!(forged.read(sha, &ticket).await.unwrap().0, changed.last_sequence, "{token}");
    }
    let mut garbled = Session { token: Some("yesterday".to_owned()), ..writer };
    assert_eq!(reason(&garbled.read(sha, &ticket).await.unwrap_err()), "FIELD_INVALID");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn erasure_across_distant_sites_fits_in_a_clients_budget() {
    let env = memory::env(928);
    let (dev, mut session, ticket) = distant_sites(&env).await;
    let fra = &dev.nodes()[1];
    for _ in 0..4 {
        session.create(fra).await;
    }
    let request = EraseCustomerRequest {
        identity: Some(IdentityKey { account: "web-de".to_owned(), address: "ann".to_owned() }),
        reason: "request 7".to_owned(),
        ..Default::default()
    };
    let (_, waited) = session.call(fra, request).await.unwrap();
    assert!(waited < client::CALL_BUDGET_DEFAULT, "{waited:?}");
    assert_eq!(reason(&session.read(fra, &ticket).await.unwrap_err()), "NOT_FOUND");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn isolated_site_reads_for_at_most_thirty_seconds() {
    let env = memory::env(922);
    let (dev, mut session, ticket) = distant_sites(&env).await;
    let [sha, fra, iad] = dev.nodes() else { panic!("three nodes") };
    tokio::join!(fra.kill(), iad.kill());
    let isolated = Instant::now();

    sleep(Duration::from_secs(10)).await;
    assert_eq!(session.read(sha, &ticket).await.unwrap().1, Duration::ZERO);
    tokio::time::sleep_until(isolated + cluster::cells::reads::FRESH_FOR).await;
    session.read(sha, &ticket).await.unwrap_err();
    sha.kill().await;
}

#[tokio::test(start_paused = true)]
async fn reading_a_live_chat_in_a_session_shows_its_latest_message() {
    let env = memory::env(923);
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let follower = &dev.nodes()[(leader + 1) % 3];
    let customer = client_of(&env, &addresses).customer();
    let open = OpenRequest {
        account: "web-de".to_owned(),
        customer: "ann".to_owned(),
        text: "Hello".to_owned(),
        ..Default::default()
    };
    let conversation_id = customer.open(open).await.unwrap().conversation_id;
    sleep(FRESHEN).await;
    let text = "Is anyone there?".to_owned();
    let send = client::api::SendRequest {
        conversation_id: conversation_id.clone(),
        text: text.clone(),
        ..Default::default()
    };
    customer.send(send).await.unwrap();
    sleep(Duration::from_millis(50)).await;

    // The copy into the ticket is a write, so the call moves to the leader.
    let mut session = Session { env: env.clone(), token: Some("0".to_owned()) };
    let request = GetTicketRequest { conversation_id, ..Default::default() };
    let entries = session.call(follower, request).await.unwrap().0.entries;
    assert_eq!(entries.iter().filter(|entry| entry.text == text).count(), 1);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn follower_counts_who_waits_in_other_cells_without_a_round_trip() {
    let env = memory::env(932);
    let (dev, mut session, _) = distant_sites(&env).await;
    let [sha, fra, _] = dev.nodes() else { panic!("three nodes") };
    let mut conversation_id = String::new();
    for account in ["web-cn", "web-de"] {
        let open = OpenRequest {
            account: account.to_owned(),
            customer: "bob".to_owned(),
            queue: "travel-en".to_owned(),
            text: "Hello".to_owned(),
            ..Default::default()
        };
        conversation_id = session.call(fra, open).await.unwrap().0.conversation_id;
        sleep(Duration::from_secs(3)).await;
    }

    for node in [fra, sha] {
        let request =
            client::api::GetConversationRequest { conversation_id: conversation_id.clone() };
        let (response, waited) = session.call(node, request).await.unwrap();
        assert_eq!((response.conversation.unwrap().position, waited), (2, Duration::ZERO));
    }
    dev.shutdown().await;
}

#[derive(Clone, PartialEq, prost::Message)]
struct Marker {
    #[prost(string, tag = "1")]
    id: String,
}

impl Entity for Marker {
    const KIND: &'static str = "marker";

    fn id(&self) -> String {
        self.id.clone()
    }
}

kit::record_kind!(Marker);

fn creation(id: &str) -> Transaction {
    let mut writes = Transaction::default();
    writes.create(&Marker { id: id.to_owned() });
    writes
}

#[tokio::test(start_paused = true)]
async fn deposed_leader_neither_writes_nor_answers_with_what_it_read() {
    let env = memory::env(924);
    let dev = formed(&env, false).await;
    // The group into which it writes after its read, if any.
    for written in [Some(1), Some(0), None] {
        let node = &dev.nodes()[addresses_leader_last(&dev).await.1];
        let store = node.store();
        let replica = node.cells().serving_replica(CellId(1)).unwrap();
        let deciding = async {
            store.get::<Marker>(1, "late").await?;
            replica.group.transfer_leadership().await.unwrap();
            sleep(Duration::from_secs(2)).await;
            if let Some(group) = written {
                store.commit(group, creation("late")).await?;
            }
            Ok(())
        };
        let refused = store.as_leader("test", 1, deciding).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::NotLeader, "{written:?}");
        assert!(store.get::<Marker>(written.unwrap_or(1), "late").await.unwrap().is_none());
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn one_round_trip_makes_every_group_current_at_a_follower() {
    let env = memory::env(932);
    let (dev, _, _) = distant_sites(&env).await;
    let [sha, fra, _] = dev.nodes() else { panic!("three nodes") };
    let (writer, reader) = (fra.store(), sha.store());

    // Shanghai has not applied Frankfurt's write yet when it is acknowledged.
    let mut groups = writer.groups();
    let own_cell = writer.led_groups().into_iter().map(|led| led.0).max().unwrap();
    groups.sort_by_key(|group| *group == own_cell);
    for group in &groups {
        writer.commit(*group, creation("new")).await.unwrap();
    }

    let read_all = async || {
        for group in groups.iter().rev() {
            assert!(reader.get::<Marker>(*group, "new").await.unwrap().is_some(), "{group}");
        }
    };
    Scope::background("test").run(read_all()).await;

    // Now that no record is newer than the barrier, one barrier is enough.
    let started = Instant::now();
    Scope::background("test").run(read_all()).await;
    assert!(started.elapsed() < Duration::from_millis(240), "{:?}", started.elapsed());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn leader_without_a_quorum_passes_no_barrier() {
    let env = memory::env(933);
    let (dev, _, _) = distant_sites(&env).await;
    let [sha, fra, iad] = dev.nodes() else { panic!("three nodes") };
    let store = sha.store();
    let cell = store.led_groups().into_iter().map(|led| led.0).max().unwrap();
    tokio::join!(fra.kill(), iad.kill());

    Scope::background("test").run(store.get::<Marker>(cell, "any")).await.unwrap_err();
    sha.kill().await;
}

#[tokio::test(start_paused = true)]
async fn each_of_500_writes_a_second_commits_in_one_round_trip() {
    let env = memory::env(926);
    let (dev, _, _) = distant_sites(&env).await;
    // Shanghai is 220 ms from both other sites.
    let store = dev.nodes()[0].store();
    let cell = store.led_groups().into_iter().map(|led| led.0).max().unwrap();
    let write = async |number: u64| {
        sleep(Duration::from_millis(2 * number)).await;
        let started = Instant::now();
        store.commit(cell, creation(&number.to_string())).await.unwrap();
        started.elapsed()
    };
    let waits = futures::future::join_all((0..300).map(write)).await;
    let longest = waits.into_iter().max().unwrap();
    assert!(longest < Duration::from_millis(240), "{longest:?}");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn waiting_transactions_share_the_next_entry_and_fail_alone() {
    let env = memory::env(925);
    let dev = formed(&env, false).await;
    sleep(FRESHEN).await;
    let store = dev.nodes()[0].store();
    let commit = async |id: &str, may_wait: bool| {
        let mut writes = creation(id);
        if may_wait {
            writes.may_wait();
        } else {
            sleep(Duration::from_millis(100)).await;
        }
        store.commit(1, writes).await.unwrap()
    };

    let started = Instant::now();
    let (a, b, urgent) = tokio::join!(commit("a", true), commit("b", true), commit("c", false));
    assert!(a.is_some() && a == b && a == urgent, "{a:?} {b:?} {urgent:?}");
    assert!(started.elapsed() < Duration::from_millis(200));

    let (repeated, new, urgent) =
        tokio::join!(commit("a", true), commit("d", true), commit("e", false));
    assert!(repeated.is_none() && new.is_some() && urgent.is_some());

    let (first, second) = tokio::join!(commit("f", true), commit("f", false));
    assert!(first.is_some() && second.is_none(), "{first:?} {second:?}");
    assert!(commit("alone", true).await.is_some());
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn inviting_many_people_from_a_distant_site_fits_in_a_clients_timeout() {
    let env = memory::env(931);
    let (dev, mut admin, _) = distant_sites(&env).await;
    let invitee = |number| auth::v1::Invitee {
        email: format!("agent{number}@example.com"),
        ..Default::default()
    };
    let request = auth::v1::InviteUsersRequest {
        people: (0..50).map(invitee).collect(),
        role: proto_api::v1::Role::Agent.into(),
        ..Default::default()
    };
    let (response, waited) = admin.call(&dev.nodes()[1], request).await.unwrap();
    assert!(response.invitations.iter().all(|invitation| invitation.link.is_some()));
    assert!(waited < Duration::from_millis(4_500), "{waited:?}");
}
