//! `antiphon team-chat`: reads and posts messages between staff.

use clap::{Args, value_parser};
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::table::{format_number, new_table, or_dash, render_table, truncate};
use team_chat::v1 as api;

use crate::command::{Command, command, group, printed, with_args};

/// The maximum width of a room's last message in the table, in characters.
const PREVIEW_WIDTH_MAX: usize = 60;

pub(crate) const COMMAND: Command = group("team-chat")
    .about("Read and post messages between staff.")
    .subcommands(&[ROOMS, command("read", &with_args(read)), command("post", &with_args(post))]);

const ROOMS: Command = command("rooms", &printed::<api::ListRoomsRequest>(print_rooms))
    .about("List your rooms and direct conversations.");

fn print_rooms(listed: api::ListRoomsResponse) {
    let mut table = new_table(&["ROOM", "UNREAD>", "FROM", "LAST MESSAGE"]);
    for room in listed.rooms {
        let last = room.last_message.unwrap_or_default();
        table.add_row([
            room.room,
            format_number(room.unread),
            or_dash(&last.user),
            or_dash(&truncate(&last.text, PREVIEW_WIDTH_MAX)),
        ]);
    }
    out!("{}", render_table(&table));
}

/// Print the newest 100 messages of a room, without marking them as read.
#[derive(Args)]
struct ReadArgs {
    /// The room: `all`, `team:NAME` or `user:NAME`.
    room: String,
    /// Print the messages before this number instead.
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u64).range(1..))]
    before: Option<u64>,
}

async fn read(conn: &CliConnection, args: ReadArgs) -> Result<Exit, CliError> {
    let request = api::ListTeamMessagesRequest {
        room: args.room,
        after_number: 0,
        before_number: args.before.unwrap_or(0),
    };
    conn.show(request, |listed| {
        match listed.messages.first() {
            None => outln!("  no messages"),
            Some(first) if listed.has_more => {
                eprintln!("for older messages, add --before {}", first.number)
            }
            Some(_) => {}
        }
        for message in &listed.messages {
            let time = format_timestamp(message.wall_ms);
            outln!("{:>5}  {}  {}: {}", message.number, time, message.user, message.text);
        }
    })
    .await
}

/// Post a message to a room.
#[derive(Args)]
struct PostArgs {
    /// The room: `all`, `team:NAME` or `user:NAME`.
    room: String,
    /// The message.
    text: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn post(conn: &CliConnection, args: PostArgs) -> Result<Exit, CliError> {
    let request = api::PostTeamMessageRequest {
        request_id: args.idempotency.request_id,
        room: args.room,
        text: args.text,
    };
    conn.show(request, |posted| eprintln!("posted message {}", posted.number)).await
}
