//! Lists the commands of `antiphon --help` under headings, which clap cannot do for subcommands.

use clap::{Command, CommandFactory as _};

use crate::args::Cli;

/// Each heading with its commands.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Run a node", &["start", "dev", "init", "join", "serve", "preflight", "config", "log"]),
    (
        "Operate the cluster",
        &[
            "status",
            "site",
            "node",
            "cluster",
            "backup",
            "verify",
            "recover",
            "replay",
            "support-bundle",
        ],
    ),
    (
        "Sign in and manage access",
        &["login", "logout", "whoami", "context", "user", "api-key", "token", "secret", "audit"],
    ),
    ("Set up the contact center", &["routing", "channel", "voice", "webhook", "settings"]),
    ("Supervise", &["queue", "agent", "conversation", "report", "forecast"]),
    ("Manage data", &["import", "export", "customer", "knowledge", "retention"]),
    ("Other commands", &["api", "completion", "man", "version"]),
];

/// Returns the command tree with the headings in its help.
pub fn command() -> Command {
    let program = Cli::command();
    let header = *program.get_styles().get_header();
    let literal = *program.get_styles().get_literal();
    let width =
        program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in SECTIONS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in *names {
            let about = program.find_subcommand(*name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}");
    program.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A feature gets a subcommand, or relies on `api` and `settings`, before this number grows.
    const COMMANDS_MAX: usize = 45;

    #[test]
    fn help_lists_each_of_at_most_45_commands_once_under_a_heading() {
        let help = command().render_long_help().to_string();
        let (commands, _) = help.split_once("\nOptions:").unwrap();
        let mut listed: Vec<&str> = commands
            .lines()
            .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
            .collect();
        let program = Cli::command();
        let mut all: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
        assert!(listed.len() <= COMMANDS_MAX, "{help}");
        assert!(help.contains("\nRun a node:\n  start "), "{help}");
    }
}
