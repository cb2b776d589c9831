//! Tests for agents who pick conversations, in one cell and across cells.

use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, Owned};
use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::{CellPair, WEST};

fn distributed(distribution: Distribution) -> TestAcd {
    TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().distribution = distribution;
    })
}

fn pick_command(acd: &mut TestAcd, conversation: ConversationId, name: &str) -> Pick {
    let request_id = acd.next_request_id();
    Pick { conversation, request_id, agent: agent(name), session: None, cell: None }
}

fn pick(acd: &mut TestAcd, id: ConversationId, name: &str) -> Result<Owned, Refusal> {
    let command = pick_command(acd, id, name);
    match acd.submit(Command::Pick(command))? {
        CommandResult::Owned(owned) => Ok(owned),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pick_queue_offers_only_what_waits_for_an_agent() {
    let mut acd = distributed(Distribution::Pick);
    acd.log_in("ana");
    let id = acd.open("zoe");
    assert_eq!(acd.offered_to(id), None);
    assert_eq!(acd.state().remote_candidates().count(), 0);
    let to_ana = Some(Box::new(AgentTarget::new(agent("ana"), true)));
    let personal = Open { agent: to_ana, ..acd.open_command("yan") };
    let personal = acd.opened(personal).conversation;
    assert_eq!(acd.offered_to(personal).as_deref(), Some("ana"));
}

#[test]
fn first_agent_to_pick_gets_the_conversation_without_being_ready() {
    let mut acd = distributed(Distribution::Pick);
    acd.log_in("ana");
    acd.log_in("ben");
    acd.not_ready("ana");
    let id = acd.open("zoe");
    let owned = pick(&mut acd, id, "ana").unwrap();
    assert_eq!(acd.owner(id).as_deref(), Some("ana"));
    assert_eq!(pick(&mut acd, id, "ana"), Ok(owned));
    assert!(matches!(pick(&mut acd, id, "ben"), Err(Refusal::NotOwner { .. })));
    assert_eq!(acd.state().totals(&queue("sales")).answered, 1);
}

#[test]
fn pick_rescinds_another_agents_offer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.log_in("ben");
    pick(&mut acd, id, "ben").unwrap();
    assert_eq!((acd.used_units("ana"), acd.used_units("ben")), (0, 25));
}

#[test]
fn push_queue_allows_a_pick_only_of_ones_own_offer_or_hold() {
    let mut acd = distributed(Distribution::Push);
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.log_in("ben");
    assert!(matches!(pick(&mut acd, id, "ben"), Err(Refusal::NotAllowed { .. })));
    pick(&mut acd, id, "ana").unwrap();
    acd.hold(id).unwrap();
    pick(&mut acd, id, "ana").unwrap();
    assert!(matches!(acd.phase(id), Phase::Active(_)));
}

#[test]
fn pick_needs_the_skills_and_the_capacity() {
    let mut acd = TestAcd::with(|config| {
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.distribution = Distribution::Pick;
        sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
        let ana = config.agents.get_mut(&agent("ana")).unwrap();
        ana.skills.insert(skill("law"), Level(1));
        ana.capacity = 25;
    });
    acd.log_in("ana");
    acd.log_in("ben");
    let [first, second] = ["zoe", "yan"].map(|customer| acd.open(customer));
    assert!(matches!(pick(&mut acd, first, "ben"), Err(Refusal::AgentNotSkilled { .. })));
    pick(&mut acd, first, "ana").unwrap();
    assert!(matches!(pick(&mut acd, second, "ana"), Err(Refusal::AgentAtCapacity { .. })));
}

#[test]
fn remote_agent_gets_a_picked_conversation_without_an_offer() {
    let mut pair = CellPair::new();
    let id = pair.east.open("zoe");
    pair.west.log_in("ben");
    pair.west.not_ready("ben");
    let command = Pick { cell: Some(WEST), ..pick_command(&mut pair.east, id, "ben") };
    assert_eq!(pair.east.submit(Command::Pick(command)), Ok(CommandResult::Nothing));
    assert!(pair.east.state().is_pick_pending(pair.east.conversation(id), &agent("ben")));
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.owner(id).as_deref(), Some("ben"));
    assert_eq!(pair.west.used_units("ben"), 25);
    let session = pair.east.state().current_session(&agent("ben"), id);
    assert_eq!(session, Some(pair.west.session("ben")));
}
