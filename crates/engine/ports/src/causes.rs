//! Remembers which trace caused each record, event and message of a cell, so that the work that
//! they lead to continues that trace.
//!
//! Every replica derives this from the entries that it applies, so a trace survives a failover. It is
//! no part of the state: losing it only ends some traces early.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use platform::trace::TraceContext;
use records::{Key, Record};
use tokio::time::Instant;

/// The number of effects that are remembered, which take about 4 MB. At 20,000 messages per second
/// and the default sample ratio, they cover 16 s.
const EFFECTS_MAX: usize = 16_384;
/// How long an effect continues a trace. Without a limit, a periodic timer would never end its own.
const TRACE_AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// Something that a log entry has caused. A conversation is named by the index in its ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// A write of a record.
    Record(Key),
    /// The event of the feed that has this sequence number.
    Event(u64),
    /// An item of a transcript.
    Item {
        /// The conversation.
        conversation: u64,
        /// The item's sequence number.
        sequence: u64,
    },
    /// A conversation's wait for an agent, which ends in an offer.
    Wait {
        /// The conversation.
        conversation: u64,
    },
}

struct Cause {
    trace: TraceContext,
    /// When this trace first caused the effect.
    since: Instant,
    /// The first revision of the record store that the entry has written.
    revision: u64,
    /// True once a timer has fired for it.
    has_fired: bool,
}

#[derive(Default)]
struct Table {
    by_effect: BTreeMap<Effect, Cause>,
    oldest_first: VecDeque<Effect>,
}

impl Table {
    fn recent(&mut self, effect: &Effect) -> Option<&mut Cause> {
        self.by_effect.get_mut(effect).filter(|cause| cause.since.elapsed() < TRACE_AGE_MAX)
    }
}

/// The traces behind the recent effects of one replica.
#[derive(Default)]
pub struct Causes {
    /// False until the first insert, so that a node without traces never takes the lock.
    is_used: AtomicBool,
    table: Mutex<Table>,
}

impl Causes {
    /// Returns true if no entry has been traced.
    pub fn is_empty(&self) -> bool {
        !self.is_used.load(Ordering::Acquire)
    }

    /// Notes the trace of an effect. `revision` is the first that its entry has written.
    pub fn insert(&self, effect: Effect, trace: TraceContext, revision: u64) {
        let Table { by_effect, oldest_first } = &mut *self.table.lock();
        self.is_used.store(true, Ordering::Release);
        let mut cause = Cause { trace, since: Instant::now(), revision, has_fired: false };
        match by_effect.entry(effect) {
            Entry::Occupied(mut earlier) => {
                if earlier.get().trace.id == trace.id {
                    cause.since = earlier.get().since;
                }
                earlier.insert(cause);
            }
            Entry::Vacant(vacant) => {
                oldest_first.push_back(vacant.key().clone());
                vacant.insert(cause);
            }
        }
        if oldest_first.len() > EFFECTS_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            by_effect.remove(&oldest);
        }
    }

    /// Returns the trace that has caused an effect.
    pub fn get(&self, effect: &Effect) -> Option<TraceContext> {
        if self.is_empty() {
            return None;
        }
        Some(self.table.lock().recent(effect)?.trace)
    }

    /// Notes that a record's timer fires, and returns the trace to continue. A later, untraced
    /// write inherits the trace only if the timer has not yet fired for the traced write.
    pub fn fire(&self, due: &Record) -> Option<TraceContext> {
        if self.is_empty() {
            return None;
        }
        let mut table = self.table.lock();
        let cause = table.recent(&Effect::Record(due.key.clone()))?;
        if due.revision < cause.revision || (due.revision > cause.revision && cause.has_fired) {
            return None;
        }
        cause.has_fired = true;
        Some(cause.trace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: TraceContext = TraceContext { id: 0xab, span: 7 };

    fn job(revision: u64) -> Record {
        Record { revision, ..Record::new(Key::new("job", "a"), Vec::new()) }
    }

    #[tokio::test(start_paused = true)]
    async fn timer_continues_a_trace_until_it_has_done_the_traced_work() {
        let causes = Causes::default();
        causes.insert(Effect::Record(job(5).key), TRACE, 5);
        assert_eq!(causes.fire(&job(4)), None, "the record was read before the traced write");
        assert_eq!(causes.fire(&job(6)), Some(TRACE), "an untraced write has replaced it");
        assert_eq!(causes.fire(&job(7)), None, "this is other work");
    }

    #[tokio::test(start_paused = true)]
    async fn timer_that_sets_itself_again_ends_its_trace() {
        let causes = Causes::default();
        causes.insert(Effect::Record(job(1).key), TRACE, 1);
        tokio::time::advance(TRACE_AGE_MAX / 2).await;
        causes.insert(Effect::Record(job(2).key), TRACE, 2);
        assert_eq!(causes.fire(&job(2)), Some(TRACE));
        tokio::time::advance(TRACE_AGE_MAX / 2).await;
        assert_eq!(causes.fire(&job(2)), None);
    }

    #[tokio::test]
    async fn oldest_effect_makes_room() {
        let causes = Causes::default();
        for sequence in 0..=EFFECTS_MAX as u64 {
            causes.insert(Effect::Event(sequence), TRACE, sequence);
        }
        assert_eq!(causes.get(&Effect::Event(0)), None);
        assert_eq!(causes.get(&Effect::Event(1)), Some(TRACE));
    }
}
