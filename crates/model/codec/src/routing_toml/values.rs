//! Parses and formats the durations and percentages in `routing.toml`. Formatted values parse back
//! to the same number.

/// The duration units and their lengths in milliseconds, longest first.
const UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Parses a duration such as `"20s"` into milliseconds. The format is digits followed by one unit:
/// `ms`, `s`, `m`, `h` or `d`.
pub(super) fn parse_duration(text: &str) -> Option<u64> {
    let digits = text.find(|letter: char| !letter.is_ascii_digit())?;
    let (number, unit) = text.split_at(digits);
    let (_, unit_ms) = UNITS.iter().find(|(name, _)| *name == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*unit_ms)
}

/// Formats milliseconds using the largest unit that divides them evenly.
pub fn format_duration(ms: u64) -> String {
    let whole = UNITS.iter().find(|(_, unit_ms)| ms > 0 && ms.is_multiple_of(*unit_ms));
    let (unit, unit_ms) = whole.unwrap_or(&("s", 1_000));
    format!("{}{unit}", ms / unit_ms)
}

/// Parses a percentage such as `"80%"` or `"82.5%"` into thousandths.
pub(super) fn parse_percentage(text: &str) -> Option<u32> {
    let number = text.strip_suffix('%')?;
    let (whole, tenth) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(tenth) || tenth.len() != 1 {
        return None;
    }
    whole.parse::<u32>().ok()?.checked_mul(10)?.checked_add(tenth.parse().ok()?)
}

/// Formats thousandths as a percentage.
pub(super) fn format_percentage(permille: u32) -> String {
    match permille % 10 {
        0 => format!("{}%", permille / 10),
        tenth => format!("{}.{tenth}%", permille / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_digits_and_exactly_one_unit() {
        for (text, ms) in
            [("20s", 20_000), ("10m", 600_000), ("24h", 86_400_000), ("250ms", 250), ("0s", 0)]
        {
            assert_eq!(parse_duration(text), Some(ms), "{text}");
        }
        for text in [
            "",
            "20",
            "s",
            "20 s",
            "1.5s",
            "-1s",
            "20sec",
            "1m30s",
            "99999999999999999999s",
            "9999999999999999d",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn duration_is_formatted_in_largest_exact_unit() {
        for (ms, text) in
            [(0, "0s"), (1, "1ms"), (1_500, "1500ms"), (90_000, "90s"), (86_400_000, "1d")]
        {
            assert_eq!(format_duration(ms), text);
        }
    }

    #[test]
    fn percentage_allows_at_most_one_decimal() {
        assert_eq!((parse_percentage("80%"), parse_percentage("82.5%")), (Some(800), Some(825)));
        for text in ["80", "%", ".5%", "82.55%", "-1%", "99999999999%"] {
            assert_eq!(parse_percentage(text), None, "{text}");
        }
        assert_eq!(
            (format_percentage(800), format_percentage(825)),
            ("80%".to_owned(), "82.5%".to_owned())
        );
    }
}
