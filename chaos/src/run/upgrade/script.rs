//! The format of `company.toml`, which lists the API calls of the upgrade test.
//!
//! The calls are data, and use no generated types, because the old release's API has to accept them.
//! In any string of a step, `${name.field.0}` stands for a part of a variable.

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::{Value, json};

/// The steps, whose variables are not filled in yet.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Script {
    /// Run once. They can use `password`, and the mail server's options as `mailbox`.
    pub(super) cluster: Vec<Value>,
    /// Run for each site afterward, with its name as `site`.
    pub(super) site: Vec<Value>,
    /// Changes that the comparison must notice.
    pub(super) control: Vec<Value>,
}

impl Script {
    pub(super) fn load() -> anyhow::Result<Self> {
        toml::from_str(include_str!("company.toml")).context("company.toml is invalid")
    }
}

/// What a step does. Except for `Mail`, the text names a method.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    /// Calls the method until its response has the expected texts.
    Call(String),
    /// Calls the method with a new request ID.
    Change(String),
    /// Sends the step's `content` to the path that the method grants.
    Upload(String),
    /// Delivers this mail to the company's mailbox.
    Mail(String),
    /// A question, which is asked once all other steps have run, and again after the upgrade.
    Compare(String),
    /// A question whose answer is the file at the URL that the method grants.
    Download(String),
}

impl Action {
    /// Returns the name of the method, or the mail.
    pub(super) fn text(&self) -> &str {
        match self {
            Self::Call(text)
            | Self::Change(text)
            | Self::Upload(text)
            | Self::Mail(text)
            | Self::Compare(text)
            | Self::Download(text) => text,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    #[serde(flatten)]
    pub(super) action: Action,
    #[serde(default = "empty_request")]
    pub(super) request: Value,
    /// The user who signs in for the call. The default caller is the harness's admin.
    pub(super) user: Option<String>,
    /// The token or API key of the caller.
    pub(super) token: Option<String>,
    /// The variable that receives the response.
    pub(super) save: Option<String>,
    #[serde(default)]
    pub(super) content: String,
    /// Texts that the old release's response must contain, so that no empty answers are compared.
    #[serde(default)]
    pub(super) expect: Vec<String>,
    /// The names of the fields that are not compared, at any depth.
    #[serde(default)]
    pub(super) varies: Vec<String>,
    /// The question is not asked after a restore, which changes its answer by design.
    #[serde(default)]
    pub(super) changed_by_restore: bool,
}

fn empty_request() -> Value {
    json!({})
}

impl Step {
    /// Fills in the variables of one of the script's steps.
    pub(super) fn resolve(template: &Value, variables: &Value) -> anyhow::Result<Self> {
        Ok(serde_json::from_value(fill(template, variables)?)?)
    }

    /// Returns the first expected text that `response` lacks.
    pub(super) fn missing_text(&self, response: &Value) -> Option<&str> {
        let response = response.to_string();
        self.expect.iter().map(String::as_str).find(|text| !response.contains(text))
    }
}

fn fill(template: &Value, variables: &Value) -> anyhow::Result<Value> {
    match template {
        Value::String(text) => fill_text(text, variables),
        Value::Array(items) => items.iter().map(|item| fill(item, variables)).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| Ok((name.clone(), fill(field, variables)?))).collect()
        }
        _ => Ok(template.clone()),
    }
}

fn fill_text(text: &str, variables: &Value) -> anyhow::Result<Value> {
    let (mut filled, mut rest) = (String::new(), text);
    while let Some((before, reference)) = rest.split_once("${") {
        let (path, after) = reference.split_once('}').context("a `${` is not closed")?;
        let value = variables.pointer(&format!("/{}", path.replace('.', "/")));
        let value = value.with_context(|| format!("`{path}` has no value"))?;

        // A reference that stands alone keeps its type, such as a number or an object.
        if filled.is_empty() && before.is_empty() && after.is_empty() {
            return Ok(value.clone());
        }
        filled += before;
        filled += value.as_str().with_context(|| format!("`{path}` is not a text"))?;
        rest = after;
    }
    Ok(Value::String(filled + rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_valid_and_every_question_expects_something() {
        let script = Script::load().unwrap();
        for template in [script.cluster, script.site, script.control].concat() {
            let step: Step = serde_json::from_value(template.clone()).unwrap();
            let is_question = matches!(step.action, Action::Compare(_) | Action::Download(_));
            assert!(!is_question || !step.expect.is_empty(), "{template}");
        }
    }

    #[test]
    fn variables_are_filled_in_and_an_unknown_one_is_refused() {
        let variables = json!({"site": "fra", "page": {"tickets": [{"revision": 7}]}});
        let template = json!({"ids": ["${site}-${site}!", "${page.tickets.0.revision}"]});
        assert_eq!(fill(&template, &variables).unwrap(), json!({"ids": ["fra-fra!", 7]}));
        assert!(fill(&json!("${page.tickets.1}"), &variables).is_err());
    }
}
