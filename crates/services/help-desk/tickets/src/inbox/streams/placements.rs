//! Which views held and hold each of a batch of changed tickets.
//!
//! Every stream counts over a dozen views, and nearly all streams have the same ones. A view holds the
//! same tickets for all callers whom those tickets do not name, so it is evaluated once for them.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use prost::Message as _;
use proto_api::v1::Principal;

use crate::inbox::streams::subscriber::{Change, Version};
use crate::model::policy::{Policy, user_of};
use crate::v1::TicketView;
use crate::views::criteria::Criteria;

/// Whether something was true of a ticket before its change, and is true after it.
#[derive(Clone, Copy)]
pub struct BeforeAndAfter {
    /// False for a new ticket.
    pub before: bool,
    /// False for a deleted ticket.
    pub after: bool,
}

/// The changes of a batch in one view, whether or not a caller may see the tickets.
pub struct Placement {
    /// True if the view has words, which only the search index can check.
    pub is_search: bool,
    /// In the order of the changes.
    pub is_in_view: Vec<BeforeAndAfter>,
}

/// Identifies the filter of a view. Every batch compares those of all streams, and the filters
/// themselves are too large for that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FilterKey(u64);

impl FilterKey {
    /// Hashes a view's filter.
    pub fn of(view: &TicketView) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(&view.filter.clone().unwrap_or_default().encode_to_vec());
        Self(hasher.finish())
    }
}

/// A placement, and the policy under which it was computed.
struct Evaluated {
    policy: Arc<Policy>,
    placement: Arc<Placement>,
}

/// A batch of changes on its way to every stream.
pub struct Placements<'a> {
    changes: &'a [Arc<Change>],
    /// The users for whom a view may hold other tickets than for anyone else.
    named: BTreeSet<&'a str>,
    /// The views of all other callers.
    shared: BTreeMap<FilterKey, Evaluated>,
}

impl<'a> Placements<'a> {
    /// Starts with no view evaluated.
    pub fn new(changes: &'a [Arc<Change>]) -> Self {
        let versions = changes.iter().flat_map(|change| change.versions());
        Self {
            changes,
            named: versions.flat_map(Version::users).collect(),
            shared: BTreeMap::new(),
        }
    }

    /// Returns the changes.
    pub fn changes(&self) -> &'a [Arc<Change>] {
        self.changes
    }

    /// Returns the placement in each of a caller's views.
    pub fn in_views<'v>(
        &mut self,
        policy: &Arc<Policy>,
        caller: &Principal,
        views: impl Iterator<Item = (&'v TicketView, FilterKey)>,
    ) -> Vec<Arc<Placement>> {
        if self.named.contains(user_of(caller).as_str()) {
            views.map(|(view, _)| self.evaluate(policy, caller, view)).collect()
        } else {
            views.map(|(view, key)| self.evaluate_once(policy, caller, view, key)).collect()
        }
    }

    fn evaluate_once(
        &mut self,
        policy: &Arc<Policy>,
        caller: &Principal,
        view: &TicketView,
        key: FilterKey,
    ) -> Arc<Placement> {
        // A stream can lag behind new rights.
        if let Some(known) = self.shared.get(&key)
            && Arc::ptr_eq(&known.policy, policy)
        {
            return known.placement.clone();
        }

        let placement = self.evaluate(policy, caller, view);
        self.shared.insert(key, Evaluated { policy: policy.clone(), placement: placement.clone() });
        placement
    }

    fn evaluate(&self, policy: &Policy, caller: &Principal, view: &TicketView) -> Arc<Placement> {
        let view = Criteria::new(policy, caller, view.filter.clone().unwrap_or_default());
        let place = |change: &Arc<Change>| change.test(|version| version.is_in(&view));
        let is_in_view = self.changes.iter().map(place).collect();
        Arc::new(Placement { is_search: view.is_search(), is_in_view })
    }
}
