//! `antiphon token admin`: creates an admin token from a node's disk.

use cli_services::support::error::{CliError, Exit};
use platform::real::Threads;

use crate::args::AdminTokenArgs;

/// Prints the token, and nothing else, on stdout.
pub fn admin_token(args: &AdminTokenArgs) -> Result<Exit, CliError> {
    let dir = match &args.data {
        Some(dir) => dir.clone(),
        None => super::data_dir(args.config.as_deref())?,
    };
    let production = server::production(Threads::default())?;
    let token =
        production.block_on(server::offline::recovery_token(&production.env(), &dir, args.ttl));
    let token = token.map_err(|error| {
        CliError::new(error.to_string()).with_reason("FILE_UNREADABLE").with_hint("the same command on a node, as the user that runs it, with --config FILE or --data DIR")
    })?;
    outln!("{token}");
    Ok(Exit::Ok)
}
