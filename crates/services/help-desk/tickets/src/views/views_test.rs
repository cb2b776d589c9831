//! Tests of who sees a ticket, and of the standard views under a backlog.

use kit::Entity as _;

use crate::stored::TicketRecord;
use crate::v1::{
    Compensation, CompensationState, ListTicketsRequest, TicketChannel, TicketConditions,
    TicketFilter, TicketSla, TicketStatus,
};
use crate::views::node_test::{
    FELIX, GRACE, LEISURE, Node, OLIVIA, TRAVEL, mention, number_of, ticket,
};

fn involving(user: &str, record: TicketRecord) -> TicketRecord {
    TicketRecord { involved: vec![user.to_owned()], ..record }
}

fn oldest_first() -> TicketFilter {
    TicketFilter { oldest_first: true, ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn agent_sees_their_queues_and_the_tickets_that_involve_them() {
    let node = Node::start();
    let tickets = [
        ticket(1, TRAVEL, |_| {}),
        ticket(2, LEISURE, |_| {}),
        ticket(3, "account-en", |_| {}),
        ticket(4, "", |_| {}),
        ticket(5, LEISURE, |ticket| ticket.assignee = GRACE.to_owned()),
        involving(GRACE, ticket(6, LEISURE, |_| {})),
        involving(GRACE, ticket(7, TRAVEL, |_| {})),
        involving(GRACE, ticket(8, TRAVEL, |ticket| ticket.account = "mail-de".to_owned())),
    ];
    node.put(1, tickets).await;
    assert_eq!(node.list(GRACE, "active").await, [7, 6, 5, 4, 3, 1]);
    assert_eq!(node.list_with(GRACE, "active", oldest_first()).await, [1, 3, 4, 5, 6, 7]);
    assert_eq!(node.count(GRACE, "active").await, (6, false));
    assert_eq!(node.list(OLIVIA, "active").await, [6, 5, 2]);
    assert_eq!(node.list("sam", "active").await.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn tickets_that_no_agent_can_serve_are_shown_only_to_supervisors() {
    let node = Node::start();
    let tickets = [
        ticket(1, "removed", |_| {}),
        ticket(2, "city-zh", |_| {}),
        ticket(3, LEISURE, |ticket| ticket.account = "mail-de".to_owned()),
        ticket(4, "", |ticket| ticket.account = "removed".to_owned()),
        involving(GRACE, ticket(5, "removed", |_| {})),
    ];
    node.put(1, tickets).await;
    assert!(node.list(FELIX, "unassigned").await.is_empty());
    assert_eq!(node.list(GRACE, "unassigned").await, [5]);
    assert_eq!(node.list("sam", "unassigned").await, [5, 4, 3, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn members_see_their_queues_and_involvement_opens_no_private_one() {
    let node = Node::start();
    node.set_queue_staff("billing", crate::views::node_test::members(&[GRACE]));
    node.set_queue_staff("legal", crate::views::node_test::private(&[GRACE]));
    let assign = |ticket: &mut crate::v1::Ticket| ticket.assignee = OLIVIA.to_owned();
    let tickets =
        [ticket(1, "billing", |_| {}), ticket(2, "billing", assign), ticket(3, "legal", assign)];
    node.put(1, tickets).await;
    assert_eq!(node.list(GRACE, "active").await, [3, 2, 1]);
    assert_eq!(node.list(OLIVIA, "active").await, [2]);
}

#[tokio::test(start_paused = true)]
async fn standard_views_select_by_assignee_status_bot_and_mention() {
    let node = Node::start();
    let assigned = |number, status| {
        ticket(number, TRAVEL, |ticket| {
            ticket.assignee = GRACE.to_owned();
            ticket.set_status(status);
        })
    };
    let tickets = [
        ticket(1, TRAVEL, |_| {}),
        ticket(2, TRAVEL, |ticket| ticket.with_bot = true),
        assigned(3, TicketStatus::Open),
        assigned(4, TicketStatus::Pending),
        assigned(5, TicketStatus::Snoozed),
        assigned(6, TicketStatus::Resolved),
        ticket(7, TRAVEL, |ticket| ticket.set_status(TicketStatus::Merged)),
    ];
    node.put(1, tickets).await;
    node.put(1, [mention(6, GRACE), mention(1, FELIX)]).await;
    let expected: [(&str, &[u64]); 8] = [
        ("mine", &[3]),
        ("unassigned", &[1]),
        ("mentions", &[6]),
        ("snoozed", &[5]),
        ("pending", &[4]),
        ("active", &[5, 4, 3, 2, 1]),
        ("resolved", &[6]),
        ("all", &[7, 6, 5, 4, 3, 2, 1]),
    ];
    for (view, numbers) in expected {
        assert_eq!(node.list(GRACE, view).await, numbers, "{view}");
        assert_eq!(node.count(GRACE, view).await, (numbers.len() as u32, false), "{view}");
    }
}

/// Stores overdue tickets: ten in a small queue, between older and newer mails of another.
async fn start_with_backlog() -> Node {
    let node = Node::start();
    let tickets = (1..=3_000).map(|number| {
        let queue = if (1_501..=1_510).contains(&number) { TRAVEL } else { LEISURE };
        ticket(number, queue, |ticket| {
            ticket.set_channel(TicketChannel::Email);
            ticket.sla =
                Some(TicketSla { breached: true, due_wall_ms: number, ..Default::default() });
        })
    });
    node.put(1, tickets).await;
    node
}

#[tokio::test(start_paused = true)]
async fn small_queue_is_on_the_first_page_despite_a_backlog() {
    let node = start_with_backlog().await;
    let ascending = Vec::from_iter(1_501..=1_510);
    let descending = Vec::from_iter((1_501..=1_510).rev());
    for node in [&node, &node.start_second()] {
        for view in ["unassigned", "active", "breached", "all"] {
            assert_eq!(node.list(GRACE, view).await, descending, "{view}");
            assert_eq!(node.list_with(GRACE, view, oldest_first()).await, ascending, "{view}");
            assert_eq!(node.count(GRACE, view).await, (10, false), "{view}");
        }
        assert_eq!(node.list(GRACE, "due").await, ascending);
        assert_eq!(node.count(OLIVIA, "unassigned").await, (100, true));
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_chat_comes_before_the_backlog_in_both_orders() {
    let node = start_with_backlog().await;
    node.put(1, [ticket(2_000, LEISURE, |ticket| ticket.live = true)]).await;
    assert_eq!(node.list(OLIVIA, "unassigned").await[..2], [2_000, 3_000]);
    assert_eq!(node.list_with(OLIVIA, "unassigned", oldest_first()).await[..2], [2_000, 1]);
}

#[tokio::test(start_paused = true)]
async fn request_narrows_a_view_by_queue_or_channel() {
    let node = start_with_backlog().await;
    node.put(1, [ticket(5, LEISURE, |ticket| ticket.set_channel(TicketChannel::Chat))]).await;
    let narrowed = |conditions| TicketFilter { conditions: Some(conditions), ..Default::default() };
    let by_queue = TicketConditions { queues: vec![TRAVEL.to_owned()], ..Default::default() };
    assert_eq!(node.list_with("sam", "unassigned", narrowed(by_queue)).await.len(), 10);
    let chats =
        TicketConditions { channels: vec![TicketChannel::Chat.into()], ..Default::default() };
    assert_eq!(node.list_with("sam", "unassigned", narrowed(chats)).await, [5]);
}

#[tokio::test(start_paused = true)]
async fn every_part_of_a_filter_narrows_a_view() {
    let node = Node::start();
    let special = ticket(2, TRAVEL, |ticket| {
        ticket.assignee = GRACE.to_owned();
        ticket.problem_id = "T1-9".to_owned();
        ticket.live = true;
        ticket.tier = 2;
        ticket.set_status(TicketStatus::Open);
    });
    let resolved = ticket(3, TRAVEL, |other| {
        *other = crate::v1::Ticket { ticket_id: "T1-3".to_owned(), ..special.ticket().clone() };
        other.set_status(TicketStatus::Resolved);
    });
    node.put(1, [ticket(1, TRAVEL, |ticket| ticket.with_bot = true), special, resolved]).await;

    let parts: [fn(&mut TicketFilter); 8] = [
        |filter| (filter.account, filter.customer) = ("mail-us".into(), "customer-2".into()),
        |filter| filter.assignee = Some(GRACE.to_owned()),
        |filter| filter.mine = true,
        |filter| filter.problem_id = "t1-9".to_owned(),
        |filter| filter.live = true,
        |filter| filter.escalated = true,
        |filter| filter.without_bot = true,
        |filter| filter.conditions.get_or_insert_default().push_statuses(TicketStatus::Open),
    ];
    for set in parts {
        let mut filter = TicketFilter::default();
        set(&mut filter);
        assert_eq!(node.list_with(GRACE, "active", filter.clone()).await, [2], "{filter:?}");
    }

    let filter = Some(TicketFilter { assignee: Some(GRACE.to_owned()), ..Default::default() });
    let request = ListTicketsRequest { view_id: "unassigned".into(), filter, ..Default::default() };
    let refused = node.call(GRACE, request).await.err();
    assert_eq!(refused, Some(proto_api::v1::ErrorReason::FieldInvalid));
}

#[tokio::test(start_paused = true)]
async fn own_tickets_are_paged_by_age() {
    let node = Node::start();
    let own = (1..=5).map(|number| {
        ticket(number, LEISURE, |ticket| {
            ticket.assignee = GRACE.to_owned();
            ticket.updated_wall_ms = number % 3;
        })
    });
    node.put(1, own).await;
    let mut request = ListTicketsRequest {
        view_id: "mine".to_owned(),
        filter: Some(oldest_first()),
        page_size: 2,
        ..Default::default()
    };
    for expected in [&[1, 2][..], &[3, 4], &[5]] {
        let page = node.call(GRACE, request.clone()).await.unwrap();
        let numbers = page.tickets.iter().map(|ticket| number_of(&ticket.ticket_id));
        assert_eq!(Vec::from_iter(numbers), expected);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");
}

#[tokio::test(start_paused = true)]
async fn own_tickets_in_a_hidden_queue_are_listed_however_many_they_are() {
    let node = Node::start();
    let assign = |ticket: &mut crate::v1::Ticket| ticket.assignee = GRACE.to_owned();
    node.put(1, (1..=510).map(|number| ticket(number, LEISURE, assign))).await;
    assert_eq!(node.list_with(GRACE, "active", oldest_first()).await[..2], [1, 2]);
}

#[test]
fn ticket_in_every_dimension_stays_within_the_limit_of_keys() {
    let mut record = ticket(1, TRAVEL, |ticket| {
        ticket.assignee = GRACE.to_owned();
        ticket.tags = (0..crate::model::check::TAGS_MAX).map(|tag| tag.to_string()).collect();
        ticket.sla = Some(TicketSla { breached: true, due_wall_ms: 1, ..Default::default() });
        let state = CompensationState::Pending.into();
        ticket.compensations = vec![Compensation { state, ..Default::default() }];
        ticket.with_supervisor = true;
        ticket.problem = true;
        ticket.parent_id = "T1-2".to_owned();
        ticket.problem_id = "T1-3".to_owned();
    });
    record.involved = (0..50).map(|user| user.to_string()).collect();
    record.cause = "rule".to_owned();
    let keys = record.index_keys().len() + record.unique_keys().len();
    assert!(keys <= records::limits::INDEX_KEYS_MAX, "{keys}");
}
