//! Tests of the text that the ticket commands print.

use tickets::v1::{BulkFailure, BulkUpdateTicketsResponse};

use super::{bulk_error, read::money};

#[test]
fn amounts_have_the_decimals_of_their_currency() {
    let amounts = ["USD", "JPY", "KWD"].map(|currency| money(4_005, currency));
    assert_eq!(amounts, ["40.05 USD", "4005 JPY", "4.005 KWD"]);
}

#[test]
fn bulk_error_counts_the_failures_and_groups_them_by_cause() {
    let failure = |(id, message): (&str, &str)| BulkFailure {
        ticket_id: id.to_owned(),
        message: message.to_owned(),
        ..BulkFailure::default()
    };
    let failures = [("T1-1", "merged"), ("T1-2", "stale"), ("T1-3", "merged")];
    let response = BulkUpdateTicketsResponse { updated: 2, failures: failures.map(failure).into() };
    assert_eq!(
        bulk_error(&response).unwrap().message,
        "could not update 3 of 5 tickets: T1-1, T1-3 (merged); T1-2 (stale)"
    );
}
