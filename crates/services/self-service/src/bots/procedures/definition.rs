//! A procedure's definition: its record, its validation, and the request that it describes.

use std::collections::{BTreeSet, HashMap};

use kit::wording::locales;
use kit::{address_refusal, covers_accounts, require};
use platform::outbound::address_guard::parse_url;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use reqwest::{Method, Url};
use serde_json::Value;

use super::staff::DAILY_LIMIT_MAX;
use super::template::{self, RESPONSE_PREFIX, Values};
use crate::bots::stored::Definition;
use crate::bots::understanding::fields;
use crate::bots::v1::{BotField, HttpMethod, Procedure};

pub(super) const CUSTOMER_ID: &str = "customer.id";
pub(super) const CUSTOMER_ACCOUNT: &str = "customer.account";
const URL_FIELD: &str = "procedure.url";
const BODY_FIELD: &str = "procedure.body";

kit::entity!(|definition| Definition {
    kind: "procedure",
    id: definition.procedure.as_ref().map(|procedure| procedure.name.clone()).unwrap_or_default(),
});

/// Returns the text in a language, or else in English, or else in the first other language.
pub(super) fn localized<'a>(texts: &'a HashMap<String, String>, language: &str) -> &'a str {
    let first = || texts.iter().min().map(|(_, text)| text);
    let text = texts.get(locales::closest(language)).or_else(|| texts.get("en"));
    text.or_else(first).map_or("", String::as_str)
}

/// Returns a field without its wording, which leaves what decides the values that it accepts.
fn accepted_values(field: &BotField) -> BotField {
    BotField { questions: HashMap::new(), label: String::new(), ..field.clone() }
}

/// Returns the placeholders with which replies show a part of the response.
fn shown_values(replies: &HashMap<String, String>) -> BTreeSet<&str> {
    let names = replies.values().flat_map(|reply| template::placeholders(reply));
    names.filter(|name| name.starts_with(RESPONSE_PREFIX)).collect()
}

impl Procedure {
    pub(crate) fn title(&self, language: &str) -> &str {
        localized(&self.titles, language)
    }

    pub(crate) fn needs_verified(&self) -> bool {
        self.changes || !self.allow_unverified
    }

    pub(super) fn http_method(&self) -> Method {
        match self.method() {
            HttpMethod::Unspecified | HttpMethod::Get => Method::GET,
            HttpMethod::Post => Method::POST,
            HttpMethod::Put => Method::PUT,
            HttpMethod::Patch => Method::PATCH,
            HttpMethod::Delete => Method::DELETE,
        }
    }

    /// Returns true if both procedures send the same request in the same way.
    pub(super) fn has_same_request(&self, other: &Self) -> bool {
        self.method == other.method
            && self.url == other.url
            && self.body == other.body
            && self.secret_name == other.secret_name
            && self.allow_private_host == other.allow_private_host
    }

    /// Returns true if `other` sends no request that this version does not, serves no more callers, and shows
    /// no more of the response. It names every field, so that a new one must be considered here.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let Self {
            // The wording.
            name: _,
            titles: _,
            description: _,
            examples: _,
            // Compared by `has_same_request`.
            method: _,
            url: _,
            body: _,
            secret_name: _,
            allow_private_host: _,
            // Compared by `covers_staff`.
            run_by: _,
            vouched_by: _,
            daily_limit: _,
            enabled,
            accounts,
            fields,
            replies,
            changes,
            allow_unverified,
        } = other;
        self.has_same_request(other)
            && self.covers_staff(other)
            && (self.enabled || !enabled)
            && covers_accounts(&self.accounts, accounts)
            && self.fields.iter().map(accepted_values).eq(fields.iter().map(accepted_values))
            && shown_values(replies).is_subset(&shown_values(&self.replies))
            && (*changes || !self.changes)
            && (self.allow_unverified || !allow_unverified)
    }

    /// Returns the request's body, which is empty if it has none.
    ///
    /// # Errors
    /// Returns the name of a placeholder without a value.
    pub(super) fn fill_body(&self, values: Values<'_>) -> Result<String, String> {
        let mut body = match serde_json::from_str::<Value>(&self.body) {
            Ok(body) => body,
            Err(_) if matches!(self.http_method(), Method::GET | Method::DELETE) => {
                return Ok(String::new());
            }
            Err(_) => {
                let names = self.fields.iter().map(|field| &field.name);
                let member = |name: &String| (name.clone(), Value::String(format!("{{{name}}}")));
                Value::Object(names.map(member).collect())
            }
        };
        template::fill_json(&mut body, values)?;
        Ok(body.to_string())
    }

    /// Returns a stand-in for the value of a placeholder that the procedure may use.
    fn sample(&self, name: &str) -> Option<String> {
        let is_field = self.fields.iter().any(|field| field.name == name);
        let is_identity = [CUSTOMER_ID, CUSTOMER_ACCOUNT].contains(&name) && self.needs_verified();
        (is_field || is_identity).then(|| "x".to_owned())
    }
}

fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    require(name.bytes().all(is_allowed), field, "must have only a to z, 0 to 9 and _")
}

fn unknown_placeholder(field: &str, name: &str) -> Refusal {
    let problem = match name {
        CUSTOMER_ID | CUSTOMER_ACCOUNT => "needs a verified customer",
        _ => "is not one of the fields",
    };
    field_invalid(field, format!("has the placeholder {{{name}}}, which {problem}"))
}

/// Checks everything that does not depend on other records or the network. Returns the URL with
/// stand-ins for its placeholders.
pub(super) fn check(procedure: &Procedure) -> Result<Url, Refusal> {
    check_name("procedure.name", &procedure.name)?;
    fields::check("procedure.fields", &procedure.fields)?;
    for field in &procedure.fields {
        check_name("procedure.fields.name", &field.name)?;
    }
    let is_safe = !(procedure.changes && procedure.allow_unverified);
    require(is_safe, "procedure.allow_unverified", "is not allowed for a change")?;
    let is_bounded = procedure.daily_limit <= DAILY_LIMIT_MAX;
    require(is_bounded, "procedure.daily_limit", format!("must be at most {DAILY_LIMIT_MAX}"))?;
    locales::check_languages("procedure.titles", procedure.titles.keys())?;
    locales::check_languages("procedure.replies", procedure.replies.keys())?;
    let sample = |name: &str| {
        if name.starts_with(RESPONSE_PREFIX) { Some(String::new()) } else { procedure.sample(name) }
    };
    for reply in procedure.replies.values() {
        let filled = template::fill(reply, &sample);
        filled.map_err(|name| unknown_placeholder("procedure.replies", &name))?;
    }
    if !procedure.body.is_empty() {
        require(procedure.http_method() != Method::GET, BODY_FIELD, "must be empty for GET")?;
        let is_json = serde_json::from_str::<Value>(&procedure.body).is_ok();
        require(is_json, BODY_FIELD, "must be JSON, with placeholders only within strings")?;
    }
    let body = procedure.fill_body(&|name| procedure.sample(name));
    body.map_err(|name| unknown_placeholder(BODY_FIELD, &name))?;
    check_url(procedure)
}

fn check_url(procedure: &Procedure) -> Result<Url, Refusal> {
    let filled = template::fill_url(&procedure.url, &|name| procedure.sample(name));
    let filled = filled.map_err(|name| unknown_placeholder(URL_FIELD, &name))?;
    require(!filled.contains(['{', '}', '#']), URL_FIELD, "must have no # and no stray brace")?;
    let url = parse_url(&filled).map_err(|error| address_refusal(URL_FIELD, error))?;
    let fixed = procedure.url.split('{').next().unwrap_or_default();
    let has_fixed_host = parse_url(fixed).is_ok_and(|fixed| fixed.origin() == url.origin());
    require(has_fixed_host, URL_FIELD, "may have placeholders only in its path and its query")?;
    Ok(url)
}
