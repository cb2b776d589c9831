//! Which views held and hold each of a batch of changed tickets.
//!
//! Every stream counts over a dozen views, and nearly all streams have the same ones. A view holds the
//! same tickets for all callers whom those tickets do not name, so it is evaluated once for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_api::v1::Principal;

use crate::inbox::streams::subscriber::{Change, Version};
use crate::model::policy::{Policy, user_of};
use crate::v1::{TicketFilter, TicketView};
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

/// A placement, and what it was computed from.
struct Evaluated {
    policy: Arc<Policy>,
    filter: Option<TicketFilter>,
    placement: Arc<Placement>,
}

/// A batch of changes on its way to every stream.
pub struct Placements<'a> {
    changes: &'a [Arc<Change>],
    /// The users for whom a view may hold other tickets than for anyone else.
    named: BTreeSet<&'a str>,
    /// The views of all other callers, by ID.
    shared: BTreeMap<String, Evaluated>,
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
    pub fn in_views(
        &mut self,
        policy: &Arc<Policy>,
        caller: &Principal,
        views: &[TicketView],
    ) -> Vec<Arc<Placement>> {
        if self.named.contains(user_of(caller).as_str()) {
            views.iter().map(|view| self.evaluate(policy, caller, view)).collect()
        } else {
            views.iter().map(|view| self.evaluate_once(policy, caller, view)).collect()
        }
    }

    fn evaluate_once(
        &mut self,
        policy: &Arc<Policy>,
        caller: &Principal,
        view: &TicketView,
    ) -> Arc<Placement> {
        // A stream can lag behind an edit of the view, or behind new rights.
        if let Some(known) = self.shared.get(&view.view_id)
            && Arc::ptr_eq(&known.policy, policy)
            && known.filter == view.filter
        {
            return known.placement.clone();
        }

        let placement = self.evaluate(policy, caller, view);
        let evaluated = Evaluated {
            policy: policy.clone(),
            filter: view.filter.clone(),
            placement: placement.clone(),
        };
        self.shared.insert(view.view_id.clone(), evaluated);
        placement
    }

    fn evaluate(&self, policy: &Policy, caller: &Principal, view: &TicketView) -> Arc<Placement> {
        let view = Criteria::new(policy, caller, view.filter.clone().unwrap_or_default());
        let place = |change: &Arc<Change>| change.test(|version| version.is_in(&view));
        let is_in_view = self.changes.iter().map(place).collect();
        Arc::new(Placement { is_search: view.is_search(), is_in_view })
    }
}
