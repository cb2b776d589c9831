//! Creates the API client that CLI commands use to connect to a cluster.

use std::time::Duration;

use client::{Client, Options};

use crate::args::{Output, ReachArgs};
use crate::failure::Failure;

/// The total time allowed for a call, including retries. It exceeds two leader elections under the
/// slowest timing profile.
const PATIENCE: Duration = Duration::from_secs(5);

/// An API client and the output format that the user selected.
pub struct Reach {
    pub client: Client,
    pub output: Output,
}

impl Reach {
    pub fn of(args: &ReachArgs) -> Result<Self, Failure> {
        Ok(Self {
            client: client_of(&args.at.addr)?,
            output: args.output,
        })
    }
}

/// Creates a client for the nodes at `addresses`.
pub fn client_of(addresses: &[String]) -> Result<Client, Failure> {
    let options = Options {
        call_budget: PATIENCE,
        ..Options::default()
    };
    let client = Client::connect(addresses.iter().cloned(), options);
    client.map_err(|error| Failure::usage(error.message).with_next("--addr HOST:PORT"))
}
