//! Recognizes the few intents that every bot handles itself, in all of its languages.
//!
//! A classifier labels each clause of a message. It has only seen [`crate::bots::understanding::phrases`], so its label
//! counts only if the clause also consists mostly of words from that label's examples.
//!
//! Invariant: a message with a clause that is not understood is never a yes, a no or thanks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use classifier::{IntentModel, NormalizedText};
use kit::wording::locales;
use types::text::{fold, simplified};

use crate::bots::understanding::phrases::{
    self, clauses, consist_of, has, section, strip_end, strip_start,
};
use crate::bots::understanding::recognize::is_mistyped;

/// What a message is, other than a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    Person,
    Anger,
    Greeting,
    Yes,
    No,
    Thanks,
    Orders,
    /// The customer needs a moment, or announces another question.
    Wait,
    /// The customer gives up, which neither accepts an answer nor asks for another one.
    Leaving,
}

/// The sections with examples, and the label that each one trains.
const EXAMPLES: [(&str, &str); 10] = [
    ("other", "other"),
    ("person", "person"),
    ("anger", "anger"),
    ("orders", "orders"),
    ("greeting", "greeting"),
    ("yes", "yes"),
    ("confirm", "yes"),
    ("thanks", "yes"),
    ("no", "no"),
    ("decline", "no"),
];
const QUESTION_MARKS: [char; 4] = ['?', '？', '¿', '؟'];

struct Recognizer {
    model: IntentModel,
    /// The label of each example.
    examples: BTreeMap<String, &'static str>,
    /// The words of each label's examples.
    vocabulary: BTreeSet<(&'static str, &'static str)>,
}

static RECOGNIZER: LazyLock<Recognizer> = LazyLock::new(|| {
    let mut examples = BTreeMap::new();
    let mut vocabulary = BTreeSet::new();
    for (name, label) in EXAMPLES {
        for phrase in section(name) {
            examples.insert(phrase.join(" "), label);
            vocabulary.extend(phrase.iter().map(|word| (label, word.as_str())));
        }
    }
    let pairs = examples.iter().map(|(example, label)| (*label, example.as_str()));
    let model = IntentModel::train(pairs).expect("the tests train on the same phrases");
    Recognizer { model, examples, vocabulary }
});

impl Recognizer {
    /// Returns the label of a clause, unless it is in doubt.
    fn label(&self, words: &[String]) -> Option<&str> {
        let text = words.join(" ");
        if let Some(label) = self.examples.get(&text) {
            return Some(label);
        }
        let prediction = self.model.predict(&NormalizedText::new(&text))?;
        let label = prediction.intent;
        // A request names things that no example has. A short reply does not.
        let (confidence_permille_min, known_percent_min) = match label {
            "anger" => (800, 50),
            "person" => (800, 65),
            "orders" => (700, 60),
            "greeting" => (600, 100),
            _ => (600, 80),
        };
        let known = words.iter().filter(|word| self.knows(label, word));
        let is_familiar = known.count() * 100 >= words.len() * known_percent_min;
        let is_confident = prediction.confidence_permille >= confidence_permille_min;
        (is_confident && is_familiar && self.is_plausible(label, words)).then_some(label)
    }

    fn knows(&self, label: &str, word: &str) -> bool {
        self.vocabulary.contains(&(label, word))
    }

    /// Returns false if a label rests only on common words, or if a word contradicts it.
    fn is_plausible(&self, label: &str, words: &[String]) -> bool {
        match label {
            "orders" => has(words, "purchases"),
            "no" => !has(words, "purchases"),
            "anger" => words.iter().any(|word| {
                EXAMPLES.iter().all(|(_, other)| self.knows(other, word) == (*other == label))
            }),
            "yes" => {
                let is_asking = has(words, "asking");
                let mut unknown = words.iter().filter(|word| !self.knows(label, word));
                !has(words, "contrast")
                    && !unknown.any(|word| is_asking || self.knows("anger", word))
            }
            _ => true,
        }
    }
}

/// Folds case, width and Chinese script, and separates the words by single spaces.
pub(crate) fn normalize(text: &str) -> String {
    let folded: String = fold(text.chars()).map(simplified).collect();
    let words = folded.split(|letter: char| !letter.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

/// Returns true if normalized words are the text with this key in any language.
pub(crate) fn is_translation(words: &str, key: &'static str) -> bool {
    locales::languages().into_iter().any(|tag| normalize(locales::text(tag, key)) == words)
}

/// Returns the intent of a message, or `None` for a question and for anything else.
pub(crate) fn of(text: &str) -> Option<Intent> {
    let is_leaving = consist_of(&phrases::words(text), "leaving", &["filler", "okay", "thanks"]);
    match of_clauses(text) {
        // Every reply offers a person as choice 0, and each line may be a message of its own.
        _ if text.lines().any(|line| normalize(line) == "0") => Some(Intent::Person),
        _ if is_leaving => Some(Intent::Leaving),
        pleased @ Some(Intent::Yes | Intent::Thanks) => pleased,
        _ if is_shouting(text) => Some(Intent::Anger),
        intent => intent,
    }
}

fn of_clauses(text: &str) -> Option<Intent> {
    let text = text.replace('👍', ", ok,").replace('🙏', ", thanks,").replace('👎', ", no,");
    let clauses = clauses(&text).filter(|clause| clause.contains(phrases::is_letter));
    let (clauses, mut intents): (Vec<_>, Vec<_>) =
        clauses.map(|clause| (clause, of_clause(clause))).unzip();
    let is_topic = |intent: &Option<Intent>| matches!(intent, None | Some(Intent::Orders));
    // Before a question, "hi support team" and "can someone help me" are only polite.
    let last_topic = intents.iter().rposition(is_topic).unwrap_or_default();
    for (clause, intent) in clauses.iter().zip(&mut intents).take(last_topic) {
        if *intent == Some(Intent::Person)
            && consist_of(&phrases::words(clause), "opening", &["addressing"])
        {
            *intent = Some(Intent::Greeting);
        }
    }
    let first_of =
        |ranked: &[Intent]| ranked.iter().copied().find(|intent| intents.contains(&Some(*intent)));
    if let Some(urgent) = first_of(&[Intent::Anger, Intent::Person]) {
        return Some(urgent);
    }
    let topics = clauses.iter().zip(&intents).filter(|(_, intent)| is_topic(intent));
    let topics = Vec::from_iter(topics);
    let Some(((_, last), before)) = topics.split_last() else {
        use Intent::{Greeting, No, Thanks, Wait, Yes};
        return first_of(&[No, Wait, Yes, Thanks, Greeting]);
    };
    // Statements can lead up to a question about an order, or the clauses can form one together.
    let is_led_up_to = last.is_some() && !before.iter().any(|(clause, _)| is_question(clause));
    let whole = String::from_iter(topics.iter().map(|(clause, _)| **clause));
    (is_led_up_to || of_clause(&whole) == Some(Intent::Orders)).then_some(Intent::Orders)
}

fn of_clause(clause: &str) -> Option<Intent> {
    let mut words = phrases::words(clause);
    for word in words.iter_mut().filter(|word| word.contains(char::is_numeric)) {
        "0".clone_into(word);
    }
    words.dedup_by(|word, previous| word == "0" && previous == "0");
    if consist_of(&words, "wait", &["okay", "confirm", "polite", "thanks"]) {
        return Some(Intent::Wait);
    }
    // The classifier does not weigh a negation.
    if let Some(is_wanted) = summons_staff(&words) {
        return is_wanted.then_some(Intent::Person);
    }
    if is_call_for_person(clause) || has_request_for_person(clause) {
        return Some(Intent::Person);
    }
    match RECOGNIZER.label(&words)? {
        "person" => Some(Intent::Person),
        "anger" => Some(Intent::Anger),
        "orders" => Some(Intent::Orders),
        "greeting" => Some(Intent::Greeting),
        _ if clause.contains(QUESTION_MARKS) || clause.contains(char::is_numeric) => None,
        "yes" if has(&words, "thanks") => Some(Intent::Thanks),
        "yes" => Some(Intent::Yes),
        "no" => Some(Intent::No),
        _ => None,
    }
}

/// Returns true for "agent now pls", also beside a reference. The number in "1 person" is too short
/// to be one.
fn is_call_for_person(clause: &str) -> bool {
    let is_reference =
        |token: &str| token.is_ascii() && token.len() >= 5 && token.contains(char::is_numeric);
    let rest = Vec::from_iter(clause.split_whitespace().filter(|token| !is_reference(token)));
    consist_of(&phrases::words(&rest.join(" ")), "person", &["urging", "polite"])
}

/// Returns true if a request for a person stands beside a conjunction or a reference. One or two
/// words are not enough, as in "the hours of sales and customer service".
fn has_request_for_person(clause: &str) -> bool {
    let tokens = clause.split_whitespace();
    let tokens = tokens.map(|token| if token.contains(char::is_numeric) { "0" } else { token });
    let words = phrases::words(&Vec::from_iter(tokens).join(" "));
    let is_break = |word: &String| word == "0" || has(std::slice::from_ref(word), "joining");
    let parts = words.split(is_break).map(|part| strip_end(part, "regarding").unwrap_or(part));
    // A fragment such as "I would like" resembles the examples, but contains none of them.
    let mut parts = parts.filter(|part| (3..words.len()).contains(&part.len()));
    parts.any(|part| has(part, "person") && RECOGNIZER.label(part) == Some("person"))
}

/// Returns true if a verb asks for a person, whatever precedes it and despite a slip in the noun, as
/// in "idk just get me a humna". Returns false if it is negated, and `None` without such a verb.
fn summons_staff(words: &[String]) -> Option<bool> {
    if strip_noun(words, "staff").is_some_and(<[String]>::is_empty) {
        return Some(true);
    }
    let summons_at = |start: usize| {
        let (before, said) = words.split_at(start);
        let contacted = strip_start(said, "contacting")
            .and_then(|rest| strip_noun(rest, "staff").or_else(|| strip_noun(rest, "anyone")));
        let demanded = || strip_noun(strip_start(said, "demanding")?, "staff");
        // In "I need a person to sign for it", the person is not one of the staff.
        let is_complete = |rest: &[String]| {
            rest.is_empty()
                || consist_of(rest, "urging", &["polite"])
                || ["polite", "regarding", "joining", "decline"]
                    .iter()
                    .any(|name| strip_start(rest, name).is_some())
        };
        let is_wanted = || !ends_in_negation(before) || has(before, "insisting");
        contacted.or_else(demanded).is_some_and(is_complete).then(is_wanted)
    };
    (0..words.len()).filter_map(summons_at).max()
}

/// Removes a noun of a section from the start of `words`, with the words that describe it.
fn strip_noun<'a>(mut words: &'a [String], name: &str) -> Option<&'a [String]> {
    while let Some(rest) = strip_start(words, "describing") {
        words = rest;
    }
    let (first, rest) = words.split_first()?;
    let is_meant = |noun: &Vec<String>| matches!(&noun[..], [meant] if is_mistyped(first, meant));
    strip_start(words, name).or_else(|| section(name).iter().any(is_meant).then_some(rest))
}

/// Returns true for "I don't want to", and false for "I don't know".
fn ends_in_negation(mut words: &[String]) -> bool {
    while let Some(rest) = strip_end(words, "intending") {
        words = rest;
    }
    strip_end(words, "negating").is_some()
}

/// Returns true for a bare "ok", which does not say whether an answer has helped.
pub(crate) fn is_acknowledgment(text: &str) -> bool {
    consist_of(&phrases::words(text), "okay", &[])
}

/// Returns true for "no thanks, that's all", whose no declines more help.
pub(crate) fn is_farewell(text: &str) -> bool {
    let words = phrases::words(text);
    has(&words, "thanks") && consist_of(&words, "done", &["decline", "thanks", "okay"])
}

/// Returns the index that a text such as "the second one" names in a list of `count` entries.
pub(crate) fn position(text: &str, count: usize) -> Option<usize> {
    let words = phrases::words(text);
    let positions = [("first", 0), ("second", 1), ("third", 2), ("last", count.checked_sub(1)?)];
    let around = ["choosing", "confirm", "polite"];
    let (_, index) = positions.into_iter().find(|(name, _)| consist_of(&words, name, &around))?;
    // "One second" chooses nothing.
    (index < count && of(text) != Some(Intent::Wait)).then_some(index)
}

/// Returns true for a plain yes. It does not use the classifier, because a false yes changes a
/// customer's order: every word must belong to a listed yes, or to a courtesy after it.
pub(crate) fn is_confirmation(text: &str) -> bool {
    let is_plain = |character: char| {
        phrases::is_letter(character)
            || character.is_whitespace()
            || ".,!'’-。，！、،।\u{64b}".contains(character)
    };
    let words = phrases::words(text);
    let mut rest = words.as_slice();
    while !section("confirm").iter().any(|phrase| *phrase == rest) {
        let shorter = [strip_end(rest, "confirm"), strip_end(rest, "polite")];
        match shorter.into_iter().flatten().min_by_key(|shorter| shorter.len()) {
            Some(shorter) => rest = shorter,
            None => return false,
        }
    }
    text.chars().all(is_plain)
}

/// Returns true if a text asks something, with or without a question mark.
pub(crate) fn is_question(text: &str) -> bool {
    text.contains(QUESTION_MARKS) || has(&phrases::words(text), "asking")
}

/// Returns true for a refusal to give a value, such as "I don't have it". Unlike [`Intent::No`], it
/// excludes complaints such as "it does not work", which can be a value.
pub(crate) fn is_declining(text: &str) -> bool {
    let words = phrases::words(text);
    let is_negative = || of(text) == Some(Intent::No);
    let is_refusal = |phrase: &Vec<String>| {
        phrase.len() > 2 && phrases::contains(&words, phrase) && is_negative()
    };
    consist_of(&words, "decline", &["filler"]) || section("decline").iter().any(is_refusal)
}

/// Returns true if a statement without a number begins, after any fillers, with a phrase of a
/// section, and at most `rest_max` words follow it.
fn begins_with(text: &str, name: &str, rest_max: usize) -> bool {
    let words = phrases::words(text);
    let begins_at = |start: usize| {
        let (before, said) = words.split_at(start);
        let mut rests = section(name).iter().filter_map(|phrase| said.strip_prefix(&phrase[..]));
        rests.any(|rest| rest.len() <= rest_max)
            && (before.is_empty()
                || consist_of(before, "filler", &["okay"])
                || consist_of(before, "okay", &[]))
    };
    !text.contains(char::is_numeric) && !is_question(text) && (0..words.len()).any(begins_at)
}

/// Returns true if a text takes back a pending request, as "actually keep the old address" does.
pub(crate) fn is_withdrawal(text: &str) -> bool {
    let words = phrases::words(text);
    let is_unchanged = consist_of(&words, "unchanged", &["filler", "okay", "thanks", "leaving"]);
    (is_unchanged && !is_question(text))
        || begins_with(text, "keeping", 2)
        || of(text) == Some(Intent::Leaving)
}

/// Returns true if a reply puts off giving a value, as "let me ask my wife" does.
pub(crate) fn is_deferring(text: &str) -> bool {
    match of(text) {
        Some(Intent::Wait) => true,
        Some(Intent::Person | Intent::Anger) => false,
        _ => !text.contains('@') && begins_with(text, "deferring", 6),
    }
}

/// Returns true if a reply does not state a value, as in "same as my billing address".
pub(crate) fn is_evading(text: &str) -> bool {
    is_acknowledgment(text) || begins_with(text, "evading", 4)
}

/// Returns true for an exclamation in capitals, which a booking code or a name is not.
fn is_shouting(text: &str) -> bool {
    let capitals = text.chars().filter(|letter| letter.is_uppercase()).count();
    capitals >= 12 && text.contains('!') && !text.chars().any(char::is_lowercase)
}
