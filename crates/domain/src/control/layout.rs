//! The layout: an operator's explicit choice of the sites where each cell has voters.
//!
//! A change is first staged and then applied. Every staged layout has its own version, so an
//! operator applies exactly what they reviewed. `placement` chooses the nodes at those sites, and
//! the `control-plane` crate performs the membership changes.

use std::collections::{BTreeMap, BTreeSet};

use super::command::{ApplyLayout, LayoutChange, StageLayout};
use super::decide::{Decided, Request};
use super::placement::{CONTROL_VOTERS_MAX, VOTING_SITES_MIN, cell_members};
use super::reply::{ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Fingerprint;
use super::residency::check_sites;
use super::state::ControlParts;
use crate::ids::{CellId, SiteId, StaffId};

/// The number of applied layouts that are retained, including the active one.
pub const LAYOUTS_KEPT: usize = 16;

/// The sites where each cell has voters. The cluster places cells that are not listed
/// automatically.
pub type Votes = BTreeMap<CellId, BTreeSet<SiteId>>;

/// A version of the layout, with its author and time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// The version number. Every staged change uses one, even if it is never applied.
    pub version: u64,
    /// When the layout was staged or applied, in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The operator who staged or applied the layout.
    pub by: StaffId,
    /// The voter sites of each cell.
    pub votes: Votes,
}

/// The previous, active and staged layouts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Layouts {
    /// The most recently assigned version number, or 0 if there is none.
    pub last: u64,
    /// The staged layout, if any.
    pub staged: Option<Layout>,
    /// The applied layouts, oldest first. The last one is active.
    pub applied: Vec<Layout>,
}

impl Layouts {
    /// Returns the voter sites of the active layout.
    pub fn votes(&self) -> &Votes {
        const NONE: &Votes = &Votes::new();
        self.applied.last().map_or(NONE, |layout| &layout.votes)
    }

    /// Returns the active version, or 0 if all cells are placed automatically because no layout was
    /// applied.
    pub fn version(&self) -> u64 {
        self.applied.last().map_or(0, |layout| layout.version)
    }

    pub(super) fn stage(&mut self, staged: Option<&Layout>) {
        self.last = staged.map_or(self.last, |layout| layout.version);
        self.staged = staged.cloned();
    }

    /// Activates a layout. The first call also stores the automatic placement as version 0.
    pub(super) fn apply(&mut self, layout: &Layout, present: impl FnOnce() -> Votes) {
        self.staged = None;
        if self.applied.is_empty() {
            let (version, votes) = (0, present());
            self.applied.push(Layout {
                version,
                votes,
                ..layout.clone()
            });
        }
        self.applied.push(layout.clone());
        let surplus = self.applied.len().saturating_sub(LAYOUTS_KEPT);
        self.applied.drain(..surplus);
    }
}

/// Returns the state as it would be if the staged layout were applied, or `None` if nothing is
/// staged.
pub fn with_staged(parts: &ControlParts) -> Option<ControlParts> {
    let staged = parts.layouts.staged.clone()?;
    let mut after = parts.clone();
    after.layouts.apply(&staged, Votes::new);
    Some(after)
}

pub(super) fn stage(parts: &ControlParts, stage: &StageLayout) -> Decided {
    let fingerprint = Fingerprint::default().text("stage");
    let fingerprint = match &stage.change {
        LayoutChange::Assign { cell, sites } => sites
            .iter()
            .fold(fingerprint.number(u64::from(cell.0)), |hash, site| {
                hash.text(site.as_str())
            }),
        LayoutChange::Restore { version } => fingerprint.text("restore").number(*version),
        LayoutChange::Discard => fingerprint,
    };
    let request = Request {
        place: RequestPlace::Cells,
        by: &stage.by,
        id: &stage.request_id,
        fingerprint: fingerprint.finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    let layouts = &parts.layouts;
    let votes = match &stage.change {
        LayoutChange::Assign { cell, sites } => {
            check_votes(parts, *cell, sites)?;
            let staged = layouts.staged.as_ref().map(|staged| &staged.votes);
            let mut votes = staged.unwrap_or_else(|| layouts.votes()).clone();
            match sites.is_empty() {
                true => votes.remove(cell),
                false => votes.insert(*cell, sites.clone()),
            };
            votes
        }
        LayoutChange::Restore { version } => {
            let mut kept = layouts.applied.iter();
            let found = kept.find(|layout| layout.version == *version);
            let found = found.ok_or(ControlRefusal::LayoutNotFound { version: *version })?;
            found.votes.clone()
        }
        LayoutChange::Discard => layouts.votes().clone(),
    };
    check_residency(parts, &votes)?;
    let staged = (votes != *layouts.votes()).then(|| Layout {
        version: layouts.last.saturating_add(1),
        wall_ms: parts.wall_ms,
        by: stage.by.clone(),
        votes,
    });
    let version = staged.as_ref().map_or(0, |layout| layout.version);
    let event = ControlEvent::LayoutStaged(staged);
    Ok(request.answered(parts, ControlDone::Layout { version }, Some(event)))
}

pub(super) fn apply(parts: &ControlParts, apply: &ApplyLayout) -> Decided {
    let fingerprint = Fingerprint::default().text("apply").number(apply.version);
    let request = Request {
        place: RequestPlace::Cells,
        by: &apply.by,
        id: &apply.request_id,
        fingerprint: fingerprint.finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    let staged = parts.layouts.staged.as_ref();
    let Some(layout) = staged.filter(|staged| staged.version == apply.version) else {
        return Err(ControlRefusal::LayoutVersionDiffers {
            expected: apply.version,
            staged: staged.map_or(0, |staged| staged.version),
        });
    };
    // The routing configuration may have changed since the layout was staged.
    check_residency(parts, &layout.votes)?;
    let layout = Layout {
        wall_ms: parts.wall_ms,
        by: apply.by.clone(),
        ..layout.clone()
    };
    let version = layout.version;
    let event = ControlEvent::LayoutApplied(layout);
    Ok(request.answered(parts, ControlDone::Layout { version }, Some(event)))
}

fn check_residency(parts: &ControlParts, votes: &Votes) -> Result<(), ControlRefusal> {
    let mut votes = votes.iter();
    votes.try_for_each(|(cell, sites)| check_sites(parts, *cell, sites))
}

/// Checks that `sites` can survive the loss of one site, includes the cell's home site, and has a
/// node at each site. An empty set is valid and lets the cluster choose.
fn check_votes(
    parts: &ControlParts,
    id: CellId,
    sites: &BTreeSet<SiteId>,
) -> Result<(), ControlRefusal> {
    let cell = parts.cells.get(&id);
    let cell = cell.ok_or(ControlRefusal::CellNotFound { cell: id })?;
    let count = sites.len();
    if count == 0 {
        return Ok(());
    }
    if !(VOTING_SITES_MIN..=CONTROL_VOTERS_MAX).contains(&count) || count.is_multiple_of(2) {
        return Err(ControlRefusal::VotesUneven { count });
    }
    let there = cell_members(parts);
    if let Some(site) = sites.iter().find(|site| !there.contains_key(*site)) {
        return Err(ControlRefusal::NoNodeAt { site: site.clone() });
    }
    if !sites.contains(&cell.home) {
        return Err(ControlRefusal::HomeWithoutMember {
            site: cell.home.clone(),
        });
    }
    Ok(())
}
