//! Tests of lists over many tickets.

use kit::Transaction;
use proto_api::v1::{ErrorReason, Priority};

use crate::fixture_test::{FELIX, Fixture, GRACE};
use crate::model::policy::format_id;
use crate::stored::TicketRecord;
use crate::v1::{
    ListTicketsRequest, Ticket, TicketConditions, TicketFilter, TicketOrder, TicketSla,
    TicketStatus,
};

/// Stores tickets in two cells and all statuses. Every 500th is urgent, and their order is that of
/// their subjects.
async fn fill(fixture: &Fixture, count: u64) {
    for cell in [1, 2] {
        let numbers =
            Vec::from_iter((0..count).filter(|number| 1 + (number % 3 / 2) as u32 == cell));
        for numbers in numbers.chunks(500) {
            let mut writes = Transaction::default();
            for number in numbers {
                let ticket = Ticket {
                    ticket_id: format_id(cell, *number),
                    account: "web-us".to_owned(),
                    customer: format!("customer-{number}"),
                    subject: number.to_string(),
                    assignee: ["", GRACE, FELIX, "sam"][*number as usize % 4].to_owned(),
                    status: [1, 2, 3, 4, 6, 7][(number / 7 % 6) as usize],
                    priority: if number % 500 == 0 { Priority::Urgent } else { Priority::Normal }
                        .into(),
                    created_wall_ms: *number,
                    updated_wall_ms: *number,
                    ..Ticket::default()
                };
                writes.put(&TicketRecord { ticket: Some(ticket), ..TicketRecord::default() });
            }
            fixture.service.context.store.commit(cell, writes).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pages_merge_cells_and_statuses_without_gaps_or_repeats() {
    let fixture = Fixture::start();
    fill(&fixture, 7_000).await;
    let priorities = vec![Priority::Urgent.into()];
    let urgent = TicketFilter {
        conditions: Some(TicketConditions { priorities, ..Default::default() }),
        ..Default::default()
    };
    let mine = TicketFilter { mine: true, ..Default::default() };
    for (filter, page_size, (first, step)) in [(urgent, 100, (0, 500)), (mine, 100, (1, 4))] {
        let mut request =
            ListTicketsRequest { filter: Some(filter), page_size, ..Default::default() };
        let mut found = Vec::new();
        let mut pages = 0;
        while pages == 0 || !request.page_token.is_empty() {
            let page = fixture.call(GRACE, request.clone()).await.unwrap();
            found.extend(page.tickets.iter().map(|ticket| ticket.subject.parse::<u32>().unwrap()));
            (request.page_token, pages) = (page.next_page_token, pages + 1);
        }
        assert_eq!(found, Vec::from_iter((first..7_000).step_by(step).rev()));
        assert!(pages > 1, "a scan is bounded");
    }
    fixture.memory.groups[2].set_quorum(false);
    let page = fixture.call(GRACE, ListTicketsRequest::default()).await.unwrap();
    assert_eq!((page.tickets.len(), &page.missing_cells[..]), (50, &["c2".to_owned()][..]));
}

/// Stores a ticket in one of two cells. Tickets have the same times in threes, so that pages end in ties.
async fn put(fixture: &Fixture, number: u64, change: fn(&mut Ticket)) {
    let cell = 1 + (number % 2) as u32;
    let wall_ms = 1_000 + number / 3;
    let mut ticket = Ticket {
        ticket_id: format_id(cell, number),
        account: "web-us".to_owned(),
        subject: number.to_string(),
        status: TicketStatus::Open.into(),
        created_wall_ms: wall_ms,
        updated_wall_ms: wall_ms,
        sla: Some(TicketSla { due_wall_ms: wall_ms, ..Default::default() }),
        ..Ticket::default()
    };
    change(&mut ticket);
    let mut writes = Transaction::default();
    writes.put(&TicketRecord { ticket: Some(ticket), ..TicketRecord::default() });
    fixture.service.context.store.commit(cell, writes).await.unwrap();
}

/// Returns a request for pages of two in each order.
fn every_order() -> Vec<ListTicketsRequest> {
    let filters = [
        TicketFilter::default(),
        TicketFilter { oldest_first: true, ..Default::default() },
        TicketFilter { by_due_time: true, ..Default::default() },
    ];
    let mut requests = Vec::new();
    for order in [TicketOrder::Unspecified, TicketOrder::Created, TicketOrder::Inbox] {
        requests.extend(filters.iter().map(|filter| ListTicketsRequest {
            filter: Some(filter.clone()),
            order: order.into(),
            page_size: 2,
            ..Default::default()
        }));
    }
    requests
}

/// Adds the numbers on a page to `found`, and moves the request to the next page.
async fn turn_page(fixture: &Fixture, request: &mut ListTicketsRequest, found: &mut Vec<u64>) {
    let page = fixture.call(GRACE, request.clone()).await.unwrap();
    found.extend(page.tickets.iter().map(|ticket| ticket.subject.parse::<u64>().unwrap()));
    request.page_token = page.next_page_token;
}

#[tokio::test(start_paused = true)]
async fn tickets_that_change_between_pages_appear_once_in_every_order() {
    let changes: [fn(&mut Ticket); 4] = [
        |ticket| ticket.updated_wall_ms = 5_000,
        |ticket| ticket.live = true,
        |ticket| ticket.sla.get_or_insert_default().due_wall_ms = 1,
        |ticket| ticket.sla.get_or_insert_default().due_wall_ms = 5_000,
    ];
    let fixture = Fixture::start();
    for mut request in every_order() {
        for change in changes {
            for number in 0..8 {
                put(&fixture, number, |_| {}).await;
            }
            let mut found = Vec::new();
            turn_page(&fixture, &mut request, &mut found).await;
            put(&fixture, 0, change).await;
            put(&fixture, 7, change).await;
            while !request.page_token.is_empty() {
                turn_page(&fixture, &mut request, &mut found).await;
            }
            found.sort_unstable();
            assert_eq!(found, Vec::from_iter(0..8), "{request:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn list_does_not_end_without_a_cell_that_missed_pages() {
    let fixture = Fixture::start();
    for number in 0..8 {
        put(&fixture, number, |_| {}).await;
    }
    for mut request in every_order() {
        let mut found = Vec::new();
        turn_page(&fixture, &mut request, &mut found).await;
        fixture.memory.groups[2].set_quorum(false);
        while fixture.call(GRACE, request.clone()).await.is_ok() {
            turn_page(&fixture, &mut request, &mut found).await;
            assert_ne!(request.page_token, "");
        }
        fixture.memory.groups[2].set_quorum(true);
        while !request.page_token.is_empty() {
            turn_page(&fixture, &mut request, &mut found).await;
        }
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter(0..8), "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ticket_comes_with_more_subtasks_than_a_page_has() {
    let fixture = Fixture::start();
    put(&fixture, 2, |_| {}).await;
    for number in 2..122 {
        put(&fixture, 2 * number, |ticket| ticket.parent_id = format_id(1, 2)).await;
    }
    assert_eq!(fixture.read(GRACE, &format_id(1, 2)).await.unwrap().subtasks.len(), 120);
}

#[tokio::test(start_paused = true)]
async fn standard_views_return_a_full_page() {
    let fixture = Fixture::start();
    fill(&fixture, 700).await;
    for view_id in ["mine", "unassigned", "active", "pending", "resolved", "all"] {
        let request = ListTicketsRequest { view_id: view_id.to_owned(), ..Default::default() };
        assert_eq!(fixture.call(GRACE, request).await.unwrap().tickets.len(), 50);
    }
}

#[tokio::test(start_paused = true)]
async fn forged_token_and_long_query_are_refused() {
    let fixture = Fixture::start();
    let forged = ListTicketsRequest { page_token: "zzz-garbage".to_owned(), ..Default::default() };
    assert_eq!(fixture.call(GRACE, forged).await.err(), Some(ErrorReason::FieldInvalid));
    let filter = TicketFilter { query: "a".repeat(257), ..Default::default() };
    let long = ListTicketsRequest { filter: Some(filter), ..Default::default() };
    assert_eq!(fixture.call(GRACE, long).await.err(), Some(ErrorReason::FieldInvalid));
}
