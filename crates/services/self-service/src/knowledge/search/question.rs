//! Splits a message into clauses, and recognizes a follow-up to the message before it.
//!
//! These rules do not depend on the articles, so a message can be embedded before it is searched for.

use fulltext::words;
use types::text::{fold, simplified};

use crate::knowledge::search::wording::{is_frame, is_separator, is_stop_word, is_unspaced, plain};

/// A bot passes on a little over 2,048 bytes, and the question is usually at their end.
const MESSAGE_CHARS_MAX: usize = 2_100;
/// Each clause costs a search, so those in the middle of a longer message are combined.
const CLAUSES_MAX: usize = 8;
const OPENING_CLAUSES: usize = 3;
const CLAUSE_ENDS: &str = ",;!?\n，。；！？";
/// How many earlier messages a follow-up is read with, if they are follow-ups too.
const CONTEXT_MESSAGES_MAX: usize = 3;
/// A message with more words about its subject can be understood alone.
const FOLLOW_UP_SUBJECT_MAX: usize = 2;

/// How a message that continues the one before it begins.
const OPENINGS: &str = "and|but|also|what about|how about|what if|even|for|to|with|without|by|in|\
    from|i mean|i meant|und|aber|auch|für|nach|mit|那|还有|如果|要是";
/// What stands for the subject of the message before.
const REFERENCES: &str = "it|its|that|this|them|they|those|these|one|ones|instead|too|\
    es|das|dafür|damit|davon|它|这个|那个|这样|呢";
/// Expressions in which such a word stands for nothing.
const IDIOMS: [&str; 4] = [" is it possible ", " would it be ", " gibt es ", " ist es möglich "];
/// What can be asked about any subject, in its [`plain`] form.
const PROPERTIES: &str = "cost|fee|free|extra|arrive|happen|use|usually|exactly|kosten|\
    多少钱|多少|多久|收费|费用|免费|哪里|怎么办|为什么|能到|到账|需要";

/// Returns the part of a message that is read.
pub(crate) fn beginning(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS_MAX).collect()
}

/// Returns the clauses of a message, without those that are mere courtesies.
pub(crate) fn clauses(message: &str) -> Vec<String> {
    let parts = message.split_inclusive(|mark| CLAUSE_ENDS.contains(mark));
    let parts = parts.flat_map(|part| part.split_inclusive(". ")).map(str::trim);
    let has_content =
        |part: &&str| words(&plain(part)).iter().any(|word| !is_stop_word(&word.term));
    let mut parts = Vec::from_iter(parts.filter(has_content).map(str::to_owned));
    if parts.is_empty() {
        return vec![message.to_owned()];
    }
    if parts.len() > CLAUSES_MAX {
        let middle = OPENING_CLAUSES..=OPENING_CLAUSES + parts.len() - CLAUSES_MAX;
        let combined = Vec::from_iter(parts.drain(middle)).join(" ");
        parts.insert(OPENING_CLAUSES, combined);
    }
    parts
}

/// Returns true if a clause is marked as a question.
pub(crate) fn is_asking(clause: &str) -> bool {
    clause.ends_with(['?', '？'])
}

/// Returns the number of words that say what a text is about. Two Chinese characters count as one.
pub(crate) fn subject_size(text: &str) -> usize {
    let mut text = plain(text);
    let mut properties = Vec::new();
    for property in PROPERTIES.split('|') {
        if is_unspaced(property) {
            text = text.replace(property, " ");
        } else {
            properties.extend(words(property));
        }
    }
    let mut subject = words(&text);
    subject.retain(|word| {
        !is_stop_word(&word.term) && !is_frame(&word.term) && !properties.contains(word)
    });
    let (unspaced, spaced): (Vec<_>, Vec<_>) =
        subject.iter().partition(|word| is_unspaced(&word.term));
    let characters = unspaced.iter().filter(|word| word.term.chars().count() == 1);
    spaced.len() + characters.count().div_ceil(2)
}

/// Returns true if a message has no subject, or a short one and a word that refers to another.
fn is_follow_up(message: &str) -> bool {
    let folded = String::from_iter(fold(message.chars()).map(simplified));
    let said = folded.split(is_separator).filter(|word| !word.is_empty());
    let said = Vec::from_iter(said.skip_while(|word| is_acknowledgment(word))).join(" ");
    let said = IDIOMS.iter().fold(format!(" {said} "), |said, idiom| said.replace(idiom, " _ "));
    let delimited =
        |phrase: &str| if is_unspaced(phrase) { phrase.to_owned() } else { format!(" {phrase} ") };
    let begins = |opening| said.trim_start().starts_with(delimited(opening).trim_start());
    let refers_back = OPENINGS.split('|').any(begins)
        || REFERENCES.split('|').any(|reference| said.contains(&delimited(reference)));
    subject_size(message) <= if refers_back { FOLLOW_UP_SUBJECT_MAX } else { 0 }
}

fn is_acknowledgment(word: &str) -> bool {
    matches!(word, "ok" | "okay" | "thanks" | "yes" | "no" | "danke" | "好" | "好的" | "谢谢")
}

/// Returns the earlier messages that a follow-up is about, or `None` if a message stands alone.
/// `previous` has a message on each line, with the latest one last.
pub(crate) fn context(message: &str, previous: &str) -> Option<String> {
    if previous.is_empty() || !is_follow_up(message) {
        return None;
    }
    let mut context = Vec::new();
    for earlier in previous.lines().rev().take(CONTEXT_MESSAGES_MAX).map(beginning) {
        // An earlier follow-up without a subject has asked about another property.
        if subject_size(&earlier) > 0 {
            let is_complete = !is_follow_up(&earlier);
            context.insert(0, earlier);
            if is_complete {
                break;
            }
        }
    }
    (!context.is_empty()).then(|| context.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn courtesies_are_no_clauses() {
        let message =
            "Good morning, sorry to bother you. My parcel is late! Where is it?\nMany thanks";
        assert_eq!(clauses(message), ["My parcel is late!", "Where is it?"]);
        assert_eq!(clauses("你好，在吗？怎么开发票，谢谢"), ["怎么开发票，"]);
        assert_eq!(clauses("hello"), ["hello"]);
        assert_eq!(clauses(&"lamp, ".repeat(100)).len(), CLAUSES_MAX);
    }

    #[test]
    fn only_a_follow_up_has_a_context() {
        let follow_ups = "how long does it take?|how much?|ok and for children?|can I cancel it|\
            what about Norway|要多久？|那儿童呢";
        for message in follow_ups.split('|') {
            assert_eq!(context(message, "pets\nrefunds").as_deref(), Some("refunds"), "{message}");
        }
        let others = "How do I reset my password?|is it possible to pay cash|怎么开发票|\
            my lamp came broken and I want to swap it";
        for message in others.split('|') {
            assert_eq!(context(message, "refunds"), None, "{message}");
        }
        let earlier = "refunds\nDo you ship abroad?\nand to Norway?\nhow much?";
        assert_eq!(context("how long?", earlier).unwrap(), "Do you ship abroad?\nand to Norway?");
    }
}
