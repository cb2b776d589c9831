//! Invariant: a conversation keeps the customer attributes that it was opened with. It never shows
//! an attribute that the customer's clients did not send or that the routing configuration does not
//! declare.

use std::collections::{BTreeMap, BTreeSet};

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "customer attributes are preserved";

/// Customer attributes as (name, value) pairs.
pub type Attributes = Vec<(String, String)>;

/// The attributes that clients have sent, limited to those that the routing configuration declares.
#[derive(Debug, Default)]
pub struct AttributeTracker {
    /// All attributes sent for each customer, whether or not the call succeeded.
    sent: BTreeMap<String, BTreeSet<(String, String)>>,
    /// The attributes that each conversation was opened with.
    opened_with: BTreeMap<String, Attributes>,
}

impl AttributeTracker {
    /// Records the attributes that a client sent for `customer`.
    pub fn record_sent(&mut self, customer: &str, sent: &Attributes) {
        let known = self.sent.entry(customer.to_owned()).or_default();
        known.extend(sent.iter().cloned());
    }

    /// Records the attributes that `conversation` was opened with.
    pub fn opened_with(&mut self, conversation: &str, sent: Attributes) {
        self.opened_with.insert(conversation.to_owned(), sent);
    }

    /// Checks the customer attributes that an agent or supervisor was shown for a conversation.
    ///
    /// # Errors
    /// Fails if an attribute was never sent, or if one of the initial attributes is missing.
    pub fn check(
        &self,
        conversation: &str,
        customer: &str,
        shown: &[(String, String)],
    ) -> CheckResult {
        let sent = self.sent.get(customer);
        let was_sent = |one: &(String, String)| sent.is_some_and(|sent| sent.contains(one));
        if let Some((name, value)) = shown.iter().find(|one| !was_sent(one)) {
            let detail = format!(
                "customer attribute {name} = {value} is shown, but it was never sent or is not declared"
            );
            return Err((RULE, detail));
        }
        let begun = self.opened_with.get(conversation).into_iter().flatten();
        match begun.into_iter().find(|one| !shown.contains(one)) {
            Some((name, value)) => {
                let detail = format!(
                    "the customer attributes are {shown:?}, but the conversation was opened with \
                     {name} = {value}"
                );
                Err((RULE, detail))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn shown_attributes_must_match_sent_attributes() {
        let (gold, seven) = (known("level", "gold"), known("orders", "7"));
        let mut all = AttributeTracker::default();
        all.record_sent("ada", &vec![gold.clone()]);
        all.opened_with("c1-5", vec![gold.clone()]);
        assert_eq!(all.check("c1-5", "ada", std::slice::from_ref(&gold)), Ok(()));
        assert_eq!(
            all.check("c1-5", "ada", &[]).unwrap_err().0,
            RULE,
            "an initial attribute is missing"
        );
        let more = [gold, seven.clone()];
        assert_eq!(
            all.check("c1-5", "ada", &more).unwrap_err().0,
            RULE,
            "the attribute was never sent"
        );
        all.record_sent("ada", &vec![seven]);
        assert_eq!(all.check("c1-5", "ada", &more), Ok(()), "the attribute was sent later");
    }
}
