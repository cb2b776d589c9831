//! Detects a file's type from its content, and makes its name safe.

/// The longest file name.
pub(crate) const NAME_BYTES_MAX: usize = 255;
pub(crate) const TEXT: &str = "text/plain";

/// A type that an admin can allow.
#[derive(Debug)]
pub(crate) struct FileType {
    pub media_type: &'static str,
    /// The extensions that a name may have. The first one is appended to any other name.
    extensions: &'static [&'static str],
    pub is_default: bool,
}

const fn by_default(media_type: &'static str, extensions: &'static [&'static str]) -> FileType {
    FileType { media_type, extensions, is_default: true }
}

const fn optional(media_type: &'static str, extensions: &'static [&'static str]) -> FileType {
    FileType { is_default: false, ..by_default(media_type, extensions) }
}

/// Every type that can be stored. The binary Office formats are absent, because their signature is
/// also that of Windows installers.
pub(crate) const TYPES: &[FileType] = &[
    by_default("image/png", &["png"]),
    by_default("image/jpeg", &["jpg", "jpeg"]),
    by_default("image/gif", &["gif"]),
    by_default("image/webp", &["webp"]),
    by_default("image/heif", &["heic", "heif"]),
    by_default("application/pdf", &["pdf"]),
    by_default(TEXT, &["txt", "log", "csv", "md", "json"]),
    by_default(
        "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        &["docx"],
    ),
    by_default("application/vnd.openxmlformats-officedocument.spreadsheetml.sheet", &["xlsx"]),
    by_default(
        "application/vnd.openxmlformats-officedocument.presentationml.presentation",
        &["pptx"],
    ),
    by_default("audio/aac", &["aac"]),
    by_default("audio/amr", &["amr"]),
    by_default("audio/m4a", &["m4a"]),
    by_default("audio/mpeg", &["mp3"]),
    by_default("audio/ogg", &["ogg", "oga"]),
    by_default("audio/opus", &["opus", "ogg", "oga"]),
    by_default("audio/x-wav", &["wav"]),
    by_default("video/mp4", &["mp4"]),
    by_default("video/quicktime", &["mov"]),
    by_default("video/webm", &["webm"]),
    optional("image/avif", &["avif"]),
    optional("image/bmp", &["bmp"]),
    optional("image/tiff", &["tif", "tiff"]),
    optional("application/vnd.oasis.opendocument.text", &["odt"]),
    optional("application/vnd.oasis.opendocument.spreadsheet", &["ods"]),
    optional("application/vnd.oasis.opendocument.presentation", &["odp"]),
    optional("application/zip", &["zip"]),
    optional("application/gzip", &["gz", "tgz"]),
    optional("application/x-7z-compressed", &["7z"]),
];

pub(crate) fn file_type(media_type: &str) -> Option<&'static FileType> {
    TYPES.iter().find(|known| known.media_type == media_type)
}

/// Returns the type of a file, or `None` if it can never be stored. Markup such as HTML and SVG is
/// plain text.
pub(crate) fn detect(bytes: &[u8]) -> Option<&'static FileType> {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x0c\x1b".contains(byte);
    let is_text = !bytes.iter().any(is_binary) && std::str::from_utf8(bytes).is_ok();
    if bytes.starts_with(b"#!") {
        return None;
    }
    // Some signatures are only two letters long, so text takes precedence.
    if is_text && !bytes.starts_with(b"%PDF-") {
        return file_type(TEXT);
    }
    file_type(infer::get(bytes)?.mime_type())
}

/// Returns true if browsers may display the type instead of saving it.
pub(crate) fn is_inline(media_type: &str) -> bool {
    ["image/png", "image/jpeg", "image/gif", "image/webp"].contains(&media_type)
}

/// Returns `name` without directories and invisible characters, and with an extension of the type.
pub(crate) fn safe_name(name: &str, file_type: &FileType) -> String {
    let is_visible = |c: &char| {
        let is_separator = matches!(c, '\u{2028}' | '\u{2029}');
        !c.is_control() && !is_separator && !text::is_ignorable(*c)
    };
    let base = name.rsplit(['/', '\\']).next().unwrap_or_default();
    let base: String = base.chars().filter(is_visible).collect();
    let base = base.replace(['"', '*', ':', '<', '>', '?', '|'], "_");
    let base = base.trim_matches(|c: char| c == '.' || c.is_whitespace());
    let is_known = |extension: &str| {
        let mut known = file_type.extensions.iter();
        known.any(|known| known.eq_ignore_ascii_case(extension))
    };
    let (stem, extension) = match base.rsplit_once('.') {
        Some((stem, extension)) if is_known(extension) => (stem, extension),
        _ if base.is_empty() => ("file", file_type.extensions[0]),
        _ => (base, file_type.extensions[0]),
    };
    let end = stem.floor_char_boundary(NAME_BYTES_MAX - extension.len() - 1);
    format!("{}.{extension}", &stem[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_have_no_type_and_markup_is_plain_text() {
        let detected = |bytes: &[u8]| detect(bytes).map(|found| found.media_type);
        assert_eq!(detected(b"\x89PNG\r\n\x1a\n\0"), Some("image/png"));
        assert_eq!(detected(b"%PDF-1.7\n"), Some("application/pdf"));
        for text in ["<html><script>", "<svg onload=x>", "BMW 订单"] {
            assert_eq!(detected(text.as_bytes()), Some(TEXT));
        }
        let installer = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0";
        for program in [&b"MZ\x90\0"[..], b"\x7fELF\x02\0", b"#!/bin/sh", installer] {
            assert_eq!(detected(program), None);
        }
    }

    #[test]
    fn name_is_visible_short_and_ends_in_an_extension_of_its_type() {
        let safe = |name: &str| safe_name(name, file_type(TEXT).unwrap());
        assert_eq!(safe("Notes.CSV"), "Notes.CSV");
        assert_eq!(safe("../..\\run.bat. "), "run.bat.txt");
        assert_eq!(safe("a\u{202e}txt.exe\r\n"), "atxt.exe.txt");
        assert_eq!(safe("a:\"b\".txt"), "a__b_.txt");
        assert_eq!(safe(".."), "file.txt");
        assert_eq!(safe(&"订".repeat(200)), "订".repeat(83) + ".txt");
    }
}
