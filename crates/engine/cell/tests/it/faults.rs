//! Tests that agents and customers are not penalized for our outages, such as an unreachable edge
//! or a degraded site.
//!
//! Each test covers one rule at the cell's leader. Detecting unreachable edges is tested in
//! `server`, and the effects of entries in `acd`.

use std::time::Duration;

use acd::command::{Accept, Command, Entry, LeaderStarted, LeaseState, OfferRef};
use acd::conversation::Phase;
use testkit::cell::{CellFixture, EDGE, FakeFaults};
use types::ids::{AgentId, CellTime, ConversationId, NodeId, OfferId, Sequence, SiteId};

const OTHER: NodeId = NodeId(3);

fn open_offer(fixture: &CellFixture, id: ConversationId) -> Option<OfferId> {
    fixture.cell.view().with(|cell, _| match &cell.conversation(id)?.phase {
        Phase::Offered(offered) => Some(offered.to[0].id),
        _ => None,
    })
}

/// Returns the number of missed offers counted against an agent across all channels.
fn misses(fixture: &CellFixture, agent: &AgentId) -> u32 {
    let view = fixture.cell.view();
    view.with(|cell, _| {
        let agent = cell.state().agent(agent).expect("the agent is signed in");
        agent.backoffs.iter().map(|pause| pause.misses).sum()
    })
}

fn lease(fixture: &CellFixture, agent: &AgentId) -> LeaseState {
    let view = fixture.cell.view();
    view.with(|cell, _| cell.state().agent(agent).expect("the agent is signed in").lease)
}

/// Creates an offer to an agent whose last heartbeat came through `edge`.
async fn offered(fixture: &CellFixture, edge: NodeId) -> (AgentId, ConversationId) {
    let conversation = fixture.open("anna").await;
    let agent = fixture.eligible_agent(conversation);
    let session = fixture.log_in(&agent).await;
    fixture.cell.heartbeat(&agent, session, edge).expect("the session is current");
    fixture.wait_until(|fixture| open_offer(fixture, conversation).is_some()).await;
    (agent, conversation)
}

/// Lets a 20 s offer expire while the agent sends heartbeats through `EDGE`, and returns the
/// agent's missed offers. Calls `fault` with the agent's site shortly before the expiry.
async fn misses_after(fault: impl FnOnce(&FakeFaults, SiteId)) -> u32 {
    let fixture = CellFixture::new().await;
    let (agent, conversation) = offered(&fixture, EDGE).await;
    let (session, site) = fixture.cell.view().with(|cell, _| {
        let found = cell.state().agent(&agent).expect("the agent exists");
        (found.session.expect("the agent is signed in"), found.site.clone())
    });
    // Send heartbeats late enough that the lease does not revoke the offer before it expires.
    for wait_s in [14, 4] {
        tokio::time::sleep(Duration::from_secs(wait_s)).await;
        fixture.cell.heartbeat(&agent, session, EDGE).expect("the session is current");
    }
    fault(&fixture.faults, site);
    let first = open_offer(&fixture, conversation);
    assert!(first.is_some());
    fixture.wait_until(|fixture| open_offer(fixture, conversation) != first).await;
    assert_eq!(lease(&fixture, &agent), LeaseState::Alive);
    misses(&fixture, &agent)
}

#[tokio::test(start_paused = true)]
async fn offer_expiring_behind_unreachable_edge_is_not_missed() {
    assert_eq!(misses_after(|faults, _| faults.disconnect_edge(EDGE)).await, 0);
    assert_eq!(
        misses_after(|faults, _| faults.disconnect_edge(OTHER)).await,
        1,
        "an outage of another edge does not excuse the miss"
    );
}

#[tokio::test(start_paused = true)]
async fn offer_expiring_at_degraded_site_is_not_missed() {
    assert_eq!(misses_after(FakeFaults::degrade).await, 0);
    let elsewhere = SiteId::new("syd").expect("well formed");
    assert_eq!(
        misses_after(|faults, _| faults.degrade(elsewhere)).await,
        1,
        "an outage of another site does not excuse the miss"
    );
}

#[tokio::test(start_paused = true)]
async fn only_agent_behind_unreachable_edge_becomes_suspect_early() {
    for (cut, expected) in [(EDGE, LeaseState::Suspect), (OTHER, LeaseState::Alive)] {
        let fixture = CellFixture::new().await;
        // A new leader waits three heartbeat intervals before it marks an agent as suspect.
        tokio::time::sleep(Duration::from_secs(15)).await;
        let (agent, _) = offered(&fixture, EDGE).await;
        fixture.faults.disconnect_edge(cut);
        tokio::time::sleep(Duration::from_secs(7)).await;
        assert_eq!(lease(&fixture, &agent), expected);
        assert_eq!(misses(&fixture, &agent), 0);
    }
}

/// Has an agent who is connected through `EDGE` accept an offered conversation.
async fn owned(fixture: &CellFixture) -> (AgentId, ConversationId) {
    let (agent, conversation) = offered(fixture, EDGE).await;
    let view = fixture.cell.view();
    let (session, owner_epoch) = view.with(|cell, _| {
        let session = cell.state().agent(&agent).and_then(|found| found.session);
        let found = cell.conversation(conversation).expect("the conversation is open");
        (session.expect("the agent is signed in"), found.owner_epoch)
    });
    let offer = open_offer(fixture, conversation).expect("the conversation is offered");
    let accept = Command::Accept(Accept {
        request_id: fixture.next_request_id(),
        offer: OfferRef { offer, agent: agent.clone(), session },
        owner_epoch,
    });
    fixture.cell.execute(accept).await.expect("accepted");
    let heartbeat = fixture.cell.heartbeat(&agent, session, EDGE);
    heartbeat.expect("the session is current");
    (agent, conversation)
}

#[tokio::test(start_paused = true)]
async fn agent_behind_unreachable_edge_keeps_work_for_15_seconds() {
    let fixture = CellFixture::new().await;
    // A new leader waits three heartbeat intervals before it marks an agent as suspect.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let (agent, conversation) = owned(&fixture).await;
    fixture.faults.disconnect_edge(EDGE);
    let owner = |fixture: &CellFixture| {
        let view = fixture.cell.view();
        view.with(|cell, _| {
            let found = cell.conversation(conversation);
            found.and_then(|found| match &found.phase {
                Phase::Active(active) => Some(active.agent.clone()),
                _ => None,
            })
        })
    };
    tokio::time::sleep(Duration::from_millis(14_900)).await;
    assert_eq!(owner(&fixture).as_ref(), Some(&agent));
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(lease(&fixture, &agent), LeaseState::Lost);
    assert_eq!(owner(&fixture), None);
}

#[tokio::test(start_paused = true)]
async fn customer_behind_unreachable_edge_gets_longer_grace_period() {
    for (cut, our_fault) in [(EDGE, true), (OTHER, false)] {
        let fixture = CellFixture::new().await;
        let conversation = fixture.open("anna").await;
        let attached =
            fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
        fixture.faults.disconnect_edge(cut);
        drop(attached);
        let gone = |fixture: &CellFixture| {
            fixture
                .cell
                .view()
                .with(|cell, _| cell.conversation(conversation).and_then(|found| found.disconnect))
        };
        fixture.wait_until(|fixture| gone(fixture).is_some()).await;
        assert_eq!(gone(&fixture).map(|gone| gone.our_fault), Some(our_fault));
    }
}

fn is_closed(fixture: &CellFixture, id: ConversationId) -> bool {
    let view = fixture.cell.view();
    view.with(|cell, _| cell.conversation(id).is_none_or(|found| found.phase.is_over()))
}

fn disconnected_since(fixture: &CellFixture, id: ConversationId) -> Option<CellTime> {
    let view = fixture.cell.view();
    view.with(|cell, _| Some(cell.conversation(id)?.disconnect?.at))
}

/// Removes the quorum for `seconds`, then restores it.
async fn without_a_quorum(fixture: &CellFixture, seconds: u64) {
    fixture.group.quorum(false);
    fixture.wait_until(|fixture| !fixture.cell.is_serving()).await;
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    fixture.group.quorum(true);
    fixture.wait_until(|fixture| fixture.cell.is_serving()).await;
}

#[tokio::test(start_paused = true)]
async fn quorum_outage_does_not_penalize_agents_or_customers() {
    let fixture = CellFixture::new().await;
    // This customer disconnects first. When the quorum is lost, 100 s of the 120 s grace period
    // have passed.
    let disconnected = fixture.open("bert").await;
    drop(fixture.cell.attach(disconnected, Sequence(0), false, EDGE).await);
    fixture.wait_until(|fixture| disconnected_since(fixture, disconnected).is_some()).await;
    tokio::time::sleep(Duration::from_secs(100)).await;
    let (agent, conversation) = offered(&fixture, EDGE).await;
    let offer = open_offer(&fixture, conversation);
    without_a_quorum(&fixture, 90).await;
    let started = fixture.group.leader_started_entries();
    let lapse_ms = started.last().map(|started| started.without_leader_ms);
    assert_eq!(started.len(), 2, "one barrier for the term and one for the restored quorum");
    assert!(lapse_ms.is_some_and(|ms| (90_000..92_000).contains(&ms)), "{lapse_ms:?}");
    for second in 0..14 {
        assert_eq!(lease(&fixture, &agent), LeaseState::Alive, "second {second}");
        assert_eq!(open_offer(&fixture, conversation), offer, "second {second}");
        assert!(!is_closed(&fixture, disconnected), "second {second}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(misses(&fixture, &agent), 0);
    tokio::time::sleep(Duration::from_secs(6)).await;
    let silent = lease(&fixture, &agent);
    assert_eq!(
        silent,
        LeaseState::Suspect,
        "silence is measured from when the quorum was restored"
    );
    tokio::time::sleep(Duration::from_secs(94)).await;
    assert!(!is_closed(&fixture, disconnected), "the grace period restarts in full");
    fixture.wait_until(|fixture| is_closed(fixture, disconnected)).await;
}

#[tokio::test(start_paused = true)]
async fn no_timeouts_fire_without_confirmed_quorum() {
    let fixture = CellFixture::new().await;
    let (agent, conversation) = offered(&fixture, EDGE).await;
    let attached =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    tokio::time::sleep(Duration::from_secs(1)).await;
    fixture.group.quorum(false);
    fixture.wait_until(|fixture| !fixture.cell.is_serving()).await;
    drop(attached);
    let before = fixture.group.proposals_received();
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(
        fixture.group.proposals_received(),
        before,
        "no tick, lease or presence entry is proposed"
    );
    assert_eq!(lease(&fixture, &agent), LeaseState::Alive);
}

#[tokio::test(start_paused = true)]
async fn customer_disconnected_during_election_gets_ten_minutes() {
    let fixture = CellFixture::new().await;
    let conversation = fixture.open("anna").await;
    let attached =
        fixture.cell.attach(conversation, Sequence(0), false, EDGE).await.expect("attached");
    let is_in_state = |fixture: &CellFixture| {
        let view = fixture.cell.view();
        view.with(|cell, _| {
            let found = cell.conversation(conversation);
            found.is_some_and(|found| found.attached_once && found.disconnect.is_none())
        })
    };
    fixture.wait_until(is_in_state).await;
    fixture.group.follow(2, None);
    fixture.wait_until(|fixture| !fixture.cell.is_serving()).await;
    drop(attached);
    tokio::time::sleep(Duration::from_secs(5)).await;
    fixture.group.lead(3);
    fixture.wait_until(|fixture| fixture.cell.is_serving()).await;
    tokio::time::sleep(Duration::from_secs(599)).await;
    assert!(!is_closed(&fixture, conversation), "ten minutes have not passed");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(
        is_closed(&fixture, conversation),
        "ten minutes plus the reconnect grace period have passed"
    );
}

/// Returns the first entry proposed by a node that starts with an hour-old log and is elected after
/// 10 s. If `had_leader` is true, another leader replicates an entry to it first.
async fn first_entry_after_a_restart(had_leader: bool) -> LeaderStarted {
    let entry = |at: u64, wall_ms| {
        let first = LeaderStarted { wall_ms, without_leader_ms: 0, after_restart_of_all: false };
        codec::cell::encode_entry(&Entry {
            at: CellTime(at),
            wall_ms,
            command: Command::LeaderStarted(first),
            txn: None,
        })
    };
    let fixture = CellFixture::before_any_leader(|group| {
        group.inject(&entry(5_000, 1_000));
        // The vote from before the restart names the leader at that time.
        group.follow(4, Some(7));
    });
    tokio::time::sleep(Duration::from_secs(4)).await;
    if had_leader {
        fixture.group.inject(&entry(9_000, 2_000));
    }
    tokio::time::sleep(Duration::from_secs(6)).await;
    // The node is elected but not yet confirmed, so it names itself as the leader.
    fixture.group.follow(5, Some(1));
    tokio::time::sleep(Duration::from_millis(50)).await;
    fixture.group.lead(5);
    fixture.wait_for_config().await;
    fixture.group.leader_started_entries()[0]
}

#[tokio::test(start_paused = true)]
async fn vote_from_before_restart_is_not_leader_contact() {
    assert!(first_entry_after_a_restart(false).await.after_restart_of_all);
    assert!(!first_entry_after_a_restart(true).await.after_restart_of_all);
}

#[tokio::test(start_paused = true)]
async fn time_without_leader_is_measured_from_last_entry() {
    for (had_leader, expected_ms) in [(false, 10_050), (true, 6_050)] {
        let without_ms = first_entry_after_a_restart(had_leader).await.without_leader_ms;
        assert!(
            (expected_ms..expected_ms + 100).contains(&without_ms),
            "{without_ms} ms, leader contact: {had_leader}"
        );
    }
}
