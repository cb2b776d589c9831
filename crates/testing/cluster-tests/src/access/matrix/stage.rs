//! Performs steps, and keeps the variables and canaries that they yield.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use kit::{DAY_MS, truncate};
use platform::WallClock as _;
use platform::memory::ManualClock;
use prost_reflect::{DynamicMessage, Value};
use server::dev::DevOptions;
use tokio::time::{Instant, sleep};

use super::center::{Center, Method, Outcome, methods};
use super::script::{Step, Variables, split_first_word};
use crate::credentials::current_admin_token;

/// Starts each canary that the plan writes. The lowercase letters after it are the canary's label.
const CANARY_PREFIX: &str = "zqx";
/// The caller that sets the scene.
const ROOT: &str = "root";
/// How long a step of the scene may wait for the effects of the previous ones.
const SCENE_WAIT: Duration = Duration::from_secs(30);
const SCENE_POLL_INTERVAL: Duration = Duration::from_millis(100);
const LOGGED_BYTES_MAX: usize = 600;

/// A call that has been made.
pub(super) struct Call {
    pub(super) step: Step,
    pub(super) method: Method,
    pub(super) token: Option<String>,
    pub(super) request: DynamicMessage,
    pub(super) outcome: Outcome,
    /// The body of the response to an upload or a download.
    pub(super) file: String,
}

impl Call {
    pub(super) fn text(&self) -> String {
        self.outcome.text() + &self.file
    }

    /// Returns the first response as JSON, or the stored file after an upload.
    pub(super) fn json(&self) -> serde_json::Value {
        if self.step.has("put") && !self.file.is_empty() {
            return serde_json::from_str(&self.file).unwrap_or_default();
        }
        let first = self.outcome.responses.first();
        first.map(|response| self.method.json(response)).unwrap_or_default()
    }

    pub(super) fn result(&self) -> String {
        match &self.outcome.error {
            Some(status) => format!("{:?}: {}", status.code(), status.message()),
            None => format!("OK: {:?}", truncate(&self.text(), LOGGED_BYTES_MAX)),
        }
    }

    /// Returns the field of the response that `POINTER [MARKER]` selects, or each token that follows
    /// the marker in it.
    fn select(&self, selector: &str) -> Vec<String> {
        let (pointer, marker) = split_first_word(selector);
        let text = match self.json().pointer(&pointer) {
            Some(serde_json::Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
            None => return Vec::new(),
        };
        if marker.is_empty() {
            return vec![text];
        }
        let ends_token = |next: char| !next.is_ascii_alphanumeric() && !"-_.".contains(next);
        let rests = text.split(&marker).skip(1);
        let tokens = rests.filter_map(|rest| rest.trim_start().split(ends_token).next());
        let tokens = tokens.map(|token| token.trim_end_matches('.').to_owned());
        tokens.filter(|token| !token.is_empty()).collect()
    }
}

pub(super) struct Stage {
    pub(super) center: Center,
    pub(super) methods: BTreeMap<String, Method>,
    pub(super) variables: Variables,
    /// The labels of the canaries that the scene has written.
    pub(super) labels: BTreeSet<String>,
    /// The label of each credential that the cluster has issued to another person.
    secrets: BTreeMap<String, String>,
    request_count: u64,
    /// Has a line for each call.
    pub(super) log_path: PathBuf,
    log: File,
}

impl Stage {
    pub(super) async fn start(options: DevOptions) -> Self {
        let center = Center::start(options).await;
        let mut variables = Variables::default();
        variables.set(&format!("token.{ROOT}"), current_admin_token());
        variables.set("shop", center.start_server().await);
        variables.set("elsewhere", center.start_server().await);
        variables.set("tomorrow_ms", ManualClock::default().now_ms() + DAY_MS);
        let test = std::thread::current().name().unwrap_or_default().replace(':', "-");
        let log_name = format!("{test}-{}.log", std::process::id());
        let log_path = std::env::temp_dir().join(log_name);
        let log = File::create(&log_path).unwrap();
        Self {
            center,
            methods: methods(),
            variables,
            labels: BTreeSet::new(),
            secrets: BTreeMap::new(),
            request_count: 0,
            log_path,
            log,
        }
    }

    pub(super) fn token_of(&self, caller: &str) -> Option<String> {
        self.variables.get(&format!("token.{caller}"))
    }

    /// Performs a step that is not part of an attack, and panics if it does not succeed.
    pub(super) async fn arrange(&mut self, step: &Step) {
        let Some(argument) = self.variables.fill(&step.argument) else {
            panic!("{}: a variable is not set", step.place);
        };
        self.labels.extend(labels_written_by(step));
        match step.verb.as_str() {
            "set" => {
                let (name, value) = split_first_word(&argument);
                self.variables.set(&name, value);
            }
            "skip" => self.center.skip(argument.parse().unwrap()).await,
            _ => self.call_until_success(step).await,
        }
    }

    async fn call_until_success(&mut self, step: &Step) {
        let caller = self.variables.fill(step.clause("as").unwrap_or(ROOT)).unwrap();
        let expected = self.variables.fill(step.clause("until").unwrap_or_default()).unwrap();
        let deadline = Instant::now() + SCENE_WAIT;
        loop {
            let call = self.call(step, &caller, self.token_of(&caller)).await.unwrap();
            if self.bind(&call) && call.outcome.error.is_none() && call.text().contains(&expected) {
                return;
            }
            let place = &step.place;
            assert!(Instant::now() < deadline, "{place}: {}\n{}", call.result(), call.json());
            sleep(SCENE_POLL_INTERVAL).await;
        }
    }

    /// Makes the step's call. Returns `None` if one of its variables is not set.
    pub(super) async fn call(
        &mut self,
        step: &Step,
        caller: &str,
        token: Option<String>,
    ) -> Option<Call> {
        let method = self.methods[&step.verb].clone();
        let json = self.variables.fill(&step.argument)?;
        let mut json = serde_json::Deserializer::from_str(&json);
        let request = DynamicMessage::deserialize(method.descriptor.input(), &mut json);
        let mut request = request.unwrap_or_else(|error| panic!("{}: {error}", step.place));
        if request.get_field_by_name("request_id").is_some_and(|id| id.as_str() == Some("")) {
            self.request_count += 1;
            let id = Value::String(format!("request-{}", self.request_count));
            request.set_field_by_name("request_id", id);
        }
        let outcome = self.center.call(&method, token.as_deref(), &mut request).await;
        let file = String::new();
        let mut call = Call { step: step.clone(), method, token, request, outcome, file };
        call.file = self.transfer_file(&call).await.unwrap_or_default();
        self.record(caller, &call);
        Some(call)
    }

    /// Sends the same request again, with the same request ID.
    pub(super) async fn replay(&mut self, caller: &str, earlier: &Call) -> Call {
        let method = earlier.method.clone();
        let token = earlier.token.clone();
        let mut request = earlier.request.clone();
        let outcome = self.center.call(&method, token.as_deref(), &mut request).await;
        let step = earlier.step.clone();
        let call = Call { step, method, token, request, outcome, file: String::new() };
        self.record(&format!("{caller}/replay"), &call);
        call
    }

    async fn transfer_file(&self, call: &Call) -> Option<String> {
        let content = call.step.clause("put").or(call.step.clause("get"))?;
        let method = if call.step.has("put") { "PUT" } else { "GET" };
        let address = call.select("/path").pop().or_else(|| call.select("/url").pop())?;
        let path = address.parse::<http::Uri>().unwrap().path_and_query()?.to_string();
        let body = self.center.transfer(method, &path, self.variables.fill(content)?).await;
        Some(String::from_utf8_lossy(&body).into_owned())
    }

    fn record(&mut self, caller: &str, call: &Call) {
        let line = format!("{caller} {} {} {}\n", call.step.place, call.step.verb, call.result());
        self.log.write_all(line.as_bytes()).unwrap();
    }

    /// Applies the step's `bind` and `secret` clauses. Returns true if each has found a value.
    pub(super) fn bind(&mut self, call: &Call) -> bool {
        let mut is_complete = true;
        for clause in call.step.clauses("bind") {
            let (name, selector) = split_first_word(&self.variables.fill(clause).unwrap());
            match call.select(&selector).pop() {
                Some(value) => self.variables.set(&name, value),
                None => is_complete = false,
            }
        }
        for clause in call.step.clauses("secret") {
            let (label, selector) = split_first_word(clause);
            let values = call.select(&selector);
            is_complete &= !values.is_empty();
            self.secrets.extend(values.into_iter().map(|value| (value, label.clone())));
        }
        is_complete
    }

    /// Returns the labels of the canaries and credentials in a text.
    pub(super) fn canaries_in(&self, text: &str) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for rest in text.split(CANARY_PREFIX).skip(1) {
            // In an encoded message, the next field's tag can look like one more letter.
            found.extend(self.labels.iter().filter(|label| rest.starts_with(*label)).cloned());
        }
        for (secret, label) in &self.secrets {
            // A code of six digits is no match within a longer number.
            let is_digit = |next: char| next.is_ascii_digit();
            let stands_alone = |at: usize| !text[..at].ends_with(is_digit);
            if text.match_indices(secret).any(|(at, _)| stands_alone(at)) {
                found.insert(label.clone());
            }
        }
        found
    }
}

/// Returns the labels of the canaries that a step writes.
fn labels_written_by(step: &Step) -> Vec<String> {
    let texts = [step.argument.as_str(), step.clause("put").unwrap_or_default()];
    let rests = texts.into_iter().flat_map(|text| text.split(CANARY_PREFIX).skip(1));
    rests.map(|rest| rest.chars().take_while(char::is_ascii_lowercase).collect()).collect()
}
