//! Tests of the retry policy.

use std::time::Duration;

use crate::RetryPolicy;

const FAILURES: [u32; 6] = [0, 1, 2, 3, 4, u32::MAX];

#[test]
fn delay_grows_by_its_factor_up_to_the_longest() {
    let policy = RetryPolicy::growing(10, 100);
    let delays = FAILURES.map(|failures| policy.delay(failures));
    assert_eq!(delays, [10, 10, 20, 40, 80, 100].map(Duration::from_millis));

    let due = FAILURES.map(|failures| policy.with_factor(4).due_ms(failures, 1_000));
    assert_eq!(due, [1_010, 1_010, 1_040, 1_100, 1_100, 1_100]);
}

#[test]
fn fixed_delay_does_not_grow() {
    assert_eq!(FAILURES.map(|failures| RetryPolicy::fixed(7).due_ms(failures, 0)), [7; 6]);
}

#[test]
fn delay_by_age_stays_between_the_first_and_the_longest() {
    let policy = RetryPolicy::growing(10, 100);
    // The first start is in the future, as after the clock has stepped back.
    let due = [2_000, 1_000, 800, 0].map(|started_ms| policy.due_by_age_ms(started_ms, 1_000));
    assert_eq!(due, [1_010, 1_010, 1_050, 1_100]);
}

#[test]
fn work_is_given_up_only_at_a_limit() {
    let unlimited = RetryPolicy::fixed(1);
    assert!(!unlimited.is_exhausted(1_000_000));
    assert!(!unlimited.has_expired(0, 1 << 60));

    let limited = unlimited.with_attempts(3).with_window_ms(50);
    assert_eq!([2, 3].map(|failures| limited.is_exhausted(failures)), [false, true]);
    assert_eq!([0, 149, 150].map(|now_ms| limited.has_expired(100, now_ms)), [false, false, true]);
}
