//! The quotas of the engine. The services report their own.

use ports::{ProblemSource, Quota};

use crate::status::NodeStatus;

impl ProblemSource for NodeStatus {
    fn quotas(&self) -> Vec<Quota> {
        let mut quotas = vec![self.spool.quota()];
        quotas.extend(self.cells.archive_view().map(|archive| Quota {
            name: "archive",
            scope: String::new(),
            used: archive.bytes,
            limit: u64::from(archive.max_gib) << 30,
            advice: "at 100%, conversations are deleted before their retention ends; raise \
                     storage.archive_max_gib or shorten the retention of tickets",
        }));
        quotas.extend(self.wal.journal().map(|journal| Quota {
            name: "journal",
            scope: String::new(),
            used: journal.status().bytes,
            limit: journal.options().max_bytes,
            advice: "at 100%, log segments are deleted before their retention ends; raise \
                     storage.journal_max_gib or lower storage.journal_retention_days",
        }));
        let mut led = self.cells.all();
        led.retain(|cell| cell.view.is_serving());
        quotas.extend(led.iter().map(|cell| Quota {
            name: "conversations",
            scope: cell.name.clone(),
            used: cell.view.with(|cell, _| cell.state().meta().conversations),
            limit: acd::state::CONVERSATIONS_MAX,
            advice: "at 100%, new conversations are refused; close some, or add a cell",
        }));
        quotas
    }
}
