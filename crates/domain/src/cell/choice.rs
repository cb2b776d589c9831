//! Selects the cell to request a remote agent from, based on a load sample of each cell.
//!
//! The selection is deterministic, so the recorded samples always reproduce it, and the record has
//! a bounded size. The `router` crate gathers the samples. See `cross_cell` for the request
//! protocol.

use super::across::IN_LINE_MAX;
use crate::ids::CellId;
use crate::plan::Urgency;

/// Maximum number of cells listed in one `CellSelection`. The best are listed and the rest are only
/// counted. Each takes 64 bytes in the routing decision of every remotely served conversation.
pub const CELLS_MAX: usize = 8;

/// Milliseconds subtracted from a conversation's wait when it is queued in another cell. This keeps
/// a conversation local if another cell would serve it only slightly sooner.
pub const IN_LINE_MARGIN_MS: u64 = 5_000;

/// What the router knew about another cell's load when it made a selection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sight {
    /// The cell that the sample describes.
    pub cell: CellId,
    /// The age of the cell's last load report in milliseconds, or `None` if the report was too old
    /// or none had arrived.
    pub age_ms: Option<u64>,
    /// How many more conversations of this kind the cell can take, excluding pending requests.
    pub idle: u32,
    /// The routing cost of being served by the cell, in milliseconds of waiting.
    pub cost_ms: u64,
    /// Whether the router is backing off because the cell repeatedly refused requests after
    /// reporting idle agents.
    pub rests: bool,
    /// Whether the cell has no agents at a site that may serve the customer.
    pub outside: bool,
    /// The state of the cell's queue, or `None` if the cell has no ready, eligible agent.
    pub line: Option<Ahead>,
}

/// The conversations waiting in another cell's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ahead {
    /// The number of this cell's conversations already queued there with the same or a higher
    /// priority.
    pub standing: u32,
    /// The priority of the conversation at the head of the queue, or `None` if the queue is empty.
    pub urgency: Option<Urgency>,
    /// The wait of the conversation at the head of the queue, including its boost, in milliseconds.
    pub waited_ms: u64,
}

/// The reason that a cell was not selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Against {
    /// Data residency rules do not allow the cell to serve the customer.
    Residency,
    /// The cell had no recent load report.
    Silent,
    /// The cell had no idle agent.
    NobodyIdle,
    /// The router was backing off after repeated refusals from the cell.
    Rests,
    /// The cell's routing cost exceeds the expected local wait.
    TooDear,
    /// The cell has no ready agent who is eligible for the work.
    NobodyServes,
    /// The maximum number of this cell's requests already wait in that cell's queue.
    LineFull,
    /// The conversation would not be served sufficiently sooner in that cell's queue.
    NotSooner,
}

/// Describes the waiting conversation for which a cell is being selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wish {
    /// The cell that owns the waiting conversation.
    pub own: CellId,
    /// True to wait in another cell's queue because no agent is idle anywhere, false to request an
    /// idle agent.
    pub in_line: bool,
    /// The conversation's priority class.
    pub urgency: Urgency,
    /// How long the conversation has waited or is expected to wait locally, in milliseconds. Cells
    /// with a higher routing cost are skipped.
    pub worth_ms: u64,
    /// The time waited plus the boost, in milliseconds.
    pub waited_ms: u64,
}

/// The inputs of a cell selection, stored with the remote agent request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// The query that the selection answered.
    pub wish: Wish,
    /// The load samples of at most 8 cells: the selected cell first, then the alternatives from
    /// best to worst.
    pub cells: Vec<Sight>,
    /// The number of additional cells that are not listed.
    pub more: u32,
}

impl Wish {
    /// Returns why a cell must be skipped, or `None` if it is a candidate.
    pub fn against(&self, sight: &Sight) -> Option<Against> {
        let judge = match self.in_line {
            true => Self::against_line,
            false => Self::against_slot,
        };
        match sight.age_ms {
            _ if sight.outside => Some(Against::Residency),
            None => Some(Against::Silent),
            Some(_) => judge(self, sight),
        }
    }

    fn against_slot(&self, sight: &Sight) -> Option<Against> {
        let reasons = [
            (sight.idle == 0, Against::NobodyIdle),
            (sight.rests, Against::Rests),
            (sight.cost_ms > self.worth_ms, Against::TooDear),
        ];
        reasons
            .into_iter()
            .find_map(|(holds, why)| holds.then_some(why))
    }

    fn against_line(&self, sight: &Sight) -> Option<Against> {
        let Some(ahead) = sight.line else {
            return Some(Against::NobodyServes);
        };
        let less_ms = IN_LINE_MARGIN_MS.saturating_add(sight.cost_ms);
        // An emergency does not have to accumulate wait time first. It moves as soon as its
        // expected local wait is longer.
        let own_ms = match self.urgency {
            Urgency::Emergency => self.worth_ms,
            Urgency::Normal | Urgency::Background => self.waited_ms,
        };
        let is_sooner = self.behind_ms(ahead).saturating_add(less_ms) < own_ms;
        let reasons = [
            (sight.rests, Against::Rests),
            (ahead.standing as usize >= IN_LINE_MAX, Against::LineFull),
            (!is_sooner, Against::NotSooner),
        ];
        reasons
            .into_iter()
            .find_map(|(holds, why)| holds.then_some(why))
    }

    /// Returns the wait in milliseconds of the conversation at the head of a remote queue, or 0 if
    /// that conversation has a lower priority and would be overtaken.
    fn behind_ms(&self, ahead: Ahead) -> u64 {
        match ahead.urgency {
            Some(first) if self.urgency < first => 0,
            _ => ahead.waited_ms,
        }
    }

    /// Returns a cell's sort key; lower is better.
    ///
    /// For an idle agent, cells are ordered by cost, then by most idle capacity, then by cell ID
    /// starting after this cell's own. The last rule makes cells that choose at the same time pick
    /// different targets.
    fn rank(&self, sight: &Sight) -> (u64, u64, u32) {
        match sight.line.filter(|_| self.in_line) {
            Some(ahead) => (ahead.standing.into(), self.behind_ms(ahead), sight.cell.0),
            None => {
                let after = sight.cell.0.wrapping_sub(self.own.0);
                (sight.cost_ms, u64::from(u32::MAX - sight.idle), after)
            }
        }
    }

    /// Returns the best cell to send the request to, if there is a candidate.
    pub fn best(&self, sights: &[Sight]) -> Option<CellId> {
        let asked = sights.iter().filter(|one| self.against(one).is_none());
        asked.min_by_key(|one| self.rank(one)).map(|one| one.cell)
    }

    /// Builds the record of a selection among these samples.
    pub fn choice(self, mut sights: Vec<Sight>) -> Choice {
        sights.sort_by_key(|one| (self.against(one).is_some(), self.rank(one)));
        let more = sights.len().saturating_sub(CELLS_MAX);
        sights.truncate(CELLS_MAX);
        sights.shrink_to_fit();
        Choice {
            wish: self,
            cells: sights,
            more: more as u32,
        }
    }
}

impl Choice {
    /// Returns the selected cell, recomputed from the recorded samples.
    pub fn chosen(&self) -> Option<CellId> {
        self.wish.best(&self.cells)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sight(cell: u32, idle: u32) -> Sight {
        Sight {
            cell: CellId(cell),
            age_ms: Some(100),
            idle,
            cost_ms: 0,
            rests: false,
            outside: false,
            line: None,
        }
    }

    #[test]
    fn selection_is_bounded_and_reproducible() {
        let wish = Wish {
            own: CellId(1),
            in_line: false,
            urgency: Urgency::Normal,
            worth_ms: 10_000,
            waited_ms: 0,
        };
        let mut sights: Vec<Sight> = (2..32).map(|cell| sight(cell, cell % 7)).collect();
        sights[28].cost_ms = 10_001;
        let best = wish.best(&sights);
        assert_eq!(best, Some(CellId(6)), "the first cell with six idle slots wins");
        let choice = wish.choice(sights);
        assert_eq!(choice.chosen(), best);
        assert_eq!(choice.cells[0].cell, CellId(6));
        assert_eq!((choice.cells.len(), choice.more), (CELLS_MAX, 22));
    }

    #[test]
    fn skipped_cell_has_a_reason() {
        let wish = Wish {
            own: CellId(1),
            in_line: false,
            urgency: Urgency::Normal,
            worth_ms: 10_000,
            waited_ms: 30_000,
        };
        let silent = Sight {
            age_ms: None,
            ..sight(2, 3)
        };
        let dear = Sight {
            cost_ms: 10_001,
            ..sight(2, 3)
        };
        let outside = Sight {
            outside: true,
            ..silent
        };
        let sights = [outside, silent, sight(2, 0), dear, sight(2, 3)];
        let against = sights.map(|one| wish.against(&one));
        let reasons = [
            Against::Residency,
            Against::Silent,
            Against::NobodyIdle,
            Against::TooDear,
        ];
        assert_eq!(against[..4], reasons.map(Some));
        assert_eq!(against[4], None);
        let in_line = Wish {
            in_line: true,
            ..wish
        };
        let behind = |waited_ms| Sight {
            line: Some(Ahead {
                standing: 0,
                urgency: Some(Urgency::Normal),
                waited_ms,
            }),
            ..sight(2, 0)
        };
        let against = [behind(25_000), behind(24_999)].map(|one| in_line.against(&one));
        assert_eq!(against, [Some(Against::NotSooner), None]);
    }

    #[test]
    fn lower_priority_wait_does_not_block_higher_priority() {
        let head = |urgency| Sight {
            line: Some(Ahead {
                standing: 0,
                urgency: Some(urgency),
                waited_ms: 180_000,
            }),
            ..sight(2, 0)
        };
        let against = |urgency, first, (worth_ms, waited_ms)| {
            let wish = Wish {
                own: CellId(1),
                in_line: true,
                urgency,
                worth_ms,
                waited_ms,
            };
            wish.against(&head(first))
        };
        let (urgent, normal, later) = (Urgency::Emergency, Urgency::Normal, Urgency::Background);
        let not_sooner = Some(Against::NotSooner);
        let nobody_at_home = |waited_ms| (u64::MAX, waited_ms);
        assert_eq!(against(urgent, normal, nobody_at_home(0)), None);
        assert_eq!(against(normal, normal, nobody_at_home(60_000)), not_sooner);
        assert_eq!(against(urgent, normal, (5_000, 0)), not_sooner, "the local wait is short enough");
        let normal_first = [5_000, 5_001].map(|ms| against(normal, later, nobody_at_home(ms)));
        assert_eq!(normal_first, [not_sooner, None]);
    }
}
