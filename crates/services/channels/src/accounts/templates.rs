//! Fills an account's approved templates, and converts them between their three forms.

use channel_adapter::Template;
use ports::requests::errors::field_invalid;
use ports::requests::validate;
use proto_api::v1::Refusal;

use crate::stored;
use crate::v1::{MessageTemplate, SendTemplateRequest};

const FILLED_BYTES_MAX: usize = 8 * 1024;
/// The placeholders that need no person, because they take the customer's first name.
pub(crate) const NAME_KEYS: [&str; 3] = ["first_name", "name", "customer_name"];
/// Takes the place of an unknown name. WhatsApp refuses a blank value, and no word fits a greeting
/// in every language.
const NO_NAME: &str = "👋";

/// Returns a template of the settings without any values.
fn unfilled(template: &MessageTemplate) -> Template {
    let MessageTemplate { name, language, header, text, buttons } = template.clone();
    Template { name, language, header, text, buttons, ..Template::default() }
}

/// Returns true if a template can be sent without a person, who would have to fill it.
pub(crate) fn is_automatic(template: &MessageTemplate) -> bool {
    unfilled(template).keys().iter().all(|key| NAME_KEYS.contains(&key.as_str()))
}

/// Fills a template for which [`is_automatic`] is true. `customer_name` may be empty.
pub(crate) fn greet(template: &MessageTemplate, customer_name: &str) -> Template {
    let first_name = customers::first_name(customer_name);
    let value = if first_name.is_empty() { NO_NAME } else { first_name.as_str() };
    let mut template = unfilled(template);
    for key in template.keys() {
        template.set_value(key, value);
    }
    template
}

/// Gives every placeholder its value from a request.
///
/// # Errors
/// Returns `FIELD_INVALID`, with the placeholders, if a value is missing, blank or unknown.
pub(crate) fn fill(
    template: &MessageTemplate,
    request: &SendTemplateRequest,
) -> Result<Template, Refusal> {
    let mut template = unfilled(template);
    let keys = template.keys();
    if !request.values.is_empty() && !request.parameters.is_empty() {
        return Err(field_invalid("values", "cannot be set together with `parameters`"));
    }
    let field = if request.values.is_empty() { "parameters" } else { "values" };
    for (key, value) in keys.iter().zip(&request.parameters).chain(&request.values) {
        template.set_value(key.clone(), value);
    }
    let has_value = |key: &String| template.values.get(key).is_some_and(|value| !value.is_empty());
    let count = request.parameters.len() + request.values.len();
    if count != keys.len() || !keys.iter().all(has_value) {
        let problem = match keys.join(", ").as_str() {
            "" => "must be empty, because the template has no placeholders".to_owned(),
            listed => format!("must have a value that is not blank for exactly these: {listed}"),
        };
        return Err(field_invalid(field, problem));
    }
    validate::max_bytes(field, &template.filled_text(), FILLED_BYTES_MAX)?;
    Ok(template)
}

impl From<Template> for stored::Template {
    fn from(template: Template) -> Self {
        let Template { name, language, header, text, buttons, values } = template;
        Self { name, language, header, text, buttons, values: values.into_iter().collect() }
    }
}

impl From<stored::Template> for Template {
    fn from(template: stored::Template) -> Self {
        let stored::Template { name, language, header, text, buttons, values } = template;
        Self { name, language, header, text, buttons, values: values.into_iter().collect() }
    }
}
