//! `antiphon cluster key`: replaces the cluster key, and retires the older ones.

use admin::cluster_keys::v1 as api;
use clap::Args;

use crate::command::{Command, command, group, printed, with_args};
use crate::support::args::IdempotencyArgs;
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::CliError;
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

pub(crate) const COMMAND: Command = group("key")
    .about("Rotate the cluster key, and retire the older ones.")
    .subcommands(&[STATUS, ROTATE, RETIRE]);

const STATUS: Command = command("status", &printed::<api::GetKeyStatusRequest>(print_status))
    .about("Show which keys are in use, and how far a retirement has come.");
const ROTATE: Command = command("rotate", &with_args(rotate));
const RETIRE: Command = command("retire", &with_args(retire));

const RETIREMENT_QUESTION: &str = "Retiring ends the sessions, visitor tokens, join tokens, password and \
    survey links, and calendar feeds that older keys have signed. Answers to older mails may open new \
    tickets. Continue?";
const SIGN_IN_HINT: &str = "if your session has ended, sign in again with antiphon login";

/// Replace the cluster key, and encrypt all secrets again.
///
/// Sessions and links stay valid. The older keys retire by themselves once the visitors' tokens have
/// expired, after 180 days by default. After a theft, remove the stolen node first, and use --retire.
#[derive(Args)]
struct RotateArgs {
    /// Retire all older keys in the same step, which locks out anyone who has one of them.
    #[arg(long)]
    retire: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

/// Retire every key but the active one, and erase them from all nodes.
///
/// The sessions, visitor tokens, join tokens, links and calendar feeds that they have signed become
/// invalid. Secrets, passwords, API keys and backups keep working.
#[derive(Args)]
struct RetireArgs {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn rotate(conn: &CliConnection, args: RotateArgs) -> Result<(), CliError> {
    if args.retire {
        Terminal::detect().confirm(RETIREMENT_QUESTION, args.yes)?;
    }
    let request_id = args.idempotency.request_id;
    let request = api::RotateKeyRequest { request_id, retire_old_keys: args.retire };
    let rotated = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("RotateKeyResponse", &rotated)?,
        OutputFormat::Table => {
            outln!("cluster key {} is active", rotated.key_id);
            print_pending(&rotated.pending_nodes);
        }
    }
    if args.retire {
        eprintln!("all older keys are retired; {SIGN_IN_HINT}");
        warn_of_remaining_access(&rotated.pending_nodes);
    } else {
        eprintln!("no one is signed out; an older key can sign admin tokens until it retires");
        eprintln!("  to see when it retires by itself, run: antiphon cluster key status");
        eprintln!("  if a key may be stolen, run now: antiphon cluster key rotate --retire");
    }
    Ok(())
}

async fn retire(conn: &CliConnection, args: RetireArgs) -> Result<(), CliError> {
    Terminal::detect().confirm(RETIREMENT_QUESTION, args.yes)?;
    let request_id = args.idempotency.request_id;
    let retired = conn.client.call(api::RetireKeysRequest { request_id }).await?;
    let status = retired.status.clone().unwrap_or_default();
    match conn.output {
        OutputFormat::Json => json::print("RetireKeysResponse", &retired)?,
        OutputFormat::Table => print_status(api::GetKeyStatusResponse { status: retired.status }),
    }
    eprintln!("{SIGN_IN_HINT}");
    eprintln!("if the active key may be stolen too, run: antiphon cluster key rotate --retire");
    warn_of_remaining_access(&status.pending_nodes);
    Ok(())
}

/// Says what a retired key still gives its holder.
fn warn_of_remaining_access(pending_nodes: &[String]) {
    if !pending_nodes.is_empty() {
        let nodes = pending_nodes.join(", ");
        eprintln!("warning: these nodes accept the older keys until they reconnect: {nodes}");
    }
    eprintln!(
        "an old disk still yields the recovery key, which opens new backups; after a theft, also \
         run: antiphon backup rotate-key"
    );
}

fn print_status(response: api::GetKeyStatusResponse) {
    let status = response.status.unwrap_or_default();
    outln!("cluster key {} is active", status.active_key_id);
    if status.oldest_accepted_key_id < status.active_key_id {
        let oldest = status.oldest_accepted_key_id;
        let until = match status.retirement_wall_ms {
            0 => String::new(),
            wall_ms => format!(", and all older ones retire by {}", format_timestamp(wall_ms)),
        };
        outln!("keys from {oldest} on are accepted{until}");
        outln!("to retire them now, run: antiphon cluster key retire");
    } else {
        outln!("no older key is accepted");
    }
    if status.outdated_secrets > 0 {
        let count = status.outdated_secrets;
        outln!("secrets that still need a retired key: {count}; run: antiphon cluster key retire");
    }
    print_pending(&status.pending_nodes);
}

fn print_pending(nodes: &[String]) {
    if !nodes.is_empty() {
        outln!("these nodes have not caught up yet: {}", nodes.join(", "));
    }
}
