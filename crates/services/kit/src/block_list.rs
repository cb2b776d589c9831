//! Looks up senders in the block list, and decides whether a visitor may use the API.
//!
//! `tickets` writes the entries and `widget` the marks of disabled widgets. Both are in the control
//! group, so a lookup reads the local replica and needs no quorum.
//!
//! Invariant: an entry's ID is a hash of what it blocks. No visitor's network address is stored. An
//! anonymous visitor's ID ends in a keyed hash of the network from which they got it.

use std::net::IpAddr;

use ports::requests::errors::permission_denied;
use ports::requests::network::network_of;
use ports::requests::normalize;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::Refusal;
use records::Key;

use crate::{Address, ServiceContext, hex};

/// The kind of an entry. Its record's expiry is the end of the block.
pub const BLOCK_KIND: &str = "block";
/// The kind of the record that exists, under a channel account's name, while its widget is disabled.
pub const DISABLED_WIDGET_KIND: &str = "disabled_widget";
/// The start of every anonymous visitor's ID.
pub const ANONYMOUS_PREFIX: &str = "anonymous:";

const TAG_PURPOSE: &str = "visitor network";
const TAG_BYTES: usize = 8;
/// The number of a domain and its parents that are looked up, starting with the shortest.
const DOMAIN_LEVELS_MAX: usize = 8;

/// Something that can be blocked. Every value is in the normal form of a customer ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocked<'a> {
    /// A visitor or a messenger's user on one channel account.
    Customer(&'a Address),
    /// A network, by its tag from [`ServiceContext::network_tag`].
    Network(&'a str),
    /// An email address, with all of its aliases.
    Email(&'a str),
    /// A mail domain, with its subdomains.
    Domain(&'a str),
    /// A phone number, with or without its `+`.
    Phone(&'a str),
}

impl Blocked<'_> {
    /// Returns the ID of the entry that blocks this.
    pub fn id(self) -> String {
        let (kind, hash) = match self {
            Self::Customer(identity) => {
                ("customer", identity_id(&identity.account, &identity.customer))
            }
            Self::Network(tag) => ("network", identity_id("", tag)),
            Self::Email(address) => ("email", identity_id("", &without_alias(address))),
            Self::Domain(domain) => ("domain", identity_id("", domain)),
            Self::Phone(number) => ("phone", identity_id("", number.trim_start_matches('+'))),
        };
        format!("{kind}-{hash}")
    }
}

/// Returns an email address without its `+` suffix, and without the dots that Gmail ignores. Any
/// other customer ID is unchanged.
pub fn without_alias(address: &str) -> String {
    let Some((local, domain)) = address.rsplit_once('@') else {
        return address.to_owned();
    };
    let base = local.split_once('+').map_or(local, |(base, _)| base);
    match domain {
        "gmail.com" | "googlemail.com" => format!("{}@gmail.com", base.replace('.', "")),
        _ => format!("{base}@{domain}"),
    }
}

/// Returns the digits of a customer ID that is an international phone number, in any of the forms
/// `+49691234567`, `49691234567` and `whatsapp:+49691234567`.
pub fn phone_digits(customer: &str) -> Option<&str> {
    let digits = customer.rsplit_once('+').map_or(customer, |(_, digits)| digits);
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && (7..=15).contains(&digits.len())).then_some(digits)
}

/// Returns the normal form of a domain that has at least two labels.
pub fn parse_domain(text: &str) -> Option<String> {
    let typed = text.trim().trim_start_matches('@');
    let address = normalize::typed_customer(&format!("any@{typed}"));
    let domain = address.strip_prefix("any@")?;
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| !c.is_ascii() || c.is_alphanumeric() || c == '-')
    };
    (domain.contains('.') && domain.split('.').all(is_label)).then(|| domain.to_owned())
}

/// Returns true if a normalized value is one email address, without a name or a wildcard.
pub fn is_blockable_email(value: &str) -> bool {
    value.rsplit_once('@').is_some_and(|(local, domain)| {
        !local.is_empty() && !local.contains([' ', '<', '*']) && parse_domain(domain).is_some()
    })
}

/// Parses an IP address or an IPv6 `/64` prefix. Also returns its network as operators see it.
pub fn parse_network(value: &str) -> Option<(IpAddr, String)> {
    let prefix = value.strip_suffix("/64").filter(|prefix| prefix.contains(':'));
    let address = prefix.unwrap_or(value).parse::<IpAddr>().ok()?;
    let network = network_of(address);
    let shown = if network.is_ipv6() { format!("{network}/64") } else { network.to_string() };
    Some((address, shown))
}

/// Returns the tag of the network from which an anonymous visitor got their ID.
pub fn visitor_network(customer: &str) -> Option<&str> {
    Some(customer.strip_prefix(ANONYMOUS_PREFIX)?.split_once('.')?.1)
}

/// Returns everything that names one sender alone: the identity, and its address or number.
pub fn names_of(sender: &Address) -> Vec<Blocked<'_>> {
    let mut names = vec![Blocked::Customer(sender)];
    if sender.customer.contains('@') {
        names.push(Blocked::Email(&sender.customer));
    } else {
        names.extend(phone_digits(&sender.customer).map(Blocked::Phone));
    }
    names
}

/// Returns everything whose entry would block a sender: their names, domains and network.
pub fn matches_of(sender: &Address) -> Vec<Blocked<'_>> {
    let mut matches = names_of(sender);
    if let Some((_, domain)) = sender.customer.rsplit_once('@') {
        let parents = domain.rmatch_indices('.').map(|(at, _)| &domain[at + 1..]);
        let domains = parents.chain([domain]).skip(1).take(DOMAIN_LEVELS_MAX);
        matches.extend(domains.map(Blocked::Domain));
    }
    matches.extend(visitor_network(&sender.customer).map(Blocked::Network));
    matches
}

/// Returns the IDs of the entries that would block a customer with a visitor token. Only their own
/// entry blocks a verified customer, because they can share a network or a domain with anyone.
pub fn visitor_block_ids(visitor: &Address, is_verified: bool) -> Vec<String> {
    if is_verified {
        vec![Blocked::Customer(visitor).id()]
    } else {
        matches_of(visitor).into_iter().map(Blocked::id).collect()
    }
}

impl ServiceContext {
    /// Returns a keyed hash of an IPv4 address, or of the /64 prefix of an IPv6 address.
    pub fn network_tag(&self, address: IpAddr) -> String {
        let network = network_of(address).to_string();
        hex(&self.keyring.lasting_hash(TAG_PURPOSE, network.as_bytes())[..TAG_BYTES])
    }

    /// Returns the ID of a new anonymous visitor who calls from `address`.
    pub fn new_visitor_id(&self, address: Option<IpAddr>) -> String {
        let id = format!("{ANONYMOUS_PREFIX}{}", self.env.random.uuid());
        match address {
            Some(address) => format!("{id}.{}", self.network_tag(address)),
            None => id,
        }
    }

    /// Returns true if the block list has an entry that has not expired.
    pub fn is_blocked(&self, blocked: Blocked<'_>) -> bool {
        self.has_block(&blocked.id())
    }

    fn has_block(&self, id: &str) -> bool {
        let entry = self.store.local_control().0.get(&Key::new(BLOCK_KIND, id));
        entry.is_some_and(|entry| entry.expires_at_ms == 0 || self.now_ms() < entry.expires_at_ms)
    }

    fn is_network_blocked(&self, address: IpAddr) -> bool {
        self.is_blocked(Blocked::Network(&self.network_tag(address)))
    }

    /// Checks that a customer with a visitor token may call from `address`.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED` if they are blocked, or their account's widget is disabled.
    pub fn admit_visitor(
        &self,
        visitor: &Address,
        is_verified: bool,
        address: Option<IpAddr>,
    ) -> Result<(), Refusal> {
        let address = address.filter(|_| visitor.customer.starts_with(ANONYMOUS_PREFIX));
        self.admit_by_ids(&visitor.account, &visitor_block_ids(visitor, is_verified), address)
    }

    /// Like [`Self::admit_visitor`], for a credential that has only the [`visitor_block_ids`].
    /// `address` must be `None` unless the visitor is anonymous.
    ///
    /// # Errors
    /// Returns the refusals of [`Self::admit_visitor`].
    pub fn admit_by_ids(
        &self,
        account: &str,
        block_ids: &[String],
        address: Option<IpAddr>,
    ) -> Result<(), Refusal> {
        let control = self.store.local_control().0;
        if control.get(&Key::new(DISABLED_WIDGET_KIND, account)).is_some() {
            return Err(permission_denied("the chat is disabled for this channel account"));
        }
        let is_blocked = block_ids.iter().any(|id| self.has_block(id))
            || address.is_some_and(|address| self.is_network_blocked(address));
        if is_blocked {
            return Err(permission_denied("the chat is not available to this visitor"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covers(entry: Blocked<'_>, customer: &str) -> bool {
        let sender = Address { account: "any".to_owned(), customer: customer.to_owned() };
        matches_of(&sender).into_iter().any(|blocked| blocked.id() == entry.id())
    }

    #[test]
    fn entry_covers_aliases_and_subdomains_but_no_neighbors() {
        assert!(covers(Blocked::Email("eve@gmail.com"), "e.ve+1@googlemail.com"));
        assert!(!covers(Blocked::Email("eve@example.com"), "e.ve@example.com"));
        assert!(covers(Blocked::Domain("spam.example"), "eve@spam.example"));
        assert!(covers(Blocked::Domain("spam.example"), "eve@a.b.c.d.e.f.g.h.i.spam.example"));
        assert!(!covers(Blocked::Domain("spam.example"), "eve@nospam.example"));
        for number in ["+49691234567", "49691234567", "whatsapp:+49691234567"] {
            assert!(covers(Blocked::Phone("+49691234567"), number), "{number}");
        }
        assert!(covers(Blocked::Network("0a1b"), "anonymous:1234.0a1b"));
    }
}
