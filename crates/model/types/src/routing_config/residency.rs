//! Data residency: the sites where customer data may be stored and customers may be served.
//!
//! A restriction is never mistaken for "unrestricted", even if an intersection leaves no site. The
//! value is self-contained, so a site can be checked without the routing configuration. The
//! topology's `residency` module restricts where cells have voters, and the `acd` crate restricts
//! the agents.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::RoutingConfig;
use crate::ids::{AccountId, SiteId};

/// A set of allowed sites, or no restriction. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
pub struct Residency(Option<Arc<BTreeSet<SiteId>>>);

impl Residency {
    /// No restriction: every site is allowed.
    pub const ANYWHERE: &'static Self = &Self(None);

    /// Creates a restriction to `sites`. An empty set means no restriction.
    pub fn restricted_to(sites: BTreeSet<SiteId>) -> Self {
        Self((!sites.is_empty()).then(|| Arc::new(sites)))
    }

    /// Returns true if `site` is allowed.
    pub fn allows(&self, site: &SiteId) -> bool {
        self.0.as_ref().is_none_or(|sites| sites.contains(site))
    }

    /// Returns the allowed sites in order, or nothing if there is no restriction.
    pub fn sites(&self) -> impl Iterator<Item = &SiteId> {
        self.0.iter().flat_map(|sites| sites.iter())
    }

    /// Returns true if there is no restriction.
    pub fn is_anywhere(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the sites that both residencies allow, which may be none.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Self {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Self(Some(Arc::new(&**one & &**other))),
            (None, _) => other.clone(),
            (_, None) => self.clone(),
        }
    }
}

/// Formats as `fra, muc`, as `anywhere` if there is no restriction, or as `nowhere` if no site is
/// allowed.
impl fmt::Display for Residency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sites: Vec<&str> = self.sites().map(SiteId::as_str).collect();
        match (self.is_anywhere(), sites.is_empty()) {
            (true, _) => f.write_str("anywhere"),
            (_, true) => f.write_str("nowhere"),
            _ => f.write_str(&sites.join(", ")),
        }
    }
}

impl RoutingConfig {
    /// Returns the residency of a channel account. An unknown account has no restriction.
    pub fn residency_of(&self, account: &AccountId) -> &Residency {
        let account = self.channel_accounts.get(account);
        account.map_or(Residency::ANYWHERE, |account| &account.residency)
    }
}
