//! Where the leader of a group is believed to be.
//! Promise: what the local replica knows comes first, unless its leader has named a successor; a hint is believed until it is
//! disproved.
//! Not here: asking (`mod`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::placement::takes_part;
use domain::ids::{CellId, NodeId};
use parking_lot::{Mutex, RwLock};
use pb::api::v1::Refusal;
use ports::Leadership;
use tokio::sync::watch;

use crate::control::StateWatch;
use crate::refuse;

/// Where to ask next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// This node leads, or may.
    Here,
    /// That node leads, or may know who does.
    Peer(u64),
    /// No node is known that could be asked.
    Nowhere,
}

/// Whether the control replica here was told lately what is committed, and has applied it.
pub(crate) type IsCurrent = Box<dyn Fn() -> bool + Send + Sync>;

pub(super) struct Routes {
    us: u64,
    control: StateWatch,
    is_current: IsCurrent,
    local: RwLock<BTreeMap<u32, watch::Receiver<Leadership>>>,
    hints: Mutex<BTreeMap<u32, Hint>>,
}

/// What is believed of a group that has no replica here, or none that knows its leader.
#[derive(Clone, Copy, Default)]
struct Hint {
    leader: Option<u64>,
    /// Counts the members that were asked in vain.
    turn: usize,
    /// A term whose leader has named another one. A replica that is cut off from both goes on naming the first.
    over: Option<u64>,
}

impl Routes {
    pub(super) fn new(us: u64, control: StateWatch, is_current: IsCurrent) -> Self {
        Self {
            us,
            control,
            is_current,
            local: RwLock::default(),
            hints: Mutex::default(),
        }
    }

    /// The control state as this node knows it.
    pub(super) fn parts(&self) -> Arc<ControlParts> {
        self.control.latest()
    }

    /// Takes a local replica's word on who leads `group`.
    pub(super) fn follow(&self, group: u32, leadership: watch::Receiver<Leadership>) {
        self.local.write().insert(group, leadership);
    }

    /// Forgets a group of which no replica is here any more.
    pub(super) fn leave(&self, group: u32) {
        self.local.write().remove(&group);
        self.hints.lock().remove(&group);
    }

    /// Where to ask.
    pub(super) fn find(&self, group: u32) -> Route {
        let known = self.known(group);
        if known.is_some_and(|known| known.is_self) {
            return Route::Here;
        }
        match known.and_then(|known| self.leader_by(group, known)) {
            // Elected and not yet confirmed: its own refusal says so, and the pause passes.
            Some(leader) if leader == self.us => Route::Here,
            Some(leader) => Route::Peer(leader),
            None => self.guess(group),
        }
    }

    /// Who leads by the word of the replica here, unless that one has said otherwise since.
    fn leader_by(&self, group: u32, known: Leadership) -> Option<u64> {
        let over = self.hints.lock().get(&group).and_then(|hint| hint.over);
        known.leader.filter(|_| over != Some(known.term))
    }

    /// `peer` has named another leader: if the replica here takes it for the leader, that term is over.
    pub(super) fn has_passed_on(&self, group: u32, peer: u64) {
        if let Some(known) = self.known(group).filter(|known| known.leader == Some(peer)) {
            self.hints.lock().entry(group).or_default().over = Some(known.term);
        }
    }

    /// Clients name groups: only one that has members is remembered.
    fn guess(&self, group: u32) -> Route {
        let members = self.members(group);
        let mut hints = self.hints.lock();
        let hint = match members.is_empty() {
            true => hints.get(&group).copied().unwrap_or_default(),
            false => *hints.entry(group).or_default(),
        };
        match hint.leader.filter(|leader| *leader != self.us) {
            Some(leader) => Route::Peer(leader),
            None if members.is_empty() => Route::Nowhere,
            None => Route::Peer(members[hint.turn % members.len()]),
        }
    }

    /// Whether the cluster has cells and this group is none of them, by what this node knows.
    pub(super) fn is_unknown_cell(&self, group: u32) -> bool {
        let parts = self.control.latest();
        let is_none = !parts.cells.is_empty() && !parts.cells.contains_key(&CellId(group));
        group != 0 && is_none && (self.is_current)()
    }

    /// Refuses what is asked of a cell that was given up, wherever a replica of it may still run.
    pub(super) fn check(&self, group: u32) -> Result<(), Refusal> {
        let parts = self.control.latest();
        match parts.given_up.get(&CellId(group)) {
            Some(gone) => Err(refuse::cell_lost(&gone.name)),
            None => Ok(()),
        }
    }

    /// Other nodes that hold a replica of the group.
    fn members(&self, group: u32) -> Vec<u64> {
        let parts = self.control.latest();
        let all: Vec<u64> = match group {
            0 => parts.living_nodes().map(|(id, _)| id.0).collect(),
            cell => parts
                .cells
                .get(&CellId(cell))
                .map_or_else(Vec::new, |cell| cell.voters().map(|id| id.0).collect()),
        };
        all.into_iter().filter(|node| *node != self.us).collect()
    }

    /// Groups that something is remembered of.
    #[cfg(test)]
    pub(super) fn remembered(&self) -> usize {
        self.hints.lock().len()
    }

    /// What the replica of this node says. One that is out of its cell hears nobody, and stays with what it knew last.
    fn known(&self, group: u32) -> Option<Leadership> {
        let known = *self.local.read().get(&group)?.borrow();
        let is_out = || {
            let (parts, cell) = (self.control.latest(), CellId(group));
            parts.cells.contains_key(&cell) && !takes_part(&parts, cell, NodeId(self.us))
        };
        (known.is_self || !is_out()).then_some(known)
    }

    /// The leader's node id as far as this node knows.
    pub(super) fn hint(&self, group: u32) -> Option<u64> {
        let known = self.known(group).and_then(|known| known.leader);
        known.or_else(|| self.hints.lock().get(&group).and_then(|hint| hint.leader))
    }

    /// Believes that `leader` leads. Whether that is news.
    pub(super) fn learn(&self, group: u32, leader: u64) -> bool {
        let known = self.known(group);
        let known = known.and_then(|known| self.leader_by(group, known));
        let mut hints = self.hints.lock();
        let before = hints.entry(group).or_default().leader.replace(leader);
        // A local replica is asked first, so a hint is news only where there is none that knows.
        before != Some(leader) && known.is_none()
    }

    /// A refusal as clients read it: they know nodes by name, nodes know each other by id.
    pub(super) fn named(&self, refusal: Refusal) -> Refusal {
        let Some(leader) = refuse::leader_of(&refusal) else {
            return refusal;
        };
        let parts = self.control.latest();
        let name = parts.nodes.get(&NodeId(leader)).map(|node| &node.name);
        refuse::with_leader_name(refusal, name.map(ToString::to_string))
    }

    /// `peer` could not be reached, or knows of no leader: another one is asked next.
    pub(super) fn forget(&self, group: u32, peer: u64) {
        let mut hints = self.hints.lock();
        let Some(hint) = hints.get_mut(&group) else {
            return;
        };
        hint.turn = hint.turn.wrapping_add(1);
        if hint.leader == Some(peer) {
            hint.leader = None;
        }
    }

    /// Resolves when the local replica knows another leader than `peer`; never where there is no replica.
    pub(super) async fn led_by_another(&self, group: u32, peer: u64) {
        // One that is out of its cell stays with what it knew last.
        let follows = self.known(group).is_some();
        let leadership = self.local.read().get(&group).filter(|_| follows).cloned();
        let is_another = |known: &Leadership| known.leader.is_some_and(|leader| leader != peer);
        if let Some(mut leadership) = leadership
            && leadership.wait_for(is_another).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// Resolves when the local replica learns of another leader, or after `pause`.
    pub(super) async fn changed(&self, group: u32, pause: Duration) {
        let leadership = self.local.read().get(&group).cloned();
        let Some(mut leadership) = leadership else {
            tokio::time::sleep(pause).await;
            return;
        };
        leadership.mark_unchanged();
        tokio::select! {
            biased;
            () = runtime::changed(&mut leadership) => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use domain::control::state::Cell;
    use domain::ids::SiteId;

    use super::*;

    #[test]
    fn a_node_that_is_behind_does_not_say_that_there_is_no_such_cell() {
        let mut parts = ControlParts::default();
        let cell = Cell {
            name: "main".to_owned(),
            home: SiteId::new("sha").unwrap(),
            members: BTreeMap::new(),
            deputies: BTreeMap::new(),
            running: true,
        };
        parts.cells.insert(CellId(1), cell);
        let control = watch::Sender::new(Arc::new(parts));
        let routes = |is_current: bool| {
            let control = control.subscribe().into();
            Routes::new(1, control, Box::new(move || is_current))
        };
        assert!(routes(true).is_unknown_cell(2));
        assert!(!routes(true).is_unknown_cell(1));
        assert!(!routes(false).is_unknown_cell(2), "it may be new");
    }
}
