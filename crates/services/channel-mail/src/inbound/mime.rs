//! Splits a mail into its MIME parts, within fixed limits.
//!
//! mail-parser parses the headers. The parts are found here, because that library has no limit on
//! their number or depth, and does not keep the bytes of text in an undeclared encoding.
//!
//! Invariant: the time is linear in the mail's size. An attached mail is one opaque part.

use std::borrow::Cow;

use mail_parser::decoders::base64::base64_decode;
use mail_parser::{Message, MessageParser, MimeHeaders};

use crate::inbound::{charset, header_text};

const DEPTH_MAX: usize = 12;
const PARTS_MAX: usize = 200;
/// The limit for the headers of all parts together.
const HEADER_BYTES_MAX: usize = 512 * 1024;

/// A mail or one of its parts.
pub(crate) struct Part<'r> {
    /// The header section, converted to UTF-8.
    head: String,
    pub headers: Message<'static>,
    /// The media type in lowercase, such as `text/plain`.
    pub media_type: String,
    /// The body in its transfer encoding.
    pub body: &'r [u8],
    pub children: Vec<Part<'r>>,
}

/// What is left of a mail's limits.
struct Budget {
    parts: usize,
    header_bytes: usize,
}

impl<'r> Part<'r> {
    /// Parses a mail with all its parts. An error says which limit it exceeds.
    pub fn parse(raw: &'r [u8]) -> Result<Self, &'static str> {
        let mut budget = Budget { parts: PARTS_MAX, header_bytes: HEADER_BYTES_MAX };
        Self::parse_nested(raw, 0, &mut budget)
    }

    /// Parses only a mail's own headers, as far as they are within the limit.
    pub fn parse_headers(raw: &'r [u8]) -> Self {
        let (head, body) = split_head(&raw[..raw.len().min(HEADER_BYTES_MAX)]);
        Self::new(head, body)
    }

    fn parse_nested(
        raw: &'r [u8],
        depth: usize,
        budget: &mut Budget,
    ) -> Result<Self, &'static str> {
        if depth > DEPTH_MAX {
            return Err("the mail is nested too deeply");
        }
        let (head, body) = split_head(raw);
        budget.parts = budget.parts.checked_sub(1).ok_or("the mail has too many parts")?;
        let header_bytes = budget.header_bytes.checked_sub(head.len());
        budget.header_bytes = header_bytes.ok_or("the mail's headers are too long")?;
        let mut part = Self::new(head, body);
        if part.media_type.starts_with("multipart/") {
            let boundary = part.parameter("boundary").unwrap_or_default();
            for section in sections(body, boundary.as_bytes()) {
                part.children.push(Self::parse_nested(section, depth + 1, budget)?);
            }
            if part.children.is_empty() {
                part.media_type = "text/plain".into();
            }
        }
        Ok(part)
    }

    fn new(head: &[u8], body: &'r [u8]) -> Self {
        // Old clients write headers in the body's encoding without marking them.
        let head = header_text::with_utf8_words(&charset::decode(head, None)) + "\n\n";
        let headers = MessageParser::default().parse_headers(head.as_bytes());
        let headers = headers.map(Message::into_owned).unwrap_or_else(|| Message {
            parts: vec![mail_parser::MessagePart::default()],
            ..Message::default()
        });
        let declared = headers.content_type();
        let declared = declared.and_then(|content_type| {
            Some(format!("{}/{}", content_type.ctype(), content_type.subtype()?))
        });
        let media_type =
            declared.map_or("text/plain".into(), |declared| declared.to_ascii_lowercase());
        Self { head, headers, media_type, body, children: Vec::new() }
    }

    /// Returns the raw values of the headers with this name, from the top.
    pub fn fields(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.headers.headers().iter();
        let named = named.filter(move |header| header.name().eq_ignore_ascii_case(name));
        let ranges = named.map(|header| header.offset_start as usize..header.offset_end as usize);
        ranges.map(|range| self.head.get(range).unwrap_or_default().trim())
    }

    /// Returns the raw value of the top header with this name, in lowercase.
    pub fn field(&self, name: &str) -> Option<String> {
        self.fields(name).next().map(str::to_ascii_lowercase)
    }

    /// Returns true if there is a header with this name.
    pub fn has(&self, name: &str) -> bool {
        self.fields(name).next().is_some()
    }

    /// Returns a parameter of `Content-Type`.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.headers.content_type()?.attribute(name)
    }

    /// Returns the name of the file that the part contains.
    pub fn file_name(&self) -> Option<String> {
        let extended = |header: &str, name: &str| {
            header_text::extended_parameter(self.fields(header).next()?, name)
        };
        extended("Content-Disposition", "filename")
            .or_else(|| extended("Content-Type", "name"))
            .or_else(|| self.headers.attachment_name().map(str::to_owned))
    }

    /// Returns the parts that have no children, in order.
    pub fn leaves(&self) -> Vec<&Self> {
        if self.children.is_empty() {
            vec![self]
        } else {
            self.children.iter().flat_map(Self::leaves).collect()
        }
    }

    /// Returns the body without its transfer encoding. Malformed input is decoded where possible.
    pub fn content(&self) -> Cow<'r, [u8]> {
        match self
            .field("Content-Transfer-Encoding")
            .as_deref()
            .map(|encoding| encoding.trim_matches(['"', ';']))
        {
            Some("base64") => base64_decode(self.body).map_or(self.body.into(), Cow::Owned),
            Some("quoted-printable") => decode_quoted_printable(self.body).into(),
            _ => self.body.into(),
        }
    }
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

/// Splits at the first empty line.
fn split_head(raw: &[u8]) -> (&[u8], &[u8]) {
    let mut offset = 0;
    for line in lines(raw) {
        if matches!(line, b"\n" | b"\r\n") {
            return (&raw[..offset], &raw[offset + line.len()..]);
        }
        offset += line.len();
    }
    (raw, &[])
}

/// Returns the sections of a multipart body, and at most one more than a mail may have.
fn sections<'r>(body: &'r [u8], boundary: &[u8]) -> Vec<&'r [u8]> {
    let mut sections = Vec::new();
    let mut start = None;
    let mut offset = 0;
    for line in lines(body) {
        let rest = line.strip_prefix(b"--").and_then(|rest| rest.strip_prefix(boundary));
        if let Some(rest @ (b"" | b"--")) = rest.map(<[u8]>::trim_ascii_end)
            && !boundary.is_empty()
        {
            if let Some(start) = start {
                // The line break before a boundary belongs to the boundary.
                let section: &[u8] = &body[start..offset];
                let section = section.strip_suffix(b"\n").unwrap_or(section);
                sections.push(section.strip_suffix(b"\r").unwrap_or(section));
            }
            if !rest.is_empty() || sections.len() > PARTS_MAX {
                return sections;
            }
            start = Some(offset + line.len());
        }
        offset += line.len();
    }
    sections.extend(start.map(|start| &body[start..]));
    sections
}

/// Decodes quoted-printable, and keeps an `=` that starts no escape.
fn decode_quoted_printable(body: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(body.len());
    for line in lines(body) {
        let line = line.trim_ascii_end().strip_suffix(b"=").unwrap_or(line);
        header_text::unescape(line, b'=', &mut decoded);
    }
    decoded
}
