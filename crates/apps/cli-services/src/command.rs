//! The tree of the services' commands.
//!
//! A command is a struct of flags, whose doc comment is its help text, and a function:
//!
//! ```text
//! const COMMAND: Command = group("secret")
//!     .about("Set, list and delete write-only secrets.")
//!     .subcommands(&[command("delete", &with_args(delete))]);
//!
//! async fn delete(conn: &CliConnection, args: DeleteArgs) -> Result<Exit, CliError>
//! ```
//!
//! The tree adds the connection flags, creates the client and calls the function. Each function is
//! a boxed future of its own, because one future that contains all commands is slow to compile.

use std::fmt;
use std::marker::PhantomData;

use clap::builder::{Resettable, StyledStr};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use proto_api::rpc::Rpc;

use crate::support::args::ConnectionArgs;
use crate::support::call::Running;
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};

/// Creates the client of a command.
type Connect = fn(&ConnectionArgs) -> Result<CliConnection, CliError>;

/// A command, or a group of commands.
#[derive(Clone, Copy)]
pub struct Command {
    name: &'static str,
    about: Option<&'static str>,
    program: Option<&'static dyn Program>,
    subcommands: &'static [Command],
    connect: Option<Connect>,
}

/// Creates a command that only has subcommands.
pub const fn group(name: &'static str) -> Command {
    Command { name, about: None, program: None, subcommands: &[], connect: None }
}

/// Creates a command that runs [`with_args`], [`standalone`] or [`printed`].
pub const fn command(name: &'static str, program: &'static dyn Program) -> Command {
    Command { program: Some(program), ..group(name) }
}

impl Command {
    /// Sets the help text of a command that has no struct of its own. It is split like a doc comment.
    pub(crate) const fn about(self, about: &'static str) -> Self {
        Self { about: Some(about), ..self }
    }

    /// Sets the subcommands, in the order of the help.
    pub(crate) const fn subcommands(self, subcommands: &'static [Command]) -> Self {
        Self { subcommands, ..self }
    }

    /// Replaces the way in which this command and its subcommands create their client.
    pub(crate) const fn connects(self, connect: Connect) -> Self {
        Self { connect: Some(connect), ..self }
    }

    fn build(&self) -> clap::Command {
        let command = clap::Command::new(self.name);
        let mut command = match self.program {
            Some(program) => program.add_flags(command),
            None => command.subcommand_required(true).arg_required_else_help(true),
        };
        if let Some(about) = self.about {
            let summary = about.split("\n\n").next().unwrap_or(about);
            let long_about = (summary != about).then_some(about);
            command = command.about(summary.trim_end_matches('.')).long_about(long_about);
        }
        command.subcommands(self.subcommands.iter().map(Self::build))
    }
}

/// Adds the connection flags, whose doc comment would otherwise replace the command's help text.
fn add_connection(command: clap::Command) -> clap::Command {
    let about: Resettable<StyledStr> = command.get_about().cloned().into();
    let long_about: Resettable<StyledStr> = command.get_long_about().cloned().into();
    ConnectionArgs::augment_args(command).about(about).long_about(long_about)
}

/// A command with its parsed arguments.
pub struct Invocation {
    command: &'static Command,
    matches: ArgMatches,
    connect: Option<Connect>,
}

impl Invocation {
    /// Returns the innermost of `commands` and their subcommands that `matches` select.
    fn find(commands: &'static [Command], matches: &ArgMatches) -> Option<Self> {
        let (name, matches) = matches.subcommand()?;
        let command = commands.iter().find(|command| command.name == name)?;
        Some(match Self::find(command.subcommands, matches) {
            Some(inner) => Self { connect: inner.connect.or(command.connect), ..inner },
            None => Self { command, matches: matches.clone(), connect: command.connect },
        })
    }

    fn connect(&self) -> Result<CliConnection, CliError> {
        let args = ConnectionArgs::from_arg_matches(&self.matches)?;
        self.connect.unwrap_or(CliConnection::from_args)(&args)
    }
}

/// The flags and the code of a command.
pub trait Program: Sync {
    fn add_flags(&self, command: clap::Command) -> clap::Command;
    fn run(&'static self, invocation: Invocation) -> Running<'static>;
}

pub struct WithArgs<A, F>(F, PhantomData<fn(A)>);

/// Passes `run` a connection and the flags `A`. It returns `()` or an exit code.
pub const fn with_args<A, T, F>(run: F) -> WithArgs<A, F>
where
    F: AsyncFn(&CliConnection, A) -> Result<T, CliError>,
{
    WithArgs(run, PhantomData)
}

impl<A: Args, T: Into<Exit>, F> Program for WithArgs<A, F>
where
    F: AsyncFn(&CliConnection, A) -> Result<T, CliError> + Sync,
{
    fn add_flags(&self, command: clap::Command) -> clap::Command {
        add_connection(A::augment_args(command))
    }

    fn run(&'static self, mut invocation: Invocation) -> Running<'static> {
        Box::pin(async move {
            let conn = invocation.connect()?;
            let args = A::from_arg_matches_mut(&mut invocation.matches)?;
            self.0(&conn, args).await.map(T::into)
        })
    }
}

pub struct Standalone<A, F>(F, PhantomData<fn(A)>);

/// Like [`with_args`], for a command that has connection flags of its own, or needs no cluster.
pub const fn standalone<A, T, F>(run: F) -> Standalone<A, F>
where
    F: AsyncFn(A) -> Result<T, CliError>,
{
    Standalone(run, PhantomData)
}

impl<A: Args, T: Into<Exit>, F> Program for Standalone<A, F>
where
    F: AsyncFn(A) -> Result<T, CliError> + Sync,
{
    fn add_flags(&self, command: clap::Command) -> clap::Command {
        A::augment_args(command)
    }

    fn run(&'static self, mut invocation: Invocation) -> Running<'static> {
        Box::pin(async move {
            let args = A::from_arg_matches_mut(&mut invocation.matches)?;
            self.0(args).await.map(T::into)
        })
    }
}

pub struct Printed<R: Rpc>(fn(R::Response));

/// Passes an empty request `R` and `print` to [`CliConnection::show_all`].
pub const fn printed<R: Rpc>(print: fn(R::Response)) -> Printed<R> {
    Printed(print)
}

impl<R: Rpc> Program for Printed<R> {
    fn add_flags(&self, command: clap::Command) -> clap::Command {
        add_connection(command)
    }

    fn run(&'static self, invocation: Invocation) -> Running<'static> {
        Box::pin(async move {
            let conn = invocation.connect()?;
            conn.show_all(R::default(), self.0).await
        })
    }
}

/// Commands that are adjacent in the help of their parent command.
pub trait Section {
    /// Returns the commands, in the order of the help.
    fn commands() -> &'static [Command];
}

/// A parsed command of the section `S`. Put it into a derived command tree with
/// `#[command(flatten)]`.
pub struct Parsed<S>(Invocation, PhantomData<S>);

impl<S> Parsed<S> {
    /// Runs the command, and returns its exit code.
    pub fn run(self) -> Running<'static> {
        match self.0.command.program {
            Some(program) => program.run(self.0),
            None => Box::pin(async { Err(CliError::usage("a subcommand is required")) }),
        }
    }
}

impl<S> fmt::Debug for Parsed<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.command.name)
    }
}

impl<S: Section> FromArgMatches for Parsed<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match Invocation::find(S::commands(), matches) {
            Some(invocation) => Ok(Self(invocation, PhantomData)),
            None => Err(clap::Error::new(ErrorKind::MissingSubcommand)),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl<S: Section> Subcommand for Parsed<S> {
    fn augment_subcommands(parent: clap::Command) -> clap::Command {
        parent.subcommands(S::commands().iter().map(Command::build))
    }

    fn augment_subcommands_for_update(parent: clap::Command) -> clap::Command {
        Self::augment_subcommands(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        S::commands().iter().any(|command| command.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTHING: &dyn Program = &with_args(async |_, ()| Ok(()));
    const TREE: &[Command] = &[group("outer")
        .connects(|_| Err(CliError::new("outer")))
        .subcommands(&[command("plain", NOTHING), OWN])];
    const OWN: Command = command("own", NOTHING).connects(|_| Err(CliError::new("own")));

    #[test]
    fn innermost_command_decides_how_to_connect() {
        let connected_by = |name: &str| {
            let root = clap::Command::new("root").subcommands(TREE.iter().map(Command::build));
            let matches = root.get_matches_from(["root", "outer", name]);
            Invocation::find(TREE, &matches).unwrap().connect().err().unwrap().message
        };
        assert_eq!(connected_by("plain"), "outer");
        assert_eq!(connected_by("own"), "own");
    }
}
