//! The records of a cell's history: blocks of facts, and each agent's changes of status.
//!
//! A record costs about 250 bytes besides its content, so facts with nearby numbers share a block
//! and its names. The numbers are log indexes, whose density is unknown. Each number therefore has
//! four candidate blocks, which cover ever narrower ranges, and its fact goes into the first one
//! with room.
//!
//! Invariant: a fact is in exactly one block, and a block has at most [`BLOCK_FACTS_MAX`] facts.

use std::collections::BTreeSet;

use prost::Message as _;
use proto_api::v1::Refusal;
use requests::errors::internal;
use service_kit::{DAY_MS, DataClass, Snapshot, Transaction};

use crate::stored::{Fact, FactBlock, FactTable, Presence, StatusChange, StatusDay};
use crate::v1::ReportGrouping;

/// The most facts in a block. With eight names each, a name's position fits into a byte. With
/// one day each, the block stays within the limit of index keys.
pub(crate) const BLOCK_FACTS_MAX: usize = 31;
/// The low bits in which the numbers in each candidate block can differ. The last cannot fill up.
const LEVEL_BITS: [u32; 4] = [13, 10, 7, 4];
/// The most changes of status that are kept for one agent and day.
const DAY_CHANGES_MAX: usize = 1_000;
/// The last day that has a [`day_key`] of its own.
pub(crate) const LAST_DAY: u64 = 999_999;
/// The start of the ID of every record of sample history.
pub(crate) const SAMPLE_PREFIX: &str = "s";

/// The value of each grouping, in the order of [`ReportGrouping`]: queue, site, agent, team,
/// channel, topic, disposition and region.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Names<'a>(pub(crate) [&'a str; 8]);

impl<'a> Names<'a> {
    /// Returns the value of the grouping with this number, which is empty if there is none.
    pub(crate) fn get(&self, grouping: impl Into<i32>) -> &'a str {
        let index = (grouping.into() as usize).wrapping_sub(1);
        self.0.get(index).copied().unwrap_or_default()
    }

    /// Returns the names that an agent's time has.
    pub(crate) fn of_agent(day: &'a StatusDay) -> Self {
        Self(["", &day.site, &day.agent, &day.team, "", "", "", ""])
    }
}

/// Returns true if an agent's time can be attributed to the values of this grouping.
pub(crate) fn describes_agents(grouping: i32) -> bool {
    use ReportGrouping::{Agent, Site, Team};
    [Site, Agent, Team].map(i32::from).contains(&grouping)
}

/// What a block describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    Conversations,
    Tickets,
    SampleConversations,
    SampleTickets,
}

impl Series {
    /// Returns the series, the cell and the number of a real conversation or ticket.
    pub(crate) fn locate(id: &str) -> Option<(Self, u32, u64)> {
        let (series, rest) = match id.split_at_checked(1)? {
            ("c", rest) => (Self::Conversations, rest),
            ("T", rest) => (Self::Tickets, rest),
            _ => return None,
        };
        let (cell, number) = rest.split_once('-')?;
        Some((series, cell.parse().ok()?, number.parse().ok()?))
    }

    /// Returns the ID of the conversation or the ticket with this number.
    pub(crate) fn subject_id(self, cell: u32, number: u64) -> String {
        match self {
            Self::Conversations => format!("c{cell}-{number}"),
            Self::Tickets => format!("T{cell}-{number}"),
            Self::SampleConversations => format!("sample-c{number}"),
            Self::SampleTickets => format!("sample-T{number}"),
        }
    }

    pub(crate) fn is_sample(self) -> bool {
        matches!(self, Self::SampleConversations | Self::SampleTickets)
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Conversations => "c",
            Self::Tickets => "t",
            Self::SampleConversations => "sc",
            Self::SampleTickets => "st",
        }
    }

    pub(crate) fn block_id(self, first_number: u64, level: usize) -> String {
        format!("{}/{first_number:012x}/{level}", self.prefix())
    }

    /// Returns the IDs of the blocks that can have a number's fact, in the order in which they fill.
    pub(crate) fn candidate_ids(self, number: u64) -> Vec<String> {
        let levels = LEVEL_BITS.into_iter().enumerate();
        levels.map(|(level, bits)| self.block_id(number >> bits << bits, level)).collect()
    }

    pub(crate) fn of_block(id: &str) -> Self {
        let prefix = id.split('/').next();
        let others = [Self::Tickets, Self::SampleConversations, Self::SampleTickets];
        let found = others.into_iter().find(|series| Some(series.prefix()) == prefix);
        found.unwrap_or(Self::Conversations)
    }
}

/// A fact with its names.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Entry<'a> {
    pub(crate) fact: Fact,
    pub(crate) names: Names<'a>,
}

impl FactTable {
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let name = |position: u8| {
            let found = self.names.get(usize::from(position).wrapping_sub(1));
            found.map_or("", String::as_str)
        };
        self.facts.iter().map(move |fact| Entry {
            fact: *fact,
            names: Names(fact.names.to_le_bytes().map(name)),
        })
    }
}

impl FactBlock {
    /// Creates a block of at most [`BLOCK_FACTS_MAX`] entries. `now_ms` starts the retention of a
    /// block in which nothing has ended yet.
    pub(crate) fn pack(id: String, entries: &[Entry<'_>], now_ms: u64) -> Self {
        let mut names = Vec::<String>::new();
        let mut position = |name: &str| match names.iter().position(|known| known == name) {
            _ if name.is_empty() => 0,
            Some(index) => index as u8 + 1,
            None => {
                names.push(name.to_owned());
                names.len() as u8
            }
        };
        let facts = Vec::from_iter(entries.iter().map(|entry| Fact {
            names: u64::from_le_bytes(entry.names.0.map(&mut position)),
            ..entry.fact
        }));
        let times = facts.iter().map(|fact| fact.opened_wall_ms);
        let times = times.filter(|time| *time != 0);
        Self {
            id,
            first_wall_ms: times.clone().min().unwrap_or(now_ms),
            last_wall_ms: times.max().unwrap_or(now_ms),
            table: FactTable { names, facts }.encode_to_vec().into(),
        }
    }

    pub(crate) fn unpack(&self) -> Result<FactTable, Refusal> {
        FactTable::decode(&*self.table).map_err(|_| internal("a stored report_facts is corrupt"))
    }

    /// Returns an index key for each UTC day on which one of the facts was opened.
    fn day_keys(&self) -> Vec<String> {
        let facts = self.unpack().unwrap_or_default().facts;
        let ended = facts.iter().filter(|fact| fact.opened_wall_ms != 0);
        let days = BTreeSet::from_iter(ended.map(|fact| fact.opened_wall_ms / DAY_MS));
        days.into_iter().map(day_key).collect()
    }
}

/// Formats a number of days since the Unix epoch, so that keys are ordered by date.
pub(crate) fn day_key(day: u64) -> String {
    format!("{:06}", day.min(LAST_DAY))
}

/// Returns the start of the IDs of an agent's [`StatusDay`]s. A [`day_key`] follows it.
pub(crate) fn status_prefix(agent: &str, is_sample: bool) -> String {
    let series = if is_sample { SAMPLE_PREFIX } else { "r" };
    // No prefix may begin with another. A name can contain a slash, but no control character.
    format!("{series}/{}/", agent.replace('/', "\u{1}"))
}

service_kit::entity!(|block| FactBlock {
    kind: "report_facts",
    id: block.id.clone(),
    index_keys: block.day_keys(),
    expires_at_ms: DataClass::Reports.expiry(block.last_wall_ms),
});

/// Changes a fact, which starts empty if it is new, and replaces some of its names. Nothing is
/// written if `change` returns false.
pub(crate) fn update(
    (records, writes): (&Snapshot, &mut Transaction),
    (series, number): (Series, u64),
    (names, now_ms): (&[(ReportGrouping, &str)], u64),
    change: impl FnOnce(&mut Fact) -> bool,
) -> Result<(), Refusal> {
    let mut chosen = None;
    // Retention can make room in an earlier candidate, so all are searched for the fact.
    for id in series.candidate_ids(number) {
        let block = writes.latest::<FactBlock>(records, &id)?;
        let table = block.unwrap_or_default().unpack()?;
        let index = table.facts.iter().position(|fact| fact.number == number);
        if index.is_some() || (chosen.is_none() && table.facts.len() < BLOCK_FACTS_MAX) {
            chosen = Some((id, table, index));
        }
        if index.is_some() {
            break;
        }
    }
    let (id, table, index) = chosen.ok_or_else(|| internal("no report_facts has room"))?;
    let mut entries = Vec::from_iter(table.entries());
    let mut entry = index.map(|index| entries.remove(index)).unwrap_or_default();
    if !change(&mut entry.fact) {
        return Ok(());
    }
    entry.fact.number = number;
    for (grouping, name) in names {
        if let Some(slot) = entry.names.0.get_mut((*grouping as usize).wrapping_sub(1)) {
            *slot = name;
        }
    }
    entries.push(entry);
    writes.overwrite(&FactBlock::pack(id, &entries, now_ms));
    Ok(())
}

impl StatusDay {
    /// Appends a change at a time on this day. Returns false if the status is already the last one.
    pub(crate) fn push(&mut self, wall_ms: u64, presence: Presence) -> bool {
        let last = self.changes.last().copied();
        if last.is_some_and(|last| last.presence() == presence) {
            return false;
        }
        self.changes.truncate(DAY_CHANGES_MAX - 1);
        // A new leader's clock can be behind.
        let offset_ms = ((wall_ms % DAY_MS) as u32).max(last.map_or(0, |change| change.offset_ms));
        self.changes.push(StatusChange { offset_ms, presence: presence.into() });
        true
    }
}

service_kit::entity!(|day| StatusDay {
    kind: "report_statuses",
    id: status_prefix(&day.agent, day.is_sample) + &day_key(day.day.into()),
    expires_at_ms: DataClass::Reports.expiry((u64::from(day.day) + 1) * DAY_MS),
});
