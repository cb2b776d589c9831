//! Supervisor actions on a conversation: whisper, barge, take over, transfer, requeue, assign,
//! close and unquarantine (release after an internal error froze it).
//!
//! Each action prompts for confirmation, sends the request to the cluster, and prints the result.
//! Read-only commands are in the parent module and in `explain`.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::prefix::{self, ResolveMode};
use cli_services::support::terminal::Terminal;
use client::api;
use client::api::supervisor_service_transfer_conversation_request::Target;

use crate::args::{
    AssignArgs, ConversationActionArgs, ConversationCommand, ConversationMessageArgs, TransferArgs,
};

pub async fn run(command: ConversationCommand, terminal: Terminal) -> Result<Exit, CliError> {
    match command {
        ConversationCommand::Whisper(args) => whisper(args, terminal).await,
        ConversationCommand::Barge(args) => barge(args, terminal).await,
        ConversationCommand::TakeOver(args) => take_over(args, terminal).await,
        ConversationCommand::Transfer(args) => transfer(args, terminal).await,
        ConversationCommand::Requeue(args) => requeue(args, terminal).await,
        ConversationCommand::Assign(args) => assign(args, terminal).await,
        ConversationCommand::Unquarantine(args) => unquarantine(args, terminal).await,
        ConversationCommand::Close(args) => close(args, terminal).await,
        _ => Err(CliError::usage("this subcommand is not a supervisor action")),
    }
}

async fn whisper(args: ConversationMessageArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    terminal.confirm(&format!("Add this note to conversation {id}?"), args.yes)?;
    let request = api::WhisperRequest {
        conversation_id: id.clone(),
        request_id: args.idempotency.request_id,
        text: args.text,
    };
    conn.submit(request, &format!("added an internal note to {id}")).await
}

async fn barge(args: ConversationMessageArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    let question = format!("Send this message to the customer of conversation {id}?");
    terminal.confirm(&question, args.yes)?;
    let request = api::BargeRequest {
        conversation_id: id.clone(),
        request_id: args.idempotency.request_id,
        text: args.text,
        attachments: Vec::new(),
    };
    conn.submit(request, &format!("sent the message to the customer of {id}")).await
}

async fn take_over(args: ConversationActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    terminal.confirm(&format!("Take over conversation {id}?"), args.yes)?;
    let request = api::TakeOverRequest {
        conversation_id: id.clone(),
        request_id: args.idempotency.request_id,
        reason: args.reason,
    };
    conn.submit(request, &format!("offered {id} to you; accept the offer in your inbox")).await
}

async fn transfer(args: TransferArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let ConversationActionArgs { id, reason, yes, idempotency, conn } = args.action;
    let conn = CliConnection::from_args(&conn)?;
    let id = prefix::conversation(&conn, id, ResolveMode::for_change(yes)).await?;
    let (target, to) = match (args.to.to_site, args.to.to_queue, args.to.to_agent) {
        (Some(site), _, _) => {
            let to = format!("site {site}");
            (Target::ToSite(site), to)
        }
        (None, Some(queue), _) => {
            let queue = prefix::queue(&conn, queue, ResolveMode::for_change(yes)).await?;
            let to = format!("queue {queue}");
            (Target::ToQueue(queue), to)
        }
        (None, None, agent) => {
            let agent =
                prefix::agent(&conn, agent.unwrap_or_default(), ResolveMode::for_change(yes))
                    .await?;
            let to = format!("agent {agent}");
            (Target::ToAgent(agent), to)
        }
    };
    terminal.confirm(&format!("Transfer conversation {id} to {to}?"), yes)?;
    let request = api::SupervisorServiceTransferConversationRequest {
        conversation_id: id.clone(),
        supervisor: String::new(),
        reason,
        wait: args.wait,
        target: Some(target),
        request_id: idempotency.request_id,
    };
    conn.submit(request, &format!("transferred {id} to {to}")).await
}

async fn requeue(args: ConversationActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    let question = format!("Remove conversation {id} from its agent and return it to its queue?");
    terminal.confirm(&question, args.yes)?;
    let request = api::RequeueConversationRequest {
        conversation_id: id.clone(),
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
    };
    conn.submit(request, &format!("returned {id} to its original queue position")).await
}

async fn assign(args: AssignArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let ConversationActionArgs { id, reason, yes, idempotency, conn } = args.action;
    let conn = CliConnection::from_args(&conn)?;
    let id = prefix::conversation(&conn, id, ResolveMode::for_change(yes)).await?;
    let agent = prefix::agent(&conn, args.to_agent, ResolveMode::for_change(yes)).await?;
    let question = format!("Offer conversation {id} to agent {agent}, ahead of the queue?");
    terminal.confirm(&question, yes)?;
    let request = api::AssignConversationRequest {
        conversation_id: id.clone(),
        supervisor: String::new(),
        agent: agent.clone(),
        wait: args.wait,
        reason,
        request_id: idempotency.request_id,
    };
    conn.submit(request, &format!("assigned {id} to {agent}")).await
}

async fn unquarantine(args: ConversationActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    let question = format!(
        "Return quarantined conversation {id} to its queue? The error that quarantined it may recur."
    );
    terminal.confirm(&question, args.yes)?;
    let request = api::UnquarantineConversationRequest {
        conversation_id: id.clone(),
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
    };
    conn.submit(request, &format!("returned {id} to its original queue position")).await
}

async fn close(args: ConversationActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let id = prefix::conversation(&conn, args.id, ResolveMode::for_change(args.yes)).await?;
    terminal.confirm(&format!("Close conversation {id}?"), args.yes)?;
    let request = api::EndConversationRequest {
        conversation_id: id,
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
        unless_unread_after: None,
    };
    conn.submit(request, "closed the conversation").await
}
