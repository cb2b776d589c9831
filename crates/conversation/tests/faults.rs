//! Tests that agents and customers are not penalized for our outages, such as an unreachable edge
//! or a degraded site.
//!
//! Each test covers one rule at the cell's leader. Detecting unreachable edges is tested in
//! `server`, and the effects of entries in `acd`.

#[allow(dead_code, reason = "each test file uses only part of the module")]
mod floor;
#[allow(dead_code, reason = "each test file uses only part of the module")]
mod group;

use std::time::Duration;

use domain::cell::command::{Accept, Command, Entry, LeaderStarted, LeaseState, OfferRef};
use domain::cell::conversation::Phase;
use domain::ids::{AgentId, CellTime, ConversationId, NodeId, OfferId, Sequence, SiteId};
use floor::{EDGE, Floor, Lost};

const OTHER: NodeId = NodeId(3);

fn open_offer(floor: &Floor, id: ConversationId) -> Option<OfferId> {
    floor
        .cell
        .view()
        .with(|cell, _| match &cell.conversation(id)?.phase {
            Phase::Offered(offered) => Some(offered.to[0].id),
            _ => None,
        })
}

/// Returns the number of missed offers counted against an agent across all channels.
fn misses(floor: &Floor, agent: &AgentId) -> u32 {
    let view = floor.cell.view();
    view.with(|cell, _| {
        let agent = cell.state().agent(agent).expect("the agent is signed in");
        agent.channels.iter().map(|pause| pause.misses).sum()
    })
}

fn lease(floor: &Floor, agent: &AgentId) -> LeaseState {
    let view = floor.cell.view();
    view.with(|cell, _| cell.state().agent(agent).expect("the agent is signed in").lease)
}

/// Creates an offer to an agent whose last heartbeat came through `edge`.
async fn offered(floor: &Floor, edge: NodeId) -> (AgentId, ConversationId) {
    let conversation = floor.open("anna").await;
    let agent = floor.eligible(conversation);
    let session = floor.log_in(&agent).await;
    floor
        .cell
        .heartbeat(&agent, session, edge)
        .expect("the session is current");
    floor
        .until(|floor| open_offer(floor, conversation).is_some())
        .await;
    (agent, conversation)
}

/// Lets a 20 s offer expire while the agent sends heartbeats through `EDGE`, and returns the
/// agent's missed offers. Calls `fault` with the agent's site shortly before the expiry.
async fn misses_after(fault: impl FnOnce(&Lost, SiteId)) -> u32 {
    let floor = Floor::new().await;
    let (agent, conversation) = offered(&floor, EDGE).await;
    let (session, site) = floor.cell.view().with(|cell, _| {
        let found = cell.state().agent(&agent).expect("the agent exists");
        (found.session.expect("the agent is signed in"), found.site.clone())
    });
    // Send heartbeats late enough that the lease does not revoke the offer before it expires.
    for wait_s in [14, 4] {
        tokio::time::sleep(Duration::from_secs(wait_s)).await;
        floor
            .cell
            .heartbeat(&agent, session, EDGE)
            .expect("the session is current");
    }
    fault(&floor.faults, site);
    let first = open_offer(&floor, conversation);
    assert!(first.is_some());
    floor
        .until(|floor| open_offer(floor, conversation) != first)
        .await;
    assert_eq!(lease(&floor, &agent), LeaseState::Alive);
    misses(&floor, &agent)
}

#[tokio::test(start_paused = true)]
async fn offer_expiring_behind_unreachable_edge_is_not_missed() {
    assert_eq!(misses_after(|lost, _| lost.cut(EDGE)).await, 0);
    assert_eq!(
        misses_after(|lost, _| lost.cut(OTHER)).await,
        1,
        "an outage of another edge does not excuse the miss"
    );
}

#[tokio::test(start_paused = true)]
async fn offer_expiring_at_degraded_site_is_not_missed() {
    assert_eq!(misses_after(Lost::degrade).await, 0);
    let elsewhere = SiteId::new("syd").expect("well formed");
    assert_eq!(
        misses_after(|lost, _| lost.degrade(elsewhere)).await,
        1,
        "an outage of another site does not excuse the miss"
    );
}

#[tokio::test(start_paused = true)]
async fn only_agent_behind_unreachable_edge_becomes_suspect_early() {
    for (cut, expected) in [(EDGE, LeaseState::Suspect), (OTHER, LeaseState::Alive)] {
        let floor = Floor::new().await;
        // A new leader waits three heartbeat intervals before it marks an agent as suspect.
        tokio::time::sleep(Duration::from_secs(15)).await;
        let (agent, _) = offered(&floor, EDGE).await;
        floor.faults.cut(cut);
        tokio::time::sleep(Duration::from_secs(7)).await;
        assert_eq!(lease(&floor, &agent), expected);
        assert_eq!(misses(&floor, &agent), 0);
    }
}

/// Has an agent who is connected through `EDGE` accept an offered conversation.
async fn owned(floor: &Floor) -> (AgentId, ConversationId) {
    let (agent, conversation) = offered(floor, EDGE).await;
    let view = floor.cell.view();
    let (session, owner_epoch) = view.with(|cell, _| {
        let session = cell.state().agent(&agent).and_then(|found| found.session);
        let found = cell.conversation(conversation).expect("the conversation is open");
        (session.expect("the agent is signed in"), found.owner_epoch)
    });
    let offer = open_offer(floor, conversation).expect("the conversation is offered");
    let accept = Command::Accept(Accept {
        request_id: floor.request(),
        offer: OfferRef {
            offer,
            agent: agent.clone(),
            session,
        },
        owner_epoch,
    });
    floor.cell.act(accept).await.expect("accepted");
    let heard = floor.cell.heartbeat(&agent, session, EDGE);
    heard.expect("the session is current");
    (agent, conversation)
}

#[tokio::test(start_paused = true)]
async fn agent_behind_unreachable_edge_keeps_work_for_15_seconds() {
    let floor = Floor::new().await;
    // A new leader waits three heartbeat intervals before it marks an agent as suspect.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let (agent, conversation) = owned(&floor).await;
    floor.faults.cut(EDGE);
    let owner = |floor: &Floor| {
        let view = floor.cell.view();
        view.with(|cell, _| {
            let found = cell.conversation(conversation);
            found.and_then(|found| match &found.phase {
                Phase::Active(active) => Some(active.agent.clone()),
                _ => None,
            })
        })
    };
    tokio::time::sleep(Duration::from_millis(14_900)).await;
    assert_eq!(owner(&floor).as_ref(), Some(&agent));
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(lease(&floor, &agent), LeaseState::Lost);
    assert_eq!(owner(&floor), None);
}

#[tokio::test(start_paused = true)]
async fn customer_behind_unreachable_edge_gets_longer_grace_period() {
    for (cut, our_fault) in [(EDGE, true), (OTHER, false)] {
        let floor = Floor::new().await;
        let conversation = floor.open("anna").await;
        let attached = floor
            .cell
            .attach(conversation, Sequence(0), false, EDGE)
            .await
            .expect("attached");
        floor.faults.cut(cut);
        drop(attached);
        let gone = |floor: &Floor| {
            floor
                .cell
                .view()
                .with(|cell, _| cell.conversation(conversation).and_then(|found| found.gone))
        };
        floor.until(|floor| gone(floor).is_some()).await;
        assert_eq!(gone(&floor).map(|gone| gone.our_fault), Some(our_fault));
    }
}

fn is_closed(floor: &Floor, id: ConversationId) -> bool {
    let view = floor.cell.view();
    view.with(|cell, _| {
        cell.conversation(id)
            .is_none_or(|found| found.phase.is_over())
    })
}

fn gone_since(floor: &Floor, id: ConversationId) -> Option<CellTime> {
    let view = floor.cell.view();
    view.with(|cell, _| Some(cell.conversation(id)?.gone?.at))
}

/// Removes the quorum for `seconds`, then restores it.
async fn without_a_quorum(floor: &Floor, seconds: u64) {
    floor.group.quorum(false);
    floor.until(|floor| !floor.cell.serves()).await;
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    floor.group.quorum(true);
    floor.until(|floor| floor.cell.serves()).await;
}

#[tokio::test(start_paused = true)]
async fn quorum_outage_does_not_penalize_agents_or_customers() {
    let floor = Floor::new().await;
    // This customer disconnects first. When the quorum is lost, 100 s of the 120 s grace period
    // have passed.
    let left = floor.open("bert").await;
    drop(floor.cell.attach(left, Sequence(0), false, EDGE).await);
    floor.until(|floor| gone_since(floor, left).is_some()).await;
    tokio::time::sleep(Duration::from_secs(100)).await;
    let (agent, conversation) = offered(&floor, EDGE).await;
    let offer = open_offer(&floor, conversation);
    without_a_quorum(&floor, 90).await;
    let started = floor.group.started();
    let lapse_ms = started.last().map(|started| started.without_leader_ms);
    assert_eq!(
        started.len(),
        2,
        "one barrier for the term and one for the restored quorum"
    );
    assert!(
        lapse_ms.is_some_and(|ms| (90_000..92_000).contains(&ms)),
        "{lapse_ms:?}"
    );
    for second in 0..14 {
        assert_eq!(lease(&floor, &agent), LeaseState::Alive, "second {second}");
        assert_eq!(open_offer(&floor, conversation), offer, "second {second}");
        assert!(!is_closed(&floor, left), "second {second}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(misses(&floor, &agent), 0);
    tokio::time::sleep(Duration::from_secs(6)).await;
    let silent = lease(&floor, &agent);
    assert_eq!(silent, LeaseState::Suspect, "silence is measured from when the quorum was restored");
    tokio::time::sleep(Duration::from_secs(94)).await;
    assert!(!is_closed(&floor, left), "the grace period restarts in full");
    floor.until(|floor| is_closed(floor, left)).await;
}

#[tokio::test(start_paused = true)]
async fn no_timeouts_fire_without_confirmed_quorum() {
    let floor = Floor::new().await;
    let (agent, conversation) = offered(&floor, EDGE).await;
    let attached = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    tokio::time::sleep(Duration::from_secs(1)).await;
    floor.group.quorum(false);
    floor.until(|floor| !floor.cell.serves()).await;
    drop(attached);
    let before = floor.group.asked();
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(
        floor.group.asked(),
        before,
        "no tick, lease or presence entry is proposed"
    );
    assert_eq!(lease(&floor, &agent), LeaseState::Alive);
}

#[tokio::test(start_paused = true)]
async fn customer_disconnected_during_election_gets_ten_minutes() {
    let floor = Floor::new().await;
    let conversation = floor.open("anna").await;
    let attached = floor
        .cell
        .attach(conversation, Sequence(0), false, EDGE)
        .await
        .expect("attached");
    let is_here = |floor: &Floor| {
        let view = floor.cell.view();
        view.with(|cell, _| {
            let found = cell.conversation(conversation);
            found.is_some_and(|found| found.attached_once && found.gone.is_none())
        })
    };
    floor.until(is_here).await;
    floor.group.follow(2, None);
    floor.until(|floor| !floor.cell.serves()).await;
    drop(attached);
    tokio::time::sleep(Duration::from_secs(5)).await;
    floor.group.lead(3);
    floor.until(|floor| floor.cell.serves()).await;
    tokio::time::sleep(Duration::from_secs(599)).await;
    assert!(!is_closed(&floor, conversation), "ten minutes have not passed");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(
        is_closed(&floor, conversation),
        "ten minutes plus the reconnect grace period have passed"
    );
}

/// Returns the first entry proposed by a node that starts with an hour-old log and is elected after
/// 10 s. If `heard` is true, another leader replicates an entry to it first.
async fn first_entry_after_a_restart(heard: bool) -> LeaderStarted {
    let entry = |at: u64, wall_ms| {
        let first = LeaderStarted {
            wall_ms,
            without_leader_ms: 0,
            after_restart_of_all: false,
        };
        wire::cell::encode_entry(&Entry {
            at: CellTime(at),
            wall_ms,
            command: Command::LeaderStarted(first),
        })
    };
    let floor = Floor::before_any_leader(|group| {
        group.inject(&entry(5_000, 1_000));
        // The vote from before the restart names the leader at that time.
        group.follow(4, Some(7));
    });
    tokio::time::sleep(Duration::from_secs(4)).await;
    if heard {
        floor.group.inject(&entry(9_000, 2_000));
    }
    tokio::time::sleep(Duration::from_secs(6)).await;
    // The node is elected but not yet confirmed, so it names itself as the leader.
    floor.group.follow(5, Some(1));
    tokio::time::sleep(Duration::from_millis(50)).await;
    floor.group.lead(5);
    floor.has_a_plan().await;
    floor.group.started()[0]
}

#[tokio::test(start_paused = true)]
async fn vote_from_before_restart_is_not_leader_contact() {
    assert!(
        first_entry_after_a_restart(false)
            .await
            .after_restart_of_all
    );
    assert!(!first_entry_after_a_restart(true).await.after_restart_of_all);
}

#[tokio::test(start_paused = true)]
async fn time_without_leader_is_measured_from_last_entry() {
    for (heard, expected_ms) in [(false, 10_050), (true, 6_050)] {
        let without_ms = first_entry_after_a_restart(heard).await.without_leader_ms;
        assert!(
            (expected_ms..expected_ms + 100).contains(&without_ms),
            "{without_ms} ms, leader contact: {heard}"
        );
    }
}
