//! `antiphon team-chat`: reads and posts messages between staff.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{format_number, new_table, or_dash, render_table, truncate};
use team_chat::v1 as api;

use crate::args::{TeamChatArgs, TeamChatCommand};

/// The maximum width of a room's last message in the table, in characters.
const PREVIEW_WIDTH_MAX: usize = 60;

/// Runs `antiphon team-chat`.
pub async fn run(args: TeamChatArgs) -> Result<Exit, CliError> {
    match args.command {
        TeamChatCommand::Rooms { conn } => rooms(&CliConnection::from_args(&conn)?).await?,
        TeamChatCommand::Read { room, before, conn } => {
            let request = api::ListTeamMessagesRequest {
                room,
                after_number: 0,
                before_number: before.unwrap_or(0),
            };
            read(&CliConnection::from_args(&conn)?, request).await?;
        }
        TeamChatCommand::Post { room, text, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let request =
                api::PostTeamMessageRequest { request_id: idempotency.request_id, room, text };
            let posted = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("PostTeamMessageResponse", &posted)?,
                OutputFormat::Table => eprintln!("posted message {}", posted.number),
            }
        }
    }
    Ok(Exit::Ok)
}

async fn rooms(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListRoomsRequest {}).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListRoomsResponse", &listed);
    }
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
    Ok(())
}

async fn read(conn: &CliConnection, request: api::ListTeamMessagesRequest) -> Result<(), CliError> {
    let listed = conn.client.call(request).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListTeamMessagesResponse", &listed);
    }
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
    Ok(())
}
