//! `antiphon webhook events`: follows the business events of the whole cluster.

use std::time::Duration;

use admin::webhooks::v1::ListEventsRequest;
use clap::{Args, value_parser};

use crate::command::{Command, command, standalone};
use crate::support::OutputFormat;
use crate::support::args::{AddrArgs, ConnectionArgs};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit, missing_cells_warning};

/// How long the server waits for an event, in milliseconds. It is well below the call timeout.
const WAIT_MS: u32 = 2_000;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) const COMMAND: Command = command("events", &standalone(tail));

#[derive(Args)]
pub(crate) struct EventTypeArgs {
    /// Comma-separated event types, such as `conversation.closed` or `conversation.*`. Defaults to
    /// every type except `message.created`, `message.unread` and `notice.created`.
    #[arg(long = "type", value_delimiter = ',', value_name = "TYPE")]
    pub(crate) types: Vec<String>,
}

/// Print events as they happen, as one CloudEvent in JSON per line.
///
/// The command continues across failovers, and warns if it has missed events.
#[derive(Args)]
struct TailArgs {
    #[command(flatten)]
    filter: EventTypeArgs,
    /// Start with the oldest retained events instead of the next one.
    #[arg(long)]
    from_start: bool,
    /// Exit after this many events.
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    nodes: AddrArgs,
}

async fn tail(args: TailArgs) -> Result<Exit, CliError> {
    let TailArgs { filter, from_start, limit, nodes } = args;
    let output = OutputFormat::Json;
    let conn = CliConnection::from_args(&ConnectionArgs { nodes, output })?;
    let mut request = ListEventsRequest {
        from_start,
        event_types: filter.types,
        wait_ms: WAIT_MS,
        ..ListEventsRequest::default()
    };
    let mut printed = 0_u64;
    let mut missing = Vec::new();
    loop {
        let page = match conn.client.call(request.clone()).await {
            Ok(page) => page,
            // A failure of the first call probably means a wrong address.
            Err(failure) if failure.is_retryable() && !request.cursor.is_empty() => {
                eprintln!("warning: {failure}; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            Err(failure) => return Err(failure.into()),
        };
        for gap in &page.gaps {
            match gap.missed {
                0 => eprintln!("warning: may have missed events of {}", gap.group),
                missed => eprintln!("warning: missed {missed} events of {}", gap.group),
            }
        }
        if page.missing_cells != missing
            && let Some(line) = missing_cells_warning(&page.missing_cells)
        {
            eprintln!("{line}");
        }
        for event in &page.events {
            outln!("{}", admin::webhooks::cloud_event(event));
            printed += 1;
            if limit == Some(printed) {
                return Ok(Exit::Ok);
            }
        }
        (request.cursor, missing) = (page.next_cursor, page.missing_cells);
    }
}
