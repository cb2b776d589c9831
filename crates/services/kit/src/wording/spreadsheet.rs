//! Makes text safe for CSV files that people open in a spreadsheet.

use platform::telemetry::printable;

/// The characters that start a spreadsheet formula, with their full-width and small forms.
const FORMULA_STARTS: [char; 12] =
    ['=', '+', '-', '@', '＝', '＋', '－', '＠', '﹦', '﹢', '﹣', '﹫'];

/// Puts an apostrophe before every part of a CSV field that a spreadsheet could run as a formula
/// (OWASP, "CSV Injection").
///
/// The list separator depends on the reader's locale, so a cell may also start after a comma,
/// semicolon, tab or line break in the name. A name that is a negative number stays a number.
pub fn escape_formula(name: &str) -> String {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let magnitude = name.strip_prefix('-');
    if magnitude.is_some_and(|number| number.splitn(2, '.').all(is_digits)) {
        return name.to_owned();
    }
    // An import may drop spaces, quotes and invisible characters before it looks for a formula.
    let is_dropped = |c: char| {
        c.is_whitespace() || matches!(c, '"' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}')
    };
    let cells = name.split_inclusive([',', ';', '\t', '\r', '\n']);
    let cells = cells.map(|cell| {
        let is_formula = cell.trim_start_matches(is_dropped).starts_with(FORMULA_STARTS);
        let apostrophe = if is_formula { "'" } else { "" };
        format!("{apostrophe}{}", printable::line(cell))
    });
    cells.collect()
}
