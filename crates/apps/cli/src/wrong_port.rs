//! Explains the failure of a command whose `--addr` is not a node's client port.
//!
//! The addresses are probed only after a command has failed without an answer from a node.

use std::sync::Arc;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use cli_services::support::args::AddrArgs;
use cli_services::support::connection::Target;
use cli_services::support::error::{CliError, Exit};
use futures::future::join_all;
use platform::Network;
use platform::real::Tcp;
use server::{PortKind, identify_port};

use crate::args::Cli;

/// The reason codes that a call can fail with when something other than a node's API accepts it.
const UNEXPLAINED: &[&str] = &["TIMED_OUT", "OUTCOME_UNKNOWN", "INTERNAL"];

/// Returns a more precise error if every address on the command line is the wrong kind of port, in
/// which case the command had no effect. Otherwise returns `failure`.
pub async fn explain(failure: CliError) -> CliError {
    let reason = failure.reason.as_deref().unwrap_or_default();
    if !UNEXPLAINED.contains(&reason) {
        return failure;
    }
    let matches = Cli::command().try_get_matches();
    let addresses = matches.as_ref().map(addresses).unwrap_or_default();
    let network: Arc<dyn Network> = Arc::new(Tcp);
    let network = &network;
    let probes = addresses.iter().map(|address| async move {
        match identify_port(network, address).await? {
            PortKind::Api => None,
            // The server may be a proxy that forwarded the request before its node failed.
            PortKind::Foreign if reason == "OUTCOME_UNKNOWN" => None,
            kind => Some(format!("{address} is {kind}")),
        }
    });
    let problems: Option<Vec<String>> = join_all(probes).await.into_iter().collect();
    match problems {
        Some(problems) if !problems.is_empty() => CliError::new(problems.join("; "))
            .with_reason("WRONG_PORT")
            .with_exit(Exit::Unreachable)
            .with_hint("--addr HOST:PORT with a node's listen.api address (port 7400 by default)"),
        _ => failure,
    }
}

/// Returns the addresses that the innermost subcommand connects to.
fn addresses(matches: &ArgMatches) -> Vec<String> {
    match matches.subcommand() {
        Some((_, inner)) => addresses(inner),
        None if matches.try_get_many::<String>("addr").is_err() => Vec::new(),
        None => {
            let args = AddrArgs::from_arg_matches(matches).ok();
            let target = args.and_then(|args| Target::from_args(&args).ok());
            let endpoints =
                |target: Target| target.addresses.iter().map(|one| target.endpoint(one)).collect();
            target.map(endpoints).unwrap_or_default()
        }
    }
}
