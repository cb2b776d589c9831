//! Reads what a customer says about the values of a request that they have already given.

use crate::bots::stored::Call;
use crate::bots::understanding::phrases::{self, words};
use crate::bots::understanding::recognize::has_word;
use crate::bots::understanding::{fields, intent};
use crate::bots::v1::BotField;

// The lists are normalized as by `intent::normalize`, and separated by spaces.
/// Words that announce a correction.
const CORRECTING: &str = "sorry actually meant wrong oops instead correction falsch meinte \
    entschuldigung perdón pardon scusa desculpe извините 不对 错 抱歉 应该是";
/// Other words that can precede the corrected value.
const LEADING: &str = "yes no ok oh but i mean it s is should be make that please ja nein ich";
/// Further words that leave no doubt that the value after them replaces the old one.
const NEUTRAL: &str = "the my a for to use number one right correct wait rather typo its die der \
    ist sondern es non c est 是 对 不 错 了 抱 歉 应 该 改 成";
/// Words that can follow the corrected value.
const TRAILING: &str = "please instead sorry actually thanks bitte";
/// What rejects the old value when it directly precedes it.
const REJECTING: [&str; 4] = ["not ", "instead of ", "nicht ", "不是"];

/// The changes that a message makes to a call.
#[derive(Debug, Default)]
pub(crate) struct Correction {
    pub(crate) values: Vec<(String, String)>,
    /// The fields that it disputes without a usable value.
    pub(crate) disputed: Vec<String>,
}

pub(crate) fn is_announced(text: &str) -> bool {
    let said = intent::normalize(text);
    CORRECTING.split(' ').any(|word| has_word(&said, word))
}

/// Returns true if a text contains the label of a field, or a longer word of it.
pub(crate) fn names(text: &str, field: &BotField) -> bool {
    let said = intent::normalize(text);
    let label = intent::normalize(fields::label(field));
    label.split(' ').any(|word| word.len() >= 4 && has_word(&said, word))
}

/// Returns true if a text only says again what the call has, such as "Yes, cancel A-5001".
pub(crate) fn is_repetition(own: &[BotField], call: &Call, text: &str) -> bool {
    let is_repeated = |field: &BotField| {
        call.values.get(&field.name).is_some_and(|old| text.contains(old.as_str()))
    };
    own.iter().all(is_repeated) && !is_announced(text) && !phrases::has(&words(text), "contrast")
}

/// Returns the runs of letters and digits in a value, such as "A-0" for "MT-1002".
fn shape(value: &str) -> Vec<char> {
    let class = |sign: char| match sign {
        _ if sign.is_numeric() => '0',
        _ if sign.is_alphabetic() => 'A',
        _ => sign,
    };
    let mut classes = Vec::from_iter(value.chars().map(class));
    classes.dedup();
    classes
}

/// Returns the text after words such as "sorry, I meant", if it is mostly the old value.
fn reworded(field: &BotField, old: &str, text: &str) -> Option<String> {
    let is_listed = |word: &str| LEADING.split(' ').any(|own| own == word) || is_announced(word);
    let is_leading = |token: &&str| intent::normalize(token).split(' ').all(is_listed);
    let rest = Vec::from_iter(text.split_whitespace().skip_while(is_leading)).join(" ");
    let (said, known) = (words(&rest), words(old));
    let kept = said.iter().filter(|word| known.contains(word)).count();
    let is_plain = !intent::is_question(text) && !phrases::has(&said, "contrast");
    let is_alike = said.len() == known.len() && said != known && kept * 2 >= said.len();
    fields::validate(field, &rest).filter(|_| is_plain && is_alike)
}

/// Returns the values with a format that a text has for a field, other than those of the call.
fn new_values(own: &[BotField], call: &Call, field: &BotField, text: &str) -> Vec<String> {
    let evident = fields::find(field, text);
    let old = call.values.get(&field.name);
    // Next to free text, a number can be a part of that, such as a house number.
    let is_meant = |value: &String| {
        !own.iter().any(fields::is_free) || old.is_some_and(|old| shape(old) == shape(value))
    };
    let mut values = fields::mentioned(field, text);
    values.retain(is_meant);
    values.extend(evident);
    values.retain(|value| !call.values.values().any(|old| old == value));
    values.sort();
    values.dedup();
    values
}

/// Returns the corrections in a message.
pub(crate) fn read(own: &[BotField], call: &Call, text: &str) -> Correction {
    let given = own.iter().filter_map(|field| Some((field, call.values.get(&field.name)?)));
    let (free, formatted): (Vec<_>, Vec<_>) = given.partition(|(field, _)| fields::is_free(field));
    let mut correction = Correction::default();
    if let [(field, old)] = free.as_slice()
        && let Some(value) = reworded(field, old, text)
    {
        correction.values.push((field.name.clone(), value));
        return correction;
    }
    let found = formatted.iter().map(|(field, _)| new_values(own, call, field, text));
    let found = Vec::from_iter(found);
    let is_unique = |value: &String| found.iter().filter(|all| all.contains(value)).count() == 1;
    let mut rest = text.to_owned();
    for ((field, old), values) in formatted.iter().zip(&found) {
        match values.as_slice() {
            [] => {}
            [value] if is_unique(value) => {
                correction.values.push((field.name.clone(), value.clone()));
            }
            _ => correction.disputed.push(field.name.clone()),
        }
        for value in values.iter().chain([*old]) {
            rest = rest.replace(value.as_str(), " ");
        }
    }
    if !correction.values.is_empty() {
        // The message may correct more than the values that were understood.
        let is_taken = |field: &BotField| correction.values.iter().any(|own| own.0 == field.name);
        let has_number = rest.contains(char::is_numeric);
        let disputed = own.iter().filter(|field| {
            !is_taken(field) && (names(&rest, field) || (has_number && fields::is_free(field)))
        });
        correction.disputed.extend(disputed.map(|field| field.name.clone()));
    }
    correction
}

/// Returns true if a text says nothing but that these values replace those of the call. Any other
/// word may give a value another meaning, as in "keep A-7003" or "my phone is 5551234567".
pub(crate) fn is_replacement(
    own: &[BotField],
    call: &Call,
    text: &str,
    values: &[(String, String)],
) -> bool {
    let mut rest = text.to_lowercase();
    let mut labels = Vec::new();
    for field in own.iter().filter(|field| !fields::is_free(field)) {
        let Some((_, value)) = values.iter().find(|(name, _)| *name == field.name) else {
            continue;
        };
        let old = call.values.get(&field.name).map(|old| old.to_lowercase()).unwrap_or_default();
        let is_other_number = shape(value) == ['0'] && old.contains(char::is_alphabetic);
        if is_other_number && text != value && !is_announced(text) {
            return false;
        }
        for rejection in REJECTING {
            rest = rest.replace(&format!("{rejection}{old}"), " ");
        }
        rest = rest.replace(&value.to_lowercase(), "\0");
        labels.push(words(fields::label(field)));
    }
    let Some((before, after)) = rest.rsplit_once('\0') else {
        return labels.is_empty();
    };
    let is_in = |list: &str, word: &String| words(list).contains(word);
    let may_precede = |word: &String| {
        [LEADING, CORRECTING, NEUTRAL].iter().any(|list| is_in(list, word))
            || labels.iter().any(|label| label.contains(word))
            || (labels.len() > 1 && word == "and")
    };
    !before.contains("不是")
        && words(before).iter().all(may_precede)
        && words(after).iter().all(|word| is_in(TRAILING, word))
}

/// Returns true if a later line, which may be a message of its own, corrects an earlier one.
pub(crate) fn corrects_itself(text: &str) -> bool {
    text.lines().skip(1).any(is_announced)
}

/// Removes the values for which a request also has another candidate, so that they are asked for.
pub(crate) fn drop_contested(own: &[BotField], call: &mut Call, said: &str) {
    let later = said.split_once('\n').unwrap_or_default().1;
    let is_contested = |field: &&BotField| {
        let Some(value) = call.values.get(&field.name) else {
            return false;
        };
        let mut rivals = new_values(own, call, field, said).into_iter();
        rivals.any(|rival| shape(&rival) == shape(value) || later.contains(&rival))
    };
    for field in Vec::from_iter(own.iter().filter(is_contested)) {
        call.values.remove(&field.name);
    }
}

/// Returns the free text at the end of a request such as "Change my address to 5 Main Street".
pub(crate) fn target(own: &[BotField], said: &str) -> Option<(String, String)> {
    let (before, after) = said.rsplit_once(" to ")?;
    let field = own.iter().find(|field| fields::is_free(field) && names(before, field))?;
    let is_value = after.starts_with(char::is_numeric)
        && words(after).len() >= 2
        && !corrects_itself(after)
        && fields::find_all(own, after).is_empty();
    let value = after.trim_end_matches(['.', '!', '?']).trim_end_matches(" please");
    let value = fields::validate(field, value.trim_end_matches(',')).filter(|_| is_value)?;
    Some((field.name.clone(), value))
}
