//! Arguments of `antiphon hotline`.

use ::hotline::v1::HotlineTarget;
use clap::{Args, Subcommand};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon hotline`.
#[derive(Debug, Args)]
pub struct HotlineArgs {
    #[command(subcommand)]
    pub(crate) command: HotlineCommand,
}

#[derive(Debug, Subcommand)]
pub enum HotlineCommand {
    /// List the hotlines, with the state of each PBX as the responding node sees it.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create or change a hotline. Settings that are not given stay as they are.
    Set(HotlineSetArgs),
    /// Delete a hotline.
    Delete {
        /// Channel account.
        account: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct HotlineSetArgs {
    /// Channel account.
    pub account: String,
    /// Dialed number, as in the request URI, such as `+498001234567`.
    #[arg(long)]
    pub number: Option<String>,
    /// Comma-separated IP addresses or CIDR ranges that may send calls. Replaces the current list.
    #[arg(long = "source", value_name = "CIDR", value_delimiter = ',')]
    pub sources: Option<Vec<String>>,
    /// A PBX as `SITE,URI,WEIGHT` or `SITE,URI,WEIGHT,QUEUE`, such as `fra,sip:support@10.1.0.5,3`.
    /// The queue's opening hours apply to it. Can be repeated, and replaces the current list.
    #[arg(long = "pbx", value_name = "PBX", value_parser = parse_pbx)]
    pub targets: Option<Vec<HotlineTarget>>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

fn parse_pbx(text: &str) -> Result<HotlineTarget, String> {
    let parts = Vec::from_iter(text.split(','));
    let (site, uri, weight, queue) = match parts[..] {
        [site, uri, weight] => (site, uri, weight, ""),
        [site, uri, weight, queue] => (site, uri, weight, queue),
        _ => return Err("expected SITE,URI,WEIGHT or SITE,URI,WEIGHT,QUEUE".to_owned()),
    };
    Ok(HotlineTarget {
        site: site.to_owned(),
        uri: uri.to_owned(),
        weight: weight.parse().map_err(|_| "the weight is not a number")?,
        queue: queue.to_owned(),
    })
}
