//! Ordered classification rules over a contact's keywords, patterns, intent, channel and history.
//! The first matching rule wins.
//!
//! Rules are compiled once, and a text is scanned once for the keywords of all rules. Errors
//! identify the rule and the position in it. Rules carry no action: the caller maps a rule's index
//! to its outcome.

use aho_corasick::AhoCorasick;
use regex::Regex;

use crate::intents::IntentPrediction;
use crate::normalize::{NormalizedText, is_spaced};
use crate::pattern::{PatternError, compile};
use crate::word_boundary::encode_text;

/// Maximum number of rules, chosen so that a rule set stays reviewable.
const RULES_MAX: usize = 1_000;
/// Maximum number of keywords across all rules.
const KEYWORDS_MAX: usize = 10_000;
/// Maximum length of a keyword, in characters.
const KEYWORD_CHARS_MAX: usize = 64;
/// Maximum number of patterns, each of which is searched separately. A typical pattern takes 0.2 µs
/// per message, and a deliberately slow one takes 4 ms on the longest text. Each may use up to 512
/// KiB of memory.
const PATTERNS_MAX: usize = 100;

/// The default minimum confidence for an intent prediction, in thousandths.
const DEFAULT_CONFIDENCE_PERMILLE: u16 = 800;

/// The conditions that a contact must all meet. An empty condition is always met, so a rule with no
/// conditions matches every contact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The first message must contain one of these keywords. English keywords match whole words, or
    /// prefixes if they end in `*` (`refund*`). Chinese keywords match anywhere. Matching ignores
    /// case, character width and the difference between traditional and simplified characters.
    pub keywords: Vec<String>,
    /// The first message must match this regular expression, after the same normalization as for
    /// keywords. `\b` matches wherever a keyword may start or end.
    pub pattern: Option<String>,
    /// The predicted intent of the first message must be one of these.
    pub intents: Vec<String>,
    /// The minimum confidence of the predicted intent, in thousandths. Defaults to 800. Below it,
    /// the contact falls through to later rules.
    pub confidence_permille: u16,
    /// The contact must arrive on one of these channels.
    pub channels: Vec<String>,
    /// The customer must have had these recent conversations.
    pub recent: Option<HistoryCondition>,
}

/// A condition on the customer's previous conversations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryCondition {
    /// The minimum number of matching conversations.
    pub count_min: usize,
    /// Only conversations that ended at most this many milliseconds ago count.
    pub within_ms: u64,
    /// Only conversations with this topic count. `None` accepts any topic.
    pub topic: Option<String>,
}

/// The input to classification: what is known when a customer's first message arrives.
#[derive(Debug, Clone, Copy)]
pub struct Contact<'a> {
    /// The customer's first message.
    pub text: &'a NormalizedText,
    /// The predicted intent of the message, if an intent model was run.
    pub prediction: Option<IntentPrediction<'a>>,
    /// The channel that the message arrived on.
    pub channel: &'a str,
    /// The customer's previous conversations.
    pub history: &'a [PastConversation<'a>],
}

/// One of the customer's previous conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PastConversation<'a> {
    /// The topics of the conversation.
    pub topics: &'a [&'a str],
    /// Milliseconds since the conversation ended.
    pub ended_ago_ms: u64,
}

/// The reason that a rule failed to compile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The pattern is not a valid regular expression, or is too large.
    #[error("rule {rule}, column {column} of its pattern: {fault}")]
    Pattern {
        /// The 1-based index of the rule.
        rule: usize,
        /// The 1-based column in the pattern, in characters.
        column: usize,
        /// A description of the error.
        fault: String,
    },
    /// A keyword is empty or too long.
    #[error(
        "rule {rule}: keyword {keyword:?} has {chars} characters, expected 1 to {KEYWORD_CHARS_MAX}"
    )]
    Keyword {
        /// The 1-based index of the rule.
        rule: usize,
        /// The keyword as written, truncated to the maximum length.
        keyword: String,
        /// The length of the keyword in characters, after normalization.
        chars: usize,
    },
    /// The rule set exceeds the limit on rules, keywords or patterns.
    #[error(
        "rule {rule} exceeds the limit of {RULES_MAX} rules, {KEYWORDS_MAX} keywords and \
         {PATTERNS_MAX} patterns"
    )]
    TooMany {
        /// The 1-based index of the first rule over the limit.
        rule: usize,
    },
}

/// A compiled, ordered list of rules.
#[derive(Debug, Clone)]
pub struct RuleSet {
    rules: Vec<(Rule, Option<Regex>)>,
    /// Searches for the keywords of all rules in one pass. `None` if there are no keywords.
    keyword_matcher: Option<AhoCorasick>,
    /// Details of each keyword, indexed by its Aho-Corasick pattern ID.
    keywords: Vec<Keyword>,
}

#[derive(Debug, Clone, Copy)]
struct Keyword {
    /// The index of the rule that the keyword belongs to.
    rule: usize,
    /// Whether a match must start (or, for `ends_word`, end) at a word boundary.
    starts_word: bool,
    ends_word: bool,
}

impl Default for Rule {
    fn default() -> Self {
        Self {
            keywords: Vec::new(),
            pattern: None,
            intents: Vec::new(),
            confidence_permille: DEFAULT_CONFIDENCE_PERMILLE,
            channels: Vec::new(),
            recent: None,
        }
    }
}

impl<'a> Contact<'a> {
    /// Creates a contact that has only a first message, with no intent, channel or history.
    pub fn new(text: &'a NormalizedText) -> Self {
        Self { text, prediction: None, channel: "", history: &[] }
    }
}

impl RuleSet {
    /// Compiles the rules. Earlier rules take precedence.
    pub fn compile(rules: impl IntoIterator<Item = Rule>) -> Result<Self, RuleError> {
        let mut compiled = Vec::new();
        let mut keywords = Vec::new();
        let mut words = Vec::new();
        let mut patterns = 0;
        for (index, rule) in rules.into_iter().enumerate() {
            let number = index + 1;
            patterns += usize::from(rule.pattern.is_some());
            let full = words.len() + rule.keywords.len() > KEYWORDS_MAX;
            if index == RULES_MAX || full || patterns > PATTERNS_MAX {
                return Err(RuleError::TooMany { rule: number });
            }
            for keyword in &rule.keywords {
                let (word, keyword) = parse_keyword(keyword, index)?;
                words.push(word);
                keywords.push(keyword);
            }
            let pattern = rule.pattern.as_deref().map(compile).transpose();
            let pattern = pattern.map_err(|PatternError { column, message }| {
                RuleError::Pattern { rule: number, column, fault: message }
            })?;
            compiled.push((rule, pattern));
        }
        // This should not fail, because the number and length of keywords are bounded.
        let keyword_matcher =
            AhoCorasick::new(&words).map_err(|_| RuleError::TooMany { rule: compiled.len() })?;
        Ok(Self {
            rules: compiled,
            keyword_matcher: (!words.is_empty()).then_some(keyword_matcher),
            keywords,
        })
    }

    /// Returns the 0-based index of the first matching rule, or `None` if the caller should apply
    /// its default.
    pub fn first_match(&self, contact: &Contact<'_>) -> Option<usize> {
        self.all_matches(contact).next()
    }

    /// Returns the 0-based indexes of all matching rules, in order.
    pub fn all_matches<'a>(&'a self, contact: &'a Contact<'a>) -> impl Iterator<Item = usize> + 'a {
        let text = contact.text.as_str();
        let keyword_hits = self.keyword_hits(text);
        let encoded = encode_text(text);
        let rules = self.rules.iter().enumerate();
        rules.filter_map(move |(index, (rule, pattern))| {
            let is_match = (rule.keywords.is_empty() || keyword_hits[index])
                && rule.matches_context(contact)
                && pattern.as_ref().is_none_or(|one| one.is_match(&encoded));
            is_match.then_some(index)
        })
    }

    /// Returns, for each rule, whether `text` contains one of its keywords.
    fn keyword_hits(&self, text: &str) -> Vec<bool> {
        let mut keyword_hits = vec![false; self.rules.len()];
        let Some(keyword_matcher) = &self.keyword_matcher else {
            return keyword_hits;
        };
        for found in keyword_matcher.find_overlapping_iter(text) {
            let keyword = self.keywords[found.pattern().as_usize()];
            let before = text[..found.start()].chars().next_back();
            let after = text[found.end()..].chars().next();
            let inside_word = (keyword.starts_word && before.is_some_and(is_spaced))
                || (keyword.ends_word && after.is_some_and(is_spaced));
            keyword_hits[keyword.rule] |= !inside_word;
        }
        keyword_hits
    }
}

impl Rule {
    /// Returns true if the channel, intent and history conditions are met.
    fn matches_context(&self, contact: &Contact<'_>) -> bool {
        let one_of = |texts: &[String], text: &str| texts.iter().any(|known| known == text);
        let intent_matches = |prediction: &IntentPrediction<'_>| {
            prediction.confidence_permille >= self.confidence_permille
                && one_of(&self.intents, prediction.intent)
        };
        (self.channels.is_empty() || one_of(&self.channels, contact.channel))
            && (self.intents.is_empty() || contact.prediction.as_ref().is_some_and(intent_matches))
            && self.recent.as_ref().is_none_or(|recent| recent.is_match(contact.history))
    }
}

impl HistoryCondition {
    fn is_match(&self, history: &[PastConversation<'_>]) -> bool {
        let counts = |past: &&PastConversation<'_>| {
            past.ended_ago_ms <= self.within_ms
                && self.topic.as_ref().is_none_or(|topic| past.topics.contains(&topic.as_str()))
        };
        history.iter().filter(counts).count() >= self.count_min
    }
}

/// Parses a keyword into its normalized search string and its word boundary requirements.
fn parse_keyword(written: &str, rule: usize) -> Result<(String, Keyword), RuleError> {
    let whole = types::text::trim(written);
    let stem = whole.strip_suffix(['*', '＊']).unwrap_or(whole);
    let text = NormalizedText::new(stem);
    let word = text.as_str();
    let chars = word.chars().count();
    if !(1..=KEYWORD_CHARS_MAX).contains(&chars) {
        return Err(RuleError::Keyword {
            rule: rule + 1,
            keyword: written.chars().take(KEYWORD_CHARS_MAX).collect(),
            chars,
        });
    }
    let keyword = Keyword {
        rule,
        starts_word: word.starts_with(is_spaced),
        ends_word: word.ends_with(is_spaced) && stem.len() == whole.len(),
    };
    Ok((word.to_owned(), keyword))
}
