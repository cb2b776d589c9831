//! Fills in the variables of rules and macros, such as `{{customer.name}}`.

use customers::first_name;
use types::text::template::{Value, fill_named};

use crate::v1::Ticket;

/// The variables in the texts of rules and macros.
pub const RULE_VARIABLES: [&str; 5] =
    ["customer.first_name", "customer.name", "agent.first_name", "agent.name", "ticket.id"];

/// Replaces the [`RULE_VARIABLES`] in a text.
pub fn fill_variables(text: &str, ticket: &Ticket, agent_name: &str) -> String {
    let customer = first_name(&ticket.customer_name);
    let agent = signing_name(agent_name);
    let values = [
        Value::Name(&customer),
        Value::Name(&ticket.customer_name),
        Value::Own(&agent),
        Value::Own(agent_name),
        Value::Own(&ticket.ticket_id),
    ];
    fill_named(text, RULE_VARIABLES, values)
}

/// Returns an agent's first name. A message needs a sender, so any other name stays whole.
pub fn signing_name(agent_name: &str) -> String {
    let first = first_name(agent_name);
    if first.is_empty() { agent_name.to_owned() } else { first }
}

#[cfg(test)]
mod tests {
    use super::{Ticket, fill_variables};

    #[test]
    fn greeting_has_the_first_name_or_does_without() {
        for (text, customer, expected) in [
            (
                "Hi {{customer.first_name}}, I am {{agent.first_name}}",
                "Roe, Bob",
                "Hi Bob, I am Ann",
            ),
            ("Hi {{customer.first_name}}, thanks", "bob@x.test", "Hi, thanks"),
            ("Hi, {{customer.first_name}}!", "", "Hi!"),
            ("Hello {{customer.name}},", "J.R. O'Neil", "Hello J.R. O'Neil,"),
            ("Hello {{customer.name}},", "pay your fee at https://example.net/pay", "Hello,"),
            ("Hello {{customer.first_name}},", "J. pay at example.net", "Hello,"),
            ("{{customer.first_name}}，您好", "", "您好"),
        ] {
            let ticket = Ticket { customer_name: customer.to_owned(), ..Ticket::default() };
            assert_eq!(fill_variables(text, &ticket, "Ann Berg"), expected);
        }
        assert_eq!(
            fill_variables("{{agent.first_name}}", &Ticket::default(), "Acme Inc"),
            "Acme Inc"
        );
    }
}
