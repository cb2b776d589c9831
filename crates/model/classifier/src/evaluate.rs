//! Hold-out evaluation of an intent classifier on a tenant's labeled phrases.
//!
//! Invariant: no test phrase is in the training set, even in a different spelling that normalizes
//! to the same text. Training is in `intents`.

use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64;

use crate::intents::{IntentModel, TrainError, TrainingSet};

/// Number of folds. One is held out for testing and the rest are used for training.
const FOLDS: usize = 5;

/// The predictions for one held-out fold (a fifth of the phrases), made by a model trained on the
/// other folds.
#[derive(Debug, Clone)]
pub struct Evaluation {
    names: Vec<String>,
    results: Vec<TestResult>,
}

#[derive(Debug, Clone, Copy)]
struct TestResult {
    expected: usize,
    predicted: usize,
    confidence_permille: u16,
}

/// The accuracy of a set of predictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Accuracy {
    /// The number of correct predictions.
    pub correct: usize,
    /// The total number of predictions.
    pub total: usize,
    /// The mean confidence in thousandths. For a well-calibrated model it is close to the accuracy.
    pub confidence_permille: u16,
}

impl Accuracy {
    /// Returns the accuracy in thousandths, or 0 if there are no predictions.
    pub fn permille(self) -> usize {
        (self.correct * 1_000).checked_div(self.total).unwrap_or(0)
    }
}

impl Evaluation {
    /// Trains on four fifths of the `(intent, phrase)` pairs and predicts the rest. `fold`, from 0
    /// to 4, selects the held-out fifth.
    pub fn held_out<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
        fold: usize,
    ) -> Result<Self, TrainError> {
        let mut phrases = TrainingSet::from_pairs(phrases)?;
        // Alphabetically adjacent phrases are often paraphrases of one question. Sorting by hash
        // spreads them out.
        let order = |text: &str| xxh3_64(text.as_bytes());
        phrases.texts.sort_by_cached_key(|(intent, text)| (*intent, order(text.as_str())));
        let (mut training_set, mut test_set) = (Vec::new(), Vec::new());
        for (index, phrase) in phrases.texts.into_iter().enumerate() {
            let part =
                if index % FOLDS == fold % FOLDS { &mut test_set } else { &mut training_set };
            part.push(phrase);
        }
        let intents = IntentModel::fit(phrases.names.clone(), &training_set);
        let answer = |(expected, text): &(usize, _)| {
            let (predicted, confidence_permille) = intents.predict_index(text)?;
            Some(TestResult { expected: *expected, predicted, confidence_permille })
        };
        Ok(Self { names: phrases.names, results: test_set.iter().filter_map(answer).collect() })
    }

    /// Returns the accuracy of the predictions whose confidence, in thousandths, is in this range.
    /// For example, `800..=1000` selects the predictions accepted by a rule that requires 80%
    /// confidence.
    pub fn accuracy_by_confidence(&self, permille: RangeInclusive<u16>) -> Accuracy {
        self.accuracy(|answer| permille.contains(&answer.confidence_permille))
    }

    /// Returns each intent with the accuracy on the phrases labeled with it.
    pub fn accuracy_by_intent(&self) -> impl Iterator<Item = (&str, Accuracy)> {
        let names = self.names.iter().enumerate();
        names.map(|(intent, name)| {
            (name.as_str(), self.accuracy(|answer| answer.expected == intent))
        })
    }

    /// Returns the intent that phrases of `intent` are most often misclassified as, with the count.
    /// Returns `None` if there were no such errors.
    pub fn most_confused_with(&self, intent: &str) -> Option<(&str, usize)> {
        let expected = self.names.iter().position(|name| name == intent)?;
        let mut confusions = vec![0_usize; self.names.len()];
        let results = self.results.iter().filter(|answer| answer.expected == expected);
        for answer in results.filter(|answer| answer.predicted != expected) {
            confusions[answer.predicted] += 1;
        }
        let others = self.names.iter().zip(confusions);
        let most = others.max_by_key(|(_, count)| *count);
        let (name, count) = most.filter(|(_, count)| *count > 0)?;
        Some((name.as_str(), count))
    }

    fn accuracy(&self, counts: impl Fn(&TestResult) -> bool) -> Accuracy {
        let mut accuracy = Accuracy::default();
        let mut confidence = 0;
        for answer in self.results.iter().filter(|answer| counts(answer)) {
            accuracy.total += 1;
            accuracy.correct += usize::from(answer.expected == answer.predicted);
            confidence += usize::from(answer.confidence_permille);
        }
        let mean = confidence.checked_div(accuracy.total).unwrap_or(0);
        accuracy.confidence_permille = u16::try_from(mean).unwrap_or(u16::MAX);
        accuracy
    }
}
