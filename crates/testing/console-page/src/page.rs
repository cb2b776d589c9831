//! A signed-in user's page of the console, which performs the actions of the script.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all, join3};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tonic::codegen::Bytes;

use crate::connection::Connection;
use crate::script::{self, Call, Poll, Script, Variables};
use crate::wire::{self, Failure, Messages};

/// What all pages of a benchmark or a scenario share.
pub trait Company: Send + Sync {
    /// Returns the console's requests.
    fn script(&self) -> &Script;

    /// Returns a request ID that no page has used.
    fn request_id(&self) -> String;

    /// Records a call of the script, with the size of its response.
    fn record(&self, method: &str, latency: Duration, bytes: usize);

    /// Records a call that has failed, or a stream that has broken.
    fn count_failure(&self, method: &str, failure: &Failure);
}

/// The part of a `WatchInboxResponse` that a page reads.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Changes {
    stream_id: String,
    reset: bool,
    updates: Vec<Update>,
    topics: Vec<String>,
}

#[derive(Deserialize)]
struct Update {
    ticket: Option<ListedTicket>,
}

/// A ticket that has changed.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ListedTicket {
    /// The ticket's ID.
    pub ticket_id: String,
    /// The ticket's subject.
    pub subject: String,
}

/// One user's page.
pub struct Page<C> {
    /// What the page shares with the others.
    pub company: Arc<C>,
    /// The connection, for requests that are not in the script.
    pub connection: Arc<Connection>,
    /// The variables that every request can use.
    variables: Mutex<Variables>,
}

impl<C: Company> Page<C> {
    /// Signs a user in. A user without an agent is a supervisor.
    pub async fn sign_in(
        company: &Arc<C>,
        connection: Connection,
        name: &str,
        password: &str,
        agent: Option<String>,
    ) -> Result<Self, Failure> {
        let credentials = json!({"name": name, "password": password});
        let signed_in = connection.call("AuthService/SignIn", &credentials).await?;
        connection.authorize(signed_in["token"].as_str().unwrap_or_default());
        Ok(Self::new(company, Arc::new(connection), name, agent))
    }

    /// Creates a page on a connection that has its token already, and that other pages may share.
    pub fn new(
        company: &Arc<C>,
        connection: Arc<Connection>,
        device: &str,
        agent: Option<String>,
    ) -> Self {
        let variables = script::variables(
            json!({"agent": agent, "deviceId": device, "session": "0", "focus": {}, "streamId": "none"}),
        );
        Self { company: company.clone(), connection, variables: Mutex::new(variables) }
    }

    /// Sets a variable for all later requests.
    pub fn set(&self, name: &str, value: Value) {
        self.variables.lock().insert(name.to_owned(), value);
    }

    fn fill(&self, call: &Call, local: &Variables) -> Result<Value, Failure> {
        let shared = self.variables.lock();
        let value_of = |name: &str| match local.get(name).or_else(|| shared.get(name)) {
            None if name == "requestId" => Some(self.company.request_id().into()),
            value => value.cloned(),
        };
        script::fill(&call.request, &value_of).map_err(|name| {
            Failure::new("SKIPPED", &format!("no response had the value of {name}"))
        })
    }

    /// Makes a call, and records its latency. Returns the variables that it keeps.
    async fn call(&self, call: &Call, local: &Variables) -> Result<Variables, Failure> {
        let request = self.fill(call, local)?;
        let started = Instant::now();
        let response = self.connection.unary(&call.method, &request).await;
        let bytes = response.as_ref().map_or(0, Bytes::len);
        self.company.record(&call.method.name, started.elapsed(), bytes);
        let response = response?;
        if call.keep.is_empty() {
            return Ok(Variables::new());
        }
        let response = wire::parse(&response);
        let kept = call
            .keep
            .iter()
            .filter_map(|(name, pointer)| Some((name.clone(), response.pointer(pointer)?.clone())));
        Ok(kept.collect())
    }

    /// Makes the calls of an action. Returns `local` with the variables that they keep.
    pub async fn perform(&self, action: &[Vec<Call>], mut local: Variables) -> Variables {
        for step in action {
            let kept = self.call_all(step.iter().collect(), &local).await;
            local.extend(kept);
        }
        local
    }

    /// Like `perform`, but runs `own` in place of the action's call of `method`, and returns its result.
    pub async fn perform_with<T>(
        &self,
        action: &[Vec<Call>],
        local: Variables,
        method: &str,
        own: impl Future<Output = T>,
    ) -> T {
        let is_replaced = |call: &Call| call.method.name == method;
        let position = action.iter().position(|step| step.iter().any(is_replaced));
        let Some(position) = position else {
            let failure = Failure::new("SKIPPED", &"the action has no such call");
            self.company.count_failure(method, &failure);
            return own.await;
        };
        let others = Vec::from_iter(action[position].iter().filter(|call| !is_replaced(call)));

        let local = self.perform(&action[..position], local).await;
        let (_, result) = join(self.call_all(others, &local), own).await;
        self.perform(&action[position + 1..], local).await;
        result
    }

    /// Makes calls at the same time, and counts their failures. Returns the variables that they keep.
    async fn call_all(&self, calls: Vec<&Call>, local: &Variables) -> Variables {
        let mut running = Vec::new();
        for call in &calls {
            running.push(self.call(call, local));
        }
        let results = join_all(running).await;

        let mut kept = Variables::new();
        for (call, result) in calls.iter().zip(results) {
            match result {
                Ok(variables) => kept.extend(variables),
                Err(failure) => self.company.count_failure(&call.method.name, &failure),
            }
        }
        kept
    }

    /// Repeats each poll forever. As in the console, the pause begins with the response.
    pub async fn poll(&self, polls: &[Poll]) {
        join_all(polls.iter().map(|poll| self.repeat(poll))).await;
    }

    async fn repeat(&self, Poll { every_ms, call }: &Poll) {
        loop {
            if let Err(failure) = self.call(call, &Variables::new()).await {
                self.company.count_failure(&call.method.name, &failure);
            }
            sleep(Duration::from_millis(*every_ms)).await;
        }
    }

    /// Opens a server stream once.
    pub async fn stream(&self, call: &Call) -> Result<Messages, Failure> {
        let request = self.fill(call, &Variables::new())?;
        self.connection.stream(&call.method, &request).await
    }

    /// Reads a stream across reconnections, until it is refused permanently.
    pub async fn follow(
        &self,
        call: &Call,
        on_message: &(dyn Fn(&[u8]) + Sync),
        on_break: &(dyn Fn() + Sync),
    ) -> Failure {
        let request = || self.fill(call, &Variables::new()).unwrap_or_default();
        let count = |failure: &Failure| {
            self.company.count_failure(&call.method.name, failure);
            on_break();
        };
        let refusal = self.connection.follow(&call.method, &request, on_message, &count).await;
        count(&refusal);
        refusal
    }

    /// Reads the stream of changes forever, and performs the action of each topic that it names.
    pub async fn follow_changes(&self, on_ticket: &(dyn Fn(ListedTicket) + Sync)) {
        let (stale, became_stale) = (Mutex::new(BTreeSet::new()), Notify::new());
        let opened = Notify::new();
        let call = &self.company.script().changes;
        let on_message = |message: &[u8]| match serde_json::from_slice::<Changes>(message) {
            Ok(changes) => {
                if !changes.stream_id.is_empty() {
                    self.set("streamId", changes.stream_id.into());
                    opened.notify_one();
                } else if changes.reset {
                    // The console would now read everything again, and this load is missing.
                    let failure = Failure::new("RESET", &"the stream has skipped changes");
                    self.company.count_failure(&call.method.name, &failure);
                }
                changes.updates.into_iter().filter_map(|update| update.ticket).for_each(on_ticket);
                if !changes.topics.is_empty() {
                    stale.lock().extend(changes.topics);
                    became_stale.notify_one();
                }
            }
            Err(error) => {
                self.company.count_failure(&call.method.name, &Failure::new("JSON", &error));
            }
        };
        let refreshing = async {
            loop {
                became_stale.notified().await;
                let names: BTreeSet<String> = std::mem::take(&mut *stale.lock());
                for name in names {
                    if let Some(action) = self.company.script().topics.get(&name) {
                        self.perform(action, Variables::new()).await;
                    }
                }
            }
        };
        let reporting = async {
            loop {
                opened.notified().await;
                self.perform(&self.company.script().report_focus, Variables::new()).await;
            }
        };
        let _: (Failure, (), ()) =
            join3(self.follow(call, &on_message, &|| {}), refreshing, reporting).await;
    }
}
