//! Tests that the inbox stream keeps a client's counts and list current, and of what that costs.

use std::collections::BTreeMap;

use futures::future::join_all;
use kit::{CONTROL_GROUP, Transaction};
use platform::Random;

use crate::model::policy::format_id;
use crate::stored::{Notification, SavedViews, TicketRecord};
use crate::v1::{
    InboxFocus, ListTicketViewsRequest, ListTicketsRequest, SetPresenceRequest, Ticket,
    TicketFilter, TicketStatus, TicketView, WatchInboxResponse,
};
use crate::views::node_test::{
    FELIX, GRACE, LEISURE, Node, TRAVEL, Watch, members, mention, private, ticket,
};

/// Opens a stream for Grace, whose client shows one view.
async fn watch_view(node: &Node, view_id: &str) -> Watch {
    let watch = node.watch(GRACE).await;
    let request = SetPresenceRequest {
        stream_id: watch.opening.stream_id.clone(),
        focus: Some(InboxFocus { view_ids: vec![view_id.to_owned()], ..Default::default() }),
        ..Default::default()
    };
    node.call(GRACE, request).await.unwrap();
    watch
}

fn count(watch: &Watch, view_id: &str) -> (u32, bool) {
    let view = watch.views.iter().find(|view| view.view_id == view_id).unwrap();
    (view.count, view.has_more)
}

#[tokio::test(start_paused = true)]
async fn ticket_that_is_not_shown_costs_one_response_with_the_changed_counts() {
    let node = Node::start();
    let mut grace = watch_view(&node, "mine").await;
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    let counts = ["active", "all", "unassigned"].map(|view_id| (view_id.to_owned(), 1));
    let expected = WatchInboxResponse { counts: counts.into(), ..Default::default() };
    assert_eq!(grace.responses(3).await, [expected]);
}

#[tokio::test(start_paused = true)]
async fn counts_of_a_thousand_streams_follow_a_change_within_seconds() {
    let node = Node::start();
    let mut watches = join_all((0..1_000).map(|_| watch_view(&node, "mine"))).await;
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    join_all(watches.iter_mut().map(|watch| watch.read(3))).await;
    let current = watches.iter().filter(|watch| count(watch, "unassigned") == (1, false));
    assert_eq!(current.count(), 1_000);
}

#[tokio::test(start_paused = true)]
async fn personal_view_counts_a_ticket_only_for_the_user_whom_it_names() {
    let node = Node::start();
    let mut watches = [node.watch(GRACE).await, node.watch(FELIX).await];
    let assign = |ticket: &mut Ticket| ticket.assignee = GRACE.to_owned();
    let follow = |ticket: &mut Ticket| ticket.followers = vec![GRACE.to_owned()];

    node.put(1, [ticket(1, TRAVEL, assign)]).await;
    join_all(watches.iter_mut().map(|watch| watch.read(3))).await;
    node.put(1, [ticket(2, TRAVEL, follow)]).await;
    join_all(watches.iter_mut().map(|watch| watch.read(3))).await;
    node.put(1, [mention(2, GRACE)]).await;
    join_all(watches.iter_mut().map(|watch| watch.read(3))).await;

    let views = ["mine", "following", "mentions", "all"];
    let counts = watches.map(|watch| views.map(|view_id| count(&watch, view_id).0));
    assert_eq!(counts, [[1, 1, 1, 2], [0, 0, 0, 2]]);
}

#[tokio::test(start_paused = true)]
async fn large_view_has_an_exact_count_again_once_it_has_shrunk() {
    let node = Node::start();
    node.put(1, (0..400).map(|number| ticket(number, TRAVEL, |_| {}))).await;
    let mut grace = watch_view(&node, "mine").await;
    for (end, expected) in [(150, (100, true)), (290, (100, true)), (370, (30, false))] {
        let assign = |ticket: &mut Ticket| ticket.assignee = FELIX.to_owned();
        node.put(1, (0..end).map(|number| ticket(number, TRAVEL, assign))).await;
        grace.read(6).await;
        assert_eq!(count(&grace, "unassigned"), expected, "{end}");
    }
}

fn pick<T: Copy>(random: &Random, values: &[T]) -> T {
    values[random.below(values.len() as u64) as usize]
}

/// Changes one of a few tickets, its mention of Grace, a queue's members, or a shared view.
async fn change_at_random(node: &Node, random: &Random) {
    use TicketStatus::{New, Open, Pending, Resolved, Snoozed};
    let number = random.below(12);
    let ticket_id = format_id(1, number);
    let mut writes = Transaction::default();
    match random.below(60) {
        0 => node.set_queue_staff(TRAVEL, private(&[FELIX])),
        1 | 2 => node.set_queue_staff(TRAVEL, members(&[GRACE, FELIX])),
        3 => {
            let filter =
                Some(TicketFilter { mine: pick(random, &[true, false]), ..Default::default() });
            let views =
                vec![TicketView { view_id: "shared-1".to_owned(), filter, ..Default::default() }];
            node.put(
                CONTROL_GROUP,
                [SavedViews { owner: "shared".to_owned(), views, searches: Vec::new() }],
            )
            .await;
        }
        4..10 => _ = writes.delete::<TicketRecord>(&ticket_id),
        10..16 => _ = writes.delete::<Notification>(&format!("{ticket_id}/{GRACE}")),
        16..22 => _ = writes.put(&mention(number, GRACE)),
        _ => {
            let record = ticket(number, pick(random, &[TRAVEL, TRAVEL, LEISURE]), |ticket| {
                ticket.set_status(pick(random, &[New, Open, Pending, Snoozed, Resolved]));
                ticket.assignee = pick(random, &["", "", GRACE, FELIX]).to_owned();
                ticket.problem = pick(random, &[true, false]);
                let sla = ticket.sla.get_or_insert_default();
                sla.breached = pick(random, &[true, false]);
                sla.due_wall_ms = pick(random, &[0, u64::from(u32::MAX) << 10]);
            });
            writes.put(&record);
        }
    }
    node.context.store.commit(1, writes).await.unwrap().unwrap();
}

/// Reads Grace's active tickets, by ID.
async fn read_list(node: &Node) -> BTreeMap<String, Ticket> {
    let request = ListTicketsRequest { view_id: "active".to_owned(), ..Default::default() };
    let tickets = node.call(GRACE, request).await.unwrap().tickets;
    tickets.into_iter().map(|ticket| (ticket.ticket_id.clone(), ticket)).collect()
}

/// Applies the next seconds of a stream to the list, as a client does.
async fn follow(node: &Node, watch: &mut Watch, list: &mut BTreeMap<String, Ticket>, seconds: u64) {
    let response = watch.read(seconds).await;
    for update in response.updates {
        match update.ticket.filter(|_| update.view_ids.iter().any(|id| id == "active")) {
            Some(ticket) => list.insert(update.ticket_id, ticket),
            None => list.remove(&update.ticket_id),
        };
    }
    if response.reset {
        *list = read_list(node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn old_state_and_the_responses_equal_a_fresh_read() {
    for seed in 0..4 {
        let random = Random::from_seed(seed);
        let first = Node::start();
        let second = first.start_second();
        let mut grace = watch_view(if seed < 2 { &first } else { &second }, "active").await;
        let mut list = BTreeMap::new();
        for round in 0..15 {
            for _ in 0..20 {
                change_at_random(&first, &random).await;
                follow(&first, &mut grace, &mut list, pick(&random, &[0, 0, 0, 1])).await;
            }
            follow(&first, &mut grace, &mut list, 12).await;
            let views = first.call(GRACE, ListTicketViewsRequest {}).await.unwrap().views;
            assert_eq!(grace.views, views, "seed {seed}, round {round}");
            assert_eq!(list, read_list(&first).await, "seed {seed}, round {round}");
        }
    }
}
