//! `antiphon spool`: lists and deletes customer messages that nodes have spooled but not yet
//! delivered.
//!
//! A deletion requires confirmation, affects exactly one customer's message, and removes it from
//! every reachable node that has a copy. The message's cell decides whether to refuse it.

use std::collections::BTreeSet;

use client::CallError;
use client::api::{self, ErrorReason};

use crate::args::{DropStoredArgs, Output, SpoolArgs, SpoolCommand};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, indented, or_dash};
use crate::terminal::{Terminal, staff};

/// The maximum number of customers listed when a message ID is ambiguous.
const SHOWN_MAX: usize = 5;

pub async fn run(args: SpoolArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        SpoolCommand::List { node, reach } => list(&Reach::of(&reach)?, node).await,
        SpoolCommand::Drop(args) => let_go(args, terminal).await,
    }
}

/// Lists the spooled messages of `node`, or of every reachable node.
async fn list(reach: &Reach, node: Option<String>) -> Result<Exit, Failure> {
    let (found, silent) = match node {
        Some(node) => (vec![of_node(reach, node).await?], Vec::new()),
        None => of_all(reach).await?,
    };
    match reach.output {
        Output::Json => {
            for stored in &found {
                json::print_line("ListStoredMessagesResponse", stored)?;
            }
        }
        Output::Table => out!("{}", rows(&found)),
    }
    Ok(said_silent(&silent))
}

/// Deletes one spooled message from every reachable node that has it.
async fn let_go(args: DropStoredArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let (found, silent) = of_all(&reach).await?;
    let (nodes, (account, customer)) = copies(&found, &args)?;
    let question = format!(
        "Permanently delete this message from customer {customer} on account {account}? It will \
         never be delivered."
    );
    terminal.confirm(&question, args.yes)?;
    for node in nodes {
        let request = api::DropStoredMessageRequest {
            node: node.clone(),
            message_id: args.message.clone(),
            account: account.clone(),
            customer: customer.clone(),
            staff: staff(),
        };
        let dropped = reach.client.operator().drop_stored_message(request).await?;
        match reach.output {
            Output::Json => json::print_line("DropStoredMessageResponse", &dropped)?,
            Output::Table if dropped.dropped => eprintln!("deleted from {node}"),
            Output::Table => {
                eprintln!("{node} no longer has the message; it may have been delivered")
            }
        }
    }
    Ok(said_silent(&silent))
}

/// Returns the nodes that have the requested message, and its account and customer. Clients
/// generate message IDs, so two customers may use the same one.
fn copies(
    found: &[api::ListStoredMessagesResponse],
    args: &DropStoredArgs,
) -> Result<(Vec<String>, (String, String)), Failure> {
    let is_asked_for = |filter: &Option<String>, name: &str| {
        filter.as_ref().is_none_or(|value| value.as_str() == name)
    };
    let is_meant = |stored: &&api::StoredMessage| {
        stored.message_id == args.message
            && is_asked_for(&args.account, &stored.account)
            && is_asked_for(&args.customer, &stored.customer)
    };
    let (mut nodes, mut whose) = (Vec::new(), BTreeSet::new());
    for stored in found {
        let meant = stored.messages.iter().filter(is_meant);
        let customers = meant.map(|message| (message.account.clone(), message.customer.clone()));
        let customers: Vec<(String, String)> = customers.collect();
        if !customers.is_empty() {
            nodes.push(stored.node.clone());
        }
        whose.extend(customers);
    }
    if whose.len() > 1 {
        let names = whose.iter().take(SHOWN_MAX);
        let names = names.map(|(account, customer)| format!("{customer} on {account}"));
        let names = names.collect::<Vec<_>>().join(", ");
        let sentence = format!("message ID {} matches several customers: {names}", args.message);
        return Err(Failure::usage(sentence)
            .with_next("the same command with --customer CUSTOMER --account ACCOUNT"));
    }
    let Some(whose) = whose.pop_first() else {
        let sentence = format!("message {} is not spooled on any reachable node", args.message);
        return Err(Failure::plain(sentence).with_next("antiphon spool list"));
    };
    Ok((nodes, whose))
}

async fn of_node(
    reach: &Reach,
    node: String,
) -> Result<api::ListStoredMessagesResponse, CallError> {
    let request = api::ListStoredMessagesRequest { node };
    reach.client.operator().list_stored_messages(request).await
}

/// Returns the response, or `None` if the node has become unreachable since the status was fetched.
fn heard<T>(answer: Result<T, CallError>) -> Result<Option<T>, Failure> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.is_retryable() || error.reason == ErrorReason::NodeUnreachable => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the spooled messages of each reachable node and the names of the unreachable nodes.
async fn of_all(
    reach: &Reach,
) -> Result<(Vec<api::ListStoredMessagesResponse>, Vec<String>), Failure> {
    let operator = reach.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    let (mut found, mut silent) = (Vec::new(), Vec::new());
    for node in status.nodes {
        let stored = match node.reachable {
            true => heard(of_node(reach, node.node.clone()).await)?,
            false => None,
        };
        match stored {
            Some(stored) => found.push(stored),
            None => silent.push(node.node),
        }
    }
    Ok((found, silent))
}

fn said_silent(silent: &[String]) -> Exit {
    if silent.is_empty() {
        return Exit::Ok;
    }
    eprintln!("results may be incomplete; unreachable nodes: {}", silent.join(", "));
    Exit::Degraded
}

/// Renders one row per message in the order returned, which lists each node's refused messages
/// first.
fn rows(found: &[api::ListStoredMessagesResponse]) -> String {
    let mut table = columns(&["NODE", "MESSAGE", "ACCOUNT", "CUSTOMER", "REFUSAL"]);
    let mut more = String::new();
    for stored in found {
        for message in &stored.messages {
            table.add_row([
                stored.node.clone(),
                message.message_id.clone(),
                message.account.clone(),
                message.customer.clone(),
                or_dash(&message.refused),
            ]);
        }
        let shown = u32::try_from(stored.messages.len()).unwrap_or(u32::MAX);
        let left = stored.waiting.saturating_sub(shown);
        if left > 0 {
            more.push_str(&format!("  and {left} more on {}\n", stored.node));
        }
    }
    format!("{}{more}", indented(&table))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, Command};

    fn asked(rest: &str) -> DropStoredArgs {
        let line = format!("antiphon spool drop {rest}");
        let Ok(Command::Spool(args)) =
            Cli::try_parse_from(line.split_whitespace()).map(|cli| cli.command)
        else {
            panic!("expected the spool command")
        };
        let SpoolCommand::Drop(args) = args.command else {
            panic!("expected the drop subcommand")
        };
        args
    }

    #[test]
    fn drop_requires_unambiguous_customer() {
        let message = |account: &str, customer: &str| api::StoredMessage {
            message_id: "1".into(),
            account: account.into(),
            customer: customer.into(),
            ..Default::default()
        };
        let node = |node: &str, messages| api::ListStoredMessagesResponse {
            node: node.into(),
            messages,
            ..Default::default()
        };
        let (joan, lee) = (message("web-us", "joan"), message("web-us", "lee"));
        let found = [
            node("sha-n1", vec![joan.clone(), lee, message("app", "joan")]),
            node("sha-n2", vec![joan]),
        ];
        for unclear in ["1", "1 --customer joan", "1 --account web-us"] {
            let failure = copies(&found, &asked(unclear)).unwrap_err();
            assert_eq!(failure.exit, Exit::Usage, "{unclear}: {failure:?}");
        }
        let (nodes, whose) = copies(&found, &asked("1 --customer lee")).unwrap();
        assert_eq!(nodes, ["sha-n1"]);
        assert_eq!(whose, ("web-us".to_owned(), "lee".to_owned()));
        let joan = asked("1 --customer joan --account web-us");
        assert_eq!(copies(&found, &joan).unwrap().0, ["sha-n1", "sha-n2"]);
        assert!(copies(&found, &asked("2")).is_err());
    }

    #[test]
    fn unreachable_node_does_not_fail_listing() {
        let refused = |reason: ErrorReason| {
            let refusal = api::Refusal {
                reason: reason.into(),
                ..Default::default()
            };
            heard(Err::<(), _>(CallError::from_refusal(&refusal)))
        };
        assert_eq!(refused(ErrorReason::NodeUnreachable), Ok(None));
        assert_eq!(refused(ErrorReason::QuorumLost), Ok(None));
        assert!(refused(ErrorReason::NotAllowed).is_err());
    }

    #[test]
    fn spooled_message_shows_customer_and_refusal() {
        let message = api::StoredMessage {
            message_id: "m-1".into(),
            account: "web-us".into(),
            customer: "joan".into(),
            refused: "ACCOUNT_NOT_FOUND".into(),
            ..Default::default()
        };
        let stored = api::ListStoredMessagesResponse {
            node: "sha-n1".into(),
            messages: vec![message],
            waiting: 3,
        };
        let text = rows(&[stored]);
        for word in ["sha-n1", "m-1", "joan", "ACCOUNT_NOT_FOUND", "and 2 more"] {
            assert!(text.contains(word), "{text}");
        }
    }
}
