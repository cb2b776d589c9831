//! Tests for `traceparent` parsing.

use super::*;

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn parent() -> TraceParent {
    PARENT.parse().expect("the header is well formed")
}

#[test]
fn traceparent_round_trips() {
    let TraceParent::Sampled(trace) = parent() else { panic!("the sampled flag is set") };
    assert_eq!(trace.id, 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c);
    assert_eq!(trace.span, 0xb7ad_6b71_6920_3331);
    assert_eq!(trace.to_string(), PARENT);
    let unsampled = PARENT.replace("-01", "-00");
    assert_eq!(unsampled.parse(), Ok(TraceParent::NotSampled));
    // A future version may append fields.
    let later = format!("01{}-more", &PARENT[2..]);
    assert_eq!(later.parse(), Ok(parent()));
}

#[test]
fn malformed_traceparent_is_rejected() {
    let zeros = |len: usize| "0".repeat(len);
    for text in [
        String::new(),
        PARENT.to_uppercase(),
        format!("{PARENT}-more"),
        format!("ff{}", &PARENT[2..]),
        PARENT.replace("0af7651916cd43dd8448eb211c80319c", &zeros(32)),
        PARENT.replace("b7ad6b7169203331", &zeros(16)),
        PARENT[..PARENT.len() - 1].to_owned(),
        PARENT.replace('b', "+"),
    ] {
        assert_eq!(text.parse::<TraceParent>(), Err(InvalidTraceParent), "{text}");
    }
}
