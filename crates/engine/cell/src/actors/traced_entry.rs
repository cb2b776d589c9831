//! Notes what a traced log entry has caused, so that jobs and streams can continue its trace.

use acd::command::{Command, Entry};
use acd::event::Event;
use platform::trace::TraceContext;
use ports::{Causes, Effect};
use records::{Records, Txn};

/// An entry that belongs to at least one trace, and the state of the records before it.
pub(crate) struct TracedEntry<'a> {
    txn: Option<&'a Txn>,
    /// The trace of the command. A mere transaction has none, because it can combine the writes of
    /// several callers.
    trace: Option<TraceContext>,
    revision_before: u64,
    last_event_before: u64,
}

impl<'a> TracedEntry<'a> {
    /// Returns `None` unless the entry, which is about to be applied to `records`, is traced.
    pub(crate) fn new(
        entry: &'a Entry,
        trace: Option<TraceContext>,
        records: &Records,
    ) -> Option<Self> {
        let (txn, trace) = match &entry.command {
            Command::Txn(txn) if txn.traces.is_empty() => return None,
            Command::Txn(txn) => (Some(&**txn), None),
            _ => (entry.txn.as_deref(), Some(trace?)),
        };
        let last_event_before = *records.feed_range().end();
        Some(Self { txn, trace, revision_before: records.revision(), last_event_before })
    }

    /// Notes the effects of the entry, which has produced `records` and `events`.
    pub(crate) fn note_effects(&self, causes: &Causes, records: &Records, events: &[Event]) {
        let mut effects: Vec<_> =
            events.iter().filter_map(effect_of).map(|effect| (effect, self.trace)).collect();
        if records.revision() != self.revision_before {
            effects.extend(self.puts());
            effects.extend(self.feed_events(*records.feed_range().end()));
        }
        for (effect, trace) in effects {
            if let Some(trace) = trace {
                causes.insert(effect, trace, self.revision_before + 1);
            }
        }
    }

    fn trace_of(&self, id: &str) -> Option<TraceContext> {
        self.trace.or_else(|| TraceContext::parse_sampled(self.txn?.traces.get(id)?))
    }

    fn puts(&self) -> impl Iterator<Item = (Effect, Option<TraceContext>)> {
        let puts = self.txn.into_iter().flat_map(|txn| &txn.puts);
        puts.map(|record| (Effect::Record(record.key.clone()), self.trace_of(record.key.id())))
    }

    /// The events of a mere transaction are the only ones of its entry, and keep their order.
    fn feed_events(&self, last: u64) -> impl Iterator<Item = (Effect, Option<TraceContext>)> {
        let mut own = self.txn.into_iter().flat_map(|txn| &txn.events);
        (self.last_event_before + 1..=last).map(move |sequence| {
            let subject = own.next().map_or("", |event| &event.subject);
            (Effect::Event(sequence), self.trace_of(subject))
        })
    }
}

fn effect_of(event: &Event) -> Option<Effect> {
    match event {
        Event::ItemAdded { conversation, item } => {
            Some(Effect::Item { conversation: conversation.index.0, sequence: item.sequence.0 })
        }
        Event::Opened { conversation } => {
            Some(Effect::Wait { conversation: conversation.id.index.0 })
        }
        Event::QueueEntered { conversation, .. } | Event::Routed { conversation, .. } => {
            Some(Effect::Wait { conversation: conversation.index.0 })
        }
        _ => None,
    }
}
