//! `antiphon event tail`: follows the business events of the whole cluster.

use std::time::Duration;

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::CliConnection;
use cli_core::error::{self, CliError, Exit};
use webhooks::v1::ListEventsRequest;

use crate::args::{EventArgs, EventCommand};

/// How long the server waits for an event, in milliseconds. It is well below the call timeout.
const WAIT_MS: u32 = 2_000;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs `antiphon event`.
pub async fn run(args: EventArgs) -> Result<Exit, CliError> {
    let EventCommand::Tail { filter, from_start, limit, nodes } = args.command;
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
        if page.missing_groups != missing
            && let Some(line) = error::missing_cells_warning(&page.missing_groups)
        {
            eprintln!("{line}");
        }
        for event in &page.events {
            outln!("{}", webhooks::cloud_event(event));
            printed += 1;
            if limit == Some(printed) {
                return Ok(Exit::Ok);
            }
        }
        (request.cursor, missing) = (page.next_cursor, page.missing_groups);
    }
}
