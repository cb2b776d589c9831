//! Hold-out evaluation of an intent classifier on a tenant's labeled phrases.
//!
//! Invariant: no test phrase is in the training set, even in a different spelling that normalizes
//! to the same text. Training is in `intents`.

use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64;

use crate::intents::{Intents, Phrases, TrainError};

/// Number of folds. One is held out for testing and the rest are used for training.
const PARTS: usize = 5;

/// The predictions for one held-out fold (a fifth of the phrases), made by a model trained on the
/// other folds.
#[derive(Debug, Clone)]
pub struct Assessment {
    names: Vec<String>,
    answers: Vec<Answer>,
}

#[derive(Debug, Clone, Copy)]
struct Answer {
    meant: usize,
    guessed: usize,
    confidence_permille: u16,
}

/// The accuracy of a set of predictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Share {
    /// The number of correct predictions.
    pub right: usize,
    /// The total number of predictions.
    pub of: usize,
    /// The mean confidence in thousandths. For a well-calibrated model it is close to the accuracy.
    pub confidence_permille: u16,
}

impl Share {
    /// Returns the accuracy in thousandths, or 0 if there are no predictions.
    pub fn permille(self) -> usize {
        (self.right * 1_000).checked_div(self.of).unwrap_or(0)
    }
}

impl Assessment {
    /// Trains on four fifths of the `(intent, phrase)` pairs and predicts the rest. `fold`, from 0
    /// to 4, selects the held-out fifth.
    pub fn held_out<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
        fifth: usize,
    ) -> Result<Self, TrainError> {
        let mut phrases = Phrases::read(phrases)?;
        // Alphabetically adjacent phrases are often paraphrases of one question. Sorting by hash
        // spreads them out.
        let order = |text: &str| xxh3_64(text.as_bytes());
        phrases
            .texts
            .sort_by_cached_key(|(intent, text)| (*intent, order(text.as_str())));
        let (mut learned, mut asked) = (Vec::new(), Vec::new());
        for (index, phrase) in phrases.texts.into_iter().enumerate() {
            let part = if index % PARTS == fifth % PARTS {
                &mut asked
            } else {
                &mut learned
            };
            part.push(phrase);
        }
        let intents = Intents::learn(phrases.names.clone(), &learned);
        let answer = |(meant, text): &(usize, _)| {
            let (guessed, confidence_permille) = intents.likeliest(text)?;
            Some(Answer {
                meant: *meant,
                guessed,
                confidence_permille,
            })
        };
        Ok(Self {
            names: phrases.names,
            answers: asked.iter().filter_map(answer).collect(),
        })
    }

    /// Returns the accuracy of the predictions whose confidence, in thousandths, is in this range.
    /// For example, `800..=1000` selects the predictions accepted by a rule that requires 80%
    /// confidence.
    pub fn confident(&self, permille: RangeInclusive<u16>) -> Share {
        self.share(|answer| permille.contains(&answer.confidence_permille))
    }

    /// Returns each intent with the accuracy on the phrases labeled with it.
    pub fn intents(&self) -> impl Iterator<Item = (&str, Share)> {
        let names = self.names.iter().enumerate();
        names.map(|(intent, name)| (name.as_str(), self.share(|answer| answer.meant == intent)))
    }

    /// Returns the intent that phrases of `intent` are most often misclassified as, with the count.
    /// Returns `None` if there were no such errors.
    pub fn taken_for(&self, intent: &str) -> Option<(&str, usize)> {
        let meant = self.names.iter().position(|name| name == intent)?;
        let mut taken = vec![0_usize; self.names.len()];
        let answers = self.answers.iter().filter(|answer| answer.meant == meant);
        for answer in answers.filter(|answer| answer.guessed != meant) {
            taken[answer.guessed] += 1;
        }
        let others = self.names.iter().zip(taken);
        let most = others.max_by_key(|(_, count)| *count);
        let (name, count) = most.filter(|(_, count)| *count > 0)?;
        Some((name.as_str(), count))
    }

    fn share(&self, counts: impl Fn(&Answer) -> bool) -> Share {
        let mut share = Share::default();
        let mut confidence = 0;
        for answer in self.answers.iter().filter(|answer| counts(answer)) {
            share.of += 1;
            share.right += usize::from(answer.meant == answer.guessed);
            confidence += usize::from(answer.confidence_permille);
        }
        let mean = confidence.checked_div(share.of).unwrap_or(0);
        share.confidence_permille = u16::try_from(mean).unwrap_or(u16::MAX);
        share
    }
}
