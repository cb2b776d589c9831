//! `antiphon conversation tag`: changes and prints a conversation's tags.

use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_kit::OutputFormat;
use desk::v1 as api;

use crate::args::TagArgs;

/// Runs `antiphon conversation tag`.
pub async fn run(args: TagArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let tagged = if args.add.is_empty() && args.remove.is_empty() {
        let request = api::GetAnnotationsRequest {
            conversation_id: args.id,
        };
        let tags = conn.client.call(request).await?.tags;
        api::TagConversationResponse { tags }
    } else {
        let request = api::TagConversationRequest {
            request_id: args.idempotency.request_id,
            conversation_id: args.id,
            add: args.add,
            remove: args.remove,
        };
        conn.client.call(request).await?
    };
    match conn.output {
        OutputFormat::Json => json::print("TagConversationResponse", &tagged)?,
        OutputFormat::Table if tagged.tags.is_empty() => eprintln!("no tags"),
        OutputFormat::Table => {
            for tag in &tagged.tags {
                outln!("{}", tag);
            }
        }
    }
    Ok(Exit::Ok)
}
