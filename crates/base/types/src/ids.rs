//! The identifier types that are shared across the workspace.
//!
//! Constructors validate their input, so every ID is well formed, and an ID's text form parses back
//! to the same ID. The state machines assign the numeric IDs.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Serialize, Serializer};

/// Maximum length of a name in bytes, such as a queue name or an agent name.
pub const NAME_BYTES_MAX: usize = 128;
/// Maximum length of a customer key, in bytes: that of an email address (RFC 5321).
pub const CUSTOMER_BYTES_MAX: usize = 254;
/// Maximum length of a request ID, in bytes. AIP-155 recommends a UUID, which has 36 characters.
pub const REQUEST_ID_BYTES_MAX: usize = 36;
/// Maximum length of a thread key, in bytes.
pub const THREAD_BYTES_MAX: usize = 64;
/// Maximum length of a message or an internal note, in bytes.
pub const BODY_BYTES_MAX: usize = 64 * 1_024;
/// Maximum length of the reason for closing a conversation or for a supervisor action, in bytes.
pub const REASON_BYTES_MAX: usize = 1_024;
/// Maximum length of a rating comment, in bytes.
pub const COMMENT_BYTES_MAX: usize = 4_096;
/// Maximum number of topics per conversation.
pub const TOPICS_MAX: usize = 16;
/// Maximum length of a system notice, in bytes.
pub const NOTICE_BYTES_MAX: usize = 4_096;
/// Maximum number of skill levels that one reassignment may change.
pub const ASSIGNMENT_SKILLS_MAX: usize = 16;

/// The reason why a string is not a valid ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The string is empty.
    #[error("is empty")]
    Empty,
    /// The string is too long.
    #[error("is longer than {limit} bytes")]
    TooLong {
        /// The maximum length, in bytes.
        limit: usize,
    },
    /// The string contains a character that is not allowed.
    #[error("contains a control character or another character that is not allowed")]
    BadCharacter,
    /// The string does not have this ID type's format.
    #[error("is not of the form {form}")]
    BadForm {
        /// An example of the expected format.
        form: &'static str,
    },
}

macro_rules! name_id {
    ($(#[$doc:meta])* $name:ident) => {
        name_id!($(#[$doc])* $name, NAME_BYTES_MAX, Arc::from);
    };
    ($(#[$doc:meta])* $name:ident, $bytes_max:expr, $normalize:expr) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Validates and wraps a name, which must have no control characters. It has 1 to 128
            /// bytes, unless the type documents another limit.
            ///
            /// # Errors
            /// Returns an error if the name is empty, too long or contains a control character.
            pub fn new(text: &str) -> Result<Self, IdError> {
                check_name(text, $bytes_max)?;
                Ok(Self($normalize(text)))
            }

            /// Returns the name as a string slice.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                Self::new(text)
            }
        }
    };
}

/// Implements `Debug` for IDs that are safe to log.
macro_rules! impl_debug_as_text {
    ($($name:ident),* $(,)?) => {
        $(impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        })*
    };
}

impl_debug_as_text!(
    TenantId,
    SiteId,
    QueueId,
    AgentId,
    SkillId,
    LanguageId,
    ChannelId,
    AccountId,
    StaffId,
    DeviceId,
    NodeName,
    HoursId,
    IntentId,
    AttributeId,
    ThreadId,
);

/// Gives an ID type access to its shared string, so that the compact in-memory form of a transcript
/// can store the ID in its string table.
macro_rules! impl_shared_text {
    ($($name:ident),* $(,)?) => {
        $(impl $name {
            /// Returns the shared string.
            pub fn text(&self) -> &Arc<str> {
                &self.0
            }

            /// Wraps a string that was taken from an ID of this type, without validating it again.
            pub fn from_shared(text: Arc<str>) -> Self {
                Self(text)
            }
        })*
    };
}

impl_shared_text!(QueueId, AgentId, StaffId, DeviceId);

/// Prints only the length. A customer key is personal data, often a phone number or an address, and
/// must never be logged.
impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CustomerKey({} bytes)", self.0.len())
    }
}

fn check_name(text: &str, limit: usize) -> Result<(), IdError> {
    if text.is_empty() {
        return Err(IdError::Empty);
    }
    if text.len() > limit {
        return Err(IdError::TooLong { limit });
    }
    if text.chars().any(char::is_control) {
        return Err(IdError::BadCharacter);
    }
    Ok(())
}

/// Returns a language tag with hyphens and in the conventional case, such as `zh-Hans-CN` (RFC 5646,
/// section 2.1.1).
fn normalize_language(tag: &str) -> Arc<str> {
    let mut normal = String::with_capacity(tag.len());
    let mut in_extension = false;
    for (index, subtag) in tag.split(['-', '_']).enumerate() {
        let capitals = match subtag.len() {
            _ if index == 0 || in_extension => 0,
            2 => 2,
            4 => 1,
            _ => 0,
        };
        in_extension |= subtag.len() == 1;
        if index > 0 {
            normal.push('-');
        }
        normal.extend(subtag.chars().enumerate().map(|(at, letter)| {
            if at < capitals { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
        }));
    }
    normal.into()
}

name_id!(
    /// The ID of a tenant. It is `default` in a single-tenant cluster.
    TenantId
);
name_id!(
    /// The ID of a site: a regional contact center.
    SiteId
);
name_id!(
    /// The name of a queue.
    QueueId
);
name_id!(
    /// The ID of an agent, as defined in the routing configuration.
    AgentId
);
name_id!(
    /// The name of an agent skill.
    SkillId
);
name_id!(
    /// A language, identified by its BCP 47 tag. Tags are normalized, so `pt_br` becomes `pt-BR`.
    LanguageId,
    NAME_BYTES_MAX,
    normalize_language
);
name_id!(
    /// The key that separates one of a customer's requests from their others, at most 64 bytes.
    ThreadId,
    THREAD_BYTES_MAX,
    Arc::from
);
name_id!(
    /// The name of a channel type, such as `web`, `app`, `email` or `voice`.
    ChannelId
);

impl ChannelId {
    /// Returns true for the channels `web` and `app`, and for their variants, such as `web-sales`.
    pub fn is_web_or_app(&self) -> bool {
        matches!(self.as_str().split('-').next(), Some("web" | "app"))
    }

    /// Returns true for the channel `voice` and its variants, whose conversations are phone calls.
    pub fn is_voice(&self) -> bool {
        self.as_str().split('-').next() == Some("voice")
    }
}

name_id!(
    /// The name of a channel account: one mailbox, widget or messaging account that customers write
    /// to.
    AccountId
);
name_id!(
    /// The name of a set of opening hours, which queues can share.
    HoursId
);
name_id!(
    /// The name of an intent: what a message is about, learned from example phrases in the routing
    /// configuration.
    IntentId
);
name_id!(
    /// The name of a customer attribute that is declared in the routing configuration.
    AttributeId
);
name_id!(
    /// A customer's identity within a channel account, of at most [`CUSTOMER_BYTES_MAX`] bytes. The
    /// edge normalizes it.
    CustomerKey,
    CUSTOMER_BYTES_MAX,
    Arc::from
);
name_id!(
    /// The ID of a supervisor or operator, taken from their credential.
    StaffId
);
name_id!(
    /// The ID of a device or client instance, generated randomly each time the client starts.
    DeviceId
);
name_id!(
    /// The human-readable name of a node, such as `fra-n1`. Unlike a `NodeId`, a name can be
    /// reused.
    NodeName
);

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number_id!(
    /// The ID of a cell, a Raft group that owns conversations. IDs are never reused.
    CellId(u32)
);
number_id!(
    /// The ID of a node, assigned by the control group when the node joins. IDs are never reused.
    NodeId(u64)
);
number_id!(
    /// A fencing token for the right to reply in a conversation. Every entry that changes the
    /// conversation's owner increments it.
    OwnerEpoch(u64)
);
number_id!(
    /// The ID of an agent's login session: the index of the login entry in the log of the agent's
    /// cell.
    Session(u64)
);
number_id!(
    /// The version number of a routing configuration.
    RoutingConfigVersion(u64)
);
number_id!(
    /// A version of the replicated state machines. It determines which commands exist and how they
    /// are decided.
    MachineVersion(u32)
);
number_id!(
    /// The position of an item in a conversation's transcript. It starts at 1 and has no gaps.
    Sequence(u64)
);
number_id!(
    /// An index in a Raft group's log.
    LogIndex(u64)
);
number_id!(
    /// A cell's logical time, in milliseconds. It advances only with log entries.
    CellTime(u64)
);

impl CellId {
    /// Returns the cell's name, such as `c2`. The IDs of its conversations start with it.
    pub fn name(self) -> String {
        format!("c{}", self.0)
    }
}

impl CellTime {
    /// Returns this time plus `ms`, saturating on overflow.
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the milliseconds elapsed since `earlier`, or 0 if `earlier` is later than this time.
    pub fn since_ms(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The ID of a conversation: its cell and the log index at which it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct ConversationId {
    /// The cell that owns the conversation for its whole lifetime.
    pub cell: CellId,
    /// The log index of the entry that opened the conversation.
    pub index: LogIndex,
}

impl fmt::Display for ConversationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}-{}", self.cell, self.index)
    }
}

impl FromStr for ConversationId {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        let [cell, index] = parse_numbers(text, "c1-1234")?;
        let cell = u32::try_from(cell).map_err(|_| IdError::BadForm { form: "c1-1234" })?;
        Ok(Self { cell: CellId(cell), index: LogIndex(index) })
    }
}

/// The ID of an offer: the conversation's cell, the agent's cell and a sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct OfferId {
    /// The cell that owns the conversation.
    pub cell: CellId,
    /// The cell that the agent belongs to.
    pub agent_cell: CellId,
    /// A sequence number, counted from 1 for each agent cell.
    pub n: u64,
}

impl fmt::Display for OfferId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "o{}-{}-{}", self.cell, self.agent_cell, self.n)
    }
}

impl FromStr for OfferId {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        let bad = IdError::BadForm { form: "o1-1-42" };
        let [cell, agent_cell, n] = parse_numbers(text, "o1-1-42")?;
        let cell = u32::try_from(cell).map_err(|_| bad.clone())?;
        let agent_cell = u32::try_from(agent_cell).map_err(|_| bad)?;
        Ok(Self { cell: CellId(cell), agent_cell: CellId(agent_cell), n })
    }
}

/// Parses the numbers of an ID such as `o1-2-3`. The prefix must be the first letter of `form`.
fn parse_numbers<const N: usize>(text: &str, form: &'static str) -> Result<[u64; N], IdError> {
    let bad = || IdError::BadForm { form };
    let rest = text.strip_prefix(&form[..1]).ok_or_else(bad)?;
    let mut found = [0; N];
    let mut parts = rest.split('-');
    for slot in &mut found {
        let part = parts.next().ok_or_else(bad)?;
        if part.is_empty() || !part.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(bad());
        }
        *slot = part.parse().map_err(|_| bad())?;
    }
    if parts.next().is_some() { Err(bad()) } else { Ok(found) }
}

/// A client-generated idempotency key of at most 36 printable ASCII characters. A UUID is
/// recommended.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct RequestId(RequestIdForm);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
enum RequestIdForm {
    /// A lowercase UUID, stored as 16 bytes to save memory, because a message's ID is kept as long
    /// as the message.
    Uuid([u8; 16]),
    Text(Box<str>),
}

impl RequestId {
    /// Validates and wraps a request ID.
    ///
    /// # Errors
    /// Returns an error if `text` is empty, too long or not printable ASCII.
    pub fn new(text: &str) -> Result<Self, IdError> {
        if text.is_empty() {
            return Err(IdError::Empty);
        }
        if text.len() > REQUEST_ID_BYTES_MAX {
            return Err(IdError::TooLong { limit: REQUEST_ID_BYTES_MAX });
        }
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(IdError::BadCharacter);
        }
        Ok(Self(match uuid_bytes(text.as_bytes()) {
            Some(bytes) => RequestIdForm::Uuid(bytes),
            None => RequestIdForm::Text(Box::from(text)),
        }))
    }

    /// Returns the 16 bytes of the ID if it is a lowercase UUID.
    pub fn as_uuid(&self) -> Option<&[u8; 16]> {
        match &self.0 {
            RequestIdForm::Uuid(bytes) => Some(bytes),
            RequestIdForm::Text(_) => None,
        }
    }

    /// Creates a request ID from the bytes of a UUID.
    pub fn from_uuid(bytes: [u8; 16]) -> Self {
        Self(RequestIdForm::Uuid(bytes))
    }

    /// Returns a nonzero 32-bit fingerprint, used to look up a message's ID before comparing it in
    /// full.
    pub fn tag(&self) -> u32 {
        let tail = match &self.0 {
            RequestIdForm::Uuid(bytes) => {
                u32::from_le_bytes([bytes[12], bytes[13], bytes[14], bytes[15]])
            }
            RequestIdForm::Text(text) => (xxhash_rust::xxh3::xxh3_64(text.as_bytes()) >> 32) as u32,
        };
        tail.max(1)
    }
}

/// Parses a lowercase, hyphenated UUID. Returns `None` for any other text.
fn uuid_bytes(text: &[u8]) -> Option<[u8; 16]> {
    if text.len() != 36 {
        return None;
    }
    let mut bytes = [0_u8; 16];
    let mut nibble = 0;
    for (at, &character) in text.iter().enumerate() {
        if matches!(at, 8 | 13 | 18 | 23) {
            if character != b'-' {
                return None;
            }
            continue;
        }
        let value = match character {
            b'0'..=b'9' => character - b'0',
            b'a'..=b'f' => character - b'a' + 10,
            _ => return None,
        };
        bytes[nibble / 2] = (bytes[nibble / 2] << 4) | value;
        nibble += 1;
    }
    Some(bytes)
}

/// Formats a UUID in lowercase, hyphenated form.
fn uuid_text(bytes: [u8; 16]) -> [u8; 36] {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let mut text = [b'-'; 36];
    let mut at = 0;
    for byte in bytes {
        if matches!(at, 8 | 13 | 18 | 23) {
            at += 1;
        }
        text[at] = HEX[usize::from(byte >> 4)];
        text[at + 1] = HEX[usize::from(byte & 15)];
        at += 2;
    }
    text
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            RequestIdForm::Text(text) => f.write_str(text),
            RequestIdForm::Uuid(bytes) => {
                let text = uuid_text(*bytes);
                f.write_str(std::str::from_utf8(&text).unwrap_or_default())
            }
        }
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Maximum number of files in one message.
pub const ATTACHMENTS_MAX: usize = 10;

/// A reference to a file whose bytes are stored outside the transcript.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Attachment {
    /// The SHA-256 hash of the content, as 64 lowercase hexadecimal digits.
    pub id: Box<str>,
    /// The file's name. May be empty.
    pub name: Box<str>,
    /// The media type, such as `image/png`. May be empty.
    pub content_type: Box<str>,
    /// The size of the content.
    pub size_bytes: u64,
}

impl Attachment {
    /// Returns an upper estimate of the size of the encoded reference, in bytes.
    fn reference_bytes(&self) -> usize {
        const FRAMING_BYTES: usize = 24;
        self.id.len() + self.name.len() + self.content_type.len() + FRAMING_BYTES
    }
}

/// The content of a message and the ID of the key that encrypts it.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Body {
    /// The ID of the encryption key, or 0 for plaintext.
    pub key_id: u32,
    /// The content. Plaintext is UTF-8.
    #[serde(serialize_with = "serialize_bytes")]
    pub bytes: Arc<[u8]>,
    /// The attached files, at most [`ATTACHMENTS_MAX`]. Only messages have any.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub attachments: Box<[Attachment]>,
}

/// Serializes `bytes` with one copy, instead of one element at a time.
fn serialize_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

impl Body {
    /// Creates an unencrypted body.
    pub fn plaintext(text: &str) -> Self {
        Self { key_id: 0, bytes: Arc::from(text.as_bytes()), attachments: Box::default() }
    }

    /// Returns the bytes that count toward a conversation's size: the text and the references to
    /// attached files.
    pub fn size_bytes(&self) -> usize {
        let references = self.attachments.iter().map(Attachment::reference_bytes);
        self.bytes.len() + references.sum::<usize>()
    }
}

/// Prints only the key ID and the length, so that message content is never logged.
impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Body(key {}, {} bytes)", self.key_id, self.bytes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_through_text() {
        let conversation = ConversationId { cell: CellId(7), index: LogIndex(1_234) };
        assert_eq!(conversation.to_string(), "c7-1234");
        assert_eq!("c7-1234".parse(), Ok(conversation));
        let offer = OfferId { cell: CellId(1), agent_cell: CellId(2), n: 9 };
        assert_eq!(offer.to_string().parse(), Ok(offer));
    }

    #[test]
    fn request_id_round_trips_uuids_and_free_text() {
        for text in [
            "6f1c2d3e-0000-4abc-8def-0123456789ab",
            "order-17",
            "6F1C2D3E-0000-4ABC-8DEF-0123456789AB",
        ] {
            assert_eq!(RequestId::new(text).expect("well formed").to_string(), text);
        }
    }

    #[test]
    fn request_id_converts_to_and_from_uuid_bytes() {
        let text = "6f1c2d3e-0000-4abc-8def-0123456789ab";
        let id = RequestId::new(text).expect("well formed");
        let bytes = *id.as_uuid().expect("a UUID");
        assert_eq!((bytes[0], bytes[15]), (0x6f, 0xab));
        assert_eq!(RequestId::from_uuid(bytes), id);
        assert_eq!(RequestId::from_uuid(bytes).to_string(), text);
        assert_eq!(RequestId::new("order-17").expect("well formed").as_uuid(), None);
    }

    #[test]
    fn malformed_ids_are_rejected_with_reason() {
        assert_eq!(RequestId::new(""), Err(IdError::Empty));
        assert_eq!(RequestId::new("a b"), Err(IdError::BadCharacter));
        assert_eq!(RequestId::new(&"x".repeat(37)), Err(IdError::TooLong { limit: 36 }));
        assert_eq!(QueueId::new("a\nb"), Err(IdError::BadCharacter));
        for text in ["", "7-1", "c7", "c7-", "c7-1-2", "c-1", "c+7-1", "c99999999999-1"] {
            assert!(text.parse::<ConversationId>().is_err(), "{text} was accepted");
        }
    }

    #[test]
    fn language_tags_are_normalized() {
        for (written, normal) in [
            ("DE", "de"),
            ("pt_br", "pt-BR"),
            ("ZH-HANS-cn", "zh-Hans-CN"),
            ("en-US-X-Test", "en-US-x-test"),
        ] {
            assert_eq!(LanguageId::new(written).unwrap().as_str(), normal);
        }
    }

    #[test]
    fn body_debug_output_hides_content() {
        assert_eq!(format!("{:?}", Body::plaintext("secret")), "Body(key 0, 6 bytes)");
    }

    #[test]
    fn customer_key_debug_output_hides_key() {
        let key = CustomerKey::new("+49 151 0815").expect("well formed");
        assert_eq!(format!("{key:?}"), "CustomerKey(12 bytes)");
    }
}
