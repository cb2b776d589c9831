//! Separates the words that name a question's subject from those that only make it a question.
//!
//! A small knowledge base has too little text to reveal the latter by their frequency.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use fulltext::words;
use types::text::{fold, simplified};

use crate::knowledge::search::vocabulary::VOCABULARY;

const ENGLISH: &str = "a an the i me my we our you your it its they them their is am are was were \
    be been do does did can could would will should to of for in on at with from by as about into \
    and or but if so that this these those have has had how what which who there any some d s m t \
    ve ll re please hi hello hey thanks want need like get just also possible way able know tell \
    he she him her his im ive u ur r whats hows thats theres wanna gonna got gotten something \
    anything really very actually basically maybe then than oh ok okay hiya dear sir madam kindly \
    sorry pls plz thx cheers guys wonder one two three ago";
const GERMAN: &str = "ich mich mir mein meine meinen sie wir es der die das den dem ein eine einen \
    ist sind wie kann können möchte gibt bitte hallo danke und oder zu für mit von \
    ihr euch ihnen habe hab haben hat wird werden meinem meiner im am auf bei aus was noch mal";
const CHINESE: &str = "是 请 问 想 要 怎 么 什 可 以 能 有 在 这 那 个 就 都 也 还 会 给 把 亲 好";

static STOP_WORDS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    [ENGLISH, GERMAN, CHINESE].into_iter().flat_map(words).map(|word| word.term).collect()
});

/// Chinese has no spaces, so its courtesies, pronouns and particles would form pairs with the
/// characters around them. They become a space, and colloquial question words become the written
/// ones. Each row has a replacement and what it replaces.
const REWRITES: [(&str, &str); 7] = [
    ("什么", "啥"),
    ("怎么", "怎么样 怎样 如何 咋"),
    ("多久", "什么时候 什么时间 多长时间 多少天 何时 几时 几天"),
    ("哪里", "什么地方 哪儿"),
    (" ", "你好 您好 请问 麻烦 谢谢 帮我 帮忙 一下 是不是 有没有 能不能 可不可以 会不会 是否"),
    (
        " ",
        "不好意思 打扰了 打扰 辛苦了 感谢 多谢 早上好 上午好 下午好 晚上好 在吗 在不在 亲爱的 咨询 哈喽",
    ),
    (" ", "我们 你们 我 你 您 的 了 吗 呢 啊 吧 呀 哦 嘛 啦 哈 嗯"),
];

/// Words that say what is asked about a subject, as in "how long does … take" and "… not working".
const FRAME: &str = "long take much many time when where why not no cannot cant don dont doesn \
    doesnt isn isnt won wont didn unable work problem issue help still keep put \
    wheres haven havent hasn hasnt wasn wasnt couldn couldnt never yet already again now say saying said \
    lange dauert dauer viel wann wo warum nicht funktioniert geht";

static FRAME_WORDS: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| words(FRAME).into_iter().map(|word| word.term).collect());

/// The weight of a word of the frame, relative to one of the subject.
const FRAME_WEIGHT: f32 = 0.5;

/// Returns the spellings of the English stop words and of the frame.
pub(crate) fn common_words<'a>() -> impl Iterator<Item = &'a str> {
    ENGLISH.split(' ').chain(FRAME.split(' '))
}

/// Returns true for a term that matters only among articles on the same subject.
pub(crate) fn is_frame(term: &str) -> bool {
    FRAME_WORDS.contains(term)
}

/// Returns how much a term that is not a stop word says about the subject, up to 1.
pub(crate) fn significance(term: &str) -> f32 {
    if is_frame(term) { FRAME_WEIGHT } else { 1.0 }
}

/// Returns a text with the words replaced for which `replacement` returns something.
pub(crate) fn replace_words<'a>(
    text: &str,
    mut replacement: impl FnMut(&str) -> Option<&'a str>,
) -> String {
    let mut replaced = String::with_capacity(text.len());
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        replaced.push_str(replacement(word).unwrap_or(word));
        replaced.push_str(&piece[word.len()..]);
    }
    replaced
}

pub(crate) fn is_separator(character: char) -> bool {
    !character.is_alphanumeric()
}

/// Returns a text in the form in which questions and articles are compared.
pub(crate) fn plain(text: &str) -> String {
    let folded = if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        rewrite_chinese(fold(text.chars()).map(simplified).collect())
    };
    VOCABULARY.unify(&folded)
}

fn rewrite_chinese(mut plain: String) -> String {
    let rewrites = REWRITES
        .into_iter()
        .flat_map(|(replacement, forms)| forms.split(' ').map(move |form| (form, replacement)));
    for (form, replacement) in VOCABULARY.unspaced().chain(rewrites) {
        if plain.contains(form) {
            plain = plain.replace(form, replacement);
        }
    }
    plain
}

/// Returns true for a term of a script without spaces, which is already a character or a pair.
pub(crate) fn is_unspaced(term: &str) -> bool {
    term >= "\u{3040}"
}

/// Returns true for a term that says little about a question's subject.
pub(crate) fn is_stop_word(term: &str) -> bool {
    let is_listed = |character: char| STOP_WORDS.contains(&*character.encode_utf8(&mut [0; 4]));
    STOP_WORDS.contains(term) || (is_unspaced(term) && term.chars().all(is_listed))
}

/// Returns a question without the stop words that stand alone. They occur in most articles, so they
/// would dominate the time of a full-text search and add nothing to it.
pub(crate) fn keywords(question: &str) -> String {
    let is_keyword = |part: &&str| words(part).iter().any(|word| !is_stop_word(&word.term));
    Vec::from_iter(question.split(is_separator).filter(is_keyword)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_subject_is_searched_for() {
        for (question, expected) in [
            ("Hi, is it possible to rename my team?", "rename team"),
            ("Removing pictures", "delete photo"),
            ("Signing in", "login"),
            ("I sent these boots back.", "return boots"),
            ("Send it, go back", "send go back"),
            ("Geld zurück", "erstattung"),
            ("邮费", "运费"),
            ("你好，麻煩幫我查一下積分，謝謝", "查 积分"),
            ("会员卡啥时候过期呀", "会员卡多久过期"),
        ] {
            assert_eq!(keywords(&plain(question)), expected);
        }
    }
}
