//! Tests of the tickets of a queue that is removed, or that has lost its agents.

use std::collections::BTreeMap;

use kit::QueueTickets as _;

use crate::edit::service_test::changes;
use crate::fixture_test::{FOREIGN_QUEUE, Fixture, GRACE};
use crate::rules::rules_test::rule;
use crate::v1::{
    GetTicketBacklogRequest, ListRulesRequest, RuleActions, RuleTrigger, TicketStatus as Status,
};
use crate::views::node_test::{self, LEISURE, Node, TRAVEL, ticket};

async fn create_in(fixture: &Fixture, queue: &str) -> String {
    let id = fixture.create(|_| {}).await;
    let moved = changes(|changes| changes.queue = Some(queue.to_owned()));
    fixture.update(&id, |request| request.changes = moved).await.unwrap();
    id
}

async fn name_successor(fixture: &Fixture, queue: &str, successor: &str) {
    let successors = BTreeMap::from([(queue.to_owned(), Some(successor.to_owned()))]);
    fixture.service.set_successors(&successors).await.unwrap();
}

async fn remove(fixture: &Fixture, queue: &str) {
    fixture.edit_routing(|routing| routing.queues.retain(|id, _| id.as_str() != queue));
    fixture.pass(1).await;
    fixture.pass(1).await;
}

#[tokio::test(start_paused = true)]
async fn tickets_of_a_removed_queue_move_to_its_successor_while_they_are_active() {
    let fixture = Fixture::start();
    let open = create_in(&fixture, FOREIGN_QUEUE).await;
    let resolved = create_in(&fixture, FOREIGN_QUEUE).await;
    fixture.move_to(&resolved, Status::Resolved).await;
    assert_eq!(fixture.service.count_unresolved().await.unwrap()[FOREIGN_QUEUE], 1);

    // Nothing moves before the removal, and a change of the settings keeps the successor.
    name_successor(&fixture, FOREIGN_QUEUE, LEISURE).await;
    fixture.configure(|settings| settings.currency = "EUR".to_owned()).await.unwrap();
    fixture.pass(1).await;
    assert_eq!(fixture.ticket(&open).await.queue, FOREIGN_QUEUE);

    remove(&fixture, FOREIGN_QUEUE).await;
    assert_eq!(fixture.ticket(&open).await.queue, LEISURE);
    assert_eq!(fixture.ticket(&resolved).await.queue, FOREIGN_QUEUE);
    assert!(fixture.read(GRACE, &resolved).await.is_err());

    name_successor(&fixture, LEISURE, TRAVEL).await;
    remove(&fixture, LEISURE).await;
    assert_eq!(fixture.move_to(&resolved, Status::Open).await.queue, TRAVEL);
}

#[tokio::test(start_paused = true)]
async fn reopened_ticket_of_a_drained_queue_is_routed_as_a_new_one_unless_the_queue_had_members() {
    let fixture = Fixture::start();
    let default_queue = fixture.ticket(&fixture.create(|_| {}).await).await.queue;
    let queues = [("open", default_queue.as_str()), ("listed", "listed")];
    for (queue, expected) in queues {
        fixture.edit_routing(|routing| {
            let added = routing.queues.entry(queue.parse().unwrap()).or_default();
            added.staff.members.extend((queue == "listed").then(|| GRACE.to_owned()));
        });
        let id = create_in(&fixture, queue).await;
        fixture.move_to(&id, Status::Resolved).await;

        fixture.service.set_successors(&BTreeMap::from([(queue.to_owned(), None)])).await.unwrap();
        remove(&fixture, queue).await;
        assert_eq!(fixture.move_to(&id, Status::Open).await.queue, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_moves_tickets_to_the_successor_of_its_removed_queue() {
    let fixture = Fixture::start();
    let moving = |actions: &mut RuleActions| {
        actions.changes = changes(|changes| changes.queue = Some(FOREIGN_QUEUE.to_owned()));
    };
    fixture.set_rules(vec![rule("Move", RuleTrigger::Created, &[], moving)]).await.unwrap();
    name_successor(&fixture, FOREIGN_QUEUE, LEISURE).await;
    remove(&fixture, FOREIGN_QUEUE).await;

    let id = fixture.create(|_| {}).await;
    assert_eq!(fixture.ticket(&id).await.queue, LEISURE);
    assert!(fixture.call("root", ListRulesRequest {}).await.unwrap().problems.is_empty());
}

#[tokio::test(start_paused = true)]
async fn count_of_unresolved_tickets_is_unknown_while_a_cell_is_down() {
    let fixture = Fixture::start();
    fixture.memory.groups[2].set_quorum(false);
    assert_eq!(fixture.service.count_unresolved().await, None);
}

#[tokio::test(start_paused = true)]
async fn backlog_names_the_queues_whose_tickets_no_agent_sees() {
    let node = Node::start();
    node.set_queue_staff("complaints", node_test::members(&["sam"]));
    let tickets = [
        ticket(1, "removed", |_| {}),
        ticket(2, "removed", |ticket| ticket.assignee = GRACE.to_owned()),
        ticket(3, "city-zh", |_| {}),
        ticket(4, LEISURE, |ticket| ticket.account = "mail-de".to_owned()),
        ticket(5, LEISURE, |_| {}),
        ticket(6, "complaints", |_| {}),
    ];
    node.put(1, tickets).await;

    let backlog = node.call("sam", GetTicketBacklogRequest::default()).await.unwrap();
    let counts = backlog.without_agent.iter().map(|(queue, count)| (queue.as_str(), *count));
    assert_eq!(BTreeMap::from_iter(counts), [("city-zh", 1), (LEISURE, 1), ("removed", 1)].into());
}
