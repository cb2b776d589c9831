//! The customers that an export or an erasure reaches.

use clap::Args;
use client::Client;
use customers::v1 as api;
use proto_api::v1::ErrorReason;

use crate::support::error::CliError;

#[derive(Args)]
pub(super) struct SelectionArgs {
    /// Email address, phone number like `+4930123456`, profile ID, identity as `ACCOUNT:ADDRESS`, or
    /// conversation ID. A ticket ID names only that request.
    pub(super) customer: String,
    /// Include an unconfirmed match, by the ID that the command lists. Can be repeated.
    #[arg(long, value_name = "MATCH")]
    include: Vec<String>,
}

/// The fields by which a request names its customers, and what they reach.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) customer_id: String,
    pub(super) identity: Option<api::IdentityKey>,
    pub(super) match_ids: Vec<String>,
    pub(super) listed: api::ListCustomerMatchesResponse,
}

/// Returns the profile's ID that `customer` names, or else the identity or the address.
async fn find(client: &Client, customer: &str) -> Result<Selection, CliError> {
    let key = |account: &str, address: &str| {
        Some(api::IdentityKey { account: account.to_owned(), address: address.to_owned() })
    };
    let mut request = api::GetCustomerRequest::default();
    if let Some((account, address)) = customer.split_once(':') {
        request.identity = key(account, address);
    } else if customer.contains('@')
        || customer.starts_with('+')
        || customers::is_ticket_id(customer)
    {
        return Ok(Selection { identity: key("", customer), ..Selection::default() });
    } else if customer.starts_with("cus_") {
        customer.clone_into(&mut request.customer_id);
    } else if customer.contains('-') {
        customer.clone_into(&mut request.conversation_id);
    } else {
        let forms = "an email address, a number like +4930123456, a profile ID, ACCOUNT:ADDRESS, \
                     a conversation ID or a ticket ID";
        return Err(CliError::usage(format!("{customer} is not {forms}")));
    }

    match client.call(request.clone()).await {
        Ok(found) => {
            let customer_id = found.customer.unwrap_or_default().customer_id;
            Ok(Selection { customer_id, ..Selection::default() })
        }
        Err(error) if error.reason == ErrorReason::NotFound && request.identity.is_some() => {
            Ok(Selection { identity: request.identity, ..Selection::default() })
        }
        Err(error) => Err(error.into()),
    }
}

impl SelectionArgs {
    pub(super) async fn resolve(&self, client: &Client) -> Result<Selection, CliError> {
        let mut selection = find(client, &self.customer).await?;
        let request = api::ListCustomerMatchesRequest {
            customer_id: selection.customer_id.clone(),
            identity: selection.identity.clone(),
        };
        selection.listed = client.call(request).await?;

        let is_listed =
            |id: &&String| selection.listed.matches.iter().any(|it| it.match_id == **id);
        if let Some(unknown) = self.include.iter().find(|id| !is_listed(id)) {
            let message = format!("{unknown} is not a match of {}", self.customer);
            return Err(CliError::usage(message).with_hint("the command without --include"));
        }
        selection.match_ids.clone_from(&self.include);
        Ok(selection)
    }
}

/// Returns the lines about one match. Customers choose their names and subjects, so those are quoted.
fn describe_match(found: &api::CustomerMatch) -> String {
    let identity = |identity: &api::Identity| {
        let mark = if identity.verified { " (verified)" } else { "" };
        format!("{}:{}{mark}", identity.account, identity.address.escape_debug())
    };
    let mut text =
        format!("  {}", Vec::from_iter(found.identities.iter().map(identity)).join(", "));
    if !found.name.is_empty() {
        text += &format!(" {:?}", found.name);
    }
    if found.single_request {
        text += "; only this request";
    }
    text += &format!("; conversations: {}\n", found.conversation_count);
    for ticket in &found.tickets {
        text += &format!("    {} {:?}\n", ticket.ticket_id, ticket.subject);
    }
    if found.has_more_tickets {
        text += "    and further tickets\n";
    }
    text
}

impl Selection {
    fn includes(&self, found: &api::CustomerMatch) -> bool {
        found.confirmed || self.match_ids.contains(&found.match_id)
    }

    /// Returns an argument for each match that is not included, which names it without the address.
    pub(super) fn left_out(&self) -> Vec<String> {
        let name = |found: &api::CustomerMatch| match found.identities.first() {
            // Its identity would also name other people's requests.
            _ if found.single_request => {
                found.tickets.first().map(|ticket| ticket.ticket_id.clone()).unwrap_or_default()
            }
            Some(first) if found.customer_id.is_empty() => {
                format!("{}:{}", first.account, first.address.escape_debug())
            }
            _ => found.customer_id.clone(),
        };
        let left = self.listed.matches.iter().filter(|found| !self.includes(found));
        left.map(name).collect()
    }

    /// Lists the matches that are included, such as `erased`, and then those that are not.
    pub(super) fn describe(&self, participle: &str) -> String {
        let (included, left): (Vec<_>, Vec<_>) =
            self.listed.matches.iter().partition(|found| self.includes(found));

        let mut text = String::new();
        if !included.is_empty() {
            text += &format!("To be {participle}:\n");
            text.extend(included.into_iter().map(describe_match));
        }
        if !left.is_empty() {
            text += &format!("Not {participle}, because they may be other people:\n");
        }
        for found in left {
            text += &describe_match(found);
            text += &format!("    to include it: --include {}\n", found.match_id);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn match_that_is_left_out_is_named_without_the_address() {
        let found = |id: &str, customer_id: &str, confirmed: bool| api::CustomerMatch {
            match_id: id.to_owned(),
            customer_id: customer_id.to_owned(),
            identities: vec![api::Identity {
                account: "web".to_owned(),
                address: format!("anonymous:{id}"),
                verified: false,
            }],
            confirmed,
            ..api::CustomerMatch::default()
        };
        let mut selection = Selection { match_ids: vec!["b".to_owned()], ..Selection::default() };
        selection.listed.matches = vec![
            found("a", "", true),
            found("b", "", false),
            found("c", "", false),
            found("d", "cus_1", false),
            api::CustomerMatch {
                single_request: true,
                tickets: vec![api::MatchedTicket {
                    ticket_id: "T1-7".to_owned(),
                    ..Default::default()
                }],
                ..found("e", "", false)
            },
        ];
        assert_eq!(selection.left_out(), ["web:anonymous:c", "cus_1", "T1-7"]);
    }
}
