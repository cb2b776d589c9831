//! A read whose result several callers share, so that the load on the cluster does not depend on the
//! number of people who watch a screen.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// The latest result of a read, and when it was completed.
pub struct SharedRead<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for SharedRead<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> SharedRead<T> {
    /// Returns the latest result if it is younger than `lifetime`, and otherwise awaits `read`.
    pub async fn get(&self, lifetime: Duration, read: impl Future<Output = T>) -> T {
        let mut latest = self.0.lock().await;
        if let Some((read_at, result)) = &*latest
            && read_at.elapsed() < lifetime
        {
            return result.clone();
        }
        let result = read.await;
        *latest = Some((Instant::now(), result.clone()));
        result
    }
}
