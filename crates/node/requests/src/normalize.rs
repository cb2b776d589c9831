//! Normalization of the identifiers and tags that clients choose.
//!
//! The edge normalizes a request before it validates it, hashes the customer to a cell or spools it.
//! Everything behind the edge compares bytes. Lookups normalize their arguments with the same
//! functions, and each function leaves its own result unchanged.
//!
//! A value that exceeds its size limit is not truncated, so that validation refuses it.

use std::collections::BTreeSet;

use proto_api::v1::OpenRequest;
use text::{is_blank, is_ignorable, normalize_tag, trim};
use types::ids::CUSTOMER_BYTES_MAX;
use unicode_normalization::UnicodeNormalization as _;

use crate::limits;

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

/// Returns the normal form of a customer ID, which depends on its shape:
///
/// - An email address is lowercased, and its domain is written in Unicode instead of Punycode.
/// - A phone number that starts with `+` is reduced to `+` and its digits.
/// - Any other ID is opaque and keeps its case, because messaging services assign IDs that differ
///   only in case. It is trimmed and converted to NFC.
pub fn customer(id: &str) -> String {
    let id = opaque(id, CUSTOMER_BYTES_MAX);
    if id.len() > CUSTOMER_BYTES_MAX {
        return id;
    }
    // Copied addresses and numbers often contain direction marks or full-width characters.
    let plain: String = id.chars().filter(|c| !is_ignorable(*c)).nfkc().collect();
    email_address(&plain).or_else(|| phone_number(&plain)).unwrap_or(id)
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
    opaque(&words.join(" "), limits::SHORT_BYTES_MAX)
}

/// Returns the language tag in `text`, without the suffix of a POSIX locale (`de_DE.UTF-8`) or the
/// alternatives of an `Accept-Language` header. `LanguageId` normalizes its case and separators.
fn language(text: &str) -> String {
    let first = text.split(['.', '@', ',', ';']).next();
    tag(first.unwrap_or_default())
}

/// Trims `text` and converts it to NFC, unless it is longer than `limit` bytes.
fn opaque(text: &str, limit: usize) -> String {
    match trim(text) {
        trimmed if trimmed.len() <= limit => trimmed.nfc().collect(),
        _ => text.to_owned(),
    }
}

/// Returns the normal form of an email address, or `None` if `text` is not one.
///
/// RFC 5321 allows a case-sensitive local part, but mail providers ignore its case and people type
/// it inconsistently. Dots and `+` suffixes are kept, because their meaning depends on the provider.
fn email_address(text: &str) -> Option<String> {
    let (local, domain) = text.rsplit_once('@')?;
    let (domain, validity) = idna::domain_to_unicode(domain);
    let domain = domain.trim_end_matches('.');
    let in_host_name = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "-.".contains(c);
    let is_domain = validity.is_ok() && domain.contains('.') && domain.chars().all(in_host_name);
    let is_address = is_domain && !local.is_empty();
    // `Σ` has two lowercase forms. Full case folding would go too far: it merges `ß` with `ss`.
    let local = local.to_lowercase().replace('ς', "σ");
    is_address.then(|| format!("{}@{domain}", local.nfc()))
}

/// Returns an international phone number in E.164 form, or `None` if `text` is not one.
fn phone_number(text: &str) -> Option<String> {
    let number = text.strip_prefix("tel:").unwrap_or(text);
    let number = number.trim_start_matches('(').strip_prefix('+')?;
    let is_separator = |c| matches!(c, ' ' | '-' | '.' | '/' | '(' | ')' | '\u{2010}'..='\u{2015}');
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
            ("\u{feff}Buyer@Example.com.\r\n", "buyer@example.com"),
            ("ｂｕｙｅｒ＠example。com", "buyer@example.com"),
            ("jo@XN--BCHER-KVA.example", "jo@bücher.example"),
            ("JO\u{308}RG@BU\u{308}CHER.example", "jörg@bücher.example"),
            ("ΟΔΟΣ@x.gr", "οδοσ@x.gr"),
            ("οδος@x.gr", "οδοσ@x.gr"),
            ("+1 (555) 010-0199", "+15550100199"),
            ("tel:+1-555-010-0199", "+15550100199"),
            ("\u{202a}+49 (0)30\u{a0}123\u{2011}456\u{202c}", "+4930123456"),
            ("(＋８６) 138 0013 8000", "+8613800138000"),
            (" Jose\u{301} ", "José"),
        ] {
            assert_eq!(customer(written), normal, "{written:?}");
            assert_eq!(customer(normal), normal);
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
        assert_eq!(crate::validate::open(&request), Ok(()));
        assert_eq!(request.topics, ["vip", "lost bag"]);
        assert_eq!(request.attributes, [attribute("home address", "1 Main St Springfield")]);
    }
}
