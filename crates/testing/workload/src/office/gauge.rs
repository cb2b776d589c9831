//! Counts the people who are connected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A number of people, and its minimum since `restart`.
#[derive(Default)]
pub struct Gauge {
    now: AtomicUsize,
    lowest: AtomicUsize,
}

/// One person's part in a gauge. They are no longer counted once this is dropped.
pub(crate) struct Presence {
    gauge: Arc<Gauge>,
    is_counted: AtomicBool,
}

impl Gauge {
    pub fn now(&self) -> usize {
        self.now.load(Ordering::Relaxed)
    }

    pub fn lowest(&self) -> usize {
        self.lowest.load(Ordering::Relaxed)
    }

    /// Starts to look for the minimum again.
    pub fn restart(&self) {
        self.lowest.store(self.now(), Ordering::Relaxed);
    }
}

impl Presence {
    /// Creates the presence of a person who is not counted yet.
    pub(crate) fn new(gauge: &Arc<Gauge>) -> Self {
        Self { gauge: gauge.clone(), is_counted: AtomicBool::new(false) }
    }

    pub(crate) fn set(&self, is_present: bool) {
        if self.is_counted.swap(is_present, Ordering::Relaxed) == is_present {
            return;
        }
        if is_present {
            self.gauge.now.fetch_add(1, Ordering::Relaxed);
        } else {
            let left = self.gauge.now.fetch_sub(1, Ordering::Relaxed) - 1;
            self.gauge.lowest.fetch_min(left, Ordering::Relaxed);
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.set(false);
    }
}
