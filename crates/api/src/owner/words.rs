//! Matches a customer's first message and recent history against the intake rules.
//!
//! Rules are compiled once per routing configuration version. The intent model is trained in the
//! background so that customers never wait for it; until it is ready, rules that require an intent
//! do not match. `router` does the text matching, and the ACD checks customer attributes and picks
//! the winning rule.

use std::sync::{Arc, OnceLock};

use domain::cell::command::{Open, Says};
use domain::plan::FloorPlan;
use router::words::{self, Intents, Reader};

use super::CellOwner;

/// The compiled classifier, or `None` if no intake rule needs one.
pub(super) type Words = Option<Arc<Learned>>;

pub(super) struct Learned {
    reader: Reader,
    /// The intent model, set when training finishes.
    intents: OnceLock<Intents>,
}

impl CellOwner {
    /// Returns the intake rules that match the first message and the customer's history, or `None`
    /// if no rule depends on either.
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

    /// Compiles the intake rules and starts training the intent model in the background.
    fn learn(&self, plan: &Arc<FloorPlan>) -> Words {
        let reader = words::compile(plan);
        if let Err(wrong) = &reader {
            tracing::warn!(%wrong, "failed to compile the intake rules; rules that depend on message text will not match");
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
