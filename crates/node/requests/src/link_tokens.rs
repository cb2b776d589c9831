//! Hides the tokens of resume, survey and password links in a customer's message, because staff who
//! read one could act as its owner.
//!
//! A token is recognized by its exact form, with or without its link. `channels`, `surveys` and
//! `auth` define the forms.

/// The length below which a word cannot be a token.
const TOKEN_BYTES_MIN: usize = 48;

/// Returns a text of the same length in which the signature of each token is replaced with `x`.
pub fn hide(text: &str) -> String {
    let ends_word = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
    let mut hidden = String::with_capacity(text.len());
    for piece in text.split_inclusive(ends_word) {
        let word = piece.trim_end_matches(ends_word);
        if word.len() < TOKEN_BYTES_MIN {
            hidden.push_str(word);
        } else {
            hidden.push_str(&hide_in_word(word));
        }
        hidden.push_str(&piece[word.len()..]);
    }
    hidden
}

fn hide_in_word(word: &str) -> String {
    let fields = Vec::from_iter(word.split('.'));
    let is_secret = |at: usize| {
        ends_with_signature(&fields[..=at]) || starts_with_password_token(&fields[at..])
    };
    let shown = (0..fields.len())
        .map(|at| if is_secret(at) { "x".repeat(fields[at].len()) } else { fields[at].to_owned() });
    Vec::from_iter(shown).join(".")
}

/// Returns true for the fields `TOKEN` and `REFERENCE`.
fn starts_with_password_token(fields: &[&str]) -> bool {
    let digits = fields.get(1).and_then(|reference| reference.strip_prefix("ref"));
    digits.is_some_and(|digits| is_hex(digits, 36))
}

fn ends_with_signature(fields: &[&str]) -> bool {
    let is_resume = matches!(fields, [.., _, nonce, last] if is_resume_end(nonce, last));
    let is_survey = matches!(fields, [.., _, expiry, key, customer, tag]
        if is_hex(expiry, 10) && is_hex(key, 1) && customer.len() == 8 && tag.len() >= 43);
    is_resume || is_survey
}

/// Returns true for the fields `NONCE` and `EXPIRY-KEY-MAC`.
fn is_resume_end(nonce: &str, last: &str) -> bool {
    let mut parts = last.split('-');
    let mut next_is_hex = |digits| parts.next().is_some_and(|part| is_hex(part, digits));
    nonce.len() == 16 && is_hex(nonce, 16) && next_is_hex(1) && next_is_hex(1) && next_is_hex(24)
}

/// Returns true if a text starts with at least this many hexadecimal digits.
fn is_hex(text: &str, digits: usize) -> bool {
    text.bytes().take_while(u8::is_ascii_hexdigit).count() >= digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_hidden_with_or_without_their_link() {
        let resume = ("c1-7.0123456789abcdef.", "1a0c4506c00-1-00112233445566778899aabb");
        let survey = ("T1-7.1790000000.1.c2VjcmV0.", "SECRETSECRET_-SECRETSECRET_-SECRETSECRET_-A");
        for (start, signature) in [resume, survey] {
            for before in ["", "打不开", "See https://example.com/resume#", "It fails."] {
                let text = |end: &str| format!("{before}{start}{end}. 为什么?");
                assert_eq!(hide(&text(signature)), text(&"x".repeat(signature.len())));
            }
        }
    }

    #[test]
    fn token_of_a_password_link_is_hidden() {
        let reference = "ref00000001d98d3b0668e6be178a4583475c41";
        let text =
            |token: &str| format!("Is https://example.com/welcome#{token}.{reference} real?");
        assert_eq!(hide(&text(&"AAAAAc_-".repeat(12))), text(&"x".repeat(96)));
    }

    #[test]
    fn other_long_words_stay() {
        let text = "https://example.com/resume#experience-and-education-since-the-year-2019.html \
            backup.1790000000.1.3f2b8c1e-9d4a-4e7b-a6c5-0d1e2f3a4b5c.tar.gz 谢谢";
        assert_eq!(hide(text), text);
    }
}
