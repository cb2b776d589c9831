//! Intent classification, trained on a tenant's own labeled phrases.
//!
//! The model is multinomial logistic regression over TF-IDF-weighted words, bigrams and character
//! n-grams. It is trained by stochastic gradient descent with AdaGrad step sizes (Duchi, Hazan and
//! Singer, 2011).
//!
//! Training is deterministic: the same phrases in any order give bit-identical predictions on every
//! machine, because it uses one thread, a fixed seed and no functions from the system math library.
//! Confidence is calibrated, so predictions with 80% confidence are correct about 80% of the time.
//! `evaluate` measures accuracy, and `rules` matches on the predicted intent.

use crate::features::{BUCKETS, count};
use crate::text::Text;

/// Maximum number of intents. A model takes 256 KiB per intent, and twice that during training, for
/// at most 64 MiB.
const INTENTS_MAX: usize = 128;
/// Maximum number of training phrases. Each takes up to 8 KiB during training.
const PHRASES_MAX: usize = 20_000;
/// Maximum length of a training phrase, in characters: enough for a sentence or two.
const PHRASE_CHARS_MAX: usize = 500;

/// Number of training epochs. With fewer, a model trained on a small data set is underconfident.
const ROUNDS: usize = 20;
/// The initial learning rate. AdaGrad reduces it per weight according to the accumulated gradients.
const STEP: f32 = 0.5;
/// The seed for shuffling the training examples.
const SEED: u64 = 0x9E37_79B9_7F4A_7C15;

/// A trained intent classifier.
#[derive(Clone)]
pub struct Intents {
    names: Vec<String>,
    /// The inverse document frequency of each bucket. Rarer features have higher values.
    rarity: Vec<f32>,
    /// One weight per bucket and intent, grouped by bucket.
    weights: Vec<f32>,
}

/// The most likely intent of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guess<'a> {
    /// The name of the predicted intent.
    pub intent: &'a str,
    /// The estimated probability that the prediction is correct, in thousandths.
    pub confidence_permille: u16,
}

/// The reason that a set of training phrases is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TrainError {
    /// There are fewer than two intents, or more than the maximum.
    #[error("found {intents} intents, expected 2 to {INTENTS_MAX}")]
    Intents {
        /// The number of distinct intents.
        intents: usize,
    },
    /// There are more phrases than the maximum.
    #[error("more than {PHRASES_MAX} phrases")]
    TooManyPhrases,
    /// A phrase contains no words or is too long.
    #[error(
        "phrase {phrase} has {chars} characters, expected at least one word and at most \
         {PHRASE_CHARS_MAX} characters"
    )]
    Phrase {
        /// The 1-based index of the phrase.
        phrase: usize,
        /// The length of the phrase in characters, after normalization.
        chars: usize,
    },
}

/// Training phrases in a canonical order that is independent of the input order, each with the
/// index of its intent.
pub(crate) struct Phrases {
    pub names: Vec<String>,
    pub texts: Vec<(usize, Text)>,
}

/// A training example: the intent index and the weighted features.
type Example = (usize, Vec<(u32, f32)>);

impl Phrases {
    /// Validates, sorts and deduplicates `(intent, phrase)` pairs.
    pub(crate) fn read<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, TrainError> {
        let mut named = Vec::new();
        for (index, (intent, phrase)) in phrases.into_iter().enumerate() {
            if index == PHRASES_MAX {
                return Err(TrainError::TooManyPhrases);
            }
            let text = Text::read(phrase);
            let chars = text.as_str().chars().count();
            if chars > PHRASE_CHARS_MAX || count(&text).is_empty() {
                let phrase = index + 1;
                return Err(TrainError::Phrase { phrase, chars });
            }
            named.push((intent, text));
        }
        named.sort_unstable_by(|one, other| {
            (one.0, one.1.as_str()).cmp(&(other.0, other.1.as_str()))
        });
        named.dedup();
        let mut names: Vec<String> = named.iter().map(|(name, _)| (*name).to_owned()).collect();
        names.dedup();
        if !(2..=INTENTS_MAX).contains(&names.len()) {
            let intents = names.len();
            return Err(TrainError::Intents { intents });
        }
        let index = |name: &str| names.partition_point(|known| known.as_str() < name);
        let texts = named
            .into_iter()
            .map(|(name, text)| (index(name), text))
            .collect();
        Ok(Self { names, texts })
    }
}

impl Intents {
    /// Trains a model on `(intent, phrase)` pairs. Takes about one second for 10,000 phrases.
    ///
    /// Thirty phrases per intent are enough to start, and a few hundred give good results. It helps
    /// to add a catch-all intent for unrelated messages.
    pub fn train<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, TrainError> {
        let phrases = Phrases::read(phrases)?;
        Ok(Self::learn(phrases.names, &phrases.texts))
    }

    /// Validates training pairs without training, which is much faster.
    ///
    /// # Errors
    /// Returns the same errors as `train`.
    pub fn check<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), TrainError> {
        Phrases::read(phrases).map(drop)
    }

    pub(crate) fn learn(names: Vec<String>, texts: &[(usize, Text)]) -> Self {
        let counted = texts.iter().map(|(intent, text)| (*intent, count(text)));
        let mut examples: Vec<Example> = counted.collect();
        let rarity = rarity(&examples);
        for (_, features) in &mut examples {
            weigh(features, &rarity);
        }
        let weights = descend(&mut examples, names.len());
        Self {
            names,
            rarity,
            weights,
        }
    }

    /// Predicts the most likely intent of `text`. Returns `None` if the text contains no words.
    pub fn guess(&self, text: &Text) -> Option<Guess<'_>> {
        let (intent, confidence_permille) = self.likeliest(text)?;
        Some(Guess {
            intent: &self.names[intent],
            confidence_permille,
        })
    }

    /// Returns the intent names in sorted order.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the index of the most likely intent and its probability in thousandths. Ties go to
    /// the lowest index.
    pub(crate) fn likeliest(&self, text: &Text) -> Option<(usize, u16)> {
        let mut features = count(text);
        if features.is_empty() {
            return None;
        }
        weigh(&mut features, &self.rarity);
        let mut shares = vec![0.0; self.names.len()];
        score(&self.weights, &features, &mut shares);
        let mut best = 0;
        for (intent, share) in shares.iter().enumerate() {
            if *share > shares[best] {
                best = intent;
            }
        }
        // The probability is between 0 and 1, so the cast cannot overflow.
        Some((best, (shares[best] * 1_000.0) as u16))
    }
}

impl std::fmt::Debug for Intents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Intents")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

/// Computes the smoothed inverse document frequency of each bucket. It is 1 for a feature that
/// occurs in every phrase.
fn rarity(examples: &[Example]) -> Vec<f32> {
    let mut phrases_with = vec![0.0_f32; BUCKETS];
    for (bucket, _) in examples.iter().flat_map(|(_, features)| features) {
        phrases_with[*bucket as usize] += 1.0;
    }
    let phrases = examples.len() as f32;
    let rarity = |with: f32| 1.0 + libm::logf((1.0 + phrases) / (1.0 + with));
    phrases_with.into_iter().map(rarity).collect()
}

/// Converts counts to L2-normalized TF-IDF weights, so that long and short texts carry equal
/// weight.
fn weigh(features: &mut [(u32, f32)], rarity: &[f32]) {
    let mut squares = 0.0;
    for (bucket, count) in features.iter_mut() {
        *count = count.sqrt() * rarity[*bucket as usize];
        squares += *count * *count;
    }
    let length = squares.sqrt();
    for (_, weight) in features {
        *weight /= length;
    }
}

/// Computes the probability of each intent as the softmax of its score.
fn score(weights: &[f32], features: &[(u32, f32)], shares: &mut [f32]) {
    shares.fill(0.0);
    for (bucket, value) in features {
        let weights = &weights[*bucket as usize * shares.len()..];
        for (share, weight) in shares.iter_mut().zip(weights) {
            *share += weight * value;
        }
    }
    let highest = shares.iter().copied().fold(f32::MIN, f32::max);
    let mut sum = 0.0;
    for share in shares.iter_mut() {
        *share = libm::expf(*share - highest);
        sum += *share;
    }
    for share in shares {
        *share /= sum;
    }
}

/// Fits the weights to the examples by stochastic gradient descent.
fn descend(examples: &mut [Example], intents: usize) -> Vec<f32> {
    let mut weights = vec![0.0_f32; BUCKETS * intents];
    // AdaGrad's sum of squared gradients per weight. It starts above zero to avoid division by
    // zero.
    let mut moved = vec![1e-6_f32; BUCKETS * intents];
    let mut errors = vec![0.0_f32; intents];
    let mut random = SEED;
    for _ in 0..ROUNDS {
        shuffle(examples, &mut random);
        for (intent, features) in examples.iter() {
            score(&weights, features, &mut errors);
            errors[*intent] -= 1.0;
            for (bucket, value) in features {
                let first = *bucket as usize * intents;
                let weights = &mut weights[first..first + intents];
                let moved = &mut moved[first..first + intents];
                for ((weight, moved), error) in weights.iter_mut().zip(moved).zip(&errors) {
                    let slope = error * value;
                    *moved += slope * slope;
                    *weight -= STEP * slope / moved.sqrt();
                }
            }
        }
    }
    weights
}

/// Shuffles the examples with the Fisher-Yates algorithm and Marsaglia's xorshift generator.
fn shuffle(examples: &mut [Example], random: &mut u64) {
    for last in (1..examples.len()).rev() {
        *random ^= *random << 13;
        *random ^= *random >> 7;
        *random ^= *random << 17;
        let other = *random % (last as u64 + 1);
        examples.swap(last, usize::try_from(other).unwrap_or(0));
    }
}
