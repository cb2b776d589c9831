//! A panic hook that logs where each panic occurred.
//!
//! It logs the source location and the thread, but not the panic message, which may contain
//! customer data. Panics are caught in `executor`, `supervise` and the state machines.

/// Installs a process-wide panic hook that logs the location of a panic and omits its message. Like
/// any other log event, it is attributed to the node whose task panicked.
pub fn install_hook() {
    std::panic::set_hook(Box::new(|panic| {
        let at = panic.location().map(ToString::to_string);
        let thread = std::thread::current();
        tracing::error!(
            at = at.as_deref().unwrap_or("unknown location"),
            thread = thread.name().unwrap_or("unnamed thread"),
            "a panic"
        );
    }));
}
