//! The packed in-memory encoding of one transcript item. It is never written to disk or sent over
//! the network.
//!
//! An item starts with one byte that holds the kind and four flags, followed by the sequence
//! number, the timestamps and the kind-specific fields. Numbers are varints with seven bits per
//! byte. Texts from the routing configuration and long names are stored in a per-transcript string
//! table and referenced by index. A message's attachments and user-written text come last.
//!
//! Packing round-trips exactly, and unpacking invalid bytes never panics. `items` stores the packed
//! items, and the `codec` crate defines the persistent format.

use std::sync::Arc;

use types::ids::{
    AgentId, Attachment, Body, CellTime, DeviceId, QueueId, RequestId, Sequence, StaffId,
};

use crate::command::ClientInstance;
use crate::conversation::transcript::{
    Author, HoldReason, Item, ItemKind, Message, NoticeKind, RequeueReason,
};

/// Number of most recent string table entries that a lookup searches. A transcript has few names,
/// and the limit keeps a client that changes its name with every message from making each message
/// more expensive.
const TABLE_SEARCH_MAX: usize = 16;

/// Names up to this many bytes are stored inline. They take little more space than a table index,
/// and writing them touches only the item's own buffer.
const INLINE_NAME_MAX: usize = 24;

/// Size of the longest header, which is a message's: 1 byte each for kind and author, up to 37 for
/// the ID, 5 for the key, 25 for each of two names and 10 for each of five more numbers.
const HEAD_BYTES: usize = 144;

/// Text up to this many bytes is appended to the header on the stack before allocating. This covers
/// most messages.
const TAIL_BYTES: usize = 256;

const KIND: u8 = 0x0f;
const MESSAGE: u8 = 0;
const JOINED: u8 = 1;
const REQUEUED: u8 = 2;
const HELD: u8 = 3;
const RESUMED: u8 = 4;
const TO_QUEUE: u8 = 5;
const TO_AGENT: u8 = 6;
const NOTICE: u8 = 8;
const CLOSED: u8 = 9;
/// Flag: the message ID is a UUID.
const BY_UUID: u8 = 0x10;
/// Flag: the message identifies the client device that sent it.
const WITH_INSTANCE: u8 = 0x20;
/// Flag: the message has attachments.
const WITH_ATTACHMENTS: u8 = 0x40;
/// Flag: the closing item has a reason.
const WITH_REASON: u8 = 0x10;
/// Flag: the closing item has a read position.
const WITH_READ_SEQUENCE: u8 = 0x20;

/// The data shared by all packed items of a transcript: base timestamps and the string table.
#[derive(Clone, PartialEq, Eq, Default)]
pub(super) struct PackContext {
    /// The time of the first item. Item times are encoded as offsets from it.
    base_time: CellTime,
    /// The offset of the wall clock from cell time at the first item. It barely changes, so each
    /// item's wall clock usually takes one byte.
    wall_ahead_ms: u64,
    /// The string table. Each string is stored once, and is often shared with the routing
    /// configuration.
    texts: Vec<Arc<str>>,
}

impl PackContext {
    /// Creates the context for a transcript that starts with `item`.
    pub(super) fn from_first_item(item: &Item) -> Self {
        Self {
            base_time: item.at,
            wall_ahead_ms: item.wall_ms.wrapping_sub(item.at.0),
            texts: Vec::new(),
        }
    }

    /// Returns the table index of a string, adding the string if it is not found.
    fn intern(&mut self, text: &Arc<str>) -> u64 {
        let latest = self.texts.iter().enumerate().rev();
        let mut latest = latest.take(TABLE_SEARCH_MAX);
        if let Some((index, _)) = latest.find(|(_, have)| *have == text) {
            return index as u64;
        }
        if self.texts.len() == self.texts.capacity() && self.texts.len() < TABLE_SEARCH_MAX {
            // Most transcripts have two or three strings, so doubling would waste half of each
            // table.
            self.texts.reserve_exact(1);
        }
        self.texts.push(text.clone());
        self.texts.len() as u64 - 1
    }

    fn text(&self, index: u64) -> Option<Arc<str>> {
        self.texts.get(usize::try_from(index).ok()?).cloned()
    }

    /// Returns true if items packed with the context `prefix` are also valid under this context.
    pub(super) fn starts_with(&self, prefix: &Self) -> bool {
        self.base_time == prefix.base_time
            && self.wall_ahead_ms == prefix.wall_ahead_ms
            && self.texts.starts_with(&prefix.texts)
    }

    pub(super) fn shrink(&mut self) {
        self.texts.shrink_to_fit();
    }

    pub(super) fn intern_strings(&mut self, mut known: impl FnMut(&Arc<str>) -> Option<Arc<str>>) {
        for text in &mut self.texts {
            if let Some(same) = known(text).filter(|same| same == text) {
                *text = same;
            }
        }
    }
}

/// Packs an item, adding any strings that it references to the table.
pub(super) fn pack(item: &Item, context: &mut PackContext) -> Arc<[u8]> {
    let mut head = ItemWriter::new();
    head.byte(kind_byte(&item.kind));
    head.number(item.sequence.0);
    head.difference(item.at.0, context.base_time.0);
    head.difference(item.wall_ms, item.at.0.wrapping_add(context.wall_ahead_ms));
    let mut tail: &[u8] = &[];
    match &item.kind {
        ItemKind::Message(message) => {
            head.message(message, item.wall_ms, context);
            tail = &message.body.bytes;
            if !message.body.attachments.is_empty() {
                return head.finish(&[&pack_attachments(&message.body.attachments), tail].concat());
            }
        }
        ItemKind::Joined { agent, display_name } => {
            head.name(agent.text(), context);
            head.number(context.intern(display_name));
        }
        ItemKind::Requeued { reason } => head.byte(requeue_byte(*reason)),
        ItemKind::Held { reason } => head.byte(hold_byte(*reason)),
        ItemKind::Resumed => {}
        ItemKind::TransferredToQueue { queue } => head.name(queue.text(), context),
        ItemKind::TransferredToAgent { agent } => head.name(agent.text(), context),
        ItemKind::Notice { kind, text } => {
            head.byte(notice_byte(*kind));
            head.number(context.intern(text));
        }
        ItemKind::Closed { by, reason, read_sequence } => {
            head.author(by, context);
            if let Some(read) = read_sequence {
                head.number(read.0);
            }
            tail = reason.as_deref().unwrap_or_default().as_bytes();
        }
    }
    head.finish(tail)
}

/// Packs a list of attachments, which may be too long for an item's header.
fn pack_attachments(attachments: &[Attachment]) -> Vec<u8> {
    let number = |packed: &mut Vec<u8>, number: u64| {
        let mut writer = ItemWriter::new();
        writer.number(number);
        packed.extend_from_slice(&writer.bytes[..writer.length]);
    };
    let mut packed = Vec::new();
    number(&mut packed, attachments.len() as u64);
    for file in attachments {
        for text in [&file.id, &file.name, &file.content_type] {
            number(&mut packed, text.len() as u64);
            packed.extend_from_slice(text.as_bytes());
        }
        number(&mut packed, file.size_bytes);
    }
    packed
}

/// Returns the sequence number of a packed item, without unpacking the rest.
pub(super) fn sequence(packed: &[u8]) -> Option<Sequence> {
    Reader(packed.get(1..)?).number().map(Sequence)
}

/// Unpacks an item. Returns `None` if the bytes are not a valid item.
pub(super) fn unpack(packed: &[u8], context: &PackContext) -> Option<Item> {
    let mut reader = Reader(packed);
    let first = reader.byte()?;
    let sequence = Sequence(reader.number()?);
    let at = CellTime(reader.difference(context.base_time.0)?);
    let wall_ms = reader.difference(at.0.wrapping_add(context.wall_ahead_ms))?;
    let kind = match first & KIND {
        MESSAGE => ItemKind::Message(reader.message(first, wall_ms, context)?),
        JOINED => ItemKind::Joined {
            agent: AgentId::from_shared(reader.name(context)?),
            display_name: reader.text(context)?,
        },
        REQUEUED => ItemKind::Requeued { reason: requeue_reason(reader.byte()?)? },
        HELD => ItemKind::Held { reason: hold_reason(reader.byte()?)? },
        RESUMED => ItemKind::Resumed,
        TO_QUEUE => {
            ItemKind::TransferredToQueue { queue: QueueId::from_shared(reader.name(context)?) }
        }
        TO_AGENT => {
            ItemKind::TransferredToAgent { agent: AgentId::from_shared(reader.name(context)?) }
        }
        NOTICE => {
            ItemKind::Notice { kind: notice_kind(reader.byte()?)?, text: reader.text(context)? }
        }
        CLOSED => reader.closed(first, context)?,
        _ => return None,
    };
    reader.0.is_empty().then_some(Item { sequence, at, wall_ms, kind })
}

/// A stack buffer for an item's header, and for its text if that is short.
struct ItemWriter {
    bytes: [u8; HEAD_BYTES + TAIL_BYTES],
    length: usize,
}

impl ItemWriter {
    fn new() -> Self {
        Self { bytes: [0; HEAD_BYTES + TAIL_BYTES], length: 0 }
    }

    /// Returns the header followed by `tail` in a new allocation.
    fn finish(mut self, tail: &[u8]) -> Arc<[u8]> {
        if tail.len() <= TAIL_BYTES {
            self.slice(tail);
            return Arc::from(&self.bytes[..self.length]);
        }
        [&self.bytes[..self.length], tail].concat().into()
    }

    fn byte(&mut self, byte: u8) {
        self.bytes[self.length] = byte;
        self.length += 1;
    }

    fn slice(&mut self, bytes: &[u8]) {
        self.bytes[self.length..][..bytes.len()].copy_from_slice(bytes);
        self.length += bytes.len();
    }

    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.byte(number as u8 | 0x80);
            number >>= 7;
        }
        self.byte(number as u8);
    }

    /// Writes the zigzag-encoded difference between `number` and `near`.
    fn difference(&mut self, number: u64, near: u64) {
        let ahead = number.wrapping_sub(near) as i64;
        self.number(((ahead << 1) ^ (ahead >> 63)) as u64);
    }

    fn name(&mut self, name: &Arc<str>, context: &mut PackContext) {
        if (1..=INLINE_NAME_MAX).contains(&name.len()) {
            self.byte(name.len() as u8);
            self.slice(name.as_bytes());
        } else {
            self.byte(0);
            self.number(context.intern(name));
        }
    }

    fn message(&mut self, message: &Message, wall_ms: u64, context: &mut PackContext) {
        match message.id.as_uuid() {
            Some(bytes) => self.slice(bytes),
            None => {
                let text = message.id.to_string();
                self.number(text.len() as u64);
                self.slice(text.as_bytes());
            }
        }
        self.author(&message.author, context);
        self.difference(message.sent_ms, wall_ms);
        if let Some(instance) = &message.instance {
            self.name(instance.device.text(), context);
            self.number(instance.counter);
        }
        self.number(u64::from(message.body.key_id));
    }

    fn author(&mut self, author: &Author, context: &mut PackContext) {
        match author {
            Author::Customer => self.byte(0),
            Author::Agent(agent) => {
                self.byte(1);
                self.name(agent.text(), context);
            }
            Author::Bot => self.byte(2),
            Author::Supervisor(supervisor) => {
                self.byte(3);
                self.name(supervisor.text(), context);
            }
            Author::System => self.byte(4),
        }
    }
}

/// A cursor that reads packed bytes from the front.
struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn take(&mut self, length: usize) -> Option<&'b [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn rest(&mut self) -> &'b [u8] {
        std::mem::take(&mut self.0)
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    fn difference(&mut self, near: u64) -> Option<u64> {
        let ahead = self.number()?;
        Some(near.wrapping_add((ahead >> 1) ^ (ahead & 1).wrapping_neg()))
    }

    fn text(&mut self, context: &PackContext) -> Option<Arc<str>> {
        context.text(self.number()?)
    }

    fn name(&mut self, context: &PackContext) -> Option<Arc<str>> {
        match self.byte()? {
            0 => self.text(context),
            length => {
                let name = self.take(usize::from(length))?;
                Some(Arc::from(std::str::from_utf8(name).ok()?))
            }
        }
    }

    fn string(&mut self) -> Option<&'b str> {
        let length = usize::try_from(self.number()?).ok()?;
        std::str::from_utf8(self.take(length)?).ok()
    }

    fn attachment(&mut self) -> Option<Attachment> {
        Some(Attachment {
            id: self.string()?.into(),
            name: self.string()?.into(),
            content_type: self.string()?.into(),
            size_bytes: self.number()?,
        })
    }

    fn message(&mut self, first: u8, wall_ms: u64, context: &PackContext) -> Option<Message> {
        let id = if first & BY_UUID != 0 {
            RequestId::from_uuid(self.take(16)?.try_into().ok()?)
        } else {
            RequestId::new(self.string()?).ok()?
        };
        let author = self.author(context)?;
        let sent_ms = self.difference(wall_ms)?;
        let instance = if first & WITH_INSTANCE != 0 {
            Some(Box::new(ClientInstance {
                device: DeviceId::from_shared(self.name(context)?),
                counter: self.number()?,
            }))
        } else {
            None
        };
        let key_id = u32::try_from(self.number()?).ok()?;
        let attachments = if first & WITH_ATTACHMENTS != 0 {
            (0..self.number()?).map(|_| self.attachment()).collect::<Option<_>>()?
        } else {
            Box::default()
        };
        Some(Message {
            id,
            author,
            body: Body { key_id, bytes: Arc::from(self.rest()), attachments },
            sent_ms,
            instance,
        })
    }

    fn author(&mut self, context: &PackContext) -> Option<Author> {
        Some(match self.byte()? {
            0 => Author::Customer,
            1 => Author::Agent(AgentId::from_shared(self.name(context)?)),
            2 => Author::Bot,
            3 => Author::Supervisor(StaffId::from_shared(self.name(context)?)),
            4 => Author::System,
            _ => return None,
        })
    }

    fn closed(&mut self, first: u8, context: &PackContext) -> Option<ItemKind> {
        let by = self.author(context)?;
        let read_sequence =
            if first & WITH_READ_SEQUENCE == 0 { None } else { Some(Sequence(self.number()?)) };
        let reason = if first & WITH_REASON == 0 {
            None
        } else {
            Some(std::str::from_utf8(self.rest()).ok()?.into())
        };
        Some(ItemKind::Closed { by, reason, read_sequence })
    }
}

fn kind_byte(kind: &ItemKind) -> u8 {
    let flag = |set: bool, flag: u8| if set { flag } else { 0 };
    match kind {
        ItemKind::Message(message) => {
            let by_uuid = flag(message.id.as_uuid().is_some(), BY_UUID);
            let with_files = flag(!message.body.attachments.is_empty(), WITH_ATTACHMENTS);
            MESSAGE | by_uuid | with_files | flag(message.instance.is_some(), WITH_INSTANCE)
        }
        ItemKind::Joined { .. } => JOINED,
        ItemKind::Requeued { .. } => REQUEUED,
        ItemKind::Held { .. } => HELD,
        ItemKind::Resumed => RESUMED,
        ItemKind::TransferredToQueue { .. } => TO_QUEUE,
        ItemKind::TransferredToAgent { .. } => TO_AGENT,
        ItemKind::Notice { .. } => NOTICE,
        ItemKind::Closed { reason, read_sequence, .. } => {
            let with_read_sequence = flag(read_sequence.is_some(), WITH_READ_SEQUENCE);
            CLOSED | with_read_sequence | flag(reason.is_some(), WITH_REASON)
        }
    }
}

fn requeue_byte(reason: RequeueReason) -> u8 {
    match reason {
        RequeueReason::AgentLost => 0,
        RequeueReason::AgentLeft => 1,
        RequeueReason::NoFirstReply => 2,
        RequeueReason::AgentBusy => 3,
        RequeueReason::Quarantined => 4,
        RequeueReason::BySupervisor => 5,
    }
}

fn requeue_reason(byte: u8) -> Option<RequeueReason> {
    Some(match byte {
        0 => RequeueReason::AgentLost,
        1 => RequeueReason::AgentLeft,
        2 => RequeueReason::NoFirstReply,
        3 => RequeueReason::AgentBusy,
        4 => RequeueReason::Quarantined,
        5 => RequeueReason::BySupervisor,
        _ => return None,
    })
}

fn hold_byte(reason: HoldReason) -> u8 {
    match reason {
        HoldReason::ByAgent => 0,
        HoldReason::CustomerSilent => 1,
        HoldReason::AgentLost => 2,
    }
}

fn hold_reason(byte: u8) -> Option<HoldReason> {
    Some(match byte {
        0 => HoldReason::ByAgent,
        1 => HoldReason::CustomerSilent,
        2 => HoldReason::AgentLost,
        _ => return None,
    })
}

fn notice_byte(kind: NoticeKind) -> u8 {
    match kind {
        NoticeKind::Greeting => 0,
        NoticeKind::NoAgents => 1,
        NoticeKind::Closed => 2,
        NoticeKind::Posted => 3,
    }
}

fn notice_kind(byte: u8) -> Option<NoticeKind> {
    Some(match byte {
        0 => NoticeKind::Greeting,
        1 => NoticeKind::NoAgents,
        2 => NoticeKind::Closed,
        3 => NoticeKind::Posted,
        _ => return None,
    })
}
