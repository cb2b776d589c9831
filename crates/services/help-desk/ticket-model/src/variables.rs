//! Fills in the variables of rules and macros, such as `{{customer.name}}`.

use crate::v1::Ticket;

/// The variables in the texts of rules and macros.
pub const RULE_VARIABLES: [&str; 3] = ["customer.name", "agent.name", "ticket.id"];

/// Replaces the variables in a text. One without a value also takes the space before it, so that
/// `Hello {{customer.name}},` still reads well.
pub fn fill_variables(text: &str, ticket: &Ticket, agent_name: &str) -> String {
    let values: [&str; RULE_VARIABLES.len()] =
        [&ticket.customer_name, agent_name, &ticket.ticket_id];
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((name, after)) = after.split_once("}}")
    {
        let value = match RULE_VARIABLES.iter().position(|known| *known == name.trim()) {
            Some(index) => values[index].to_owned(),
            None => ["{{", name, "}}"].concat(),
        };
        filled.push_str(if value.is_empty() { before.trim_end_matches(' ') } else { before });
        filled.push_str(&value);
        rest = after;
    }
    filled.push_str(rest);
    filled
}
