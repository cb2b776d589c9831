//! A customer's question, the articles that match it, and what a bot does with them.

/// A customer's question.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArticleQuery {
    /// The customer's channel account, whose residency limits where the text may be sent.
    pub account: String,
    /// The customer's ID on that account, whose erasure also deletes a failed search. May be empty.
    pub customer: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The question.
    pub text: String,
    /// The customer's question before it, which a follow-up is read with. May be empty.
    pub previous: String,
    /// The maximum number of matches.
    pub limit: usize,
    /// True if the question is to be listed among the failed searches when no match is confident.
    pub record_miss: bool,
}

/// A published public article that matches a question.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArticleMatch {
    /// The article's ID.
    pub id: String,
    /// Its title.
    pub title: String,
    /// Its body as plain text, with numbered steps on lines of their own.
    pub text: String,
    /// Its absolute URL in the help center.
    pub url: String,
    /// The estimated probability that it answers the question, from 0 to 100.
    pub confidence_percent: u32,
}

impl ArticleMatch {
    /// The confidence from which a bot answers, unless its settings say otherwise.
    pub const DEFAULT_THRESHOLD_PERCENT: u32 = 75;
    /// The sum of their confidences from which a bot offers the best matches.
    pub const OFFER_THRESHOLD_PERCENT: u32 = 22;
    /// The number of matches that a bot offers, at most.
    pub const OFFERED_MAX: usize = 3;

    /// Decides what a bot does with the confidences of a search's matches, best first.
    pub fn verdict(
        confidences: impl IntoIterator<Item = u32>,
        threshold_percent: u32,
    ) -> ArticleVerdict {
        let best = Vec::from_iter(confidences.into_iter().take(Self::OFFERED_MAX));
        if best.first().is_some_and(|first| *first >= threshold_percent) {
            ArticleVerdict::Answer
        } else if best.iter().sum::<u32>() >= Self::OFFER_THRESHOLD_PERCENT {
            ArticleVerdict::Offer(best.len())
        } else {
            ArticleVerdict::Nothing
        }
    }
}

/// What a bot does with the matches of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArticleVerdict {
    /// It answers with the first one.
    Answer,
    /// It lets the customer choose among this many, from the first one on.
    Offer(usize),
    /// None is likely enough to be shown.
    Nothing,
}
