//! Reads what the receiving server has found out about a mail's sender.
//!
//! Invariant: only the top `Authentication-Results` header (RFC 8601) counts, together with those
//! directly below it that name the same server. The sender can write the others.

use std::sync::LazyLock;

use regex::Regex;

use crate::mime::Part;
use crate::pattern;

/// The lowest of Exchange's spam confidence levels that means spam.
const SPAM_LEVEL_MIN: i32 = 5;

/// The ways in which servers say that a domain's DMARC policy is to quarantine or to reject.
static STRICT_POLICY: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"[\s(;,](?:p|dis|action|policy(?:\.[a-z-]+)?)=(?:o\.?|pct\.)?(?:quarantine|reject)")
});

/// The result of the sender checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The server reports no checks.
    Unchecked,
    /// The mail is from the domain in `From`.
    Passed,
    /// The checks show neither that it is nor that it is not.
    Inconclusive,
    /// The mail has failed the checks.
    Failed,
    /// It has failed them, and the domain asks not to deliver such mail.
    Forged,
}

impl Verdict {
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Forged)
    }
}

/// One of the statements that semicolons separate in a header.
#[derive(Default)]
struct Statement {
    whole: String,
    /// Without spaces, and without comments and quoted strings, which repeat what the sender chose.
    bare: String,
}

/// Returns the verdict in the headers with this name, which have the form of RFC 8601.
pub(crate) fn verdict(mail: &Part<'_>, header: &str) -> Verdict {
    let mut headers = mail.fields(header).map(statements);
    let Some(mut results) = headers.next() else {
        return Verdict::Unchecked;
    };
    let server_of = |header: &[Statement]| header.first().map(|first| first.bare.clone());
    let server = server_of(&results);
    results.extend(headers.take_while(|header| server_of(header) == server).flatten());
    let find = |prefix: &str| results.iter().find(|result| result.bare.starts_with(prefix));
    match find("dmarc=") {
        Some(dmarc) if dmarc.bare.starts_with("dmarc=pass") => Verdict::Passed,
        Some(dmarc) if dmarc.bare.starts_with("dmarc=fail") => {
            if STRICT_POLICY.is_match(&dmarc.whole) { Verdict::Forged } else { Verdict::Failed }
        }
        _ if find("spf=fail").is_some() && find("dkim=pass").is_none() => Verdict::Failed,
        _ => Verdict::Inconclusive,
    }
}

/// Splits a header into its statements, in lowercase.
fn statements(header: &str) -> Vec<Statement> {
    let mut statements = Vec::new();
    let mut current = Statement::default();
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut characters = header.chars().map(|character| character.to_ascii_lowercase());
    while let Some(character) = characters.next() {
        let is_bare = depth == 0 && !is_quoted;
        current.whole.push(character);
        match character {
            '\\' => current.whole.extend(characters.next()),
            '"' if depth == 0 => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth = depth.saturating_sub(1),
            ';' if is_bare => statements.push(std::mem::take(&mut current)),
            _ if is_bare && !character.is_whitespace() => current.bare.push(character),
            _ => {}
        }
    }
    statements.push(current);
    statements
}

/// Returns true if a spam filter has marked the mail. A header that says otherwise changes nothing,
/// because the sender may have written it.
pub(crate) fn is_spam(mail: &Part<'_>) -> bool {
    let says_yes = |value: &str| value.to_ascii_lowercase().starts_with("yes");
    let is_high = |value: &str| value.parse().is_ok_and(|level: i32| level >= SPAM_LEVEL_MIN);
    let flags = ["X-Spam-Flag", "X-Spam-Status", "X-Spam"];
    flags.into_iter().any(|name| mail.fields(name).any(says_yes))
        || mail.fields("X-MS-Exchange-Organization-SCL").any(is_high)
}
