//! A counting global allocator for benchmarks that measure live heap memory.
//!
//! It tracks the bytes requested and estimates what a typical allocator uses for them. It does not
//! measure the memory that the kernel assigns to the process.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the requested bytes and the estimated footprint, which adds an 8-byte header to each
/// allocation and rounds up to a multiple of 16.
struct Counting;

static ASKED: AtomicUsize = AtomicUsize::new(0);
static TAKEN: AtomicUsize = AtomicUsize::new(0);

fn rounded(size: usize) -> usize {
    ((size + 8 + 15) & !15).max(32)
}

#[expect(unsafe_code, reason = "implementing `GlobalAlloc` requires unsafe code")]
// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ASKED.fetch_add(layout.size(), Ordering::Relaxed);
        TAKEN.fetch_add(rounded(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ASKED.fetch_sub(layout.size(), Ordering::Relaxed);
        TAKEN.fetch_sub(rounded(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the live heap bytes as requested, and the same including estimated allocator overhead.
pub fn live() -> (usize, usize) {
    (ASKED.load(Ordering::Relaxed), TAKEN.load(Ordering::Relaxed))
}
