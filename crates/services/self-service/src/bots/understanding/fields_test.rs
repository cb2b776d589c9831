//! Tests for the values of fields.

use crate::bots::understanding::fields::{self, FieldReply};
use crate::bots::v1::{BotField, FieldFormat};

fn field(format: FieldFormat) -> BotField {
    BotField {
        name: format!("{format:?} value"),
        format: format.into(),
        pattern: "^[A-Z]{2}[0-9]{4}$".to_owned(),
        choices: vec!["Economy".to_owned(), "Business".to_owned()],
        ..BotField::default()
    }
}

#[test]
fn value_is_found_in_earlier_messages_only_if_it_is_evident() {
    use FieldFormat::{Choice, Email, Pattern, Phone, Reference, Text};
    let cases = [
        (Reference, "Change MT-4711 to the 12th, with 20kg", Some("MT-4711")),
        (Reference, "my booking number is 88231.", Some("88231")),
        (Reference, "My booking reference is QWXZPL", Some("QWXZPL")),
        (Reference, "我的訂單號是１２３４５６，想改地址", Some("123456")),
        (Reference, "I paid 1200 for flight LH1234 on 2026-05-01, URGENT", None),
        (Reference, "order 1111 or order 2222", None),
        (Reference, "I am jo12345@example.com", None),
        (Email, "Write to jo@example.com.", Some("jo@example.com")),
        (Phone, "Call +49 30 123456, please", Some("+49 30 123456")),
        (Phone, "order 1234567890 of 01.05.2026", None),
        (Pattern, "cancel ab1234 now", Some("AB1234")),
        (Pattern, "cancel AB12345", None),
        (Pattern, "it was ab-1234", Some("AB1234")),
        (Pattern, "it was AB 1234", Some("AB1234")),
        (Pattern, "I ordered in 2024", None),
        (Reference, "orderd last week mt1001", Some("mt1001")),
        (Reference, "send it to 1012AB Amsterdam", None),
        (Reference, "my order was 1200 euros", None),
        (Choice, "I fly business", Some("Business")),
        (Choice, "anything but business", None),
        (Text, "MT-4711", None),
    ];
    for (format, said, expected) in cases {
        assert_eq!(fields::find(&field(format), said).as_deref(), expected, "{said}");
    }
    let booking = BotField { name: "Booking reference".to_owned(), ..BotField::default() };
    assert_eq!(fields::find(&booking, "It is about MT-4711").as_deref(), Some("MT-4711"));
    assert_eq!(fields::find_all(&[field(Reference), field(Pattern)], "order AB1234"), []);
}

#[test]
fn reply_is_a_value_only_if_it_states_one() {
    use FieldFormat::{Choice, Email, Pattern, Phone, Reference, Text};
    let value = |value: &str| FieldReply::Value(value.to_owned());
    let cases = [
        (Text, "12 Hill Road,\nLeeds", value("12 Hill Road, Leeds")),
        (Text, "it does not work", value("it does not work")),
        (Text, "can I bring my cat", FieldReply::Question),
        (Text, "可以带宠物吗", FieldReply::Question),
        (Text, "Sorry, I don't have it", FieldReply::Declined),
        (Text, "idk sorry", FieldReply::Declined),
        (Text, "let me talk to a human", FieldReply::Person),
        (Reference, "Sure, it's 88231. Can I add a bag?", value("88231")),
        (Reference, "QWXZPL", value("QWXZPL")),
        (Reference, "Is flight LH1234 on time?", FieldReply::Question),
        (Reference, "THANKS", FieldReply::Invalid),
        (Email, "Can you use jo@example.com?", value("jo@example.com")),
        (Email, "jo@example", FieldReply::Invalid),
        (Phone, "it is (030) 123-456", value("(030) 123-456")),
        (Pattern, "ab1234.", value("AB1234")),
        (Choice, "2", value("Business")),
        (Choice, "economy please", value("Economy")),
        (Choice, "What does business cost?", FieldReply::Question),
    ];
    for (format, text, expected) in cases {
        assert_eq!(fields::read(&field(format), text), expected, "{text}");
    }
}

#[test]
fn whole_value_must_be_valid() {
    use FieldFormat::{Choice, Email, Pattern, Phone, Reference, Text};
    let long = "x".repeat(501);
    let cases = [
        (Text, " "),
        (Text, long.as_str()),
        (Email, "to jo@example.com"),
        (Phone, "call 1234567"),
        (Reference, "../1234"),
        (Pattern, "AB1234\nAB1234"),
        (Choice, "1"),
    ];
    for (format, value) in cases {
        assert_eq!(fields::validate(&field(format), value), None, "{value}");
    }
}

#[test]
fn definition_needs_a_valid_pattern_or_two_choices() {
    let check = |field| fields::check("fields", &[field]).is_ok();
    assert!(check(field(FieldFormat::Pattern)));
    for pattern in ["", "[", "a)|(b"] {
        assert!(!check(BotField { pattern: pattern.to_owned(), ..field(FieldFormat::Pattern) }));
    }
    assert!(!check(BotField { choices: Vec::new(), ..field(FieldFormat::Choice) }));
}

#[test]
fn reply_that_puts_off_or_evades_is_not_free_text() {
    let field = field(FieldFormat::Text);
    let replies = "let me ask my wife|hmm, I have to check with my boss|I'll get back to you|ok|\
        same as my billing address|just use the one on file|我问一下我老婆|跟上次一样";
    for text in replies.split('|') {
        assert_eq!(fields::read(&field, text), FieldReply::Invalid, "{text}");
    }
    for text in ["Rose Cottage, Mill Lane", "leave it at the gate", "The One Tower, 5 Bay Road"] {
        assert_eq!(fields::read(&field, text), FieldReply::Value(text.to_owned()));
    }
}

#[test]
fn code_gets_the_case_the_separators_and_the_prefix_of_its_pattern() {
    let cases = [
        ("MT-[0-9]{4}", "it is Mt–1001.", Some("MT-1001")),
        ("MT-[0-9]{4}", "it is mt - 1001", Some("MT-1001")),
        ("MT-[0-9]{4}", "order no. 1001", Some("MT-1001")),
        ("MT-[0-9]{4}", "I paid 1001", None),
        ("MT-[0-9]{4}", "I ordered 1500 screws", None),
        ("MT-[0-9]{4}", "my order was $1200", None),
        ("MT-[0-9]{4}", "the order is 1499.99", None),
        ("MT-[0-9]{4}", "订单是1200元", None),
        ("MT-[0-9]{4}", "order 1001 or 1002", None),
        ("MT-[0-9]{4}", "MT-1001 and 1002", None),
        ("MT-[0-9]{4}", "order 1001 and 1200 euros", Some("MT-1001")),
        ("MT-[0-9]{4}", "order XY1001", None),
        ("MT-[0-9]{4}", "mt1001@example.com", None),
        ("(MT|XY)-[0-9]{4}", "order 1001", None),
        ("inv_[0-9]{5}", "about INV12345", Some("inv_12345")),
        ("[0-9]{3}-[0-9]{3}-[0-9]{2}", "order 12345678", Some("123-456-78")),
        ("[0-9]+-[0-9]+", "order 12345678", None),
    ];
    for (pattern, said, expected) in cases {
        let field = BotField { pattern: pattern.to_owned(), ..field(FieldFormat::Pattern) };
        assert_eq!(fields::find(&field, said).as_deref(), expected, "{pattern}: {said}");
    }
}

#[test]
fn number_alone_is_recalled_only_without_a_rival() {
    let recall = |messages: &str| {
        let messages = Vec::from_iter(messages.split('|').map(str::to_owned));
        fields::recall(&[field(FieldFormat::Reference)], &messages).pop().map(|(_, value)| value)
    };
    assert_eq!(recall("88231|thanks").as_deref(), Some("88231"));
    assert_eq!(recall("10115|order 88231").as_deref(), Some("88231"));
    assert_eq!(recall("order 88231|10115"), None);
}
