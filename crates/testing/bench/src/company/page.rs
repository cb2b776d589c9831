//! A signed-in user's page of the console, without a browser.
//!
//! Like a browser, a page has one HTTP/2 connection to the node of its site, and speaks the Connect
//! protocol with JSON. A failed call is counted, and is not repeated.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::BufReader;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use flate2::read::GzDecoder;
use futures::FutureExt as _;
use futures::future::{join_all, join3};
use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use platform::Network;
use platform::real::Tcp;
use proto_api::session::{SESSION_HEADER, SessionToken};
use serde::Deserialize;
use serde_json::{Value, json};
use testkit::bearer::AuthChannel;
use testkit::cluster::LocalCluster;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::codegen::{Bytes, http};
use tower::ServiceExt as _;

use super::Company;
use super::script::{self, Call, Method, Poll, Variables};
use crate::load;
use crate::soak::state::{CALL_TIMEOUT, Failure, RETRY_DELAY};

const PASSWORD: &str = "correct horse battery staple";
/// A message of a stream follows one byte of flags and four of length.
const HEADER_BYTES: usize = 5;
/// The flag of a stream's last message, which has the error if there is one.
const END_STREAM: u8 = 2;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The part of a `WatchInboxResponse` that the benchmark reads.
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
    pub ticket_id: String,
    pub subject: String,
}

/// One user's connection.
pub struct Page {
    pub company: Arc<Company>,
    connection: Connection,
    /// The variables that every request can use.
    variables: Mutex<Variables>,
}

/// The messages of a server stream.
pub struct Messages {
    body: Body,
    buffer: Vec<u8>,
}

fn network_failure(error: &dyn Error) -> Failure {
    Failure::new("NETWORK", &error)
}

/// Parses a unary response, which may be compressed. Returns null if it is not JSON.
fn parse(body: &[u8]) -> Value {
    let parsed = if body.starts_with(&GZIP_MAGIC) {
        serde_json::from_reader(BufReader::new(GzDecoder::new(body)))
    } else {
        serde_json::from_slice(body)
    };
    parsed.unwrap_or_default()
}

/// Describes an error of the Connect protocol.
fn refusal(error: &Value) -> Failure {
    let reason = error["reason"].as_str().or(error["code"].as_str());
    Failure::new(reason.unwrap_or("STREAM_CLOSED"), error)
}

/// A node's API port, and an admin's token for it.
#[derive(Clone)]
pub struct Site {
    pub network: Arc<dyn Network>,
    pub address: String,
    pub admin_token: String,
}

/// An HTTP/2 connection, and the session token that its responses have built up.
struct Connection {
    channel: AuthChannel,
    session: Mutex<Option<SessionToken>>,
}

impl Site {
    /// Returns the site of the node with this index, modulo their number.
    pub fn of(cluster: &LocalCluster, index: usize) -> Self {
        Self {
            network: Arc::new(Tcp),
            address: cluster.nodes[index % cluster.nodes.len()].api.clone(),
            admin_token: cluster.token.clone(),
        }
    }

    async fn connect(&self, token: &str) -> anyhow::Result<Connection> {
        let channel = load::connect_over(self.network.clone(), &self.address, token).await?;
        Ok(Connection { channel, session: Mutex::default() })
    }

    /// Makes a call that sets up the benchmark, as an admin.
    pub async fn set_up(&self, method: &str, request: Value) -> anyhow::Result<Value> {
        self.connect(&self.admin_token).await?.call(method, request).await
    }
}

impl Connection {
    async fn post(
        &self,
        method: &Method,
        content_type: &str,
        body: Vec<u8>,
    ) -> Result<Body, Failure> {
        let mut request = http::Request::post(&method.path)
            .header("content-type", content_type)
            .header("accept-encoding", "gzip");
        if let Some(token) = &*self.session.lock() {
            request = request.header(SESSION_HEADER, token.to_string());
        }
        let request = request.body(Body::new(Full::new(Bytes::from(body))));
        let request = request.map_err(|error| network_failure(&error))?;
        // Without the box, the compiler cannot prove that a task with this future is `Send`.
        let response = self.channel.clone().oneshot(request).boxed().await;
        let response = response.map_err(|error| network_failure(&error))?.map(Body::new);
        let token = response.headers().get(SESSION_HEADER);
        if let Some(token) = token.and_then(|token| token.to_str().ok()?.parse().ok()) {
            self.session.lock().get_or_insert_default().merge(token);
        }
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        Err(refusal(&parse(&response.into_body().collect().await?.to_bytes())))
    }

    async fn unary(&self, method: &Method, request: &Value) -> Result<Bytes, Failure> {
        let calling = async {
            let body = self.post(method, "application/json", request.to_string().into()).await?;
            Ok(body.collect().await?.to_bytes())
        };
        timeout(CALL_TIMEOUT, calling).await?
    }

    async fn call(&self, method: &str, request: Value) -> anyhow::Result<Value> {
        let method = Method::try_from(method.to_owned()).map_err(anyhow::Error::msg)?;
        let response = self.unary(&method, &request).await;
        let response =
            response.map_err(|failure| anyhow!("{}: {}", method.name, failure.message))?;
        Ok(parse(&response))
    }
}

impl Messages {
    /// Returns the JSON of the next message. The end of the stream is a failure.
    pub async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        loop {
            if let Some((&[flags, ref length @ ..], rest)) =
                self.buffer.split_first_chunk::<HEADER_BYTES>()
                && let Some(message) = rest.get(..u32::from_be_bytes(*length) as usize)
            {
                let message = message.to_vec();
                self.buffer.drain(..HEADER_BYTES + message.len());
                if flags & END_STREAM == 0 {
                    return Ok(message);
                }
                let last: Value = serde_json::from_slice(&message).unwrap_or_default();
                return Err(refusal(&last["error"]));
            }
            let frame = self.body.frame().await.ok_or_else(|| Failure::ended(None))??;
            if let Some(data) = frame.data_ref() {
                self.buffer.extend_from_slice(data);
            }
        }
    }
}

impl Page {
    /// Adds a user and signs them in. A user without an agent is a supervisor.
    pub async fn join(
        site: &Site,
        company: &Arc<Company>,
        name: String,
        agent: Option<String>,
    ) -> anyhow::Result<Self> {
        let user = json!({
            "requestId": company.soak.request_id(),
            "name": name,
            "role": if agent.is_some() { "ROLE_AGENT" } else { "ROLE_SUPERVISOR" },
            "password": PASSWORD,
            "agent": agent,
        });
        site.set_up("UserService/AddUser", user).await?;
        Self::sign_in(site, company, name, agent).await
    }

    /// Signs a user in who has joined.
    pub async fn sign_in(
        site: &Site,
        company: &Arc<Company>,
        name: String,
        agent: Option<String>,
    ) -> anyhow::Result<Self> {
        let credentials = json!({"name": name, "password": PASSWORD});
        let before = site.connect(&site.admin_token).await?;
        let signed_in = before.call("AuthService/SignIn", credentials).await?;
        let token = signed_in["token"].as_str().context("the sign-in returned no token")?;
        let connection = Connection { session: before.session, ..site.connect(token).await? };
        let variables = script::variables(
            json!({"agent": agent, "deviceId": name, "session": "0", "focus": {}, "streamId": "none"}),
        );
        Ok(Self { company: company.clone(), connection, variables: Mutex::new(variables) })
    }

    /// Sets a variable for all later requests.
    pub fn set(&self, name: &str, value: Value) {
        self.variables.lock().insert(name.to_owned(), value);
    }

    fn fill(&self, call: &Call, local: &Variables) -> Result<Value, Failure> {
        let shared = self.variables.lock();
        let value_of = |name: &str| match local.get(name).or_else(|| shared.get(name)) {
            None if name == "requestId" => Some(self.company.soak.request_id().into()),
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
        let response = parse(&response);
        let kept = call
            .keep
            .iter()
            .filter_map(|(name, pointer)| Some((name.clone(), response.pointer(pointer)?.clone())));
        Ok(kept.collect())
    }

    /// Makes the calls of an action. Returns `local` with the variables that they keep.
    pub async fn perform(&self, action: &[Vec<Call>], mut local: Variables) -> Variables {
        for step in action {
            let results = join_all(step.iter().map(|call| self.call(call, &local))).await;
            for (call, result) in step.iter().zip(results) {
                match result {
                    Ok(kept) => local.extend(kept),
                    Err(failure) => self.company.soak.count_failure(&call.method.name, failure),
                }
            }
        }
        local
    }

    /// Repeats each poll forever. As in the console, the pause begins with the response.
    pub async fn poll(&self, polls: &[Poll]) {
        join_all(polls.iter().map(|poll| self.repeat(poll))).await;
    }

    async fn repeat(&self, Poll { every_ms, call }: &Poll) {
        loop {
            if let Err(failure) = self.call(call, &Variables::new()).await {
                self.company.soak.count_failure(&call.method.name, failure);
            }
            sleep(Duration::from_millis(*every_ms)).await;
        }
    }

    /// Opens a server stream.
    pub async fn stream(&self, call: &Call) -> Result<Messages, Failure> {
        let request = self.fill(call, &Variables::new())?.to_string();
        let length = (request.len() as u32).to_be_bytes();
        let envelope = [&[0], &length[..], request.as_bytes()].concat();
        let opening = self.connection.post(&call.method, "application/connect+json", envelope);
        Ok(Messages { body: timeout(CALL_TIMEOUT, opening).await??, buffer: Vec::new() })
    }

    /// Reads a stream forever, and opens it again whenever it ends.
    pub async fn follow(&self, call: &Call, on_message: &(dyn Fn(&[u8]) + Sync)) {
        loop {
            let reading = async {
                let mut messages = self.stream(call).await?;
                loop {
                    on_message(&messages.next().await?);
                }
            };
            let Err(failure): Result<std::convert::Infallible, Failure> = reading.await;
            self.company.soak.count_failure(&call.method.name, failure);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Reads the stream of changes forever, and performs the action of each topic that it names.
    pub async fn follow_changes(&self, on_ticket: &(dyn Fn(ListedTicket) + Sync)) {
        let (stale, became_stale) = (Mutex::new(BTreeSet::new()), Notify::new());
        let opened = Notify::new();
        let call = &self.company.script.changes;
        let on_message = |message: &[u8]| match serde_json::from_slice::<Changes>(message) {
            Ok(changes) => {
                if !changes.stream_id.is_empty() {
                    self.set("streamId", changes.stream_id.into());
                    opened.notify_one();
                } else if changes.reset {
                    // The console would now read everything again, and this load is missing.
                    let failure = Failure::new("RESET", &"the stream has skipped changes");
                    self.company.soak.count_failure(&call.method.name, failure);
                }
                changes.updates.into_iter().filter_map(|update| update.ticket).for_each(on_ticket);
                if !changes.topics.is_empty() {
                    stale.lock().extend(changes.topics);
                    became_stale.notify_one();
                }
            }
            Err(error) => {
                self.company.soak.count_failure(&call.method.name, Failure::new("JSON", &error));
            }
        };
        let refreshing = async {
            loop {
                became_stale.notified().await;
                let names: BTreeSet<String> = std::mem::take(&mut *stale.lock());
                for name in names {
                    if let Some(action) = self.company.script.topics.get(&name) {
                        self.perform(action, Variables::new()).await;
                    }
                }
            }
        };
        let reporting = async {
            loop {
                opened.notified().await;
                self.perform(&self.company.script.report_focus, Variables::new()).await;
            }
        };
        let _: ((), (), ()) = join3(self.follow(call, &on_message), refreshing, reporting).await;
    }
}
