//! Records a fact for each period in which a ticket was unresolved.
//!
//! Every event of a ticket describes its whole state, so the next event makes up for a lost one. A
//! period that was resolved keeps its names, whatever happens to the ticket afterward.

use kit::{DAY_MS, FeedEvent, Snapshot, Transaction};
use proto_api::v1::Refusal;
use ticket_clock::TicketClock;

use super::{Data, TICKET_RATINGS_INDEX, capped, periods, ticket_names};
use crate::reporting::Reporting;
use crate::reporting::facts::{self, FactKey, Series};
use crate::reporting::stored::Fact;

const SERIES: Series = Series::Tickets;

/// One event of a ticket.
struct Update<'a> {
    data: Data<'a>,
    clock: &'a TicketClock,
    wall_ms: u64,
}

impl Update<'_> {
    fn is_active(&self) -> bool {
        !matches!(self.data.text("status"), "resolved" | "merged")
    }

    fn created_ms(&self) -> u64 {
        self.data.number("createdWallMs").unwrap_or(self.wall_ms)
    }

    /// Returns true if the event starts another period after the `last` one.
    fn reopens(&self, last: &Fact) -> bool {
        // A resolution that is undone together with its reply did not happen.
        if self.clock.undoes_resolution {
            return false;
        }
        // One edit can reopen a ticket and resolve it again.
        let is_resolved_again = last.ended_wall_ms < self.clock.resolved_wall_ms;
        last.is_resolved && !last.is_spam && (self.is_active() || is_resolved_again)
    }

    fn apply(&self, fact: &mut Fact, index: u32) {
        let data = self.data;
        if fact.opened_wall_ms == 0 {
            // An imported ticket joins the backlog with its age, and does not change the past.
            let is_new = index == 0 && !data.flag("imported");
            fact.opened_wall_ms = if is_new { self.created_ms() } else { self.wall_ms };
            let age_ms = fact.opened_wall_ms.saturating_sub(self.created_ms());
            fact.prior_age_s = capped(age_ms / 1_000).max(u32::from(data.flag("imported")));
        }
        fact.ended_wall_ms =
            if self.is_active() { 0 } else { self.clock.resolved_wall_ms.max(fact.opened_wall_ms) };
        fact.is_request = self.is_request();
        fact.is_resolved = data.text("status") == "resolved" && fact.is_request;
        fact.is_spam = data.flag("spam");
        fact.met_sla = self.clock.met_sla;
        let resolution = self.clock.resolution;
        fact.resolution_s = resolution.map(|time| capped(time.calendar_ms / 1_000));
        fact.business_resolution_s = resolution.map_or(0, |time| capped(time.business_ms / 1_000));
    }

    fn is_request(&self) -> bool {
        self.data.text("status") != "merged" && !self.data.flag("internal")
    }

    /// Brings an earlier period into line with the latest one. Returns true if it has changed.
    fn supersede(&self, fact: &mut Fact) -> bool {
        let before = *fact;
        fact.is_request = self.is_request();
        fact.is_spam = self.data.flag("spam");
        fact.resolution_s = None;
        fact.business_resolution_s = 0;
        fact.met_sla = None;
        *fact != before
    }
}

impl Reporting {
    /// Records a ticket under its assignee and its queue, and the channel and region of its account.
    pub(super) fn record_ticket(
        &self,
        records: &Snapshot,
        writes: &mut Transaction,
        number: u64,
        entry: &FeedEvent,
        clock: &TicketClock,
    ) -> Result<(), Refusal> {
        let data = Data(&entry.event);
        let config = self.context.cluster.routing_config();
        let config = config.as_deref();
        let agent = self.assignee_name(data)?;
        let names = ticket_names(config, data, &agent);
        let update = Update { data, clock, wall_ms: entry.wall_ms };
        let all = periods(records, writes, SERIES, number)?;
        // A ticket that was resolved before an import, or whose facts have expired, stays out.
        let is_old = data.flag("imported") || clock.resolved_wall_ms + DAY_MS < entry.wall_ms;
        if all.is_empty() && !update.is_active() && is_old {
            return Ok(());
        }
        let index = all.last().map_or(0, |last| last.index + u32::from(update.reopens(last)));
        let index = index.min(TICKET_RATINGS_INDEX - 1);
        let keeps_names = !update.is_active()
            && all.last().is_some_and(|last| last.index == index && last.is_resolved);
        let names = if keeps_names { &[][..] } else { &names[..] };
        let key = FactKey { series: SERIES, number, index };
        facts::update(records, writes, key, names, entry.wall_ms, |fact| {
            update.apply(fact, index);
            true
        })?;
        if index == 0 {
            return Ok(());
        }
        facts::update_all(records, writes, SERIES, number, &[], entry.wall_ms, |fact| {
            fact.index < index && update.supersede(fact)
        })
    }
}

/// Ends the open period of a ticket that was deleted. It still counts as created.
pub(super) fn record_deletion(
    records: &Snapshot,
    writes: &mut Transaction,
    number: u64,
    wall_ms: u64,
) -> Result<(), Refusal> {
    facts::update_all(records, writes, SERIES, number, &[], wall_ms, |fact| {
        let is_open = fact.ended_wall_ms == 0;
        if is_open {
            fact.ended_wall_ms = wall_ms.max(fact.opened_wall_ms);
        }
        is_open
    })
}
