//! Fuzzes the classification of a customer's first message, along with keywords, patterns and
//! phrase tables.
//!
//! No text may cause a panic, and every keyword must match its own text. Routing configurations
//! that contain keywords are fuzzed in `texts`.

use classifier::{Contact, IntentModel, NormalizedText, Rule, RuleSet, parse_training_csv};

/// Training phrases for the intent classifier.
const PHRASES: [(&str, &str); 4] = [
    ("delivery", "where is my parcel"),
    ("delivery", "我的快递到哪里了"),
    ("refund", "I want my money back"),
    ("refund", "怎么退款"),
];

thread_local! {
    static INTENTS: IntentModel = IntentModel::train(PHRASES).expect("two intents are enough for training");
}

/// Fuzzes a first message, a keyword and a pattern, separated by NUL bytes. The whole input is also
/// parsed as a phrase table.
pub fn first_message(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    if let Ok(pairs) = parse_training_csv(text) {
        let is_complete =
            |(intent, phrase): &(String, String)| !intent.is_empty() && !phrase.is_empty();
        assert!(pairs.iter().all(is_complete), "{pairs:?}");
    }
    let mut parts = text.split('\0');
    let message = NormalizedText::new(parts.next().unwrap_or_default());
    let keyword =
        parts.next().map(|word| Rule { keywords: vec![word.to_owned()], ..Rule::default() });
    let pattern =
        parts.next().map(|pattern| Rule { pattern: Some(pattern.to_owned()), ..Rule::default() });
    INTENTS.with(|intents| {
        let prediction = intents.predict(&message);
        if let Some(prediction) = prediction {
            let known = intents.names().iter().any(|name| name == prediction.intent);
            assert!(known && prediction.confidence_permille <= 1_000, "{prediction:?}");
        }
        let contact = Contact { prediction, ..Contact::new(&message) };
        for rule in keyword.iter().chain(&pattern) {
            check_rule(rule, &contact);
        }
    });
}

/// Matches a contact against `rule`, followed by a catch-all rule.
fn check_rule(rule: &Rule, contact: &Contact<'_>) {
    let rules = match RuleSet::compile([rule.clone(), Rule::default()]) {
        Ok(rules) => rules,
        Err(error) => {
            assert!(!error.to_string().is_empty(), "an error must have a message");
            return;
        }
    };
    let matching: Vec<usize> = rules.all_matches(contact).collect();
    assert!(matching == [1] || matching == [0, 1], "{matching:?}");
    for word in &rule.keywords {
        let word = word.trim();
        let itself = NormalizedText::new(word.strip_suffix('*').unwrap_or(word));
        assert_eq!(rules.first_match(&Contact::new(&itself)), Some(0), "{word:?}");
    }
}

/// Returns English and Chinese messages and a phrase table.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "I want my money back for order 1234\0refund*\0order +[0-9]+",
        "請問怎麼退款?\0退款\0(?i)\\bＡＢＣ\\b",
        "text,intent\n\"where is it, please?\",delivery\nmoney back,refund\n",
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}
