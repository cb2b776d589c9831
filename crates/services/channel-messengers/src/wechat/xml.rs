//! Reads the flat XML documents that WeChat sends.
//!
//! Invariant: no entity is ever declared or expanded, and the parser does not recurse.

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

use crate::signature::Fields;

/// The largest document. A message has a few kilobytes.
const DOCUMENT_BYTES_MAX: usize = 256 * 1024;
const DEPTH_MAX: usize = 8;
/// The depth of the root's children.
const FIELD_DEPTH: usize = 2;
const MALFORMED: &str = "the XML is malformed";

/// Returns the text of each child of the root element. Deeper elements are skipped.
///
/// # Errors
/// Returns the reason if the document is malformed, too large or too deep, or if it has a DOCTYPE
/// or an entity other than the five that XML predefines.
pub(crate) fn parse(document: &[u8]) -> Result<Fields, &'static str> {
    if document.len() > DOCUMENT_BYTES_MAX {
        return Err("the XML is too large");
    }
    let mut reader = Reader::from_str(str::from_utf8(document).map_err(|_| MALFORMED)?);
    let mut fields = Fields::default();
    let mut value = String::new();
    let mut depth = 0_usize;
    loop {
        let text = match reader.read_event().map_err(|_| MALFORMED)? {
            Event::Start(_) if depth == DEPTH_MAX => return Err("the XML is nested too deeply"),
            Event::Start(_) => {
                depth += 1;
                continue;
            }
            Event::End(end) => {
                if depth == FIELD_DEPTH {
                    let name = String::from_utf8_lossy(end.name().as_ref()).into_owned();
                    fields.0.entry(name).or_insert(std::mem::take(&mut value));
                }
                depth = depth.checked_sub(1).ok_or(MALFORMED)?;
                continue;
            }
            Event::Text(text) => text.decode().map_err(|_| MALFORMED)?,
            Event::CData(text) => text.decode().map_err(|_| MALFORMED)?,
            Event::GeneralRef(entity) => match entity.resolve_char_ref().map_err(|_| MALFORMED)? {
                Some(character) => character.to_string().into(),
                None => resolve_xml_entity(&entity.decode().map_err(|_| MALFORMED)?)
                    .ok_or("the XML uses an entity")?
                    .into(),
            },
            Event::DocType(_) => return Err("the XML has a DOCTYPE"),
            Event::Eof if depth == 0 && !fields.0.is_empty() => return Ok(fields),
            Event::Eof => return Err(MALFORMED),
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => continue,
        };
        if depth == FIELD_DEPTH {
            value.push_str(&text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_sections_and_references_are_joined() {
        let document = "<?xml version='1.0'?><xml>\n<A>1 &lt; &#x4e2d;<![CDATA[&x;]]></A>\n\
                        <B><A>deep</A></B></xml>";
        let fields = parse(document.as_bytes()).unwrap();
        assert_eq!((fields.get("A"), fields.get("B")), ("1 < 中&x;", ""));
    }

    #[test]
    fn hostile_documents_are_refused() {
        let laughs = r#"<!DOCTYPE x [<!ENTITY a "ha"><!ENTITY b "&a;&a;">]><x><A>&b;</A></x>"#;
        let external = r#"<!DOCTYPE x SYSTEM "file:///etc/passwd"><x><A>1</A></x>"#;
        for (document, reason) in [
            (laughs, "DOCTYPE"),
            (external, "DOCTYPE"),
            ("<x><A>&b;</A></x>", "entity"),
            (&"<a>".repeat(10_000), "deeply"),
            (&" ".repeat(DOCUMENT_BYTES_MAX + 1), "large"),
            ("<x><A>1</A>", "malformed"),
            ("</x>", "malformed"),
            ("", "malformed"),
        ] {
            let error = parse(document.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{error} lacks {reason}");
        }
    }
}
