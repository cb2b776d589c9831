//! Invariant: a conversation keeps the customer attributes that it was opened with. It never shows
//! an attribute that the customer's clients did not send or that the routing configuration does not
//! declare.

use std::collections::{BTreeMap, BTreeSet};

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "customer attributes are preserved";

/// Customer attributes as (name, value) pairs.
pub type Attributes = Vec<(String, String)>;

/// The attributes that clients have sent, limited to those that the routing configuration declares.
#[derive(Debug, Default)]
pub struct Known {
    /// All attributes sent for each customer, whether or not the call succeeded.
    said: BTreeMap<String, BTreeSet<(String, String)>>,
    /// The attributes that each conversation was opened with.
    begun: BTreeMap<String, Attributes>,
}

impl Known {
    /// Records the attributes that a client sent for `customer`.
    pub fn says(&mut self, customer: &str, said: &Attributes) {
        let known = self.said.entry(customer.to_owned()).or_default();
        known.extend(said.iter().cloned());
    }

    /// Records the attributes that `conversation` was opened with.
    pub fn begun(&mut self, conversation: &str, said: Attributes) {
        self.begun.insert(conversation.to_owned(), said);
    }

    /// Checks the customer attributes that an agent or supervisor was shown for a conversation.
    ///
    /// # Errors
    /// Fails if an attribute was never sent, or if one of the initial attributes is missing.
    pub fn shown(
        &self,
        (conversation, customer): (&str, &str),
        shown: &[(String, String)],
    ) -> Found {
        let said = self.said.get(customer);
        let is_said = |one: &(String, String)| said.is_some_and(|said| said.contains(one));
        if let Some((name, value)) = shown.iter().find(|one| !is_said(one)) {
            let seen =
                format!("customer attribute {name} = {value} is shown, but it was never sent or is not declared");
            return Err((RULE, seen));
        }
        let begun = self.begun.get(conversation).into_iter().flatten();
        match begun.into_iter().find(|one| !shown.contains(one)) {
            Some((name, value)) => {
                let seen =
                    format!("the customer attributes are {shown:?}, but the conversation was opened with \
                     {name} = {value}");
                Err((RULE, seen))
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
        let mut all = Known::default();
        all.says("ada", &vec![gold.clone()]);
        all.begun("c1-5", vec![gold.clone()]);
        let at = ("c1-5", "ada");
        assert_eq!(all.shown(at, std::slice::from_ref(&gold)), Ok(()));
        assert_eq!(all.shown(at, &[]).unwrap_err().0, RULE, "an initial attribute is missing");
        let more = [gold, seven.clone()];
        assert_eq!(all.shown(at, &more).unwrap_err().0, RULE, "the attribute was never sent");
        all.says("ada", &vec![seven]);
        assert_eq!(all.shown(at, &more), Ok(()), "the attribute was sent later");
    }
}
