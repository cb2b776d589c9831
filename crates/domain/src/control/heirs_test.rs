//! Explores every interleaving of a region move, the loss of a cell and a customer's message, using
//! the real control and ACD state machines.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::buckets::{BUCKETS, BucketMap};
use super::check_test::small_plan;
use super::command::{ClusterId, ControlCommand, ControlEntry, GiveUpCell, Profile};
use super::state::{Cell as Placed, Cluster, Control, ControlParts, StoredPlan};
use crate::cell::Cell;
use crate::cell::command::{Command, Entry, Open, TakeRegion};
use crate::cell::reply::Reply;
use crate::cell::version::MOVES_SINCE;
use crate::ids::{
    AccountId, CellId, CellTime, CustomerKey, LogIndex, NodeId, PlanVersion, RequestId, SiteId,
    StaffId,
};
use crate::plan::{FloorPlan, Residency, VersionedPlan};

/// The region's initial owner. It does not satisfy the residency of all of the region's accounts.
const ONE: CellId = CellId(1);
/// The cell of the region's own site.
const TWO: CellId = CellId(2);
/// A cell that satisfies every residency but is not running yet.
const THREE: CellId = CellId(3);

/// An event in the scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The control group's leader runs the handover for the next move, or records a finished one.
    Leads,
    /// A new control leader takes over and knows nothing of the handover in progress.
    Replaced,
    /// The region's own cell is lost and abandoned.
    GivenUp,
    /// The third cell starts running.
    Runs,
    /// The customer sends a message through an edge that has the latest bucket map.
    Writes,
}

/// How many times each step occurs.
const STEPS: [(Step, usize); 5] = [
    (Step::Leads, 4),
    (Step::Replaced, 1),
    (Step::GivenUp, 1),
    (Step::Runs, 1),
    (Step::Writes, 1),
];

fn site(name: &str) -> SiteId {
    SiteId::new(name).expect("well formed")
}

fn web() -> AccountId {
    AccountId::new("web-de").expect("well formed")
}

fn ann() -> CustomerKey {
    CustomerKey::new("ann").expect("well formed")
}

fn request(id: &str) -> RequestId {
    RequestId::new(id).expect("well formed")
}

/// Returns a configuration with two channel accounts in one region, one of which is restricted to
/// three sites.
fn plan() -> FloorPlan {
    let mut plan = small_plan();
    let mut bound = plan.accounts[&web()].clone();
    bound.residency = Residency::at(["dub", "fra", "muc"].map(site).into());
    let name = AccountId::new("bound-de").expect("well formed");
    plan.accounts.insert(name, bound);
    plan
}

fn placed(home: &str, sites: [&str; 3]) -> Placed {
    let nodes = (1..).map(NodeId);
    Placed {
        name: format!("{home}-c1"),
        home: site(home),
        members: sites.into_iter().map(site).zip(nodes).collect(),
        deputies: BTreeMap::new(),
        running: true,
    }
}

fn control(plan: &Arc<FloorPlan>) -> Control {
    let stored = StoredPlan {
        version: PlanVersion(1),
        wall_ms: 0,
        by: StaffId::new("op").expect("well formed"),
        plan: plan.clone(),
    };
    let three = Placed {
        running: false,
        ..placed("muc", ["dub", "fra", "muc"])
    };
    Control::from_parts(ControlParts {
        cluster: Some(Cluster {
            id: ClusterId::new("c").expect("well formed"),
            name: String::new(),
            profile: Profile::Lan,
            one_cell: false,
        }),
        cells: BTreeMap::from([
            (ONE, placed("iad", ["iad", "muc", "sha"])),
            (TWO, placed("fra", ["dub", "fra", "muc"])),
            (THREE, three),
        ]),
        buckets: BucketMap {
            first: Some(ONE),
            regions: BTreeMap::from([(site("fra"), vec![ONE; usize::from(BUCKETS)])]),
        },
        plans: vec![Arc::new(stored)],
        ..ControlParts::default()
    })
}

/// The control state machine and the surviving cells.
#[derive(Clone)]
struct World {
    control: Control,
    cells: BTreeMap<CellId, Cell>,
    /// A region and the cell that has taken it over, if the control group has not recorded the move
    /// yet.
    taken: Option<(SiteId, CellId)>,
    written: u64,
}

impl World {
    fn new() -> Self {
        let plan = Arc::new(plan());
        let cells = [ONE, TWO, THREE];
        let mut world = Self {
            control: control(&plan),
            cells: cells.map(|id| (id, Cell::new(id))).into(),
            taken: None,
            written: 0,
        };
        for id in cells {
            let held = world.control.parts().buckets.held_by(id);
            let adopted = VersionedPlan {
                version: PlanVersion(1),
                plan: plan.clone(),
            };
            for command in [
                Command::AdoptPlan(adopted),
                Command::RaiseVersion(MOVES_SINCE),
                Command::HoldBuckets(Arc::new(held)),
            ] {
                world.log(id, command).expect("the command succeeds");
            }
        }
        world
    }

    fn log(&mut self, cell: CellId, command: Command) -> Reply {
        let cell = self.cells.get_mut(&cell).expect("the cell exists");
        let index = LogIndex(cell.state().meta().applied.0 + 1);
        let entry = Entry {
            at: CellTime(0),
            wall_ms: 0,
            command,
        };
        cell.apply(index, &entry).reply
    }

    fn order(&mut self, command: ControlCommand) {
        let index = LogIndex(self.control.parts().applied.0 + 1);
        let entry = ControlEntry {
            at: CellTime(0),
            wall_ms: 0,
            command,
        };
        let reply = self.control.apply(index, &entry).reply;
        reply.expect("the command succeeds");
    }

    fn happen(&mut self, step: Step) {
        match step {
            Step::Leads => match self.taken.take() {
                Some((region, cell)) => self.order(ControlCommand::MoveRegion { region, cell }),
                None => self.ask_cells(),
            },
            Step::Replaced => self.taken = None,
            Step::GivenUp => {
                self.cells.remove(&TWO);
                self.order(ControlCommand::GiveUpCell(GiveUpCell {
                    request_id: request("g-1"),
                    by: StaffId::new("op").expect("well formed"),
                    cell: TWO,
                }));
            }
            Step::Runs => self.order(ControlCommand::CellRunning { cell: THREE }),
            Step::Writes => {
                if let Ok(home) = self.control.parts().home_of(&web(), &ann()) {
                    self.write_at(home);
                }
            }
        }
    }

    /// Runs the handover between the control group's leader and the cells that precedes the
    /// recording of a move.
    fn ask_cells(&mut self) {
        let parts = self.control.parts();
        let Some((region, from, to)) = parts.region_to_move() else {
            return;
        };
        let is_gone = parts.is_given_up(from);
        let givers = match is_gone {
            true => parts.earlier_cells(&region, to),
            false => vec![from],
        };
        for cell in givers {
            let given = self.log(cell, Command::GiveRegion(region.clone()));
            given.expect("the cell releases the region");
            let state = self.cells[&cell].state();
            let told = (0..state.customer_parts()).flat_map(|part| match is_gone {
                true => state.open_customers(part, &region),
                false => state.busy_customers(part, &region),
            });
            let told = told.collect();
            self.tell(to, (&region, cell), told);
        }
        let whole = TakeRegion {
            region: region.clone(),
            from,
            customers: Vec::new(),
            whole: true,
        };
        let taken = self.log(to, Command::TakeRegion(Arc::new(whole)));
        taken.expect("the cell takes over the region");
        self.taken = Some((region, to));
    }

    fn tell(
        &mut self,
        to: CellId,
        (region, from): (&SiteId, CellId),
        customers: Vec<(AccountId, CustomerKey)>,
    ) {
        let part = TakeRegion {
            region: region.clone(),
            from,
            customers,
            whole: false,
        };
        let taken = self.log(to, Command::TakeRegion(Arc::new(part)));
        taken.expect("the cell accepts the customer list");
    }

    /// Sends a customer message through an edge that routes to `cell`, and returns whether it was
    /// accepted. A cell that knows of a previous owner tries that cell first.
    fn write_at(&mut self, cell: CellId) -> bool {
        let Some(found) = self.cells.get(&cell) else {
            return false;
        };
        let before = found.state().busy_in(&web(), &ann());
        if before.is_some_and(|before| self.write_at(before)) {
            return true;
        }
        self.written += 1;
        let id = request(&format!("r-{}", self.written));
        let open = Open {
            free_in: before,
            ..Open::new(id, web(), ann(), site("fra"))
        };
        self.log(cell, Command::Open(open)).is_ok()
    }

    /// Returns the number of open conversations in all cells.
    fn open(&self) -> usize {
        let cells = self.cells.values();
        let all = cells.flat_map(|cell| cell.state().conversations());
        all.filter(|found| !found.phase.is_over()).count()
    }
}

/// Explores all orders of the remaining steps. After each prefix, it also sends a message to every
/// cell, as edges with stale bucket maps would.
fn go_on(world: &World, left: &[(Step, usize)], done: &[Step]) {
    let mut asked = world.clone();
    for cell in [ONE, TWO, THREE] {
        asked.write_at(cell);
    }
    assert!(asked.open() <= 1, "two conversations are open after {done:?}");
    for (at, (step, times)) in left.iter().enumerate() {
        if *times == 0 {
            continue;
        }
        let mut next = world.clone();
        next.happen(*step);
        let mut left = left.to_vec();
        left[at].1 -= 1;
        go_on(&next, &left, &[done, &[*step]].concat());
    }
}

#[test]
fn customer_has_at_most_one_open_conversation_in_every_interleaving() {
    go_on(&World::new(), &STEPS, &[]);
}

#[test]
fn assigned_successor_takes_region_even_if_better_cell_starts() {
    let mut world = World::new();
    for step in [Step::GivenUp, Step::Leads, Step::Writes, Step::Runs] {
        world.happen(step);
    }
    let due = world.control.parts().region_to_move();
    assert_eq!(due, Some((site("fra"), TWO, ONE)));
    for step in [Step::Replaced, Step::Leads, Step::Leads, Step::Writes] {
        world.happen(step);
    }
    assert_eq!(world.control.parts().home_of(&web(), &ann()), Ok(ONE));
    assert_eq!(world.open(), 1);
}
