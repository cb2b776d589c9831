//! Recognizes a procedure from a few example requests, in competition with articles.
//!
//! Two or three examples are too few to train a classifier, so a message is compared with each of
//! them term by term. A wrong start costs little, because a change still needs a confirmation.

use std::cmp::Reverse;

use types::text::is_east_asian;

use crate::ArticleMatch;
use crate::bots::understanding::intent::{self, Intent};
use crate::bots::understanding::phrases;
use crate::bots::v1::Procedure;

/// The confidence from which a procedure starts, unless an article answers the message.
const START_PERCENT: u32 = 70;
/// The confidence from which it starts even then.
const CERTAIN_PERCENT: u32 = 85;
/// The confidence from which it is offered next to an article that answers the message.
const RIVAL_PERCENT: u32 = 60;
/// The confidence from which it is offered at all.
const SUGGEST_PERCENT: u32 = 35;
/// How far a procedure must be ahead of the next one to start.
const LEAD_PERCENT: u32 = 15;
const SUGGESTED_MAX: usize = 2;
/// These bound the work for a long message.
const TERMS_MAX: usize = 48;
const CLAUSES_MAX: usize = 24;

// The lists are normalized as by `intent::normalize`, and separated by spaces.
/// Words that do not say what a request is about.
const FILLERS: &str = "a an the my me i we our you your it its this that is are am was be been do \
    does did has have can could would will like want wanna need please to for of on in at with and \
    or so just now hi hello hey thanks thank d s m ll ve possible help how what \
    ich mein meine meinen meiner meines mir mich der die das den dem ein eine einen ist bitte \
    mochte möchte kann können sie wie zu für und hallo gern gerne \
    mi el la los las un una de del por favor quiero puedo es que \
    je j mon ma mes le les l du veux voudrais souhaite est vous plaît \
    il mio mia vorrei voglio per di o meu minha quero gostaria я мой мою моего хочу пожалуйста \
    我 的 了 吗 呢 吧 啊 请 帮 想 要 下 一 个 把 给 你 您 谢 麻 烦 这 那 能 可 以 是 好";
/// Words of a question about the rules, which an article answers.
const GENERAL: &str = "policy policies rules terms conditions fee fees cost costs charge deadline \
    long why happens if richtlinie bedingungen stornobedingungen gebühr gebühren kostet frist \
    lange warum política politique politica conditions frais правила условия \
    政策 规定 规则 条件 费用 收费 手续费 多久 为什么 如果 ポリシー 정책";
const NEGATIONS: &str = "not don didn never dont nicht kein keine no pas non não не 不 别 没";
/// Words that ask where an order is.
const WHEREABOUTS: &str = "where status track arrive wo dónde où dove onde где 哪";

/// A procedure that a message may ask for.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Candidate<'a> {
    pub(crate) procedure: &'a Procedure,
    /// The example request that is most like the message.
    pub(crate) example: &'a str,
    pub(crate) confidence_percent: u32,
}

/// What a bot does with a message.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Decision<'a> {
    Start(&'a Procedure),
    /// The customer chooses among these procedures and the articles.
    Suggest(Vec<&'a Procedure>),
    /// The message asks for no procedure.
    Articles,
}

/// Returns true if normalized words contain this word.
pub(crate) fn has_word(words: &str, word: &str) -> bool {
    if word.starts_with(is_east_asian) {
        words.contains(word)
    } else {
        format!(" {words} ").contains(&format!(" {word} "))
    }
}

/// Returns the words, or the letters of an unspaced script, without fillers and values.
fn terms(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for letter in text.chars() {
        if is_east_asian(letter) {
            spaced.extend([' ', letter, ' ']);
        } else {
            spaced.push(letter);
        }
    }
    let is_value = |word: &&str| word.contains(|sign: char| sign.is_numeric() || sign == '@');
    let words = Vec::from_iter(spaced.split_whitespace().filter(|word| !is_value(word)));
    let mut terms: Vec<String> = Vec::new();
    for word in intent::normalize(&words.join(" ")).split_whitespace() {
        let is_filler = FILLERS.split(' ').any(|filler| filler == word);
        if !is_filler && terms.len() < TERMS_MAX && !terms.iter().any(|term| term == word) {
            terms.push(word.to_owned());
        }
    }
    terms
}

/// Returns 1 for equal terms, less for another form of a word or a typing mistake, and else 0.
fn similarity(one: &str, other: &str) -> f32 {
    if one == other {
        return 1.0;
    }
    let shorter = one.chars().count().min(other.chars().count());
    let prefix = shared_length(one.chars(), other.chars());
    let is_form = (prefix >= 4 && prefix + 1 >= shorter) || prefix >= 6;
    if is_form || is_mistyped(one, other) { 0.85 } else { 0.0 }
}

fn shared_length(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(own, others)| own == others).count()
}

/// Returns true if two long words differ by at most one keystroke, which is not the first.
pub(crate) fn is_mistyped(one: &str, other: &str) -> bool {
    let lengths = [one.chars().count(), other.chars().count()];
    let longer = lengths[0].max(lengths[1]);
    let prefix = shared_length(one.chars(), other.chars());
    let suffix = shared_length(one.chars().rev(), other.chars().rev());
    let differing = longer.saturating_sub(prefix + suffix);
    let has_same_letters = one.chars().all(|letter| other.contains(letter));
    let is_swap = differing == 2 && lengths[0] == lengths[1] && has_same_letters;
    longer >= 5 && prefix >= 1 && (differing <= 1 || is_swap)
}

fn best_similarity<'a>(term: &str, others: impl IntoIterator<Item = &'a String>) -> f32 {
    others.into_iter().map(|other| similarity(term, other)).fold(0.0, f32::max)
}

/// Returns true if the message has one of the listed words, and no example has one.
fn differs_by(list: &str, text: &str, procedure: &Procedure) -> bool {
    let has_any = |text: &str| {
        let words = intent::normalize(text);
        list.split(' ').any(|word| has_word(&words, word))
    };
    has_any(text) && !procedure.examples.iter().any(|example| has_any(example))
}

pub(crate) fn is_negated(text: &str) -> bool {
    let words = intent::normalize(text);
    NEGATIONS.split(' ').any(|word| has_word(&words, word))
}

/// Returns true for a question about the state of an order, also after "Don't cancel my order".
fn is_order_question(text: &str) -> bool {
    if intent::of(text) == Some(Intent::Orders) {
        // "Order A-1002" only gives a value.
        return intent::is_question(text) || !text.contains(char::is_numeric);
    }
    let clauses = Vec::from_iter(phrases::clauses(text));
    let [first, .., last] = clauses.as_slice() else {
        return false;
    };
    let asked = intent::normalize(last);
    is_negated(first)
        && phrases::has(&phrases::words(first), "purchases")
        && WHEREABOUTS.split(' ').any(|word| has_word(&asked, word))
}

/// Puts the lookups whose examples are order questions ahead, whatever words they use.
fn prefer_order_lookups<'a>(procedures: &'a [Procedure], candidates: &mut Vec<Candidate<'a>>) {
    for procedure in procedures.iter().filter(|procedure| !procedure.changes) {
        let mut examples = procedure.examples.iter();
        let Some(example) = examples.find(|own| intent::of(own) == Some(Intent::Orders)) else {
            continue;
        };
        match candidates.iter_mut().find(|own| own.procedure.name == procedure.name) {
            Some(own) => own.confidence_percent = own.confidence_percent.max(CERTAIN_PERCENT),
            None => {
                candidates.push(Candidate {
                    procedure,
                    example,
                    confidence_percent: CERTAIN_PERCENT,
                });
            }
        }
    }
}

/// Returns false for a statement that shares no word with any example, such as a polite line.
fn matters(clause: &str, examples: &[Vec<Vec<String>>]) -> bool {
    let is_known = |term: &String| best_similarity(term, examples.iter().flatten().flatten()) > 0.0;
    intent::is_question(clause) || terms(clause).iter().any(is_known)
}

/// Returns the procedures that have something in common with a message, best first.
pub(crate) fn rank<'a>(procedures: &'a [Procedure], text: &str) -> Vec<Candidate<'a>> {
    let examples_of = |procedure: &Procedure| {
        Vec::from_iter(procedure.examples.iter().map(|example| terms(example)))
    };
    let examples = Vec::from_iter(procedures.iter().map(examples_of));
    let mut clauses = Vec::from_iter(phrases::clauses(text).take(CLAUSES_MAX));
    // A "not" before the request is about something else, but one after it can take it back.
    let request =
        String::from_iter(clauses.iter().copied().skip_while(|it| !matters(it, &examples)));
    clauses.retain(|clause| matters(clause, &examples));
    let said = terms(&clauses.join(" "));
    // A term that several procedures share, such as "order", says less about any of them.
    let weight = |term: &String| {
        let sharing = examples.iter().filter(|own| own.iter().any(|terms| terms.contains(term)));
        if sharing.take(2).count() > 1 { 0.6 } else { 1.0 }
    };
    let mut candidates = Vec::new();
    for (procedure, own) in procedures.iter().zip(&examples) {
        let known: f32 = said.iter().map(|term| best_similarity(term, own.iter().flatten())).sum();
        if known == 0.0 {
            continue;
        }
        let explained = known / said.len() as f32;
        let covered = |example: &Vec<String>| {
            let found = example.iter().map(|term| weight(term) * best_similarity(term, &said));
            let total: f32 = example.iter().map(weight).sum();
            // One word alone is weak evidence if the message says more.
            let strength = if example.len() == 1 { explained } else { 1.0 };
            strength * found.sum::<f32>() / total.max(f32::EPSILON)
        };
        let scores = own.iter().map(covered).map(|share| share * (50.0 + 50.0 * explained));
        let scored = scores.map(|score| score.round() as u32).zip(&procedure.examples);
        let Some((mut confidence_percent, example)) = scored.min_by_key(|pair| Reverse(pair.0))
        else {
            continue;
        };
        // "Where is my order?" has its words from "Where is my parcel?" and "Track my order".
        let word_count = said.iter().filter(|term| !term.starts_with(is_east_asian)).count();
        if word_count >= 2 && explained >= 1.0 {
            confidence_percent = confidence_percent.max(START_PERCENT);
        }
        if differs_by(GENERAL, &request, procedure) {
            confidence_percent /= 2;
        } else if differs_by(NEGATIONS, &request, procedure) {
            confidence_percent = confidence_percent.min(START_PERCENT - 1);
        }
        candidates.push(Candidate { procedure, example, confidence_percent });
    }
    if is_order_question(text) {
        prefer_order_lookups(procedures, &mut candidates);
    }
    candidates.sort_by_key(|candidate| Reverse(candidate.confidence_percent));
    candidates
}

/// Returns the procedure that a message asks for, unless an article fits it better.
pub(crate) fn requested<'a>(procedures: &'a [Procedure], text: &str) -> Option<&'a Procedure> {
    let best = rank(procedures, text).into_iter().next()?;
    (best.confidence_percent >= START_PERCENT).then_some(best.procedure)
}

pub(crate) fn is_request(procedures: &[Procedure], text: &str) -> bool {
    requested(procedures, text).is_some()
}

/// Returns true if a message is close enough to a procedure for that to be offered.
pub(crate) fn is_likely(procedures: &[Procedure], text: &str) -> bool {
    rank(procedures, text).first().is_some_and(|best| best.confidence_percent >= RIVAL_PERCENT)
}

/// Decides between the candidates and the articles, which answer from `threshold` percent.
pub(crate) fn decide<'a>(
    candidates: &[Candidate<'a>],
    articles: &[ArticleMatch],
    threshold: u32,
) -> Decision<'a> {
    let has_answer = articles.first().is_some_and(|best| best.confidence_percent >= threshold);
    let (start, suggest) = if has_answer {
        (CERTAIN_PERCENT, RIVAL_PERCENT)
    } else {
        (START_PERCENT, SUGGEST_PERCENT)
    };
    let Some(best) = candidates.first().filter(|best| best.confidence_percent >= suggest) else {
        return Decision::Articles;
    };
    let second = candidates.get(1).map_or(0, |second| second.confidence_percent);
    let is_only_exact = best.confidence_percent == 100 && second < 100;
    if is_only_exact || best.confidence_percent >= start.max(second + LEAD_PERCENT) {
        return Decision::Start(best.procedure);
    }
    let likely = candidates.iter().filter(|candidate| candidate.confidence_percent >= suggest);
    Decision::Suggest(likely.take(SUGGESTED_MAX).map(|candidate| candidate.procedure).collect())
}
