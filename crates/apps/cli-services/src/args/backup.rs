//! Arguments of the `antiphon backup` commands that always call a cluster.

use clap::{Args, Subcommand};
use cli_core::args::{ConnectionArgs, IdempotencyArgs, parse_duration};

/// The subcommands that always call a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterBackupCommand {
    /// Show or change the destinations, the schedule and the retention.
    Configure(Box<BackupConfigureArgs>),
    /// Back up the whole cluster while it serves, and print the backup's ID.
    Create {
        /// Upload all data again, instead of referring to what earlier backups have stored.
        #[arg(long)]
        full: bool,
        /// Accept the destination at this URL although it lacks its mark, because its disk or bucket
        /// was replaced on purpose.
        #[arg(long, value_name = "URL")]
        adopt: Option<String>,
        /// Return as soon as the backup has started.
        #[arg(long)]
        no_wait: bool,
        /// The idempotency key.
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        /// The cluster.
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Replace the recovery key, and print the new one. Earlier backups still need the old key.
    RotateKey {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// The idempotency key.
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        /// The cluster.
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Resume the channels, webhooks and scheduled backups of a restored cluster.
    Resume {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// The cluster.
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

/// How to reach an S3 service.
#[derive(Debug, Clone, Args)]
pub struct S3Args {
    /// The URL of an S3-compatible service. Defaults to Amazon S3.
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// The bucket's region. Defaults to `us-east-1`.
    #[arg(long, value_name = "REGION")]
    pub s3_region: Option<String>,
    /// A PEM file with the CAs to trust for S3, in place of the system's.
    #[arg(long, value_name = "FILE")]
    pub s3_ca_file: Option<String>,
}

/// Arguments of `antiphon backup configure`. Settings that are not given stay as they are.
#[derive(Debug, Args)]
pub struct BackupConfigureArgs {
    /// The destination: an absolute path on the nodes, or `s3://BUCKET/PREFIX`. This replaces the
    /// current destination with all of its settings.
    #[arg(long, value_name = "URL")]
    pub(crate) to: Option<String>,
    /// Set the destination of this cell only. With `--to ''`, the cell uses the main one again.
    #[arg(long, value_name = "CELL", requires = "to")]
    pub(crate) cell: Option<String>,
    /// The only node that writes to the destination. For a directory, this defaults to the node that
    /// the command connects to.
    #[arg(long, value_name = "NODE", requires = "to")]
    pub(crate) node: Option<String>,
    /// Every node sees the same directory at this path, as with NFS.
    #[arg(long, requires = "to", conflicts_with = "node")]
    pub(crate) shared: bool,
    /// Comma-separated sites whose jurisdiction the destination is in. A cell with a data residency
    /// restriction needs this.
    #[arg(long, value_name = "SITE", value_delimiter = ',', requires = "to")]
    pub(crate) sites: Vec<String>,
    #[command(flatten)]
    pub(crate) s3: S3Args,
    /// The S3 access key ID.
    #[arg(long, value_name = "ID", requires = "to")]
    pub(crate) access_key_id: Option<String>,
    /// The name under which `antiphon secret set` has stored the S3 secret access key.
    #[arg(long, value_name = "NAME", requires = "to")]
    pub(crate) secret: Option<String>,
    /// The time between scheduled backups, such as `15m`, `1h` or `7d`, or `off`.
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    pub(crate) every: Option<u64>,
    /// Keep this many of the latest complete backups.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep_last: Option<u32>,
    /// Also keep the last backup of this many days.
    #[arg(long, value_name = "DAYS")]
    pub(crate) keep_daily: Option<u32>,
    /// Whether to encrypt all data with the recovery key.
    #[arg(long, value_name = "BOOL")]
    pub(crate) encrypt: Option<bool>,
    #[command(flatten)]
    pub(crate) conn: ConnectionArgs,
}

fn parse_interval_ms(text: &str) -> Result<u64, String> {
    let seconds = match text.strip_suffix('d').map(str::parse::<u16>) {
        _ if text == "off" => return Ok(0),
        Some(Ok(days)) => u64::from(days) * 86_400,
        _ => parse_duration(text)?.as_secs(),
    };
    match (60..=31 * 86_400).contains(&seconds) {
        true => Ok(seconds * 1_000),
        false => Err("must be `off`, or from 1m to 31d".to_owned()),
    }
}
