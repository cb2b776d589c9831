//! Turns an inbound message of any size into messages that the engine accepts.

use proto_api::v1::Attachment;
use requests::limits::TEXT_BYTES_MAX;
use requests::validate;
use service_kit::truncate;

/// The most text of one inbound message that enters a transcript.
pub(crate) const TOTAL_BYTES_MAX: usize = 3 * TEXT_BYTES_MAX;
const QUOTED_BYTES_MAX: usize = 8 * 1024;
const FILES_PER_MESSAGE: usize = 10;

/// One message for the engine.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Part {
    pub(crate) text: String,
    pub(crate) attachments: Vec<Attachment>,
}

/// Splits text into pieces of at most `bytes_max` bytes, after whitespace where possible. Pieces
/// without a visible character are left out.
pub(crate) fn split_text(mut text: &str, bytes_max: usize) -> Vec<&str> {
    let mut pieces = Vec::new();
    while !text.is_empty() {
        let longest = truncate(text, bytes_max.clamp(4, TEXT_BYTES_MAX));
        let space = longest.rfind([' ', '\n']);
        let space = space.filter(|at| longest.len() < text.len() && *at >= longest.len() / 2);
        let (piece, rest) = text.split_at(space.map_or(longest.len(), |at| at + 1));
        pieces.extend(validate::text(piece).is_ok().then_some(piece));
        text = rest;
    }
    pieces
}

/// Returns at least one message with the text, then the `remarks` in brackets, then the quotation.
pub(crate) fn parts(
    text: &str,
    quoted: &str,
    remarks: &[String],
    files: &[Attachment],
) -> Vec<Part> {
    let mut lines =
        Vec::from_iter((!text.is_empty()).then(|| truncate(text, TOTAL_BYTES_MAX).to_owned()));
    if text.len() > TOTAL_BYTES_MAX {
        lines.push(format!("[The message has {} bytes and was shortened.]", text.len()));
    }
    lines.extend(remarks.iter().map(|remark| format!("[{remark}]")));
    let quoted = truncate(quoted.trim(), QUOTED_BYTES_MAX).lines();
    lines.extend(quoted.map(|line| format!("> {line}")));
    let whole = lines.join("\n");
    let mut texts = split_text(&whole, TEXT_BYTES_MAX);
    if texts.is_empty() && files.is_empty() {
        texts.push("[The message is empty.]");
    }
    let files = Vec::from_iter(files.chunks(FILES_PER_MESSAGE));
    let part = |index: usize| Part {
        text: texts.get(index).copied().unwrap_or_default().to_owned(),
        attachments: files.get(index).copied().unwrap_or_default().to_vec(),
    };
    (0..texts.len().max(files.len())).map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_split_at_spaces_and_never_inside_a_character() {
        assert_eq!(split_text("one two three", 9), ["one two ", "three"]);
        assert_eq!(split_text("你好世界", 7), ["你好", "世界"]);
        assert!(split_text(" \n ", 7).is_empty());
    }
}
