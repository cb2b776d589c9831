//! The only way to stdout and stderr. Everything that the CLI prints is escaped here, because much
//! of it was written by customers, agents or a remote server.
//!
//! The macros replace the standard library's in every crate that declares
//! `#[macro_use] extern crate cli_services`. `outln!` and `eprintln!` print one line, so a line break in
//! an argument becomes a space, unless the format string itself has several lines. `out!` and
//! `eprint!` print text that is already laid out: pass any untrusted part of it through
//! [`sanitize`], as tables and styles do.
//!
//! The CLI's own colors carry a random key until they are written, so that untrusted text cannot
//! imitate them.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use platform::telemetry::printable;

use crate::support::stdio;

/// Writes laid-out text to stdout.
#[macro_export]
macro_rules! out {
    ($($text:tt)*) => { $crate::support::output::write_stdout(&format!($($text)*)) };
}

/// Writes a line to stdout.
#[macro_export]
macro_rules! outln {
    ($format:literal $($arguments:tt)*) => {
        $crate::support::output::write_stdout(&$crate::support::output::to_line($format, format!($format $($arguments)*)))
    };
}

/// Writes laid-out text to stderr.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::support::output::write_stderr(&format!($($text)*)) };
}

/// Writes a line to stderr.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::support::output::write_stderr("\n") };
    ($format:literal $($arguments:tt)*) => {
        $crate::support::output::write_stderr(&$crate::support::output::to_line($format, format!($format $($arguments)*)))
    };
}

/// The start of a style that the CLI itself applied. It has the form of an ANSI style sequence, so
/// that table layout gives it no width.
static STYLE_PREFIX: LazyLock<String> = LazyLock::new(|| {
    let key = RandomState::new().hash_one(()).to_le_bytes();
    format!("\x1b[{};", key.map(|byte| byte.to_string()).join(";"))
});

/// Returns `text` on one line, in the ANSI style with the parameters `code`.
pub fn styled(code: &str, text: &str) -> String {
    let prefix = &*STYLE_PREFIX;
    format!("{prefix}{code}m{}{prefix}0m", sanitize(text))
}

/// Makes untrusted text safe for use within one line. Styles from [`styled`] are kept.
pub fn sanitize(text: &str) -> String {
    let parts: Vec<String> = text.split(&*STYLE_PREFIX).map(printable::line).collect();
    parts.join(&STYLE_PREFIX)
}

/// Ends `text` with a line break. Unless its `format` string has several lines, it has no other.
pub fn to_line(format: &str, text: String) -> String {
    if format.contains('\n') { text + "\n" } else { sanitize(&text) + "\n" }
}

/// Returns what is written for `text`. Its only escape sequences are the CLI's own styles.
pub fn encode(text: &str) -> String {
    let parts: Vec<String> = text.split(&*STYLE_PREFIX).map(printable::lines).collect();
    parts.join("\x1b[")
}

/// Escapes `text` and writes it to stdout.
pub fn write_stdout(text: &str) {
    stdio::write_stdout(&encode(text));
}

/// Escapes `text` and writes it to stderr.
pub fn write_stderr(text: &str) {
    stdio::write_stderr(&encode(text));
}

/// Clears the terminal that stdout is connected to.
pub(crate) fn clear_screen() {
    stdio::write_stdout("\x1b[H\x1b[2J");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_styles_reach_the_terminal() {
        let text = format!("{} \x1b[32mOK\x1b[0m", styled("33", "a\x1b[2J\nb"));
        assert_eq!(
            encode(&sanitize(&text)),
            "\x1b[33ma\\u001b[2J b\x1b[0m \\u001b[32mOK\\u001b[0m"
        );
    }

    #[test]
    fn argument_cannot_add_a_line() {
        assert_eq!(to_line("set by {}", "set by a\nb".into()), "set by a b\n");
        assert_eq!(to_line("a\n{}", "a\nb".into()), "a\nb\n");
    }
}
