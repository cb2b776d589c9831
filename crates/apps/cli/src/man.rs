//! `antiphon completion` and `antiphon man`: generate shell completions and man pages.
//!
//! Both are generated from the command tree in `args`, so they cover every command. Neither command
//! installs its output.

use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use clap_mangen::Man;
use cli_services::support::error::{CliError, Exit};

use crate::args::{Cli, CompletionArgs, ManArgs};

/// The name of the program and of its top-level man page.
const PROGRAM: &str = "antiphon";
/// The manual name that appears on each man page.
const MANUAL: &str = "Antiphon";
/// Wraps the completion function for Bash, so that no space follows `FIELD=`.
const BASH_FIELDS: &str = r#"
_antiphon_fields() {
    _antiphon "$@"
    if [[ "${BASH_VERSINFO[0]}" -ge 4 && "${COMPREPLY[0]-}" == *= ]]; then
        compopt -o nospace
    fi
}
"#;

/// Prints the completion script for a shell.
pub fn completion(args: &CompletionArgs) -> Result<Exit, CliError> {
    out!("{}", completion_script(args.shell)?);
    Ok(Exit::Ok)
}

fn completion_script(shell: Shell) -> Result<String, CliError> {
    let mut program = cli_services::support::api::with_completions(Cli::command())?;
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, PROGRAM, &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    if shell == Shell::Bash {
        return Ok(script.replace("-F _antiphon ", "-F _antiphon_fields ") + BASH_FIELDS);
    }
    Ok(script)
}

/// Prints the top-level man page, or writes all pages to `--dir`.
pub fn man(args: &ManArgs) -> Result<Exit, CliError> {
    let pages = pages(Cli::command())?;
    let Some(dir) = &args.dir else {
        let first = pages.first().map(|page| page.text.as_str());
        out!("{}", first.unwrap_or_default());
        return Ok(Exit::Ok);
    };
    std::fs::create_dir_all(dir).map_err(|error| CliError::unwritable(dir, &error))?;
    for page in &pages {
        let file = dir.join(&page.file);
        std::fs::write(&file, &page.text).map_err(|error| CliError::unwritable(&file, &error))?;
    }
    eprintln!("wrote {} pages to {}", pages.len(), dir.display());
    eprintln!("try: man -l {}", dir.join(format!("{PROGRAM}.1")).display());
    Ok(Exit::Ok)
}

/// A rendered man page.
struct ManPage {
    /// The file name, such as `antiphon-routing-diff.1`.
    file: String,
    /// The roff source.
    text: String,
}

/// Renders the top-level page, followed by one page per subcommand in file name order.
fn pages(mut program: Command) -> Result<Vec<ManPage>, CliError> {
    // Building gives each command its full name, such as `antiphon-routing-diff`.
    program.build();
    let mut pages = Vec::new();
    let mut pending = vec![program];
    while let Some(command) = pending.pop() {
        let children = command.get_subcommands().filter(|children| !children.is_hide_set());
        // Clap's built-in `help` subcommand duplicates the whole tree.
        let children = children.filter(|children| children.get_name() != "help");
        pending.extend(children.cloned());
        let page = Man::new(command).manual(MANUAL);
        let mut text = Vec::new();
        page.render(&mut text)?;
        // A long group of options has no spaces, so groff cannot justify it.
        let text =
            String::from_utf8_lossy(&text).replace(".SH SYNOPSIS\n", ".SH SYNOPSIS\n.ad l\n");
        pages.push(ManPage { file: page.get_filename(), text });
    }
    pages.get_mut(1..).into_iter().for_each(|rest| rest.sort_by(|a, b| a.file.cmp(&b.file)));
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    /// Returns every command with its full name, such as `antiphon routing diff`.
    fn tree() -> Vec<(String, Command)> {
        let mut found = Vec::new();
        let mut pending = vec![(PROGRAM.to_owned(), Cli::command())];
        while let Some((name, command)) = pending.pop() {
            for children in command.get_subcommands() {
                pending.push((format!("{name} {}", children.get_name()), children.clone()));
            }
            found.push((name, command));
        }
        found
    }

    #[test]
    fn every_command_and_argument_has_help() {
        for (name, command) in tree() {
            assert!(command.get_about().is_some(), "{name} has no help text");
            for argument in command.get_arguments() {
                let has_help = argument.get_help().is_some();
                assert!(has_help, "{name}: {} has no help text", argument.get_id());
            }
        }
    }

    #[test]
    fn every_command_has_man_page_with_its_options() {
        let pages = pages(Cli::command()).unwrap();
        let tree = tree();
        assert_eq!(pages.len(), tree.len());
        assert_eq!(pages[0].file, "antiphon.1");
        for (name, command) in tree {
            let file = format!("{}.1", name.replace(' ', "-"));
            let page = pages.iter().find(|page| page.file == file);
            let text = page.map(|page| page.text.replace('\\', "")).unwrap_or_default();
            assert!(text.contains(".SH SYNOPSIS"), "{file}: {text}");
            let shown = command.get_arguments().filter(|argument| !argument.is_hide_set());
            for argument in shown.filter_map(clap::Arg::get_long) {
                assert!(text.contains(&format!("--{argument}")), "{file}: {argument}");
            }
        }
    }

    fn script(shell: Shell) -> String {
        completion_script(shell).unwrap()
    }

    #[test]
    fn bash_completes_methods_settings_and_their_fields() {
        let script = script(Shell::Bash);
        let choices: Vec<&str> = script.lines().filter(|line| line.contains("opts=")).collect();
        for word in ["ListTickets", "changes.priority=", "wallboard", " longest_wait_ms="] {
            assert!(choices.iter().any(|line| line.contains(word)), "{word}");
        }
    }

    #[test]
    fn every_shell_completes_every_command() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::PowerShell, Shell::Elvish] {
            let script = script(shell);
            for (name, _) in tree() {
                let word = name.rsplit(' ').next().unwrap_or_default();
                assert!(script.contains(word), "{shell}: {name}");
            }
            assert!(script.contains("dry-run"), "{shell}");
        }
    }

    #[test]
    fn bash_completes_only_options_of_current_command() {
        // Simulate typing a command followed by `--` and pressing Tab.
        let mut input = script(Shell::Bash);
        input.push_str(
            "\nask() { COMP_WORDS=(\"$@\" --); COMP_CWORD=$#; COMPREPLY=()\n\
             _antiphon antiphon -- \"${!#}\"; echo \"$*|${COMPREPLY[*]}|\"; }\n",
        );
        for (name, _) in tree() {
            input.push_str(&format!("ask {name}\n"));
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), input).unwrap();
        let bash =
            std::process::Command::new("bash").arg("--norc").arg(file.path()).output().unwrap();
        let completions = String::from_utf8(bash.stdout).unwrap();
        for (name, command) in tree() {
            let line = completions.lines().find_map(|line| line.strip_prefix(&format!("{name}|")));
            let words: Vec<&str> = line.unwrap_or_default().split([' ', '|']).collect();
            for argument in command.get_arguments().filter_map(clap::Arg::get_long) {
                let option = format!("--{argument}");
                assert!(words.contains(&option.as_str()), "{name} {option}: {words:?}");
            }
            let has = |long: &str| command.get_arguments().any(|one| one.get_long() == Some(long));
            assert_eq!(words.contains(&"--dry-run"), has("dry-run"), "{name}");
        }
    }

    #[test]
    fn error_names_unwritable_directory() {
        let args = ManArgs { dir: Some("/dev/null/man".into()) };
        let failure = man(&args).unwrap_err();
        assert!(failure.message.starts_with("cannot write /dev/null/man"));
        assert_eq!(failure.hint.as_deref(), Some("ls -ld /dev/null"));
    }

    /// Catches default values that fail their own parser, which clap only detects when the command
    /// is run.
    #[test]
    fn commands_without_required_arguments_parse_alone() {
        let optional_only = tree().into_iter().filter(|(_, command)| {
            let requires = command.get_arguments().any(clap::Arg::is_required_set);
            !requires && !command.has_subcommands()
        });
        let lines: Vec<String> = optional_only.map(|(name, _)| name).collect();
        assert!(lines.len() > 20, "{lines:?}");
        for line in lines {
            if let Err(error) = Cli::try_parse_from(line.split_whitespace()) {
                // An argument group may require one of its members.
                let missing = clap::error::ErrorKind::MissingRequiredArgument;
                assert_eq!(error.kind(), missing, "`{line}`: {error}");
            }
        }
    }
}
