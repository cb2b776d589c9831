//! Creates the API client that CLI commands use to connect to a cluster.

use std::time::Duration;

use client::{Client, Options};

use crate::args::{ConnectionArgs, OutputFormat};
use crate::error::CliError;

/// The total time allowed for a call, including retries. It exceeds two leader elections under the
/// longest Raft timeouts that a cluster can use.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An API client and the output format that the user selected.
pub struct CliConnection {
    pub client: Client,
    pub output: OutputFormat,
}

impl CliConnection {
    pub fn from_args(args: &ConnectionArgs) -> Result<Self, CliError> {
        Ok(Self {
            client: connect(&args.nodes.addr)?,
            output: args.output,
        })
    }
}

/// Creates a client for the nodes at `addresses`.
pub fn connect(addresses: &[String]) -> Result<Client, CliError> {
    connect_with(addresses, Options::default().attempts)
}

/// Creates a client that tries each address once, for a command that can do without a cluster.
pub fn connect_without_retries(addresses: &[String]) -> Result<Client, CliError> {
    connect_with(
        addresses,
        u32::try_from(addresses.len()).unwrap_or(u32::MAX),
    )
}

fn connect_with(addresses: &[String], attempts: u32) -> Result<Client, CliError> {
    let options = Options {
        call_budget: CALL_TIMEOUT,
        attempts,
        ..Options::default()
    };
    let client = Client::connect(addresses.iter().cloned(), options);
    client.map_err(|error| CliError::usage(error.message).with_hint("--addr HOST:PORT"))
}
