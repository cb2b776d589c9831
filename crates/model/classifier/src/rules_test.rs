//! Tests for rules: keyword and pattern matching, rule order and error positions.
//!
//! They cover English and Chinese in their common spelling variants. Intent training is tested in
//! `intents_test`.

use proptest::prelude::*;
use types::time_units::HOUR_MS;

use crate::{
    Contact, HistoryCondition, IntentPrediction, NormalizedText, PastConversation, Rule, RuleSet,
};

fn keyword(keyword: &str) -> Rule {
    Rule { keywords: vec![keyword.to_owned()], ..Rule::default() }
}

fn pattern(pattern: &str) -> Rule {
    Rule { pattern: Some(pattern.to_owned()), ..Rule::default() }
}

fn is_match(rule: Rule, message: &str) -> bool {
    let rules = RuleSet::compile([rule]).unwrap();
    rules.first_match(&Contact::new(&NormalizedText::new(message))).is_some()
}

#[test]
fn keyword_matches_across_case_width_and_script() {
    for (word, message) in [
        ("refund", "Where is my REFUND?"),
        ("refund", "ｒｅｆｕｎｄ please"),
        ("refund", "我要refund了"),
        ("refund*", "I was never refunded"),
        ("money  back", "I want my money\nback"),
        ("退款", "請問退款多久到賬"),
        ("申請退貨", "怎么申请退货"),
        ("iPhone 手机", "IPHONE　手機坏了"),
    ] {
        assert!(is_match(keyword(word), message), "{word} in {message}");
    }
}

#[test]
fn english_keyword_matches_whole_words_only() {
    for (word, message) in [
        ("art", "my cart is empty"),
        ("refund", "I was refunded"),
        ("refund*", "prerefund"),
        ("pin", "spinning"),
        ("café", "cafés"),
    ] {
        assert!(!is_match(keyword(word), message), "{word} in {message}");
    }
}

#[test]
fn pattern_matches_normalized_text() {
    for (text, message) in [
        (r"\brefund\b", "我要REFUND了"),
        (r"訂單\s*[０-９]{6}", "订单 123456 还没到"),
        (r"(退貨|退款)(?:嗎|吗)", "可以退款嗎"),
        (r"[訂定]金", "订金"),
        (r"退款？$", "怎么退款?"),
        (r"^Order", "order 12"),
        (r"（急）", "(急)请回复"),
    ] {
        assert!(is_match(pattern(text), message), "{text} in {message}");
    }
    assert!(!is_match(pattern(r"\bart\b"), "my cart"));
    assert!(is_match(pattern(r"\büberweisung"), "eine Überweisung, bitte"));
    assert!(!is_match(pattern(r"\büberweisung"), "die Auslandsüberweisung"));
    assert!(
        !is_match(pattern(r"（急）"), "急"),
        "a full-width parenthesis is a literal, not a group"
    );
}

#[test]
fn keywords_and_patterns_use_full_case_folding() {
    for (word, message) in [
        ("schließen", "KONTO SCHLIESSEN"),
        ("SCHLIESSEN", "Konto schließen"),
        ("iptal", "İptal"),
        ("İPTAL", "iptal"),
        ("sıkıntı", "SIKINTI"),
        ("λογαριασμός", "Ο ΛΟΓΑΡΙΑΣΜΟΣ ΜΟΥ"),
        ("ku\u{308}ndigen", "KÜNDIGEN"),
        ("kündigen", "ku\u{308}ndigen"),
        ("ﾊﾟｽﾜｰﾄﾞ", "パスワード"),
        ("refund", "re\u{2066}f\u{34f}u\0nd"),
    ] {
        assert!(is_match(keyword(word), message), "{word} in {message}");
        for text in [format!(r"\b{word}\b"), format!("(?i){word}")] {
            assert!(is_match(pattern(&text), message), "{text} in {message}");
        }
    }
}

#[test]
fn keywords_and_patterns_ignore_optional_marks_and_typography() {
    for (word, message) in [
        ("إلغاء", "إلـغاء"),
        ("إلغاء", "إِلْغَاء"),
        ("إِلْغَاء", "إلغاء"),
        ("ביטול", "בִּיטוּל"),
        ("e-mail", "e\u{2011}mail"),
        ("e\u{2010}mail", "e-mail"),
        ("can't", "can\u{2bc}t"),
        ("iptal", "iptal™"),
        ("iptal™", "İPTAL™"),
        ("заказ", "заказ№5"),
    ] {
        assert!(is_match(keyword(word), message), "{word} in {message}");
        let text = format!(r"\b{word}(?:\b|$)");
        assert!(is_match(pattern(&text), message), "{text} in {message}");
    }
}

#[test]
fn word_boundary_is_the_same_for_keywords_and_patterns() {
    for (word, message, expected) in [
        ("best", "bestätigen", false),
        ("best", "besta\u{308}tigen", false),
        ("ber", "über", false),
        ("caf", "café", false),
        ("карт", "карта", false),
        ("क", "क्या", false),
        ("best", "我要bestätigen了", false),
        ("best", "the best, für mich", true),
        ("über", "我要über了", true),
        ("退款", "退款", true),
        ("退款", "我要退款了", true),
    ] {
        let bounded = pattern(&format!(r"\b{word}\b"));
        assert_eq!(is_match(bounded, message), expected, "{word} in {message}");
        assert_eq!(is_match(keyword(word), message), expected, "{message}");
    }
}

#[test]
fn pattern_classes_cover_every_script() {
    for (text, message, expected) in [
        (r"^\w+\s\d+$", "Größe\u{a0}٤٢", true),
        (r"^\w+$", "退款ok", true),
        (r"\W", "退款", false),
        (r"^\p{Han}{2}.$", "退款吗", true),
        (r"^[^退，]+$", "付款", true),
        (r"^[^退，]+$", "退款", false),
        (r"^[^退，]+$", "付，款", false),
        (r"^[^A-Z]+$", "abc", false),
        (r"^[a-zäöü][äöüß][ßẞ]e$", "aßße", true),
        (r"^gr[öo][ß]e$", "GRÖSSE", true),
        (r"(?x) a \t b", "a\tb", true),
        (r"^(?:a+)?c$", "c", true),
        (r"^(a+)?c$", "c", true),
        (r"^(a{2}){2}$", "aaaa", true),
    ] {
        assert_eq!(is_match(pattern(text), message), expected, "{text}");
    }
}

#[test]
fn padding_does_not_hide_a_keyword() {
    for padding in [" ", "\u{200b}", "\u{200b} "] {
        let message = padding.repeat(5_000) + "refund";
        assert!(is_match(keyword("refund"), &message), "{padding:?}");
    }
}

#[test]
fn case_sensitive_pattern_is_refused() {
    for text in ["(?-i)VIP", "(?-i:[A-Z])"] {
        let error = RuleSet::compile([pattern(text)]).unwrap_err().to_string();
        assert!(error.contains("always ignore case"), "{error}");
    }
}

#[test]
fn pattern_error_reports_column() {
    let error_message =
        |text: &str| RuleSet::compile([keyword("退款"), pattern(text)]).unwrap_err().to_string();
    assert_eq!(error_message("退款(吗"), "rule 2, column 3 of its pattern: unclosed group");
    assert_eq!(
        error_message(r"退\p{Hann}"),
        "rule 2, column 2 of its pattern: Unicode property not found"
    );
    assert!(
        error_message(r"(\w{100}){100}")
            .starts_with("rule 2, column 1 of its pattern: the compiled pattern is too large")
    );
    let empty = RuleSet::compile([keyword(" * ")]).unwrap_err().to_string();
    assert_eq!(empty, "rule 1: keyword \" * \" has 0 characters, expected 1 to 64");
}

/// Builds rules that match, in order: voice calls, repeat contacts, an intent and a keyword.
fn ordered_rules() -> RuleSet {
    let recent =
        HistoryCondition { count_min: 2, within_ms: 24 * HOUR_MS, topic: Some("delivery".into()) };
    RuleSet::compile([
        Rule { channels: vec!["voice".into()], ..keyword("refund") },
        Rule { recent: Some(recent), ..Rule::default() },
        Rule { intents: vec!["refund".into()], ..Rule::default() },
        keyword("refund"),
    ])
    .unwrap()
}

#[test]
fn first_rule_with_all_conditions_met_wins() {
    let text = NormalizedText::new("refund");
    let chat = Contact { channel: "web", ..Contact::new(&text) };
    let first_match = |contact: Contact<'_>| ordered_rules().first_match(&contact);
    assert_eq!(first_match(chat), Some(3));
    assert_eq!(first_match(Contact { channel: "voice", ..chat }), Some(0));
    let other = NormalizedText::new("hello");
    assert_eq!(first_match(Contact { text: &other, ..chat }), None);
}

#[test]
fn history_condition_matches_repeat_contacts() {
    let text = NormalizedText::new("refund");
    let past = |topics, hours| PastConversation { topics, ended_ago_ms: hours * HOUR_MS };
    let first_match = |history: &[PastConversation<'_>]| {
        let contact = Contact { history, ..Contact::new(&text) };
        ordered_rules().first_match(&contact)
    };
    let delivery: &[&str] = &["delivery", "late"];
    assert_eq!(first_match(&[past(delivery, 2), past(delivery, 24)]), Some(1));
    assert_eq!(
        first_match(&[past(delivery, 2), past(delivery, 25), past(&["refund"], 1)]),
        Some(3)
    );
}

#[test]
fn low_confidence_prediction_does_not_match() {
    let text = NormalizedText::new("refund");
    let match_at_confidence = |confidence_permille| {
        let guess = IntentPrediction { intent: "refund", confidence_permille };
        let contact = Contact { prediction: Some(guess), ..Contact::new(&text) };
        ordered_rules().first_match(&contact)
    };
    // The default threshold is 80%.
    assert_eq!((match_at_confidence(800), match_at_confidence(799)), (Some(2), Some(3)));
}

proptest! {
    #[test]
    fn arbitrary_rules_and_text_do_not_panic(
        word in any::<String>(),
        expression in prop_oneof![any::<String>(), r"[a-c退款（）０\[\]()|*+?{},0-9\\bwdp^$.&~-]{0,24}"],
        message in any::<String>(),
    ) {
        for rule in [keyword(&word), pattern(&expression)] {
            if let Ok(rules) = RuleSet::compile([rule]) {
                rules.first_match(&Contact::new(&NormalizedText::new(&message)));
            }
        }
    }

    #[test]
    fn keyword_matches_itself(word in "[a-zA-Zé０-９退貨款訂單 !'-]{1,40}") {
        prop_assume!(!NormalizedText::new(&word).as_str().is_empty());
        prop_assert!(is_match(keyword(&word), &word));
    }
}
