//! Matches a customer's first message and recent history against the intake rules, which choose a
//! new conversation's queue.
//!
//! Rules are compiled once per routing configuration version. The model that predicts a message's
//! intent is trained in the background so that customers never wait for it; until it is ready,
//! rules that require an intent do not match. `router` does the text matching, and the ACD checks
//! customer attributes and picks the winning rule.

use std::sync::{Arc, OnceLock};

use acd::command::{IntakeMatches, Open};
use types::routing_config::RoutingConfig;

use crate::handlers::LeaderHandler;
use router::intake_rules::{self, IntakeMatcher, IntentModel};

/// The compiled matcher for first messages and customer history, or `None` if no queue selection
/// (intake) rule depends on them.
pub(crate) type SharedClassifier = Option<Arc<IntakeClassifier>>;

pub(crate) struct IntakeClassifier {
    reader: IntakeMatcher,
    /// The model that predicts the purpose (intent) of a customer's message. Set when its
    /// background training finishes.
    intents: OnceLock<IntentModel>,
}

impl LeaderHandler {
    /// Returns the queue selection (intake) rules that match the first message and the customer's
    /// history, or `None` if no rule depends on either.
    pub(crate) async fn classify(&self, open: &Open) -> Option<Box<IntakeMatches>> {
        let (config_version, classifier) = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let classifier = self
                .classifier
                .get(state, |config_version| self.compile_classifier(config_version))??;
            Some((state.meta().config_version, classifier))
        })?;
        let earlier = match classifier.reader.history_window_ms {
            Some(within_ms) => self.recent_conversations(open, within_ms).await,
            None => Vec::new(),
        };
        let intents = classifier.intents.get();
        let rows = (classifier.reader).matching_rows(open.body.as_ref(), &earlier, intents);
        Some(Box::new(IntakeMatches { config_version, rows }))
    }

    /// Compiles the queue selection (intake) rules, and starts training the model that predicts a
    /// message's intent in the background.
    fn compile_classifier(&self, config: &Arc<RoutingConfig>) -> SharedClassifier {
        let reader = intake_rules::compile(config);
        if let Err(error) = &reader {
            tracing::warn!(%error, "failed to compile the intake rules; rules that depend on message text will not match");
        }
        let (reader, intents) = (reader.ok()??, OnceLock::new());
        let classifier = Arc::new(IntakeClassifier { reader, intents });
        let (config, training) = (config.clone(), classifier.clone());
        let env = self.handle.env();
        let training = env.compute.run(move || {
            if let Some(intents) = intake_rules::train_intents(&config) {
                let _ = training.intents.set(intents);
            }
        });
        env.edge.spawn("intents", training).detach();
        Some(classifier)
    }
}
