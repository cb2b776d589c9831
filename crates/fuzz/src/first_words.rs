//! Fuzzes the classification of a customer's first message, along with keywords, patterns and
//! phrase tables.
//!
//! No text may cause a panic, and every keyword must match its own text. Routing configurations
//! that contain keywords are fuzzed in `texts`.

use triage::{Contact, Intents, Rule, Rules, Text, labelled};

/// Training phrases for the intent classifier.
const PHRASES: [(&str, &str); 4] = [
    ("delivery", "where is my parcel"),
    ("delivery", "我的快递到哪里了"),
    ("refund", "I want my money back"),
    ("refund", "怎么退款"),
];

thread_local! {
    static INTENTS: Intents = Intents::train(PHRASES).expect("two intents are enough for training");
}

/// Fuzzes a first message, a keyword and a pattern, separated by NUL bytes. The whole input is also
/// parsed as a phrase table.
pub fn first_message(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    if let Ok(pairs) = labelled(text) {
        let says = |(intent, phrase): &(String, String)| !intent.is_empty() && !phrase.is_empty();
        assert!(pairs.iter().all(says), "{pairs:?}");
    }
    let mut parts = text.split('\0');
    let message = Text::read(parts.next().unwrap_or_default());
    let keyword = parts.next().map(|word| Rule {
        keywords: vec![word.to_owned()],
        ..Rule::default()
    });
    let pattern = parts.next().map(|pattern| Rule {
        pattern: Some(pattern.to_owned()),
        ..Rule::default()
    });
    INTENTS.with(|intents| {
        let guess = intents.guess(&message);
        if let Some(guess) = guess {
            let known = intents.names().iter().any(|name| name == guess.intent);
            assert!(known && guess.confidence_permille <= 1_000, "{guess:?}");
        }
        let contact = Contact {
            guess,
            ..Contact::new(&message)
        };
        for rule in keyword.iter().chain(&pattern) {
            looked_for(rule, &contact);
        }
    });
}

/// Matches a contact against `rule`, followed by a catch-all rule.
fn looked_for(rule: &Rule, contact: &Contact<'_>) {
    let rules = match Rules::compile([rule.clone(), Rule::default()]) {
        Ok(rules) => rules,
        Err(wrong) => {
            assert!(!wrong.to_string().is_empty(), "an error must have a message");
            return;
        }
    };
    let fitting: Vec<usize> = rules.fitting(contact).collect();
    assert!(fitting == [1] || fitting == [0, 1], "{fitting:?}");
    for word in &rule.keywords {
        let word = word.trim();
        let itself = Text::read(word.strip_suffix('*').unwrap_or(word));
        assert_eq!(rules.first_fit(&Contact::new(&itself)), Some(0), "{word:?}");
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
