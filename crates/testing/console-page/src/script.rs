//! The requests that the console makes, from `console-requests.json`.
//!
//! The browser test `tests/console/inbox/requests.spec.js` fails if that file and the console differ. In a
//! request, a string that starts with `$` names a variable.

use std::collections::BTreeMap;

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::Value;
use server::public_schemas::SCHEMAS;

use crate::Failure;

/// The values of variables, by their names without the `$`.
pub type Variables = BTreeMap<String, Value>;

/// Creates variables from the members of a JSON object.
pub fn variables(object: Value) -> Variables {
    match object {
        Value::Object(members) => members.into_iter().collect(),
        _ => Variables::new(),
    }
}

/// A method, such as `TicketService/GetTicket`, and its path.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub struct Method {
    pub name: String,
    pub path: String,
}

impl Method {
    /// Looks a method up in the API's schemas.
    pub fn find(name: &str) -> Result<Self, Failure> {
        let suffix = format!(".{name}");
        let mut rpcs = SCHEMAS.iter().flat_map(|schema| schema.rpcs);
        match rpcs.find(|rpc| rpc.path.ends_with(&suffix)) {
            Some(rpc) => Ok(Self { name: name.to_owned(), path: rpc.path.to_owned() }),
            None => Err(Failure::new("UNIMPLEMENTED", &format!("the API has no method {name}"))),
        }
    }
}

impl TryFrom<String> for Method {
    type Error = Failure;

    fn try_from(name: String) -> Result<Self, Failure> {
        Self::find(&name)
    }
}

/// One request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Call {
    pub method: Method,
    pub request: Value,
    /// The variables to set from the response, each with a JSON pointer.
    #[serde(default)]
    pub keep: BTreeMap<String, String>,
}

/// A request that a page repeats for as long as it is open.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Poll {
    pub every_ms: u64,
    pub call: Call,
}

/// The steps of an action. The calls of one step are made at the same time.
pub type Action = Vec<Vec<Call>>;

/// The requests of an agent's page.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeskScript {
    pub session: Call,
    pub polls: Vec<Poll>,
    pub open: Action,
    pub go_ready: Action,
    pub open_view: Action,
    pub open_mail: Action,
    pub save_draft: Action,
    pub answer_mail: Action,
    pub search: Action,
    pub see_offer: Action,
    pub accept_offer: Action,
    pub open_chat: Action,
    pub read_message: Action,
    pub answer_chat: Action,
    pub finish_chat: Action,
}

/// The requests of a supervisor's page.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SupervisorScript {
    pub statistics: Call,
    pub polls: Vec<Poll>,
    pub open_wallboard: Action,
    pub open_report: Action,
}

/// All requests.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    /// The stream of changes, which every page holds.
    pub changes: Call,
    /// What a page sends when that stream has opened.
    pub report_focus: Action,
    /// What every page reads first.
    pub open_console: Action,
    /// What a page reads again when the stream of changes names a topic.
    pub topics: BTreeMap<String, Action>,
    pub desk: DeskScript,
    pub supervisor: SupervisorScript,
}

impl Script {
    /// Parses the file. Fails if it names a method that the API lacks.
    pub fn load() -> anyhow::Result<Self> {
        let parsed = serde_json::from_str(include_str!("../console-requests.json"));
        parsed.context("console-requests.json is invalid")
    }
}

/// Replaces the variables in a request. Returns the name of the first one that has no value.
pub fn fill<'a>(
    template: &'a Value,
    value_of: &dyn Fn(&str) -> Option<Value>,
) -> Result<Value, &'a str> {
    match template {
        Value::String(text) => match text.strip_prefix('$') {
            Some(name) => value_of(name).ok_or(name),
            None => Ok(template.clone()),
        },
        Value::Array(items) => items.iter().map(|item| fill(item, value_of)).collect(),
        Value::Object(members) => {
            members.iter().map(|(key, value)| Ok((key.clone(), fill(value, value_of)?))).collect()
        }
        _ => Ok(template.clone()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_listed_method_exists() {
        Script::load().unwrap();
    }

    #[test]
    fn request_needs_all_of_its_variables() {
        let template = json!({"mail": {"to": ["$address"]}, "pageSize": 5});
        let filled = fill(&template, &|_| Some(json!("a@b")));
        assert_eq!(filled, Ok(json!({"mail": {"to": ["a@b"]}, "pageSize": 5})));
        assert_eq!(fill(&template, &|_| None), Err("address"));
    }
}
