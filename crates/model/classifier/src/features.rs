//! Feature extraction for intent classification, using the hashing trick.
//!
//! The features of a text are identical on every machine, and their number is linear in its length.
//! The weights of the hash buckets are learned in `intents`.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::normalize::{NormalizedText, is_spaced, is_unspaced};

/// Base-2 logarithm of the number of hash buckets. 10,000 questions yield about 25,000 features,
/// and 4 or 16 times as many buckets gave the same accuracy.
const BUCKET_BITS: u32 = 16;
/// The number of hash buckets.
pub(crate) const BUCKETS: usize = 1 << BUCKET_BITS;
/// Length of a character n-gram. N-grams let `refund` match `refunded` and tolerate typos.
const NGRAM_CHARS: usize = 4;

/// The feature type, used as the hash seed so that a word and an identical n-gram hash differently.
#[derive(Clone, Copy)]
enum FeatureKind {
    Word = 1,
    Bigram,
    CharNgram,
}

/// Returns the sorted `(bucket, count)` pairs for the words, word bigrams and character n-grams of
/// `text`. In scripts written without spaces, each character counts as a word.
pub(crate) fn count(text: &NormalizedText) -> Vec<(u32, f32)> {
    let mut buckets = Vec::new();
    let mut previous_hash = 0;
    let mut word = String::new();
    // The appended space terminates the last word.
    for letter in text.as_str().chars().chain([' ']) {
        if is_spaced(letter) {
            word.push(letter);
            continue;
        }
        if letter == '\'' && !word.is_empty() {
            continue; // `can't` is often typed as `cant`.
        }
        if !word.is_empty() {
            previous_hash = add_word(&mut buckets, &word, previous_hash);
            add_char_ngrams(&mut buckets, &word);
            word.clear();
        }
        if is_unspaced(letter) {
            previous_hash = add_word(&mut buckets, letter.encode_utf8(&mut [0; 4]), previous_hash);
        }
    }
    buckets.sort_unstable();
    let mut counted: Vec<(u32, f32)> = Vec::with_capacity(buckets.len());
    for bucket in buckets {
        match counted.last_mut() {
            Some((last, count)) if *last == bucket => *count += 1.0,
            _ => counted.push((bucket, 1.0)),
        }
    }
    counted
}

/// Adds a word and its bigram with the previous word. Returns the word's hash, for the next bigram.
fn add_word(buckets: &mut Vec<u32>, word: &str, previous_hash: u64) -> u64 {
    let hash = xxh3_64_with_seed(word.as_bytes(), FeatureKind::Word as u64);
    buckets.push(bucket(hash));
    if previous_hash != 0 {
        let pair = [previous_hash.to_le_bytes(), hash.to_le_bytes()].concat();
        buckets.push(bucket(xxh3_64_with_seed(&pair, FeatureKind::Bigram as u64)));
    }
    hash
}

/// Adds the character n-grams of a word, including boundary markers. For example, `card` yields
/// `<car`, `card` and `ard>`.
fn add_char_ngrams(buckets: &mut Vec<u32>, word: &str) {
    let padded = format!("<{word}>");
    let starts: Vec<usize> =
        padded.char_indices().map(|(at, _)| at).chain([padded.len()]).collect();
    for part in starts.windows(NGRAM_CHARS + 1) {
        let part = &padded.as_bytes()[part[0]..part[NGRAM_CHARS]];
        buckets.push(bucket(xxh3_64_with_seed(part, FeatureKind::CharNgram as u64)));
    }
}

fn bucket(hash: u64) -> u32 {
    // Keeps only the top 16 bits, so the cast is lossless.
    (hash >> (u64::BITS - BUCKET_BITS)) as u32
}
