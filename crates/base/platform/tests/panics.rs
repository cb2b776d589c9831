//! Tests the panic hook. The hook is process-wide, so this test has its own binary.

use std::io;
use std::panic::catch_unwind;
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
struct LogBuffer(Arc<Mutex<Vec<u8>>>);

impl io::Write for LogBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("the lock is not poisoned").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn panic_log_has_the_location_but_not_the_message() {
    let memory = LogBuffer::default();
    let out = memory.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || out.clone()).finish();
    platform::tasks::panics::install_hook();
    let customer_text = "what a customer wrote";
    let line = line!() + 2;
    let caught = tracing::subscriber::with_default(subscriber, || {
        catch_unwind(|| panic!("a defect at {customer_text}"))
    });
    assert!(caught.is_err());
    let text = String::from_utf8(memory.0.lock().unwrap().clone()).unwrap();
    assert!(text.contains(&format!("panics.rs:{line}:")), "{text}");
    assert!(!text.contains(customer_text), "{text}");
}
