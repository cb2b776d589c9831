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
use crate::normalize::NormalizedText;

/// Maximum number of intents. A model takes 256 KiB per intent, and twice that during training, for
/// at most 64 MiB.
const INTENTS_MAX: usize = 128;
/// Maximum number of training phrases. Each takes up to 8 KiB during training.
const PHRASES_MAX: usize = 20_000;
/// Maximum length of a training phrase, in characters: enough for a sentence or two.
const PHRASE_CHARS_MAX: usize = 500;

/// Number of training epochs. With fewer, a model trained on a small data set is underconfident.
const EPOCHS: usize = 20;
/// The initial learning rate. AdaGrad reduces it per weight according to the accumulated gradients.
const LEARNING_RATE: f32 = 0.5;
/// The seed for shuffling the training examples.
const SEED: u64 = 0x9E37_79B9_7F4A_7C15;

/// A trained intent classifier.
#[derive(Clone)]
pub struct IntentModel {
    names: Vec<String>,
    /// The inverse document frequency of each feature hash bucket. Rarer features have higher
    /// values.
    idf: Vec<f32>,
    /// One weight per feature hash bucket and intent, grouped by bucket.
    weights: Vec<f32>,
}

/// The most likely intent of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IntentPrediction<'a> {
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
    IntentCount {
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
    InvalidPhrase {
        /// The 1-based index of the phrase.
        phrase: usize,
        /// The length of the phrase in characters, after normalization.
        chars: usize,
    },
}

/// Training phrases in a canonical order that is independent of the input order, each with the
/// index of its intent.
pub(crate) struct TrainingSet {
    pub names: Vec<String>,
    pub texts: Vec<(usize, NormalizedText)>,
}

/// A training example: the intent index and the weighted features.
type Example = (usize, Vec<(u32, f32)>);

impl TrainingSet {
    /// Validates, sorts and deduplicates `(intent, phrase)` pairs.
    pub(crate) fn from_pairs<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, TrainError> {
        let mut named = Vec::new();
        for (index, (intent, phrase)) in phrases.into_iter().enumerate() {
            if index == PHRASES_MAX {
                return Err(TrainError::TooManyPhrases);
            }
            let text = NormalizedText::new(phrase);
            let chars = text.as_str().chars().count();
            if chars > PHRASE_CHARS_MAX || count(&text).is_empty() {
                let phrase = index + 1;
                return Err(TrainError::InvalidPhrase { phrase, chars });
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
            return Err(TrainError::IntentCount { intents });
        }
        let index = |name: &str| names.partition_point(|known| known.as_str() < name);
        let texts = named.into_iter().map(|(name, text)| (index(name), text)).collect();
        Ok(Self { names, texts })
    }
}

impl IntentModel {
    /// Trains a model on `(intent, phrase)` pairs. Takes about one second for 10,000 phrases.
    ///
    /// Thirty phrases per intent are enough to start, and a few hundred give good results. It helps
    /// to add a catch-all intent for unrelated messages.
    pub fn train<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, TrainError> {
        let phrases = TrainingSet::from_pairs(phrases)?;
        Ok(Self::fit(phrases.names, &phrases.texts))
    }

    /// Validates training pairs without training, which is much faster.
    ///
    /// # Errors
    /// Returns the same errors as `train`.
    pub fn validate<'a>(
        phrases: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), TrainError> {
        TrainingSet::from_pairs(phrases).map(drop)
    }

    pub(crate) fn fit(names: Vec<String>, texts: &[(usize, NormalizedText)]) -> Self {
        let counted = texts.iter().map(|(intent, text)| (*intent, count(text)));
        let mut examples: Vec<Example> = counted.collect();
        let rarity = idf(&examples);
        for (_, features) in &mut examples {
            apply_tf_idf(features, &rarity);
        }
        let weights = gradient_descent(&mut examples, names.len());
        Self { names, idf: rarity, weights }
    }

    /// Predicts the most likely intent of `text`. Returns `None` if the text contains no words.
    pub fn predict(&self, text: &NormalizedText) -> Option<IntentPrediction<'_>> {
        let (intent, confidence_permille) = self.predict_index(text)?;
        Some(IntentPrediction { intent: &self.names[intent], confidence_permille })
    }

    /// Returns the intent names in sorted order.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the index of the most likely intent and its probability in thousandths. Ties go to
    /// the lowest index.
    pub(crate) fn predict_index(&self, text: &NormalizedText) -> Option<(usize, u16)> {
        let mut features = count(text);
        if features.is_empty() {
            return None;
        }
        apply_tf_idf(&mut features, &self.idf);
        let mut probabilities = vec![0.0; self.names.len()];
        score(&self.weights, &features, &mut probabilities);
        let mut best = 0;
        for (intent, probability) in probabilities.iter().enumerate() {
            if *probability > probabilities[best] {
                best = intent;
            }
        }
        // The probability is between 0 and 1, so the cast cannot overflow.
        Some((best, (probabilities[best] * 1_000.0) as u16))
    }
}

impl std::fmt::Debug for IntentModel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Intents").field("names", &self.names).finish_non_exhaustive()
    }
}

/// Computes the smoothed inverse document frequency of each feature hash bucket. It is 1 for a
/// feature that occurs in every phrase.
fn idf(examples: &[Example]) -> Vec<f32> {
    let mut phrases_with = vec![0.0_f32; BUCKETS];
    for (bucket, _) in examples.iter().flat_map(|(_, features)| features) {
        phrases_with[*bucket as usize] += 1.0;
    }
    let phrases = examples.len() as f32;
    let idf = |with: f32| 1.0 + libm::logf((1.0 + phrases) / (1.0 + with));
    phrases_with.into_iter().map(idf).collect()
}

/// Converts counts to L2-normalized TF-IDF weights, so that long and short texts carry equal
/// weight.
fn apply_tf_idf(features: &mut [(u32, f32)], idf: &[f32]) {
    let mut squares = 0.0;
    for (bucket, count) in features.iter_mut() {
        *count = count.sqrt() * idf[*bucket as usize];
        squares += *count * *count;
    }
    let length = squares.sqrt();
    for (_, weight) in features {
        *weight /= length;
    }
}

/// Computes the probability of each intent as the softmax of its score.
fn score(weights: &[f32], features: &[(u32, f32)], probabilities: &mut [f32]) {
    probabilities.fill(0.0);
    for (bucket, value) in features {
        let weights = &weights[*bucket as usize * probabilities.len()..];
        for (probability, weight) in probabilities.iter_mut().zip(weights) {
            *probability += weight * value;
        }
    }
    let highest = probabilities.iter().copied().fold(f32::MIN, f32::max);
    let mut sum = 0.0;
    for probability in probabilities.iter_mut() {
        *probability = libm::expf(*probability - highest);
        sum += *probability;
    }
    for probability in probabilities {
        *probability /= sum;
    }
}

/// Fits the weights to the examples by stochastic gradient descent.
fn gradient_descent(examples: &mut [Example], intents: usize) -> Vec<f32> {
    let mut weights = vec![0.0_f32; BUCKETS * intents];
    // AdaGrad's sum of squared gradients per weight. It starts above zero to avoid division by
    // zero.
    let mut squared_gradients = vec![1e-6_f32; BUCKETS * intents];
    let mut errors = vec![0.0_f32; intents];
    let mut random = SEED;
    for _ in 0..EPOCHS {
        shuffle(examples, &mut random);
        for (intent, features) in examples.iter() {
            score(&weights, features, &mut errors);
            errors[*intent] -= 1.0;
            for (bucket, value) in features {
                let first = *bucket as usize * intents;
                let weights = &mut weights[first..first + intents];
                let squared_gradients = &mut squared_gradients[first..first + intents];
                for ((weight, squared_gradients), error) in
                    weights.iter_mut().zip(squared_gradients).zip(&errors)
                {
                    let gradient = error * value;
                    *squared_gradients += gradient * gradient;
                    *weight -= LEARNING_RATE * gradient / squared_gradients.sqrt();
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
