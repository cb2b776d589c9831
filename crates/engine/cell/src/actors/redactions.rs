//! Reads the stored redactions of archived conversations. See [`acd::conversation::redaction`].

use acd::conversation::redaction::{RECORD_KIND, Redaction};
use codec::cell::purge::decode_redaction;
use platform::Env;
use records::{Order, Query, Records, Scan};

use crate::actors::ReplicaView;

/// A position in the redactions of a replica.
pub struct RedactionPages(Option<Scan>);

impl RedactionPages {
    /// Starts at the first record whose ID has this prefix.
    pub fn new(prefix: &str) -> Self {
        Self(Some(Scan::prefix(RECORD_KIND, Order::Id, prefix)))
    }

    /// Returns the next page, or `None` after the last.
    ///
    /// # Errors
    /// Returns why a record cannot be read.
    pub async fn next(
        &mut self,
        env: &Env,
        view: &ReplicaView,
    ) -> Result<Option<Vec<Redaction>>, String> {
        let records = view.records();
        let Some(scan) = self.0.take().filter(|_| records.usage_of(RECORD_KIND).records > 0) else {
            return Ok(None);
        };
        let query = Query::Scan(scan.clone());
        let read = move |records: Records| records.query(&query);
        let page = ports::read_records(&env.disk_reads, records, read).await;
        let page = page.map_err(|error| error.to_string())?;
        if !page.next_cursor.is_empty() {
            self.0 = Some(Scan { cursor: page.next_cursor, ..scan });
        }
        let decoded = page.records.iter().map(|record| decode_redaction(&record.value));
        decoded.collect::<Result<_, _>>().map(Some).map_err(|error| error.to_string())
    }
}
