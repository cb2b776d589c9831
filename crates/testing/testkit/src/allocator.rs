//! A counting global allocator for benchmarks that measure live heap memory.
//!
//! It tracks the bytes requested and estimates what a typical allocator uses for them. It does not
//! measure the memory that the kernel assigns to the process.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the requested bytes and the estimated footprint, which adds an 8-byte header to each
/// allocation and rounds up to a multiple of 16.
///
/// Install it with `#[global_allocator]`. Otherwise, [`live_bytes`] returns zeros.
pub struct CountingAllocator;

static REQUESTED_BYTES: AtomicUsize = AtomicUsize::new(0);
static ALLOCATED_BYTES: AtomicUsize = AtomicUsize::new(0);

fn with_overhead(size: usize) -> usize {
    ((size + 8 + 15) & !15).max(32)
}

#[expect(unsafe_code, reason = "implementing `GlobalAlloc` requires unsafe code")]
// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        REQUESTED_BYTES.fetch_add(layout.size(), Ordering::Relaxed);
        ALLOCATED_BYTES.fetch_add(with_overhead(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        REQUESTED_BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        ALLOCATED_BYTES.fetch_sub(with_overhead(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Returns the live heap bytes as requested, and the same including estimated allocator overhead.
pub fn live_bytes() -> (usize, usize) {
    (REQUESTED_BYTES.load(Ordering::Relaxed), ALLOCATED_BYTES.load(Ordering::Relaxed))
}
