//! The arguments and value parsers that many commands share.
//!
//! The doc comments of the flags are their `--help` text.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::support::OutputFormat;
use crate::support::contexts::Token;

/// The addresses and credentials used to connect to a cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct AddrArgs {
    /// Comma-separated API addresses of cluster nodes, in order of preference.
    ///
    /// Defaults to the context's addresses, or to `127.0.0.1:7400`. Only a loopback address uses
    /// plain text by default. Prefix an address with `https://` or `http://` to choose. The address of
    /// any page of the console also works, such as `https://support.example.com`.
    #[arg(long, env = "ANTIPHON_ADDR", value_delimiter = ',', value_name = "HOST:PORT")]
    #[arg(value_parser = |typed: &str| Ok::<_, String>(crate::support::connection::parse_address(typed)))]
    pub addr: Vec<String>,
    /// API key or other bearer token. Defaults to the token that `antiphon login` saved.
    #[arg(long, env = "ANTIPHON_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub token: Option<Token>,
    /// Context to use instead of the current one.
    #[arg(long, env = "ANTIPHON_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,
    /// PEM file of CA certificates for verifying the nodes. Defaults to the context's, or to the
    /// system's.
    #[arg(long, env = "ANTIPHON_CA_FILE", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
}

/// Options shared by the commands that connect to a cluster.
#[derive(Clone, Debug, Args)]
pub struct ConnectionArgs {
    /// The cluster to connect to.
    #[command(flatten)]
    pub nodes: AddrArgs,
    /// Output format.
    #[arg(long, default_value = "table", value_parser = crate::support::csv_output::flag_parser())]
    pub output: OutputFormat,
}

/// The idempotency key of a request.
#[derive(Clone, Debug, Default, Args)]
pub struct IdempotencyArgs {
    /// Idempotency key. To retry safely after a timeout, pass the request ID of the earlier
    /// attempt.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ID")]
    pub request_id: String,
}

/// Parses a reason. Trims whitespace and rejects blank text.
pub fn parse_reason(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("the reason must not be blank".to_owned()),
        reason => Ok(reason.to_owned()),
    }
}

/// Replaces `setting` with the value of a flag, if the flag was given.
pub fn assign<T>(setting: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *setting = given;
    }
}

/// Parses `KEY=VALUE`. Fails if there is no equals sign.
pub fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected an equals sign")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Parses a duration from 1 second to 24 hours, such as `90s`, `15m` or `2h`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("`{text}` is not a valid duration; expected a value such as 90s, 15m or 2h");
    let unit = text.chars().last().ok_or_else(invalid)?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        _ => return Err(invalid()),
    };
    let number = text.strip_suffix(unit).unwrap_or_default();
    let count: u64 = number.parse().map_err(|_| invalid())?;
    let duration = count.checked_mul(seconds).ok_or_else(invalid)?;
    match duration {
        1..=86_400 => Ok(Duration::from_secs(duration)),
        _ => Err(format!("`{text}` is out of range; expected 1s to 24h")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_number_and_unit_within_range() {
        assert_eq!(parse_duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("24h"), Ok(Duration::from_secs(86_400)));
        for text in
            ["", "s", "15", "1.5h", "-1s", "0s", "25h", "9999999999999999999h", "1d", "1\u{e9}"]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
