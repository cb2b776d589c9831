//! Turns a file's bytes into text, as a browser does with a page that declares no encoding.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::Encoding;

use crate::Problem;

/// How many bytes the detector reads, from the first one that is not ASCII.
const SAMPLE_BYTES: usize = 64 * 1024;

/// Returns the encoding of a file, or of a sample that starts at its first byte that is not ASCII.
pub fn encoding_of(bytes: &[u8]) -> &'static Encoding {
    if let Some((marked, _)) = Encoding::for_bom(bytes) {
        return marked;
    }

    let sample_end = Encoding::ascii_valid_up_to(bytes) + SAMPLE_BYTES;
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(&bytes[..bytes.len().min(sample_end)], bytes.len() < sample_end);
    detector.guess(None, Utf8Detection::Allow)
}

/// Returns a file's text, without its byte order mark.
///
/// # Errors
/// Names the first line that is not in the file's encoding, or that is binary.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    let (text, encoding, has_errors) = encoding_of(bytes).decode(bytes);
    let is_broken =
        |letter: char| letter == '\0' || (has_errors && letter == char::REPLACEMENT_CHARACTER);
    let Some(position) = text.find(is_broken) else {
        return Ok(text);
    };

    let line = text[..position].matches('\n').count() as u32 + 1;
    let name = encoding.name();
    let advice = "save the file as text in UTF-8, or a workbook as CSV UTF-8";
    Err(Problem::in_line(line, format!("this is not text in the encoding {name}; {advice}")))
}

/// Returns the bytes after the byte order mark, for a file whose parts have encodings of their own.
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    &bytes[Encoding::for_bom(bytes).map_or(0, |(_, length)| length)..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_windows_saves_is_read() {
        let western = "name;city\r\nRené Weiß;Würzburg\r\nZoë Lefèvre;Orléans\r\n";
        let chinese = "姓名,城市\r\n张敏,广州\r\n刘洋,深圳\r\n";
        let marked = format!("\u{feff}{western}");
        let utf_16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, text) in [
            (western.as_bytes(), western),
            (marked.as_bytes(), western),
            (utf_16.as_slice(), western),
            (&*encoding_rs::WINDOWS_1252.encode(western).0, western),
            (&*encoding_rs::GBK.encode(chinese).0, chinese),
        ] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
    }

    #[test]
    fn workbook_and_a_late_change_of_encoding_are_refused() {
        assert!(decode(b"PK\x03\x04\x14\0\x06\0").unwrap_err().cause.contains("workbook"));
        let mixed = ["é\n", &"a".repeat(SAMPLE_BYTES), "\n"].concat();
        assert_eq!(decode(&[mixed.as_bytes(), b"Ren\xe9\n"].concat()).unwrap_err().line, 3);
    }
}
