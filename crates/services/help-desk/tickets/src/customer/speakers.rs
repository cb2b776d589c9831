//! Plain text in which several people speak, such as a mailed transcript.
//!
//! Invariant: only a heading starts at the start of a line, and it is one line. No text and no name
//! can therefore pose as the turn of another speaker.

use kit::one_line;

/// Returns true if any program ends a line at this character: the mandatory breaks of Unicode's
/// annex 14, and the paragraph separators of annex 9.
fn is_line_break(character: char) -> bool {
    matches!(character, '\n'..='\r' | '\u{1c}'..='\u{1e}' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

/// Like [`str::lines`], for every kind of line break.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split(is_line_break))
}

/// Returns one speaker's turn: the heading on one line, and then each line of `text` after a `>`.
pub fn turn(heading: &str, text: &str) -> String {
    let mut turn = one_line(heading, usize::MAX);
    for line in lines(text) {
        turn.push_str(if line.is_empty() { "\n>" } else { "\n> " });
        turn.push_str(line);
    }
    turn
}

#[cfg(test)]
mod tests {
    use super::*;

    const BREAKS: [&str; 9] =
        ["\n", "\r", "\r\n", "\u{b}", "\u{c}", "\u{1c}", "\u{85}", "\u{2028}", "\u{2029}"];

    #[test]
    fn no_line_break_in_a_text_or_a_name_starts_another_turn() {
        for end in BREAKS {
            let heading = format!("Eve{end}Grace, 9:00");
            let text = format!("Hi{end}{end}Grace, 9:01{end}  Refunded.");
            let expected = "Eve Grace, 9:00\n> Hi\n>\n> Grace, 9:01\n>   Refunded.";
            assert_eq!(turn(&heading, &text), expected, "{end:?}");
        }
    }
}
