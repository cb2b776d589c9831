//! Scans one replica of a cell. Sums and drill-downs share one selection, so they always agree.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proto_api::v1::Refusal;
use records::Records;
use service_kit::{DAY_MS, Stored};

use crate::calendar::WALL_MS_MAX;
use crate::facts::{Entry, Names, Series, describes_agents, status_prefix};
use crate::lookup;
use crate::measures::{Measure, Sum, Sums};
use crate::stored::{CellRows, CellScan, FactBlock, Output, Presence, Row, StatusDay};
use crate::v1::ReportGrouping;

/// The slot of an interval to skip.
pub(crate) const SKIPPED: u32 = u32::MAX;
/// Separates the names in the key of a row. No name contains it.
pub(crate) const SEPARATOR: &str = "\0";
/// The key of the agents' ready time if the grouping cannot divide it. It only counts in the total.
pub(crate) const UNGROUPED: &str = "\0\0";
/// The most rows of sums, which is enough for the half hours of 400 days, and for 20,000 agents
/// besides those who have left.
const SUM_ROWS_MAX: usize = 30_000;
/// The most status periods.
const STATUS_ROWS_MAX: usize = 500_000;

/// Sums by key and slot.
#[derive(Default)]
struct Groups {
    sums: BTreeMap<String, BTreeMap<u32, Sums>>,
    rows: usize,
}

impl Groups {
    fn add(&mut self, key: &str, slot: u32, added: &Sums) {
        if self.rows > SUM_ROWS_MAX {
            return;
        }
        let slots = match self.sums.get_mut(key) {
            Some(slots) => slots,
            None => self.sums.entry(key.to_owned()).or_default(),
        };
        let sums = slots.entry(slot).or_insert_with(|| {
            self.rows += 1;
            Sums::default()
        });
        sums.add(&added.0);
    }
}

impl CellScan {
    /// Runs the scan. Status periods end at `now_ms` at the latest.
    pub(crate) fn run(&self, records: &Records, now_ms: u64) -> Result<CellRows, Refusal> {
        let mut found = match self.output() {
            Output::Unspecified => self.sums(records, now_ms)?,
            Output::Facts => self.facts(records)?,
            Output::Statuses => self.statuses(records, now_ms)?,
        };
        (found.rows).retain(|row| !found.is_too_large && self.is_wanted(row.order()));
        found.rows.sort_by(|a, b| a.order().cmp(&b.order()));
        Ok(found)
    }

    pub(crate) fn is_wanted(&self, order: (u64, &str)) -> bool {
        self.after.as_ref().is_none_or(|row| row.order() < order)
    }

    pub(crate) fn period(&self) -> Range<u64> {
        let edge = |edge: Option<&u64>| edge.copied().unwrap_or_default();
        edge(self.edges.first())..edge(self.edges.last())
    }

    /// Returns the slot and the end of the interval that contains an instant.
    fn interval(&self, wall_ms: u64) -> Option<(u32, u64)> {
        let next = self.edges.partition_point(|edge| *edge <= wall_ms);
        Some((*self.slots.get(next.checked_sub(1)?)?, *self.edges.get(next)?))
    }

    fn selects(&self, names: &Names<'_>) -> bool {
        let has = |allowed: &[String], name: &str| allowed.iter().any(|entry| entry == name);
        let sites = [ReportGrouping::Region, ReportGrouping::Site];
        (self.filters.iter()).all(|filter| has(&filter.names, names.get(filter.property)))
            && (self.sites.is_empty()
                || sites.iter().any(|grouping| has(&self.sites, names.get(*grouping))))
    }

    fn write_key(&self, names: &Names<'_>, key: &mut String) {
        key.clear();
        for (index, grouping) in self.group_by.iter().enumerate() {
            key.push_str(if index == 0 { "" } else { SEPARATOR });
            key.push_str(names.get(*grouping));
        }
    }

    /// Visits each selected fact with its slot, roughly newest first.
    fn each_fact(
        &self,
        records: &Records,
        mut visit: impl FnMut(Series, u32, &Entry<'_>),
    ) -> Result<(), Refusal> {
        let period = self.period();
        for record in lookup::fact_blocks(records, &period) {
            let series = Series::of_block(record.key.id());
            let block = Stored::<FactBlock>::decode(&record)?.value;
            let overlaps = block.first_wall_ms < period.end && period.start <= block.last_wall_ms;
            if !overlaps {
                continue;
            }
            for entry in block.unpack()?.entries() {
                let fact = &entry.fact;
                if let Some((slot, _)) = self.interval(fact.opened_wall_ms)
                    && slot != SKIPPED
                    && fact.opened_wall_ms != 0
                    && !fact.is_spam
                    && self.selects(&entry.names)
                {
                    visit(series, slot, &entry);
                }
            }
        }
        Ok(())
    }

    /// Returns the prefixes of the status days of the agents that the filters may select.
    fn status_prefixes(&self, records: &Records) -> BTreeSet<String> {
        let agent = i32::from(ReportGrouping::Agent);
        let Some(filter) = self.filters.iter().find(|filter| filter.property == agent) else {
            return lookup::status_prefixes(records);
        };
        let both = |name: &String| [false, true].map(|is_sample| status_prefix(name, is_sample));
        filter.names.iter().flat_map(both).collect()
    }

    /// Visits each period in which a selected agent was signed in, with the day on which it began.
    fn each_status(
        &self,
        (records, now_ms): (&Records, u64),
        mut visit: impl FnMut(&StatusDay, Range<u64>, Presence),
    ) -> Result<(), Refusal> {
        let period = self.period();
        let prefixes = self.status_prefixes(records);
        let days = prefixes.iter().flat_map(|prefix| lookup::status_days(records, prefix, &period));
        let mut days = days.map(|record| Stored::<StatusDay>::decode(&record)).peekable();
        let times = |day: &StatusDay, index: usize| {
            let change = day.changes.get(index)?;
            Some(u64::from(day.day) * DAY_MS + u64::from(change.offset_ms))
        };
        while let Some(day) = days.next() {
            let day = day?.value;
            if !self.selects(&Names::of_agent(&day)) {
                continue;
            }
            let next = days.peek().and_then(|decoded| decoded.as_ref().ok());
            let next = next.map(|stored| &stored.value);
            let next =
                next.filter(|next| next.agent == day.agent && next.is_sample == day.is_sample);
            for (index, change) in day.changes.iter().enumerate() {
                let start_ms = times(&day, index).unwrap_or_default().max(period.start);
                let end_ms = times(&day, index + 1).or_else(|| times(next?, 0));
                let end_ms = end_ms.unwrap_or(now_ms).min(now_ms).min(period.end);
                if start_ms < end_ms && change.presence() != Presence::Unspecified {
                    visit(&day, start_ms..end_ms, change.presence());
                }
            }
        }
        Ok(())
    }

    fn sums(&self, records: &Records, now_ms: u64) -> Result<CellRows, Refusal> {
        let mut groups = Groups::default();
        let mut key = String::new();
        let mut has_sample = false;
        self.each_fact(records, |series, slot, entry| {
            has_sample |= series.is_sample();
            self.write_key(&entry.names, &mut key);
            let mut sums = Sums::of(&entry.fact);
            let site = entry.names.get(ReportGrouping::Site);
            // The ready time of agents outside the limit is not counted, so their busy time is not.
            if !self.sites.is_empty() && !self.sites.iter().any(|allowed| allowed == site) {
                sums[Sum::BusyMs] = 0;
            }
            groups.add(&key, slot, &sums);
        })?;
        let is_grouped = self.group_by.iter().copied().all(describes_agents);
        let add_ready_time = |day: &StatusDay, mut period: Range<u64>, presence| {
            has_sample |= day.is_sample;
            self.write_key(&Names::of_agent(day), &mut key);
            while presence == Presence::Ready
                && !period.is_empty()
                && let Some((slot, end_ms)) = self.interval(period.start)
            {
                let mut ready = Sums::default();
                ready[Sum::ReadyMs] = end_ms.min(period.end) - period.start;
                match is_grouped {
                    true => groups.add(&key, slot, &ready),
                    false => groups.add(UNGROUPED, 0, &ready),
                }
                period.start = end_ms;
            }
        };
        if self.with_ready_time {
            self.each_status((records, now_ms), add_ready_time)?;
        }
        let rows = groups.sums.iter().flat_map(|(key, slots)| {
            (slots.iter()).map(|(slot, sums)| Row::new((*slot).into(), key, &sums.0))
        });
        Ok(CellRows {
            rows: rows.collect(),
            has_sample,
            is_too_large: groups.rows > SUM_ROWS_MAX,
            ..CellRows::default()
        })
    }

    fn facts(&self, records: &Records) -> Result<CellRows, Refusal> {
        let mut found = CellRows::default();
        let mut newest = BTreeMap::<(u64, String), Row>::new();
        let measure = Measure::find(&self.measure);
        let limit = self.limit as usize;
        let first = self.after.as_ref().map_or(0, |row| row.position);
        self.each_fact(records, |series, _, Entry { fact, names }| {
            if !measure.is_some_and(|measure| measure.counts(fact)) {
                return;
            }
            found.total += 1;
            found.has_sample |= series.is_sample();
            let position = WALL_MS_MAX.saturating_sub(fact.opened_wall_ms);
            let last = newest.keys().next_back().filter(|_| newest.len() == limit);
            if position < first || last.is_some_and(|last| last.0 < position) {
                return;
            }
            let id = series.subject_id(self.cell, fact.number);
            if self.is_wanted((position, &id)) {
                let row = Row {
                    fact: Some(*fact),
                    names: names.0.map(str::to_owned).into(),
                    ..Row::new(position, &id, &[])
                };
                newest.insert((position, id), row);
            }
            if newest.len() > limit {
                newest.pop_last();
            }
        })?;
        found.rows = newest.into_values().collect();
        Ok(found)
    }

    fn statuses(&self, records: &Records, now_ms: u64) -> Result<CellRows, Refusal> {
        let mut found = CellRows::default();
        self.each_status((records, now_ms), |day, period, presence| {
            found.has_sample |= day.is_sample;
            found.is_too_large |= found.rows.len() == STATUS_ROWS_MAX;
            if !found.is_too_large {
                let numbers = [period.end, (presence == Presence::Ready).into()];
                (found.rows).push(Row::new(period.start, &day.agent, &numbers));
            }
        })?;
        Ok(found)
    }
}

impl Row {
    pub(crate) fn new(position: u64, key: &str, numbers: &[u64]) -> Self {
        Self { position, key: key.to_owned(), numbers: numbers.to_vec(), ..Self::default() }
    }

    pub(crate) fn order(&self) -> (u64, &str) {
        (self.position, &self.key)
    }

    /// Returns the fact's value for a grouping.
    pub(crate) fn name(&self, grouping: ReportGrouping) -> String {
        let found = self.names.get((grouping as usize).wrapping_sub(1));
        found.cloned().unwrap_or_default()
    }
}
