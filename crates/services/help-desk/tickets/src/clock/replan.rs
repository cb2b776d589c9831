//! Brings the active tickets into line with changed targets, opening hours, rules and staff.
//!
//! After each such change, a cell's leader looks through the tickets that it [can affect](Basis), and
//! advances the timers of those that it does. The timer's edit does the rest. Nothing about a pass is
//! stored, so a new leader starts with one over all active tickets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit::{Entity as _, Order, Scan, ServiceContext, StaffUser, Stored, Transaction};
use platform::AbortOnDrop;
use proto_api::v1::Refusal;
use tokio::time::sleep;
use types::routing_config::RoutingConfig;
use types::version::VERSION_11;

use crate::access::private_queue::has_privacy_changed;
use crate::assignment::absence::is_release_outdated;
use crate::clock::basis::{Affected, Basis, Terms};
use crate::clock::sla::changes_deadlines;
use crate::edit::bulk;
use crate::model::entities::Dimension;
use crate::model::policy::{ACTIVE, Policy};
use crate::model::settings::SETTINGS_ID;
use crate::stored::{Absence, SettingsRecord, TicketRecord};
use crate::v1::Rule;
use crate::{Shared, Tickets};

/// How often a node compares the configuration in its memory.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time until the second pass, which finds the tickets that other nodes have edited under the
/// earlier configuration. A pass that has failed is repeated after the same time.
pub(crate) const PASS_INTERVAL: Duration = Duration::from_secs(30);

/// What a [`Basis`] is made from.
#[derive(PartialEq)]
struct Sources {
    routing: Option<Arc<RoutingConfig>>,
    settings: SettingsRecord,
    rules: Vec<Rule>,
    staff: Vec<StaffUser>,
    absences: Vec<Absence>,
    has_format_11: bool,
}

impl Sources {
    fn read(service: &Tickets) -> Result<Self, Refusal> {
        let policy = service.policy()?;
        let absences = policy.control.all::<Absence>()?;
        Ok(Self {
            routing: policy.routing.clone(),
            settings: service.context.store.local_settings(SETTINGS_ID)?,
            rules: policy.rules(),
            staff: service.staff.list()?,
            absences: absences.into_iter().map(|absence| absence.value).collect(),
            has_format_11: policy.has_format_11(),
        })
    }

    fn current_absences(&self, now_ms: u64) -> Vec<Absence> {
        self.absences.iter().filter(|absence| absence.covers(now_ms)).cloned().collect()
    }

    fn to_basis(&self, absences: &[Absence]) -> Basis {
        let routing = self.routing.as_deref();
        let terms =
            Terms::new(routing, self.settings.clone(), self.rules.clone(), self.has_format_11);
        Basis::new(terms, routing, &self.staff, absences)
    }
}

/// Returns the cells that this node leads.
pub(crate) fn led_cells(context: &ServiceContext) -> Vec<u32> {
    let mut cells = context.store.cells();
    cells.retain(|cell| context.store.replica(*cell).is_some_and(|replica| replica.is_leader()));
    cells
}

/// Returns the transaction that brings a ticket's timer forward, unless it is due by then anyway.
/// After a conflict, the other edit has set the timer.
pub(crate) fn advance_timer(read: &Stored<TicketRecord>, due_wall_ms: u64) -> Option<Transaction> {
    if due_wall_ms == 0 || (1..=due_wall_ms).contains(&read.value.due_wall_ms) {
        return None;
    }
    let mut writes = Transaction::default();
    writes.update(read, &TicketRecord { due_wall_ms, ..read.value.clone() });
    writes.use_reserve();
    Some(writes)
}

/// Returns true if an edit would change a ticket, because the configuration has changed.
fn is_outdated(policy: &Policy, read: &Stored<TicketRecord>) -> bool {
    let record = &read.value;
    // The timer of an import makes no edit.
    let is_edited = record.rule_state.is_some();
    (is_edited && has_privacy_changed(policy, record, &record.ticket().queue))
        || policy.misses_assignee(record)
        || is_release_outdated(policy, read)
        || (!record.ticket().live && policy.successor_for(record.ticket()).is_some())
        || changes_deadlines(policy, read)
}

#[derive(Default)]
struct Planner {
    sources: Option<Sources>,
    /// The revision of the control group from which `sources` was read.
    revision: u64,
    /// The absences that have begun and not ended.
    absences: Vec<Absence>,
    basis: Option<Basis>,
    /// The latest passes in the cells that this node leads, including finished ones.
    passes: BTreeMap<u32, BTreeMap<Affected, AbortOnDrop<()>>>,
}

impl Planner {
    /// Returns the tickets that the changes since the last call can affect.
    fn read_changes(&mut self, service: &Tickets) -> Result<Vec<Affected>, Refusal> {
        let context = &service.context;
        let routing = context.cluster.routing_config();
        let revision = context.store.local_control().0.revision();
        let has_format_11 = context.cluster.cluster_version() >= VERSION_11;
        let is_current = (self.sources.as_ref())
            .is_some_and(|known| known.routing == routing && known.has_format_11 == has_format_11);
        let mut has_changed = false;
        if !is_current || revision != self.revision {
            let sources = Some(Sources::read(service)?);
            has_changed = sources != self.sources;
            self.sources = sources;
            self.revision = revision;
        }
        let Some(sources) = &self.sources else {
            return Ok(Vec::new());
        };

        // An absence begins and ends without a write.
        let absences = sources.current_absences(context.now_ms());
        if !has_changed && absences == self.absences {
            return Ok(Vec::new());
        }
        let basis = sources.to_basis(&absences);
        let changes = self.basis.as_ref().map(|earlier| basis.changes_since(earlier));
        self.basis = Some(basis);
        self.absences = absences;
        Ok(changes.unwrap_or_default())
    }

    fn check(&mut self, service: &Shared) -> Result<(), Refusal> {
        let changes = self.read_changes(service)?;
        let cells = led_cells(&service.context);
        self.passes.retain(|cell, _| cells.contains(cell) && !changes.contains(&Affected::All));

        for cell in cells {
            let passes = self.passes.entry(cell).or_default();
            let due = if passes.is_empty() { vec![Affected::All] } else { changes.clone() };
            for affected in due {
                let work = replan_cell(service.clone(), cell, affected.clone());
                let task = service.context.env.edge.spawn("ticket replanning", work);
                passes.insert(affected, task.abort_on_drop());
            }
        }
        Ok(())
    }
}

/// Follows the configuration until the node stops.
pub(crate) async fn run(service: Shared) {
    let mut planner = Planner::default();
    let clock = &service.context.env.timer_clock;
    while service
        .context
        .stop
        .run_until_cancelled(clock.wait_for_poll(CHECK_INTERVAL))
        .await
        .is_some()
    {
        if let Err(refused) = planner.check(&service) {
            let reason = refused.reason().as_str_name();
            tracing::debug!(reason, "failed to read the configuration of tickets");
        }
    }
}

async fn replan_cell(service: Shared, cell: u32, affected: Affected) {
    let dimension = match &affected {
        Affected::All => Dimension::Oldest,
        Affected::AssignedTo(name) => Dimension::Assignee(name),
    };
    let replica = service.context.store.replica(cell);
    let start_revision = replica.map_or(0, |replica| replica.records().revision());
    let second = async {
        sleep(PASS_INTERVAL).await;
        replan_until_informed(&service, cell, dimension, start_revision).await;
    };
    tokio::join!(replan_until_informed(&service, cell, dimension, 0), second);
}

/// Makes a pass. It is repeated if it has met an assignment that this node cannot judge yet, because
/// catching up with the control group need not change the [`Basis`].
async fn replan_until_informed(
    service: &Tickets,
    cell: u32,
    dimension: Dimension<'_>,
    revision: u64,
) {
    loop {
        let mut awaited = None;
        for status in ACTIVE {
            let prefix = dimension.status_prefix(status);
            while let Err(refused) =
                replan_range(service, cell, &prefix, revision, &mut awaited).await
            {
                let reason = refused.reason().as_str_name();
                tracing::info!(cell, reason, "failed to replan tickets; trying again");
                sleep(PASS_INTERVAL).await;
            }
        }

        let Some(awaited) = awaited else { return };
        while service.context.store.local_control().0.revision() < awaited {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Checks the tickets with a prefix of the index that were written after a revision. Raises `awaited`
/// to the revision of the control group that this node needs in order to unassign one.
async fn replan_range(
    service: &Tickets,
    cell: u32,
    prefix: &str,
    revision: u64,
    awaited: &mut Option<u64>,
) -> Result<(), Refusal> {
    let store = &service.context.store;
    let mut pages = store.pages(cell, Scan::prefix(TicketRecord::KIND, Order::IndexKey, prefix));
    while let Some(page) = pages.next_page::<TicketRecord>().await? {
        let policy = service.policy()?;
        let rules = policy.rules();
        let mut commits = Vec::new();
        for found in page.iter().filter(|found| found.revision > revision) {
            let record = &found.value;
            let needed = record.state().assignment().control_revision;
            if needed > policy.control.0.revision() && policy.misses_assignee(record) {
                *awaited = (*awaited).max(Some(needed));
            }

            let due_wall_ms = match &record.rule_state {
                _ if is_outdated(&policy, found) => policy.now_ms,
                Some(state) => state.next_due_ms(&policy, record.ticket(), &rules),
                // An imported ticket has no state until it changes here.
                None => 0,
            };
            if let Some(writes) = advance_timer(found, due_wall_ms) {
                commits.push(store.commit(cell, writes));
            }
        }
        let results = bulk::run(commits).await;
        results.into_iter().try_for_each(|result| result.map(drop))?;
        // A large backlog must not hold up the requests on this thread.
        tokio::task::yield_now().await;
    }
    Ok(())
}
