//! The `antiphon` binary: the server and its command-line tools.
//!
//! Data goes to stdout, and progress and diagnostics go to stderr. Exit codes are defined in
//! `error`. `args` defines the command tree, and each command has its own module. The commands in
//! `local` run or inspect a node on this machine. Most others are API clients.

#[macro_use]
mod terminal;

mod agent;
mod archive;
mod args;
mod assess;
mod bench;
mod cell;
mod conversation;
mod date;
mod drill;
mod empty;
mod failure;
mod floor;
mod json;
mod layout;
mod local;
mod log;
mod node;
mod pages;
mod prefix;
mod progress;
mod queue;
mod reach;
mod replay;
mod report;
mod shift;
mod site;
mod status;
mod stored;
mod sums;
mod table;
mod verify;
mod whatif;

use std::process::ExitCode;

use clap::Parser as _;

use crate::args::{Cli, Command, ConfigCommand};
use crate::failure::{Exit, Failure};
use crate::reach::Reach;
use crate::terminal::Terminal;

/// Prevents a production binary from being built with mutants (deliberately injected bugs).
const _: () = assert!(
    !mutants::CAN_BE_PLANTED,
    "`antiphon` must not be built with the `mutants` feature: run `cargo build -p sim --features \
     mutants` separately, and build this binary without it"
);

/// Replaces the glibc allocator, which returns memory to the system after each batch and then
/// page-faults it back in for the next.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let terminal = Terminal::of_process();
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return unparsed(error, terminal).into(),
    };
    let code = match run(cli, terminal) {
        Ok(exit) => exit,
        Err(failure) => {
            eprint!("{}", failure.render(terminal.talk()));
            failure.exit
        }
    };
    code.into()
}

/// Handles a command line that clap did not parse into a command. `--help` and `--version` succeed.
/// A missing subcommand prints the help and exits with a usage error.
fn unparsed(error: clap::Error, terminal: Terminal) -> Exit {
    use clap::error::ErrorKind;
    if !error.use_stderr() {
        error.print().ok();
        return Exit::Ok;
    }
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        error.print().ok();
        return Exit::Usage;
    }
    let failure = Failure::from(error);
    eprint!("{}", failure.render(terminal.talk()));
    failure.exit
}

/// Dispatches a command. Commands that start a node build their own runtimes, and API clients run
/// on `client_runtime`.
fn run(cli: Cli, terminal: Terminal) -> Result<Exit, Failure> {
    match cli.command {
        Command::Dev(args) => local::dev(args, terminal),
        Command::Init(args) => local::init(args),
        Command::Serve(args) => local::serve(args),
        Command::Join(args) => local::join(args),
        Command::Recover(args) => local::recover(&args),
        Command::Check(args) => local::check(args, terminal),
        Command::Verify(args) if args.data.is_some() => verify::directory(&args, terminal),
        Command::Config(args) => match args.command {
            ConfigCommand::Reload { node, reach } => {
                client_runtime()?.block_on(log::reload(&Reach::of(&reach)?, node))
            }
            command => local::config(command),
        },
        Command::Whatif(args) => whatif::run(&args, terminal),
        Command::Completion(args) => Ok(pages::completion(&args)),
        Command::Man(args) => pages::man(&args),
        command => client_runtime()?.block_on(ask(command, terminal)),
    }
}

fn client_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::plain(format!("failed to start the async runtime: {error}")))
}

async fn ask(command: Command, terminal: Terminal) -> Result<Exit, Failure> {
    match command {
        Command::Status(args) => {
            let reach = Reach::of(&args.reach)?;
            status::run(&reach, &args, terminal).await
        }
        Command::Floor(args) => floor::run(args, terminal).await,
        Command::Intents(args) => assess::run(args).await,
        Command::Verify(args) => verify::run(&args, terminal).await,
        Command::Queue(args) => queue::run(args, terminal).await,
        Command::Agent(args) => agent::run(args, terminal).await,
        Command::Shift(args) => shift::run(args).await,
        Command::Conversation(args) => conversation::run(args, terminal).await,
        Command::Site(args) => site::run(args, terminal).await,
        Command::Node(args) => node::run(args, terminal).await,
        Command::Spool(args) => stored::run(args, terminal).await,
        Command::Layout(args) => layout::run(args, terminal).await,
        Command::Drill(args) => drill::run(args, terminal).await,
        Command::Cell(args) => cell::run(args, terminal).await,
        Command::Replay(args) => replay::run(args, terminal).await,
        Command::Bench(args) => bench::run(args, terminal).await,
        Command::Log(args) => log::run(args).await,
        Command::Report(args) => sums::run(args).await,
        Command::SupportBundle(args) => report::run(args).await,
        Command::Version(args) => version(&args),
        Command::Dev(_)
        | Command::Init(_)
        | Command::Serve(_)
        | Command::Join(_)
        | Command::Recover(_)
        | Command::Check(_)
        | Command::Config(_)
        | Command::Whatif(_)
        | Command::Completion(_)
        | Command::Man(_) => Err(Failure::plain("this command does not connect to a cluster")),
    }
}

fn version(args: &args::VersionArgs) -> Result<Exit, Failure> {
    let version = env!("CARGO_PKG_VERSION");
    match args.output {
        args::Output::Table => outln!("antiphon {version}   api antiphon.api.v1"),
        args::Output::Json => {
            outln!(
                "{}",
                serde_json::json!({"version": version, "api": "antiphon.api.v1"})
            );
        }
    }
    Ok(Exit::Ok)
}
