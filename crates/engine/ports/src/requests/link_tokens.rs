//! Hides the cluster's tokens in a customer's message, because staff who read the token of a resume,
//! survey, confirmation or password link could act as its owner.
//!
//! A token is recognized by its form, with or without its link, and whatever its purpose.

/// Returns a text of the same length in which each token is replaced with `x`.
pub fn hide(text: &str) -> String {
    let mut hidden = text.to_owned();
    for token in platform::keyring::token::find_all(text.as_bytes()) {
        let mask = text[token.clone()].replace(|c: char| c.is_ascii_alphanumeric(), "x");
        hidden.replace_range(token, &mask);
    }
    hidden
}

#[cfg(test)]
mod tests {
    use platform::keyring::Keyring;

    use super::*;

    #[test]
    fn tokens_are_hidden_with_or_without_their_link() {
        let purpose = platform::keyring::token::TokenPurpose::SurveyLink;
        let token = Keyring::from_key([7; 32]).sign(purpose, b"T1-7", 1_790_000_000_000);
        for before in ["", "打不开", "See https://example.com/resume#", "It fails."] {
            let text = |token: &str| format!("{before}{token}. 为什么?");
            assert_eq!(hide(&text(&token)), text(&"x".repeat(token.len())));
        }
    }

    #[test]
    fn other_long_words_stay() {
        let text = "https://example.com/resume#experience-and-education-since-the-year-2019.html \
            tenant1.1790000000.1.3f2b8c1e-9d4a-4e7b-a6c5-0d1e2f3a4b5c.tar.gz 谢谢";
        assert_eq!(hide(text), text);
    }
}
