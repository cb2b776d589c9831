//! Tests of lists over many tickets.

use proto_api::v1::{ErrorReason, Priority};
use service_kit::Transaction;
use ticket_records::model::format_id;

use crate::fixture_test::{FELIX, Fixture, GRACE};
use crate::stored::TicketRecord;
use crate::v1::{ListTicketsRequest, Ticket, TicketConditions, TicketFilter};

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
