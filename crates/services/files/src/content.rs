//! Detects a file's type from its content, and makes its name safe.

/// The longest file name.
pub(crate) const NAME_BYTES_MAX: usize = 255;
const TEXT: &str = "text/plain";
const PDF: &str = "application/pdf";
/// The type of all content that has none of [`TYPES`].
pub(crate) const UNKNOWN: FileType = known("application/octet-stream", &["bin"]);
const WAV: FileType = known("audio/x-wav", &["wav"]);
/// The types that browsers may display instead of saving them.
pub const INLINE_TYPES: [&str; 4] = ["image/png", "image/jpeg", "image/gif", "image/webp"];
/// A longer ending of a name is not an extension.
const EXTENSION_BYTES_MAX: usize = 16;

/// The extensions of the files that Windows runs or installs when they are opened.
#[rustfmt::skip]
const PROGRAM_EXTENSIONS: &[&str] = &[
    "ade", "adp", "application", "appref-ms", "appx", "appxbundle", "bat", "chm", "cmd", "com",
    "cpl", "diagcab", "dll", "exe", "gadget", "hta", "inf", "jar", "jnlp", "js", "jse", "lnk",
    "msc", "msi", "msix", "msixbundle", "msp", "mst", "pif", "ps1", "psm1", "reg", "scf", "scr",
    "sct", "shb", "shs", "sys", "url", "vb", "vbe", "vbs", "vxd", "ws", "wsc", "wsf", "wsh", "xll",
];
/// How the programs of Windows, Linux, macOS, Java and Android start, and Windows shortcuts.
const PROGRAM_SIGNATURES: &[&[u8]] = &[
    b"MZ",
    b"\x7fELF",
    b"\xfe\xed\xfa",
    b"\xce\xfa\xed\xfe",
    b"\xcf\xfa\xed\xfe",
    b"\xca\xfe\xba\xbe",
    b"dex\n",
    b"L\0\0\0\x01\x14\x02\0",
];
/// How a compound file starts. Old Office documents, Outlook's mails and installers have this format.
const COMPOUND_SIGNATURE: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";
/// The class ID of a Windows installer.
const INSTALLER_CLASS: &[u8] = b"\x84\x10\x0c\0\0\0\0\0\xc0\0\0\0\0\0\0\x46";

/// A type of content.
#[derive(Debug)]
pub(crate) struct FileType {
    pub media_type: &'static str,
    /// The usual extensions. The first one is appended to a name that needs one.
    extensions: &'static [&'static str],
}

const fn known(media_type: &'static str, extensions: &'static [&'static str]) -> FileType {
    FileType { media_type, extensions }
}

/// The types that are detected, and to which an admin can limit files.
pub(crate) const TYPES: &[FileType] = &[
    known("image/png", &["png"]),
    known("image/jpeg", &["jpg", "jpeg"]),
    known("image/gif", &["gif"]),
    known("image/webp", &["webp"]),
    known("image/heif", &["heic", "heif"]),
    known(PDF, &["pdf"]),
    known(TEXT, &["txt", "log", "csv", "md", "json"]),
    known("application/vnd.openxmlformats-officedocument.wordprocessingml.document", &["docx"]),
    known("application/vnd.openxmlformats-officedocument.spreadsheetml.sheet", &["xlsx"]),
    known("application/vnd.openxmlformats-officedocument.presentationml.presentation", &["pptx"]),
    known("audio/aac", &["aac"]),
    known("audio/amr", &["amr"]),
    known("audio/m4a", &["m4a"]),
    known("audio/mpeg", &["mp3"]),
    known("audio/ogg", &["ogg", "oga"]),
    known("audio/opus", &["opus", "ogg", "oga"]),
    WAV,
    known("video/mp4", &["mp4"]),
    known("video/quicktime", &["mov"]),
    known("video/webm", &["webm"]),
    known("image/avif", &["avif"]),
    known("image/bmp", &["bmp"]),
    known("image/tiff", &["tif", "tiff"]),
    known("application/vnd.oasis.opendocument.text", &["odt"]),
    known("application/vnd.oasis.opendocument.spreadsheet", &["ods"]),
    known("application/vnd.oasis.opendocument.presentation", &["odp"]),
    known("application/zip", &["zip"]),
    known("application/gzip", &["gz", "tgz"]),
    known("application/x-7z-compressed", &["7z"]),
];

/// Returns the media types to which an admin can limit files.
pub fn media_types() -> Vec<&'static str> {
    TYPES.iter().map(|known| known.media_type).collect()
}

pub(crate) fn file_type(media_type: &str) -> Option<&'static FileType> {
    TYPES.iter().find(|known| known.media_type == media_type)
}

/// What a file is stored as.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Description {
    pub name: String,
    pub media_type: &'static str,
    /// True for a mail's original, its HTML or a recording, to which no quota applies.
    pub is_exempt: bool,
}

/// Describes a file. Returns `None` for a program, and for a type that is not in `allowed_types`
/// unless that is empty. The name gets an extension of its type if there is such a list, or if its own
/// would mislead.
pub(crate) fn describe(name: &str, bytes: &[u8], allowed_types: &[String]) -> Option<Description> {
    let file_type = detect(bytes)?;
    let is_limited = !allowed_types.is_empty();
    if is_limited && !allowed_types.iter().any(|allowed| allowed == file_type.media_type) {
        return None;
    }
    let given = safe_name(name, file_type.extensions, false);
    let must_match = is_limited || misleads(extension_of(&given), file_type);
    let name = if must_match { safe_name(name, file_type.extensions, true) } else { given.clone() };
    let checked = if is_limited { &name } else { &given };
    let is_program = has_extension(PROGRAM_EXTENSIONS, extension_of(checked));
    (!is_program).then_some(Description {
        name,
        media_type: file_type.media_type,
        is_exempt: false,
    })
}

/// Returns true if an extension promises something else than the content is. Containers, such as those
/// of Office documents and of audio, have many honest extensions.
fn misleads(extension: &str, detected: &FileType) -> bool {
    if has_extension(detected.extensions, extension) || detected.media_type == UNKNOWN.media_type {
        return false;
    }
    let is_viewed = |known: &FileType| is_inline(known.media_type) || known.media_type == PDF;
    let mut promised = TYPES.iter().filter(|known| has_extension(known.extensions, extension));
    is_viewed(detected) || promised.any(|known| detected.media_type == TEXT || is_viewed(known))
}

/// Returns the `given` name of a file that is stored already, with the extension of its `stored` name.
pub(crate) fn agreed_name(given: &str, stored: &str) -> String {
    safe_name(given, &[extension_of(stored)], true)
}

/// Returns a name that promises nothing, for a file whose content is not known.
pub(crate) fn unknown_name(given: &str) -> String {
    safe_name(given, UNKNOWN.extensions, true)
}

fn extension_of(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

/// Describes a mail's original or its HTML. Both are text to a browser.
pub(crate) fn describe_mail(name: &str) -> Description {
    let name = safe_name(name, &["eml", "html"], true);
    let media_type = if name.ends_with(".eml") { "message/rfc822" } else { TEXT };
    Description { name, media_type, is_exempt: true }
}

/// Describes the recording of a call, or a voicemail.
pub(crate) fn describe_recording(name: &str) -> Description {
    Description {
        name: safe_name(name, WAV.extensions, true),
        media_type: WAV.media_type,
        is_exempt: true,
    }
}

/// Returns the type of a file, or `None` for a program. Markup such as HTML and SVG is plain text,
/// and so is text in any encoding that extends ASCII.
fn detect(bytes: &[u8]) -> Option<&'static FileType> {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x0c\x1b".contains(byte);
    if bytes.starts_with(b"#!") {
        return None;
    }
    // Some signatures are only two letters long, so text takes precedence.
    if !bytes.iter().any(is_binary) && !bytes.starts_with(b"%PDF-") {
        return file_type(TEXT);
    }
    if PROGRAM_SIGNATURES.iter().any(|signature| bytes.starts_with(signature))
        || compound_class(bytes) == Some(INSTALLER_CLASS)
    {
        return None;
    }
    Some(infer::get(bytes).and_then(|found| file_type(found.mime_type())).unwrap_or(&UNKNOWN))
}

/// Returns the class ID in the root entry of a compound file (MS-CFB, sections 2.2 and 2.6).
fn compound_class(bytes: &[u8]) -> Option<&[u8]> {
    let header = bytes.get(..0x34).filter(|header| header.starts_with(COMPOUND_SIGNATURE))?;
    let sector_bytes: usize = if header[0x1e] == 12 { 4096 } else { 512 };
    let sector = u32::from_le_bytes(*header.last_chunk()?) as usize;
    let root = bytes.get(sector.checked_add(1)?.checked_mul(sector_bytes)?..)?;
    root.get(0x50..0x60)
}

pub(crate) fn is_inline(media_type: &str) -> bool {
    INLINE_TYPES.contains(&media_type)
}

fn has_extension(extensions: &[&str], extension: &str) -> bool {
    extensions.iter().any(|known| known.eq_ignore_ascii_case(extension))
}

/// Returns `name` without directories and invisible characters. It gets the first of `extensions`
/// if it has none, or if `must_match` is true and it has another.
fn safe_name(name: &str, extensions: &[&str], must_match: bool) -> String {
    let is_visible = |c: &char| {
        let is_separator = matches!(c, '\u{2028}' | '\u{2029}');
        !c.is_control() && !is_separator && !types::text::is_ignorable(*c)
    };
    let base = name.rsplit(['/', '\\']).next().unwrap_or_default();
    let base: String = base.chars().filter(is_visible).collect();
    // A run of blanks would push the extension out of view.
    let words = base.split(types::text::is_invisible).filter(|word| !word.is_empty());
    let base = Vec::from_iter(words).join(" ").replace(['"', '*', ':', '<', '>', '?', '|'], "_");
    let base = base.trim_matches(|c: char| c == '.' || c.is_whitespace());
    let is_kept = |extension: &str| {
        if must_match {
            has_extension(extensions, extension)
        } else {
            extension.len() <= EXTENSION_BYTES_MAX
        }
    };
    let (stem, extension) = match base.rsplit_once('.') {
        Some((stem, extension)) if is_kept(extension) => (stem, extension),
        _ if base.is_empty() => ("file", extensions[0]),
        _ => (base, extensions[0]),
    };
    let end = stem.floor_char_boundary(NAME_BYTES_MAX.saturating_sub(extension.len() + 1));
    format!("{}.{extension}", &stem[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compound_file(class: &[u8]) -> Vec<u8> {
        [COMPOUND_SIGNATURE, &[0; 504 + 0x50][..], class].concat()
    }

    #[test]
    fn every_file_but_a_program_keeps_its_name() {
        let document = compound_file(&[1; 16]);
        let samples: [(&str, &[u8], &str); 9] = [
            ("a.png", b"\x89PNG\r\n\x1a\n\0", "image/png"),
            ("a.pdf", b"%PDF-1.7\n", "application/pdf"),
            ("a.zip", b"PK\x03\x04\0", "application/zip"),
            ("a.doc", &document[..], UNKNOWN.media_type),
            ("a.msg", &document[..], UNKNOWN.media_type),
            ("winmail.dat", b"\x78\x9f\x3e\x22\0", UNKNOWN.media_type),
            ("a.csv", b"MZ;M\xfcller", TEXT),
            ("a.html", b"<html><script>", TEXT),
            ("a.svg", b"<svg onload=x>", TEXT),
        ];
        for (name, bytes, media_type) in samples {
            let expected = Description { name: name.to_owned(), media_type, is_exempt: false };
            assert_eq!(describe(name, bytes, &[]), Some(expected));
        }
    }

    #[test]
    fn name_cannot_promise_another_type() {
        let name = |given: &str, bytes: &[u8]| describe(given, bytes, &[]).unwrap().name;
        assert_eq!(name("invoice.pdf", b"<html>"), "invoice.pdf.txt");
        assert_eq!(name("invoice.pdf", b"PK\x03\x04\0"), "invoice.pdf.zip");
        assert_eq!(name("page.html", b"\x89PNG\r\n\x1a\n\0"), "page.html.png");
        assert_eq!(name("report.docx", b"PK\x03\x04\0"), "report.docx");
        assert_eq!(name("invoice.pdf \u{2800}\u{3000}  .html", b"<html>"), "invoice.pdf .html");
        assert_eq!(agreed_name("invoice.pdf", "page.html"), "invoice.pdf.html");
        assert_eq!(agreed_name("May\u{202e}.PDF", "scan.pdf"), "May.PDF");
    }

    #[test]
    fn program_is_refused_by_its_content_or_its_name() {
        let installer = compound_file(INSTALLER_CLASS);
        for program in [&b"MZ\x90\0"[..], b"\x7fELF\x02\0", b"#!/bin/sh", &installer[..]] {
            assert_eq!(describe("a.doc", program, &[]), None);
        }
        for name in ["run.BAT. ", "a.pdf.js", "a\u{202e}txt.e\u{200b}xe\r\n"] {
            assert_eq!(describe(name, b"text", &[]), None, "{name}");
        }
    }

    #[test]
    fn name_is_visible_and_short_and_matches_a_limited_type() {
        let safe = |name: &str| describe(name, b"text", &[TEXT.to_owned()]).unwrap().name;
        assert_eq!(safe("Notes.CSV"), "Notes.CSV");
        assert_eq!(safe("../..\\run.bat. "), "run.bat.txt");
        assert_eq!(safe("a:\"b\".txt"), "a__b_.txt");
        assert_eq!(safe(".."), "file.txt");
        assert_eq!(safe(&"订".repeat(200)), "订".repeat(83) + ".txt");
    }
}
