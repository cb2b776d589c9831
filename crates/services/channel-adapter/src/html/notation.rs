//! Writes list markers, superscripts and subscripts as plain text.

const LEVEL: &str = "0123456789+-−=()";
const RAISED: &str = "⁰¹²³⁴⁵⁶⁷⁸⁹⁺⁻⁻⁼⁽⁾";
const LOWERED: &str = "₀₁₂₃₄₅₆₇₈₉₊₋₋₌₍₎";
/// The superscripts that mean the same on the line.
const ORNAMENTS: [&str; 10] = ["st", "nd", "rd", "th", "e", "er", "®", "™", "©", "*"];
#[rustfmt::skip]
const NUMERALS: [(i32, &str); 9] = [
    (100, "c"), (90, "xc"), (50, "l"), (40, "xl"), (10, "x"), (9, "ix"), (5, "v"), (4, "iv"),
    (1, "i"),
];

/// Writes a superscript or a subscript, such as `²` or `^(n+1)`.
pub(super) fn script(text: &str, is_raised: bool) -> String {
    let (forms, sign) = if is_raised { (RAISED, '^') } else { (LOWERED, '_') };
    let shift = |character| forms.chars().nth(LEVEL.chars().position(|level| level == character)?);
    match text.chars().map(shift).collect::<Option<String>>() {
        Some(shifted) => shifted,
        None if text.contains('\n') || (is_raised && ORNAMENTS.contains(&text)) => text.to_owned(),
        None => format!("{sign}({text})"),
    }
}

/// Writes the number of a list's item in the style that the list's `type` attribute names.
pub(super) fn item_number(number: i32, style: &str) -> String {
    let written = match (style, number) {
        ("a" | "A", 1..=26) => {
            String::from_iter(('a'..='z').nth(number.unsigned_abs() as usize - 1))
        }
        ("i" | "I", 1..=399) => {
            let mut roman = String::new();
            let mut rest = number;
            for (value, numeral) in NUMERALS {
                while rest >= value {
                    roman.push_str(numeral);
                    rest -= value;
                }
            }
            roman
        }
        _ => number.to_string(),
    };
    if matches!(style, "A" | "I") { written.to_uppercase() } else { written }
}
