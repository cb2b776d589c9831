//! Fuzzes the client call histories that `sim --check` reads.
//!
//! A parsed history must round-trip unchanged. Real histories are recorded by `sim`.

use sim::checker::conversation::{Completeness, check_history};
use sim::checker::history::History;

/// Maximum number of calls passed to the checker. Its search has a state limit, and this also
/// bounds its running time.
const CALLS_CHECKED_MAX: usize = 10;

/// Fuzzes a history in its text format.
pub fn sim_history(data: &[u8]) {
    let Ok(history) = History::read(data) else {
        return;
    };
    let mut written = Vec::new();
    history.write(&mut written).expect("writing to a buffer cannot fail");
    let again = History::read(&written[..]).expect("encoded output must decode");
    assert_eq!(again.calls(), history.calls());
    if history.calls().len() <= CALLS_CHECKED_MAX {
        for extent in [Completeness::Complete, Completeness::Truncated] {
            let verdict = check_history(history.calls(), extent);
            assert!(verdict.conversations as usize <= history.calls().len());
        }
    }
}

/// Returns a linearizable history with one call of each kind, and a history that is not
/// linearizable.
pub fn seeds() -> Vec<Vec<u8>> {
    let call = |id: u32, client: &str, op: &str, args: &str, times: &str, value: &str| {
        format!(
            r#"{{"id":{id},"client":"{client}","op":"{op}","conversation":"c1-5","args":{args},{times},"value":{value}}}"#
        )
    };
    let open = call(
        1,
        "customer-1",
        "open",
        r#"{"id":"m1"}"#,
        r#""call_ns":1,"return_ns":2,"outcome":"ok""#,
        r#"{"sequence":1}"#,
    );
    let accept = call(
        2,
        "ana",
        "accept",
        r#"{"epoch":1}"#,
        r#""call_ns":3,"return_ns":4,"outcome":"ok""#,
        r#"{"epoch":2}"#,
    );
    let send = call(
        3,
        "customer-1",
        "send",
        r#"{"id":"m2"}"#,
        r#""call_ns":5,"return_ns":9,"outcome":"ok""#,
        r#"{"sequence":2}"#,
    );
    let reply = call(
        4,
        "ana",
        "reply",
        r#"{"id":"m3","epoch":2}"#,
        r#""call_ns":6,"return_ns":7,"outcome":"refused""#,
        r#"{"reason":"NOT_OWNER"}"#,
    );
    let read = call(
        5,
        "reader",
        "read",
        "{}",
        r#""call_ns":10,"return_ns":11,"outcome":"ok""#,
        r#"{"messages":[[1,"m1"],[2,"m2"]],"last":2,"ended":false,"epoch":2}"#,
    );
    let close = call(6, "customer-1", "close", "{}", r#""call_ns":12,"outcome":"unknown""#, "null");
    let wrong = read.replace("m2", "m9");
    let lines = |lines: &[&String]| {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        text.into_bytes()
    };
    vec![lines(&[&open, &accept, &send, &reply, &read, &close]), lines(&[&open, &send, &wrong])]
}
