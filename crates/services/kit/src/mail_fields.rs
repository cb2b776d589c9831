//! Pure rules for the addresses, the recipients and the subject of a mail.

use ports::requests::normalize;
use proto_api::v1::Refusal;

use crate::require;

const ADDRESS_BYTES_MAX: usize = 254;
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

/// Returns true for a single address without a display name, quotes or comments.
pub fn is_address(text: &str) -> bool {
    let is_special = |c: char| c.is_whitespace() || c.is_control() || "@<>()[],;:\\\"".contains(c);
    let is_part = |part: &str| !part.contains(is_special) && !part.split('.').any(str::is_empty);
    let parts = text.split_once('@').filter(|_| text.len() <= ADDRESS_BYTES_MAX);
    parts.is_some_and(|(local, domain)| is_part(local) && is_part(domain) && domain.contains('.'))
}

/// Returns true if a normalized address leads to one of the company's `own`.
pub fn is_own(address: &str, own: &[String]) -> bool {
    own.iter().any(|own| leads_to(address, own))
}

/// Returns true if a normalized address is `own`, with or without a `+` suffix.
pub fn leads_to(address: &str, own: &str) -> bool {
    let own = normalize::customer(own);
    let Some((local, domain)) = address.split_once('@') else {
        return false;
    };
    let base = local.split_once('+').map_or(local, |(base, _)| base);
    address == own || own.split_once('@') == Some((base, domain))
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
