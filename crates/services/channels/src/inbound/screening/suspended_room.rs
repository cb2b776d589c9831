//! Bounds the storage that suspended messages use in a cell.
//!
//! When room is short, a mail that its server keeps is only listed, and a release fetches it. Later
//! mail therefore still arrives. When even that has no room, messages stay at their provider: a
//! mailbox skips them, and a messenger must deliver them again.

use kit::{Entity as _, Snapshot};
use ports::requests::disk_room::headroom_step_bytes;
use ports::requests::errors::refusal;
use proto_api::v1::{ErrorReason, Refusal};

use crate::service::Channels;
use crate::stored::SuspendedBody;
use crate::v1::SuspendedMessage;

/// The bytes that the files of one cell's suspended messages may use.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// A message's files count from 16 KiB. The quota of the records bounds the smaller ones.
const SIZE_CLASS_MIN: u32 = 14;

/// Returns the index key of the messages whose files have between `2^class` and twice as many bytes.
fn class_key(class: u32) -> String {
    format!("files/{class}")
}

impl SuspendedBody {
    /// Returns the index key under which the size of its files is counted.
    pub(crate) fn size_key(&self) -> Option<String> {
        let mut bytes = if self.file_id.is_empty() { 0 } else { self.entry().size_bytes };
        if let Some(message) = &self.message {
            let bodies =
                message.mail.iter().flat_map(|mail| mail.original.iter().chain(&mail.html));
            bytes += message.files.iter().chain(bodies).map(|file| file.size_bytes).sum::<u64>();
        }
        bytes.checked_ilog2().filter(|class| *class >= SIZE_CLASS_MIN).map(class_key)
    }
}

/// Returns the bytes that the records of a cell's suspended messages use.
pub(crate) fn used_bytes(records: &Snapshot) -> u64 {
    records.0.usage_of(SuspendedMessage::KIND).bytes + records.0.usage_of(SuspendedBody::KIND).bytes
}

/// Returns the bytes of their files, overestimated by at most a factor of two.
fn file_bytes(records: &Snapshot) -> u64 {
    let count = |class| records.0.count(SuspendedBody::KIND, &class_key(class)) as u64;
    (SIZE_CLASS_MIN..u32::BITS).map(|class| count(class) << (class + 1)).sum()
}

/// Returns the refusal that leaves a message at its provider.
pub(crate) fn no_room() -> Refusal {
    let message = "the suspended messages have reached their quota; release or delete some";
    refusal(ErrorReason::RecordQuotaExceeded, message)
}

impl Channels {
    /// Returns the bytes that those records may use: an eighth of a cell's quota, and at most 1 GiB.
    pub(crate) fn suspended_quota_bytes(&self, cell: u32) -> u64 {
        headroom_step_bytes(self.context.store.quota_bytes(cell))
    }

    /// Returns true if a further suspended message of an account can be kept with all its content.
    pub(crate) async fn has_room_for_content(&self, account: &str) -> Result<bool, Refusal> {
        self.cell_has_room_for_content(self.account_cell(account)?).await
    }

    pub(crate) async fn cell_has_room_for_content(&self, cell: u32) -> Result<bool, Refusal> {
        let bytes_max = self.suspended_quota_bytes(cell) / 2;
        let has_room = move |records: &Snapshot| {
            Ok(used_bytes(records) < bytes_max && file_bytes(records) < FILE_BYTES_MAX)
        };
        self.context.store.read_local(cell, has_room).await
    }

    /// Checks that a cell can list a further suspended message. Concurrent messages can exceed the
    /// quota by their own size.
    pub(crate) fn check_room_to_suspend(&self, cell: u32) -> Result<(), Refusal> {
        let has_room = used_bytes(&self.local_records(cell)) < self.suspended_quota_bytes(cell);
        if has_room { Ok(()) } else { Err(no_room()) }
    }
}
