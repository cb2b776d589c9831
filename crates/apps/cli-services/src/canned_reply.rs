//! `antiphon canned-reply`: manages the prepared texts that agents insert into replies.

use clap::Args;
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, render_table, truncate};
use desk::v1 as api;

use crate::command::{Command, command, group, printed, with_args};

/// The maximum width of a reply's text in the table, in characters.
const TEXT_WIDTH_MAX: usize = 72;

pub(crate) const COMMAND: Command = group("canned-reply")
    .about("Manage the prepared texts that agents insert into replies.")
    .subcommands(&[LIST, command("set", &with_args(set)), command("delete", &with_args(delete))]);

const LIST: Command = command("list", &printed::<api::ListCannedRepliesRequest>(print_list))
    .about("List the shared replies and your personal ones.");

fn print_list(listed: api::ListCannedRepliesResponse) {
    if listed.replies.is_empty() {
        return outln!("  no canned replies");
    }
    let mut table = new_table(&["SHORTCUT", "SCOPE", "TEXT"]);
    for reply in &listed.replies {
        let scope = if reply.shared { "shared" } else { "personal" };
        let text = truncate(&reply.text, TEXT_WIDTH_MAX);
        table.add_row([reply.shortcut.as_str(), scope, text.as_str()]);
    }
    out!("{}", render_table(&table));
}

/// Create or replace a reply.
#[derive(Args)]
struct SetArgs {
    /// The shortcut that agents type after `/`: letters, digits and hyphens.
    shortcut: String,
    /// The text. It can contain variables such as `{{customer.name}}`.
    text: String,
    /// Make it your personal reply instead of a shared one.
    #[arg(long)]
    personal: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let done = format!("saved /{}", args.shortcut);
    let reply =
        api::CannedReply { shortcut: args.shortcut, text: args.text, shared: !args.personal };
    let request =
        api::SetCannedReplyRequest { request_id: args.idempotency.request_id, reply: Some(reply) };
    conn.submit(request, &done).await
}

/// Delete a reply.
#[derive(Args)]
struct DeleteArgs {
    /// The reply's shortcut.
    shortcut: String,
    /// Delete your personal reply instead of the shared one.
    #[arg(long)]
    personal: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn delete(conn: &CliConnection, args: DeleteArgs) -> Result<Exit, CliError> {
    let done = format!("deleted /{}", args.shortcut);
    let request = api::DeleteCannedReplyRequest {
        request_id: args.idempotency.request_id,
        shortcut: args.shortcut,
        shared: !args.personal,
    };
    conn.submit(request, &done).await
}
