//! Short reads of a cell's snapshot, for the loops that repeat them many times a second.

use ports::requests::errors::records_unreadable;
use proto_api::v1::Refusal;
use records::Records;

use crate::{ServiceContext, Snapshot};

impl ServiceContext {
    /// Like [`Store::read`](crate::Store::read), but stays on this thread while `read` needs only a
    /// few cached rows. Otherwise `read` is abandoned, and starts again on another thread.
    ///
    /// # Errors
    /// Returns the refusal of `read`, or one with a retry hint if the disk cannot be read.
    pub async fn look_up<T: Send + 'static>(
        &self,
        records: Records,
        read: impl Fn(&Snapshot) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let read = move |records| read(&Snapshot(records));
        let result = ports::look_up_records(&self.env.disk_reads, records, read).await;
        let result = result.map_err(records_unreadable);
        result.inspect_err(|refused| self.log_failure("read records", refused))?
    }
}
