//! Recognizes email addresses, and those that lead to a mailbox of the company.

use ports::requests::normalize;

const ADDRESS_BYTES_MAX: usize = 254;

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
