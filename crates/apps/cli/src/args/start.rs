//! The flags of `antiphon start`.

use std::path::PathBuf;

use admin::cluster_keys::Invitation;
use clap::Args;
use cli_services::support::error::CliError;
use url::{Host, Url};

#[derive(Debug, Default, Args)]
pub struct StartArgs {
    /// Public host name of this machine, such as support.example.com.
    ///
    /// The node then serves HTTPS on port 443, with a certificate from Let's Encrypt, whose terms of
    /// service you accept. Without a host name, only this machine can reach the node.
    #[arg(long, value_name = "NAME", value_parser = parse_host)]
    pub host: Option<String>,
    /// ID of a new cluster's first site, such as fra. Defaults to main.
    #[arg(long, value_name = "SITE")]
    pub site: Option<String>,
    /// Make this machine a new site of a cluster, with the token from `antiphon site add`.
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["host", "site"])]
    pub join: Option<String>,
    /// Directory for all data and the configuration. The node then runs in the foreground.
    ///
    /// Without it, root sets up the installed systemd service, and everyone else uses ./antiphon-data.
    #[arg(long, visible_alias = "data-dir", value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Port to listen on. Defaults to 443 with --host, and otherwise to 7400.
    ///
    /// With --host, forward the public port 443 to it. A new node also uses the next port for other
    /// sites and the one after it for health checks, unless they are below 1024.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_533))]
    pub port: Option<u16>,
    /// Set any configuration key, as SECTION.KEY=VALUE. Can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Only create the service's node. Root runs this as the service's user.
    #[arg(long, hide = true)]
    pub prepare_service: bool,
}

impl StartArgs {
    /// Returns what `--join` spells. The error does not repeat the token, as one from clap would.
    pub fn invitation(&self) -> Result<Option<Invitation>, CliError> {
        let malformed = || {
            CliError::usage("the value of --join is not a token from `antiphon site add`")
                .with_hint("copy the whole command again, or antiphon site add SITE for a new one")
        };
        self.join.as_deref().map(|text| Invitation::parse(text).ok_or_else(malformed)).transpose()
    }
}

/// Returns a host name in ASCII. Also accepts an address that was copied from a browser.
fn parse_host(text: &str) -> Result<String, &'static str> {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    let url = Url::parse(&format!("https://{rest}")).map_err(|_| "it is not a host name")?;
    match url.host() {
        _ if url.port().is_some() => Err("leave out the port, or pass it with --port"),
        Some(Host::Domain(name)) if name.trim_end_matches('.').contains('.') => {
            Ok(name.trim_end_matches('.').to_owned())
        }
        _ => Err("a certificate needs a public DNS name; for a trial on this machine, omit --host"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_a_public_name_in_any_spelling() {
        for text in ["help.example.com", "https://Help.Example.com/", "help.example.com."] {
            assert_eq!(parse_host(text).as_deref(), Ok("help.example.com"), "{text}");
        }
        for text in ["localhost", "192.0.2.1", "help.example.com:8443", "a b.example"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
