//! Refuses passwords that an attacker would try first (NIST SP 800-63B, section 5.1.1.2).
//!
//! These are common passwords and their usual variants, repetitions, sequences, and names. There are
//! no composition rules.

const CHARS_MIN: usize = 8;
/// The minimum length of a password of only digits, which excludes dates and most phone numbers.
const DIGITS_MIN: usize = 12;
/// The minimum length of a part of a name that counts as guessable.
const NAME_CHARS_MIN: usize = 3;
const PRODUCT: &str = "antiphon";
/// Lowercase passwords, one per line. The file starts with comments that name its source.
const COMMON: &str = include_str!("common_passwords.txt");
/// The orders of the alphabet, the digits, and the rows and columns of common keyboards.
const SEQUENCES: [&str; 7] = [
    "abcdefghijklmnopqrstuvwxyz",
    "012345678901234567890",
    "1234567890qwertyuiopasdfghjklzxcvbnm",
    "1234567890qwertzuiopasdfghjklyxcvbnm",
    "1234567890azertyuiopqsdfghjklmwxcvbn",
    "1qaz2wsx3edc4rfv5tgb6yhn7ujm",
    "1q2w3e4r5t6y7u8i9o0p",
];

/// What is wrong with a password.
pub(crate) struct Problem {
    /// The `cause` of the refusal, by which a page finds its own text.
    pub(crate) cause: &'static str,
    pub(crate) text: &'static str,
}

/// Returns what is wrong with a new password of the user who has these names, if anything.
pub(crate) fn problem(password: &str, names: &[&String]) -> Option<Problem> {
    if password.chars().count() < CHARS_MIN {
        return Some(Problem { cause: "passwordShort", text: "must have at least 8 characters" });
    }
    let folded = fold(password).replace(char::is_whitespace, "");
    if is_guessable(&folded) {
        let text = "is too common or too easy to guess; use several unrelated words";
        return Some(Problem { cause: "passwordCommon", text });
    }
    let mut rest = folded.replace(PRODUCT, "");
    for name in names {
        let name = fold(name);
        let words = name.split(|character: char| !character.is_alphanumeric());
        for part in std::iter::once(name.as_str()).chain(words) {
            if part.chars().count() >= NAME_CHARS_MIN {
                rest = rest.replace(part, "");
            }
        }
    }
    let text = "is too close to the name of the user or the product; use unrelated words";
    is_guessable(&rest).then_some(Problem { cause: "passwordName", text })
}

/// Removes differences in case and character width.
fn fold(given: &str) -> String {
    types::text::fold(given.chars()).collect()
}

fn is_guessable(text: &str) -> bool {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let chars_min = if is_number { DIGITS_MIN } else { CHARS_MIN };
    text.chars().count() < chars_min
        || is_common(text)
        || is_sequence(text)
        || repeated_unit(text).is_some_and(is_guessable)
        || is_decorated_common(text)
}

/// Returns true if the list has the text, as it is or with letters for their look-alikes.
fn is_common(text: &str) -> bool {
    let with_i = undo_substitutions(text, 'i');
    let with_l = undo_substitutions(text, 'l');
    COMMON.lines().any(|common| common == text || common == with_i || common == with_l)
}

/// Replaces digits and symbols with the letters that they resemble, and `1` with `one`.
fn undo_substitutions(text: &str, one: char) -> String {
    let letter = |character: char| match character {
        '@' | '4' => 'a',
        '3' => 'e',
        '1' | '!' => one,
        '0' => 'o',
        '$' | '5' => 's',
        '7' => 't',
        other => other,
    };
    text.chars().map(letter).collect()
}

fn is_sequence(text: &str) -> bool {
    let reversed: String = text.chars().rev().collect();
    SEQUENCES.iter().any(|sequence| sequence.contains(text) || sequence.contains(&reversed))
}

/// Returns the shortest start of which the text is two or more copies. The last may be incomplete.
fn repeated_unit(text: &str) -> Option<&str> {
    let ends = text.char_indices().map(|(at, _)| at).skip(1);
    let mut ends = ends.take_while(|end| *end <= text.len() / 2);
    ends.find(|end| text.starts_with(&text[*end..])).map(|end| &text[..end])
}

/// Returns true for a common password with a few digits or symbols around it.
fn is_decorated_common(text: &str) -> bool {
    let is_decoration = |character: char| !character.is_alphabetic();
    let start = text.trim_end_matches(is_decoration);
    // A symbol at the start can stand for a letter.
    [start, start.trim_start_matches(is_decoration)].into_iter().any(|stem| {
        !stem.is_empty() && is_common(stem) && is_guessable(&text.replacen(stem, "", 1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(password: &str) -> bool {
        problem(password, &[&"m.hoffmann".to_owned(), &"Mia Hoffmann".to_owned()]).is_none()
    }

    #[test]
    fn common_patterned_and_personal_passwords_are_refused() {
        for password in [
            "x7#kQ2p",
            "password",
            "ｐａｓｓｗｏｒｄ",
            "Ｐａｓｓｗｏｒｄ１２３",
            "Password123!",
            "P@ssw0rd",
            "@dmin2027",
            "Summer 2027!",
            "i love you",
            "        ",
            "aaaaaaaaaaaaaaaa",
            "xkq7xkq7xkq7xk",
            "passwordpassword",
            "密码密码密码密码",
            "ponmlkjihg",
            "qwertzuiopasdf",
            "31121990",
            "m.hoffmann",
            "MiaHoffmann1990",
            "Antiphon2027!",
        ] {
            assert!(!is_accepted(password), "{password}");
        }
    }

    #[test]
    fn passphrases_and_random_passwords_are_accepted() {
        for password in [
            "correct horse battery staple",
            "x7#kQ2pv",
            "mia keeps bees on the roof",
            "春眠不觉晓处处闻啼鸟",
            "3f2b8c1e-9d4a-4e7b-a6c5-0d1e2f3a4b5c",
        ] {
            assert!(is_accepted(password), "{password}");
        }
    }
}
