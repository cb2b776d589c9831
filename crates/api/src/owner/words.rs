//! What a customer writes first and what came before, read by the rows of the intake table that ask for it.
//! Promise: rows are compiled once for each floor plan, and intents learned beside all else: until they are, rows that ask for
//! an intent fit nobody. No customer waits for either.
//! Not here: which row wins, and who the customer is (`domain`); reading a message (`router::words`).

use std::sync::{Arc, OnceLock};

use domain::cell::command::{Open, Says};
use domain::plan::FloorPlan;
use router::words::{self, Intents, Reader};

use super::CellOwner;

/// What messages are read by; `None` where no row asks for words.
pub(super) type Words = Option<Arc<Learned>>;

pub(super) struct Learned {
    reader: Reader,
    /// Set when they have been learned.
    intents: OnceLock<Intents>,
}

impl CellOwner {
    /// The rows of the intake table whose words a first message says and whose past the customer has; `None` where none asks
    /// for any.
    pub(super) async fn says(&self, open: &Open) -> Option<Box<Says>> {
        let (plan, learned) = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let learned = self.words.get(state, |plan| self.learn(plan))??;
            Some((state.meta().plan, learned))
        })?;
        let earlier = match learned.reader.looks_back_ms {
            Some(within_ms) => self.earlier(open, within_ms).await,
            None => Vec::new(),
        };
        let intents = learned.intents.get();
        let rows = (learned.reader).fitting(open.body.as_ref(), &earlier, intents);
        Some(Box::new(Says { plan, rows }))
    }

    /// Compiles the rows of a plan, and begins to learn the intents that they ask for.
    fn learn(&self, plan: &Arc<FloorPlan>) -> Words {
        let reader = words::compile(plan);
        if let Err(wrong) = &reader {
            tracing::warn!(%wrong, "rows of the intake table that ask for words fit nobody");
        }
        let (reader, intents) = (reader.ok()??, OnceLock::new());
        let learned = Arc::new(Learned { reader, intents });
        let (plan, learning) = (plan.clone(), learned.clone());
        let env = self.handle.env();
        let learning = env.compute.run(move || {
            if let Some(intents) = words::learn(&plan) {
                let _ = learning.intents.set(intents);
            }
        });
        env.edge.spawn("intents", learning).detach();
        Some(learned)
    }
}
