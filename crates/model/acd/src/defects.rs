//! Fault injection for tests: marker texts that trigger a panic, and states that would take a long
//! time to reach.
//!
//! A marker followed by a space and more text triggers a normal panic whose message contains the
//! whole text. A release build contains none of this. In a debug build, markers do nothing until
//! a test calls `arm_defects`. See `apply` for how panics are caught.

#[cfg(any(test, debug_assertions))]
use std::sync::atomic::{AtomicBool, Ordering};

#[cfg(any(test, debug_assertions))]
use types::ids::RoutingConfigVersion;
#[cfg(any(test, debug_assertions))]
use {
    super::{Cell, state::CONVERSATIONS_MAX},
    types::{buckets::OwnedBuckets, version::NO_VERSION},
};

/// A message with this text, or a customer with this name, makes `decide` panic.
#[cfg(any(test, debug_assertions))]
pub const IN_DECIDE: &str = "\u{2620} decide";
/// A customer with this name makes matching panic.
#[cfg(any(test, debug_assertions))]
pub const IN_MATCHING: &str = "\u{2620} matching";
/// A customer with this name makes the conversation's deadline handler panic.
#[cfg(any(test, debug_assertions))]
pub const IN_DEADLINE: &str = "\u{2620} deadline";

/// A message with this text makes `evolve` panic, which halts every replica.
#[cfg(any(test, debug_assertions))]
pub(crate) const IN_EVOLVE: &str = "\u{2620} evolve";

/// A code location at which a test can trigger a panic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InjectionPoint {
    Decide,
    Matching,
    Deadline,
    Evolve,
}

/// Whether the special texts that tests use to inject a panic take effect in this process.
#[cfg(any(test, debug_assertions))]
static ARMED: AtomicBool = AtomicBool::new(cfg!(test));

/// Makes the special texts that inject a panic take effect for the rest of this process. For tests
/// only.
#[cfg(any(test, debug_assertions))]
pub fn arm_defects() {
    ARMED.store(true, Ordering::Relaxed);
}

/// Panics if `text` is the special text that tests use to inject a panic at `point`, and injection
/// is enabled.
#[cfg(any(test, debug_assertions))]
pub(crate) fn trip(point: InjectionPoint, text: &[u8]) {
    if !ARMED.load(Ordering::Relaxed) {
        return;
    }
    let marker = match point {
        InjectionPoint::Decide => IN_DECIDE,
        InjectionPoint::Matching => IN_MATCHING,
        InjectionPoint::Deadline => IN_DEADLINE,
        InjectionPoint::Evolve => IN_EVOLVE,
    };
    if text == marker.as_bytes() {
        // Unwind without running the panic hook, to keep the test output clean.
        std::panic::resume_unwind(Box::new("injected defect"));
    }
    let more = text.strip_prefix(marker.as_bytes());
    if more.is_some_and(|more| more.first() == Some(&b' ')) {
        panic!("injected defect: {}", String::from_utf8_lossy(text));
    }
}

/// Does nothing, because a release build has no panic injection.
#[cfg(not(any(test, debug_assertions)))]
pub(crate) fn trip(_point: InjectionPoint, _text: &[u8]) {}

/// A state that a cell would normally reach only after a long time or in a cluster with other
/// cells.
#[cfg(any(test, debug_assertions))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedState {
    /// The cell holds the maximum number of conversations.
    Full,
    /// The cell owns no customer hash buckets, so every customer belongs to another cell.
    NoBuckets,
    /// The cell has no active routing configuration.
    NoRoutingConfig,
    /// The active machine version precedes this release.
    OlderVersion,
}

#[cfg(any(test, debug_assertions))]
impl Cell {
    /// Forces this replica into the given state. Doing so on only one replica makes it diverge.
    pub fn inject_state(&mut self, injected: InjectedState) {
        let meta = &mut self.state_mut_for_tests().meta;
        match injected {
            InjectedState::Full => meta.conversations = CONVERSATIONS_MAX,
            InjectedState::NoBuckets => meta.buckets = Some(Box::new(OwnedBuckets::default())),
            InjectedState::NoRoutingConfig => meta.config_version = RoutingConfigVersion(0),
            InjectedState::OlderVersion => meta.version = NO_VERSION,
        }
    }
}
