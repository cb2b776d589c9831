//! Unicode rules for text from outside: what counts as blank, and which spellings are equivalent.
//!
//! Request validation, the routing configuration and the classifier share these rules, so that a
//! value is normalized in the same way wherever it enters the system. [`suggest`] finds the known
//! name that is closest to a misspelled one. [`links`] finds links, and [`template`] puts a
//! stranger's text into a message.

pub mod links;
pub mod suggest;
pub mod template;

use std::sync::LazyLock;

use caseless::Caseless as _;
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

const DOTLESS_I: char = '\u{131}';
const COMBINING_ACUTE: char = '\u{301}';
const COMBINING_DOT_ABOVE: char = '\u{307}';

/// Sorted pairs of a traditional Chinese character and its simplified form.
static SIMPLIFIED: LazyLock<Vec<(char, char)>> = LazyLock::new(|| {
    let table = include_str!("simplified.txt").lines();
    let pairs = table.filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace);
    let mut pairs: Vec<(char, char)> = pairs
        .filter_map(|pair| {
            let mut chars = pair.chars();
            Some((chars.next()?, chars.next()?))
        })
        .collect();
    pairs.sort_unstable();
    pairs
});

/// Returns true for the characters with the Unicode property `Default_Ignorable_Code_Point`, such
/// as zero-width spaces, direction marks, variation selectors and Hangul fillers.
pub fn is_ignorable(character: char) -> bool {
    matches!(character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}'
        | '\u{fff0}'..='\u{fff8}' | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}'
        | '\u{e0000}'..='\u{e0fff}')
}

/// Returns true for a character that displays nothing: whitespace, a control character, an
/// [ignorable](is_ignorable) character, or one of the few symbols that have an empty glyph, such as
/// the blank Braille pattern.
pub fn is_invisible(character: char) -> bool {
    character.is_whitespace()
        || character.is_control()
        || is_ignorable(character)
        || matches!(character,
            '\u{2800}' | '\u{fff9}'..='\u{fffc}' | '\u{13430}'..='\u{13442}' | '\u{16fe4}'
            | '\u{1d159}')
}

/// Returns true if `text` has no visible character. A combining mark does not count, because it only
/// modifies another character.
pub fn is_blank(text: &str) -> bool {
    text.chars().all(|character| is_invisible(character) || is_combining_mark(character))
}

/// Removes whitespace and [ignorable](is_ignorable) characters from both ends of `text`.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || is_ignorable(character))
}

/// Removes differences in case, character width and composition, and drops
/// [ignorable](is_ignorable) characters. The result is in NFC.
///
/// This is Unicode's `NFKC_Casefold`, under which `ß` equals `SS` and `ς` equals `Σ`. The language
/// of a text is unknown, so two language-specific rules always apply as well: the Turkish `İ` and
/// `ı` equal `i`, and Greek letters lose their stress accent, which capitals omit.
///
/// Arabic and Hebrew also lose their optional vowel marks and the tatweel, and typographic hyphens
/// and apostrophes become their ASCII forms.
pub fn fold(text: impl Iterator<Item = char>) -> impl Iterator<Item = char> {
    let visible = text.filter(|character| !is_ignorable(*character));
    // The acute accent is often typed as an apostrophe. NFKD would turn it into a space and a mark.
    let visible = visible.map(|character| if character == '´' { '\'' } else { character });
    let folded = visible.nfkd().default_case_fold().nfkd();
    let folded = folded.filter(|character| !is_optional(*character)).map(plain_punctuation);
    let mut base = ' ';
    let merged = folded.filter_map(move |character| match (base, character) {
        ('i', COMBINING_DOT_ABOVE) | ('α'..='ω', COMBINING_ACUTE) => None,
        _ if is_combining_mark(character) => Some(character),
        (_, DOTLESS_I) => {
            base = 'i';
            Some(base)
        }
        _ => {
            base = character;
            Some(base)
        }
    });
    merged.nfc()
}

/// Returns true for the characters that writers of Arabic and Hebrew may add to a word without
/// changing it: the tatweel, vowel marks and cantillation marks. The hamza is part of the spelling.
fn is_optional(character: char) -> bool {
    matches!(character,
        '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}'..='\u{5c2}' | '\u{5c4}'..='\u{5c5}'
        | '\u{5c7}' | '\u{640}' | '\u{64b}'..='\u{652}' | '\u{670}')
}

/// Replaces a typographic hyphen or apostrophe with its ASCII form.
fn plain_punctuation(character: char) -> char {
    match character {
        '\u{5be}' | '\u{2010}'..='\u{2013}' | '\u{2212}' => '-',
        '\u{2bc}' | '\u{5f3}' | '\u{2018}' | '\u{2019}' | '\u{201b}' => '\'',
        _ => character,
    }
}

/// Returns true for Chinese characters, kana and Hangul. In these scripts, spaces do not mark where
/// a word ends, and the family name comes first and is part of a greeting.
pub fn is_east_asian(character: char) -> bool {
    matches!(character, '\u{3040}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}' | '\u{20000}'..='\u{3ffff}')
}

/// Returns the simplified form of a traditional Chinese character, and any other character as it is.
pub fn simplified(letter: char) -> char {
    if letter < '\u{3400}' {
        return letter;
    }
    let found = SIMPLIFIED.binary_search_by_key(&letter, |(traditional, _)| *traditional);
    found.map_or(letter, |at| SIMPLIFIED[at].1)
}

/// Returns a [folded](fold) Latin letter without its accents, and any other character as it is.
pub fn unaccented(character: char) -> char {
    match character {
        // Unicode does not decompose letters with a stroke.
        'đ' => 'd',
        'ł' => 'l',
        'ø' => 'o',
        _ => character.nfd().next().filter(char::is_ascii_alphabetic).unwrap_or(character),
    }
}

/// Returns the normal form of a tag, such as a topic: [folded](fold), with no whitespace at either
/// end and single spaces between words.
pub fn normalize_tag(tag: &str) -> String {
    let folded =
        if tag.is_ascii() { tag.to_ascii_lowercase() } else { fold(tag.chars()).collect() };
    folded.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignorable_characters_match_the_unicode_property() {
        let property = regex::Regex::new(r"\p{Default_Ignorable_Code_Point}").unwrap();
        let all: String = ('\0'..=char::MAX).collect();
        let expected: String = property.find_iter(&all).map(|one| one.as_str()).collect();
        assert_eq!(all.matches(is_ignorable).collect::<String>(), expected);
    }

    #[test]
    fn text_is_blank_unless_a_character_is_visible() {
        for blank in
            ["", " \t\r\n", "\u{a0}\u{3000}", "\0\u{7f}", "\u{2800}", "\u{301}", " \u{64e}\u{20e3}"]
        {
            assert!(is_blank(blank), "{blank:?}");
        }
        for visible in [".", " a ", "👍", "\u{2764}\u{fe0f}", "\u{200f}א", "e\u{301}"] {
            assert!(!is_blank(visible), "{visible:?}");
        }
    }

    #[test]
    fn equivalent_tags_have_one_normal_form() {
        for (spellings, normal) in [
            (["Lost  Bag ", "ＬＯＳＴ　ＢＡＧ", "lo\u{200b}st\tbag"], "lost bag"),
            (["Straße", "STRASSE", "STRAẞE"], "strasse"),
            (["İptal", "IPTAL", "I\u{307}ptal"], "iptal"),
            (["sıkıntı", "SIKINTI", "Sıkıntı"], "sikinti"),
            (["λογαριασμός", "ΛΟΓΑΡΙΑΣΜΟΣ", "ΛΟΓΑΡΙΑΣΜΌΣ"], "λογαριασμοσ"),
            (["Café", "cafe\u{301}", "CAFÉ"], "café"),
            (["إلغاء", "إلـغاء", "إِلْغَاء"], "إلغاء"),
            (["ביטול", "בִּיטוּל", "ביט\u{fb35}ל"], "ביטול"),
            (["e\u{2010}mail", "e\u{2011}mail", "e\u{2013}mail"], "e-mail"),
            (["can\u{2019}t", "can\u{2bc}t", "can´t"], "can't"),
        ] {
            assert_eq!(spellings.map(normalize_tag), [normal; 3]);
        }
    }

    #[test]
    fn normalizing_a_tag_twice_changes_nothing() {
        let cased_scripts = ('\0'..'\u{3400}').chain('\u{a640}'..'\u{ac00}');
        for character in cased_scripts.chain('\u{fb00}'..'\u{ffff}') {
            let once = normalize_tag(&format!("i{character}"));
            assert_eq!(normalize_tag(&once), once, "{character:?}");
        }
    }
}
