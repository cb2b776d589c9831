//! Fills in the variables of rules and macros, such as `{{customer.name}}`.

use service_kit::first_name;

use crate::v1::Ticket;

/// The variables in the texts of rules and macros.
pub const RULE_VARIABLES: [&str; 5] =
    ["customer.first_name", "customer.name", "agent.first_name", "agent.name", "ticket.id"];

/// Replaces the [`RULE_VARIABLES`] in a text.
pub fn fill_variables(text: &str, ticket: &Ticket, agent_name: &str) -> String {
    let customer = first_name(&ticket.customer_name);
    let agent = signing_name(agent_name);
    let values = [customer.as_str(), &ticket.customer_name, &agent, agent_name, &ticket.ticket_id];
    fill_named(text, RULE_VARIABLES, values)
}

/// Returns an agent's first name. A message needs a sender, so any other name stays whole.
pub fn signing_name(agent_name: &str) -> String {
    let first = first_name(agent_name);
    if first.is_empty() { agent_name.to_owned() } else { first }
}

/// Replaces each of `names` with its value. One without a value also takes the space and the comma
/// that set it off, so that `Hello, {{customer.name}}!` still reads well. Other variables stay.
pub fn fill_named<const N: usize>(text: &str, names: [&str; N], values: [&str; N]) -> String {
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((name, after)) = after.split_once("}}")
    {
        let value = match names.iter().position(|known| *known == name.trim()) {
            Some(index) => values[index].to_owned(),
            None => ["{{", name, "}}"].concat(),
        };
        filled.push_str(before);
        filled.push_str(&value);
        rest = if value.is_empty() { close_gap(&mut filled, after) } else { after };
    }
    filled.push_str(rest);
    filled
}

/// Removes what surrounds a missing value from the end of `before`, and returns the rest of `after`.
fn close_gap<'a>(before: &mut String, after: &'a str) -> &'a str {
    before.truncate(before.trim_end_matches(' ').len());
    if before.is_empty() || before.ends_with('\n') {
        return after.trim_start_matches([',', '，', '、', ' ']);
    }
    if before.ends_with(',') && after.starts_with([',', '.', '!', '?', ':']) {
        before.pop();
    }
    after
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
