//! Tests that a ticket's customer gets the form of the account, and is found under any spelling.

use proto_api::v1::ErrorReason;
use types::version::{FIRST_VERSION, VERSION_11};

use crate::fixture_test::Fixture;
use crate::v1::*;

const GIVEN: &str = "+15550100007";
/// The same number as Meta reports it.
const REPORTED: &str = "15550100007";

fn with_whatsapp() -> Fixture {
    let fixture = Fixture::start();
    fixture.add_account("whatsapp", "whatsapp", "web-us");
    fixture
}

#[tokio::test(start_paused = true)]
async fn either_spelling_lists_new_tickets_and_those_of_format_10() {
    let fixture = with_whatsapp();
    *fixture.cluster.version.lock() = FIRST_VERSION;
    fixture.requested("whatsapp", GIVEN).await;
    *fixture.cluster.version.lock() = VERSION_11;
    fixture.requested("whatsapp", GIVEN).await;
    fixture.requested("whatsapp", "+15550100008").await;

    for (customer, order) in [(GIVEN, TicketOrder::Created), (REPORTED, TicketOrder::Inbox)] {
        let (account, customer) = ("whatsapp".to_owned(), customer.to_owned());
        let filter = Some(TicketFilter { account, customer, ..Default::default() });
        let mut request =
            ListTicketsRequest { filter, page_size: 1, order: order.into(), ..Default::default() };
        let mut customers = Vec::new();
        while customers.is_empty() || !request.page_token.is_empty() {
            let page = fixture.call("root", request.clone()).await.unwrap();
            customers.push(page.tickets.into_iter().map(|ticket| ticket.customer));
            request.page_token = page.next_page_token;
        }
        let mut customers = Vec::from_iter(customers.into_iter().flatten());
        customers.sort();
        assert_eq!(customers, [GIVEN, REPORTED]);
    }
}

#[tokio::test(start_paused = true)]
async fn ticket_for_what_is_no_address_is_refused() {
    let fixture = with_whatsapp();
    for (account, customer) in [("whatsapp", "4.47701E+11"), ("mail-de", "sam.example.com")] {
        let request = CreateTicketRequest {
            account: account.to_owned(),
            customer: customer.to_owned(),
            subject: "Lost bag".to_owned(),
            ..Default::default()
        };
        assert_eq!(fixture.call("root", request).await.unwrap_err(), ErrorReason::FieldInvalid);
    }
}
