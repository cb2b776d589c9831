//! Pure rules for the addresses, the recipients and the subject of a mail.

use kit::require;
use ports::requests::normalize;
use proto_api::v1::Refusal;

pub use customers::email_address::{is_address, is_own};

/// What mail programs put before the subject of an answer or a forward, in lowercase.
const SUBJECT_PREFIXES: [&str; 12] =
    ["re", "fwd", "fw", "aw", "antw", "sv", "wg", "回复", "回覆", "答复", "转发", "轉寄"];

/// The valid, normalized and distinct recipients of a mail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recipients {
    /// The main recipients.
    pub to: Vec<String>,
    /// Those who get a copy.
    pub cc: Vec<String>,
    /// Those who get a blind copy.
    pub bcc: Vec<String>,
}

impl Recipients {
    /// Validates the recipients, and leaves out the company's `own` addresses.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for a malformed address, or if `to` has only own ones.
    pub fn parse(
        to: &[String],
        cc: &[String],
        bcc: &[String],
        own: &[String],
    ) -> Result<Self, Refusal> {
        let mut seen = Vec::new();
        let mut parse = |field: &str, given: &[String]| {
            let mut kept = Vec::new();
            for address in given.iter().map(|address| normalize::customer(address)) {
                require(is_address(&address), field, "must have addresses like ann@example.com")?;
                if !is_own(&address, own) && !seen.contains(&address) {
                    seen.push(address.clone());
                    kept.push(address);
                }
            }
            Ok::<_, Refusal>(kept)
        };
        let main = parse("mail.to", to)?;
        let problem = "must have an address besides those of your own mailboxes";
        require(main.is_empty() == to.is_empty(), "mail.to", problem)?;
        Ok(Self { to: main, cc: parse("mail.cc", cc)?, bcc: parse("mail.bcc", bcc)? })
    }

    /// Adds the proposed recipients to a mail that names no main recipient.
    pub fn default_to(&mut self, to: Vec<String>, mut cc: Vec<String>) {
        self.cc.retain(|address| !to.contains(address));
        self.bcc.retain(|address| !to.contains(address));
        cc.retain(|address| self.all().all(|named| named != address));
        self.to = to;
        self.cc.extend(cc);
    }

    /// Returns the recipients of all three kinds.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.to.iter().chain(&self.cc).chain(&self.bcc)
    }
}

/// Returns a subject without its `Re:` and `Fwd:` prefixes.
pub fn bare_subject(subject: &str) -> &str {
    let mut rest = subject.trim();
    while let Some((prefix, after)) = rest.split_once([':', '：'])
        && SUBJECT_PREFIXES.contains(&prefix.trim().to_lowercase().as_str())
    {
        rest = after.trim_start();
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(values: &[&str]) -> Vec<String> {
        values.iter().map(|value| (*value).to_owned()).collect()
    }

    #[test]
    fn recipients_are_valid_distinct_and_never_the_mailbox() {
        let alias = "billing@acme.example";
        let own = &strings(&["Help@acme.example", alias]);
        let to = strings(&["Ann@Example.com", "help+token@acme.example"]);
        let cc = strings(&["ann@example.com", "bob@example.com", "help@acme.example"]);
        let parsed = Recipients::parse(&to, &cc, &[], own).unwrap();
        assert_eq!(parsed.to, ["ann@example.com"]);
        assert_eq!(parsed.cc, ["bob@example.com"]);
        for bad in ["ann", "a@b.example\r\nBcc: c@d.example", "a@b.example, c@d.example", alias] {
            assert!(Recipients::parse(&strings(&[bad]), &[], &[], own).is_err(), "{bad}");
        }
    }
}
