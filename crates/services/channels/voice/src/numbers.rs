//! Reads phone numbers. Everything that is stored or dialed has the form of E.164: `+` and digits.

use service_kit::ServiceContext;

use crate::lines;

/// The calling codes that have two digits. Apart from 1 and 7, all others have three.
const TWO_DIGIT_CODES: &[&str] = &[
    "20", "27", "30", "31", "32", "33", "34", "36", "39", "40", "41", "43", "44", "45", "46", "47",
    "48", "49", "51", "52", "53", "54", "55", "56", "57", "58", "60", "61", "62", "63", "64", "65",
    "66", "81", "82", "84", "86", "90", "91", "92", "93", "94", "95", "98",
];
/// The countries whose carriers send national numbers without a leading 0, and their length.
const BARE_NATIONAL_DIGITS: &[(&str, usize)] = &[
    ("1", 10),
    ("7", 10),
    ("30", 10),
    ("34", 9),
    ("39", 10),
    ("45", 8),
    ("47", 8),
    ("48", 9),
    ("52", 10),
    ("55", 11),
    ("65", 8),
    ("86", 11),
    ("91", 10),
    ("351", 9),
    ("420", 9),
    ("852", 8),
];
/// The countries whose numbers can start with 0 even from abroad, such as Italy.
const LEADING_ZERO_CODES: &[&str] = &["39", "225", "229", "241", "242", "378", "379"];
/// From this length, a foreign number without any prefix counts as international.
const BARE_INTERNATIONAL_DIGITS_MIN: usize = 11;

/// Removes the spaces and the punctuation with which people write numbers.
pub(crate) fn compact(raw: &str) -> String {
    let is_separator = |character: char| character.is_whitespace() || "-./()".contains(character);
    let raw = raw.trim();
    // As in +49 (0)69, where the 0 is dialed only within the country.
    let raw = if raw.starts_with('(') { raw.to_owned() } else { raw.replace("(0)", "") };
    raw.replace(is_separator, "")
}

/// Returns the calling code with which an international number's digits start.
pub(crate) fn country_code(digits: &str) -> Option<&str> {
    match digits.get(..1)? {
        "0" => None,
        code @ ("1" | "7") => Some(code),
        _ => digits.get(..2).filter(|code| TWO_DIGIT_CODES.contains(code)).or(digits.get(..3)),
    }
}

pub(crate) fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Removes the prefix that is dialed only within a country. A carrier may ignore it, so a number
/// would otherwise have a second form that no rule matches. Returns `None` if another one follows.
fn without_trunk_prefix<'a>(country: &str, national: &'a str) -> Option<&'a str> {
    let prefix = match country {
        _ if LEADING_ZERO_CODES.contains(&country) => return Some(national),
        "1" => "1",
        // Area codes also start with 8, so only the length tells.
        "7" if national.len() > 10 => "8",
        "36" => "06",
        _ => "0",
    };
    let rest = national.strip_prefix(prefix).unwrap_or(national);
    let has_another = match country {
        "1" => rest.starts_with(['0', '1']),
        "7" => rest.starts_with('0') || rest.len() > 10,
        _ => rest.starts_with('0'),
    };
    (!has_another).then_some(rest)
}

fn from_digits(digits: &str) -> Option<String> {
    let country = country_code(digits).filter(|_| is_digits(digits))?;
    let national = without_trunk_prefix(country, &digits[country.len()..])?;
    (7..=15).contains(&(country.len() + national.len())).then(|| format!("+{country}{national}"))
}

/// Reads a number that starts with `+` or `00`.
pub(crate) fn international(raw: &str) -> Option<String> {
    let number = compact(raw);
    from_digits(number.strip_prefix('+').or(number.strip_prefix("00"))?)
}

/// Reads a number as the carrier of `home` may send it. `home` is in E.164, or empty if unknown.
pub(crate) fn near(home: &str, raw: &str) -> Option<String> {
    let number = compact(raw);
    if number.starts_with('+') || number.starts_with("00") {
        return international(&number);
    }
    let is_long = number.len() >= BARE_INTERNATIONAL_DIGITS_MIN;
    let Some(country) = home.get(1..).and_then(country_code) else {
        return from_digits(&number).filter(|_| is_long);
    };
    let national = |digits: &str| from_digits(&format!("{country}{digits}"));
    match (country, number.strip_prefix('0')) {
        ("1", Some(rest)) => from_digits(rest.strip_prefix("11")?),
        // In Italy, the 0 is part of the number.
        ("39", Some(_)) => national(&number),
        (_, Some(rest)) => national(rest),
        ("7", None) if number.len() == 11 && number.starts_with('8') => national(&number[1..]),
        _ if BARE_NATIONAL_DIGITS.contains(&(country, number.len())) => national(&number),
        _ => from_digits(&number).filter(|_| is_long || number.starts_with(country)),
    }
}

/// Returns a caller's number, or `None` if it is withheld or could not be called back. The line's
/// own numbers tell the country of a national one.
pub(crate) fn of_caller(context: &ServiceContext, account: &str, raw: &str) -> Option<String> {
    let line = lines::get(context, account).unwrap_or_default();
    near(line.numbers.first().unwrap_or(&line.caller_id), raw)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_is_read_in_the_country_of_the_line() {
        for (home, raw, expected) in [
            ("+496912340", "030 1234567", "+49301234567"),
            ("+496912340", "0033123456789", "+33123456789"),
            ("+496912340", "49301234567", "+49301234567"),
            ("+12025550142", "(212) 555-0123", "+12125550123"),
            ("+12025550142", "12125550123", "+12125550123"),
            ("+12025550142", "01149301234567", "+49301234567"),
            ("+862112345678", "13812345678", "+8613812345678"),
            ("+390612345678", "0212345678", "+390212345678"),
            ("+74951234567", "89161234567", "+79161234567"),
            ("", "+49 (0)30 1234567", "+49301234567"),
        ] {
            assert_eq!(near(home, raw).as_deref(), Some(expected), "{raw}");
        }
    }

    #[test]
    fn trunk_prefix_after_the_country_code_is_removed() {
        for (raw, expected) in [
            ("+4909001234567", Some("+499001234567")),
            ("004409098790000", Some("+449098790000")),
            ("+119005550100", Some("+19005550100")),
            ("+788091234567", Some("+78091234567")),
            ("+360612345678", Some("+3612345678")),
            ("+78121234567", Some("+78121234567")),
            ("+390612345678", Some("+390612345678")),
            ("+2250712345678", Some("+2250712345678")),
            ("+49009001234567", None),
            ("+1119005550100", None),
        ] {
            assert_eq!(international(raw).as_deref(), expected, "{raw}");
        }
    }

    #[test]
    fn withheld_and_ambiguous_callers_have_no_number() {
        for raw in ["", "anonymous", "0000000000", "1234", "+49301234567@evil", "＋４９"] {
            assert_eq!(near("+496912340", raw), None, "{raw}");
        }
        assert_eq!(near("", "2125550123"), None);
        assert_eq!(near("", "0301234567"), None);
    }
}
