//! Tests for the rules of the pre-chat form.

use crate::widget::pre_chat::{accept, check_settings};
use crate::widget::v1::{
    PreChatAnswer, PreChatField, PreChatFieldKind, PreChatForm, WidgetAppearance, WidgetTexts,
};

fn question(label: &str, kind: PreChatFieldKind) -> PreChatField {
    PreChatField { label: label.to_owned(), kind: kind.into(), ..PreChatField::default() }
}

/// Returns a form with a required order number, an optional topic and a consent box.
pub(crate) fn appearance() -> WidgetAppearance {
    let order = PreChatField { required: true, ..question("Order", PreChatFieldKind::Number) };
    let choices = vec!["Refund".to_owned()];
    let topic = PreChatField { choices, ..question("Topic", PreChatFieldKind::Choice) };
    let translations = [("I agree".to_owned(), "Einverstanden".to_owned())].into();
    let german = WidgetTexts { translations, ..WidgetTexts::default() };
    WidgetAppearance {
        fields: vec![order, topic],
        consent: "I agree".to_owned(),
        texts: [("de".to_owned(), german)].into(),
        ..WidgetAppearance::default()
    }
}

pub(crate) fn form(answers: &[(&str, &str)], consent: &str) -> PreChatForm {
    let answers = answers.iter().map(|&(label, value)| PreChatAnswer {
        label: label.to_owned(),
        value: value.to_owned(),
        ..PreChatAnswer::default()
    });
    PreChatForm { answers: answers.collect(), consent: consent.to_owned(), ..Default::default() }
}

#[test]
fn consent_is_recorded_as_shown_with_the_time_of_the_server() {
    let mut entered = form(&[("Topic", "Refund"), ("Order", " 42 ")], "Einverstanden");
    entered.consent_wall_ms = 1;
    let accepted = accept(&appearance(), &entered, 7).unwrap();
    let values = Vec::from_iter(accepted.answers.iter().map(|answer| answer.value.as_str()));
    assert_eq!(values, ["42", "Refund"]);
    assert_eq!(accepted.consent, "Einverstanden");
    assert_eq!(accepted.consent_wall_ms, 7);
}

#[test]
fn incomplete_or_invented_answers_are_refused() {
    for entered in [
        form(&[], "I agree"),
        form(&[("Order", "NaN")], "I agree"),
        form(&[("Order", "1"), ("Order", "2")], "I agree"),
        form(&[("Order", "1"), ("Topic", "Other")], "I agree"),
        form(&[("Order", "1"), ("Level", "VIP")], "I agree"),
        form(&[("Order", "1")], ""),
        form(&[("Order", "1")], "I agree to something else"),
    ] {
        assert!(accept(&appearance(), &entered, 7).is_err(), "{entered:?}");
    }
}

#[test]
fn form_needs_distinct_questions_choices_and_a_web_link() {
    check_settings(&appearance()).unwrap();
    let repeated = question("Order", PreChatFieldKind::Text);
    let without_choices = question("Shop", PreChatFieldKind::Choice);
    for added in [repeated, without_choices] {
        let mut invalid = appearance();
        invalid.fields.push(added);
        assert!(check_settings(&invalid).is_err());
    }
    let privacy_url = "javascript:alert(1)".to_owned();
    assert!(check_settings(&WidgetAppearance { privacy_url, ..appearance() }).is_err());
}
