//! Generates `docs/reference/cli.md` from the command tree.

use clap::{Arg, Command, CommandFactory as _};
use testkit::reference::{assert_page, table_cell};

use crate::args::Cli;

const HEADER: &str = "# Command-line reference

<!-- Generated from crates/apps/cli/src/args.rs by `UPDATE_DOCS=1 cargo test -p cli reference`. -->

Every command also accepts `--help`.
";

#[test]
fn cli_page_is_current() {
    let mut program = Cli::command().disable_help_subcommand(true);
    program.build();
    assert_page("cli.md", &format!("{HEADER}{}", section(&program)));
}

/// Renders a command, followed by its subcommands.
fn section(command: &Command) -> String {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let usage = command.clone().render_usage();
    let level = "#".repeat(name.split(' ').count().max(2));
    let mut text = format!("\n{level} {name}\n\n{about}\n\n```text\n{usage}\n```\n");

    let is_listed = |arg: &&Arg| !arg.is_hide_set() && arg.get_id() != "help";
    let rows: String = command.get_arguments().filter(is_listed).map(row).collect();
    if !rows.is_empty() {
        text += &format!("\n| Argument | Description |\n| --- | --- |\n{rows}");
    }
    let children = || command.get_subcommands().filter(|sub| !sub.is_hide_set());
    if command.has_subcommands() {
        text += "\n| Command | Description |\n| --- | --- |\n";
    }
    for child in children() {
        let anchor = child.get_bin_name().unwrap().replace(' ', "-");
        let about = table_cell(&child.get_about().unwrap().to_string());
        text += &format!("| [`{}`](#{anchor}) | {about} |\n", child.get_name());
    }
    children().fold(text, |text, child| text + &section(child))
}

fn row(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
    let mut text = format!("{}.", help.trim_end_matches('.'));
    let mut add = |label: &str, values: Vec<String>| {
        if !values.is_empty() && arg.get_action().takes_values() {
            text += &format!(" {label}: `{}`.", values.join("`, `"));
        }
    };
    let choices = arg.get_possible_values();
    add("Values", choices.iter().map(|value| value.get_name().to_owned()).collect());
    add(
        "Default",
        arg.get_default_values().iter().map(|value| value.display().to_string()).collect(),
    );
    add("Environment", arg.get_env().iter().map(|name| name.display().to_string()).collect());
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    format!("| {short}`{}` | {} |\n", table_cell(&arg.to_string()), table_cell(&text))
}
