//! Tests for intent classification: real banking questions, Chinese phrases and determinism.
//!
//! The questions are a sample of BANKING77. The benchmark reports results for the full data set.
//! Rules that match on an intent are tested in `rules_test`.

use std::collections::BTreeMap;

use proptest::prelude::*;
use xxhash_rust::xxh3::xxh3_64;

use crate::{Evaluation, IntentModel, IntentPrediction, NormalizedText};

const GROUPS: &str = include_str!("../tests/data/banking77-groups.txt");
const SLICE: &str = include_str!("../tests/data/banking77-slice.txt");

/// Splits each non-comment line into its first word and the remainder.
fn pairs(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(' '))
}

/// Returns the sample of BANKING77 customer questions as `(team, question)` pairs, where the team
/// is the label to predict.
fn questions() -> Vec<(&'static str, &'static str)> {
    let teams: BTreeMap<&str, &str> = pairs(GROUPS).collect();
    pairs(SLICE).map(|(intent, question)| (teams[intent], question)).collect()
}

const CHINESE: [(&str, &str); 18] = [
    ("delivery", "我的快递到哪里了"),
    ("delivery", "包裹什么时候能送到"),
    ("delivery", "物流一直没有更新"),
    ("delivery", "还没收到货,帮我查一下快递"),
    ("delivery", "能不能改一下收货地址"),
    ("delivery", "where is my parcel"),
    ("refund", "怎么申请退款"),
    ("refund", "退款多久到账"),
    ("refund", "钱什么时候退给我"),
    ("refund", "我要退货退款"),
    ("refund", "不想要了,可以退吗"),
    ("refund", "I want my money back"),
    ("invoice", "怎么开发票"),
    ("invoice", "发票抬头写错了"),
    ("invoice", "需要增值税专用发票"),
    ("invoice", "电子发票在哪里下载"),
    ("invoice", "可以补开发票吗"),
    ("invoice", "please send me the invoice"),
];

#[test]
fn classifies_simplified_and_traditional_chinese() {
    let intents = IntentModel::train(CHINESE).unwrap();
    for (question, intent) in [
        ("請問快遞到哪裡了?", "delivery"),
        ("退款什麼時候到賬", "refund"),
        ("我想開一張發票", "invoice"),
        ("can I have my money back please", "refund"),
    ] {
        let guess = intents.predict(&NormalizedText::new(question)).unwrap();
        assert_eq!(guess.intent, intent, "{question}");
    }
}

#[test]
fn unrelated_text_has_low_confidence() {
    let intents = IntentModel::train(CHINESE).unwrap();
    let unsure = intents.predict(&NormalizedText::new("今天天气真好")).unwrap();
    assert!(unsure.confidence_permille < 600, "{unsure:?}");
    assert_eq!(intents.predict(&NormalizedText::new("👍 !!")), None);
}

#[test]
fn banking_questions_are_classified_accurately_with_calibrated_confidence() {
    let held_out = Evaluation::held_out(questions(), 0).unwrap();
    let all = held_out.accuracy_by_confidence(0..=1_000);
    assert!(all.total > 150 && all.permille() >= 800, "{all:?}");
    let confident = held_out.accuracy_by_confidence(800..=1_000);
    assert!(confident.permille() >= 930 && confident.total * 2 > all.total, "{confident:?}");
    // The mean confidence must be close to the actual accuracy.
    assert!(all.permille().abs_diff(usize::from(all.confidence_permille)) <= 60, "{all:?}");
}

#[test]
fn evaluation_reports_most_confused_intent() {
    let held_out = Evaluation::held_out(questions(), 0).unwrap();
    let mut mistakes = 0;
    for (team, share) in held_out.accuracy_by_intent() {
        let wrong = share.total - share.correct;
        let most_confused_with = held_out.most_confused_with(team);
        assert_eq!(most_confused_with.is_some(), wrong > 0, "{team}");
        if let Some((other, count)) = most_confused_with {
            assert!(other != team && (1..=wrong).contains(&count), "{team}");
            mistakes += wrong;
        }
    }
    assert!(mistakes > 0, "a training set this small should produce some errors");
    assert_eq!(held_out.most_confused_with("nothing"), None);
}

#[test]
fn training_is_deterministic_across_input_order_and_machines() {
    let mut phrases = questions();
    let one = IntentModel::train(phrases.iter().copied()).unwrap();
    phrases.reverse();
    phrases.extend(questions().into_iter().take(10));
    let other = IntentModel::train(phrases.iter().copied()).unwrap();
    let answers = |intents: &IntentModel| {
        let answers: Vec<String> = phrases
            .iter()
            .map(|(_, question)| {
                let IntentPrediction { intent, confidence_permille } =
                    intents.predict(&NormalizedText::new(question)).unwrap();
                format!("{intent} {confidence_permille}")
            })
            .collect();
        xxh3_64(answers.join("\n").as_bytes())
    };
    assert_eq!(answers(&one), answers(&other));
    // Every CPU and operating system must produce this hash. It changes only if the features or the
    // training algorithm change.
    assert_eq!(answers(&one), 11_894_351_889_850_463_543);
}

#[test]
fn invalid_training_phrases_are_rejected() {
    let error_message = |phrases: &[(&'static str, &'static str)]| {
        IntentModel::train(phrases.iter().copied()).unwrap_err().to_string()
    };
    assert_eq!(error_message(&[("a", "one"), ("a", "two")]), "found 1 intents, expected 2 to 128");
    assert_eq!(
        error_message(&[("a", "one"), ("b", "?!")]),
        "phrase 2 has 2 characters, expected at least one word and at most 500 characters"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn arbitrary_text_does_not_panic(
        phrases in proptest::collection::vec(("[ab]", any::<String>()), 0..6),
        message in any::<String>(),
    ) {
        let pairs = phrases.iter().map(|(intent, phrase)| (intent.as_str(), phrase.as_str()));
        if let Ok(intents) = IntentModel::train(pairs) {
            let guess = intents.predict(&NormalizedText::new(&message));
            prop_assert!(guess.is_none_or(|guess| (500..=1_000).contains(&guess.confidence_permille)));
        }
    }
}
