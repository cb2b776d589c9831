//! Normalization of the identifiers and tags that clients choose.
//!
//! The edge normalizes a request before it validates it, hashes the customer to a cell or spools it.
//! Everything behind the edge compares bytes. Lookups normalize their arguments with the same
//! functions, and each function leaves its own result unchanged.
//!
//! Invariant: [`customer`] never replaces or drops a character outside ASCII, so two IDs that a
//! company, a provider or a mail server tells apart by such a character are two customers. Only
//! [`typed_customer`] does, and nothing that proves an identity may pass through it.
//!
//! A value that exceeds its size limit is not truncated, so that validation refuses it.

use std::collections::BTreeSet;

use proto_api::v1::OpenRequest;
use types::ids::CUSTOMER_BYTES_MAX;
use types::text::{is_blank, is_ignorable, normalize_tag, trim};
use unicode_normalization::UnicodeNormalization as _;

use crate::requests::limits;

/// The number of digits in an international phone number, including the country code (ITU-T E.164).
const PHONE_DIGITS: std::ops::RangeInclusive<usize> = 7..=15;

/// Normalizes the customer ID, topics, language, time zone and display name of a request, and
/// removes repeated topics, blank topics, and attributes with a blank name or value.
///
/// Attributes only pass through [`metadata`]. Their spelling depends on the routing configuration,
/// so the cell's leader completes them with `RoutingConfig::normalize_attribute`.
pub fn open(mut request: OpenRequest) -> OpenRequest {
    request.customer = customer(&request.customer);
    request.language = language(&request.language);
    request.time_zone = metadata(&request.time_zone);
    if is_blank(&request.display_name) {
        request.display_name.clear();
    }
    request.topics.retain(|topic| !is_blank(topic));
    if request.topics.len() <= limits::TOPICS_MAX {
        let mut seen = BTreeSet::new();
        let topics = request.topics.iter().map(|topic| tag(topic));
        request.topics =
            topics.filter(|topic| !topic.is_empty() && seen.insert(topic.clone())).collect();
    }
    for attribute in &mut request.attributes {
        attribute.name = metadata(&attribute.name);
        attribute.value = metadata(&attribute.value);
    }
    request
        .attributes
        .retain(|attribute| !attribute.name.is_empty() && !attribute.value.is_empty());
    request
}

/// Returns the normal form of a customer ID that the company assigns, such as the subject of a JWT.
/// The services convert an address on any other channel by its account, and this function leaves
/// their results unchanged.
///
/// - An email address loses its ASCII capitals, and its domain is written in Unicode instead of
///   Punycode.
/// - A phone number that starts with `+` is reduced to `+` and its digits.
/// - Any other ID is opaque and unchanged, because other systems assign IDs that differ only in
///   case, composition or spaces.
pub fn customer(id: &str) -> String {
    if id.len() > CUSTOMER_BYTES_MAX {
        return id.to_owned();
    }
    let trimmed = id.trim_ascii();
    email_address(trimmed).or_else(|| phone_number(trimmed)).unwrap_or_else(|| id.to_owned())
}

/// Returns the customer ID that a person means by what they typed or pasted into a form.
///
/// Input methods and clipboards add full-width forms, direction marks and typographic dashes to an
/// address or a number. The result is in the normal form of [`customer`].
pub fn typed_customer(text: &str) -> String {
    let text = trim(text);
    if text.len() > CUSTOMER_BYTES_MAX {
        return text.to_owned();
    }
    let visible = text.chars().filter(|character| !is_ignorable(*character));
    let plain: String = visible.map(keyboard_form).nfc().collect();
    let address = plain.rsplit_once('@').and_then(|(local, domain)| {
        let (domain, validity) = idna::domain_to_unicode(domain);
        validity.ok()?;
        email_address(&format!("{local}@{}", domain.trim_end_matches('.')))
    });
    address.or_else(|| phone_number(&plain)).unwrap_or_else(|| text.to_owned())
}

/// Returns the ASCII character for a full-width form, a dash or a space.
fn keyboard_form(character: char) -> char {
    match character {
        '\u{ff01}'..='\u{ff5e}' => character.nfkc().next().unwrap_or(character),
        '\u{2010}'..='\u{2015}' => '-',
        _ if character.is_whitespace() => ' ',
        _ => character,
    }
}

/// Returns the normal form of a tag, such as a topic. It is empty if the tag is blank.
pub fn tag(text: &str) -> String {
    let text = metadata(text);
    if text.len() <= limits::SHORT_BYTES_MAX {
        // Folding can leave nothing but combining marks.
        metadata(&normalize_tag(&text))
    } else {
        text
    }
}

/// Returns the normal form of optional text, such as an attribute value: trimmed, in NFC, and with
/// one space for each run of whitespace and control characters. It is empty if `text` is blank.
pub fn metadata(text: &str) -> String {
    if is_blank(text) {
        return String::new();
    }
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let line = words.join(" ");
    match trim(&line) {
        trimmed if trimmed.len() <= limits::SHORT_BYTES_MAX => trimmed.nfc().collect(),
        _ => line,
    }
}

/// Returns the language tag in `text`, without the suffix of a POSIX locale (`de_DE.UTF-8`) or the
/// alternatives of an `Accept-Language` header. `LanguageId` normalizes its case and separators.
fn language(text: &str) -> String {
    let first = text.split(['.', '@', ',', ';']).next();
    tag(first.unwrap_or_default())
}

/// Returns the normal form of an email address, or `None` if `text` is not one.
///
/// RFC 5321 allows a case-sensitive local part, but mail providers ignore its case and people type
/// it inconsistently. Dots and `+` suffixes are kept, because their meaning depends on the provider.
fn email_address(text: &str) -> Option<String> {
    let lowercase = text.to_ascii_lowercase();
    let (local, domain) = lowercase.rsplit_once('@')?;
    let (unicode, validity) = idna::domain_to_unicode(domain);
    // IDNA also maps characters, such as `º` to `o`. Only its decoding of Punycode is wanted.
    let is_unmapped = domain.is_ascii() || unicode == domain;
    let in_host_name = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "-.".contains(c);
    let is_domain = validity.is_ok() && unicode.contains('.') && unicode.chars().all(in_host_name);
    (is_unmapped && is_domain && !local.is_empty()).then(|| format!("{local}@{unicode}"))
}

/// Returns an international phone number in E.164 form, or `None` if `text` is not one.
fn phone_number(text: &str) -> Option<String> {
    let number = text.strip_prefix("tel:").unwrap_or(text);
    let number = number.trim_start_matches('(').strip_prefix('+')?;
    let is_separator = |c| matches!(c, ' ' | '-' | '.' | '/' | '(' | ')');
    // In `+49 (0)30`, the zero is dialed only within the country.
    let digits = number.replacen("(0)", "", 1).replace(is_separator, "");
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && PHONE_DIGITS.contains(&digits.len())).then(|| format!("+{digits}"))
}

#[cfg(test)]
mod tests {
    use proto_api::v1::CustomerAttribute;

    use super::*;

    #[test]
    fn spellings_of_one_address_or_number_are_one_customer() {
        for (written, normal) in [
            ("buyer@EXAMPLE.COM ", "buyer@example.com"),
            ("jo@XN--BCHER-KVA.example", "jo@bücher.example"),
            ("Jörg@Bücher.example", "jörg@bücher.example"),
            ("+1 (555) 010-0199", "+15550100199"),
            ("tel:+1-555-010-0199", "+15550100199"),
        ] {
            assert_eq!(customer(written), normal, "{written:?}");
            assert_eq!(typed_customer(written), normal, "{written:?}");
            assert_eq!(customer(normal), normal);
        }
    }

    #[test]
    fn typed_address_or_number_loses_what_the_input_method_added() {
        for (typed, meant) in [
            ("\u{feff}Buyer@Example.com.\r\n", "buyer@example.com"),
            ("Ｂｕｙｅｒ＠example。com", "buyer@example.com"),
            ("jo\u{308}rg@BU\u{308}CHER.example", "jörg@bücher.example"),
            ("\u{202a}+49 (0)30\u{a0}123\u{2011}456\u{202c}", "+4930123456"),
            ("(＋８６) 138 0013 8000", "+8613800138000"),
            ("jº@example.org", "jº@example.org"),
            (" Jose\u{301} ", "Jose\u{301}"),
        ] {
            assert_eq!(typed_customer(typed), meant, "{typed:?}");
            assert_eq!(customer(meant), meant);
        }
    }

    #[test]
    fn no_character_outside_ascii_is_replaced_or_dropped() {
        let is_foldable = |character: &char| {
            let alone = [*character];
            character.is_whitespace()
                || is_ignorable(*character)
                || !character.nfkd().eq(alone)
                || !character.to_lowercase().eq(alone)
                || !character.to_uppercase().eq(alone)
        };
        // The Hangul syllables that follow decompose by one rule.
        let characters = ('\u{80}'..='\u{ac01}').chain('\u{f900}'..='\u{1d7ff}');
        for odd in characters.filter(is_foldable).chain(['\u{301}', '\u{2011}', '。']) {
            for id in [
                format!("{odd}jo{odd}@example.org"),
                format!("jo@example.o{odd}rg"),
                format!("+4930123456{odd}"),
                format!("jo{odd}"),
            ] {
                assert_eq!(customer(&id), id);
            }
        }
    }

    #[test]
    fn distinct_customers_stay_distinct() {
        for id in [
            "oGZUI0egBJY1zhBYw2KhdUfwVJJE",
            "US.13491208655302741918",
            "US.ENT.11815799212886844830aB",
            "@Alice:example.org",
            "AbC@clients",
            "jo@example.com/Phone",
            "+AbC/123",
            "+1-2",
            "12-3456789",
            "first.last+shop@example.com",
            "straße@faß.example",
            "jo@example.org.",
            " jo ",
        ] {
            assert_eq!(customer(id), id);
        }
    }

    #[test]
    fn open_request_has_normal_tags_without_repeats() {
        let request = open(OpenRequest {
            topics: ["Hotels ", "ＨＯＴＥＬＳ", "酒店"].map(String::from).into(),
            language: " de_DE.UTF-8".into(),
            display_name: "\u{3164}".into(),
            ..OpenRequest::default()
        });
        assert_eq!(request.topics, ["hotels", "酒店"]);
        assert_eq!(request.language, "de_de");
        assert_eq!(request.display_name, "");
    }

    #[test]
    fn blank_or_multiline_metadata_does_not_refuse_the_contact() {
        let attribute =
            |name: &str, value: &str| CustomerAttribute { name: name.into(), value: value.into() };
        let request = open(OpenRequest {
            request_id: "r1".into(),
            account: "web".into(),
            customer: "jo".into(),
            topics: ["vip", " ", "", "\u{640}", "lost\0bag"].map(String::from).into(),
            attributes: vec![
                attribute("note", ""),
                attribute("\u{200b}", "gold"),
                attribute("home\taddress", " 1 Main St\r\nSpringfield\0"),
            ],
            language: "\u{2800}".into(),
            time_zone: "\0".into(),
            ..OpenRequest::default()
        });
        assert_eq!(crate::requests::validate::open(&request), Ok(()));
        assert_eq!(request.topics, ["vip", "lost bag"]);
        assert_eq!(request.attributes, [attribute("home address", "1 Main St Springfield")]);
    }
}
