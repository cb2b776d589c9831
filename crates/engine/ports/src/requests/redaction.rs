//! Finds the texts that staff redact, such as a card number, in the copies of a message.
//!
//! A copy rarely has the same bytes: a quote wraps the secret and adds `>`, a preview drops chat
//! formatting, and HTML puts tags inside it. A secret therefore matches regardless of ASCII case,
//! whitespace and such marks. A short one, such as `123`, would then be found everywhere, so it
//! matches only as a whole word. A long number matches whatever separates its digits.
//!
//! Invariant: a search takes linear time, and a secret is never printed.

use std::ops::Range;

/// What a reader sees in place of redacted text.
pub const MARK: &str = "███";
/// The character of [`MARK`], which is never part of a secret.
pub const MARK_CHAR: char = '█';
/// The length of the shortest secret, in bytes.
pub const SECRET_BYTES_MIN: usize = 3;
/// A secret without spaces that has fewer bytes than this matches only as a whole word.
const WORD_BYTES: usize = 8;
/// A secret with at least this many digits is a number, such as that of a card or an account.
const NUMBER_DIGITS_MIN: usize = 8;
/// What quoting, chat formatting, tables and grouped digits put between a secret's characters.
const FILLERS: &str = ">*_`~|-";
/// A text from this size on may have been cut from a longer one. No excerpt is cut earlier.
const CUT_BYTES_MIN: usize = 100;

/// What may stand between the characters of a secret.
#[derive(Clone)]
enum Gaps {
    /// Nothing that takes up room, and the secret must be a whole word.
    None,
    /// Whitespace and these characters.
    Fillers(String),
    /// Anything but letters and digits.
    Separators,
}

#[derive(Clone)]
struct Secret {
    /// The characters that must match, after [`fold`].
    pattern: String,
    gaps: Gaps,
}

/// Returns the form in which a character is compared.
fn fold(character: char) -> char {
    match character {
        '０'..='９' => char::from(b'0' + (u32::from(character) - u32::from('０')) as u8),
        _ => character.to_ascii_lowercase(),
    }
}

impl Secret {
    /// Returns the secret as it was given, with its punctuation.
    fn literal(given: &str) -> Option<Self> {
        let given = types::text::trim(given);
        let visible = given.chars().filter(|character| !types::text::is_invisible(*character));
        let pattern = String::from_iter(visible.map(fold));
        let gaps = if pattern.len() < WORD_BYTES && !given.contains(char::is_whitespace) {
            Gaps::None
        } else {
            Gaps::Fillers(FILLERS.chars().filter(|filler| !pattern.contains(*filler)).collect())
        };
        (pattern.len() >= SECRET_BYTES_MIN).then_some(Self { pattern, gaps })
    }

    /// Returns only the letters and digits of a secret, if it is a number.
    fn number(given: &str) -> Option<Self> {
        let pattern =
            String::from_iter(given.chars().map(fold).filter(|next| next.is_alphanumeric()));
        let digits = pattern.bytes().filter(u8::is_ascii_digit).count();
        (digits >= NUMBER_DIGITS_MIN).then_some(Self { pattern, gaps: Gaps::Separators })
    }

    fn skips(&self, character: char) -> bool {
        match &self.gaps {
            Gaps::None => types::text::is_ignorable(character),
            Gaps::Fillers(fillers) => {
                types::text::is_invisible(character) || fillers.contains(character)
            }
            Gaps::Separators => !character.is_alphanumeric() && character != MARK_CHAR,
        }
    }

    /// Returns the matches in a text without the skipped characters.
    fn matches(&self, kept: &str, may_be_cut: bool) -> Vec<Range<usize>> {
        let continues = |left: Option<char>, right: Option<char>| {
            left.zip(right).is_some_and(|(left, right)| {
                (left.is_ascii_digit() && right.is_ascii_digit())
                    || (left.is_ascii_alphabetic() && right.is_ascii_alphabetic())
            })
        };
        let splits_word =
            |at: usize| continues(kept[..at].chars().next_back(), kept[at..].chars().next());
        let found = kept.match_indices(&self.pattern).map(|(at, found)| at..at + found.len());
        let mut found = Vec::from_iter(found.filter(|range| {
            !matches!(self.gaps, Gaps::None)
                || !(splits_word(range.start) || splits_word(range.end))
        }));
        if may_be_cut {
            let rest = &kept[found.last().map_or(0, |last| last.end)..];
            let lengths = (SECRET_BYTES_MIN..self.pattern.len()).rev();
            let mut starts = lengths.filter_map(|length| self.pattern.get(..length));
            let cut = starts.find(|start| rest.ends_with(start));
            found.extend(cut.map(|start| kept.len() - start.len()..kept.len()));
        }
        found
    }

    fn find(
        &self,
        characters: impl Iterator<Item = (Range<usize>, char)> + Clone,
        may_be_cut: bool,
    ) -> Vec<Range<usize>> {
        let kept = characters.filter(|(_, character)| !self.skips(*character));
        let kept = kept.map(|(source, character)| (source, fold(character)));
        let folded = String::from_iter(kept.clone().map(|(_, character)| character));
        let mut matches = self.matches(&folded, may_be_cut).into_iter();
        let mut found = Vec::new();
        let mut next = matches.next();
        let mut offset = 0;
        let mut start = 0;
        for (source, character) in kept {
            let Some(wanted) = &next else { break };
            if offset == wanted.start {
                start = source.start;
            }
            offset += character.len_utf8();
            if offset == wanted.end {
                found.push(start..source.end);
                next = matches.next();
            }
        }
        found
    }
}

/// The texts to remove.
#[derive(Clone, Default)]
pub struct Secrets(Vec<Secret>);

/// Returns the characters of UTF-8 text with their offsets. An invalid byte is a [`MARK_CHAR`].
pub fn characters(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, char)> + Clone {
    let lengths = bytes.utf8_chunks().flat_map(|chunk| {
        let valid = chunk.valid().chars().map(|character| (character.len_utf8(), character));
        valid.chain(chunk.invalid().iter().map(|_| (1, MARK_CHAR)))
    });
    lengths.scan(0, |offset, (length, character)| {
        *offset += length;
        Some((*offset - length..*offset, character))
    })
}

impl Secrets {
    /// Prepares texts for a search. One that spans an earlier redaction counts as its parts. What is
    /// shorter than [`SECRET_BYTES_MIN`] is left out.
    pub fn new(texts: &[String]) -> Self {
        let parts = texts.iter().flat_map(|text| text.split(MARK_CHAR));
        Self(
            parts
                .flat_map(|part| [Secret::literal(part), Secret::number(part)])
                .flatten()
                .collect(),
        )
    }

    /// Returns true if there is nothing to search for.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns where the secrets are, in order and without overlaps. Each of the `characters` comes
    /// with its position in the source, which can be markup.
    pub fn find(
        &self,
        characters: impl Iterator<Item = (Range<usize>, char)> + Clone,
    ) -> Vec<Range<usize>> {
        self.find_all(&characters, false)
    }

    fn find_all(
        &self,
        characters: &(impl Iterator<Item = (Range<usize>, char)> + Clone),
        may_be_cut: bool,
    ) -> Vec<Range<usize>> {
        let found = self.0.iter().flat_map(|secret| secret.find(characters.clone(), may_be_cut));
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|range| range.start);
        found.dedup_by(|later, earlier| {
            let overlaps = later.start <= earlier.end;
            if overlaps {
                earlier.end = earlier.end.max(later.end);
            }
            overlaps
        });
        found
    }

    /// Returns true if a text has one of the secrets.
    pub fn occur_in(&self, text: &str) -> bool {
        !self.find(characters(text.as_bytes())).is_empty()
    }

    /// Replaces each secret in a text with [`MARK`].
    pub fn mask(&self, text: &mut String) {
        self.mask_all(text, false);
    }

    /// Like [`Self::mask`], for the start of a longer text, which can end in the middle of a secret.
    pub fn mask_excerpt(&self, text: &mut String) {
        self.mask_all(text, text.len() >= CUT_BYTES_MIN);
    }

    fn mask_all(&self, text: &mut String, may_be_cut: bool) {
        let mut masked = String::new();
        let mut copied = 0;
        for range in self.find_all(&characters(text.as_bytes()), may_be_cut) {
            masked.extend([&text[copied..range.start], MARK]);
            copied = range.end;
        }
        text.replace_range(..copied, &masked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(secret: &str, text: &str) -> String {
        let mut text = text.to_owned();
        Secrets::new(&[secret.to_owned()]).mask(&mut text);
        text
    }

    #[test]
    fn card_number_is_found_however_it_is_grouped_or_quoted() {
        let forms = [
            "4111111111111234",
            "4111-1111-1111-1234",
            "4111.1111.1111.1234",
            "4111/1111 – 1111,1234",
            "４１１１　１１１１　１１１１　１２３４",
            "4111 1111\n> 1111\u{a0}*1234",
        ];
        for copy in forms {
            for secret in forms {
                assert_eq!(masked(secret, &format!("Kärtchen {copy}.")), "Kärtchen ███.");
            }
        }
    }

    #[test]
    fn number_can_have_letters_and_loses_the_marks_that_were_selected() {
        assert_eq!(masked("DE89-3704-0044-05", "de89.3704.0044.05, 3704"), "███, 3704");
        assert_eq!(
            masked("!12345678?", "is !12345678? or 1234 and 5678"),
            "is ███ or 1234 and 5678"
        );
    }

    #[test]
    fn short_secret_matches_only_as_a_word() {
        assert_eq!(masked("123", "cvv123, order 41234, 1 2 3"), "cvv███, order 41234, 1 2 3");
    }

    #[test]
    fn marks_inside_a_password_must_match() {
        assert_eq!(masked("pass_word", "password: pass_word"), "password: ███");
    }

    #[test]
    fn selection_across_an_earlier_redaction_removes_both_sides() {
        assert_eq!(masked("4111 ███ 1234", "is 4111 ███ 1234"), "is ███ ███ ███");
    }

    #[test]
    fn excerpt_loses_a_secret_that_was_cut_off() {
        let start = "word ".repeat(22);
        let mut excerpt = format!("{start}4111 1111 11");
        Secrets::new(&["4111 1111 1111 1234".to_owned()]).mask_excerpt(&mut excerpt);
        assert_eq!(excerpt, format!("{start}███"));
    }

    #[test]
    fn offsets_count_the_bytes_of_an_earlier_redaction() {
        let found = Secrets::new(&["123".to_owned()]).find(characters(b"\xff\xff 123"));
        assert_eq!((found.len(), found[0].clone()), (1, 3..6));
    }
}
