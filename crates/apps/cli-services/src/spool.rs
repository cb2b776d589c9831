//! `antiphon cluster spool`: lists and deletes customer messages that nodes stored (spooled) while their
//! site was isolated and have not yet delivered.
//!
//! A deletion requires confirmation, affects exactly one customer's message, and removes it from
//! every reachable node that has a copy. Whether a message is refused on delivery is decided by its
//! cell.

use std::collections::BTreeSet;

use clap::Args;
use client::CallError;
use client::api::{self, ErrorReason};

use crate::command::{Command, command, group, with_args};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, or_dash, render_table};
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

/// The maximum number of customers listed when a message ID is ambiguous.
const MAX_CUSTOMERS_SHOWN: usize = 5;

pub(crate) const COMMAND: Command = group("spool")
    .about("List and delete customer messages that nodes stored while their site was isolated.")
    .subcommands(&[command("list", &with_args(list)), command("drop", &with_args(drop_message))]);

/// List undelivered customer messages that nodes stored while their site was isolated.
#[derive(Debug, Args)]
struct ListArgs {
    /// Node name. Defaults to all reachable nodes.
    node: Option<String>,
}

/// Delete a customer message that a node stored but cannot deliver.
///
/// The customer's message is permanently lost.
#[derive(Debug, Args)]
struct DropArgs {
    /// Message ID, as shown by `antiphon cluster spool list`.
    message: String,
    /// Customer ID. Required if several customers used the same message ID.
    #[arg(long, value_name = "CUSTOMER")]
    customer: Option<String>,
    /// Channel account (chat widget, mailbox or phone number). Required if the customer ID exists
    /// in several accounts.
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// Lists the undelivered customer messages stored on one node, or on every reachable node.
async fn list(conn: &CliConnection, args: ListArgs) -> Result<Exit, CliError> {
    let (found, unreachable) = match args.node {
        Some(node) => (vec![fetch_from_node(conn, node).await?], Vec::new()),
        None => fetch_from_all_nodes(conn).await?,
    };
    match conn.output {
        OutputFormat::Json => {
            for spooled in &found {
                json::print_line("ListSpooledMessagesResponse", spooled)?;
            }
        }
        OutputFormat::Table => out!("{}", message_table(&found)),
    }
    Ok(warn_unreachable(&unreachable))
}

/// Deletes one undelivered customer message from every reachable node that stores it.
async fn drop_message(conn: &CliConnection, args: DropArgs) -> Result<Exit, CliError> {
    let (found, unreachable) = fetch_from_all_nodes(conn).await?;
    let (nodes, (account, customer)) = find_copies(&found, &args)?;
    let question = format!(
        "Permanently delete this message from customer {customer} on account {account}? It will \
         never be delivered."
    );
    Terminal::detect().confirm(&question, args.yes)?;
    for node in nodes {
        let request = api::DropSpooledMessageRequest {
            node: node.clone(),
            message_id: args.message.clone(),
            account: account.clone(),
            customer: customer.clone(),
            requested_by: String::new(),
        };
        let dropped = conn.client.operator().drop_spooled_message(request).await?;
        match conn.output {
            OutputFormat::Json => json::print_line("DropSpooledMessageResponse", &dropped)?,
            OutputFormat::Table if dropped.dropped => eprintln!("deleted from {node}"),
            OutputFormat::Table => {
                eprintln!("{node} no longer has the message; it may have been delivered")
            }
        }
    }
    Ok(warn_unreachable(&unreachable))
}

/// Returns the nodes that have the requested message, and its account and customer. Clients
/// generate message IDs, so two customers may use the same one.
fn find_copies(
    found: &[api::ListSpooledMessagesResponse],
    args: &DropArgs,
) -> Result<(Vec<String>, (String, String)), CliError> {
    let matches_filter = |filter: &Option<String>, name: &str| {
        filter.as_ref().is_none_or(|value| value.as_str() == name)
    };
    let is_match = |spooled: &&api::SpooledMessage| {
        spooled.message_id == args.message
            && matches_filter(&args.account, &spooled.account)
            && matches_filter(&args.customer, &spooled.customer)
    };
    let (mut nodes, mut owners) = (Vec::new(), BTreeSet::new());
    for spooled in found {
        let matching = spooled.messages.iter().filter(is_match);
        let customers = matching.map(|message| (message.account.clone(), message.customer.clone()));
        let customers: Vec<(String, String)> = customers.collect();
        if !customers.is_empty() {
            nodes.push(spooled.node.clone());
        }
        owners.extend(customers);
    }
    if owners.len() > 1 {
        let names = owners.iter().take(MAX_CUSTOMERS_SHOWN);
        let names = names.map(|(account, customer)| format!("{customer} on {account}"));
        let names = names.collect::<Vec<_>>().join(", ");
        let error_message =
            format!("message ID {} matches several customers: {names}", args.message);
        return Err(CliError::usage(error_message)
            .with_hint("the same command with --customer CUSTOMER --account ACCOUNT"));
    }
    let Some(owners) = owners.pop_first() else {
        let error_message =
            format!("message {} is not spooled on any reachable node", args.message);
        return Err(CliError::new(error_message).with_hint("antiphon cluster spool list"));
    };
    Ok((nodes, owners))
}

async fn fetch_from_node(
    conn: &CliConnection,
    node: String,
) -> Result<api::ListSpooledMessagesResponse, CallError> {
    let mut request = api::ListSpooledMessagesRequest { node, ..Default::default() };
    let mut messages = Vec::new();
    loop {
        let mut page = conn.client.operator().list_spooled_messages(request.clone()).await?;
        messages.append(&mut page.messages);
        if page.next_page_token.is_empty() {
            messages.sort_by_key(|message| message.last_refusal.is_empty());
            return Ok(api::ListSpooledMessagesResponse { messages, ..page });
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns the response, or `None` if the node has become unreachable since the status was fetched.
fn skip_if_unreachable<T>(response: Result<T, CallError>) -> Result<Option<T>, CliError> {
    match response {
        Ok(response) => Ok(Some(response)),
        Err(error) if error.is_retryable() || error.reason == ErrorReason::NodeUnreachable => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the undelivered customer messages stored on each reachable node, and the names of the
/// unreachable nodes.
async fn fetch_from_all_nodes(
    conn: &CliConnection,
) -> Result<(Vec<api::ListSpooledMessagesResponse>, Vec<String>), CliError> {
    let operator = conn.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    let (mut found, mut unreachable) = (Vec::new(), Vec::new());
    for node in status.nodes {
        let spooled = if node.reachable {
            skip_if_unreachable(fetch_from_node(conn, node.node.clone()).await)?
        } else {
            None
        };
        match spooled {
            Some(spooled) => found.push(spooled),
            None => unreachable.push(node.node),
        }
    }
    Ok((found, unreachable))
}

fn warn_unreachable(unreachable: &[String]) -> Exit {
    if unreachable.is_empty() {
        return Exit::Ok;
    }
    eprintln!("results may be incomplete; unreachable nodes: {}", unreachable.join(", "));
    Exit::Degraded
}

/// Renders one row per undelivered message in the order returned. For each node, messages that
/// their cell refused come first.
fn message_table(found: &[api::ListSpooledMessagesResponse]) -> String {
    let mut table = new_table(&["NODE", "MESSAGE", "ACCOUNT", "CUSTOMER", "REFUSAL"]);
    let mut more = String::new();
    for spooled in found {
        for message in &spooled.messages {
            table.add_row([
                spooled.node.clone(),
                message.message_id.clone(),
                message.account.clone(),
                message.customer.clone(),
                or_dash(&message.last_refusal),
            ]);
        }
        let shown = u32::try_from(spooled.messages.len()).unwrap_or(u32::MAX);
        let omitted = spooled.total.saturating_sub(shown);
        if omitted > 0 {
            more.push_str(&format!("  and {omitted} more on {}\n", spooled.node));
        }
    }
    format!("{}{more}", render_table(&table))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn parse_drop_args(line: &str) -> DropArgs {
        let command = DropArgs::augment_args(clap::Command::new("drop").no_binary_name(true));
        DropArgs::from_arg_matches(&command.get_matches_from(line.split_whitespace())).unwrap()
    }

    #[test]
    fn drop_requires_unambiguous_customer() {
        let message = |account: &str, customer: &str| api::SpooledMessage {
            message_id: "1".into(),
            account: account.into(),
            customer: customer.into(),
            ..Default::default()
        };
        let node = |node: &str, messages| api::ListSpooledMessagesResponse {
            node: node.into(),
            messages,
            ..Default::default()
        };
        let (joan, lee) = (message("web-us", "joan"), message("web-us", "lee"));
        let found = [
            node("sha-n1", vec![joan.clone(), lee, message("app", "joan")]),
            node("sha-n2", vec![joan]),
        ];
        for ambiguous in ["1", "1 --customer joan", "1 --account web-us"] {
            let failure = find_copies(&found, &parse_drop_args(ambiguous)).unwrap_err();
            assert_eq!(failure.exit, Exit::Usage, "{ambiguous}: {failure:?}");
        }
        let (nodes, owners) = find_copies(&found, &parse_drop_args("1 --customer lee")).unwrap();
        assert_eq!(nodes, ["sha-n1"]);
        assert_eq!(owners, ("web-us".to_owned(), "lee".to_owned()));
        let joan = parse_drop_args("1 --customer joan --account web-us");
        assert_eq!(find_copies(&found, &joan).unwrap().0, ["sha-n1", "sha-n2"]);
        assert!(find_copies(&found, &parse_drop_args("2")).is_err());
    }

    #[test]
    fn unreachable_node_does_not_fail_listing() {
        let refused = |reason: ErrorReason| {
            let refusal = api::Refusal { reason: reason.into(), ..Default::default() };
            skip_if_unreachable(Err::<(), _>(CallError::from_refusal(&refusal)))
        };
        assert_eq!(refused(ErrorReason::NodeUnreachable), Ok(None));
        assert_eq!(refused(ErrorReason::QuorumLost), Ok(None));
        assert!(refused(ErrorReason::NotAllowed).is_err());
    }

    #[test]
    fn spooled_message_shows_customer_and_refusal() {
        let message = api::SpooledMessage {
            message_id: "m-1".into(),
            account: "web-us".into(),
            customer: "joan".into(),
            last_refusal: "ACCOUNT_NOT_FOUND".into(),
            ..Default::default()
        };
        let spooled = api::ListSpooledMessagesResponse {
            node: "sha-n1".into(),
            messages: vec![message],
            total: 3,
            ..Default::default()
        };
        let text = message_table(&[spooled]);
        for word in ["sha-n1", "m-1", "joan", "ACCOUNT_NOT_FOUND", "and 2 more"] {
            assert!(text.contains(word), "{text}");
        }
    }
}
