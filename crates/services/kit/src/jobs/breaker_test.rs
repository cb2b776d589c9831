//! Tests of the circuit breaker.

use std::time::Duration;

use tokio::time::advance;

use crate::CircuitBreaker;

const PAUSE: Duration = Duration::from_secs(10);

#[tokio::test(start_paused = true)]
async fn consecutive_failures_open_the_breaker_until_a_single_trial_succeeds() {
    let mut breaker = CircuitBreaker::for_calls(PAUSE);
    breaker.record_failure();
    breaker.record_success();
    assert_eq!([(); 4].map(|()| breaker.record_failure()), [false, false, true, false]);
    advance(PAUSE / 2).await;
    assert!(!breaker.admit());

    advance(PAUSE / 2).await;
    assert_eq!([(); 2].map(|()| breaker.admit()), [true, false]);
    advance(PAUSE).await;
    assert!(breaker.admit(), "the trial was canceled");
    breaker.record_success();
    assert_eq!([(); 2].map(|()| breaker.admit()), [true, true]);
}

#[tokio::test(start_paused = true)]
async fn pause_starts_again_when_a_trial_fails() {
    let mut breaker = CircuitBreaker::for_calls(PAUSE);
    breaker.open();
    advance(PAUSE).await;
    assert!(breaker.admit());
    advance(PAUSE / 2).await;
    breaker.record_failure();
    advance(PAUSE / 2).await;
    assert!(!breaker.admit());
}

#[tokio::test(start_paused = true)]
async fn one_probe_changes_nothing_in_either_direction() {
    let mut breaker = CircuitBreaker::for_probes(2);
    let states = [false, true, false, false, true, false, true, true].map(|works| {
        if works {
            breaker.record_success();
        } else {
            breaker.record_failure();
        }
        breaker.is_open()
    });
    assert_eq!(states, [false, false, false, true, true, true, true, false]);
}

#[tokio::test(start_paused = true)]
async fn delay_that_was_asked_for_stops_every_call_until_it_ends() {
    let mut breaker = CircuitBreaker::for_calls(Duration::from_secs(1));
    breaker.delay(Duration::from_secs(60));
    breaker.delay(Duration::from_secs(5));
    breaker.record_success();
    tokio::time::sleep(Duration::from_secs(59)).await;
    assert!(!breaker.admit());
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(breaker.admit() && breaker.admit());
}
