//! The parts of an error message that depend on the command tree.

use std::ffi::OsString;

use clap::CommandFactory as _;
use clap::error::{ContextKind, ContextValue};
use cli_services::support::error::{CliError, REPEAT};

use crate::args::Cli;

/// Drops the advice to pass `--request-id` if the command that failed has no such flag.
pub fn for_command_line(failure: CliError, words: impl Iterator<Item = OsString>) -> CliError {
    let hint = failure.hint.as_deref().unwrap_or_default();
    if !hint.starts_with(&format!("{REPEAT} with --request-id")) {
        return failure;
    }
    let mut command = Cli::command();
    for word in words {
        command = command.find_subcommand(&word).cloned().unwrap_or(command);
    }
    let has_flag = command.get_arguments().any(|flag| flag.get_long() == Some("request-id"));
    if has_flag { failure } else { failure.with_hint(REPEAT) }
}

/// Converts a clap parse error to the standard three-line error format.
pub fn from_parse_error(error: &clap::Error) -> CliError {
    let text = error.render().to_string();
    let message = text.split("\n\n").next().unwrap_or_default();
    let message = message.trim_start_matches("error: ").to_owned();
    let help = format!("{} --help", command_from_error(error));
    let next = match suggestion(error) {
        Some(correction) => format!("{correction}, or {help}"),
        None => help,
    };
    CliError::usage(message).with_hint(next)
}

/// Returns the name of the command that failed to parse. Uses clap's usage string if there is one,
/// and otherwise the process arguments, because clap omits the usage for invalid values.
fn command_from_error(error: &clap::Error) -> String {
    let usage = match error.get(ContextKind::Usage) {
        Some(ContextValue::StyledStr(usage)) => usage.to_string(),
        _ => String::new(),
    };
    let is_word = |word: &&str| {
        !word.starts_with('-') && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
    };
    let words = usage.trim_start_matches("Usage: ").split_whitespace();
    let words: Vec<&str> = words.take_while(is_word).collect();
    if words.is_empty() { command_from_args(std::env::args().skip(1)) } else { words.join(" ") }
}

/// Returns the full command name found in `args`, which excludes the program name.
fn command_from_args(args: impl Iterator<Item = String>) -> String {
    let mut command = Cli::command();
    let mut names = vec![command.get_name().to_owned()];
    for word in args {
        if let Some(next) = command.find_subcommand(&word).cloned() {
            names.push(next.get_name().to_owned());
            command = next;
        }
    }
    names.join(" ")
}

/// Returns clap's "did you mean" suggestion, if any.
fn suggestion(error: &clap::Error) -> Option<String> {
    let kinds =
        [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand, ContextKind::SuggestedValue];
    let value = kinds.into_iter().find_map(|kind| error.get(kind))?;
    match value {
        ContextValue::String(one) => Some(one.clone()),
        // Clap lists the closest match last.
        ContextValue::Strings(several) => several.last().cloned(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use cli_services::support::error::Exit;
    use cli_services::support::terminal::Terminal;

    use super::*;

    #[test]
    fn request_id_is_suggested_only_if_the_command_has_the_flag() {
        let hint = format!("{REPEAT} with --request-id r-7");
        let after = |line: &str| {
            let failure = CliError::new("the outcome is unknown").with_hint(&hint);
            for_command_line(failure, line.split(' ').map(Into::into)).hint.unwrap()
        };
        assert_eq!(after("antiphon user disable bob"), REPEAT);
        assert_eq!(after("antiphon queue pause help"), hint);
    }

    #[test]
    fn usage_error_suggests_correction_and_help() {
        use clap::Parser as _;
        let failure = |line: &str| {
            let parsed = Cli::try_parse_from(line.split_whitespace());
            from_parse_error(&parsed.unwrap_err())
        };
        let argument = failure("antiphon routing show --verson 3");
        assert_eq!(argument.exit, Exit::Usage);
        assert_eq!(argument.message, "unexpected argument '--verson' found");
        assert_eq!(argument.hint.as_deref(), Some("--version, or antiphon routing show --help"));
        let command = failure("antiphon routng");
        assert_eq!(command.hint.as_deref(), Some("routing, or antiphon --help"));
        let missing = failure("antiphon routing diff");
        assert_eq!(missing.hint.as_deref(), Some("antiphon routing diff --help"));
        assert!(
            missing
                .render(Terminal::plain())
                .starts_with("error: the following required arguments were not provided: <FILE>\n")
        );
    }

    #[test]
    fn invalid_value_points_to_subcommand_help() {
        let args = "--addr h:1 conversation search --days many";
        let args = args.split_whitespace().map(str::to_owned);
        assert_eq!(command_from_args(args), "antiphon conversation search");
    }
}
