//! Checks a company's pre-chat form, and what a visitor enters in it.
//!
//! A question's label identifies it. An answer is stored with the label, and a consent with the
//! text that the visitor saw, so later changes to the form do not change their meaning.

use std::collections::BTreeSet;

use kit::require;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;

use crate::widget::v1::{
    PreChatAnswer, PreChatField, PreChatFieldKind, PreChatForm, WidgetAppearance,
};

const ANSWERS_FIELD: &str = "details.form.answers";

/// Checks the parts of a form that the limits of its fields do not cover.
pub(crate) fn check_settings(appearance: &WidgetAppearance) -> Result<(), Refusal> {
    let path = "settings.appearance.fields";
    let mut labels = BTreeSet::new();
    for field in &appearance.fields {
        let label = &field.label;
        require(labels.insert(label), path, format!("has the question \"{label}\" twice"))?;
        let is_choice = field.kind() == PreChatFieldKind::Choice;
        let has_choices = !field.choices.is_empty();
        let problem = format!("must have choices for \"{label}\" exactly if it is a list");
        require(is_choice == has_choices, path, problem)?;
    }
    let link = &appearance.privacy_url;
    let is_web_page = |url: url::Url| matches!(url.scheme(), "http" | "https");
    let is_valid = link.is_empty() || url::Url::parse(link).is_ok_and(is_web_page);
    require(is_valid, "settings.appearance.privacy_url", "must be an HTTP or HTTPS address")
}

/// Returns the form to store, with its answers in the order of the questions.
///
/// Fails with `FIELD_INVALID` if an answer is unknown, repeated, invalid or missing, or if the
/// visitor did not agree to the current consent text.
pub(crate) fn accept(
    appearance: &WidgetAppearance,
    form: &PreChatForm,
    now_ms: u64,
) -> Result<PreChatForm, Refusal> {
    let mut answered = BTreeSet::new();
    for answer in &form.answers {
        let is_asked = appearance.fields.iter().any(|field| field.label == answer.label);
        let problem = "must answer only questions of the form, each at most once";
        require(is_asked && answered.insert(&answer.label), ANSWERS_FIELD, problem)?;
    }
    let mut accepted = PreChatForm::default();
    for field in &appearance.fields {
        let answer = form.answers.iter().find(|answer| answer.label == field.label);
        let value = answer.map_or("", |answer| answer.value.trim());
        if let Some(problem) = answer_problem(field, value) {
            let problem = format!("{problem} for \"{}\"", field.label);
            return Err(field_invalid(ANSWERS_FIELD, problem));
        }
        if !value.is_empty() {
            let label = field.label.clone();
            accepted.answers.push(PreChatAnswer {
                label,
                value: value.to_owned(),
                kind: field.kind,
            });
        }
    }
    if !appearance.consent.is_empty() {
        let problem = "must be the form's consent text, or one of its translations";
        require(is_consent_text(appearance, &form.consent), "details.form.consent", problem)?;
        accepted.consent.clone_from(&form.consent);
        accepted.privacy_url.clone_from(&appearance.privacy_url);
        accepted.consent_wall_ms = now_ms;
    }
    Ok(accepted)
}

fn answer_problem(field: &PreChatField, value: &str) -> Option<&'static str> {
    if value.is_empty() {
        return field.required.then_some("must have an answer");
    }
    let (is_valid, problem) = match field.kind() {
        PreChatFieldKind::Number => {
            (value.parse::<f64>().is_ok_and(f64::is_finite), "must have a number")
        }
        PreChatFieldKind::Choice => {
            let is_offered = field.choices.iter().any(|choice| choice.trim() == value);
            (is_offered, "must have one of the choices")
        }
        PreChatFieldKind::Checkbox => (value == "true", "must have true or nothing"),
        PreChatFieldKind::Text | PreChatFieldKind::Unspecified => {
            (!value.contains(char::is_control), "must have one line of text")
        }
    };
    (!is_valid).then_some(problem)
}

pub(crate) fn is_consent_text(appearance: &WidgetAppearance, text: &str) -> bool {
    let original = &appearance.consent;
    let languages = appearance.texts.values();
    let mut translations = languages.filter_map(|texts| texts.translations.get(original));
    !text.is_empty() && (text == original || translations.any(|translation| translation == text))
}
