//! Terminal output: colors, confirmation prompts and TTY detection.
//!
//! Color is never the only way that information is conveyed. It is disabled by `NO_COLOR`, and
//! separately for stdout and stderr when they are not terminals. Tables are in `table`, and
//! `output` does the writing.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use crate::support::error::CliError;
use crate::support::output::{self, sanitize};

/// How much of a line is read. It exceeds the server's limits, which refuse a longer value.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// Which standard streams are terminals.
#[derive(Clone, Copy, Default)]
struct TtyStreams {
    stdin: bool,
    stdout: bool,
    stderr: bool,
}

/// The capabilities of the process's standard streams.
#[derive(Clone, Copy, Debug)]
pub struct Terminal {
    colored: bool,
    stderr_colored: bool,
    /// Whether a user can answer prompts.
    pub interactive: bool,
    /// Whether stdout is a terminal that can be cleared.
    pub stdout_is_tty: bool,
    /// Whether stderr is a terminal on which a progress line can be redrawn.
    pub stderr_is_tty: bool,
}

impl Terminal {
    /// Detects the capabilities of the current process's streams.
    #[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
    pub fn detect() -> Self {
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let ttys = TtyStreams {
            stdin: io::stdin().is_terminal(),
            stdout: io::stdout().is_terminal(),
            stderr: io::stderr().is_terminal(),
        };
        Self::new(ttys, plain)
    }

    fn new(ttys: TtyStreams, plain: bool) -> Self {
        let TtyStreams { stdin, stdout, stderr } = ttys;
        Self {
            colored: stdout && !plain,
            stderr_colored: stderr && !plain,
            interactive: stdin && stderr,
            stdout_is_tty: stdout,
            stderr_is_tty: stderr,
        }
    }

    /// Returns a copy that uses the color setting of stderr.
    pub fn for_stderr(self) -> Self {
        Self { colored: self.stderr_colored, ..self }
    }

    /// Returns a non-interactive terminal without color.
    pub fn plain() -> Self {
        Self::new(TtyStreams::default(), false)
    }

    fn paint(self, code: &str, text: &str) -> String {
        if self.colored { output::styled(code, text) } else { sanitize(text) }
    }

    /// Returns `text` on one line, in green if color is enabled.
    pub fn good(self, text: &str) -> String {
        self.paint("32", text)
    }

    /// Returns `text` on one line, in yellow if color is enabled.
    pub fn warn(self, text: &str) -> String {
        self.paint("33", text)
    }

    /// Returns `text` on one line, in bold red if color is enabled.
    pub fn bad(self, text: &str) -> String {
        self.paint("31;1", text)
    }

    /// Returns `text` on one line, in bold if color is enabled.
    pub fn heading(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// Prompts for confirmation before a change, unless `assume_yes` (`--yes`) is set. Fails if the
    /// user declines or the session is not interactive.
    pub fn confirm(self, question: &str, assume_yes: bool) -> Result<(), CliError> {
        if assume_yes {
            return Ok(());
        }
        if !self.interactive {
            let failure = CliError::usage(format!(
                "this change requires confirmation, but the session is not interactive: {}",
                sanitize(question)
            ));
            return Err(failure
                .with_reason("NOT_CONFIRMED")
                .with_hint("the same command with --yes"));
        }
        eprint!("{} [y/N] ", sanitize(question));
        match read_line()?.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(CliError::new("canceled; nothing was changed")
                .with_reason("NOT_CONFIRMED")
                .with_hint("the same command, and answer y")),
        }
    }

    /// Prompts for confirmation only in an interactive session. Use this for changes that one
    /// command can undo.
    pub fn confirm_if_interactive(self, question: &str, assume_yes: bool) -> Result<(), CliError> {
        self.confirm(question, assume_yes || !self.interactive)
    }

    /// Clears the screen before a refresh, if stdout is a terminal.
    pub fn clear(self) {
        if self.stdout_is_tty {
            output::clear_screen();
        }
    }
}

/// Reads a line of at most 64 KiB from stdin, and returns it without its line break.
pub fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns the user name to record with a change: `$USER`, or `operator` if it is unset.
#[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
pub fn current_user() -> String {
    std::env::var("USER").unwrap_or_else(|_| "operator".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::error::Exit;

    #[test]
    fn color_does_not_change_text() {
        assert_eq!(Terminal::plain().bad("DOWN"), "DOWN");
        let colored = Terminal { colored: true, ..Terminal::plain() };
        assert_eq!(output::encode(&colored.bad("DOWN")), "\x1b[31;1mDOWN\x1b[0m");
    }

    #[test]
    fn color_is_per_stream_and_disabled_by_no_color() {
        let colored = |stdout, stderr, plain| {
            let ttys = TtyStreams { stdin: true, stdout, stderr };
            let terminal = Terminal::new(ttys, plain);
            [terminal, terminal.for_stderr()].map(|terminal| terminal.bad("x") != "x")
        };
        assert_eq!(colored(true, true, false), [true, true]);
        assert_eq!(colored(true, false, false), [true, false], "2> errors");
        assert_eq!(colored(false, true, false), [false, true], "| less");
        assert_eq!(colored(true, true, true), [false, false], "NO_COLOR");
    }

    #[test]
    fn non_interactive_change_requires_yes() {
        let refused = Terminal::plain().confirm("Sure?", false).unwrap_err();
        assert_eq!(refused.exit, Exit::Usage);
        assert!(Terminal::plain().confirm("Sure?", true).is_ok());
    }
}
